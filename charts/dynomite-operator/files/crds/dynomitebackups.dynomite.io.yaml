apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dynomitebackups.dynomite.io
spec:
  group: dynomite.io
  names:
    categories:
    - dynomite
    - databases
    kind: DynomiteBackup
    plural: dynomitebackups
    shortNames:
    - dynb
    singular: dynomitebackup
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
    - jsonPath: .status.size
      name: Stored
      type: string
    - jsonPath: .status.completedAt
      name: Completed
      type: date
    - jsonPath: .status.verifiedAt
      name: Verified
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.store
      name: Store
      priority: 1
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A backup of a DynomiteCluster in object storage. Creating it takes the backup, deleting it cancels it while it runs.
        properties:
          spec:
            description: |-
              A backup of a ring: a snapshot of each token, and a manifest that lists them. It can be restored
              once its condition Completed is True.
            properties:
              cluster:
                description: The DynomiteCluster to back up, in the same namespace.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster cannot be changed: create another DynomiteBackup for the other cluster'
                  rule: self == oldSelf
                - message: 'cluster is the name of a DynomiteCluster in this namespace (`kubectl get dyn`), without the namespace, such as ring: lower-case letters, digits and ''-'''
                  rule: self.matches(r'^[a-z]([-a-z0-9]*[a-z0-9])?$')
              deletionPolicy:
                default: Retain
                description: Whether the stored backup is kept (Retain) or deleted (Delete) when this object is deleted.
                enum:
                - Retain
                - Delete
                type: string
              directory:
                description: |-
                  The key prefix of an existing backup, as in
                  dynomite/shop/ring/0d3f8a6e-1f0b-4c55-9d9e-0a5a3a1c2b3d/20261120T000000Z-00c0ffee00c0ffee-nightly/.
                  This object then only describes that backup, and never deletes it. Absent: a new backup is
                  taken.
                maxLength: 1024
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: directory is the backup's path within the bucket, without scheme, bucket and leading slash, such as dynomite/NAMESPACE/CLUSTER/UID/20261120T000000Z-00c0ffee00c0ffee-nightly/
                  rule: self.matches(r'^[-\w.]+(/[-\w.]+)*/?$')
              keep:
                default: false
                description: 'true exempts the backup from the cluster''s retention: it stays until you delete it.'
                type: boolean
              sourceCluster:
                description: 'If time is set, the cluster that wrote the archive. Absent: this cluster.'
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
                  The backup store, a name in the cluster's spec.backup.stores. Absent: the first one, or
                  spec.backup.log.store if time is set.
                maxLength: 63
                minLength: 1
                type: string
              time:
                description: |-
                  Derives a point-in-time backup from the archive of spec.backup.log. Give a time, as in
                  2026-11-20T17:03:12.345Z, or latest for the last archived moment. Absent: the current data
                  is backed up.
                maxLength: 64
                minLength: 1
                type: string
              verify:
                description: |-
                  Whether a temporary pod test-loads the backup. Absent: the cluster's spec.backup.verify
                  decides. May be set at any time.
                type: boolean
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: 'store cannot be changed: create another DynomiteBackup for the other store'
              rule: has(self.store) == has(oldSelf.store) && (!has(self.store) || self.store == oldSelf.store)
            - message: 'directory cannot be changed: create another DynomiteBackup'
              rule: has(self.directory) == has(oldSelf.directory) && (!has(self.directory) || self.directory == oldSelf.directory)
            - message: 'time cannot be changed: create another DynomiteBackup'
              rule: has(self.time) == has(oldSelf.time) && (!has(self.time) || self.time == oldSelf.time)
            - message: 'sourceCluster cannot be changed: create another DynomiteBackup'
              rule: has(self.sourceCluster) == has(oldSelf.sourceCluster) && (!has(self.sourceCluster) || self.sourceCluster == oldSelf.sourceCluster)
            - message: give time or directory, not both
              rule: '!has(self.time) || !has(self.directory)'
            - message: 'sourceCluster needs time: without time, the backup has the present data of its own cluster'
              rule: has(self.time) || !has(self.sourceCluster)
            - message: 'deletionPolicy must be Retain where directory is given: a backup that this object did not take is not deleted with it'
              rule: '!has(self.directory) || self.deletionPolicy == ''Retain'''
          status:
            description: The progress and result of a backup.
            properties:
              base:
                description: For a point-in-time backup, the key prefix of the backup that the log is replayed onto.
                type: string
              bytes:
                description: The bytes of data before compression.
                format: int64
                minimum: 0.0
                type: integer
              cleaning:
                description: Whether files of abandoned attempts have yet to be deleted.
                type: boolean
              clusterUid:
                description: The UID of the cluster.
                type: string
              completedAt:
                description: When the backup was completed.
                format: date-time
                type: string
              conditions:
                description: |-
                  Completed, Failed and Finished, for kubectl wait. In the end Finished is True, with either
                  Completed or Failed. Verified appears when a verification begins.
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
              credentials:
                description: Which version of the backup store's Secret the nodes use. It reveals no secret.
                type: string
              directory:
                description: The key prefix of the backup's objects.
                type: string
              id:
                description: |-
                  The name of the backup's directory in the backup store. It is chosen once, before anything
                  is written.
                type: string
              keys:
                description: The number of keys, summed over all tokens.
                format: int64
                minimum: 0.0
                type: integer
              location:
                description: The location of the backup, as a URL.
                type: string
              manifestDigest:
                description: SHA-256 of the manifest, the file that lists the backup's snapshots.
                type: string
              message:
                description: The reason in full, and what you can do.
                type: string
              phase:
                description: The phase of a backup.
                enum:
                - Pending
                - Running
                - Writing
                - Completed
                - Failed
                type: string
              place:
                description: |-
                  Internal: the destination that the nodes get, in JSON. It is written once, and emptied when
                  nothing more will be stored or removed there.
                type: string
              progress:
                description: Finished tokens out of all tokens, such as 2/3.
                type: string
              reason:
                description: The reason for the phase, one CamelCase word.
                type: string
              replay:
                description: |-
                  Internal: the plan for replaying the log, in JSON. It is written once, and emptied at the
                  end.
                type: string
              retention:
                description: |-
                  Why deleting the expired backups after this backup did not free all their space. Absent:
                  nothing was in the way.
                properties:
                  message:
                    description: The cause, what to do, and when retention runs again.
                    type: string
                  reason:
                    description: The cause in one word, CamelCase.
                    type: string
                required:
                - message
                - reason
                type: object
              retentionDone:
                description: Whether expired backups have been deleted after this one completed.
                type: boolean
              size:
                description: The stored size in readable form, such as 1.5Gi.
                type: string
              startedAt:
                description: When the backup began. Later writes may be missing from it.
                format: date-time
                type: string
              store:
                description: The backup store, a name in spec.backup.stores.
                type: string
              storedBytes:
                description: Bytes in the backup store, after compression and encryption.
                format: int64
                minimum: 0.0
                type: integer
              time:
                description: |-
                  For a point-in-time backup, the moment of its data. It is a string, because Kubernetes
                  timestamps have only whole seconds.
                type: string
              tokens:
                description: The progress of each token.
                items:
                  description: The snapshot of one token.
                  properties:
                    attempt:
                      description: The attempt, counted from 0. Each attempt writes its own object.
                      format: int64
                      minimum: 0.0
                      type: integer
                    bytes:
                      description: Bytes of data read so far.
                      format: int64
                      minimum: 0.0
                      type: integer
                    bytesPerSecond:
                      description: The speed, in bytes per second.
                      format: int64
                      minimum: 0.0
                      type: integer
                    entry:
                      description: The finished snapshot's entry in the backup manifest.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    failures:
                      description: How many attempts have failed.
                      format: int64
                      minimum: 0.0
                      type: integer
                    finishedAt:
                      description: When this attempt ended.
                      format: date-time
                      type: string
                    message:
                      description: The reason in full.
                      type: string
                    node:
                      description: The node that takes or took the snapshot.
                      type: string
                    notBefore:
                      description: When the next attempt may begin.
                      format: date-time
                      type: string
                    phase:
                      description: The phase of the snapshot.
                      enum:
                      - Waiting
                      - Running
                      - Done
                      - Failed
                      type: string
                    podUid:
                      description: The UID of that node's pod.
                      type: string
                    reason:
                      description: The reason for the phase, one CamelCase word; empty when all goes well.
                      type: string
                    startedAt:
                      description: When this attempt began.
                      format: date-time
                      type: string
                    storedBytes:
                      description: Bytes stored so far.
                      format: int64
                      minimum: 0.0
                      type: integer
                    token:
                      description: The token.
                      format: int64
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                    unheardSince:
                      description: |-
                        Since when the node has not reported on the snapshot, or no node has been available to take
                        it.
                      format: date-time
                      type: string
                    updatedAt:
                      description: When the byte counts and the speed were last updated.
                      format: date-time
                      type: string
                  required:
                  - phase
                  - token
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - token
                x-kubernetes-list-type: map
              verification:
                description: The progress or result of the verification.
                properties:
                  finishedAt:
                    description: When the verification ended.
                    format: date-time
                    type: string
                  keys:
                    default: 0
                    description: The number of keys loaded, summed over those tokens.
                    format: int64
                    minimum: 0.0
                    type: integer
                  message:
                    description: The reason in full.
                    type: string
                  missingSince:
                    description: Since when the temporary pod, or the backup's credentials or key, have been missing.
                    format: date-time
                    type: string
                  phase:
                    description: The phase of the verification.
                    enum:
                    - Running
                    - Verified
                    - Failed
                    type: string
                  reason:
                    description: The reason for the phase, one CamelCase word; empty when all goes well.
                    type: string
                  startedAt:
                    description: When the verification began.
                    format: date-time
                    type: string
                  tokens:
                    description: The tokens with snapshots that were loaded and found correct.
                    items:
                      format: int64
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                    type: array
                    x-kubernetes-list-type: set
                  updatedAt:
                    description: When the last token was loaded, or when the verification began.
                    format: date-time
                    type: string
                required:
                - phase
                - startedAt
                - updatedAt
                type: object
              verifiedAt:
                description: When the backup was verified by loading it into a store, if it was.
                format: date-time
                type: string
              waitingSince:
                description: Since when the backup has been blocked. Its timeout counts from this time.
                format: date-time
                type: string
            type: object
        required:
        - spec
        title: DynomiteBackup
        type: object
    served: true
    storage: true
    subresources:
      status: {}
