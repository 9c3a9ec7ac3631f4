# Uses every field there is, each with another value than the first: the tests change one at a time
# into something impossible and want to hear about it.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: every-field-2
spec:
  paused: false
  hibernated: false
  maintenanceWindows: [{cron: "0 3 * * 0", durationMinutes: 120, timeZone: UTC}]
  clusterDomain: green.local
  datacenter: dc2
  nodesPerRack: 2
  rescale: {paused: false, maxBytesPerSecond: 20Mi, allowSeparateKeys: false}
  backup:
    bandwidthLimit: 2Mi
    compression: None
    encryption: {keyId: green, keySecret: green}
    parallelism: 2
    preferredRack: green-a
    retention: {age: 2w, count: 2}
    verify: {interval: 2d}
    scratchVolume: {className: green}
    schedules:
      - {name: green, cron: "2 2 * * *", timeZone: UTC, startingDeadlineSeconds: 200, suspend: false, store: green-s3}
    serviceAccountName: green
    source: Replication
    suspend: false
    stores:
      - {name: green-s3, prefix: green, credentialsSecret: green, s3: {bucket: green, endpoint: "https://green.example.com", pathStyle: false, region: green, identity: {roleArn: green, stsEndpoint: "https://green.example.com", audience: green}}}
      - {name: green-google, proxy: {url: "http://green.example.com:3128", credentialsSecret: green}, google: {bucket: green, endpoint: "https://green.example.com"}}
      - {name: green-azure, azure: {account: green, container: green, endpoint: "https://green.example.com"}}
      - {name: green-local, local: {claimName: green, path: green}}
  bootstrap:
    restoreFrom:
      removeExpiry: false
      store: green-s3
      sourceCluster: {name: green, namespace: green, uid: green}
      # One way to name a backup at a time: the tests put the others in its place.
      from: {id: green}
  consistency: {read: DC_QUORUM, write: DC_SAFE_QUORUM, order: One}
  racks:
    - name: green-a
      zone: green-zone
      nodeSelector: {disk: green}
      tokens: [11, 4294967294]
      tolerations:
        - {key: green, operator: Exists, value: "", effect: NoExecute, tolerationSeconds: 20}
    - name: green-b
      tokens: [11, 4294967294]
    - name: green-c
      tokens: [11, 4294967294]
  remoteDatacenters:
    - name: green-far
      acceptMissedWrites: true
      seeds: ["green.example.com:8101:rack:green-far:2"]
    - name: green-away
      acceptMissedWrites: true
      describe: http://green.example.com:8080/REST/v1/admin/cluster_describe
      linkSecret: green-link
  dynomite:
    image: registry.example.com/engine:2
    timeoutMilliseconds: 2000
    settings: {mbuf_size: "32768"}
    resources: {claims: [{name: green, request: green}], limits: {memory: 512Mi}, requests: {memory: 256Mi}}
  health: {failureThreshold: 2, intervalMilliseconds: 200, probePeriodSeconds: 2, timeoutMilliseconds: 200}
  storage: {backlogSize: 128Mi, className: green, medium: None, retention: Delete, size: 2Gi}
  store:
    kind: redis
    image: registry.example.com/store:2
    memoryPercent: 52
    persistence: none
    settings: {hz: "20"}
    resources: {claims: [{name: green, request: green}], limits: {memory: 512Mi}, requests: {memory: 256Mi}}
  pod:
    containers: [{name: green, image: green}]
    initContainers: [{name: first, image: green}]
    volumes: [{name: more, emptyDir: {sizeLimit: 2Mi}}]
    volumeMounts: [{name: more, mountPath: /green}]
    env: [{name: COLOUR, value: green}]
    securityContext: {supplementalGroups: [2]}
    containerSecurityContext: {runAsGroup: 2}
    annotations: {example.com/note: green}
    labels: {example.com/team: green}
    imagePullSecrets: [{name: green}]
    priorityClassName: green
    runAsUser: 2000
    terminationGracePeriodSeconds: 20
    sidecarResources: {claims: [{name: green, request: green}], limits: {memory: 512Mi}, requests: {memory: 256Mi}}
    topologySpreadConstraints:
      - labelSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
        matchLabelKeys: [green]
        maxSkew: 2
        minDomains: 2
        nodeAffinityPolicy: Ignore
        nodeTaintsPolicy: Ignore
        topologyKey: example.com/green
        whenUnsatisfiable: ScheduleAnyway
    affinity:
      nodeAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 2
            preference:
                matchExpressions: [{key: example.com/green, operator: NotIn, values: [green]}]
                matchFields: [{key: metadata.name, operator: NotIn, values: [green]}]
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
            -   matchExpressions: [{key: example.com/green, operator: NotIn, values: [green]}]
                matchFields: [{key: metadata.name, operator: NotIn, values: [green]}]
      podAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 2
            podAffinityTerm:
              labelSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
              matchLabelKeys: [green-one]
              mismatchLabelKeys: [green-two]
              namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
              namespaces: [green]
              topologyKey: example.com/green
        requiredDuringSchedulingIgnoredDuringExecution:
          -
            labelSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
            matchLabelKeys: [green-one]
            mismatchLabelKeys: [green-two]
            namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
            namespaces: [green]
            topologyKey: example.com/green
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 2
            podAffinityTerm:
              labelSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
              matchLabelKeys: [green-one]
              mismatchLabelKeys: [green-two]
              namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
              namespaces: [green]
              topologyKey: example.com/green
        requiredDuringSchedulingIgnoredDuringExecution:
          -
            labelSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
            matchLabelKeys: [green-one]
            mismatchLabelKeys: [green-two]
            namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}
            namespaces: [green]
            topologyKey: example.com/green
  gateway:
    type: LoadBalancer
    address: green.example.com:8443
    externalTrafficPolicy: Local
    annotations: {example.com/note: green}
    loadBalancerSourceRanges: [10.2.0.0/16]
  service:
    type: LoadBalancer
    annotations: {example.com/note: green}
    labels: {example.com/team: green}
    ipFamilyPolicy: PreferDualStack
    externalTrafficPolicy: Local
    loadBalancerClass: example.com/green
    loadBalancerSourceRanges: [10.2.0.0/16]
  warmUp: {maxParallel: 2}
  recovery: {waitSeconds: 600, afterwards: Serve}
  compare: {enabled: false, intervalSeconds: 1200, repair: false}
  access:
    passwordSecret: green-password
    users: [{secret: green-users, key: green.acl}, {configMap: green-users, key: green.acl}]
    overlapSeconds: 120
    metricsTokenSecret: green-metrics
    descriptionTokenSecret: green-description
  tls:
    clients: optional
    peers: optional
    issuerRef: {name: green, kind: Issuer, group: green.example.com, keyType: ECDSA384}
    hostNames: [green.example.com]
    clientCertificates: {caSecret: green-clients, required: false}
    peerCaSecrets: [green-peers]
    netflix: {keySecret: green-netflix, scope: rack}
  networkPolicy:
    enabled: false
    clientsFrom:
      - {podSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}, namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}}
      - ipBlock: {cidr: 10.2.0.0/16, except: [10.2.1.0/24]}
    peersFrom:
      - {podSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}, namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}}
      - ipBlock: {cidr: 10.2.0.0/16, except: [10.2.1.0/24]}
    monitoringFrom:
      - {podSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}, namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}}
      - ipBlock: {cidr: 10.2.0.0/16, except: [10.2.1.0/24]}
    egress:
      - ports: [{port: green, protocol: UDP}, {port: 2000, endPort: 2009}]
        to:
          - {podSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}, namespaceSelector: {matchLabels: {app: green}, matchExpressions: [{key: green, operator: NotIn, values: [green]}]}}
          - ipBlock: {cidr: 10.2.0.0/16, except: [10.2.1.0/24]}
  mesh: Linkerd
