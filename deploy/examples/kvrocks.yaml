# Redis' data types on disk, for more data than memory. See docs/guides/kvrocks.md.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: disk
spec:
  # A ring of this kind keeps its number of nodes.
  nodesPerRack: 1
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
  consistency:
    read: DC_QUORUM
    write: DC_QUORUM
  access: {}
  tls: {}
  store:
    kind: kvrocks
    image: docker.io/apache/kvrocks:2.14.0
    resources:
      requests:
        cpu: 100m
      # The sizes of the block cache and of the write buffers follow from it.
      limits:
        memory: 1Gi
  # The volume limits the data, and can grow later.
  storage:
    size: 50Gi
