# Names of the chart's objects. Empty: derived from the release's name.
nameOverride: ""
fullnameOverride: ""

image:
  # The image of operator, sidecar and engine. No registry carries it yet: build
  # it with `cargo xtask images`, push it to yours and name it here.
  repository: localhost/dynomite-operator
  # Empty: the chart's appVersion.
  tag: dev
  # Such as sha256:...; takes the place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
# The engine of rings that name none in spec.dynomite.image. Empty: the image above.
engineImage: ""
# Secrets in the release's namespace with which the operator's image is pulled.
# Rings name their own in spec.pod.imagePullSecrets.
imagePullSecrets: []

# With more than one replica, a lease elects the leader and the others stand by.
replicas: 1

watch:
  # The namespaces that the operator watches. Empty: all of them, by a
  # ClusterRole. Otherwise Roles in these namespaces and no ClusterRole at all;
  # then the operator cannot see Kubernetes nodes and says less about zones.
  namespaces: []
  # Whether the operator may read Kubernetes nodes, to tell which zone a node of
  # a ring runs in and which zone has no room. Counts only while namespaces is
  # empty: nodes belong to no namespace.
  nodes: true

crds:
  # Whether the release installs and upgrades the custom resource definitions.
  install: true
  # Whether the definitions stay on uninstall. Deleting them deletes all rings.
  keep: true

rbac:
  # Whether the release creates Roles and bindings.
  create: true
  # Whether the cluster's view, edit and admin roles learn of rings. Needs
  # ClusterRoles, so it counts only while watch.namespaces is empty.
  aggregateRoles: true

serviceAccount:
  create: true
  # Empty: the release's full name if it is created, else "default".
  name: ""
  annotations: {}

log:
  # A level, or a filter such as "info,kube=debug".
  level: info
  # json or text.
  format: json

# Further environment variables of the operator, as in a container's `env`.
extraEnv: []

resources:
  requests:
    # The request is the operator's share of a busy machine. After an outage all pods start at
    # once, and every ring waits for the operator.
    cpu: 250m
    memory: 64Mi
  limits:
    memory: 256Mi

# How long a stopping operator may take to finish its work.
terminationGracePeriodSeconds: 30

podLabels: {}
podAnnotations: {}
# The defaults pass the restricted Pod Security level.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []

podDisruptionBudget:
  # Worth having with two replicas or more.
  enabled: false
  maxUnavailable: 1

metrics:
  service:
    # A Service in front of the operator's /metrics.
    enabled: true
    port: 8080
    annotations: {}
  serviceMonitor:
    # For the Prometheus operator; needs metrics.service.
    enabled: false
    labels: {}
    interval: 30s
  podMonitor:
    # Scrapes the pods directly, without the Service.
    enabled: false
    labels: {}
    interval: 30s
  ringMonitor:
    # A PodMonitor for the nodes of all rings in the watched namespaces.
    enabled: false
    labels: {}
    interval: 30s
    # For rings with spec.access.metricsTokenSecret: a Secret in the release's namespace with the
    # same entry `token`.
    tokenSecret: ""
  alerts:
    # A PrometheusRule. It needs ringMonitor, and serviceMonitor or podMonitor.
    enabled: false
    labels: {}
    # Where the people on call can read the folder docs/runbooks.
    runbookUrl: docs/runbooks
    # Names of alerts to leave out.
    disabled: []
    # How long a symptom must last, by alert, as in {DynomiteNotReady: 2h}.
    for: {}
  dashboard:
    # A ConfigMap with a Grafana dashboard.
    enabled: false
    # The labels by which Grafana finds it. Empty: grafana_dashboard: "1".
    labels: {}

networkPolicy:
  # Allows ingress for metrics, and egress to DNS, the API server and the sidecars of
  # rings.
  enabled: false
  # The allowed scrapers, as the `from` of a NetworkPolicy. Empty: everyone.
  metricsFrom: []
  # The ports of the API server, as the operator's packets reach it.
  apiServerPorts: [443, 6443]
  # The ports of remote datacenters' describe URLs, at any address.
  describePorts: [8080]
