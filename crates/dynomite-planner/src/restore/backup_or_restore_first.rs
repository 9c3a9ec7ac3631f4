//! Decides between a backup and a restore: the earlier request goes first.

use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteRestore};

use super::{RestoreView, active};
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

fn is_older(restore: &DynomiteRestore, backup: &DynomiteBackup) -> bool {
    restore.metadata.creation_timestamp < backup.metadata.creation_timestamp
}

/// Whether the ring's restore is ready to begin and waits only for a backup.
pub(crate) fn waits_for_backup(cluster: &Cluster, observed: &Observed) -> bool {
    let status = active(cluster, observed).and_then(|restore| restore.status.as_ref());
    status.is_some_and(|status| status.reason == BACKUP_RUNS)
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
