//! The queue of a ring's restores and backups: the earlier request goes first. The input of a pass
//! depends on this file, so it knows no step.

use dynomite_api::crd::{
    BackupPhase, DynomiteBackup, DynomiteRestore, DynomiteRestoreStatus, RestorePhase,
};
use jiff::Timestamp;
use kube::ResourceExt;

use super::interruption::abort;
use super::phases::{Phases, phase};
use super::{RestoreView, mark};
use crate::backup;
use crate::cluster::Cluster;
use crate::observed::Observed;
use crate::reason;

/// The ring's current restore: the restore that has begun, or else the oldest.
pub(crate) fn active<'a>(cluster: &Cluster, observed: &'a Observed) -> Option<&'a DynomiteRestore> {
    let mut restores: Vec<&DynomiteRestore> = observed.restores.values().collect();
    restores.retain(|restore| is_open(cluster, observed, restore));
    restores.sort_by_key(|restore| {
        let meta = &restore.metadata;
        let made = meta.creation_timestamp.as_ref().map(|time| time.0);
        let is_pending = phase(restore) == RestorePhase::Pending;
        (is_pending, made, meta.name.clone())
    });
    restores.first().copied()
}

/// Whether a restore is of this ring and has not ended.
pub(crate) fn is_open(cluster: &Cluster, observed: &Observed, restore: &DynomiteRestore) -> bool {
    let begun = phase(restore) > RestorePhase::Pending;
    let ours = restore
        .status
        .as_ref()
        .is_none_or(|status| status.cluster_uid.is_empty() || status.cluster_uid == cluster.id.uid);
    let open = !phase(restore).is_final() && ours;
    // A restore that is deleted before it has begun needs no work.
    let wanted = begun || restore.metadata.deletion_timestamp.is_none();
    open && wanted && !mark::was_begun(cluster, observed, restore)
}

/// Whether steps that take nodes out must wait for a restore.
pub(crate) fn in_the_way(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let restore = active(cluster, observed)?;
    let begun = phase(restore) >= RestorePhase::Staging;
    begun.then(|| restore.name_any())
}

/// The restores that wait for the active restore, with their new statuses.
pub(crate) fn queued<'a>(
    cluster: &Cluster,
    observed: &'a Observed,
    active: &DynomiteRestore,
    now: Timestamp,
) -> Vec<(&'a DynomiteRestore, DynomiteRestoreStatus)> {
    let name = active.metadata.name.as_deref().unwrap_or_default();
    let message = format!("waits until DynomiteRestore {name} has ended");
    let waits = |restore: &&DynomiteRestore| {
        let said = restore.status.as_ref().map(|status| &status.message);
        restore.metadata.name != active.metadata.name
            && phase(restore) == RestorePhase::Pending
            && is_open(cluster, observed, restore)
            && (restore.spec.abort || said != Some(&message))
    };
    let waiting = observed.restores.values().filter(waits);
    waiting
        .map(|restore| {
            let mut status = restore.status.clone().unwrap_or_default();
            if restore.spec.abort {
                abort(&mut status, now);
            } else {
                status.set_phase(RestorePhase::Pending, reason::QUEUED, &message, now);
                status.waiting_since = None;
            }
            (restore, status)
        })
        .collect()
}

/// The earlier restore that a pending backup waits for. Otherwise a schedule could starve the restore.
pub(crate) fn goes_before<'a>(
    cluster: &Cluster,
    observed: &'a Observed,
    backup: &DynomiteBackup,
) -> Option<&'a str> {
    let begun = backup::phase(backup).is_some_and(|phase| phase != BackupPhase::Pending);
    let restore = active(cluster, observed).filter(|restore| is_older(restore, backup) && !begun);
    restore?.metadata.name.as_deref()
}

fn is_older(restore: &DynomiteRestore, backup: &DynomiteBackup) -> bool {
    restore.metadata.creation_timestamp < backup.metadata.creation_timestamp
}

/// Whether the ring's restore is ready to begin and waits only for a backup.
pub(crate) fn waits_for_backup(cluster: &Cluster, observed: &Observed) -> bool {
    let status = active(cluster, observed).and_then(|restore| restore.status.as_ref());
    status.is_some_and(|status| status.reason == reason::BACKUP_RUNS)
}

/// The backup that a restore waits for.
pub(super) fn earlier_backup<'a>(
    view: &RestoreView<'a>,
    restore: &DynomiteRestore,
) -> Option<&'a DynomiteBackup> {
    let runs = |phase| matches!(phase, BackupPhase::Running | BackupPhase::Writing);
    let mut backups = view.observed.backups.values();
    // An earlier pending backup must get the data from before the restore.
    let served = view.ring.served_since.is_some();
    let goes_first = |backup: &&DynomiteBackup| {
        let waits = || served && backup::is_taken(backup) && !is_older(restore, backup);
        backup::phase(backup).is_some_and(runs) || waits()
    };
    backups.find(goes_first)
}
