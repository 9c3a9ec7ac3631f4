# A ring that runs Netflix's engine, which has neither passwords nor TLS. Only the network policy
# keeps strangers away. That engine keeps no log, so a power cut can lose the last writes.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: netflix
spec:
  nodesPerRack: 2
  racks:
    - name: dc1-a
    - name: dc1-b
    - name: dc1-c
  dynomite:
    # Your own image with Netflix's binary.
    image: registry.example.com/dynomite:0.7
  access:
    passwordRequired: false
  tls:
    clients: disabled
    peers: optional
  networkPolicy: {}
