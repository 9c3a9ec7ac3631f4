//! Finds the restore that is in progress, and orders restores and backups so that the earlier
//! request goes first.

use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteRestore, RestorePhase};

use super::{Underway, backups, restore_mark};
use crate::observed::Observed;
use crate::ring::Ring;
pub(crate) use crate::ring::provenance::restores::phase;
use crate::spec::Cluster;

/// The ring's current restore: the restore that has begun, or else the oldest.
pub(super) fn active<'a>(cluster: &Cluster, observed: &'a Observed) -> Option<&'a DynomiteRestore> {
    let restores = observed.restores.values();
    let open = restores.filter(|restore| is_open(cluster, observed, restore));
    open.min_by_key(|restore| {
        let meta = &restore.metadata;
        let made = meta.creation_timestamp.as_ref().map(|time| time.0);
        let is_pending = phase(restore) == RestorePhase::Pending;
        (is_pending, made, meta.name.clone())
    })
}

/// Whether a restore belongs to this ring and has not ended.
pub(crate) fn is_open(cluster: &Cluster, observed: &Observed, restore: &DynomiteRestore) -> bool {
    let begun = phase(restore) > RestorePhase::Pending;
    let ours = restore
        .status
        .as_ref()
        .is_none_or(|status| status.cluster_uid.is_empty() || status.cluster_uid == cluster.id.uid);
    let open = !phase(restore).is_final() && ours;
    // Ignore a restore that is deleted before it has begun, because it leaves nothing to clean up.
    let wanted = begun || restore.metadata.deletion_timestamp.is_none();
    open && wanted && !restore_mark::was_begun(cluster, observed, restore)
}

/// The earlier restore that a pending backup must wait for. Without this rule, scheduled backups
/// could starve the restore.
pub(crate) fn goes_before<'a>(underway: &Underway<'a>, backup: &DynomiteBackup) -> Option<&'a str> {
    let begun = backups::phase(backup).is_some_and(|phase| phase != BackupPhase::Pending);
    let restore = underway
        .restore()
        .filter(|restore| is_older(restore, backup) && !begun && !backups::is_derived(backup));
    restore?.metadata.name.as_deref()
}

fn is_older(restore: &DynomiteRestore, backup: &DynomiteBackup) -> bool {
    restore.metadata.creation_timestamp < backup.metadata.creation_timestamp
}

/// A backup that must finish before this restore may begin: a running backup, or a pending one that
/// was requested first.
pub(crate) fn earlier_backup<'a>(
    observed: &'a Observed,
    ring: &Ring<'_>,
    restore: &DynomiteRestore,
) -> Option<&'a DynomiteBackup> {
    let runs = |phase| matches!(phase, BackupPhase::Running | BackupPhase::Writing);
    let mut backups = observed
        .backups
        .values()
        .filter(|it| !backups::is_derived(it));
    // Let an earlier pending backup go first, because it must contain the data from before the
    // restore.
    let served = ring.served_since.is_some();
    let goes_first = |backup: &&DynomiteBackup| {
        let waits = || served && backups::is_taken(backup) && !is_older(restore, backup);
        backups::phase(backup).is_some_and(runs) || waits()
    };
    backups.find(goes_first)
}
