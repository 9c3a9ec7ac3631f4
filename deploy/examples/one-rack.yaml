# A ring for development: one copy of the data, sharded over two nodes. There is no
# replica to copy from, so a node that restarts serves the data on its own volume.
# It loses at most the last second of writes.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: single
spec:
  datacenter: dc1
  nodesPerRack: 2
  racks:
    - name: dc1-a
  # Require a generated password and TLS, for clients and between nodes. Applications
  # find the connection details in the Secret single-app.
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
