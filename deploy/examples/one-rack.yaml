# A ring for development: one copy of the data, sharded over two nodes. There is no
# replica to copy from, so a node that restarts serves the data on its own volume.
# Each write is synced to that volume, so only the loss of a volume loses data.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: single
spec:
  datacenter: dc1
  nodesPerRack: 2
  racks:
    - name: dc1-a
  store:
    image: docker.io/valkey/valkey:8.1
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 256Mi
  storage:
    size: 1Gi
