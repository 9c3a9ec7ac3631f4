//! The Events that the operator writes when it acts.

/// The ring opens for the first time.
pub(crate) const RING_SERVES: &str = "RingServes";
/// All nodes of a memory-only token restarted, or the ring has grown by new nodes.
pub(crate) const BEGAN_EMPTY: &str = "BeganEmpty";
/// An outdated or stuck pod was deleted.
pub(crate) const POD_REPLACED: &str = "PodReplaced";
/// A running pod is resized.
pub(crate) const POD_RESIZED: &str = "PodResized";
/// A removed rack is gone.
pub(crate) const RACK_RETIRED: &str = "RackRetired";
/// A change of size begins.
pub(crate) const RESCALE_STARTED: &str = "RescaleStarted";
/// A range of keys has a new owner.
pub(crate) const RANGE_MOVED: &str = "RangeMoved";
/// A range stays with its owner for now. A warning if its move has failed.
pub(crate) const MOVE_ABANDONED: &str = "MoveAbandoned";
/// The ring has reached the size in its spec.
pub(crate) const RESCALE_COMPLETED: &str = "RescaleCompleted";
/// A user has a new password.
pub(crate) const PASSWORD_CHANGED: &str = "PasswordChanged";
/// The Secret for applications gets a new CA.
pub(crate) const CA_PUBLISHED: &str = "CaPublished";
/// An annotation or call created a backup.
pub(crate) const BACKUP_REQUESTED: &str = "BackupRequested";
/// A backup begins.
pub(crate) const BACKUP_STARTED: &str = "BackupStarted";
/// A backup can be restored.
pub(crate) const BACKUP_COMPLETED: &str = "BackupCompleted";
/// A store loaded the backup correctly.
pub(crate) const BACKUP_VERIFIED: &str = "BackupVerified";
/// Missing `DynomiteBackup`s were recreated.
pub(crate) const CATALOG_REBUILT: &str = "CatalogRebuilt";
/// An annotation or call created a restore.
pub(crate) const RESTORE_REQUESTED: &str = "RestoreRequested";
/// Nodes download the backup.
pub(crate) const RESTORE_STARTED: &str = "RestoreStarted";
/// The restored data serves.
pub(crate) const RESTORE_COMMITTED: &str = "RestoreCommitted";
/// Every node has the restored data.
pub(crate) const RESTORE_COMPLETED: &str = "RestoreCompleted";
/// Warning: no replica was proven, so the freshest serves (may be normal).
pub(crate) const FRESHEST_SERVES: &str = "FreshestServes";
/// Warning: a node is replaced.
pub(crate) const NODE_REPLACED: &str = "NodeReplaced";
/// Warning: a node missed or rejected writes, and copies a replica.
pub(crate) const NODE_RENEWED: &str = "NodeRenewed";
/// Warning: differing keys were made equal.
pub(crate) const KEYS_REPAIRED: &str = "KeysRepaired";
/// Warning: new images roll without their check.
pub(crate) const IMAGES_NOT_CHECKED: &str = "ImagesNotChecked";
/// Warning: a pod is replaced without a dry run. Grant the chart's rights, or set the webhook's
/// `sideEffects: None`.
pub(crate) const SUCCESSOR_NOT_TRIED: &str = "SuccessorNotTried";
/// Warning: the operator reverted a change. Edit the `DynomiteCluster` instead.
pub(crate) const CHANGE_TAKEN_BACK: &str = "ChangeTakenBack";
/// Warning: the operator leaves a field to another controller.
pub(crate) const FIELD_LEFT_TO_OTHERS: &str = "FieldLeftToOthers";
/// Warning: the ring has a new CA. Update the copies that clients and other datacenters have.
pub(crate) const CA_REPLACED: &str = "CaReplaced";
/// Warning: a damaged certificate was issued again by the same CA.
pub(crate) const CERTIFICATE_REPAIRED: &str = "CertificateRepaired";
/// Warning: the token record was missing.
pub(crate) const TOKEN_RECORD_REBUILT: &str = "TokenRecordRebuilt";
/// Warning: a schedule's last time lay in the future, and is ignored. Check the clocks.
pub(crate) const SCHEDULE_RESET: &str = "ScheduleReset";
/// Warning: the name is invalid, or belongs to a finished backup.
pub(crate) const BACKUP_REFUSED: &str = "BackupRefused";
/// Warning: a backup failed. Fix the cause, and retry.
pub(crate) const BACKUP_FAILED: &str = "BackupFailed";
/// Warning: a backup failed its verification. Do not rely on this backup.
pub(crate) const BACKUP_NOT_VERIFIED: &str = "BackupNotVerified";
/// Warning: the store was unreachable for five minutes, or is gone. Delete the objects yourself.
pub(crate) const BACKUP_OBJECTS_LEFT: &str = "BackupObjectsLeft";
/// Warning: the annotation is invalid, or a store cannot be listed.
pub(crate) const CATALOG_REFUSED: &str = "CatalogRefused";
/// Warning: the newest backup is not good. Delete its directory, or take another.
pub(crate) const RETENTION_WAITS: &str = "RetentionWaits";
/// Warning: the bucket keeps expired backups, or a restore cannot be read.
pub(crate) const RETENTION_INCOMPLETE: &str = "RetentionIncomplete";
/// Warning: the annotation is invalid, or that restore is being aborted.
pub(crate) const RESTORE_REFUSED: &str = "RestoreRefused";
/// Warning: a restore stops serving clients.
pub(crate) const RING_HELD: &str = "RingHeld";
/// Warning: a restore is rolled back. The old data returns.
pub(crate) const RESTORE_ROLLS_BACK: &str = "RestoreRollsBack";
/// Warning: a restore failed. The ring keeps its data. Fix the cause, and retry.
pub(crate) const RESTORE_FAILED: &str = "RestoreFailed";
