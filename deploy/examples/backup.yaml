# A ring with three copies of the data and a nightly backup, which is kept for a month.
# The Secret holds the bucket's credentials. Leave it out if your pods use the cloud's
# workload identity.
apiVersion: v1
kind: Secret
metadata:
  name: s3-keys
stringData:
  AWS_ACCESS_KEY_ID: CHANGE-ME
  AWS_SECRET_ACCESS_KEY: CHANGE-ME
---
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: orders
spec:
  datacenter: dc1
  nodesPerRack: 1
  racks:
    - name: dc1-a
    - name: dc1-b
    - name: dc1-c
  store:
    image: docker.io/valkey/valkey:8.1
  storage:
    size: 1Gi
  backup:
    stores:
      - name: s3
        prefix: dynomite
        credentialsSecret: s3-keys
        s3:
          bucket: my-backups
          region: eu-central-1
          # For S3-compatible storage other than Amazon S3:
          # endpoint: https://minio.storage:9000
          # pathStyle: true
    schedules:
      - name: nightly
        cron: "30 2 * * *"
        timeZone: Europe/Berlin
        startingDeadlineSeconds: 14400
    retention:
      count: 7
      age: 30d
    bandwidthLimit: 50Mi
---
# Takes a backup immediately.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteBackup
metadata:
  name: first
spec:
  cluster: orders
