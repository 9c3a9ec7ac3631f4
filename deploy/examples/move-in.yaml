# A ring that begins with the saved file of a plain Redis or Valkey. Each node keeps
# the keys it owns; the file is verified to its end before it is loaded.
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
  access: {}
  tls: {}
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
        # Of several stores that share no key:
        # files: [moved/shard-0.rdb, moved/shard-1.rdb]
        # Of Dynomite-manager:
        # manager: {datacenter: us-east-1, date: 2026-11-20}
