# The fields that name other objects, so that they follow namePrefix, nameSuffix and the hash of a
# secretGenerator. sourceCluster is left out on purpose: it names a directory in a bucket, often of
# the same base in another overlay.
nameReference:
  - kind: Secret
    fieldSpecs:
      - {kind: DynomiteCluster, path: spec/backup/stores/credentialsSecret}
      - {kind: DynomiteCluster, path: spec/backup/stores/proxy/credentialsSecret}
      - {kind: DynomiteCluster, path: spec/backup/encryption/keySecret}
      - {kind: DynomiteCluster, path: spec/pod/imagePullSecrets/name}
      - {kind: DynomiteCluster, path: spec/access/passwordSecret}
      - {kind: DynomiteCluster, path: spec/access/users/secret}
      - {kind: DynomiteCluster, path: spec/access/metricsTokenSecret}
      - {kind: DynomiteCluster, path: spec/access/descriptionTokenSecret}
      - {kind: DynomiteCluster, path: spec/tls/certificateSecret}
      - {kind: DynomiteCluster, path: spec/tls/clientCertificates/caSecret}
      - {kind: DynomiteCluster, path: spec/tls/peerCaSecrets}
      - {kind: DynomiteCluster, path: spec/tls/netflix/keySecret}
  - kind: ConfigMap
    fieldSpecs:
      - {kind: DynomiteCluster, path: spec/access/users/configMap}
  - kind: ServiceAccount
    fieldSpecs:
      - {kind: DynomiteCluster, path: spec/backup/serviceAccountName}
  - kind: PersistentVolumeClaim
    fieldSpecs:
      - {kind: DynomiteCluster, path: spec/backup/stores/local/claimName}
  - kind: StorageClass
    fieldSpecs:
      - {kind: DynomiteCluster, path: spec/storage/className}
  - kind: PriorityClass
    fieldSpecs:
      - {kind: DynomiteCluster, path: spec/pod/priorityClassName}
  - kind: DynomiteCluster
    fieldSpecs:
      - {kind: DynomiteBackup, path: spec/cluster}
      - {kind: DynomiteRestore, path: spec/cluster}
  - kind: DynomiteBackup
    fieldSpecs:
      - {kind: DynomiteRestore, path: spec/from/backup}
      - {kind: DynomiteCluster, path: spec/bootstrap/restoreFrom/from/backup}
images:
  - {kind: DynomiteCluster, path: spec/store/image}
  - {kind: DynomiteCluster, path: spec/dynomite/image}
