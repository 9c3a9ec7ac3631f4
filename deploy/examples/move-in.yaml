# A ring that imports the RDB file of a standalone Redis or Valkey when it is created.
# Each node loads only the keys that it owns. The whole file is verified before it is loaded.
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
  name: moved
spec:
  datacenter: dc1
  nodesPerRack: 2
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
        credentialsSecret: s3-keys
        s3:
          bucket: my-backups
          region: eu-central-1
  bootstrap:
    restoreFrom:
      from:
        file: moved/dump.rdb
        # To import the files of several servers, which must have no key in common:
        # files: [moved/shard-0.rdb, moved/shard-1.rdb]
        # To import a backup of Netflix's Dynomite-manager:
        # manager: {datacenter: us-east-1, date: 2026-11-20}
