//! Labels, annotations and fixed names that the operator, the tools and administrators share.

/// The field manager of everything the operator applies.
pub const FIELD_MANAGER: &str = "dynomite-operator";

/// Label: the application; always [`APP_NAME`].
pub const LABEL_NAME: &str = "app.kubernetes.io/name";
/// Label: the name of the `DynomiteCluster`.
pub const LABEL_INSTANCE: &str = "app.kubernetes.io/instance";
/// Label: always [`FIELD_MANAGER`].
pub const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Label: the role of an object within its cluster.
pub const LABEL_COMPONENT: &str = "app.kubernetes.io/component";
/// Label: the rack's name.
pub const LABEL_RACK: &str = "dynomite.io/rack";
/// Label: the datacenter's name.
pub const LABEL_DATACENTER: &str = "dynomite.io/datacenter";

/// The value of [`LABEL_NAME`].
pub const APP_NAME: &str = "dynomite";
/// The value of [`LABEL_NAME`] on the temporary pods that verify backups and replay archived
/// writes. Such a pod is not a node of the ring. It has another name than [`APP_NAME`], so that the
/// ring's Services and `PodDisruptionBudgets` do not select it.
pub const APP_SCRATCH: &str = "dynomite-scratch";
/// The value of [`LABEL_COMPONENT`] on pods.
pub const COMPONENT_NODE: &str = "node";

/// Annotation on every applied object: a digest of what the operator wrote.
pub const ANNOTATION_APPLIED_HASH: &str = "dynomite.io/applied-hash";
/// Annotation on the pod template: a digest of the settings that need a restart.
pub const ANNOTATION_SETTINGS_HASH: &str = "dynomite.io/settings-hash";
/// Annotation on a `PersistentVolumeClaim`: the token its data belongs to.
pub const ANNOTATION_TOKEN: &str = "dynomite.io/token";
/// Annotation on the volume claims and `StatefulSet`s of a rescaled ring: the ids of its replica
/// groups, as JSON. A replica group is the set of nodes, one per rack, that hold the same keys.
pub const ANNOTATION_GROUPS: &str = "dynomite.io/groups";
/// Annotation on a `PersistentVolumeClaim`: the hash tag that its keys were placed with.
pub const ANNOTATION_HASH_TAG: &str = "dynomite.io/hash-tag";
/// Annotation on a `PersistentVolumeClaim`: the ring's last home, and the restores that have
/// replaced its data, as JSON.
pub const ANNOTATION_PROVENANCE: &str = "dynomite.io/provenance";
/// Annotation that says which kind of store the ring uses; absent for `redis`. It is set on volume
/// claims, on pods, and on the `ConfigMap` that records the ring's tokens.
pub const ANNOTATION_STORE_KIND: &str = "dynomite.io/store-kind";
/// Annotation on the `ConfigMap` with the ring's tokens: when the ring first served, RFC 3339.
pub const ANNOTATION_SERVED_SINCE: &str = "dynomite.io/served-since";
/// Annotation on the `ConfigMap` with the ring's tokens: the id of the replica group that holds
/// databases 1 to 15.
pub const ANNOTATION_FIRST_GROUP: &str = "dynomite.io/first-group";
/// Annotation on a pod, set by an administrator: serve this node's data as it is, although it may
/// miss writes. The value is the pod's UID. Use it when no replica of a token has data that is
/// proven complete.
///
/// On a `DynomiteCluster` with `spec.home`, the annotation agrees to a loss of data, and the status
/// tells you which value to set. Depending on that value, the home's data replaces the ring's own
/// data, a new home starts without data, or the ring discards the data that the status describes.
pub const ANNOTATION_ACCEPT_LOSS: &str = "dynomite.io/accept-loss";
/// Annotation on a `DynomiteCluster`, set by an administrator: a number of writes.
/// `status.missedWrites` counts the writes that other datacenters have missed, and the
/// administrator accepts that this many are missing.
pub const ANNOTATION_ACCEPT_MISSED_WRITES: &str = "dynomite.io/accept-missed-writes";
/// Annotation on a pod, set by an administrator: give this node a fresh volume and a new pod. The
/// value is the pod's UID. With `<uid>,force` it applies even if no other node is known to hold the
/// data.
pub const ANNOTATION_REPLACE: &str = "dynomite.io/replace";
/// Annotation on a `DynomiteCluster`, set by an administrator: take a backup with this name. The
/// operator removes the annotation once the `DynomiteBackup` exists.
pub const ANNOTATION_BACKUP: &str = "dynomite.io/backup";
/// Annotation on a `DynomiteCluster`, set by an administrator: start a restore. The value is the
/// name of a `DynomiteBackup`, the directory of a backup, `latest`, or a time, which selects the
/// newest backup as of that time. The operator removes the annotation once the `DynomiteRestore`
/// exists. Each value restores the ring once.
pub const ANNOTATION_RESTORE: &str = "dynomite.io/restore";
/// Annotation on a `DynomiteRestore`, set by an administrator: load the backup again for a token
/// that has lost the restored data after it began to serve. The restore's status message tells you
/// which value to set. The value contains the token and the number of the attempt, so it works only
/// once.
pub const ANNOTATION_LOAD_AGAIN: &str = "dynomite.io/load-again";
/// Annotation on a `DynomiteRestore`, with which the operator marks the restore as begun. The value
/// is the object's UID, and later the outcome too, as in `UID,Completed`. A tool may recreate the
/// object without its status. The annotation then keeps the operator from running the restore
/// again.
pub const ANNOTATION_BEGUN: &str = "dynomite.io/begun";
/// Annotation on a `DynomiteCluster`, set by an administrator: create a `DynomiteBackup` for each
/// stored backup that has no such object. The value `rebuild` selects the backups that were taken
/// under this ring's namespace and name; `NAMESPACE/CLUSTER` selects the backups of another ring.
/// The operator removes the annotation once the objects exist.
pub const ANNOTATION_CATALOG: &str = "dynomite.io/catalog";
/// Label with the value `true` on a `DynomiteBackup` that the operator created for an existing
/// backup in object storage.
pub const LABEL_FOUND: &str = "dynomite.io/found";
/// Annotation on a `DynomiteBackup` or `DynomiteRestore` that was requested through a sidecar's
/// REST API: the id of that REST call.
pub const ANNOTATION_CALL: &str = "dynomite.io/call";
/// Annotation on a scheduled `DynomiteBackup` or `DynomiteRestore`: its scheduled time, RFC 3339.
pub const ANNOTATION_SCHEDULED_FOR: &str = "dynomite.io/scheduled-for";
/// Label on a `DynomiteBackup` or `DynomiteRestore` that a schedule has created: the schedule's
/// name.
pub const LABEL_SCHEDULE: &str = "dynomite.io/schedule";
/// Annotation on a `DynomiteBackup` that has ended: its final phase. Tools that back up and
/// recreate a namespace drop the status of objects. The annotation then shows that the recreated
/// object is not a new request.
pub const ANNOTATION_ENDED: &str = "dynomite.io/ended";
/// Annotation on a `DynomiteBackup` that has ended: the prefix under which the backup lies in
/// object storage. It is set together with [`ANNOTATION_ENDED`].
pub const ANNOTATION_DIRECTORY: &str = "dynomite.io/directory";
/// Annotation on a `DynomiteCluster` or a pod template: the time of a requested restart.
pub const ANNOTATION_RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// Annotation on the pod template: the store's persistence mode. A change of mode must be noticed,
/// because each mode uses different files and the store would not load its old data. A ring with
/// one rack would then have no replica to copy the data from.
pub const ANNOTATION_PERSISTENCE: &str = "dynomite.io/persistence";
/// Annotation on the pod template: a digest of the template without its CPU and memory resources.
/// The resources are left out because they can change without a new pod.
pub const ANNOTATION_SHAPE: &str = "dynomite.io/shape";
/// Annotation on a volume claim that the operator has expanded: the size that the operator
/// requested. It distinguishes that size from an administrator's request, which the operator never
/// reduces.
pub const ANNOTATION_SIZE: &str = "dynomite.io/size";
/// Annotation on a pod that was resized in place: a digest of the CPU and memory resources in its
/// template at that time. If the template still has this digest but the pod has other resources,
/// then another tool has resized the pod.
pub const ANNOTATION_RESOURCES: &str = "dynomite.io/resources";
/// Annotation on a pod: when its certificate was last replaced. The pod gets the new certificate
/// sooner, because any change of a pod makes kubelet refresh the mounted Secrets at once.
pub const ANNOTATION_CERTIFICATE_ISSUED: &str = "dynomite.io/certificate-issued";
/// Annotation on a `StatefulSet`: a digest of the inputs of its pod template and a digest of the
/// resulting template, as JSON. With both, the operator can tell whether a change of the spec or an
/// upgrade of the operator has changed the template. An upgrade restarts no pod until an
/// administrator approves it.
pub const ANNOTATION_TEMPLATE: &str = "dynomite.io/template";
/// Annotation on a `StatefulSet` that the operator has scaled to zero for `spec.hibernated`.
pub const ANNOTATION_STOPPED: &str = "dynomite.io/stopped";
/// Annotation on a `DynomiteCluster`, set by an administrator: until this time, RFC 3339, rolling
/// restarts may run outside the maintenance windows.
pub const ANNOTATION_MAINTENANCE_UNTIL: &str = "dynomite.io/maintenance-until";
/// Annotation on a `StatefulSet` with missing pods: a timestamp that the operator updates. Any
/// change of the object makes the `StatefulSet` controller retry without waiting for its backoff.
pub const ANNOTATION_TRY_AGAIN: &str = "dynomite.io/try-again";

/// Annotation on a `StatefulSet`: the default images at the time of its creation, as JSON. Its pods
/// keep these images when the operator is upgraded.
pub const ANNOTATION_IMAGES: &str = "dynomite.io/images";
/// Annotation on a `DynomiteCluster`, set by an administrator: approves a rolling restart that
/// updates the sidecars, the engines and the pod template after an upgrade of the operator. The
/// value is the operator's image, so the next upgrade needs a new approval.
pub const ANNOTATION_UPDATE_IMAGES: &str = "dynomite.io/update-images";
/// Annotation on a `DynomiteCluster`, set by an administrator: skip the safety checks for the
/// `metadata.generation` in the value. The operator then updates the `StatefulSet`s even if the API
/// server rejects a dry run of the new pod, or the images cannot be checked.
pub const ANNOTATION_SKIP_CHECKS: &str = "dynomite.io/skip-checks";

/// Annotation on a `DynomiteCluster`, set by an administrator: a larger `nodesPerRack`, as a dry
/// run of a rescale. `status.plan` then reports whether the ring could grow to that size if it were
/// not linked to other datacenters.
pub const ANNOTATION_CHECK_SIZE: &str = "dynomite.io/check-size";

/// Annotation on a `DynomiteCluster`, set by an administrator: a comma-separated list of racks. A
/// node of these racks is the leader only while no other replica can be.
pub const ANNOTATION_NO_LEADERS_IN: &str = "dynomite.io/no-leaders-in";

/// Annotation on a `DynomiteCluster`, set by an administrator: the kind of autoscaler that reads
/// `status.selector`. With `vertical`, the selector covers all racks. The default is `horizontal`.
pub const ANNOTATION_AUTOSCALER: &str = "dynomite.io/autoscaler";

/// The finalizer on a `DynomiteBackup`. It lets the operator delete the backup's files from object
/// storage.
pub const BACKUP_FINALIZER: &str = "dynomite.io/backup";
/// The finalizer on a `DynomiteCluster`. Before the cluster is deleted, it lets the operator wait
/// until pending writes have reached the home datacenter, and clear the volumes.
pub const FINALIZER: &str = "dynomite.io/cluster";
