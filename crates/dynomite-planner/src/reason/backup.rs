//! Lists the reasons that the operator sets in the status of a `DynomiteBackup` or a
//! `DynomiteRestore`. If a node or the object storage fails, the status has that failure's own
//! reason instead, and the message has the details.

/// The ring's kind of store (`spec.store.kind`) does not support this operation. The message names
/// the missing feature.
pub(crate) const ABILITY_MISSING: &str = "AbilityMissing";
/// An administrator aborted the restore.
pub(crate) const ABORTED: &str = "Aborted";
/// The restore or point-in-time backup waits until the ring has uploaded its latest writes to the
/// archive (the write log in the backup store).
pub(crate) const AWAITS_UPLOAD: &str = "AwaitsUpload";
/// The backup's manifest (the file that lists its contents) is missing from the bucket.
pub(crate) const BACKUP_GONE: &str = "BackupGone";
/// The backup has not completed, so it cannot be restored.
pub(crate) const BACKUP_INCOMPLETE: &str = "BackupIncomplete";
/// The restore waits until a running backup has finished.
pub(crate) const BACKUP_RUNS: &str = "BackupRuns";
/// The `DynomiteCluster` was deleted.
pub(crate) const CLUSTER_DELETED: &str = "ClusterDeleted";
/// The `DynomiteCluster` was deleted and created again.
pub(crate) const CLUSTER_REPLACED: &str = "ClusterReplaced";
/// The backup or the restore succeeded.
pub(crate) const COMPLETED: &str = "Completed";
/// Every token has the restored data, but some replicas still have to copy it.
pub(crate) const COPIES_PENDING: &str = "CopiesPending";
/// The Secret with the credentials of a bucket cannot be read.
pub(crate) const CREDENTIALS_UNKNOWN: &str = "CredentialsUnknown";
/// No node has the data of a token any more.
pub(crate) const DATA_LOST: &str = "DataLost";
/// The backup is not compatible with this ring. The message says why.
pub(crate) const DOES_NOT_FIT: &str = "DoesNotFit";
/// A restore with this name and spec has already run. It does not run again, because that would
/// discard the writes made after it. To repeat it, create a `DynomiteRestore` with a new name.
pub(crate) const DONE_BEFORE: &str = "DoneBefore";
/// The operator cannot parse a node's description of its snapshot, which it needs for the backup's
/// manifest.
pub(crate) const ENTRY_UNREADABLE: &str = "EntryUnreadable";
/// A file to restore has an unknown format.
pub(crate) const FILE_UNREADABLE: &str = "FileUnreadable";
/// An imported backup was found in its bucket.
pub(crate) const FOUND: &str = "Found";
/// The source of the restore (`spec.from`) is invalid.
pub(crate) const INVALID: &str = "Invalid";
/// The verification succeeded: a store loaded the backup, and the data matches the manifest.
pub(crate) const LOADED: &str = "Loaded";
/// The verification is loading a snapshot into a store.
pub(crate) const LOADING: &str = "Loading";
/// The verification found that the manifest in the bucket has changed since the backup wrote it.
pub(crate) const MANIFEST_CHANGED: &str = "ManifestChanged";
/// The restore found that the manifest in the bucket has changed since the backup wrote it.
pub(crate) const MANIFEST_DIFFERS: &str = "ManifestDiffers";
/// The backup's manifest is corrupt, or belongs to another backup.
pub(crate) const MANIFEST_UNREADABLE: &str = "ManifestUnreadable";
/// The operator cannot build a valid manifest from the nodes' snapshots.
pub(crate) const MANIFEST_UNWRITABLE: &str = "ManifestUnwritable";
/// The upload of the backup's manifest kept failing until the timeout.
pub(crate) const MANIFEST_UNWRITTEN: &str = "ManifestUnwritten";
/// The upload of the manifest has failed, and is being retried.
pub(crate) const MANIFEST_WAITS: &str = "ManifestWaits";
/// The ring has not started serving yet. A backup waits until it has.
pub(crate) const NEVER_SERVED: &str = "NeverServed";
/// The restore is refused, because this ring replicates another datacenter, its home. Restore into
/// the home datacenter instead.
pub(crate) const NOT_THE_HOME: &str = "NotTheHome";
/// A token has no node that is healthy enough for the backup or restore.
pub(crate) const NO_NODE: &str = "NoNode";
/// The backup or restore made no progress before its timeout.
pub(crate) const NO_PROGRESS: &str = "NoProgress";
/// The cluster has no `spec.backup.stores`.
pub(crate) const NO_STORES: &str = "NoStores";
/// The bucket has no such backup.
pub(crate) const NO_SUCH_BACKUP: &str = "NoSuchBackup";
/// The `DynomiteCluster` in `spec.cluster` does not exist in this namespace.
pub(crate) const NO_SUCH_CLUSTER: &str = "NoSuchCluster";
/// The given directory is not the directory of a backup.
pub(crate) const NO_SUCH_DIRECTORY: &str = "NoSuchDirectory";
/// `spec.nodes` lists a pod that is not in the ring.
pub(crate) const NO_SUCH_NODE: &str = "NoSuchNode";
/// The cluster's `spec.backup.stores` has no backup store of that name.
pub(crate) const NO_SUCH_STORE: &str = "NoSuchStore";
/// The restore cannot be rolled back, and waits for your decision. The message says what you can
/// do.
pub(crate) const NO_WAY_BACK: &str = "NoWayBack";
/// The node that was working on a token was deleted or has restarted. The work on that token starts
/// again.
pub(crate) const NODE_LOST: &str = "NodeLost";
/// The restore needs idle nodes, but some nodes did not stop serving or copying.
pub(crate) const NOT_AT_REST: &str = "NotAtRest";
/// The backup cannot be decrypted: the encryption key is wrong, or the backup is corrupt.
pub(crate) const NOT_DECRYPTED: &str = "NotDecrypted";
/// The operator could not delete the backups that have expired under the retention policy.
pub(crate) const NOT_DELETED: &str = "NotDeleted";
/// A store failed to load the backup. The store's log says why.
pub(crate) const NOT_LOADED: &str = "NotLoaded";
/// A node did not confirm in time that its restored data is complete.
pub(crate) const NOT_PROVEN: &str = "NotProven";
/// The download of a token's data failed too often. The ring keeps its current data.
pub(crate) const NOT_STAGED: &str = "NotStaged";
/// The bucket refuses to delete an object.
pub(crate) const OBJECT_LOCKED: &str = "ObjectLocked";
/// The ring's hash function or hash tag cannot be used for a restore.
pub(crate) const PLACEMENT_UNKNOWN: &str = "PlacementUnknown";
/// The backup or restore is queued behind other work.
pub(crate) const QUEUED: &str = "Queued";
/// The verification is reading the backup's manifest.
pub(crate) const READING: &str = "Reading";
/// A point-in-time restore waits while the archived log is replayed into a temporary backup.
pub(crate) const REPLAYING: &str = "Replaying";
/// Another restore is running or queued, and must finish first.
pub(crate) const RESTORE_RUNS: &str = "RestoreRuns";
/// The operator is not reconciling the ring, for example because `spec.paused` is set.
pub(crate) const RING_BLOCKED: &str = "RingBlocked";
/// The backup or restore waits for a roll (a rolling restart) of the ring's pods.
pub(crate) const RING_MOVING: &str = "RingMoving";
/// The temporary pod that verifies the backup, or builds it from the archive, is starting.
pub(crate) const SCRATCH_STARTS: &str = "ScratchStarts";
/// A node's sidecar is too old for an option of the restore.
pub(crate) const SIDECAR_TOO_OLD: &str = "SidecarTooOld";
/// The entry in `spec.backup.stores` was changed after the backup or restore began.
pub(crate) const STORE_CHANGED: &str = "StoreChanged";
/// The bucket rejects a request.
pub(crate) const STORE_REFUSES: &str = "StoreRefuses";
/// The bucket is temporarily unavailable.
pub(crate) const STORE_UNAVAILABLE: &str = "StoreUnavailable";
/// A new ring is restarting its engines to use the hash tag of the backup that it restores.
pub(crate) const TAKING_HASH_TAG: &str = "TakingHashTag";
/// The archived write log does not cover the requested time. The message lists the nearest times
/// that can be restored.
pub(crate) const TIME_NOT_ARCHIVED: &str = "TimeNotArchived";
/// The verification of a token timed out.
pub(crate) const TOOK_TOO_LONG: &str = "TookTooLong";
/// A node sent a response that does not match the request.
pub(crate) const UNEXPECTED_ANSWER: &str = "UnexpectedAnswer";
/// A name is not valid as part of an object key in the bucket.
pub(crate) const UNNAMEABLE: &str = "Unnameable";
/// The bucket has versioning enabled and keeps deleted backups as old versions, so no space was
/// freed.
pub(crate) const VERSIONS_KEPT: &str = "VersionsKept";
/// The snapshot waits for nodes that are warming up or restarting.
pub(crate) const WARM_UP_FIRST: &str = "WarmUpFirst";
