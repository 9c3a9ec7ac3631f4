# A staging ring. It starts from the newest backup of the ring `ring` in the namespace
# `production`, and restores the newest backup again every Monday. Each of these restores
# discards what was written to the staging ring during the week.
apiVersion: v1
kind: Secret
metadata:
  name: s3-keys
stringData:
  # Read access to the bucket is enough.
  AWS_ACCESS_KEY_ID: CHANGE-ME
  AWS_SECRET_ACCESS_KEY: CHANGE-ME
---
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata:
  name: staging
spec:
  datacenter: dc1
  nodesPerRack: 1
  racks:
    - name: dc1-a
    - name: dc1-b
  # Two racks have no majority after one failure, so a failover can lose writes.
  consistency: {read: DC_ONE, write: DC_ONE}
  store:
    image: docker.io/valkey/valkey:8.1
  storage:
    size: 1Gi
  backup:
    # The bucket in which the production ring keeps its backups.
    stores:
      - name: s3
        prefix: dynomite
        credentialsSecret: s3-keys
        s3:
          bucket: my-backups
          region: eu-central-1
  bootstrap:
    restoreFrom:
      from: {latest: true}
      sourceCluster: {name: ring, namespace: production}
  refresh:
    cron: "0 5 * * 1"
    timeZone: Europe/Berlin
    sourceCluster: {name: ring, namespace: production}
