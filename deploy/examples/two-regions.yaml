# Two rings with the same data: dc1 is the home (primary), and dc2 follows it.
# Here both are in one namespace, so each reads the link Secret that the other
# publishes. In two Kubernetes clusters, add `gateway: {type: LoadBalancer}` to
# both, and copy the Secrets as docs/reference/datacenters.md shows.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: near
spec:
  datacenter: dc1
  nodesPerRack: 1
  racks:
    - name: dc1-a
    - name: dc1-b
    - name: dc1-c
  home:
    datacenter: dc1
  remoteDatacenters:
    - name: dc2
      linkSecret: far-link
  store:
    image: docker.io/valkey/valkey:8.1
  storage:
    size: 1Gi
---
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: far
spec:
  datacenter: dc2
  nodesPerRack: 1
  racks:
    - name: dc2-a
    - name: dc2-b
    - name: dc2-c
  # Reads go to the home by default. To answer them here, with data that may be stale, add:
  # consistency: {read: DC_ONE}
  home:
    datacenter: dc1
    # If true, dc2 acknowledges simple writes itself, even while dc1 is unreachable.
    # docs/guides/local-writes.md says what happens when both write the same key.
    localWrites: false
  remoteDatacenters:
    - name: dc1
      linkSecret: near-link
  store:
    image: docker.io/valkey/valkey:8.1
  storage:
    size: 1Gi
