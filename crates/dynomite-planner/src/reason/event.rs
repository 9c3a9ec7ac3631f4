//! Lists the reasons of the Kubernetes Events that the operator writes when it acts.

/// The ring starts serving clients for the first time.
pub(crate) const RING_SERVES: &str = "RingServes";
/// Nodes start without data. Either all replicas of a token in a memory-only ring have restarted,
/// or a rescale has added new nodes.
pub(crate) const BEGAN_EMPTY: &str = "BeganEmpty";
/// An outdated or stuck pod was deleted.
pub(crate) const POD_REPLACED: &str = "PodReplaced";
/// A running pod is resized in place.
pub(crate) const POD_RESIZED: &str = "PodResized";
/// A rack that you removed from the spec has been deleted.
pub(crate) const RACK_RETIRED: &str = "RackRetired";
/// A rescale begins.
pub(crate) const RESCALE_STARTED: &str = "RescaleStarted";
/// A rescale has moved a key range to its new owner.
pub(crate) const RANGE_MOVED: &str = "RangeMoved";
/// A rescale has cancelled the migration of a key range, which stays with its current owner for
/// now. This is a warning if the migration has failed.
pub(crate) const MOVE_ABANDONED: &str = "MoveAbandoned";
/// The rescale is complete: the ring has the number of nodes in `spec.nodesPerRack`.
pub(crate) const RESCALE_COMPLETED: &str = "RescaleCompleted";
/// A user has a new password.
pub(crate) const PASSWORD_CHANGED: &str = "PasswordChanged";
/// The Secret for applications has a new CA. Applications must trust it before the overlap period
/// ends, after which the nodes switch to a certificate from that CA.
pub(crate) const CA_PUBLISHED: &str = "CaPublished";
/// An annotation or a REST call created a `DynomiteBackup`.
pub(crate) const BACKUP_REQUESTED: &str = "BackupRequested";
/// A backup begins.
pub(crate) const BACKUP_STARTED: &str = "BackupStarted";
/// A backup has completed, and can be restored.
pub(crate) const BACKUP_COMPLETED: &str = "BackupCompleted";
/// A backup passed its verification: a store loaded it correctly.
pub(crate) const BACKUP_VERIFIED: &str = "BackupVerified";
/// Missing `DynomiteBackup` objects were recreated from the backups in the bucket.
pub(crate) const CATALOG_REBUILT: &str = "CatalogRebuilt";
/// An annotation or a REST call created a `DynomiteRestore`.
pub(crate) const RESTORE_REQUESTED: &str = "RestoreRequested";
/// A restore begins, and the nodes download the backup.
pub(crate) const RESTORE_STARTED: &str = "RestoreStarted";
/// The restored data is in place, and the ring serves it. Other replicas may still be copying it.
pub(crate) const RESTORE_COMMITTED: &str = "RestoreCommitted";
/// Every node has the restored data.
pub(crate) const RESTORE_COMPLETED: &str = "RestoreCompleted";
/// Warning: no replica of a token could prove that its data is complete, so the replica with the
/// freshest data serves. In some cases this is a Normal Event.
pub(crate) const FRESHEST_SERVES: &str = "FreshestServes";
/// Warning: a node is being replaced.
pub(crate) const NODE_REPLACED: &str = "NodeReplaced";
/// Warning: a node missed or rejected writes, and is resynchronised by a full copy of a replica.
pub(crate) const NODE_RENEWED: &str = "NodeRenewed";
/// Warning: a comparison found keys that differed between replicas, and repaired them.
pub(crate) const KEYS_REPAIRED: &str = "KeysRepaired";
/// Warning: new images are rolled out although the operator could not check them first.
pub(crate) const IMAGES_NOT_CHECKED: &str = "ImagesNotChecked";
/// Warning: a pod is replaced without a dry run of its replacement. Give the operator the
/// permissions from the Helm chart, or set `sideEffects: None` on the admission webhook that
/// prevents the dry run.
pub(crate) const SUCCESSOR_NOT_TRIED: &str = "SuccessorNotTried";
/// Warning: the operator reverted a change to one of its objects. Edit the `DynomiteCluster`
/// instead.
pub(crate) const CHANGE_TAKEN_BACK: &str = "ChangeTakenBack";
/// Warning: another controller or a policy keeps overwriting a field, so the operator has stopped
/// setting that field.
pub(crate) const FIELD_LEFT_TO_OTHERS: &str = "FieldLeftToOthers";
/// Warning: the ring has a new CA. Update the copies of the CA that clients and other datacenters
/// use.
pub(crate) const CA_REPLACED: &str = "CaReplaced";
/// Warning: a corrupt certificate was reissued by the same CA.
pub(crate) const CERTIFICATE_REPAIRED: &str = "CertificateRepaired";
/// Warning: the `ConfigMap` with the ring's tokens was missing, and was rebuilt.
pub(crate) const TOKEN_RECORD_REBUILT: &str = "TokenRecordRebuilt";
/// Warning: the recorded time of a backup schedule's last run was in the future, and is ignored.
/// Check the clock of the Kubernetes node that runs the operator.
pub(crate) const SCHEDULE_RESET: &str = "ScheduleReset";
/// Warning: a backup request by annotation was refused. The name is invalid, or belongs to a
/// finished backup.
pub(crate) const BACKUP_REFUSED: &str = "BackupRefused";
/// Warning: a backup failed. Fix the cause, and retry.
pub(crate) const BACKUP_FAILED: &str = "BackupFailed";
/// Warning: a backup failed its verification. Do not rely on this backup.
pub(crate) const BACKUP_NOT_VERIFIED: &str = "BackupNotVerified";
/// Warning: a `DynomiteBackup` was deleted, but its files in the backup store were not. The backup
/// store was unreachable for five minutes, or is no longer configured. Delete the files yourself.
pub(crate) const BACKUP_OBJECTS_LEFT: &str = "BackupObjectsLeft";
/// Warning: the request to rebuild the `DynomiteBackup` objects failed. The annotation is invalid,
/// or a backup store cannot be listed.
pub(crate) const CATALOG_REFUSED: &str = "CatalogRefused";
/// Warning: the retention policy deletes no old backups, because the newest backup is not usable.
/// Delete that backup's directory, or take another backup.
pub(crate) const RETENTION_WAITS: &str = "RetentionWaits";
/// Warning: the retention policy did not free all the space that it should. Either the bucket keeps
/// expired backups, or the operator could not read the backup store or find out which backups are
/// being restored.
pub(crate) const RETENTION_INCOMPLETE: &str = "RetentionIncomplete";
/// Warning: a restore request by annotation was refused. The annotation is invalid, or that restore
/// has already run or is being aborted.
pub(crate) const RESTORE_REFUSED: &str = "RestoreRefused";
/// Warning: the ring stops serving clients while a restore replaces its data.
pub(crate) const RING_HELD: &str = "RingHeld";
/// Warning: a restore is being rolled back, and the ring gets its previous data back.
pub(crate) const RESTORE_ROLLS_BACK: &str = "RestoreRollsBack";
/// Warning: a restore failed. The ring keeps its data. Fix the cause, and retry.
pub(crate) const RESTORE_FAILED: &str = "RestoreFailed";
