//! Later restores and backups queue behind the active restore.

use dynomite_api::crd::{
    BackupPhase, DynomiteBackup, DynomiteRestore, DynomiteRestoreStatus, RestorePhase,
};
use jiff::Timestamp;

use super::abort_by_person::abort;
use super::active_restore::is_open;
use super::{Phases, active, phase};
use crate::backup;
use crate::observed::Observed;
use crate::spec_validation::Cluster;

/// The reason of a restore that waits for an earlier backup.
pub(super) const BACKUP_RUNS: &str = "BackupRuns";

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
                status.set_phase(RestorePhase::Pending, "Queued", &message, now);
                status.waiting_since = None;
            }
            (restore, status)
        })
        .collect()
}

pub(super) fn is_older(restore: &DynomiteRestore, backup: &DynomiteBackup) -> bool {
    restore.metadata.creation_timestamp < backup.metadata.creation_timestamp
}

/// Whether the ring's restore is ready to begin and waits only for a backup.
pub(crate) fn waits_for_backup(cluster: &Cluster, observed: &Observed) -> bool {
    let status = active(cluster, observed).and_then(|restore| restore.status.as_ref());
    status.is_some_and(|status| status.reason == BACKUP_RUNS)
}
