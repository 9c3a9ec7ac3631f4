# Restores only the token (shard) of one node, including its replicas in the other racks.
# The nodes of other tokens keep serving.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteRestore
metadata:
  name: lost-token
spec:
  cluster: ring
  from:
    latest: true
  nodes:
    - ring-dc1-a-0
