# One copy of the data, spread over two nodes: the smallest ring that shards,
# for development. There is no replica to copy from, so a node that restarts
# serves what its own volume holds: at most the last second is missing.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: single
spec:
  datacenter: dc1
  nodesPerRack: 2
  racks:
    - name: dc1-a
  # A generated password and TLS, for clients and between nodes. Applications
  # find all they need in the Secret single-app.
  access: {}
  tls: {}
  store:
    image: docker.io/valkey/valkey:8.1
    persistence: aof
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 256Mi
  storage:
    size: 1Gi
