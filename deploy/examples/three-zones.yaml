# A ring of three racks, one in each zone, two nodes in each rack: three copies
# of the data, each spread over two nodes. A whole zone may fail.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: ring
spec:
  datacenter: dc1
  nodesPerRack: 2
  # Each rack's name starts with the datacenter's name, because Netflix's Dyno client
  # derives the datacenter from the rack's name. Replace the zones with values of the
  # label topology.kubernetes.io/zone on your Kubernetes nodes.
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
  # A read is answered by the rack that receives it. A write is acknowledged once two
  # of the three racks have it.
  consistency:
    read: DC_ONE
    write: DC_QUORUM
  # Require a generated password and TLS, for clients and between nodes. Applications
  # find the connection details in the Secret ring-app.
  access: {}
  tls: {}
  store:
    image: docker.io/valkey/valkey:8.1
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      # The store's maxmemory is 65 % of this limit. Set memoryPercent to change that.
      limits:
        memory: 256Mi
  storage:
    size: 1Gi
