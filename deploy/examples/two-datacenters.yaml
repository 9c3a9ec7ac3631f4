# Two rings that replicate to each other: each forwards its writes to the other datacenter.
# Here both rings are in one Kubernetes cluster. With two clusters, apply each ring in its
# own cluster, and use host names in the seeds that reach the other cluster's pods.
# These rings have no home (primary datacenter) and may miss each other's writes, so prefer
# two-regions.yaml. docs/guides/datacenters.md describes the guarantees.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: near
spec:
  datacenter: dc1
  nodesPerRack: 1
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
  # Two racks have no majority after one failure, so a failover can lose writes.
  consistency: {read: DC_ONE, write: DC_ONE}
  # List one seed for each remote node, as host:port:rack:datacenter:token. Replace
  # `default` in the host names with your namespace. Instead of seeds, you can give
  # a URL that lists the other ring's nodes, which the operator polls for changes:
  #   describe: http://far.default.svc.cluster.local:8080/REST/v1/admin/cluster_describe
  remoteDatacenters:
    - name: dc2
      acceptMissedWrites: true
      seeds:
        - far-dc2-a-0.far-nodes.default.svc.cluster.local:8101:dc2-a:dc2:1383429731
  # Each ring trusts the other's CA. If the other ring is in another Kubernetes
  # cluster, copy the entry ca.crt of its Secret into a Secret in this cluster.
  tls:
    peerCaSecrets: [far-node-tls]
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
      zone: zone-c
  remoteDatacenters:
    - name: dc1
      acceptMissedWrites: true
      seeds:
        - near-dc1-a-0.near-nodes.default.svc.cluster.local:8101:dc1-a:dc1:1383429731
        - near-dc1-b-0.near-nodes.default.svc.cluster.local:8101:dc1-b:dc1:1383429731
  tls:
    peerCaSecrets: [near-node-tls]
  store:
    image: docker.io/valkey/valkey:8.1
  storage:
    size: 1Gi
