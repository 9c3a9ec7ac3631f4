# A cache with three racks and no volumes. A node that restarts copies its data from
# another rack. If all racks lose their data at the same time, the data is gone.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: cache
spec:
  datacenter: dc1
  nodesPerRack: 2
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
  store:
    image: docker.io/valkey/valkey:8.1
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 256Mi
    # A full store evicts the least recently used keys.
    settings:
      maxmemory-policy: allkeys-lru
  storage:
    medium: None
