//! Finds the time and result of the ring's last backup and last restore, which the operator sends
//! to each sidecar.
//!
//! They are read from the `DynomiteBackup` and `DynomiteRestore` objects. Users and the retention
//! policy delete such objects, but a deleted restore has still happened. So the values that the
//! sidecars already have count too.

use dynomite_api::contract::{LastRun, RingHistory, RunStatus};
use dynomite_api::crd::{
    BackupPhase, CONDITION_FAILED, DynomiteBackup, DynomiteRestore, RestorePhase,
};
use dynomite_snapshot::future_times::is_ahead;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};

use crate::capabilities::backup;
use crate::observed::Observed;
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::turns::{backups, restores};

pub(crate) fn of(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    now: Timestamp,
) -> RingHistory {
    let held = || {
        let documents = ring.all().filter_map(Node::document);
        let own = documents.filter(|it| it.cluster_uid == cluster.id.uid);
        own.filter_map(|it| it.history)
    };
    let backups = backup::in_order(observed).into_iter();
    let backups = backups.filter_map(|it| of_backup(cluster, it));
    let restores = observed.restores.values();
    let restores = restores.filter_map(|it| of_restore(cluster, observed, it));
    RingHistory {
        backup: last(backups, held().filter_map(|it| it.backup), now),
        restore: last(restores, held().filter_map(|it| it.restore), now),
    }
}

/// Picks the last backup or restore, from the existing `objects` and from those that the nodes
/// remember (`held`). A pending one takes precedence, so that a polling script never mistakes an
/// earlier result for its own.
fn last(
    objects: impl Iterator<Item = LastRun>,
    held: impl Iterator<Item = LastRun>,
    now: Timestamp,
) -> Option<LastRun> {
    // Treat a pending backup or restore that the nodes remember as unsuccessful. That entry is
    // picked only if its object was deleted, and the deletion has cancelled it.
    let held = held.map(|run| match run.status {
        RunStatus::Pending => LastRun {
            status: RunStatus::Unsuccessful,
            ..run
        },
        _ => run,
    });
    let held = held.max_by_key(|run| (run.time, run.status == RunStatus::Completed));
    let is_pending = |run: &LastRun| run.status == RunStatus::Pending;
    // Put the objects last, so that they win a tie with what the nodes remember. `max_by_key`
    // returns the last of equal items.
    let all = held.into_iter().chain(objects);
    all.max_by_key(|run| (is_pending(run), !is_ahead(run.time, now), run.time))
}

fn of_backup(cluster: &Cluster, object: &DynomiteBackup) -> Option<LastRun> {
    if backups::is_taken(object) {
        return run(RunStatus::Pending, None, &object.metadata);
    }
    if backups::is_derived(object) {
        return None;
    }
    let status = object.status.as_ref()?;
    let is_own = status.cluster_uid == cluster.id.uid;
    // Also count a backup without a cluster UID, because a backup that failed before it began has
    // none. Do not count a failed import of an existing backup.
    let was_tried =
        (is_own || status.cluster_uid.is_empty()) && backups::imported_directory(object).is_none();
    match status.phase? {
        BackupPhase::Completed if is_own => {
            let end = status.completed_at.as_ref();
            run(RunStatus::Completed, end, &object.metadata)
        }
        BackupPhase::Failed if was_tried => {
            let mut conditions = status.conditions.iter();
            let failed = conditions.find(|it| it.type_ == CONDITION_FAILED);
            let end = failed.map(|it| &it.last_transition_time);
            run(RunStatus::Unsuccessful, end, &object.metadata)
        }
        // Count this backup as unsuccessful. It is unfinished and is being deleted, which cancels
        // it.
        phase if was_tried && !phase.is_final() => {
            let end = object.metadata.deletion_timestamp.as_ref();
            run(RunStatus::Unsuccessful, end, &object.metadata)
        }
        _ => None,
    }
}

fn of_restore(cluster: &Cluster, observed: &Observed, object: &DynomiteRestore) -> Option<LastRun> {
    if restores::is_open(cluster, observed, object) {
        return run(RunStatus::Pending, None, &object.metadata);
    }
    let status = object.status.as_ref()?;
    let is_own = status.cluster_uid.is_empty() || status.cluster_uid == cluster.id.uid;
    let outcome = match status.phase? {
        // Skip, among others, a DynomiteRestore that was created again after it had already run,
        // because it has restored nothing this time.
        phase if !phase.is_final() || !is_own || status.reason == reason::DONE_BEFORE => {
            return None;
        }
        RestorePhase::Completed => RunStatus::Completed,
        _ => RunStatus::Unsuccessful,
    };
    run(outcome, status.completed_at.as_ref(), &object.metadata)
}

fn run(status: RunStatus, end: Option<&Time>, metadata: &ObjectMeta) -> Option<LastRun> {
    let time = end.or(metadata.creation_timestamp.as_ref())?.0;
    Some(LastRun { status, time })
}
