//! The operator's reasons in a `DynomiteBackup` or a `DynomiteRestore`. A failure of a node or of
//! the object storage keeps its own reason, and its message has the details.

/// The ring's kind of store cannot do what was asked. The message names the ability.
pub(crate) const ABILITY_MISSING: &str = "AbilityMissing";
/// A person gave the restore up.
pub(crate) const ABORTED: &str = "Aborted";
/// The work waits until the archive has the ring's last writes.
pub(crate) const AWAITS_UPLOAD: &str = "AwaitsUpload";
/// The backup's manifest is no longer in the bucket.
pub(crate) const BACKUP_GONE: &str = "BackupGone";
/// The named backup is not completed, so it cannot be restored.
pub(crate) const BACKUP_INCOMPLETE: &str = "BackupIncomplete";
/// The restore waits for an earlier backup.
pub(crate) const BACKUP_RUNS: &str = "BackupRuns";
/// The cluster was deleted.
pub(crate) const CLUSTER_DELETED: &str = "ClusterDeleted";
/// The cluster was deleted and created again.
pub(crate) const CLUSTER_REPLACED: &str = "ClusterReplaced";
/// The backup or the restore succeeded.
pub(crate) const COMPLETED: &str = "Completed";
/// Every token has the restored data, but some replicas must still copy it.
pub(crate) const COPIES_PENDING: &str = "CopiesPending";
/// The Secret with the credentials of a bucket cannot be read.
pub(crate) const CREDENTIALS_UNKNOWN: &str = "CredentialsUnknown";
/// No node has the data of a token any more.
pub(crate) const DATA_LOST: &str = "DataLost";
/// The backup does not fit this ring. The message says why.
pub(crate) const DOES_NOT_FIT: &str = "DoesNotFit";
/// The restore has run before and lost its status. It does not run again.
pub(crate) const DONE_BEFORE: &str = "DoneBefore";
/// A node's description of its snapshot cannot be read.
pub(crate) const ENTRY_UNREADABLE: &str = "EntryUnreadable";
/// A file to restore has an unknown format.
pub(crate) const FILE_UNREADABLE: &str = "FileUnreadable";
/// An imported backup was found in its bucket.
pub(crate) const FOUND: &str = "Found";
/// The source of the restore is invalid.
pub(crate) const INVALID: &str = "Invalid";
/// The verification has loaded the backup, and found what the manifest says.
pub(crate) const LOADED: &str = "Loaded";
/// The verification loads a snapshot.
pub(crate) const LOADING: &str = "Loading";
/// The verification found another manifest than the backup wrote.
pub(crate) const MANIFEST_CHANGED: &str = "ManifestChanged";
/// The restore found another manifest than the backup wrote.
pub(crate) const MANIFEST_DIFFERS: &str = "ManifestDiffers";
/// The manifest is damaged, or belongs to another backup.
pub(crate) const MANIFEST_UNREADABLE: &str = "ManifestUnreadable";
/// The snapshots do not make a valid manifest.
pub(crate) const MANIFEST_UNWRITABLE: &str = "ManifestUnwritable";
/// The manifest could not be uploaded in time.
pub(crate) const MANIFEST_UNWRITTEN: &str = "ManifestUnwritten";
/// The upload of the manifest is retried.
pub(crate) const MANIFEST_WAITS: &str = "ManifestWaits";
/// The backup waits until the ring has served.
pub(crate) const NEVER_SERVED: &str = "NeverServed";
/// A restore is refused, because the ring follows another datacenter.
pub(crate) const NOT_THE_HOME: &str = "NotTheHome";
/// No node of a token is fit for the work.
pub(crate) const NO_NODE: &str = "NoNode";
/// The work made no progress within its time limit.
pub(crate) const NO_PROGRESS: &str = "NoProgress";
/// The cluster has no `spec.backup.stores`.
pub(crate) const NO_STORES: &str = "NoStores";
/// The bucket has no such backup.
pub(crate) const NO_SUCH_BACKUP: &str = "NoSuchBackup";
/// The namespace has no cluster of the name in `spec.cluster`.
pub(crate) const NO_SUCH_CLUSTER: &str = "NoSuchCluster";
/// The named directory is not the directory of a backup.
pub(crate) const NO_SUCH_DIRECTORY: &str = "NoSuchDirectory";
/// `spec.nodes` names a pod that is not in the ring.
pub(crate) const NO_SUCH_NODE: &str = "NoSuchNode";
/// `spec.backup.stores` has no store of that name.
pub(crate) const NO_SUCH_STORE: &str = "NoSuchStore";
/// The restore cannot be rolled back.
pub(crate) const NO_WAY_BACK: &str = "NoWayBack";
/// The node that worked on a token is gone or has restarted. The work begins again.
pub(crate) const NODE_LOST: &str = "NodeLost";
/// Some nodes did not stop serving or copying for the restore.
pub(crate) const NOT_AT_REST: &str = "NotAtRest";
/// The encryption key is wrong, or the backup is damaged.
pub(crate) const NOT_DECRYPTED: &str = "NotDecrypted";
/// Retention could not delete expired backups.
pub(crate) const NOT_DELETED: &str = "NotDeleted";
/// A store did not load the backup. Its log says why.
pub(crate) const NOT_LOADED: &str = "NotLoaded";
/// A node did not confirm its restored data in time.
pub(crate) const NOT_PROVEN: &str = "NotProven";
/// The download for a token failed too often. The ring keeps its data.
pub(crate) const NOT_STAGED: &str = "NotStaged";
/// The bucket refuses to delete an object.
pub(crate) const OBJECT_LOCKED: &str = "ObjectLocked";
/// The ring's hash or hash tag is not usable for a restore.
pub(crate) const PLACEMENT_UNKNOWN: &str = "PlacementUnknown";
/// The work waits for its turn.
pub(crate) const QUEUED: &str = "Queued";
/// The verification reads the manifest.
pub(crate) const READING: &str = "Reading";
/// The restore waits for its derived backup, which replays the archived log.
pub(crate) const REPLAYING: &str = "Replaying";
/// An earlier restore runs first.
pub(crate) const RESTORE_RUNS: &str = "RestoreRuns";
/// The operator does not work on the ring, for example because it is paused.
pub(crate) const RING_BLOCKED: &str = "RingBlocked";
/// The work waits until the ring's pods have rolled.
pub(crate) const RING_MOVING: &str = "RingMoving";
/// The pod that verifies or derives the backup is starting.
pub(crate) const SCRATCH_STARTS: &str = "ScratchStarts";
/// A node's sidecar is too old for an option of the restore.
pub(crate) const SIDECAR_TOO_OLD: &str = "SidecarTooOld";
/// The entry in `spec.backup.stores` was changed after the work began.
pub(crate) const STORE_CHANGED: &str = "StoreChanged";
/// The bucket refuses a request.
pub(crate) const STORE_REFUSES: &str = "StoreRefuses";
/// The bucket cannot be asked at present.
pub(crate) const STORE_UNAVAILABLE: &str = "StoreUnavailable";
/// A new ring restarts its engines with the hash tag of its backup.
pub(crate) const TAKING_HASH_TAG: &str = "TakingHashTag";
/// The archive cannot restore the time. The message names the nearest possible times.
pub(crate) const TIME_NOT_ARCHIVED: &str = "TimeNotArchived";
/// The verification of a token reached its time limit.
pub(crate) const TOOK_TOO_LONG: &str = "TookTooLong";
/// A node gave an answer that does not fit the request.
pub(crate) const UNEXPECTED_ANSWER: &str = "UnexpectedAnswer";
/// A name cannot be part of a key in the bucket.
pub(crate) const UNNAMEABLE: &str = "Unnameable";
/// The bucket keeps deleted backups as old versions, so no space was freed.
pub(crate) const VERSIONS_KEPT: &str = "VersionsKept";
/// The snapshot waits for nodes that copy or restart.
pub(crate) const WARM_UP_FIRST: &str = "WarmUpFirst";
