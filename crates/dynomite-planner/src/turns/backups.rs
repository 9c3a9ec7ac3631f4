//! Classifies `DynomiteBackup`s, so that other operations can tell which backups are in progress.

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_DIRECTORY;
use dynomite_api::crd::{BackupPhase, BackupTokenPhase, CONDITION_FINISHED, DynomiteBackup};
use dynomite_snapshot::layout::BackupId;
use jiff::Timestamp;
use kube::ResourceExt;
use sha2::{Digest, Sha256};

use crate::observed::Observed;

pub(crate) fn phase(backup: &DynomiteBackup) -> Option<BackupPhase> {
    backup.status.as_ref()?.phase
}

/// The time at which a backup completed or failed.
pub(crate) fn finished_at(backup: &DynomiteBackup) -> Option<Timestamp> {
    let mut conditions = backup.status.iter().flat_map(|it| &it.conditions);
    let finished = conditions.find(|it| it.type_ == CONDITION_FINISHED && it.status == "True")?;
    Some(finished.last_transition_time.0)
}

/// Whether a backup is pending or running.
pub(crate) fn is_active(backup: &DynomiteBackup) -> bool {
    backup.metadata.deletion_timestamp.is_none()
        && !phase(backup).is_some_and(BackupPhase::is_final)
}

/// Whether a backup is "derived": built for a past time by replaying the archived write log. Such a
/// backup says nothing about the ring's present data.
pub(crate) fn is_derived(backup: &DynomiteBackup) -> bool {
    backup.spec.time.is_some() || backup.status.as_ref().is_some_and(|it| !it.time.is_empty())
}

/// Whether the backup is being written to its bucket or volume, or will be. False for an imported
/// backup, which only describes an existing one.
pub(crate) fn is_being_made(backup: &DynomiteBackup) -> bool {
    is_active(backup) && imported_directory(backup).is_none()
}

pub(crate) fn is_being_derived(backup: &DynomiteBackup) -> bool {
    is_being_made(backup) && is_derived(backup)
}

/// Whether the ring's nodes are taking the backup or will take it.
pub(crate) fn is_taken(backup: &DynomiteBackup) -> bool {
    is_being_made(backup) && !is_derived(backup)
}

/// Whether a backup is waiting to begin. False for an imported backup, which only describes an
/// existing one.
pub(crate) fn is_new(backup: &DynomiteBackup) -> bool {
    is_being_made(backup) && matches!(phase(backup), None | Some(BackupPhase::Pending))
}

/// A backup that has begun and has not ended.
pub(super) fn running(observed: &Observed) -> Option<&DynomiteBackup> {
    let mut backups = observed.backups.values();
    backups.find(|it| is_taken(it) && !is_new(it))
}

pub(super) fn running_snapshots(observed: &Observed) -> impl Iterator<Item = Token> {
    let of_nodes = observed.backups.values().filter(|it| !is_derived(it));
    let statuses = of_nodes.flat_map(|backup| &backup.status);
    let tokens = statuses.flat_map(|status| &status.tokens);
    tokens.filter_map(|it| (it.phase == BackupTokenPhase::Running).then_some(it.token))
}

/// The directory of an imported backup; `None` for any other backup. An imported `DynomiteBackup`
/// describes an existing backup, and takes no new one.
///
/// A backup is imported if its spec has the directory. It is also imported if its annotation shows
/// that an earlier object of this name took the backup. That happens when a Kubernetes backup tool
/// recreates the object without its status and UID. A recreated backup `monday` must not be filled
/// with today's data.
pub(crate) fn imported_directory(backup: &DynomiteBackup) -> Option<&str> {
    if let Some(directory) = &backup.spec.directory {
        return Some(directory);
    }
    let directory = backup.annotations().get(ANNOTATION_DIRECTORY)?.as_str();
    let id = BackupId::parse(directory.trim_end_matches('/').rsplit('/').next()?)?;
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let own = BackupId::new(id.started(), suffix_of(backup), name).ok();
    // The names must match, because a user who copies the object under another name wants a new
    // backup.
    (id.name() == name && own != Some(id)).then_some(directory)
}

/// The suffix that makes a backup's directory unique. It is derived from the object's UID, which is
/// random and unique.
pub(crate) fn suffix_of(backup: &DynomiteBackup) -> u64 {
    let uid = backup.metadata.uid.as_deref().unwrap_or_default();
    let hash = Sha256::digest(uid.as_bytes());
    hash.iter()
        .take(8)
        .fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}
