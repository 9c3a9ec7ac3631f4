# Uses every field there is: the tests change one at a time
# into something impossible and want to hear about it.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: every-field-1
spec:
  paused: true
  hibernated: true
  maintenanceWindows: [{cron: "0 2 * * 6", durationMinutes: 60, timeZone: Europe/Berlin}]
  clusterDomain: blue.local
  datacenter: dc1
  nodesPerRack: 1
  rescale: {paused: true, maxBytesPerSecond: 50Mi, allowSeparateKeys: true}
  backup:
    bandwidthLimit: 1Mi
    compression: Zstd
    encryption: {keyId: blue, keySecret: blue}
    parallelism: 1
    preferredRack: blue-a
    retention: {age: 1w, count: 1}
    verify: {interval: 1d}
    scratchVolume: {className: blue}
    schedules:
      - {name: blue, cron: "1 2 * * *", timeZone: Europe/Berlin, startingDeadlineSeconds: 100, suspend: true, store: blue-s3}
    serviceAccountName: blue
    source: File
    suspend: true
    stores:
      - {name: blue-s3, prefix: blue, credentialsSecret: blue, s3: {bucket: blue, endpoint: "https://blue.example.com", pathStyle: true, region: blue, identity: {roleArn: blue, stsEndpoint: "https://blue.example.com", audience: blue}}}
      - {name: blue-google, proxy: {url: "http://blue.example.com:3128", credentialsSecret: blue}, google: {bucket: blue, endpoint: "https://blue.example.com"}}
      - {name: blue-azure, azure: {account: blue, container: blue, endpoint: "https://blue.example.com"}}
      - {name: blue-local, local: {claimName: blue, path: blue}}
  bootstrap:
    restoreFrom:
      removeExpiry: true
      store: blue-s3
      sourceCluster: {name: blue, namespace: blue, uid: blue}
      # One way to name a backup at a time: the tests put the others in its place.
      from: {id: blue}
  consistency: {read: DC_ONE, write: DC_QUORUM, order: Classical}
  racks:
    - name: blue-a
      zone: blue-zone
      nodeSelector: {disk: blue}
      tokens: [7]
      tolerations:
        - {key: blue, operator: Equal, value: blue, effect: NoExecute, tolerationSeconds: 10}
    - name: blue-b
      tokens: [7]
    - name: blue-c
      tokens: [7]
  remoteDatacenters:
    - name: blue-far
      acceptMissedWrites: true
      seeds: ["blue.example.com:8101:rack:blue-far:1"]
    - name: blue-away
      acceptMissedWrites: true
      describe: http://blue.example.com:8080/REST/v1/admin/cluster_describe
      linkSecret: blue-link
  dynomite:
    image: registry.example.com/engine:1
    timeoutMilliseconds: 1000
    settings: {mbuf_size: "16384"}
    resources: {claims: [{name: blue, request: blue}], limits: {memory: 256Mi}, requests: {memory: 128Mi}}
  health: {failureThreshold: 1, intervalMilliseconds: 100, probePeriodSeconds: 1, timeoutMilliseconds: 100}
  storage: {backlogSize: 64Mi, className: blue, medium: Volume, retention: Retain, size: 1Gi}
  store:
    kind: redis
    image: registry.example.com/store:1
    memoryPercent: 51
    persistence: aof
    settings: {hz: "10"}
    resources: {claims: [{name: blue, request: blue}], limits: {memory: 256Mi}, requests: {memory: 128Mi}}
  pod:
    containers: [{name: blue, image: blue}]
    initContainers: [{name: first, image: blue}]
    volumes: [{name: more, emptyDir: {sizeLimit: 1Mi}}]
    volumeMounts: [{name: more, mountPath: /blue}]
    env: [{name: COLOUR, value: blue}]
    securityContext: {supplementalGroups: [1]}
    containerSecurityContext: {runAsGroup: 1}
    annotations: {example.com/note: blue}
    labels: {example.com/team: blue}
    imagePullSecrets: [{name: blue}]
    priorityClassName: blue
    runAsUser: 1000
    terminationGracePeriodSeconds: 10
    sidecarResources: {claims: [{name: blue, request: blue}], limits: {memory: 256Mi}, requests: {memory: 128Mi}}
    topologySpreadConstraints:
      - labelSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
        matchLabelKeys: [blue]
        maxSkew: 1
        minDomains: 1
        nodeAffinityPolicy: Honor
        nodeTaintsPolicy: Honor
        topologyKey: example.com/blue
        whenUnsatisfiable: DoNotSchedule
    affinity:
      nodeAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 1
            preference:
                matchExpressions: [{key: example.com/blue, operator: In, values: [blue]}]
                matchFields: [{key: metadata.name, operator: In, values: [blue]}]
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
            -   matchExpressions: [{key: example.com/blue, operator: In, values: [blue]}]
                matchFields: [{key: metadata.name, operator: In, values: [blue]}]
      podAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 1
            podAffinityTerm:
              labelSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
              matchLabelKeys: [blue-one]
              mismatchLabelKeys: [blue-two]
              namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
              namespaces: [blue]
              topologyKey: example.com/blue
        requiredDuringSchedulingIgnoredDuringExecution:
          -
            labelSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
            matchLabelKeys: [blue-one]
            mismatchLabelKeys: [blue-two]
            namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
            namespaces: [blue]
            topologyKey: example.com/blue
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 1
            podAffinityTerm:
              labelSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
              matchLabelKeys: [blue-one]
              mismatchLabelKeys: [blue-two]
              namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
              namespaces: [blue]
              topologyKey: example.com/blue
        requiredDuringSchedulingIgnoredDuringExecution:
          -
            labelSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
            matchLabelKeys: [blue-one]
            mismatchLabelKeys: [blue-two]
            namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}
            namespaces: [blue]
            topologyKey: example.com/blue
  gateway:
    type: LoadBalancer
    address: blue.example.com:8443
    externalTrafficPolicy: Cluster
    annotations: {example.com/note: blue}
    loadBalancerSourceRanges: [10.1.0.0/16]
  service:
    type: LoadBalancer
    annotations: {example.com/note: blue}
    labels: {example.com/team: blue}
    ipFamilyPolicy: SingleStack
    externalTrafficPolicy: Cluster
    loadBalancerClass: example.com/blue
    loadBalancerSourceRanges: [10.1.0.0/16]
  warmUp: {maxParallel: 1}
  recovery: {waitSeconds: 60, afterwards: Ask}
  compare: {enabled: true, intervalSeconds: 600, repair: true}
  access:
    passwordSecret: blue-password
    users: [{secret: blue-users, key: blue.acl}, {configMap: blue-users, key: blue.acl}]
    overlapSeconds: 60
    metricsTokenSecret: blue-metrics
    descriptionTokenSecret: blue-description
  tls:
    clients: required
    peers: required
    issuerRef: {name: blue, kind: ClusterIssuer, group: blue.example.com, keyType: RSA2048}
    hostNames: [blue.example.com, 192.0.2.1]
    clientCertificates: {caSecret: blue-clients, required: true}
    peerCaSecrets: [blue-peers]
    netflix: {keySecret: blue-netflix, scope: datacenter}
  networkPolicy:
    enabled: true
    clientsFrom:
      - {podSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}, namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}}
      - ipBlock: {cidr: 10.1.0.0/16, except: [10.1.1.0/24]}
    peersFrom:
      - {podSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}, namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}}
      - ipBlock: {cidr: 10.1.0.0/16, except: [10.1.1.0/24]}
    monitoringFrom:
      - {podSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}, namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}}
      - ipBlock: {cidr: 10.1.0.0/16, except: [10.1.1.0/24]}
    egress:
      - ports: [{port: blue, protocol: TCP}, {port: 1000, endPort: 1009}]
        to:
          - {podSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}, namespaceSelector: {matchLabels: {app: blue}, matchExpressions: [{key: blue, operator: In, values: [blue]}]}}
          - ipBlock: {cidr: 10.1.0.0/16, except: [10.1.1.0/24]}
  mesh: Istio
