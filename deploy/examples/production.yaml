# The ring from docs/guides/production.md. Fill in your own zones, resources and bucket.
# First create the Secret s3-keys, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: shop
spec:
  datacenter: dc1
  nodesPerRack: 1
  racks:
    - {name: dc1-a, zone: zone-a}
    - {name: dc1-b, zone: zone-b}
    - {name: dc1-c, zone: zone-c}
  networkPolicy: {}
  store:
    image: docker.io/valkey/valkey:8.1
    resources:
      requests: {cpu: "1", memory: 4Gi}
      limits: {memory: 4Gi}
  dynomite:
    resources:
      requests: {cpu: "1"}
  storage:
    # className: a StorageClass with allowVolumeExpansion
    size: 20Gi
  backup:
    stores:
      - name: s3
        credentialsSecret: s3-keys
        s3: {bucket: my-backups, region: eu-central-1}
    schedules:
      - {name: nightly, cron: "30 2 * * *"}
    retention: {count: 7, age: 30d}
    verify: {interval: 7d}
