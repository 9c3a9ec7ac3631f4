# A memcached cache that stays warm through restarts. See docs/guides/memcached.md.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: memcached
spec:
  # A memcached ring cannot be rescaled, so choose the final number now.
  nodesPerRack: 2
  racks:
    - name: dc1-a
      zone: zone-a
    - name: dc1-b
      zone: zone-b
    - name: dc1-c
      zone: zone-c
  # memcached has no passwords, and many of its clients have no TLS. So this ring admits every
  # client, and a network policy admits only pods in the ring's namespace. To close the ring,
  # replace access and tls with: tls: {clientCertificates: {caSecret: clients-ca}}
  access:
    passwordRequired: false
  tls:
    clients: optional
  networkPolicy: {}
  store:
    kind: memcached
    image: docker.io/library/memcached:1.6
    resources:
      requests:
        cpu: 50m
      # Cached items may fill 65 % of this limit. Set memoryPercent to change that.
      limits:
        memory: 256Mi
