# Kvrocks keeps Redis' data types on disk, for data that does not fit into memory.
# See docs/guides/kvrocks.md.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: disk
spec:
  # A Kvrocks ring cannot be rescaled, so choose the final number now.
  nodesPerRack: 1
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
  store:
    kind: kvrocks
    image: docker.io/apache/kvrocks:2.14.0
    resources:
      requests:
        cpu: 100m
      # The block cache and the write buffers are sized from this limit.
      limits:
        memory: 1Gi
  # The volume's size limits the amount of data. You can grow it later.
  storage:
    size: 50Gi
