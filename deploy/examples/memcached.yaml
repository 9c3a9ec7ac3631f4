# A cache for memcached's clients that stays warm through restarts. See docs/guides/memcached.md.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: memcached
spec:
  # A ring of this kind keeps its number of nodes.
  nodesPerRack: 2
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
  # memcached has no passwords. This policy lets in only the pods of the ring's
  # namespace; tls.clientCertificates can also demand a certificate of them.
  networkPolicy: {}
  tls:
    clients: optional
  store:
    kind: memcached
    image: docker.io/library/memcached:1.6
    resources:
      requests:
        cpu: 50m
      # Items may fill 65 % of it, unless memoryPercent says otherwise.
      limits:
        memory: 256Mi
