apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dynomiterestores.dynomite.io
spec:
  group: dynomite.io
  names:
    categories:
    - dynomite
    - databases
    kind: DynomiteRestore
    plural: dynomiterestores
    shortNames:
    - dynr
    singular: dynomiterestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.progress
      name: Tokens
      type: string
    - jsonPath: .status.completedAt
      name: Completed
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.backup
      name: Backup
      priority: 1
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A restore of a DynomiteCluster. A ring has one at a time; clients are not served while the data is exchanged. A restore runs once for each name and spec, even if it is deleted and created again.
        properties:
          spec:
            description: |-
              Replaces a ring's data with a backup. All data is read and verified before anything is changed.
              If a node cannot load the backup, the ring goes back to its earlier data.
            properties:
              abort:
                default: false
                description: |-
                  true aborts the restore. If the new data is already being loaded, the ring goes back to its
                  earlier data. A completed restore is not undone.
                type: boolean
              cluster:
                description: The DynomiteCluster that gets the data, in the same namespace.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster cannot be changed: create another DynomiteRestore for the other cluster'
                  rule: self == oldSelf
                - message: 'cluster is the name of a DynomiteCluster in this namespace (`kubectl get dyn`), without the namespace, such as ring: lower-case letters, digits and ''-'''
                  rule: self.matches(r'^[a-z]([-a-z0-9]*[a-z0-9])?$')
              from:
                description: The data to restore.
                properties:
                  asOf:
                    description: |-
                      The newest good backup that holds nothing written after this time, as in
                      2026-11-20T00:00:00Z.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: asOf is a day of the calendar with a time and a time zone, such as 2026-11-20T00:00:00Z or 2026-11-20T14:30:00+01:00
                      rule: self.matches(r'(?i)^\d{4}-\d\d-\d\dT([01]\d|2[0-3]):[0-5]\d:[0-5]\d([.,]\d+)?(Z|[-+]\d\d:\d\d)$') && !format.date().validate(self.substring(0, 10)).hasValue()
                  backup:
                    description: A DynomiteBackup of this namespace, by its name.
                    maxLength: 253
                    minLength: 1
                    type: string
                  file:
                    description: |-
                      A file that any Redis or Valkey has saved (dump.rdb), by its full key in the bucket. The
                      store's prefix is not added.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  files:
                    description: |-
                      Several RDB files, from the shards of a Redis Cluster or from stores that share no key. A
                      key that is in two files is refused.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 128
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                  id:
                    description: |-
                      A stored backup, by the name of its directory or the name it was given. It needs no
                      DynomiteBackup.
                    maxLength: 300
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: id is a backup's name, or the last part of its directory without slashes, such as 20261120T000000Z-00c0ffee00c0ffee-nightly
                      rule: self.matches(r'^[-\w.]+$')
                  latest:
                    description: true restores the newest good backup that is not empty.
                    type: boolean
                  manager:
                    description: RDB files that Netflix's Dynomite-manager saved.
                    properties:
                      base:
                        default: backup
                        description: |-
                          The prefix of the files' keys: Dynomite-manager's setting backup.s3.base_dir, which defaults
                          to backup.
                        maxLength: 512
                        minLength: 1
                        type: string
                      datacenter:
                        description: 'The datacenter of the files. Absent: the cluster''s own datacenter.'
                        maxLength: 253
                        minLength: 1
                        type: string
                      date:
                        description: |-
                          The day, as in 2026-11-20, in the time zone of the old machines. Absent:
                          the newest file of each token.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - message: date is year, month and day, such as 2026-11-20
                          rule: self.matches(r'^\d{4}-\d\d-\d\d$')
                      rack:
                        description: 'The rack of the files. Absent: for each token, the file of any rack.'
                        maxLength: 253
                        minLength: 1
                        type: string
                      tokens:
                        description: |-
                          The tokens of the old ring. Empty: every token that has files there. Each token must have a
                          file of the chosen day.
                        items:
                          format: int64
                          maximum: 4294967295.0
                          minimum: 0.0
                          type: integer
                        maxItems: 128
                        type: array
                    type: object
                  time:
                    description: |-
                      Point-in-time restore from the archive of spec.backup.log. Give a time, as in
                      2026-11-20T17:03:12.345Z, or latest for the last archived moment.
                    maxLength: 64
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: from must have exactly one of backup, id, latest, asOf, time, file, files and manager
                  rule: '[has(self.backup), has(self.id), has(self.latest), has(self.asOf), has(self.time), has(self.file), has(self.files), has(self.manager)].filter(x, x).size() == 1'
                - message: from.latest is true or absent
                  rule: '!has(self.latest) || self.latest'
              nodes:
                default: []
                description: |-
                  Restore only the tokens of these pods. All replicas of those tokens are restored. Empty: all
                  nodes.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 128
                type: array
              removeExpiry:
                description: |-
                  true restores every key without its TTL, including keys that have expired since the backup.
                  Hash fields keep their TTL.
                type: boolean
              sourceCluster:
                description: 'The cluster that took the backup. Absent: the cluster that gets the data.'
                properties:
                  name:
                    description: The cluster's name.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: 'The cluster''s namespace. Absent: this namespace.'
                    maxLength: 63
                    minLength: 1
                    type: string
                  uid:
                    description: |-
                      The cluster's UID, if several clusters have had that name. Absent: this ring, or the only
                      other ring of that name.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              store:
                description: |-
                  The backup store, a name in spec.backup.stores. Absent: that of the named DynomiteBackup;
                  for from.time, that of spec.backup.log; otherwise the first one.
                maxLength: 63
                minLength: 1
                type: string
              tokens:
                default: []
                description: |-
                  Restore only these tokens. Their nodes in all racks replace their data, and all other nodes
                  keep serving. Empty: all tokens.
                items:
                  format: int64
                  maximum: 4294967295.0
                  minimum: 0.0
                  type: integer
                maxItems: 128
                type: array
            required:
            - cluster
            - from
            type: object
            x-kubernetes-validations:
            - message: 'from cannot be changed: create another DynomiteRestore'
              rule: self.from == oldSelf.from
            - message: 'store cannot be changed: create another DynomiteRestore'
              rule: has(self.store) == has(oldSelf.store) && (!has(self.store) || self.store == oldSelf.store)
            - message: 'sourceCluster cannot be changed: create another DynomiteRestore'
              rule: has(self.sourceCluster) == has(oldSelf.sourceCluster) && (!has(self.sourceCluster) || self.sourceCluster == oldSelf.sourceCluster)
            - message: 'tokens and nodes cannot be changed: create another DynomiteRestore'
              rule: self.tokens == oldSelf.tokens && self.nodes == oldSelf.nodes
            - message: 'give tokens or nodes, not both: a node stands for its token'
              rule: size(self.tokens) == 0 || size(self.nodes) == 0
            - message: 'removeExpiry cannot be changed: create another DynomiteRestore'
              rule: (has(self.removeExpiry) && self.removeExpiry) == (has(oldSelf.removeExpiry) && oldSelf.removeExpiry)
            - message: 'abort cannot be taken back: create another DynomiteRestore'
              rule: '!oldSelf.abort || self.abort'
          status:
            description: The progress and result of a restore.
            properties:
              asOf:
                description: 'The time of the data: it contains no later write.'
                format: date-time
                type: string
              backup:
                description: 'The source of the restore: the name of the backup''s directory, or an object''s key.'
                type: string
              clusterUid:
                description: The UID of the cluster.
                type: string
              committedAt:
                description: |-
                  When the new data was in place on one node of each token. After that time the restore cannot
                  be rolled back.
                format: date-time
                type: string
              completedAt:
                description: When the restore ended, with any result.
                format: date-time
                type: string
              conditions:
                description: |-
                  Completed, Failed and Finished, for kubectl wait. In the end Finished is True, with either
                  Completed or Failed.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              directory:
                description: The key prefix of the backup's objects.
                type: string
              expiredKeys:
                description: 'How many of these keys had expired: clients do not see them.'
                format: int64
                minimum: 0.0
                type: integer
              files:
                description: The restored files, if they are plain RDB files.
                items:
                  description: |-
                    Describes one plain RDB file that is restored. Unlike a ring's backup, such a file has no
                    manifest.
                  properties:
                    bytes:
                      description: The file's size in bytes.
                      format: int64
                      minimum: 0.0
                      type: integer
                    key:
                      description: The file's full key in the bucket.
                      type: string
                    memoryBytes:
                      description: Bytes of memory that Redis used, according to the file.
                      format: int64
                      minimum: 0.0
                      type: integer
                    rdb:
                      description: The file's format, such as REDIS0009.
                      type: string
                    savedAt:
                      description: When Redis began to save the file, according to the file.
                      format: date-time
                      type: string
                    token:
                      description: The file's token in the old ring, if it has one.
                      format: int64
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                  required:
                  - bytes
                  - key
                  - rdb
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - key
                x-kubernetes-list-type: map
              heldAt:
                description: When the ring stopped serving clients.
                format: date-time
                type: string
              keys:
                description: Keys of all tokens in the restored data, expired keys included.
                format: int64
                minimum: 0.0
                type: integer
              loadedAt:
                description: |-
                  When all tokens were loaded, if the restore still waits for other nodes to answer or to stop
                  serving.
                format: date-time
                type: string
              message:
                description: The reason in full, and what you can do.
                type: string
              nodes:
                description: |-
                  When each node got its proof before the restore. By these times, the operator tells a node's
                  old data from restored data.
                items:
                  description: Identifies the data that a node had before the restore.
                  properties:
                    node:
                      description: The node.
                      type: string
                    podUid:
                      description: The UID of its pod.
                      type: string
                    proofSince:
                      description: |-
                        When the node got its proof. It is a string, because Kubernetes timestamps have only whole
                        seconds, and two proofs must never look alike.
                      type: string
                  required:
                  - node
                  - podUid
                  - proofSince
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - node
                x-kubernetes-list-type: map
              olderBackup:
                description: |-
                  The newest older backup that is not known to be damaged. The operator suggests it if the
                  chosen backup turns out to be damaged.
                type: string
              phase:
                description: The phase of a restore.
                enum:
                - Pending
                - Checking
                - Staging
                - Holding
                - Loading
                - Leveling
                - RollingBack
                - Completed
                - Failed
                - Aborted
                - RolledBack
                type: string
              progress:
                description: Restored tokens out of all tokens, such as 2/3.
                type: string
              reason:
                description: The reason for the phase, one CamelCase word.
                type: string
              restedAt:
                description: Since when the stopped ring has waited for its last writes to be archived.
                format: date-time
                type: string
              skippedBackups:
                description: |-
                  Newer backups that were skipped because they are damaged or incomplete. Only the newest ten
                  are listed.
                items:
                  type: string
                type: array
              startedAt:
                description: When the restore began.
                format: date-time
                type: string
              store:
                description: The backup store, a name in spec.backup.stores.
                type: string
              tokens:
                description: The progress of each token.
                items:
                  description: The restore's progress with one token.
                  properties:
                    attempt:
                      description: The attempt to load, counted from 0.
                      format: int64
                      minimum: 0.0
                      type: integer
                    bytes:
                      description: Bytes done in the current step.
                      format: int64
                      minimum: 0.0
                      type: integer
                    bytesTotal:
                      description: Total bytes of the current step, if known.
                      format: int64
                      minimum: 0.0
                      type: integer
                    expiredKeys:
                      description: How many of these keys had expired when the node read them.
                      format: int64
                      minimum: 0.0
                      type: integer
                    failures:
                      description: How many attempts have failed.
                      format: int64
                      minimum: 0.0
                      type: integer
                    keys:
                      description: Keys that were loaded.
                      format: int64
                      minimum: 0.0
                      type: integer
                    lastCopy:
                      description: |-
                        Whether the token's node has the last copy of the old data, which is not proven complete.
                        The node saves that copy before it loads.
                      type: boolean
                    load:
                      description: |-
                        Internal: what the nodes must load, in JSON. It is saved here, so that an unreachable backup
                        store cannot keep the ring out of service.
                      type: string
                    message:
                      description: Why the token waits or failed, in full.
                      type: string
                    node:
                      description: The node that loads the token's data.
                      type: string
                    notBefore:
                      description: When the next attempt may begin.
                      format: date-time
                      type: string
                    podUid:
                      description: The UID of that node's pod.
                      type: string
                    reason:
                      description: Why its last attempt failed, CamelCase.
                      type: string
                    state:
                      description: |-
                        The state of the token's node: Waiting, Downloading, Staged, Saving, Loading, Loaded, Lost
                        (after it was loaded), Reverted or Failed.
                      type: string
                    token:
                      description: The token.
                      format: int64
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                    waitingSince:
                      description: Since when its node has made no progress.
                      format: date-time
                      type: string
                  required:
                  - state
                  - token
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - token
                x-kubernetes-list-type: map
              undoIncomplete:
                description: Whether the archive may lack the last writes from before this restore.
                type: boolean
              undoTime:
                description: With spec.backup.log, the value of from.time that undoes this restore.
                type: string
              waitingSince:
                description: Since when the restore has made no progress. The timeout of its phase counts from this time.
                format: date-time
                type: string
            type: object
        required:
        - spec
        title: DynomiteRestore
        type: object
    served: true
    storage: true
    subresources:
      status: {}
