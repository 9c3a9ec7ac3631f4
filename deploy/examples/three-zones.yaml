# A ring of three racks, one in each zone, two nodes in each rack: three copies of the data,
# each spread over two nodes. A whole zone may fail, and no acknowledged write is lost in a
# power cut of all zones. Applications find the password and the CA in the Secret ring-app.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: ring
spec:
  nodesPerRack: 2
  # Replace the zones with values of the label topology.kubernetes.io/zone on your
  # Kubernetes nodes.
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
