apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    servicebinding.io/provisioned-service: 'true'
  name: dynomiteclusters.dynomite.io
spec:
  group: dynomite.io
  names:
    categories:
    - dynomite
    - databases
    kind: DynomiteCluster
    plural: dynomiteclusters
    shortNames:
    - dyn
    singular: dynomitecluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.nodes
      name: Nodes
      type: string
    - jsonPath: .status.racksReady
      name: Racks
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.effective.write
      name: Write
      type: string
    - jsonPath: .status.effective.durability
      name: Durability
      type: string
    - jsonPath: .status.conditions[?(@.type=='Closed')].status
      name: Closed
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.datacenter
      name: Datacenter
      priority: 1
      type: string
    - jsonPath: .status.effective.read
      name: Read
      priority: 1
      type: string
    - jsonPath: .status.effective.why
      name: Why
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A Dynomite ring on Kubernetes: one StatefulSet per rack, tokens in its status, and Services that lead to the healthy nodes.'
        properties:
          spec:
            description: |-
              A Dynomite ring: racks that each hold all the data, and nodes that each own
              one token of their rack. Nodes with the same token in different racks are
              replicas of each other.
            properties:
              access:
                description: |-
                  Passwords and users. Absent: a new ring gets a generated password, and a ring that has served
                  keeps what it has. A change restarts nothing.
                properties:
                  descriptionTokenSecret:
                    description: |-
                      The Secret with the bearer token for the REST routes that describe the ring, in the entry
                      `token`. Absent: no token is needed.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  metricsTokenSecret:
                    description: |-
                      The Secret with the bearer token for `/metrics` in the entry `token`. Absent: no token is
                      needed.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  overlapSeconds:
                    default: 300
                    description: |-
                      The grace period after a change, in seconds. Meanwhile the ring still accepts the old
                      password or CA, or clients without a password or TLS. Applications must reread the Secret
                      `<cluster>-app` in this time.
                    format: int64
                    maximum: 2592000.0
                    minimum: 0.0
                    type: integer
                  passwordRequired:
                    description: '`false` lets clients in without a password. Absent from `access`: true.'
                    type: boolean
                  passwordSecret:
                    description: |-
                      The Secret with the default user's password in the entry `password`. Absent: the operator
                      generates a password, and keeps it in the Secret `<cluster>-password`.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  users:
                    description: Files with further users, in the ACL language of Redis.
                    items:
                      description: 'A file of users: lines such as `user shop on >password ~shop:* +@all -@dangerous`.'
                      properties:
                        configMap:
                          description: The ConfigMap with the file. Write only hashes of passwords there.
                          maxLength: 253
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                            rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        key:
                          description: The key of the file in the Secret or ConfigMap.
                          maxLength: 253
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'key is the name of an entry, such as users.acl: letters, digits, ''-'', ''_'' and ''.'''
                            rule: self.matches(r'^[-\w.]+$')
                        secret:
                          description: The Secret with the file.
                          maxLength: 253
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                            rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      type: object
                      x-kubernetes-validations:
                      - message: 'a file of users is in a Secret or in a ConfigMap: give either secret or configMap'
                        rule: has(self.secret) != has(self.configMap)
                    maxItems: 16
                    type: array
                type: object
                x-kubernetes-validations:
                - message: 'access.passwordRequired false gives everybody all permissions: remove it, or remove passwordSecret and users'
                  rule: '!has(self.passwordRequired) || self.passwordRequired || !has(self.passwordSecret) && (!has(self.users) || size(self.users) == 0)'
                - message: 'access without passwordRequired asks for a password, and would lock this ring''s clients out: set passwordRequired to true or false, or remove all of access'
                  rule: has(self.passwordRequired) || !has(oldSelf.passwordRequired) || oldSelf.passwordRequired
              backup:
                description: 'Backups. Absent: there are none.'
                properties:
                  bandwidthLimit:
                    description: |-
                      The limit in bytes per second for each node that takes, verifies or restores a backup, such
                      as 50Mi. Absent: no limit.
                    x-kubernetes-int-or-string: true
                  compression:
                    default: Zstd
                    description: How snapshots are compressed.
                    enum:
                    - None
                    - Zstd
                    type: string
                  encryption:
                    description: 'Encrypts snapshots before they leave the node. Absent: they are stored unencrypted.'
                    properties:
                      keyId:
                        description: The id of the key for new backups.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'keyId is the name of an entry of keySecret, such as key-1: letters, digits, ''-'', ''_'' and ''.'''
                          rule: self.matches(r'^[-\w.]+$')
                      keySecret:
                        description: |-
                          The Secret with the keys, in the cluster's namespace. Each entry is a key: its name is the
                          key's id, its value 32 random bytes. Keep the keys of old backups: a backup cannot be read
                          without its key.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'give the name of a Secret in the cluster''s namespace, without the namespace, such as backup-keys: lower-case letters, digits, ''-'' and ''.'''
                          rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - keyId
                    - keySecret
                    type: object
                  log:
                    description: 'Archives every write, so that a restore can go back to any time. Absent: no archive.'
                    properties:
                      intervalSeconds:
                        default: 10
                        description: |-
                          The longest interval between uploads, from 1 to 300. Losing the whole ring loses about this
                          many seconds of writes.
                        format: int64
                        maximum: 300.0
                        minimum: 1.0
                        type: integer
                      retention:
                        default: 7d
                        description: How far back a restore can go, as in 12h or 30d.
                        maxLength: 64
                        type: string
                        x-kubernetes-validations:
                        - message: 'give a whole number of hours, days or weeks, such as 12h, 30d or 8w: write months and years in days'
                          rule: self.matches('[1-9]') && self.matches(r'(?i)^\s*([1-9][0-9]{0,4}\s*(w|wks?|weeks?)\s*)?([1-9][0-9]{0,4}\s*(d|days?)\s*)?([1-9][0-9]{0,4}\s*(h(0m(0s)?)?|hrs?|hours?)\s*)?$')
                      store:
                        description: 'The backup store for the archive. Absent: the first one.'
                        maxLength: 63
                        minLength: 1
                        type: string
                    type: object
                  parallelism:
                    default: 4
                    description: How many nodes of the ring may take a snapshot at the same time.
                    format: int64
                    maximum: 128.0
                    minimum: 1.0
                    type: integer
                  preferredRack:
                    description: |-
                      The rack that takes the snapshots if it can. When one of its nodes cannot, a node of the
                      same token in another rack does. Absent: the last rack.
                    maxLength: 50
                    minLength: 1
                    type: string
                  retention:
                    description: |-
                      How long backups are kept. Absent: for ever. The newest good backup in each backup store is
                      never deleted.
                    properties:
                      age:
                        description: Keep backups up to this age, as in 12h, 30d, 30 days or 8w.
                        maxLength: 64
                        type: string
                        x-kubernetes-validations:
                        - message: 'give a whole number of hours, days or weeks, such as 12h, 30d or 8w: write months and years in days'
                          rule: self.matches('[1-9]') && self.matches(r'(?i)^\s*([1-9][0-9]{0,4}\s*(w|wks?|weeks?)\s*)?([1-9][0-9]{0,4}\s*(d|days?)\s*)?([1-9][0-9]{0,4}\s*(h(0m(0s)?)?|hrs?|hours?)\s*)?$')
                      count:
                        description: Keep this many of the newest backups in each backup store.
                        format: int64
                        maximum: 10000.0
                        minimum: 1.0
                        type: integer
                    type: object
                    x-kubernetes-validations:
                    - message: 'backup.retention needs count, age or both: leave retention out to keep backups for ever'
                      rule: has(self.count) || has(self.age)
                  schedules:
                    default: []
                    description: Schedules for automatic backups.
                    items:
                      description: A schedule for automatic backups.
                      properties:
                        cron:
                          description: |-
                            The schedule, in the five fields of cron: minute, hour, day of the month, month, day of the
                            week. For example, 30 2 * * * is every night at 02:30. Or @hourly, @daily, @weekly, @monthly
                            or @yearly.
                          maxLength: 120
                          type: string
                          x-kubernetes-validations:
                          - message: 'cron has five fields (minute, hour, day of the month, month, day of the week), such as ''30 2 * * *'' or ''0 */6 * * *'', or is @hourly, @daily, @weekly, @monthly or @yearly: leave seconds and year out, and put a time zone into timeZone'
                            rule: self.matches(r'(?i)^\s*((\S+\s+){4}\S+|@?(hourly|daily|midnight|weekly|monthly|yearly|annually))\s*$')
                        name:
                          description: The schedule's name. The names of its backups contain it.
                          maxLength: 40
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the name is made of lower-case letters, digits and '-', such as main or every-night
                            rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                        startingDeadlineSeconds:
                          description: |-
                            How many seconds late a missed backup may still begin. Backups are missed while the operator
                            is down or the schedule is suspended. Only one is taken, however many were missed. Absent:
                            no deadline.
                          format: int64
                          maximum: 31536000.0
                          minimum: 10.0
                          type: integer
                        store:
                          description: 'The backup store. Absent: the first one.'
                          maxLength: 63
                          minLength: 1
                          type: string
                        suspend:
                          description: 'true suspends this schedule: it starts no new backups.'
                          type: boolean
                        timeZone:
                          description: 'The time zone of cron, as in Europe/Berlin. Absent: UTC.'
                          maxLength: 64
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: timeZone is the name of a time zone without blanks, such as UTC, Europe/Berlin or America/New_York
                            rule: self.matches(r'^[-\w+/]+$')
                      required:
                      - cron
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  scratchVolume:
                    description: |-
                      A volume claim for the pod that verifies backups and replays logs. Absent: it uses its
                      machine's disk.
                    properties:
                      className:
                        description: 'Its StorageClass. Absent: storage.className.'
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'className is the name of a StorageClass (`kubectl get storageclass`), such as gp3: lower-case letters, digits, ''-'' and ''.'''
                          rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    type: object
                  serviceAccountName:
                    description: |-
                      The ServiceAccount of the ring's pods, for clouds that derive a pod's identity from it. The
                      pods get no token for the Kubernetes API. Absent: the namespace's default ServiceAccount. A
                      change replaces the pods one by one.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of a ServiceAccount in the cluster''s namespace, without the namespace, such as ring-backups: lower-case letters, digits, ''-'' and ''.'''
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  source:
                    default: Replication
                    description: |-
                      How a node gets its snapshot. Replication reads the store's replication stream, and needs no
                      disk. File has the store save a file first; use it for slow object storage, so that the
                      store does not wait for the upload.
                    enum:
                    - Replication
                    - File
                    type: string
                  stores:
                    description: |-
                      The buckets or volumes for backups. The first is the default. For independent copies, use
                      different vendors and give each its own schedule.
                    items:
                      description: A bucket or volume for backups.
                      properties:
                        azure:
                          description: Azure Blob Storage.
                          properties:
                            account:
                              description: The storage account.
                              maxLength: 63
                              minLength: 3
                              type: string
                              x-kubernetes-validations:
                              - message: account is the storage account's name alone, in lower-case letters and digits, such as shop for https://shop.blob.core.windows.net
                                rule: self.matches(r'^[a-z0-9]+$')
                            container:
                              description: The container. It must exist.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'container is the container''s name alone, in lower-case letters, digits and ''-'', such as backups: a path belongs in the store''s prefix'
                                rule: self.matches(r'^[$a-z0-9][-a-z0-9]*$')
                            endpoint:
                              description: The URL of a service other than Azure's.
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: the port of a URL is a number from 1 to 65535, such as 8080
                                rule: '!self.matches(r''^(\w+://)?[^/]*:\d+(/|$)'') || [double(self.find(r'':\d+(/|$)'').find(r''\d+''))].all(port, port >= 1.0 && port <= 65535.0)'
                              - message: endpoint is a URL with one scheme and without blanks, such as https://minio.storage:9000, or http://minio.storage:9000 for a service without TLS
                                rule: self.matches(r'^https?://\S+$') && !self.matches('://.*://')
                          required:
                          - account
                          - container
                          type: object
                        credentialsSecret:
                          description: |-
                            The Secret with the store's credentials, in the cluster's namespace. Entries for s3:
                            AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN. For google:
                            GOOGLE_SERVICE_ACCOUNT_KEY (the JSON of a key). For azure: AZURE_STORAGE_KEY, or
                            AZURE_STORAGE_SAS_TOKEN, or AZURE_CLIENT_ID with AZURE_CLIENT_SECRET and AZURE_TENANT_ID.
                            For any store: ca.crt, the certificates that sign the endpoint's certificate. Absent: the
                            identity that the cloud gives the pods.
                          maxLength: 253
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'give the name of a Secret in the cluster''s namespace, without the namespace, such as backup-keys: lower-case letters, digits, ''-'' and ''.'''
                            rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        google:
                          description: Google Cloud Storage.
                          properties:
                            bucket:
                              description: The bucket. It must exist.
                              maxLength: 222
                              minLength: 3
                              type: string
                              x-kubernetes-validations:
                              - message: 'bucket is the bucket''s name alone, such as backups: for s3://backups/team or gs://backups/team write bucket: backups, and prefix: team beside the store''s name'
                                rule: self.matches(r'^[A-Za-z0-9][-\w.]*$')
                            endpoint:
                              description: The URL of a service other than Google's.
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: the port of a URL is a number from 1 to 65535, such as 8080
                                rule: '!self.matches(r''^(\w+://)?[^/]*:\d+(/|$)'') || [double(self.find(r'':\d+(/|$)'').find(r''\d+''))].all(port, port >= 1.0 && port <= 65535.0)'
                              - message: endpoint is a URL with one scheme and without blanks, such as https://minio.storage:9000, or http://minio.storage:9000 for a service without TLS
                                rule: self.matches(r'^https?://\S+$') && !self.matches('://.*://')
                          required:
                          - bucket
                          type: object
                        local:
                          description: A directory of a volume that all pods of the ring mount.
                          properties:
                            claimName:
                              description: |-
                                The PersistentVolumeClaim. Several pods must be able to write to it at once (ReadWriteMany).
                                Adding it replaces the pods one by one.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'give the name of a PersistentVolumeClaim in the cluster''s namespace, without the namespace, such as ring-backups: lower-case letters, digits, ''-'' and ''.'''
                                rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                            path:
                              description: 'The directory within the volume; it is created if it is missing. Absent: the whole volume.'
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: 'path is a directory within the volume, without a slash at either end, such as team/backups: letters, digits, ''-'', ''_'' and ''.'''
                                rule: self.matches(r'^$|^[-\w.]*[-\w][-\w.]*(/[-\w.]*[-\w][-\w.]*)*$')
                          required:
                          - claimName
                          type: object
                        name:
                          description: The name by which backups and restores choose this store.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the name is made of lower-case letters, digits and '-', such as main or every-night
                            rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                        prefix:
                          description: |-
                            The prefix of all object names, as in team/backups. Several rings may share a bucket and a
                            prefix.
                          maxLength: 512
                          type: string
                          x-kubernetes-validations:
                          - message: 'prefix is a path within the bucket, without scheme and bucket, such as team/backups: letters, digits, ''-'', ''_'' and ''.'', with single slashes'
                            rule: self.matches(r'^/?([-\w.]*[-\w][-\w.]*(/|$))*$')
                        proxy:
                          description: 'The HTTP proxy through which the pods reach the bucket. Absent: no proxy.'
                          properties:
                            credentialsSecret:
                              description: |-
                                The Secret of the cluster's namespace with the entries username and
                                password. Absent: the proxy asks for no password.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'give the name of a Secret in the cluster''s namespace, without the namespace, such as backup-keys: lower-case letters, digits, ''-'' and ''.'''
                                rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                            url:
                              description: |-
                                The URL of the proxy, such as http://proxy.example.com:3128. Without a
                                scheme it is http.
                              maxLength: 512
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'proxy.url must not hold a user or a password: put them into a Secret as username and password, and name it in proxy.credentialsSecret'
                                rule: '!self.contains(''@'')'
                              - message: proxy.url is the address of an HTTP proxy, such as http://proxy.example.com:3128
                                rule: self.contains('@') || self.matches('^ *((?i)https?://)?([A-Za-z0-9._-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]{1,5})?/? *$')
                              - message: the port of a URL is a number from 1 to 65535, such as 8080
                                rule: '!self.matches(r''^(\w+://)?[^/]*:\d+(/|$)'') || [double(self.find(r'':\d+(/|$)'').find(r''\d+''))].all(port, port >= 1.0 && port <= 65535.0)'
                          required:
                          - url
                          type: object
                        s3:
                          description: Amazon S3, or a compatible service.
                          properties:
                            bucket:
                              description: The bucket. It must exist.
                              maxLength: 255
                              minLength: 3
                              type: string
                              x-kubernetes-validations:
                              - message: 'bucket is the bucket''s name alone, such as backups: for s3://backups/team or gs://backups/team write bucket: backups, and prefix: team beside the store''s name'
                                rule: self.matches(r'^[A-Za-z0-9][-\w.]*$')
                            endpoint:
                              description: |-
                                The URL of a service other than Amazon's, such as
                                https://minio.storage:9000.
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: the port of a URL is a number from 1 to 65535, such as 8080
                                rule: '!self.matches(r''^(\w+://)?[^/]*:\d+(/|$)'') || [double(self.find(r'':\d+(/|$)'').find(r''\d+''))].all(port, port >= 1.0 && port <= 65535.0)'
                              - message: endpoint is a URL with one scheme and without blanks, such as https://minio.storage:9000, or http://minio.storage:9000 for a service without TLS
                                rule: self.matches(r'^https?://\S+$') && !self.matches('://.*://')
                            identity:
                              description: |-
                                An IAM role that the pods assume with their ServiceAccount token. Use it if the service's
                                STS trusts this cluster and no cloud webhook gives pods an identity. Keys in
                                credentialsSecret take precedence. Adding it replaces the pods one by one. Absent: the
                                cloud's identity for the pods.
                              properties:
                                audience:
                                  description: 'The token''s audience, as the service expects it. Absent: sts.amazonaws.com.'
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                  x-kubernetes-validations:
                                  - message: 'audience must not be the API server''s: pods of a ring carry no token for it'
                                    rule: '!self.contains(''kubernetes.default'')'
                                  - message: audience is one word without blanks, such as sts.amazonaws.com
                                    rule: self.matches(r'^\S+$')
                                roleArn:
                                  description: The role, as in arn:aws:iam::111122223333:role/backups.
                                  maxLength: 2048
                                  minLength: 1
                                  type: string
                                  x-kubernetes-validations:
                                  - message: roleArn names a role without blanks, such as arn:aws:iam::111122223333:role/backups
                                    rule: self.matches(r'^\S+$')
                                stsEndpoint:
                                  description: |-
                                    The URL of the service that exchanges the token for credentials (AssumeRoleWithWebIdentity),
                                    such as https://minio.storage:9000. Absent: Amazon's service in the region.
                                  maxLength: 512
                                  type: string
                                  x-kubernetes-validations:
                                  - message: the port of a URL is a number from 1 to 65535, such as 8080
                                    rule: '!self.matches(r''^(\w+://)?[^/]*:\d+(/|$)'') || [double(self.find(r'':\d+(/|$)'').find(r''\d+''))].all(port, port >= 1.0 && port <= 65535.0)'
                                  - message: 'stsEndpoint is a URL with https and without blanks, such as https://minio.storage:9000: the pods'' token is only sent over TLS'
                                    rule: self.matches(r'^https://\S+$') && !self.matches('://.*://')
                              required:
                              - roleArn
                              type: object
                            pathStyle:
                              description: |-
                                Whether the bucket's name is in the URL's path instead of its host. Most services other than
                                Amazon's need this. Over TLS, a bucket with a dot in its name always uses the path, because
                                no certificate covers such a host.
                              type: boolean
                            region:
                              description: |-
                                The bucket's region. Absent: the region that the cloud's webhook gives the pods
                                (AWS_REGION), otherwise us-east-1.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'region is the region''s code alone, such as eu-central-1: a URL belongs in endpoint'
                                rule: self.matches(r'^[^\s/\x22\x27]([^/]*[^\s/])?$')
                          required:
                          - bucket
                          type: object
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - message: backup.stores[] must have exactly one of s3, google, azure and local
                        rule: '[has(self.s3), has(self.google), has(self.azure), has(self.local)].filter(x, x).size() == 1'
                      - message: 'a local store is a volume and needs no proxy: leave backup.stores[].proxy out'
                        rule: '!has(self.proxy) || !has(self.local)'
                    maxItems: 8
                    minItems: 1
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  suspend:
                    default: false
                    description: |-
                      true suspends all schedules. Backups that you request are still taken, and running backups
                      continue.
                    type: boolean
                  verify:
                    description: |-
                      Verifies backups by loading each in a temporary pod. If log is set, a replay is tested too.
                      Absent: only backups that set spec.verify are verified.
                    properties:
                      interval:
                        description: |-
                          The least time between two verifications in a backup store, as in 24h, 7d or 1w. Absent:
                          verify every completed backup.
                        maxLength: 64
                        type: string
                        x-kubernetes-validations:
                        - message: 'give a whole number of hours, days or weeks, such as 12h, 30d or 8w: write months and years in days'
                          rule: self.matches('[1-9]') && self.matches(r'(?i)^\s*([1-9][0-9]{0,4}\s*(w|wks?|weeks?)\s*)?([1-9][0-9]{0,4}\s*(d|days?)\s*)?([1-9][0-9]{0,4}\s*(h(0m(0s)?)?|hrs?|hours?)\s*)?$')
                    type: object
                required:
                - stores
                type: object
                x-kubernetes-validations:
                - message: 'backup.schedules[].store is unknown: add it to backup.stores, or leave it out for the first one'
                  rule: self.schedules.all(s, !has(s.store) || self.stores.exists(p, p.name == s.store))
                - message: 'backup.bandwidthLimit is bytes per second, at least 64Ki, such as 50Mi: a slower copy would not end before the next one begins'
                  rule: '!has(self.bandwidthLimit) || (isQuantity(string(self.bandwidthLimit)) && quantity(string(self.bandwidthLimit)).compareTo(quantity(''64Ki'')) >= 0)'
              bootstrap:
                description: 'The initial data of a new ring. Absent: the ring starts empty.'
                properties:
                  restoreFrom:
                    description: |-
                      The backup to start from. Absent: the ring starts empty. A ring that has already served
                      ignores this field; use a DynomiteRestore for it.
                    properties:
                      from:
                        description: The backup to restore.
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
                      removeExpiry:
                        description: |-
                          true restores every key without its TTL, including keys that have expired since the backup.
                          Hash fields keep their TTL.
                        type: boolean
                      sourceCluster:
                        description: The cluster that took the backup, if it has another name.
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
                        description: 'The backup store, a name in spec.backup.stores. Absent: the first one.'
                        maxLength: 63
                        minLength: 1
                        type: string
                    required:
                    - from
                    type: object
                type: object
              clusterDomain:
                default: cluster.local
                description: The DNS domain of the Kubernetes cluster.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'clusterDomain is the DNS domain of Kubernetes, such as cluster.local: lower-case letters, digits, ''-'' and ''.'', without a dot at its end'
                  rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
              compare:
                default:
                  enabled: true
                  intervalSeconds: 3600
                  repair: true
                description: How replicas are compared with each other.
                properties:
                  enabled:
                    default: true
                    description: Whether the replicas are compared at all. Replicas of memcached never are.
                    type: boolean
                  intervalSeconds:
                    default: 3600
                    description: |-
                      The time between two comparisons of a token, in seconds. A token is also compared soon after
                      one of its nodes has restarted or copied a replica.
                    format: int64
                    maximum: 2592000.0
                    minimum: 10.0
                    type: integer
                  repair:
                    default: true
                    description: |-
                      Whether keys that differ are repaired. The state of the majority of replicas wins. Without a
                      majority, the value of the first rack that has the key wins.
                    type: boolean
                type: object
              consistency:
                default: {}
                description: |-
                  How many replicas must agree before a client is answered. It can be changed while the ring
                  serves.
                properties:
                  durability:
                    description: |-
                      Disk: a write is answered when a majority has it on disk, so it survives a power cut of all
                      zones. Memory: stores fsync later. Absent: Disk, unless another setting conflicts with it.
                    enum:
                    - Memory
                    - Disk
                    type: string
                  order:
                    description: How the writes of a token reach its replicas.
                    enum:
                    - One
                    - Classical
                    type: string
                  read:
                    description: |-
                      For reads: `DC_ONE` asks the replica in the client's rack, `DC_QUORUM` a majority of the
                      racks. `DC_SAFE_QUORUM` is like `DC_QUORUM`, but in a ring without leaders the answers must
                      also be equal. Absent: `DC_QUORUM`.
                    enum:
                    - DC_ONE
                    - DC_QUORUM
                    - DC_SAFE_QUORUM
                    type: string
                  write:
                    description: |-
                      For writes. All replicas are written at every level; the level is how
                      many must have confirmed before the client is answered. Absent: `DC_QUORUM`.
                    enum:
                    - DC_ONE
                    - DC_QUORUM
                    - DC_SAFE_QUORUM
                    type: string
                type: object
              datacenter:
                default: dc1
                description: The name of the datacenter that this ring forms or belongs to. It cannot be changed.
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'datacenter cannot be changed: nodes and clients know the ring by it; create another cluster instead'
                  rule: self == oldSelf
                - message: 'a datacenter''s name is made of lower-case letters, digits and ''-'', such as dc1: nodes and seeds carry it'
                  rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              dynomite:
                default:
                  timeoutMilliseconds: 5000
                description: The Dynomite engine.
                properties:
                  image:
                    description: |-
                      The image with the `dynomite` binary; the operator's own image when
                      absent. Netflix's engine works too.
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: image is a reference such as docker.io/valkey/valkey:8.1, in lower case, without blanks and without a scheme such as http://
                      rule: self.matches(r'^([A-Za-z0-9][-A-Za-z0-9.]*(:[0-9]+)?/|[[][0-9a-fA-F:]+[]](:[0-9]+)?/)?[a-z0-9]([-a-z0-9._]*[a-z0-9])?(/[a-z0-9]([-a-z0-9._]*[a-z0-9])?)*(:[A-Za-z0-9_][-A-Za-z0-9_.]*)?(@[A-Za-z0-9+._-]+:[0-9a-fA-F]+)?$')
                  resources:
                    description: CPU and memory of the engine's container.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This is an alpha field and requires enabling the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: an amount is a number with a unit of Kubernetes, without a B and without blanks, such as 512Mi or 2Gi of memory, and 500m or 2 of cpu
                            rule: (type(self) == int || isQuantity(self))
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: an amount is a number with a unit of Kubernetes, without a B and without blanks, such as 512Mi or 2Gi of memory, and 500m or 2 of cpu
                            rule: (type(self) == int || isQuantity(self))
                        description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 8
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: 'a request is above its limit, and no pod may have that: lower it in requests, or raise it in limits'
                      rule: '!(has(self.requests) && has(self.limits) && ''cpu'' in self.requests && ''cpu'' in self.limits && (type(self.requests[''cpu'']) == int || isQuantity(self.requests[''cpu''])) && (type(self.limits[''cpu'']) == int || isQuantity(self.limits[''cpu''])) && quantity(string(self.requests[''cpu''])).isGreaterThan(quantity(string(self.limits[''cpu'']))))'
                    - message: 'a request is above its limit, and no pod may have that: lower it in requests, or raise it in limits'
                      rule: '!(has(self.requests) && has(self.limits) && ''memory'' in self.requests && ''memory'' in self.limits && (type(self.requests[''memory'']) == int || isQuantity(self.requests[''memory''])) && (type(self.limits[''memory'']) == int || isQuantity(self.limits[''memory''])) && quantity(string(self.requests[''memory''])).isGreaterThan(quantity(string(self.limits[''memory'']))))'
                  settings:
                    description: |-
                      Further keys of `dynomite.yml`, as text or numbers; write "true" and "false"
                      in quotes. A change restarts the nodes one by one.
                      `hash` and `hash_tag` cannot be changed.
                    maxProperties: 64
                    properties:
                      data_store:
                        description: 'Refused: spec.store.kind decides it.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      datacenter:
                        description: 'Refused: spec.datacenter decides it.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      dyn_listen:
                        description: 'Refused: the peer port is part of the ring''s addresses.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      dyn_seed_provider:
                        description: 'Refused: the sidecar tells the engine its peers.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      dyn_seeds:
                        description: 'Refused: spec.remoteDatacenters adds seeds.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      enable_gossip:
                        description: 'Refused: the sidecar tells the engine its peers, and gossip keeps nodes from serving.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      gos_interval:
                        description: 'Refused: the sidecar tells the engine its peers.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      hash:
                        description: 'The hash function of keys. Absent: murmur. It cannot be changed.'
                        maxLength: 1024
                        type: string
                      hash_tag:
                        description: 'Two characters around the part of a key that is hashed, such as "{}". Absent: the tag of the ring''s data, or "{}" for a ring that begins empty. It cannot be changed.'
                        maxLength: 1024
                        type: string
                      listen:
                        description: 'Refused: the client port is part of the Service.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      rack:
                        description: 'Refused: spec.racks decides it.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      read_consistency:
                        description: 'Refused: spec.consistency.read decides it.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      redis:
                        description: 'Refused: spec.store.kind decides it.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      servers:
                        description: 'Refused: the store''s socket opens when its data is complete.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      start_state:
                        description: 'Refused: the sidecar controls the engine''s state.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      stats_listen:
                        description: 'Refused: only the sidecar may reach the engine''s REST.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      timeout:
                        description: 'Refused: the engine''s timeout has a field of its own.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      tokens:
                        description: 'Refused: spec.racks[].tokens decides it.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                      write_consistency:
                        description: 'Refused: spec.consistency.write decides it.'
                        maxLength: 1024
                        x-kubernetes-preserve-unknown-fields: true
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: data_store (spec.store.kind decides it)'
                      rule: '!has(dyn(self).data_store)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: datacenter (spec.datacenter decides it)'
                      rule: '!has(dyn(self).datacenter)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: dyn_listen (the peer port is part of the ring''s addresses)'
                      rule: '!has(dyn(self).dyn_listen)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: dyn_seed_provider (the sidecar tells the engine its peers)'
                      rule: '!has(dyn(self).dyn_seed_provider)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: dyn_seeds (spec.remoteDatacenters adds seeds)'
                      rule: '!has(dyn(self).dyn_seeds)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: enable_gossip (the sidecar tells the engine its peers, and gossip keeps nodes from serving)'
                      rule: '!has(dyn(self).enable_gossip)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: gos_interval (the sidecar tells the engine its peers)'
                      rule: '!has(dyn(self).gos_interval)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: listen (the client port is part of the Service)'
                      rule: '!has(dyn(self).listen)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: rack (spec.racks decides it)'
                      rule: '!has(dyn(self).rack)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: read_consistency (spec.consistency.read decides it)'
                      rule: '!has(dyn(self).read_consistency)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: redis (spec.store.kind decides it)'
                      rule: '!has(dyn(self).redis)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: servers (the store''s socket opens when its data is complete)'
                      rule: '!has(dyn(self).servers)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: start_state (the sidecar controls the engine''s state)'
                      rule: '!has(dyn(self).start_state)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: stats_listen (only the sidecar may reach the engine''s REST)'
                      rule: '!has(dyn(self).stats_listen)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: timeout (the engine''s timeout has a field of its own)'
                      rule: '!has(dyn(self).timeout)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: tokens (spec.racks[].tokens decides it)'
                      rule: '!has(dyn(self).tokens)'
                    - message: 'dynomite.settings holds a key that the operator sets itself, leave it out: write_consistency (spec.consistency.write decides it)'
                      rule: '!has(dyn(self).write_consistency)'
                  timeoutMilliseconds:
                    default: 5000
                    description: How long a request may take, milliseconds.
                    format: int64
                    maximum: 600000.0
                    minimum: 10.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'dynomite.settings: hash and hash_tag cannot be changed, because they say which node has which key, and keys would not be found any more; create a ring with the new ones and load a backup into it'
                  rule: '(has(self.settings) && has(self.settings.hash) ? self.settings.hash : ''murmur'') == (has(oldSelf.settings) && has(oldSelf.settings.hash) ? oldSelf.settings.hash : ''murmur'') && (has(self.settings) && has(self.settings.hash_tag) ? self.settings.hash_tag : '''') == (has(oldSelf.settings) && has(oldSelf.settings.hash_tag) ? oldSelf.settings.hash_tag : '''')'
                - fieldPath: .resources.limits.memory
                  message: limits.memory needs another unit, such as Mi
                  messageExpression: '''limits.memory is %s, less than any program needs: did you mean %sMi?''.format([self.resources.limits[''memory''], self.resources.limits[''memory''] == 0 || self.resources.limits[''memory''] == ''0'' ? dyn(10) : type(self.resources.limits[''memory'']) == int ? self.resources.limits[''memory''] : dyn(self.resources.limits[''memory''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.limits) && has(self.resources.limits.memory)) || !(type(self.resources.limits[''memory'']) == int || isQuantity(self.resources.limits[''memory''])) || [quantity(string(self.resources.limits[''memory'']))].all(q, !(q.isLessThan(quantity(''1Mi''))) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.limits) && has(oldSelf.value().resources.limits.memory) && self.resources.limits[''memory''] in [oldSelf.value().resources.limits.memory] : q.compareTo(quantity(''0'')) == 0))'
                - fieldPath: .resources.requests.memory
                  message: requests.memory needs another unit, such as Mi
                  messageExpression: '''requests.memory is %s, less than any program needs: did you mean %sMi?''.format([self.resources.requests[''memory''], self.resources.requests[''memory''] == 0 || self.resources.requests[''memory''] == ''0'' ? dyn(10) : type(self.resources.requests[''memory'']) == int ? self.resources.requests[''memory''] : dyn(self.resources.requests[''memory''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.requests) && has(self.resources.requests.memory)) || !(type(self.resources.requests[''memory'']) == int || isQuantity(self.resources.requests[''memory''])) || [quantity(string(self.resources.requests[''memory'']))].all(q, !(q.isLessThan(quantity(''1Mi'')) && !(q.compareTo(quantity(''0'')) == 0)) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.requests) && has(oldSelf.value().resources.requests.memory) && self.resources.requests[''memory''] in [oldSelf.value().resources.requests.memory] : q.isGreaterThan(quantity(''0''))))'
                - fieldPath: .resources.requests.cpu
                  message: requests.cpu needs another unit, such as m
                  messageExpression: '''requests.cpu is %s CPUs: did you mean %sm?''.format([self.resources.requests[''cpu''], self.resources.requests[''cpu''] == 0 || self.resources.requests[''cpu''] == ''0'' ? dyn(10) : type(self.resources.requests[''cpu'']) == int ? self.resources.requests[''cpu''] : dyn(self.resources.requests[''cpu''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.requests) && has(self.resources.requests.cpu)) || !(type(self.resources.requests[''cpu'']) == int || isQuantity(self.resources.requests[''cpu''])) || [quantity(string(self.resources.requests[''cpu'']))].all(q, !(!q.isLessThan(quantity(''1k''))) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.requests) && has(oldSelf.value().resources.requests.cpu) && self.resources.requests[''cpu''] in [oldSelf.value().resources.requests.cpu] : false))'
                - fieldPath: .resources.limits.cpu
                  message: limits.cpu needs another unit, such as m
                  messageExpression: '''limits.cpu is %s CPUs: did you mean %sm?''.format([self.resources.limits[''cpu''], self.resources.limits[''cpu''] == 0 || self.resources.limits[''cpu''] == ''0'' ? dyn(10) : type(self.resources.limits[''cpu'']) == int ? self.resources.limits[''cpu''] : dyn(self.resources.limits[''cpu''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.limits) && has(self.resources.limits.cpu)) || !(type(self.resources.limits[''cpu'']) == int || isQuantity(self.resources.limits[''cpu''])) || [quantity(string(self.resources.limits[''cpu'']))].all(q, !(!q.isLessThan(quantity(''1k''))) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.limits) && has(oldSelf.value().resources.limits.cpu) && self.resources.limits[''cpu''] in [oldSelf.value().resources.limits.cpu] : has(self.resources.requests) && has(self.resources.requests.cpu)))'
              gateway:
                description: |-
                  How other datacenters reach this ring. If this or home is set, the ring gets a gateway
                  Service and publishes the Secret `<cluster>-link`.
                properties:
                  address:
                    description: |-
                      The host or host:port at which other datacenters reach the Service. NodePort needs it. Absent:
                      the load balancer's address, or else the Service's name.
                    maxLength: 259
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: address is a host with or without a port, and without a scheme, such as gateway.example.com, 192.0.2.7:8443 or [2001:db8::7]
                      rule: self.matches(r'^([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]{1,5})?$')
                    - message: the port of a URL is a number from 1 to 65535, such as 8080
                      rule: '!self.matches(r''^(\w+://)?[^/]*:\d+(/|$)'') || [double(self.find(r'':\d+(/|$)'').find(r''\d+''))].all(port, port >= 1.0 && port <= 65535.0)'
                  annotations:
                    additionalProperties:
                      type: string
                    description: |-
                      Further annotations of the Service, such as the one that makes a cloud's
                      load balancer internal.
                    maxProperties: 256
                    type: object
                    x-kubernetes-validations:
                    - message: 'an annotation''s key is a name such as note or example.com/note: up to 63 letters, digits, ''-'', ''_'' and ''.'', perhaps after a domain and ''/'''
                      rule: self.all(key, key.matches(r'(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[a-z0-9]([-\w.]{0,61}[a-z0-9])?$'))
                  externalTrafficPolicy:
                    description: Where traffic from outside goes.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  loadBalancerSourceRanges:
                    description: |-
                      The networks of the other datacenters, such as 10.0.0.0/8. Absent: the load balancer accepts
                      all networks.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 128
                    type: array
                    x-kubernetes-validations:
                    - message: gateway.loadBalancerSourceRanges holds networks with a prefix length and without blanks, such as 10.0.0.0/8; write a single address as 192.0.2.7/32
                      rule: self.all(r, isCIDR(r))
                  type:
                    description: From where a Service can be reached.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'gateway.loadBalancerSourceRanges needs a load balancer: set gateway.type to LoadBalancer, or leave it out'
                  rule: '!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 || has(self.type) && self.type == ''LoadBalancer'''
                - message: 'gateway.externalTrafficPolicy needs an exposed gateway: set gateway.type to LoadBalancer or NodePort, or leave it out'
                  rule: '!has(self.externalTrafficPolicy) || has(self.type) && self.type != ''ClusterIP'''
              health:
                default:
                  failureThreshold: 2
                  intervalMilliseconds: 500
                  probePeriodSeconds: 1
                  timeoutMilliseconds: 1000
                description: How health is checked.
                properties:
                  failureThreshold:
                    default: 2
                    description: How many failed checks in a row make a node unhealthy. A process exit does so at once.
                    format: int64
                    maximum: 20.0
                    minimum: 1.0
                    type: integer
                  intervalMilliseconds:
                    default: 500
                    description: The time between two checks within the pod, in milliseconds.
                    format: int64
                    maximum: 60000.0
                    minimum: 100.0
                    type: integer
                  probePeriodSeconds:
                    default: 1
                    description: The period of the readiness probe, seconds.
                    format: int32
                    maximum: 60.0
                    minimum: 1.0
                    type: integer
                  timeoutMilliseconds:
                    default: 1000
                    description: How long one PING may take, milliseconds.
                    format: int64
                    maximum: 60000.0
                    minimum: 50.0
                    type: integer
                type: object
              hibernated:
                description: |-
                  `true` stops all pods and keeps their volumes. With `false` the ring comes back with its
                  data. It needs persistence.
                type: boolean
              home:
                description: |-
                  The datacenter that orders the writes of all datacenters. Absent: each forwards its writes
                  to the others, which may miss some.
                properties:
                  datacenter:
                    description: 'The home''s name: this ring''s datacenter, or one of remoteDatacenters.'
                    maxLength: 63
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'a datacenter''s name is made of lower-case letters, digits and ''-'', such as dc1: nodes and seeds carry it'
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                  detached:
                    description: |-
                      true makes this ring deliver its pending writes and disconnect from the home, so that the
                      home can be scaled up. The ring keeps its data, answers DC_ONE reads, and refuses writes.
                    type: boolean
                  epoch:
                    default: 1
                    description: |-
                      The home's epoch, a version number that grows with each new home. To make another ring the
                      home, edit that ring: set datacenter to its own, and epoch above status.home.epoch.
                    format: int64
                    maximum: 16383.0
                    minimum: 1.0
                    type: integer
                  forceEpoch:
                    description: |-
                      While this equals epoch, the datacenter becomes the home without a handover. Writes that it
                      has not received are lost, so use it only when the home is gone.
                    format: int64
                    maximum: 16383.0
                    minimum: 1.0
                    type: integer
                  journalSize:
                    description: |-
                      How many bytes of writes per token may wait to reach the home before more are refused.
                      Absent: 64Mi. The operator lowers it to fit the engine's memory and the volume.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: home.journalSize must be a quantity of at least 1Mi, such as 256Mi
                      rule: isQuantity(string(self)) && !quantity(string(self)).isLessThan(quantity('1Mi'))
                  localWrites:
                    description: |-
                      While this ring is not the home, it answers simple writes and reads itself, even if the home
                      is unreachable, and delivers the writes later. Quorum reads may then miss the latest writes
                      of other datacenters.
                    type: boolean
                required:
                - datacenter
                type: object
                x-kubernetes-validations:
                - message: 'home.epoch cannot fall: keep it, or raise it to name another home'
                  rule: self.epoch >= oldSelf.epoch
                - message: 'another home.datacenter needs a higher home.epoch: raise it in the same change, or use `kubectl dynomite promote`'
                  rule: self.datacenter == oldSelf.datacenter || self.epoch > oldSelf.epoch
                - message: 'home.forceEpoch is above home.epoch, and would force a later switchover: set it to the epoch, or leave it out'
                  rule: '!has(self.forceEpoch) || self.forceEpoch <= self.epoch'
              maintenanceWindows:
                description: |-
                  When a change may replace healthy pods. The repair of a broken node never waits. Absent: any
                  time.
                items:
                  description: A recurring period for rolling restarts.
                  properties:
                    cron:
                      description: |-
                        When the window opens, in the five fields of cron. For example, 0 2 * * SAT is every
                        Saturday at 02:00.
                      maxLength: 120
                      type: string
                      x-kubernetes-validations:
                      - message: 'cron has five fields (minute, hour, day of the month, month, day of the week), such as ''30 2 * * *'' or ''0 */6 * * *'', or is @hourly, @daily, @weekly, @monthly or @yearly: leave seconds and year out, and put a time zone into timeZone'
                        rule: self.matches(r'(?i)^\s*((\S+\s+){4}\S+|@?(hourly|daily|midnight|weekly|monthly|yearly|annually))\s*$')
                    durationMinutes:
                      description: How many minutes it stays open. An unfinished restart continues in the next window.
                      format: int64
                      maximum: 10080.0
                      minimum: 1.0
                      type: integer
                    timeZone:
                      description: 'The time zone of cron, as in Europe/Berlin. Absent: UTC.'
                      maxLength: 64
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: timeZone is the name of a time zone without blanks, such as UTC, Europe/Berlin or America/New_York
                        rule: self.matches(r'^[-\w+/]+$')
                  required:
                  - cron
                  - durationMinutes
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-type: atomic
              mesh:
                description: A service mesh that adds its proxy to the ring's pods.
                enum:
                - Istio
                - Linkerd
                type: string
              networkPolicy:
                description: 'The sources that may reach the pods. Absent: the operator writes no NetworkPolicy.'
                properties:
                  clientsFrom:
                    description: |-
                      The clients that may reach ports 8102 and 8080. Absent: the pods of the cluster's namespace.
                      An empty list lets in nobody.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                  egress:
                    description: |-
                      Where the pods may connect besides their own ring, `peersFrom` and DNS: the storage of
                      backups. Absent: anywhere.
                    items:
                      description: NetworkPolicyEgressRule describes a particular set of traffic that is allowed out of pods matched by a NetworkPolicySpec's podSelector. The traffic must match both ports and to. This type is beta-level in 1.8
                      properties:
                        ports:
                          description: ports is a list of destination ports for outgoing traffic. Each item in this list is combined using a logical OR. If this field is empty or missing, this rule matches all ports (traffic not restricted by port). If this field is present and contains at least one item, then this rule allows traffic only if the traffic matches at least one port in the list.
                          items:
                            description: NetworkPolicyPort describes a port to allow traffic on
                            properties:
                              endPort:
                                description: endPort indicates that the range of ports from port to endPort if set, inclusive, should be allowed by the policy. This field cannot be defined if the port field is not defined or if the port field is defined as a named (string) port. The endPort must be equal or greater than port.
                                format: int32
                                type: integer
                              port:
                                description: port represents the port on the given protocol. This can either be a numerical or named port on a pod. If this field is not provided, this matches all port names and numbers. If present, only traffic on the specified protocol AND port will be matched.
                                x-kubernetes-int-or-string: true
                              protocol:
                                description: protocol represents the protocol (TCP, UDP, or SCTP) which traffic must match. If not specified, this field defaults to TCP.
                                type: string
                            type: object
                          type: array
                        to:
                          description: to is a list of destinations for outgoing traffic of pods selected for this rule. Items in this list are combined using a logical OR operation. If this field is empty or missing, this rule matches all destinations (traffic not restricted by destination). If this field is present and contains at least one item, this rule allows traffic only if the traffic matches at least one item in the to list.
                          items:
                            description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                            properties:
                              ipBlock:
                                description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                                properties:
                                  cidr:
                                    description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                                    type: string
                                  except:
                                    description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                                    items:
                                      type: string
                                    type: array
                                required:
                                - cidr
                                type: object
                              namespaceSelector:
                                description: |-
                                  namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                                  If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                    items:
                                      description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                      properties:
                                        key:
                                          description: key is the label key that the selector applies to.
                                          type: string
                                        operator:
                                          description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                          enum:
                                          - In
                                          - NotIn
                                          - Exists
                                          - DoesNotExist
                                          type: string
                                        values:
                                          description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                    type: object
                                type: object
                              podSelector:
                                description: |-
                                  podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                                  If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                    items:
                                      description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                      properties:
                                        key:
                                          description: key is the label key that the selector applies to.
                                          type: string
                                        operator:
                                          description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                          enum:
                                          - In
                                          - NotIn
                                          - Exists
                                          - DoesNotExist
                                          type: string
                                        values:
                                          description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                    type: object
                                type: object
                            type: object
                          type: array
                      type: object
                    maxItems: 32
                    type: array
                  enabled:
                    default: true
                    description: Whether the operator writes the policy.
                    type: boolean
                  monitoringFrom:
                    description: Further sources that may reach port 8080, such as Prometheus.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                  peersFrom:
                    description: |-
                      The nodes and operators of other datacenters. They may reach ports 8101 and 8080,
                      and the gateway's port 8443.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                type: object
              nodesPerRack:
                description: |-
                  How many nodes each rack has; the data of a rack is spread over them.
                  A change moves keys while the ring serves. `kubectl scale` sets this field.
                format: int64
                maximum: 128.0
                minimum: 1.0
                type: integer
              paused:
                default: false
                description: '`true` keeps the operator from changing anything in this cluster. The nodes keep serving.'
                type: boolean
              pod:
                default:
                  terminationGracePeriodSeconds: 60
                description: Further settings of the pods.
                properties:
                  affinity:
                    description: 'The pods'' affinity. Absent: the replicas of a token prefer different Kubernetes nodes.'
                    properties:
                      nodeAffinity:
                        description: Describes node affinity scheduling rules for the pod.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred.
                            items:
                              description: As in a pod's spec.affinity.
                              properties:
                                preference:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    matchExpressions:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  description: As in a pod's spec.affinity.
                                  format: int32
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                            properties:
                              nodeSelectorTerms:
                                description: Required. A list of node selector terms. The terms are ORed.
                                items:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    matchExpressions:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: As in a pod's spec.affinity.
                              properties:
                                podAffinityTerm:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    labelSelector:
                                      description: As in a pod's spec.affinity.
                                      properties:
                                        matchExpressions:
                                          description: As in a pod's spec.affinity.
                                          items:
                                            description: As in a pod's spec.affinity.
                                            properties:
                                              key:
                                                description: As in a pod's spec.affinity.
                                                type: string
                                              operator:
                                                description: As in a pod's spec.affinity.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: As in a pod's spec.affinity.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: As in a pod's spec.affinity.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: As in a pod's spec.affinity.
                                      properties:
                                        matchExpressions:
                                          description: As in a pod's spec.affinity.
                                          items:
                                            description: As in a pod's spec.affinity.
                                            properties:
                                              key:
                                                description: As in a pod's spec.affinity.
                                                type: string
                                              operator:
                                                description: As in a pod's spec.affinity.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: As in a pod's spec.affinity.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: As in a pod's spec.affinity.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: As in a pod's spec.affinity.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: As in a pod's spec.affinity.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: As in a pod's spec.affinity.
                              properties:
                                labelSelector:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    matchExpressions:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: As in a pod's spec.affinity.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: As in a pod's spec.affinity.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: As in a pod's spec.affinity.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    matchExpressions:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: As in a pod's spec.affinity.
                                      type: object
                                  type: object
                                namespaces:
                                  description: As in a pod's spec.affinity.
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: As in a pod's spec.affinity.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling anti-affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: As in a pod's spec.affinity.
                              properties:
                                podAffinityTerm:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    labelSelector:
                                      description: As in a pod's spec.affinity.
                                      properties:
                                        matchExpressions:
                                          description: As in a pod's spec.affinity.
                                          items:
                                            description: As in a pod's spec.affinity.
                                            properties:
                                              key:
                                                description: As in a pod's spec.affinity.
                                                type: string
                                              operator:
                                                description: As in a pod's spec.affinity.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: As in a pod's spec.affinity.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: As in a pod's spec.affinity.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: As in a pod's spec.affinity.
                                      properties:
                                        matchExpressions:
                                          description: As in a pod's spec.affinity.
                                          items:
                                            description: As in a pod's spec.affinity.
                                            properties:
                                              key:
                                                description: As in a pod's spec.affinity.
                                                type: string
                                              operator:
                                                description: As in a pod's spec.affinity.
                                                enum:
                                                - In
                                                - NotIn
                                                - Exists
                                                - DoesNotExist
                                                type: string
                                              values:
                                                description: As in a pod's spec.affinity.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: As in a pod's spec.affinity.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: As in a pod's spec.affinity.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: As in a pod's spec.affinity.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the anti-affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: As in a pod's spec.affinity.
                              properties:
                                labelSelector:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    matchExpressions:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: As in a pod's spec.affinity.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: As in a pod's spec.affinity.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: As in a pod's spec.affinity.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: As in a pod's spec.affinity.
                                  properties:
                                    matchExpressions:
                                      description: As in a pod's spec.affinity.
                                      items:
                                        description: As in a pod's spec.affinity.
                                        properties:
                                          key:
                                            description: As in a pod's spec.affinity.
                                            type: string
                                          operator:
                                            description: As in a pod's spec.affinity.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            type: string
                                          values:
                                            description: As in a pod's spec.affinity.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: As in a pod's spec.affinity.
                                      type: object
                                  type: object
                                namespaces:
                                  description: As in a pod's spec.affinity.
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: As in a pod's spec.affinity.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                  annotations:
                    additionalProperties:
                      type: string
                    description: Further annotations of the pods.
                    maxProperties: 256
                    type: object
                    x-kubernetes-validations:
                    - message: 'an annotation''s key is a name such as note or example.com/note: up to 63 letters, digits, ''-'', ''_'' and ''.'', perhaps after a domain and ''/'''
                      rule: self.all(key, key.matches(r'(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[a-z0-9]([-\w.]{0,61}[a-z0-9])?$'))
                  containerSecurityContext:
                    description: Replaces fields of the security contexts of the sidecar, the store and the engine.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  containers:
                    description: Further containers, as in a pod's spec. While one of them is not ready, its pod is in no Service.
                    items:
                      description: As in a pod's spec.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                  env:
                    description: Further environment variables of the sidecar, the store and the engine.
                    items:
                      description: As in a pod's spec.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                  imagePullSecrets:
                    description: Secrets with which images are pulled.
                    items:
                      description: LocalObjectReference contains enough information to let you locate the referenced object inside the same namespace.
                      properties:
                        name:
                          description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  initContainers:
                    description: Further init containers, as in a pod's spec. They start before the sidecar.
                    items:
                      description: As in a pod's spec.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: the value is made of letters, digits, '-', '_' and '.', and begins and ends with a letter or digit, such as team-a
                        rule: self.matches(r'^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')
                    description: Further labels of the pods.
                    maxProperties: 256
                    type: object
                    x-kubernetes-validations:
                    - message: 'a label''s key is a name such as team or example.com/team: up to 63 letters, digits, ''-'', ''_'' and ''.'', perhaps after a lower-case domain and ''/'''
                      rule: self.all(key, key.matches(r'^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?$'))
                  priorityClassName:
                    description: The pods' priority class.
                    maxLength: 317
                    type: string
                    x-kubernetes-validations:
                    - message: 'priorityClassName is the name of a PriorityClass (`kubectl get priorityclass`), such as high-priority: lower-case letters, digits, ''-'' and ''.'''
                      rule: self.matches(r'^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')
                  runAsUser:
                    description: |-
                      The user and group id of all containers, and the owner of the volume. Absent: 65532. `0`
                      leaves the choice to the platform, as OpenShift requires.
                    format: int64
                    minimum: 0.0
                    type: integer
                  securityContext:
                    description: Replaces fields of the pods' security context.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  sidecarResources:
                    description: CPU and memory of the sidecar's container.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This is an alpha field and requires enabling the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: an amount is a number with a unit of Kubernetes, without a B and without blanks, such as 512Mi or 2Gi of memory, and 500m or 2 of cpu
                            rule: (type(self) == int || isQuantity(self))
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: an amount is a number with a unit of Kubernetes, without a B and without blanks, such as 512Mi or 2Gi of memory, and 500m or 2 of cpu
                            rule: (type(self) == int || isQuantity(self))
                        description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 8
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: 'a request is above its limit, and no pod may have that: lower it in requests, or raise it in limits'
                      rule: '!(has(self.requests) && has(self.limits) && ''cpu'' in self.requests && ''cpu'' in self.limits && (type(self.requests[''cpu'']) == int || isQuantity(self.requests[''cpu''])) && (type(self.limits[''cpu'']) == int || isQuantity(self.limits[''cpu''])) && quantity(string(self.requests[''cpu''])).isGreaterThan(quantity(string(self.limits[''cpu'']))))'
                    - message: 'a request is above its limit, and no pod may have that: lower it in requests, or raise it in limits'
                      rule: '!(has(self.requests) && has(self.limits) && ''memory'' in self.requests && ''memory'' in self.limits && (type(self.requests[''memory'']) == int || isQuantity(self.requests[''memory''])) && (type(self.limits[''memory'']) == int || isQuantity(self.limits[''memory''])) && quantity(string(self.requests[''memory''])).isGreaterThan(quantity(string(self.limits[''memory'']))))'
                  terminationGracePeriodSeconds:
                    default: 60
                    description: |-
                      How many seconds a node may take to shut down. In that time it finishes open requests, and
                      the store saves its data.
                    format: int64
                    maximum: 3600.0
                    minimum: 5.0
                    type: integer
                  topologySpreadConstraints:
                    description: The pods' topology spread constraints.
                    items:
                      description: TopologySpreadConstraint specifies how to spread matching pods among the given topology.
                      properties:
                        labelSelector:
                          description: LabelSelector is used to find matching pods. Pods that match this label selector are counted to determine the number of pods in their corresponding topology domain.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        matchLabelKeys:
                          description: |-
                            MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated. The keys are used to lookup values from the incoming pod labels, those key-value labels are ANDed with labelSelector to select the group of existing pods over which spreading will be calculated for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector. MatchLabelKeys cannot be set when LabelSelector isn't set. Keys that don't exist in the incoming pod labels will be ignored. A null or empty list means only match against labelSelector.

                            This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                          items:
                            type: string
                          type: array
                        maxSkew:
                          description: 'MaxSkew describes the degree to which pods may be unevenly distributed. When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference between the number of matching pods in the target topology and the global minimum. The global minimum is the minimum number of matching pods in an eligible domain or zero if the number of eligible domains is less than MinDomains. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 2/2/1: In this case, the global minimum is 1. | zone1 | zone2 | zone3 | |  P P  |  P P  |   P   | - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2; scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2) violate MaxSkew(1). - if MaxSkew is 2, incoming pod can be scheduled onto any zone. When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence to topologies that satisfy it. It''s a required field. Default value is 1 and 0 is not allowed.'
                          format: int32
                          type: integer
                        minDomains:
                          description: |-
                            MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                            For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                          format: int32
                          type: integer
                        nodeAffinityPolicy:
                          description: |-
                            NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew. Options are: - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations. - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                            If this value is nil, the behavior is equivalent to the Honor policy.
                          enum:
                          - Honor
                          - Ignore
                          type: string
                        nodeTaintsPolicy:
                          description: |-
                            NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew. Options are: - Honor: nodes without taints, along with tainted nodes for which the incoming pod has a toleration, are included. - Ignore: node taints are ignored. All nodes are included.

                            If this value is nil, the behavior is equivalent to the Ignore policy.
                          enum:
                          - Honor
                          - Ignore
                          type: string
                        topologyKey:
                          description: TopologyKey is the key of node labels. Nodes that have a label with this key and identical values are considered to be in the same topology. We consider each <key, value> as a "bucket", and try to put balanced number of pods into each bucket. We define a domain as a particular instance of a topology. Also, we define an eligible domain as a domain whose nodes meet the requirements of nodeAffinityPolicy and nodeTaintsPolicy. e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology. And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology. It's a required field.
                          type: string
                        whenUnsatisfiable:
                          description: |-
                            WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the spread constraint. - DoNotSchedule (default) tells the scheduler not to schedule it. - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                              but giving higher precedence to topologies that would help reduce the
                              skew.
                            A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won't make it *more* imbalanced. It's a required field.
                          enum:
                          - DoNotSchedule
                          - ScheduleAnyway
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    type: array
                  volumeMounts:
                    description: Mounts of those volumes in the sidecar, the store and the engine.
                    items:
                      description: As in a pod's spec.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                  volumes:
                    description: Further volumes, as in a pod's spec.
                    items:
                      description: As in a pod's spec.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                type: object
                x-kubernetes-validations:
                - fieldPath: .sidecarResources.limits.memory
                  message: limits.memory needs another unit, such as Mi
                  messageExpression: '''limits.memory is %s, less than any program needs: did you mean %sMi?''.format([self.sidecarResources.limits[''memory''], self.sidecarResources.limits[''memory''] == 0 || self.sidecarResources.limits[''memory''] == ''0'' ? dyn(10) : type(self.sidecarResources.limits[''memory'']) == int ? self.sidecarResources.limits[''memory''] : dyn(self.sidecarResources.limits[''memory''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.sidecarResources) && has(self.sidecarResources.limits) && has(self.sidecarResources.limits.memory)) || !(type(self.sidecarResources.limits[''memory'']) == int || isQuantity(self.sidecarResources.limits[''memory''])) || [quantity(string(self.sidecarResources.limits[''memory'']))].all(q, !(q.isLessThan(quantity(''1Mi''))) || (oldSelf.hasValue() ? has(oldSelf.value().sidecarResources) && has(oldSelf.value().sidecarResources.limits) && has(oldSelf.value().sidecarResources.limits.memory) && self.sidecarResources.limits[''memory''] in [oldSelf.value().sidecarResources.limits.memory] : q.compareTo(quantity(''0'')) == 0))'
                - fieldPath: .sidecarResources.requests.memory
                  message: requests.memory needs another unit, such as Mi
                  messageExpression: '''requests.memory is %s, less than any program needs: did you mean %sMi?''.format([self.sidecarResources.requests[''memory''], self.sidecarResources.requests[''memory''] == 0 || self.sidecarResources.requests[''memory''] == ''0'' ? dyn(10) : type(self.sidecarResources.requests[''memory'']) == int ? self.sidecarResources.requests[''memory''] : dyn(self.sidecarResources.requests[''memory''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.sidecarResources) && has(self.sidecarResources.requests) && has(self.sidecarResources.requests.memory)) || !(type(self.sidecarResources.requests[''memory'']) == int || isQuantity(self.sidecarResources.requests[''memory''])) || [quantity(string(self.sidecarResources.requests[''memory'']))].all(q, !(q.isLessThan(quantity(''1Mi'')) && !(q.compareTo(quantity(''0'')) == 0)) || (oldSelf.hasValue() ? has(oldSelf.value().sidecarResources) && has(oldSelf.value().sidecarResources.requests) && has(oldSelf.value().sidecarResources.requests.memory) && self.sidecarResources.requests[''memory''] in [oldSelf.value().sidecarResources.requests.memory] : q.isGreaterThan(quantity(''0''))))'
                - fieldPath: .sidecarResources.requests.cpu
                  message: requests.cpu needs another unit, such as m
                  messageExpression: '''requests.cpu is %s CPUs: did you mean %sm?''.format([self.sidecarResources.requests[''cpu''], self.sidecarResources.requests[''cpu''] == 0 || self.sidecarResources.requests[''cpu''] == ''0'' ? dyn(10) : type(self.sidecarResources.requests[''cpu'']) == int ? self.sidecarResources.requests[''cpu''] : dyn(self.sidecarResources.requests[''cpu''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.sidecarResources) && has(self.sidecarResources.requests) && has(self.sidecarResources.requests.cpu)) || !(type(self.sidecarResources.requests[''cpu'']) == int || isQuantity(self.sidecarResources.requests[''cpu''])) || [quantity(string(self.sidecarResources.requests[''cpu'']))].all(q, !(!q.isLessThan(quantity(''1k''))) || (oldSelf.hasValue() ? has(oldSelf.value().sidecarResources) && has(oldSelf.value().sidecarResources.requests) && has(oldSelf.value().sidecarResources.requests.cpu) && self.sidecarResources.requests[''cpu''] in [oldSelf.value().sidecarResources.requests.cpu] : false))'
                - fieldPath: .sidecarResources.limits.cpu
                  message: limits.cpu needs another unit, such as m
                  messageExpression: '''limits.cpu is %s CPUs: did you mean %sm?''.format([self.sidecarResources.limits[''cpu''], self.sidecarResources.limits[''cpu''] == 0 || self.sidecarResources.limits[''cpu''] == ''0'' ? dyn(10) : type(self.sidecarResources.limits[''cpu'']) == int ? self.sidecarResources.limits[''cpu''] : dyn(self.sidecarResources.limits[''cpu''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.sidecarResources) && has(self.sidecarResources.limits) && has(self.sidecarResources.limits.cpu)) || !(type(self.sidecarResources.limits[''cpu'']) == int || isQuantity(self.sidecarResources.limits[''cpu''])) || [quantity(string(self.sidecarResources.limits[''cpu'']))].all(q, !(!q.isLessThan(quantity(''1k''))) || (oldSelf.hasValue() ? has(oldSelf.value().sidecarResources) && has(oldSelf.value().sidecarResources.limits) && has(oldSelf.value().sidecarResources.limits.cpu) && self.sidecarResources.limits[''cpu''] in [oldSelf.value().sidecarResources.limits.cpu] : has(self.sidecarResources.requests) && has(self.sidecarResources.requests.cpu)))'
              racks:
                description: |-
                  The racks. Each rack holds one full copy of the data, so the number of racks is the number
                  of replicas. Put each rack into its own zone.
                items:
                  description: 'One rack: one full copy of the data.'
                  properties:
                    name:
                      description: |-
                        The rack's name. Netflix's Dyno client derives the datacenter from it, so include the
                        datacenter's name, as in `dc1-a`.
                      maxLength: 50
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: 'a rack''s name becomes a part of the names of pods and Services: lower-case letters, digits and ''-'', such as dc1-a'
                        rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                    nodeSelector:
                      additionalProperties:
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - message: the value is made of letters, digits, '-', '_' and '.', and begins and ends with a letter or digit, such as team-a
                          rule: self.matches(r'^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')
                      description: Labels that the Kubernetes nodes of this rack must carry.
                      maxProperties: 256
                      type: object
                      x-kubernetes-validations:
                      - message: 'a label''s key is a name such as team or example.com/team: up to 63 letters, digits, ''-'', ''_'' and ''.'', perhaps after a lower-case domain and ''/'''
                        rule: self.all(key, key.matches(r'^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?$'))
                    tokens:
                      description: |-
                        The nodes' tokens, in the order of the pods. Absent: spread evenly, as Netflix's
                        Dynomite-manager does. They can change only together with nodesPerRack.
                      items:
                        format: int64
                        maximum: 4294967295.0
                        minimum: 0.0
                        type: integer
                      maxItems: 128
                      minItems: 1
                      type: array
                    tolerations:
                      description: Taints of Kubernetes nodes that the rack's pods tolerate.
                      items:
                        description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                        properties:
                          effect:
                            description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                            enum:
                            - NoSchedule
                            - PreferNoSchedule
                            - NoExecute
                            type: string
                          key:
                            description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                            maxLength: 317
                            type: string
                            x-kubernetes-validations:
                            - message: 'key is the key of a taint alone, such as dedicated or example.com/pool: value and effect have fields of their own'
                              rule: self.matches(r'^(([-a-z0-9.]+/)?[-\w.]+)?$')
                          operator:
                            description: Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.
                            enum:
                            - Exists
                            - Equal
                            type: string
                          tolerationSeconds:
                            description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                            format: int64
                            type: integer
                          value:
                            description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                            maxLength: 63
                            type: string
                            x-kubernetes-validations:
                            - message: the value is made of letters, digits, '-', '_' and '.', and begins and ends with a letter or digit, such as team-a
                              rule: self.matches(r'^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')
                        type: object
                      maxItems: 128
                      type: array
                    zone:
                      description: |-
                        The zone its nodes run in, a value of the label
                        `topology.kubernetes.io/zone`. Absent: the scheduler prefers a zone without a replica.
                      maxLength: 63
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: 'zone is a value of the nodes'' label topology.kubernetes.io/zone, such as eu-west-1a: letters, digits, ''-'', ''_'' and ''.'''
                        rule: self.matches(r'^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: 'a rack cannot be called ''nodes'': ''<cluster>-nodes'' is the Service of the peers; choose another name'
                    rule: self.name != 'nodes'
                  - message: 'racks[].tokens holds a token twice: every node of a rack needs a token of its own'
                    rule: '!has(self.tokens) || self.tokens.all(t, self.tokens.exists_one(u, u == t))'
                maxItems: 16
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: 'racks needs at least one rack, and each a name of its own, such as dc1-a, dc1-b and dc1-c: each rack is one full copy of the data'
                  rule: self.size() >= 1 && self.all(r, self.exists_one(o, o.name == r.name))
              recovery:
                default:
                  waitSeconds: 300
                description: What to do when no node of a token can prove that its data is complete.
                properties:
                  afterwards:
                    description: |-
                      The action after the wait. Serve: the freshest of the nodes that reported serves. Ask: the
                      token waits until a missing node is back, or you decide. A ring with durability Disk
                      always asks. Absent: Ask, but Serve with `write: DC_ONE`, without persistence, and for
                      memcached.
                    enum:
                    - Serve
                    - Ask
                    type: string
                  waitSeconds:
                    default: 300
                    description: How long the token waits for the missing nodes before `afterwards` applies, seconds.
                    format: int64
                    maximum: 604800.0
                    minimum: 0.0
                    type: integer
                type: object
              refresh:
                description: 'Restores another ring''s latest backup into this one on a schedule. Absent: never.'
                properties:
                  cron:
                    description: |-
                      The schedule, in the five fields of cron: minute, hour, day of the month, month, day of the
                      week. For example, 0 5 * * 1 is every Monday at 05:00. Or @hourly, @daily, @weekly, @monthly
                      or @yearly.
                    maxLength: 120
                    type: string
                    x-kubernetes-validations:
                    - message: 'cron has five fields (minute, hour, day of the month, month, day of the week), such as ''30 2 * * *'' or ''0 */6 * * *'', or is @hourly, @daily, @weekly, @monthly or @yearly: leave seconds and year out, and put a time zone into timeZone'
                      rule: self.matches(r'(?i)^\s*((\S+\s+){4}\S+|@?(hourly|daily|midnight|weekly|monthly|yearly|annually))\s*$')
                  keep:
                    default: 3
                    description: How many finished DynomiteRestores of the refresh are kept.
                    format: int64
                    maximum: 100.0
                    minimum: 1.0
                    type: integer
                  removeExpiry:
                    description: |-
                      true restores every key without its TTL, including keys that have expired since the backup.
                      Hash fields keep their TTL.
                    type: boolean
                  sourceCluster:
                    description: The ring that takes the backups. It must be a different ring.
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
                  startingDeadlineSeconds:
                    description: |-
                      How many seconds late a missed refresh may still begin. Refreshes are missed while the
                      operator is down, another restore runs, or the refresh is suspended. Only one is done,
                      however many were missed. Absent: no deadline.
                    format: int64
                    maximum: 31536000.0
                    minimum: 10.0
                    type: integer
                  store:
                    description: 'The backup store, a name in spec.backup.stores. Absent: the first one.'
                    maxLength: 63
                    minLength: 1
                    type: string
                  suspend:
                    default: false
                    description: 'true suspends the refresh: no new refresh begins.'
                    type: boolean
                  timeZone:
                    default: UTC
                    description: The time zone of cron, as in Europe/Berlin.
                    maxLength: 64
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: timeZone is the name of a time zone without blanks, such as UTC, Europe/Berlin or America/New_York
                      rule: self.matches(r'^[-\w+/]+$')
                required:
                - cron
                - sourceCluster
                type: object
              remoteDatacenters:
                default: []
                description: Other datacenters that hold the same data.
                items:
                  description: Another datacenter that holds the same data.
                  properties:
                    acceptMissedWrites:
                      description: |-
                        `true` accepts that the datacenter misses writes for good whenever it restarts or is
                        unreachable. A new entry needs this, unless the ring has a home.
                      type: boolean
                    describe:
                      description: |-
                        The URL that lists the datacenter's nodes, such as
                        `http://node.example:8080/REST/v1/admin/cluster_describe`. Sidecars and Dynomite-manager
                        both answer there. The operator polls it every few seconds and follows the answer. Use
                        either this field or `seeds`.
                      maxLength: 512
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: 'describe is the URL at which the other datacenter describes itself, such as http://node.example:8080/REST/v1/admin/cluster_describe: http, and a path that ends in /admin/cluster_describe'
                        rule: self.matches(r'^http://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/admin/cluster_describe$')
                      - message: the port of a URL is a number from 1 to 65535, such as 8080
                        rule: '!self.matches(r''^(\w+://)?[^/]*:\d+(/|$)'') || [double(self.find(r'':\d+(/|$)'').find(r''\d+''))].all(port, port >= 1.0 && port <= 65535.0)'
                    linkSecret:
                      description: |-
                        A copy, in this namespace, of the Secret `<cluster>-link` that the other ring publishes.
                        Once this ring has a home, the Secret replaces `seeds` and `describe`.
                      maxLength: 253
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                        rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    name:
                      description: The datacenter's name.
                      maxLength: 63
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: 'a datacenter''s name is made of lower-case letters, digits and ''-'', such as dc1: nodes and seeds carry it'
                        rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                    seeds:
                      description: |-
                        The datacenter's nodes, each as `host:port:rack:datacenter:token`. Use either this field or
                        `describe`.
                      items:
                        maxLength: 400
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: a seed is host:port:rack:datacenter:token, such as node.example:8101:dc2-a:dc2:1383429731, without blanks and without a scheme
                          rule: self.matches(r'^[^|\s/]+:\d+(:[^:|\s]+){2}:\d+$')
                        - message: a seed's port is a number from 1 to 65535, such as 8101 in node.example:8101:dc2-a:dc2:1383429731
                          rule: '!self.matches(r'':\d+(:[^:]+){3}$'') || [self.split('':'')].all(p, double(p[size(p) - 4]) >= 1.0 && double(p[size(p) - 4]) <= 65535.0)'
                        - message: a seed ends with the node's token, a number from 0 to 4294967295, such as 1383429731
                          rule: '!self.matches(r'':\d+$'') || double(self.find(r''\d+$'')) <= 4294967295.0'
                      maxItems: 512
                      minItems: 1
                      type: array
                      x-kubernetes-validations:
                      - message: 'port 8102 is for clients, and peers connect to 8101: write host:8101:rack:datacenter:token'
                        rule: '!self.exists(s, s.matches('':8102(:[^:]+){3}$'')) || self.exists(s, !s.matches('':810[12]:'')) || size(self) > 1 && self[0].find(''^.*:810[12]:'') != self[1].find(''^.*:810[12]:'') && self[0].find(''^.*:810'') == self[1].find(''^.*:810'')'
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: 'a remote datacenter names its nodes in seeds, or the URL at which it describes itself in describe: give one of the two, or a linkSecret'
                    rule: 'has(self.seeds) ? !has(self.describe) : has(self.describe) || has(self.linkSecret)'
                  - message: 'a seed names another datacenter than its entry: in host:port:rack:datacenter:token write the entry''s name, such as node.example:8101:dc2-a:dc2:1383429731 for dc2'
                    rule: '!has(self.seeds) || self.seeds.all(s, [s.split('':'')].all(p, size(p) < 5 || p[size(p) - 2] == self.name))'
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              rescale:
                description: How keys move when nodesPerRack changes.
                properties:
                  allowSeparateKeys:
                    description: |-
                      `true` lets a ring grow from one node per rack although that breaks some requests. Afterwards,
                      the keys of a transaction, a script or a command such as RENAME need a common hash tag.
                    type: boolean
                  maxBytesPerSecond:
                    description: 'The bandwidth for moving keys, such as 50Mi. Absent: no limit.'
                    x-kubernetes-int-or-string: true
                  paused:
                    description: |-
                      `true` pauses the rescale, and discards the unfinished copy of a key range. Ranges that have
                      moved stay with their new nodes.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: 'rescale.maxBytesPerSecond must be at least 64Ki, such as 50Mi: to stop the copy, set rescale.paused'
                  rule: '!has(self.maxBytesPerSecond) || (isQuantity(string(self.maxBytesPerSecond)) && quantity(string(self.maxBytesPerSecond)).compareTo(quantity(''64Ki'')) >= 0)'
              service:
                description: 'How clients reach the ring. Absent: by a ClusterIP Service.'
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: |-
                      Further annotations of the Service, such as the one that makes a cloud's
                      load balancer internal.
                    maxProperties: 256
                    type: object
                    x-kubernetes-validations:
                    - message: 'an annotation''s key is a name such as note or example.com/note: up to 63 letters, digits, ''-'', ''_'' and ''.'', perhaps after a domain and ''/'''
                      rule: self.all(key, key.matches(r'(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[a-z0-9]([-\w.]{0,61}[a-z0-9])?$'))
                  externalTrafficPolicy:
                    description: Where traffic from outside goes.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  ipFamilyPolicy:
                    description: Whether a Service has both an IPv4 and an IPv6 address.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    type: string
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: the value is made of letters, digits, '-', '_' and '.', and begins and ends with a letter or digit, such as team-a
                        rule: self.matches(r'^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')
                    description: Further labels of the Service.
                    maxProperties: 256
                    type: object
                    x-kubernetes-validations:
                    - message: 'a label''s key is a name such as team or example.com/team: up to 63 letters, digits, ''-'', ''_'' and ''.'', perhaps after a lower-case domain and ''/'''
                      rule: self.all(key, key.matches(r'^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?$'))
                  loadBalancerClass:
                    description: The implementation of the load balancer, where there are several.
                    maxLength: 317
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: loadBalancerClass is a name such as example.com/internal, without blanks and without a scheme
                      rule: self.matches(r'^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?$')
                  loadBalancerSourceRanges:
                    description: |-
                      The networks from which the load balancer accepts clients, such as
                      10.0.0.0/8. Absent: all networks.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 128
                    type: array
                    x-kubernetes-validations:
                    - message: service.loadBalancerSourceRanges holds networks with a prefix length and without blanks, such as 10.0.0.0/8; write a single address as 192.0.2.7/32
                      rule: self.all(r, isCIDR(r))
                  type:
                    description: From where a Service can be reached.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'service.loadBalancerClass and service.loadBalancerSourceRanges need a load balancer: set service.type to LoadBalancer, or leave them out'
                  rule: '!has(self.loadBalancerClass) && (!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0) || has(self.type) && self.type == ''LoadBalancer'''
                - message: 'service.externalTrafficPolicy applies to clients outside of Kubernetes: set service.type to LoadBalancer or NodePort, or leave it out'
                  rule: '!has(self.externalTrafficPolicy) || has(self.type) && self.type != ''ClusterIP'''
                - message: 'service.loadBalancerClass cannot be changed while the load balancer exists: set service.type to ClusterIP first, then to LoadBalancer with the new class'
                  rule: '!has(self.type) || self.type != ''LoadBalancer'' || !has(oldSelf.type) || oldSelf.type != ''LoadBalancer'' || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass)'
              storage:
                default:
                  medium: Volume
                  retention: Retain
                  size: 10Gi
                description: The volumes for the data.
                properties:
                  backlogSize:
                    description: |-
                      How many bytes of recent writes each node keeps, so that a replica that was down needs no
                      full copy. Default: 5% of `size`, at most 1Gi, and less when the volume fills up. Without
                      persistence the writes are in the engines' memory, and 64Mi is the default and the minimum.
                      A ring of one rack keeps them only if this field is set.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: storage.backlogSize must be 0, or a quantity of at least 1Mi, such as 512Mi
                      rule: isQuantity(string(self)) && (quantity(string(self)).compareTo(quantity('0')) == 0 || !quantity(string(self)).isLessThan(quantity('1Mi')))
                  className:
                    description: |-
                      The StorageClass of the volumes; the cluster's default when absent. It can
                      be corrected until the ring has served.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'className is the name of a StorageClass (`kubectl get storageclass`), such as gp3: lower-case letters, digits, ''-'' and ''.'''
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  medium:
                    default: Volume
                    description: |-
                      `Volume` gives each node a PersistentVolumeClaim; `None` keeps the data
                      in memory only. A ring of memcached never has volumes.
                    enum:
                    - Volume
                    - None
                    type: string
                  retention:
                    default: Retain
                    description: |-
                      What happens to the volumes when the DynomiteCluster is deleted. `Retain` keeps them, and a
                      cluster of the same name adopts them. `Delete` deletes them with the cluster.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    default: 10Gi
                    description: |-
                      Size of each node's volume. It can always grow, but shrink only before the ring first
                      serves.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: 'storage.size must be a quantity above zero, such as 10Gi: the units are Mi, Gi and Ti, without a B and without blanks'
                      rule: isQuantity(string(self)) && quantity(string(self)).isGreaterThan(quantity('0'))
                type: object
                x-kubernetes-validations:
                - message: 'storage.medium cannot be changed: create a second cluster and let it warm up as a rack, or restore a backup into it'
                  rule: self.medium == oldSelf.medium
                - message: 'storage.backlogSize may take at most half of storage.size: lower it, or make the volume larger'
                  rule: '!has(self.backlogSize) || self.medium == ''None'' || !isQuantity(string(self.size)) || !isQuantity(string(self.backlogSize)) || !quantity(string(self.backlogSize)).add(quantity(string(self.backlogSize))).isGreaterThan(quantity(string(self.size)))'
                - fieldPath: .size
                  message: storage.size needs another unit, such as Gi
                  messageExpression: '''storage.size is %s, on which no data fits: did you mean %sGi?''.format([self.size, self.size == 0 || self.size == ''0'' ? dyn(10) : type(self.size) == int ? self.size : dyn(self.size.find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.size)) || !(type(self.size) == int || isQuantity(self.size)) || [quantity(string(self.size))].all(q, !(q.isLessThan(quantity(''1Mi''))) || (oldSelf.hasValue() ? has(oldSelf.value().size) && self.size in [oldSelf.value().size] : q.isGreaterThan(quantity(''0''))))'
              store:
                default:
                  image: docker.io/valkey/valkey:8.1
                  kind: redis
                  memoryPercent: 65
                description: The store behind each engine.
                properties:
                  image:
                    default: docker.io/valkey/valkey:8.1
                    description: |-
                      The image with `redis-server`, `kvrocks` or `memcached`, such as the official image. For
                      kvrocks and memcached, the default value means `apache/kvrocks:2.14.0` and `memcached:1.6`.
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: image is a reference such as docker.io/valkey/valkey:8.1, in lower case, without blanks and without a scheme such as http://
                      rule: self.matches(r'^([A-Za-z0-9][-A-Za-z0-9.]*(:[0-9]+)?/|[[][0-9a-fA-F:]+[]](:[0-9]+)?/)?[a-z0-9]([-a-z0-9._]*[a-z0-9])?(/[a-z0-9]([-a-z0-9._]*[a-z0-9])?)*(:[A-Za-z0-9_][-A-Za-z0-9_.]*)?(@[A-Za-z0-9+._-]+:[0-9a-fA-F]+)?$')
                  kind:
                    default: redis
                    description: |-
                      The kind of store: `redis` is any server that reads a `redis.conf` and supports Redis
                      replication, `kvrocks` keeps Redis' data types on disk, and `memcached` is a cache for
                      memcached's clients. It cannot be changed.
                    enum:
                    - redis
                    - kvrocks
                    - memcached
                    type: string
                    x-kubernetes-validations:
                    - message: 'store.kind cannot be changed, because no kind reads the data of another: create a second ring with that kind'
                      rule: self == oldSelf
                  memoryPercent:
                    default: 65
                    description: |-
                      The percentage of the memory limit that the data may fill. The rest is for the copies that
                      the store makes while it sends to a replica or takes a snapshot. For Kvrocks, this is the share
                      of its caches and write buffers.
                    format: int64
                    maximum: 90.0
                    minimum: 10.0
                    type: integer
                  modules:
                    description: |-
                      The modules that the stores load. A change restarts the nodes one by one. A module that keys
                      still need stays loaded.
                    items:
                      description: A module that all stores load.
                      properties:
                        name:
                          description: JSON, Bloom, TimeSeries or Search.
                          maxLength: 32
                          type: string
                          x-kubernetes-validations:
                          - message: name the module JSON, Bloom, TimeSeries or Search
                            rule: self in ["JSON", "Bloom", "TimeSeries", "Search"]
                        path:
                          description: |-
                            Its file in the store's image. Absent: its path in the images redis and
                            valkey/valkey-bundle.
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: path is a file in the store's image, such as /usr/lib/valkey/libjson.so
                            rule: self.matches(r'^/[-+./\w]+$')
                      required:
                      - name
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-validations:
                    - message: name each module once
                      rule: self.all(m, self.exists_one(o, o.name == m.name))
                  persistence:
                    description: How much data survives the loss of all replicas.
                    enum:
                    - none
                    - rdb
                    - aof
                    type: string
                  resources:
                    description: |-
                      CPU and memory of the store's container. The memory limit decides how
                      much data fits, or how large the caches of Kvrocks are.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This is an alpha field and requires enabling the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: an amount is a number with a unit of Kubernetes, without a B and without blanks, such as 512Mi or 2Gi of memory, and 500m or 2 of cpu
                            rule: (type(self) == int || isQuantity(self))
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: an amount is a number with a unit of Kubernetes, without a B and without blanks, such as 512Mi or 2Gi of memory, and 500m or 2 of cpu
                            rule: (type(self) == int || isQuantity(self))
                        description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 8
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: 'a request is above its limit, and no pod may have that: lower it in requests, or raise it in limits'
                      rule: '!(has(self.requests) && has(self.limits) && ''cpu'' in self.requests && ''cpu'' in self.limits && (type(self.requests[''cpu'']) == int || isQuantity(self.requests[''cpu''])) && (type(self.limits[''cpu'']) == int || isQuantity(self.limits[''cpu''])) && quantity(string(self.requests[''cpu''])).isGreaterThan(quantity(string(self.limits[''cpu'']))))'
                    - message: 'a request is above its limit, and no pod may have that: lower it in requests, or raise it in limits'
                      rule: '!(has(self.requests) && has(self.limits) && ''memory'' in self.requests && ''memory'' in self.limits && (type(self.requests[''memory'']) == int || isQuantity(self.requests[''memory''])) && (type(self.limits[''memory'']) == int || isQuantity(self.limits[''memory''])) && quantity(string(self.requests[''memory''])).isGreaterThan(quantity(string(self.limits[''memory'']))))'
                  settings:
                    additionalProperties:
                      maxLength: 1024
                      x-kubernetes-preserve-unknown-fields: true
                    description: |-
                      Further lines of the store's configuration, as text or numbers; write "yes"
                      and "no" in quotes. Settings that the
                      store can change while it runs take effect at once; the others restart
                      the nodes one by one.
                    maxProperties: 64
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .resources.limits.memory
                  message: limits.memory needs another unit, such as Mi
                  messageExpression: '''limits.memory is %s, less than any program needs: did you mean %sMi?''.format([self.resources.limits[''memory''], self.resources.limits[''memory''] == 0 || self.resources.limits[''memory''] == ''0'' ? dyn(10) : type(self.resources.limits[''memory'']) == int ? self.resources.limits[''memory''] : dyn(self.resources.limits[''memory''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.limits) && has(self.resources.limits.memory)) || !(type(self.resources.limits[''memory'']) == int || isQuantity(self.resources.limits[''memory''])) || [quantity(string(self.resources.limits[''memory'']))].all(q, !(q.isLessThan(quantity(''1Mi''))) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.limits) && has(oldSelf.value().resources.limits.memory) && self.resources.limits[''memory''] in [oldSelf.value().resources.limits.memory] : q.compareTo(quantity(''0'')) == 0))'
                - fieldPath: .resources.requests.memory
                  message: requests.memory needs another unit, such as Mi
                  messageExpression: '''requests.memory is %s, less than any program needs: did you mean %sMi?''.format([self.resources.requests[''memory''], self.resources.requests[''memory''] == 0 || self.resources.requests[''memory''] == ''0'' ? dyn(10) : type(self.resources.requests[''memory'']) == int ? self.resources.requests[''memory''] : dyn(self.resources.requests[''memory''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.requests) && has(self.resources.requests.memory)) || !(type(self.resources.requests[''memory'']) == int || isQuantity(self.resources.requests[''memory''])) || [quantity(string(self.resources.requests[''memory'']))].all(q, !(q.isLessThan(quantity(''1Mi'')) && !(q.compareTo(quantity(''0'')) == 0)) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.requests) && has(oldSelf.value().resources.requests.memory) && self.resources.requests[''memory''] in [oldSelf.value().resources.requests.memory] : q.isGreaterThan(quantity(''0''))))'
                - fieldPath: .resources.requests.cpu
                  message: requests.cpu needs another unit, such as m
                  messageExpression: '''requests.cpu is %s CPUs: did you mean %sm?''.format([self.resources.requests[''cpu''], self.resources.requests[''cpu''] == 0 || self.resources.requests[''cpu''] == ''0'' ? dyn(10) : type(self.resources.requests[''cpu'']) == int ? self.resources.requests[''cpu''] : dyn(self.resources.requests[''cpu''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.requests) && has(self.resources.requests.cpu)) || !(type(self.resources.requests[''cpu'']) == int || isQuantity(self.resources.requests[''cpu''])) || [quantity(string(self.resources.requests[''cpu'']))].all(q, !(!q.isLessThan(quantity(''1k''))) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.requests) && has(oldSelf.value().resources.requests.cpu) && self.resources.requests[''cpu''] in [oldSelf.value().resources.requests.cpu] : false))'
                - fieldPath: .resources.limits.cpu
                  message: limits.cpu needs another unit, such as m
                  messageExpression: '''limits.cpu is %s CPUs: did you mean %sm?''.format([self.resources.limits[''cpu''], self.resources.limits[''cpu''] == 0 || self.resources.limits[''cpu''] == ''0'' ? dyn(10) : type(self.resources.limits[''cpu'']) == int ? self.resources.limits[''cpu''] : dyn(self.resources.limits[''cpu''].find(''[0-9.]+''))])'
                  optionalOldSelf: true
                  rule: '!(has(self.resources) && has(self.resources.limits) && has(self.resources.limits.cpu)) || !(type(self.resources.limits[''cpu'']) == int || isQuantity(self.resources.limits[''cpu''])) || [quantity(string(self.resources.limits[''cpu'']))].all(q, !(!q.isLessThan(quantity(''1k''))) || (oldSelf.hasValue() ? has(oldSelf.value().resources) && has(oldSelf.value().resources.limits) && has(oldSelf.value().resources.limits.cpu) && self.resources.limits[''cpu''] in [oldSelf.value().resources.limits.cpu] : has(self.resources.requests) && has(self.resources.requests.cpu)))'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: aclfile (only the engine and the sidecar can reach the store''s socket)'
                  rule: '![''aclfile'', ''ACLFILE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: appenddirname (the sidecar manages the data directory)'
                  rule: '![''appenddirname'', ''APPENDDIRNAME''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: appendfilename (the sidecar manages the data directory)'
                  rule: '![''appendfilename'', ''APPENDFILENAME''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: appendonly (spec.store.persistence decides it)'
                  rule: '![''appendonly'', ''APPENDONLY''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: bind (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''bind'', ''BIND''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: bind-source-addr (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''bind-source-addr'', ''BIND-SOURCE-ADDR''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: daemonize (the launcher manages the process)'
                  rule: '![''daemonize'', ''DAEMONIZE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: dbfilename (the sidecar manages the data directory)'
                  rule: '![''dbfilename'', ''DBFILENAME''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: dir (the sidecar manages the data directory)'
                  rule: '![''dir'', ''DIR''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: enable-debug-command (it lets clients run code in the store or switch its safeguards off)'
                  rule: '![''enable-debug-command'', ''ENABLE-DEBUG-COMMAND''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: enable-module-command (it lets clients run code in the store or switch its safeguards off)'
                  rule: '![''enable-module-command'', ''ENABLE-MODULE-COMMAND''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: enable-protected-configs (it lets clients run code in the store or switch its safeguards off)'
                  rule: '![''enable-protected-configs'', ''ENABLE-PROTECTED-CONFIGS''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: include (every setting must be in the resource)'
                  rule: '![''include'', ''INCLUDE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: loadmodule (spec.store.modules decides it)'
                  rule: '![''loadmodule'', ''LOADMODULE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: logfile (the log goes to the container''s output)'
                  rule: '![''logfile'', ''LOGFILE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: masterauth (the sidecar controls replication)'
                  rule: '![''masterauth'', ''MASTERAUTH''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: masteruser (the sidecar controls replication)'
                  rule: '![''masteruser'', ''MASTERUSER''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: maxmemory (spec.store.memoryPercent decides it)'
                  rule: '![''maxmemory'', ''MAXMEMORY''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: min-replicas-max-lag (a store has a replica only while a peer copies it)'
                  rule: '![''min-replicas-max-lag'', ''MIN-REPLICAS-MAX-LAG''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: min-replicas-to-write (a store has a replica only while a peer copies it)'
                  rule: '![''min-replicas-to-write'', ''MIN-REPLICAS-TO-WRITE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: min-slaves-max-lag (a store has a replica only while a peer copies it)'
                  rule: '![''min-slaves-max-lag'', ''MIN-SLAVES-MAX-LAG''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: min-slaves-to-write (a store has a replica only while a peer copies it)'
                  rule: '![''min-slaves-to-write'', ''MIN-SLAVES-TO-WRITE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: pidfile (the launcher manages the process)'
                  rule: '![''pidfile'', ''PIDFILE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: port (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''port'', ''PORT''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: primaryauth (the sidecar controls replication)'
                  rule: '![''primaryauth'', ''PRIMARYAUTH''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: primaryuser (the sidecar controls replication)'
                  rule: '![''primaryuser'', ''PRIMARYUSER''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: protected-mode (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''protected-mode'', ''PROTECTED-MODE''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: rename-command (the sidecar and the engine need the commands)'
                  rule: '![''rename-command'', ''RENAME-COMMAND''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: repl-diskless-sync (the sidecar controls replication)'
                  rule: '![''repl-diskless-sync'', ''REPL-DISKLESS-SYNC''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: repl-diskless-sync-delay (the sidecar controls replication)'
                  rule: '![''repl-diskless-sync-delay'', ''REPL-DISKLESS-SYNC-DELAY''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: repl-diskless-sync-period (the sidecar controls replication)'
                  rule: '![''repl-diskless-sync-period'', ''REPL-DISKLESS-SYNC-PERIOD''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: replica-announce-ip (the sidecar controls replication)'
                  rule: '![''replica-announce-ip'', ''REPLICA-ANNOUNCE-IP''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: replica-announce-port (the sidecar controls replication)'
                  rule: '![''replica-announce-port'', ''REPLICA-ANNOUNCE-PORT''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: replica-read-only (the sidecar controls replication)'
                  rule: '![''replica-read-only'', ''REPLICA-READ-ONLY''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: replicaof (the sidecar controls replication)'
                  rule: '![''replicaof'', ''REPLICAOF''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: requirepass (only the engine and the sidecar can reach the store''s socket)'
                  rule: '![''requirepass'', ''REQUIREPASS''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: slave-read-only (the sidecar controls replication)'
                  rule: '![''slave-read-only'', ''SLAVE-READ-ONLY''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: slaveof (the sidecar controls replication)'
                  rule: '![''slaveof'', ''SLAVEOF''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: supervised (the launcher manages the process)'
                  rule: '![''supervised'', ''SUPERVISED''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: syslog-enabled (the log goes to the container''s output)'
                  rule: '![''syslog-enabled'', ''SYSLOG-ENABLED''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: ts-compaction-policy (a ring cannot repair or move the rules of time series)'
                  rule: '![''ts-compaction-policy'', ''TS-COMPACTION-POLICY''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: unixsocket (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''unixsocket'', ''UNIXSOCKET''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: unixsocketperm (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''unixsocketperm'', ''UNIXSOCKETPERM''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: user (only the engine and the sidecar can reach the store''s socket)'
                  rule: '![''user'', ''USER''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: cluster-enabled (the ring is Dynomite''s, not the store''s)'
                  rule: '![''cluster-enabled'', ''CLUSTER-ENABLED''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: sentinel (the ring is Dynomite''s, not the store''s)'
                  rule: '![''sentinel'', ''SENTINEL''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: tls-port (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''tls-port'', ''TLS-PORT''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds a key that the operator sets itself, leave it out: tls-replication (the store listens on a Unix socket inside the pod and nowhere else)'
                  rule: '![''tls-replication'', ''TLS-REPLICATION''].exists(key, dyn(self).?settings[?key].hasValue())'
                - message: 'store.settings holds save, which applies only to the persistence rdb: leave it out, or set store.persistence to rdb'
                  rule: has(self.persistence) && self.persistence == 'rdb' || !['save', 'SAVE'].exists(key, dyn(self).?settings[?key].hasValue())
              tls:
                description: |-
                  TLS. Absent: a new ring requires it, and a ring that has served keeps what it has for
                  clients. A change restarts nothing.
                properties:
                  certificateSecret:
                    description: |-
                      The Secret with the certificate that clients see: `tls.crt`, `tls.key`, and `ca.crt` unless
                      the CA is public. Absent: the ring's own CA or `issuerRef` issues it.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  clientCertificates:
                    description: 'Client certificates (mutual TLS). Absent: not requested, unless the ring requires them already.'
                    properties:
                      caSecret:
                        description: The Secret with the CAs of the clients' certificates in the entry `ca.crt`.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                          rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      required:
                        description: |-
                          Whether clients without a certificate are refused. Absent: true, unless the ring has a
                          password or already serves such clients.
                        type: boolean
                    required:
                    - caSecret
                    type: object
                  clients:
                    description: |-
                      TLS at port 8102. `optional` serves clients with and without it. Absent: `required` in a new
                      ring, and a ring that has served keeps what it has.
                    enum:
                    - disabled
                    - optional
                    - required
                    type: string
                  hostNames:
                    description: Further host names or addresses for an issued certificate, such as a load balancer's.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: give a host name in lower case or an address, without scheme and port, such as cache.example.com or 192.0.2.7
                        rule: isIP(self) || self.matches(r'^(\*\.)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    maxItems: 32
                    type: array
                  issuerRef:
                    description: The issuer of cert-manager that issues the certificate.
                    properties:
                      group:
                        default: cert-manager.io
                        description: Its API group.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: give the issuer's kind and group as its manifest has them, such as ClusterIssuer and cert-manager.io, without a version
                          rule: self.matches(r'^[-A-Za-z0-9.]+$')
                      keyType:
                        description: The algorithm and size of an issued certificate's key. The default is `ECDSA256`.
                        enum:
                        - ECDSA256
                        - ECDSA384
                        - RSA2048
                        - RSA3072
                        - RSA4096
                        type: string
                      kind:
                        default: Issuer
                        description: '`Issuer`, `ClusterIssuer`, or the kind of an external issuer.'
                        maxLength: 63
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: give the issuer's kind and group as its manifest has them, such as ClusterIssuer and cert-manager.io, without a version
                          rule: self.matches(r'^[-A-Za-z0-9.]+$')
                      name:
                        description: Its name.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                          rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  netflix:
                    description: |-
                      The peer encryption of Netflix's engine, for peers that run it. A change restarts the nodes
                      one by one.
                    properties:
                      keySecret:
                        description: The Secret with the RSA key that all nodes share, in the entry `dynomite.pem`.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'give the name of a Secret in the cluster''s namespace, without the namespace, such as backup-keys: lower-case letters, digits, ''-'' and ''.'''
                          rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      scope:
                        default: datacenter
                        description: The value of `secure_server_option`.
                        enum:
                        - datacenter
                        - rack
                        - all
                        type: string
                    required:
                    - keySecret
                    type: object
                  peerCaSecrets:
                    description: Secrets with the CA of another datacenter in the entry `ca.crt`.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: 'give the name of an object in the cluster''s namespace, without the namespace, such as ring-keys: lower-case letters, digits, ''-'' and ''.'''
                        rule: self.matches(r'^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    maxItems: 8
                    type: array
                  peers:
                    description: |-
                      TLS at port 8101. Engines always use TLS with peers that support it; `required` refuses
                      other peers. Absent: `required`, once all links use TLS.
                    enum:
                    - optional
                    - required
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'tls.certificateSecret and tls.issuerRef are two sources of the same certificate: give one of them, or none to have the operator issue it'
                  rule: '!has(self.certificateSecret) || !has(self.issuerRef)'
                - message: 'tls.hostNames are added to a certificate that is issued for the ring: with tls.certificateSecret, put them into that certificate'
                  rule: '!has(self.certificateSecret) || !has(self.hostNames) || size(self.hostNames) == 0'
                - message: 'tls.clientCertificates needs TLS: set tls.clients to required or optional'
                  rule: '!has(self.clients) || self.clients != ''disabled'' || !has(self.clientCertificates)'
                - message: 'tls.clientCertificates.required would not stop a client without TLS: set tls.clients to required'
                  rule: '!has(self.clientCertificates) || !has(self.clientCertificates.required) || !self.clientCertificates.required || !has(self.clients) || self.clients == ''required'''
              warmUp:
                default:
                  maxParallel: 4
                description: How nodes copy the data of their replicas.
                properties:
                  maxParallel:
                    default: 4
                    description: How many nodes of the datacenter may copy at once. The other nodes wait in a queue.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: 'warmUp.maxParallel must be from 1 to 128: nodes without proven data cannot serve until they have copied it, so at least one must be allowed to copy'
                      rule: self >= 1 && self <= 128
                type: object
            required:
            - nodesPerRack
            - racks
            type: object
            x-kubernetes-validations:
            - message: 'racks[].tokens must be the same list in every rack, or absent in all: nodes with the same token are each other''s replicas'
              rule: self.racks.all(r, has(r.tokens) == has(self.racks[0].tokens) && (!has(r.tokens) || r.tokens == self.racks[0].tokens))
            - message: 'racks[].tokens must have one token for each node: give nodesPerRack tokens, or none to have them spread evenly'
              rule: self.racks.all(r, !has(r.tokens) || size(r.tokens) == self.nodesPerRack)
            - message: 'a rack''s tokens cannot be changed, except together with nodesPerRack: restore the list as it was'
              rule: self.nodesPerRack != oldSelf.nodesPerRack || has(self.racks[0].tokens) == has(oldSelf.racks[0].tokens) && (!has(self.racks[0].tokens) || self.racks[0].tokens == oldSelf.racks[0].tokens)
            - message: 'a linkSecret carries writes only with a home: name the same datacenter in home.datacenter of every ring'
              rule: has(self.home) || self.remoteDatacenters.all(d, has(d.seeds) || has(d.describe))
            - message: 'a ring with a home or a gateway cannot have a rack called ''gateway'': ''<cluster>-gateway'' is the Service for other datacenters; replace that rack first'
              rule: '!has(self.home) && !has(self.gateway) || self.racks.all(r, r.name != ''gateway'')'
            - message: 'consistency: two racks have no majority after one failure, so a quorum needs three racks: add a rack, or set consistency.read and consistency.write to DC_ONE and accept that a failover can lose writes'
              rule: size(self.racks) != 2 || has(self.consistency.read) && self.consistency.read == 'DC_ONE' && has(self.consistency.write) && self.consistency.write == 'DC_ONE'
            - message: 'store.persistence needs a volume: set it to none, or storage.medium to Volume'
              rule: self.storage.medium != 'None' || !has(self.store.persistence) || self.store.persistence == 'none'
            - message: 'hibernated needs a volume, and store.persistence aof or rdb: without them the ring would lose all its data; take a backup and delete the ring instead'
              rule: '!has(self.hibernated) || !self.hibernated || self.storage.medium != ''None'' && (!has(self.store.persistence) || self.store.persistence != ''none'')'
            - message: 'store.persistence cannot be changed in a hibernated ring, because no store would read its files: set hibernated to false, and wait until the ring is ready'
              rule: '!has(oldSelf.hibernated) || !oldSelf.hibernated || (has(self.store.persistence) ? self.store.persistence : ''aof'') == (has(oldSelf.store.persistence) ? oldSelf.store.persistence : ''aof'')'
            - message: 'backup.preferredRack is not a rack of the ring: give one of racks[].name, or leave it out'
              rule: '!has(self.backup) || !has(self.backup.preferredRack) || self.racks.exists(r, r.name == self.backup.preferredRack)'
            - message: 'refresh needs the store that holds the backups: add it to backup.stores, and name it or leave refresh.store out for the first one'
              rule: '!has(self.refresh) || has(self.backup) && (!has(self.refresh.store) || self.backup.stores.exists(p, p.name == self.refresh.store))'
            - message: 'refresh discards this ring''s writes, and backup.schedules keeps them: a ring has one or the other, so that no important data is discarded by mistake'
              rule: '!has(self.refresh) || !has(self.backup) || size(self.backup.schedules) == 0'
            - message: 'refresh and remoteDatacenters exclude each other: the other datacenters would keep, and send back, the data that the refresh discards'
              rule: '!has(self.refresh) || size(self.remoteDatacenters) == 0'
            - message: 'home.datacenter is unknown: name this ring''s datacenter, or one of remoteDatacenters'
              rule: '!has(self.home) || self.home.datacenter == self.datacenter || self.remoteDatacenters.exists(d, d.name == self.home.datacenter)'
            - message: 'home needs a link to every other datacenter: give each of remoteDatacenters a linkSecret'
              rule: '!has(self.home) || self.remoteDatacenters.all(d, has(d.linkSecret))'
            - message: 'home needs one order, because the other datacenters follow its log: set consistency.order to One, or leave it out'
              rule: '!has(self.home) || !has(self.consistency.order) || self.consistency.order == ''One'''
            - message: 'remoteDatacenters must not name this cluster''s own datacenter: give each datacenter a name of its own'
              rule: self.remoteDatacenters.all(d, d.name != self.datacenter)
            - message: 'store.modules: modules need one order, or replicas would differ: set consistency.order to One'
              rule: '!(has(self.store.modules) && size(self.store.modules) > 0 && has(self.consistency.order) && self.consistency.order == ''Classical'')'
            - message: 'store.modules: modules need one order in all datacenters: link them, and name their home'
              rule: '!(has(self.store.modules) && size(self.store.modules) > 0 && size(self.remoteDatacenters) > 0 && !has(self.home))'
            - message: 'store.modules: modules exclude home.localWrites, which knows only Redis'' own types: remove one of the two'
              rule: '!(has(self.store.modules) && size(self.store.modules) > 0 && has(self.home) && has(self.home.localWrites) && self.home.localWrites)'
            - message: 'store.modules: Search needs all keys on one node: set nodesPerRack to 1'
              rule: '!(has(self.store.modules) && self.store.modules.exists(m, m.name == ''Search'') && self.nodesPerRack > 1)'
            - message: 'store.modules: with Search, the operator sets search-on-oom, search-on-timeout and aof-use-rdb-preamble, so that no answer is partial: remove them from store.settings'
              rule: '!(has(self.store.modules) && self.store.modules.exists(m, m.name == ''Search'') && [''search-on-oom'', ''search-on-timeout'', ''aof-use-rdb-preamble''].exists(key, dyn(self.store).?settings[?key].hasValue()))'
            - message: 'consistency.order: a store of kind kvrocks lacks the ability "a classical ring", because every restart would copy the whole node: remove this field'
              rule: self.store.kind != 'kvrocks' || !(has(self.consistency.order) && self.consistency.order == 'Classical')
            - message: 'storage.medium: a store of kind kvrocks lacks the ability "data in memory only", because Kvrocks keeps its data in files: remove this field'
              rule: self.store.kind != 'kvrocks' || !(self.storage.medium == 'None')
            - message: 'store.persistence: a store of kind kvrocks lacks the ability "data in memory only", because Kvrocks keeps its data in files: remove this field'
              rule: self.store.kind != 'kvrocks' || !(has(self.store.persistence) && self.store.persistence == 'none')
            - message: 'store.persistence: a store of kind kvrocks lacks the ability "periodic saves", because Kvrocks logs every write: remove this field'
              rule: self.store.kind != 'kvrocks' || !(has(self.store.persistence) && self.store.persistence == 'rdb')
            - message: 'store.modules: a store of kind kvrocks lacks the ability "modules", because Kvrocks has its own JSON and Bloom filters: remove this field'
              rule: self.store.kind != 'kvrocks' || !(has(self.store.modules) && size(self.store.modules) > 0)
            - message: 'backup.log: a store of kind kvrocks lacks the ability "Redis'' replication protocol", because Kvrocks has a protocol of its own: remove this field, because the archive is replayed through that protocol'
              rule: self.store.kind != 'kvrocks' || !(has(self.backup) && has(self.backup.log))
            - message: 'home.localWrites: a store of kind kvrocks lacks the ability "local writes", because Kvrocks has only one database: remove this field'
              rule: self.store.kind != 'kvrocks' || !(has(self.home) && has(self.home.localWrites) && self.home.localWrites)
            - message: 'remoteDatacenters: a store of kind kvrocks lacks the ability "a classical ring", because every restart would copy the whole node: link the datacenters, and name their home'
              rule: self.store.kind != 'kvrocks' || !(size(self.remoteDatacenters) > 0 && !has(self.home))
            - message: 'tls.netflix: a store of kind kvrocks lacks the ability "Netflix''s engine", because that engine has no order of writes: remove this field'
              rule: self.store.kind != 'kvrocks' || !(has(self.tls) && has(self.tls.netflix))
            - message: 'nodesPerRack: a store of kind kvrocks lacks the ability "moving keys between tokens", because Kvrocks cannot dump every type of key: keep the number and give the nodes more memory or disk, or create a second ring'
              rule: self.store.kind != 'kvrocks' || !(self.nodesPerRack != oldSelf.nodesPerRack)
            - message: 'store.resources.limits.memory is too low for kvrocks: give at least 128Mi'
              rule: self.store.kind != 'kvrocks' || !has(self.store.resources) || !has(self.store.resources.limits) || !('memory' in self.store.resources.limits) || string(self.store.resources.limits['memory']) == '0' || !isQuantity(string(self.store.resources.limits['memory'])) || !quantity(string(self.store.resources.limits['memory'])).isLessThan(quantity('128Mi'))
            - message: 'consistency.order: a store of kind memcached lacks the ability "one order of writes", because memcached does not report its changes: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.consistency.order) && self.consistency.order == 'One')
            - message: 'consistency.durability: a store of kind memcached lacks the ability "data on a volume", because memcached saves nothing: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.consistency.durability) && self.consistency.durability == 'Disk')
            - message: 'storage.backlogSize: a store of kind memcached lacks the ability "one order of writes", because memcached does not report its changes: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.storage.backlogSize))
            - message: 'storage: a store of kind memcached lacks the ability "data on a volume", because memcached saves nothing: remove size and className'
              rule: self.store.kind != 'memcached' || !(has(self.storage.className) || string(self.storage.size) != '10Gi')
            - message: 'store.persistence: a store of kind memcached lacks the ability "periodic saves", because memcached saves nothing: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.store.persistence) && self.store.persistence == 'rdb')
            - message: 'store.persistence: a store of kind memcached lacks the ability "data on a volume", because memcached saves nothing: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.store.persistence) && self.store.persistence == 'aof')
            - message: 'store.modules: a store of kind memcached lacks the ability "modules", because memcached has one type of value: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.store.modules) && size(self.store.modules) > 0)
            - message: 'hibernated: a store of kind memcached lacks the ability "data on a volume", because memcached saves nothing: delete the ring, and create it again when you need it'
              rule: self.store.kind != 'memcached' || !(has(self.hibernated) && self.hibernated)
            - message: 'backup: a store of kind memcached lacks the ability "backups", because memcached takes no snapshots: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.backup))
            - message: 'backup.log: a store of kind memcached lacks the ability "Redis'' replication protocol", because memcached has no replicas: remove this field, because the archive is replayed through that protocol'
              rule: self.store.kind != 'memcached' || !(has(self.backup) && has(self.backup.log))
            - message: 'bootstrap: a store of kind memcached lacks the ability "backups", because memcached takes no snapshots: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.bootstrap))
            - message: 'refresh: a store of kind memcached lacks the ability "backups", because memcached takes no snapshots: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.refresh))
            - message: 'access: a store of kind memcached lacks the ability "passwords", because memcached''s text protocol has no login that clients agree on: close the ring with tls.clientCertificates, or open it with passwordRequired false, and give neither passwordSecret nor users'
              rule: self.store.kind != 'memcached' || !(has(self.access) && (has(self.access.passwordSecret) || has(self.access.users) && size(self.access.users) > 0 || self.access.?passwordRequired.orValue(!has(self.tls) || !has(self.tls.clientCertificates) || !self.tls.clientCertificates.?required.orValue(true))))
            - message: 'remoteDatacenters: a store of kind memcached lacks the ability "several datacenters", because only one replica can decide `cas`, `add` and `incr`: run a separate ring in each datacenter'
              rule: self.store.kind != 'memcached' || !(size(self.remoteDatacenters) > 0)
            - message: 'home: a store of kind memcached lacks the ability "several datacenters", because only one replica can decide `cas`, `add` and `incr`: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.home))
            - message: 'home.localWrites: a store of kind memcached lacks the ability "local writes", because they need a home datacenter: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.home) && has(self.home.localWrites) && self.home.localWrites)
            - message: 'gateway: a store of kind memcached lacks the ability "several datacenters", because only one replica can decide `cas`, `add` and `incr`: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.gateway))
            - message: 'tls.netflix: a store of kind memcached lacks the ability "Netflix''s engine", because that engine crashes on memcached''s `get`: remove this field'
              rule: self.store.kind != 'memcached' || !(has(self.tls) && has(self.tls.netflix))
            - message: 'nodesPerRack: a store of kind memcached lacks the ability "moving keys between tokens", because moves need one order of writes: keep the number and give the nodes more memory or disk, or create a second ring'
              rule: self.store.kind != 'memcached' || !(self.nodesPerRack != oldSelf.nodesPerRack)
            - message: 'consistency.durability: Disk needs quorum writes, because DC_ONE answers before a majority has a write: set consistency.write to DC_QUORUM'
              rule: '!(has(self.consistency.durability) && self.consistency.durability == ''Disk'' && has(self.consistency.write) && self.consistency.write == ''DC_ONE'')'
            - message: 'consistency.durability: Disk needs volumes: create a ring with storage.medium Volume'
              rule: '!(has(self.consistency.durability) && self.consistency.durability == ''Disk'' && self.storage.medium == ''None'')'
            - message: 'consistency.durability: Disk needs the append-only file, because no other file has every write: set store.persistence to aof'
              rule: '!(has(self.consistency.durability) && self.consistency.durability == ''Disk'' && has(self.store.persistence) && self.store.persistence != ''aof'')'
            - message: 'consistency.durability: Disk needs one order, because only its log shows which volume has every write: set consistency.order to One'
              rule: '!(has(self.consistency.durability) && self.consistency.durability == ''Disk'' && has(self.consistency.order) && self.consistency.order == ''Classical'')'
            - message: 'consistency.durability: Disk excludes home.localWrites in a following ring, because a local write is answered before it is on disk: remove one of the two'
              rule: '!(has(self.consistency.durability) && self.consistency.durability == ''Disk'' && has(self.home) && has(self.home.localWrites) && self.home.localWrites && self.home.datacenter != self.datacenter)'
            - message: 'consistency.durability: Disk needs at least three racks, so that a write outlives a volume: add racks, or remove the field'
              rule: '!(has(self.consistency.durability) && self.consistency.durability == ''Disk'' && size(self.racks) < 3)'
            - message: 'consistency.durability: Disk excludes recovery.afterwards Serve, because no timeout may discard its writes: remove one of the two'
              optionalOldSelf: true
              rule: '!(has(self.consistency.durability) && self.consistency.durability == ''Disk'') || self.recovery.?afterwards.orValue('''') != ''Serve'' || oldSelf.?recovery.?afterwards.orValue('''') == ''Serve'''
            - message: 'remoteDatacenters: without a home, the other datacenter misses writes for good at each of its restarts: link the rings with `kubectl dynomite join`, or set acceptMissedWrites to true in the entry'
              optionalOldSelf: true
              rule: has(self.home) || self.remoteDatacenters.all(d, d.?acceptMissedWrites.orValue(false) || oldSelf.hasValue() && !has(oldSelf.value().home) && oldSelf.value().remoteDatacenters.exists(o, o.name == d.name))
            - message: 'memcached has no passwords: close the ring with tls.clientCertificates, or let every client in with access.passwordRequired false'
              optionalOldSelf: true
              rule: oldSelf.hasValue() || self.store.kind != 'memcached' || !self.?access.?passwordRequired.orValue(true) || has(self.tls) && has(self.tls.clientCertificates) && (has(self.tls.clientCertificates.required) || self.tls.?clients.orValue('required') == 'required')
            - message: 'backup.log: needs at least two racks, because only a follower''s snapshot has a position in the log: add racks'
              rule: '!(has(self.backup) && has(self.backup.log) && (size(self.racks) < 2))'
            - message: 'backup.log: needs persistence, because the log is read from the volume: use storage.medium Volume, and store.persistence aof or rdb'
              rule: '!(has(self.backup) && has(self.backup.log) && (self.storage.medium == ''None'' || has(self.store.persistence) && self.store.persistence == ''none''))'
            - message: 'backup.log: needs a backlog, because writes wait there for their upload: remove storage.backlogSize, or raise it'
              rule: '!(has(self.backup) && has(self.backup.log) && (has(self.storage.backlogSize) && isQuantity(string(self.storage.backlogSize)) && !quantity(string(self.storage.backlogSize)).isGreaterThan(quantity(''0''))))'
            - message: 'backup.log: needs one order, because a classical ring has no log: set consistency.order to One'
              rule: '!(has(self.backup) && has(self.backup.log) && (has(self.consistency.order) && self.consistency.order == ''Classical''))'
            - message: 'backup.log: needs a home, because datacenters without a home share no log: link the datacenters, and name their home'
              rule: '!(has(self.backup) && has(self.backup.log) && (size(self.remoteDatacenters) > 0 && !has(self.home)))'
            - message: 'backup.log: refers to an unknown store: add that store to backup.stores, or leave backup.log.store out for the first store'
              rule: '!(has(self.backup) && has(self.backup.log) && (has(self.backup.log.store) && !self.backup.stores.exists(s, s.name == self.backup.log.store)))'
          status:
            description: The observed state of the cluster, and the operator's next steps.
            properties:
              access:
                description: What the ring requires of clients and peers. Absent without password and TLS.
                properties:
                  certificateExpires:
                    description: When the certificate that clients see expires.
                    format: date-time
                    type: string
                  clientTls:
                    description: TLS for clients.
                    enum:
                    - disabled
                    - optional
                    - required
                    type: string
                  overlapUntil:
                    description: Until when the ring still accepts applications' previous credentials.
                    format: date-time
                    type: string
                  passwordRequired:
                    description: Whether clients must authenticate.
                    type: boolean
                  peerTls:
                    description: TLS between nodes.
                    enum:
                    - optional
                    - required
                    type: string
                required:
                - clientTls
                - passwordRequired
                - peerTls
                type: object
              backup:
                description: The cluster's backups, if it has backup stores.
                properties:
                  lastCompleted:
                    description: The DynomiteBackup that was completed last.
                    type: string
                  lastCompletedAt:
                    description: When that backup was completed.
                    format: date-time
                    type: string
                  lastReplayedAt:
                    description: When a replay of the archive last succeeded.
                    format: date-time
                    type: string
                  lastVerified:
                    description: The DynomiteBackup that last passed a verification.
                    type: string
                  lastVerifiedAt:
                    description: When that backup was verified.
                    format: date-time
                    type: string
                  schedules:
                    description: The schedules.
                    items:
                      description: One schedule of backups.
                      properties:
                        last:
                          description: |-
                            The last scheduled time that the operator has handled. Initially, the time when it first saw
                            the schedule.
                          format: date-time
                          type: string
                        message:
                          description: The problem with the schedule; empty when there is none.
                          type: string
                        name:
                          description: The schedule's name.
                          type: string
                        next:
                          description: The next scheduled time.
                          format: date-time
                          type: string
                      required:
                      - last
                      - name
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  windows:
                    description: The times that can be restored with spec.backup.log, oldest first.
                    items:
                      description: A period in which every moment can be restored.
                      properties:
                        from:
                          description: Its first whole second.
                          format: date-time
                          type: string
                        open:
                          description: Whether the period still grows. If so, until is updated about once a minute.
                          type: boolean
                        until:
                          description: Its last whole second.
                          format: date-time
                          type: string
                      required:
                      - from
                      - until
                      type: object
                    type: array
                type: object
              binding:
                description: The Secret with everything that an application needs to connect.
                properties:
                  name:
                    description: The Secret's name.
                    type: string
                required:
                - name
                type: object
              conditions:
                description: The conditions, in the form that `kubectl wait` understands.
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
              effective:
                description: The consistency and recovery settings that apply, with the defaults resolved.
                properties:
                  afterwards:
                    description: The action after recovery.waitSeconds.
                    enum:
                    - Serve
                    - Ask
                    type: string
                  durability:
                    description: The durability. The condition `Durable` says whether Disk holds yet.
                    enum:
                    - Memory
                    - Disk
                    type: string
                  netflixEngine:
                    description: Whether a node runs Netflix's engine.
                    type: boolean
                  read:
                    description: The level of reads.
                    enum:
                    - DC_ONE
                    - DC_QUORUM
                    - DC_SAFE_QUORUM
                    type: string
                  syncs:
                    description: 'Whether the stores sync each write: with Disk, and by default in a single rack.'
                    type: boolean
                  why:
                    description: Why these settings apply.
                    type: string
                  write:
                    description: The level of writes.
                    enum:
                    - DC_ONE
                    - DC_QUORUM
                    - DC_SAFE_QUORUM
                    type: string
                required:
                - afterwards
                - durability
                - read
                - syncs
                - why
                - write
                type: object
              endpoint:
                description: Where clients inside Kubernetes connect, `host:port`.
                type: string
              hashTag:
                description: The two characters around the part of a key that is hashed. Absent if whole keys are hashed.
                type: string
              home:
                description: The home and the lag of the other datacenters, once the nodes have been told of spec.home.
                properties:
                  datacenter:
                    description: The home's name; empty if this ring has no link to the home.
                    type: string
                  epoch:
                    description: The home's highest epoch (version number) that engines report; 0 at first.
                    format: int64
                    maximum: 65535.0
                    minimum: 0.0
                    type: integer
                  lacksData:
                    description: Whether this ring has yet to copy the home's data, or was promoted by force without it.
                    type: boolean
                  lastWriteAt:
                    description: |-
                      While the home is unreachable, the time of its last write that has arrived here. A forced
                      promotion loses all later writes.
                    format: date-time
                    type: string
                  localWrites:
                    description: Present while local writes are enabled or pending.
                    properties:
                      changedAt:
                        description: When these values last changed.
                        format: date-time
                        type: string
                      journalBytes:
                        description: |-
                          The size limit of each token's queue of writes for the home; absent once local writes are
                          switched off.
                        format: int64
                        minimum: 0.0
                        type: integer
                      journalPercent:
                        description: How full the fullest of those queues is.
                        format: int64
                        minimum: 0.0
                        type: integer
                      oldestSeconds:
                        description: The age of the oldest pending write.
                        format: int64
                        minimum: 0.0
                        type: integer
                      overwritten:
                        description: |-
                          Writes that lost a conflict with another datacenter or that the home rejected, since the
                          engines started.
                        format: int64
                        minimum: 0.0
                        type: integer
                      pending:
                        description: The writes that the home has not confirmed; 0 while all are younger than 5 s.
                        format: int64
                        minimum: 0.0
                        type: integer
                      refused:
                        description: The writes refused because a queue was full, since the engines started.
                        format: int64
                        minimum: 0.0
                        type: integer
                      waitingKeys:
                        description: The keys of the pending writes, which wait for the home's value.
                        format: int64
                        minimum: 0.0
                        type: integer
                    required:
                    - journalPercent
                    - oldestSeconds
                    - overwritten
                    - pending
                    - refused
                    - waitingKeys
                    type: object
                  promotionRisk:
                    description: Why this ring should not become the home now.
                    type: string
                  remotes:
                    description: |-
                      The other datacenters. A lag below 5 s shows as 0, and other values change every 10 s at
                      most. The operator's metrics are exact.
                    items:
                      description: |-
                        The replication lag between this ring and another datacenter. The values are absent if neither
                        is the home, or while their logs cannot be compared, as before the first copy.
                      properties:
                        backlogPercent:
                          description: |-
                            At the home: how much of the replication backlog the missing writes fill, for the worst
                            token. Above 100, a full copy is needed.
                          format: int64
                          minimum: 0.0
                          type: integer
                        lagSeconds:
                          description: The age of the oldest write that the follower datacenter may be missing.
                          format: int64
                          minimum: 0.0
                          type: integer
                        lagWrites:
                          description: How many writes the follower datacenter is known to be missing.
                          format: int64
                          minimum: 0.0
                          type: integer
                        name:
                          description: The other datacenter.
                          type: string
                        overflowSeconds:
                          description: |-
                            At the home, while the other datacenter is unreachable: the time until a full copy is
                            needed.
                          format: int64
                          minimum: 0.0
                          type: integer
                        reachable:
                          description: Whether every token can reach a replica there.
                          type: boolean
                      required:
                      - name
                      - reachable
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  remotesChangedAt:
                    description: When remotes last changed.
                    format: date-time
                    type: string
                  role:
                    description: 'This ring''s role: Home, Following, TakingOver or HandingOver.'
                    type: string
                  tokensAtHome:
                    default: 0
                    description: How many tokens have their home in this ring. A switchover moves each token separately.
                    format: int64
                    minimum: 0.0
                    type: integer
                  undelivered:
                    description: undeliveredWrites, by promotion and token.
                    items:
                      description: The writes of one token that the new home was missing at one forced promotion.
                      properties:
                        epoch:
                          description: The home's epoch (version number) from that promotion.
                          format: int64
                          maximum: 65535.0
                          minimum: 0.0
                          type: integer
                        token:
                          description: The token.
                          format: int64
                          maximum: 4294967295.0
                          minimum: 0.0
                          type: integer
                        writes:
                          description: The number of writes, on the replica with the most.
                          format: int64
                          minimum: 0.0
                          type: integer
                      required:
                      - epoch
                      - token
                      - writes
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  undeliveredWrites:
                    default: 0
                    description: How many of this ring's writes a new home was missing at its forced promotion.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - datacenter
                - epoch
                - role
                type: object
              lostWrites:
                description: The acknowledged writes that are lost. Absent until the first loss.
                properties:
                  last:
                    description: The last losses, oldest first.
                    items:
                      description: One incident of lost writes.
                      properties:
                        at:
                          description: When it last happened.
                          format: date-time
                          type: string
                        id:
                          description: Its id.
                          type: string
                        message:
                          description: What has happened.
                          type: string
                        node:
                          description: The node that it concerns.
                          type: string
                        reason:
                          description: The reason of its Event.
                          enum:
                          - WritesConflicted
                          - WritesDropped
                          - WritesPossiblyLost
                          type: string
                        writes:
                          description: How many writes are lost at most; 0 if that is unknown.
                          format: int64
                          minimum: 0.0
                          type: integer
                      required:
                      - at
                      - id
                      - message
                      - node
                      - reason
                      - writes
                      type: object
                    type: array
                  writes:
                    description: The total of lost writes, where known. It never decreases.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - last
                - writes
                type: object
              missedWrites:
                description: The writes that other datacenters have missed while the ring had no home.
                items:
                  description: The writes of this ring that another datacenter has missed, or may have missed.
                  properties:
                    counted:
                      description: The engines' counters that `writes` already includes.
                      items:
                        description: One engine's counter of missed writes, which a restart resets.
                        properties:
                          incarnation:
                            description: The id of the engine's run.
                            type: string
                          node:
                            description: The node's name.
                            type: string
                          writes:
                            description: The number of writes.
                            format: int64
                            minimum: 0.0
                            type: integer
                        required:
                        - incarnation
                        - node
                        - writes
                        type: object
                      type: array
                      x-kubernetes-list-type: atomic
                    datacenter:
                      description: The datacenter's name.
                      type: string
                    writes:
                      description: The number of writes. It never decreases.
                      format: int64
                      minimum: 0.0
                      type: integer
                  required:
                  - datacenter
                  - writes
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - datacenter
                x-kubernetes-list-type: map
              nodes:
                default: ''
                description: Ready nodes out of all nodes, such as `5/6`.
                type: string
              nodesPerRack:
                description: The number of nodes per rack. During a rescale, it includes the nodes that own no keys.
                format: int64
                minimum: 0.0
                type: integer
              observedGeneration:
                description: The `metadata.generation` that this status describes.
                format: int64
                type: integer
              operatorVersion:
                description: The version of the operator. Releases before 0.5 leave it out.
                type: string
              phase:
                description: The state of a cluster in one word.
                enum:
                - Provisioning
                - Ready
                - Updating
                - Degraded
                - Unavailable
                - Stalled
                - Paused
                - Hibernating
                - Hibernated
                - Deleting
                type: string
              plan:
                description: The operator's next actions, and what it waits for.
                items:
                  description: One thing the operator does next or waits for.
                  properties:
                    message:
                      description: What the operator does or waits for, in full.
                      type: string
                    reason:
                      description: What the operator does or waits for, in one `CamelCase` word.
                      type: string
                    step:
                      description: The step of the reconcile that this entry belongs to.
                      type: string
                  required:
                  - message
                  - reason
                  - step
                  type: object
                type: array
              quorumRacks:
                description: |-
                  The racks that the nodes were last told to count for a quorum. Absent while an engine
                  counts every rack.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              racks:
                description: The racks and their nodes.
                items:
                  description: One rack.
                  properties:
                    message:
                      description: Why the rack is not complete; empty when it is.
                      type: string
                    name:
                      description: The rack's name.
                      type: string
                    nodes:
                      description: Its nodes.
                      items:
                        description: The identity and the state of one node.
                        properties:
                          addresses:
                            description: The pod's addresses.
                            items:
                              type: string
                            type: array
                          findings:
                            description: The node's current problems, and what is done or can be done about them.
                            items:
                              description: A current problem of a node.
                              properties:
                                message:
                                  description: The problem in full, and what you can do.
                                  type: string
                                reason:
                                  description: The problem in one `CamelCase` word.
                                  type: string
                                since:
                                  description: When the problem began, if the node knows.
                                  format: date-time
                                  type: string
                              required:
                              - message
                              - reason
                              type: object
                            type: array
                            x-kubernetes-list-map-keys:
                            - reason
                            x-kubernetes-list-type: map
                          kubernetesNode:
                            description: The Kubernetes node it runs on.
                            type: string
                          lastWarmUp:
                            description: Whether the node last `Resumed` from its own files or `Copied` a replica, and why.
                            properties:
                              at:
                                description: The time of the action.
                                format: date-time
                                type: string
                              message:
                                description: The action.
                                type: string
                              reason:
                                description: The problem in one `CamelCase` word.
                                type: string
                            required:
                            - at
                            - message
                            - reason
                            type: object
                          message:
                            description: Why the node is not ready; empty when it is.
                            type: string
                          name:
                            description: The node's name, which is its pod's name.
                            type: string
                          phase:
                            description: The phase of a node.
                            enum:
                            - Starting
                            - Restoring
                            - WarmingUp
                            - CatchingUp
                            - Serving
                            - Held
                            - Draining
                            - Failed
                            type: string
                          podUid:
                            description: The pod's UID.
                            type: string
                          ready:
                            description: Whether the node is among the endpoints of the Services.
                            type: boolean
                          remedies:
                            description: The node's last few attempts to fix a problem by itself.
                            items:
                              description: An action that a node took against a problem.
                              properties:
                                at:
                                  description: The time of the action.
                                  format: date-time
                                  type: string
                                message:
                                  description: The action.
                                  type: string
                                reason:
                                  description: The problem in one `CamelCase` word.
                                  type: string
                              required:
                              - at
                              - message
                              - reason
                              type: object
                            type: array
                            x-kubernetes-list-type: atomic
                          since:
                            description: When the phase began.
                            format: date-time
                            type: string
                          token:
                            description: Its token, which never changes. After a rescale, status.ranges says which keys it owns.
                            format: int64
                            maximum: 4294967295.0
                            minimum: 0.0
                            type: integer
                          warmUp:
                            description: The running warm-up.
                            properties:
                              attempt:
                                description: The attempt, counted from 1.
                                format: int64
                                minimum: 0.0
                                type: integer
                              bytesPerSecond:
                                description: The speed of the copy, in bytes per second.
                                format: int64
                                minimum: 0.0
                                type: integer
                              donor:
                                description: The node that is being copied.
                                type: string
                              lagBytes:
                                description: Bytes of later writes that have yet to arrive.
                                format: int64
                                minimum: 0.0
                                type: integer
                              percent:
                                description: |-
                                  The percentage of the first copy that has arrived. It is an estimate if the donor does not
                                  know the copy's size.
                                format: int64
                                minimum: 0.0
                                type: integer
                              secondsLeft:
                                description: The seconds that the rest of the copy takes at that speed.
                                format: int64
                                minimum: 0.0
                                type: integer
                              stage:
                                description: 'The current stage: Connecting, Copying, Following or Cutting.'
                                type: string
                            required:
                            - attempt
                            - donor
                            - stage
                            type: object
                          zone:
                            description: That node's zone.
                            type: string
                        required:
                        - name
                        - ready
                        - token
                        type: object
                      type: array
                      x-kubernetes-list-map-keys:
                      - name
                      x-kubernetes-list-type: map
                    ready:
                      description: Ready nodes out of all nodes, such as `2/2`.
                      type: string
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              racksReady:
                default: ''
                description: Racks in which every node is ready, out of all racks, such as `2/3`.
                type: string
              ranges:
                description: |-
                  The key ranges and their owners, once the ring has been rescaled. Absent: each range ends at
                  its token.
                items:
                  description: A range of key hashes. It starts after the end of the previous range.
                  properties:
                    end:
                      description: The last hash of the range. Backups and token-aware clients see it as the nodes' token.
                      format: int64
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                    token:
                      description: The owners' token in status.tokens and status.racks.
                      format: int64
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                  required:
                  - end
                  - token
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              refresh:
                description: The state of spec.refresh, if it is set.
                properties:
                  last:
                    description: |-
                      The last scheduled time that the operator has handled. Initially, the time when it first saw
                      the refresh.
                    format: date-time
                    type: string
                  lastCompleted:
                    description: The DynomiteRestore of the last completed refresh.
                    type: string
                  lastCompletedAt:
                    description: When that refresh was completed.
                    format: date-time
                    type: string
                  message:
                    description: The problem with the refresh; empty when there is none.
                    type: string
                  next:
                    description: The next scheduled time.
                    format: date-time
                    type: string
                required:
                - last
                type: object
              remoteDatacenters:
                description: The remote datacenters with a `describe` URL, according to their last answers.
                items:
                  description: A remote datacenter with a `describe` URL.
                  properties:
                    message:
                      description: |-
                        Why the datacenter does not answer now; empty when it answers. Its last known nodes stay in
                        use.
                      type: string
                    name:
                      description: The datacenter's name.
                      type: string
                    nodes:
                      description: The datacenter's nodes, from its last good answer.
                      items:
                        description: A node of a remote datacenter.
                        properties:
                          address:
                            description: The address that the node's datacenter reported.
                            type: string
                          host:
                            description: The node's host name, or its address if it has no name.
                            type: string
                          port:
                            description: Its peer port.
                            format: int64
                            maximum: 65535.0
                            minimum: 0.0
                            type: integer
                          rack:
                            description: Its rack.
                            type: string
                          token:
                            description: Its token.
                            format: int64
                            maximum: 4294967295.0
                            minimum: 0.0
                            type: integer
                        required:
                        - host
                        - port
                        - rack
                        - token
                        type: object
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              rescale:
                description: The rescale in progress, if any.
                properties:
                  bytesPerSecond:
                    description: The speed of the current copy.
                    format: int64
                    minimum: 0.0
                    type: integer
                  from:
                    description: The nodes per rack before the change.
                    format: int64
                    minimum: 0.0
                    type: integer
                  lastFailure:
                    description: Why the last attempt to move a key range failed. A success clears it.
                    type: string
                  message:
                    description: The reason in full.
                    type: string
                  movesLeft:
                    description: The key ranges that have yet to move, including the current one.
                    format: int64
                    minimum: 0.0
                    type: integer
                  moving:
                    description: The range that moves now.
                    properties:
                      after:
                        description: The range begins after this hash.
                        format: int64
                        maximum: 4294967295.0
                        minimum: 0.0
                        type: integer
                      end:
                        description: The last hash of the range.
                        format: int64
                        maximum: 4294967295.0
                        minimum: 0.0
                        type: integer
                      source:
                        description: The ordinal of the pods that the range leaves.
                        format: int64
                        minimum: 0.0
                        type: integer
                      target:
                        description: The ordinal of the pods that receive it.
                        format: int64
                        minimum: 0.0
                        type: integer
                    required:
                    - after
                    - end
                    - source
                    - target
                    type: object
                  percent:
                    description: How much of the data that must move has moved.
                    format: int64
                    minimum: 0.0
                    type: integer
                  reason:
                    description: What the rescale does or waits for, in one `CamelCase` word.
                    type: string
                  secondsLeft:
                    description: An estimate of the time that the remaining copies take at that speed.
                    format: int64
                    minimum: 0.0
                    type: integer
                  to:
                    description: The nodes per rack afterwards.
                    format: int64
                    minimum: 0.0
                    type: integer
                  updatedAt:
                    description: When the values last changed. During a copy they change every 5 s at most.
                    format: date-time
                    type: string
                required:
                - from
                - message
                - movesLeft
                - percent
                - reason
                - to
                type: object
              selector:
                description: 'Selects the pods of the first rack, or of all racks with the annotation dynomite.io/autoscaler: vertical.'
                type: string
              servedSince:
                description: |-
                  Since when the ring has served clients. While it is absent the ring is
                  known to be empty.
                format: date-time
                type: string
              storeRelease:
                description: The oldest release among the stores, such as `Valkey 8.1.1`.
                type: string
              tokens:
                description: Each token, with how many replicas it can still lose.
                items:
                  description: One token and its replicas.
                  properties:
                    behind:
                      description: The running nodes that need a copy, or have not kept up with their replicas for a while.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    headroom:
                      description: |-
                        How many replicas may be lost now: `ready - required`. Negative when too many are lost
                        already.
                      format: int32
                      type: integer
                    leader:
                      description: The token's leader, if the ring has leaders.
                      type: string
                    leaderSince:
                      description: When the operator saw that node take over.
                      format: date-time
                      type: string
                    ready:
                      description: How many of its replicas serve. In a quorum with a leader, only voters count.
                      format: int64
                      minimum: 0.0
                      type: integer
                    required:
                      description: How many replicas must be ready for the configured consistency.
                      format: int64
                      minimum: 0.0
                      type: integer
                    token:
                      description: The token.
                      format: int64
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                    voters:
                      description: The nodes that currently count for a majority, if the ring has leaders.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    waitEndsAt:
                      description: When the token stops waiting for missing replicas and serves without them.
                      format: date-time
                      type: string
                  required:
                  - headroom
                  - ready
                  - required
                  - token
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - token
                x-kubernetes-list-type: map
              volumeSize:
                description: |-
                  The last `spec.storage.size` that a volume has reached. The spec may be lowered to this
                  size, but not below it.
                x-kubernetes-int-or-string: true
            type: object
        required:
        - spec
        title: DynomiteCluster
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name becomes the name of Services: use lower-case letters, digits and ''-'', and begin with a letter'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'metadata.name and a rack''s name together make a StatefulSet''s name ''<cluster>-<rack>'', which may have at most 52 characters: shorten one of them'
          rule: self.spec.racks.all(r, size(self.metadata.name) + 1 + size(r.name) <= 52)
        - message: 'home cannot be removed once it is in force, because each datacenter would accept writes of its own: to run this ring alone, make it the home and remove remoteDatacenters'
          rule: has(self.spec.home) || !has(oldSelf.spec.home) || !has(self.status) || !has(self.status.home)
        - message: 'access asks for a password too, which would lock this ring''s clients out: set access.passwordRequired to true or false'
          rule: has(oldSelf.spec.access) || !has(self.spec.access) || !has(self.spec.access.metricsTokenSecret) && !has(self.spec.access.descriptionTokenSecret) || has(self.spec.access.passwordRequired) || !has(self.status) || !has(self.status.servedSince) || self.status.?access.?passwordRequired.orValue(false)
        - message: 'refresh.sourceCluster is this cluster itself: each refresh would lose all writes since its last backup; name the ring that should supply the data'
          rule: '!has(self.spec.refresh) || has(self.spec.refresh.sourceCluster.namespace) || self.spec.refresh.sourceCluster.name != self.metadata.name'
        - message: 'storage.size cannot shrink below what the volumes have (status.volumeSize) once the ring has served: Kubernetes volumes only grow; keep the size or choose a larger one'
          rule: '!has(self.status) || !has(self.status.servedSince) || !isQuantity(string(self.spec.storage.size)) || quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size))) >= 0 || has(self.status.volumeSize) && quantity(string(self.spec.storage.size)).compareTo(quantity(string(self.status.volumeSize))) >= 0'
        - message: 'storage.className cannot be changed once the ring has served, because its volumes exist: keep it, or create a second cluster with the class you want'
          rule: '!has(self.status) || !has(self.status.servedSince) || has(self.spec.storage.className) == has(oldSelf.spec.storage.className) && (!has(self.spec.storage.className) || self.spec.storage.className == oldSelf.spec.storage.className)'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.nodesPerRack
        statusReplicasPath: .status.nodesPerRack
      status: {}
