# A ring for Netflix's Dyno client, set up without a password and TLS. Only the network policy
# keeps strangers away. The nodes still require TLS of each other.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: dyno
spec:
  datacenter: us-east-1
  nodesPerRack: 2
  # Dyno derives the datacenter from a rack's name.
  racks:
    - name: us-east-1-a
    - name: us-east-1-b
    - name: us-east-1-c
  access:
    passwordRequired: false
  tls:
    clients: disabled
  networkPolicy:
    clientsFrom: [{podSelector: {matchLabels: {app: shop}}}]
