//! Which backups are under way.

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_DIRECTORY;
use dynomite_api::crd::{BackupPhase, BackupTokenPhase, DynomiteBackup};
use dynomite_snapshot::layout::BackupId;
use kube::ResourceExt;
use sha2::{Digest, Sha256};

use crate::observed::Observed;

pub(crate) fn phase(backup: &DynomiteBackup) -> Option<BackupPhase> {
    backup.status.as_ref()?.phase
}

/// Whether a backup is pending or running.
pub(crate) fn is_active(backup: &DynomiteBackup) -> bool {
    backup.metadata.deletion_timestamp.is_none()
        && !phase(backup).is_some_and(BackupPhase::is_final)
}

/// Whether the ring is taking the backup or will take it. An import is not taken.
pub(crate) fn is_taken(backup: &DynomiteBackup) -> bool {
    is_active(backup) && imported_directory(backup).is_none()
}

/// Whether the ring is to take a backup that has not begun.
pub(crate) fn is_new(backup: &DynomiteBackup) -> bool {
    is_taken(backup) && matches!(phase(backup), None | Some(BackupPhase::Pending))
}

/// A backup that has begun and has not ended.
pub(super) fn running(observed: &Observed) -> Option<&DynomiteBackup> {
    let mut backups = observed.backups.values();
    backups.find(|it| is_taken(it) && !is_new(it))
}

pub(super) fn running_snapshots(observed: &Observed) -> impl Iterator<Item = Token> {
    let statuses = observed.backups.values().flat_map(|backup| &backup.status);
    let tokens = statuses.flat_map(|status| &status.tokens);
    tokens.filter_map(|it| (it.phase == BackupTokenPhase::Running).then_some(it.token))
}

/// The directory of an imported backup: an object that describes a stored backup and takes no new
/// backup. Either its spec names the directory, or an earlier object with this name took it. Tools that
/// restore objects drop the status and the UID, and a restored `monday` must not get today's data.
pub(crate) fn imported_directory(backup: &DynomiteBackup) -> Option<&str> {
    if let Some(directory) = &backup.spec.directory {
        return Some(directory);
    }
    let directory = backup.annotations().get(ANNOTATION_DIRECTORY)?.as_str();
    let id = BackupId::parse(directory.trim_end_matches('/').rsplit('/').next()?)?;
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let own = BackupId::new(id.started(), suffix_of(backup), name).ok();
    // A copy under another name asks for a new backup.
    (id.name() == name && own != Some(id)).then_some(directory)
}

/// The suffix that keeps directories apart. It comes from the UID, which is random and unique.
pub(crate) fn suffix_of(backup: &DynomiteBackup) -> u64 {
    let uid = backup.metadata.uid.as_deref().unwrap_or_default();
    let hash = Sha256::digest(uid.as_bytes());
    hash.iter()
        .take(8)
        .fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}
