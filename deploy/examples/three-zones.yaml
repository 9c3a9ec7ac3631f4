# A ring of three racks, one in each zone, two nodes in each rack: three copies
# of the data, each spread over two nodes. A whole zone may fail.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: ring
spec:
  datacenter: dc1
  nodesPerRack: 2
  # The names contain the datacenter's, because Netflix's Dyno client works out
  # the datacenter from the rack. The zones are values of the nodes' label
  # topology.kubernetes.io/zone: put yours here.
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
  # A read is answered by the rack it came to; a write is acknowledged once two
  # of the three racks have it.
  consistency:
    read: DC_ONE
    write: DC_QUORUM
  # A generated password and TLS, for clients and between nodes. Applications
  # find all they need in the Secret ring-app.
  access: {}
  tls: {}
  store:
    image: docker.io/valkey/valkey:8.1
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      # The store's maxmemory is 65 % of it, unless memoryPercent says otherwise.
      limits:
        memory: 256Mi
  storage:
    size: 1Gi
