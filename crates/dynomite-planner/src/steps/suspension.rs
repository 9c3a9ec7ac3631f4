//! Decides which planner steps are skipped: all of them in a paused ring, and some while a restore
//! runs.
//!
//! Also handles backups and restores while their own steps are skipped. Deleted backups are still
//! cleaned up. New backups and restores report why they wait, and fail after an hour.

use dynomite_api::crd::{DynomiteBackup, DynomiteRestore, RestorePhase};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::record;
use crate::capabilities::backup::{self, BackupView};
use crate::capabilities::restore::{self, Phases};
use crate::observed::Observed;
use crate::plan::{Action, Plan, Step, StepName, wait_start};
use crate::reason;
use crate::spec::Cluster;
use crate::turns::{backups, restore_mark};

/// How long a new backup or restore waits before it fails, if the ring is paused or otherwise
/// blocked.
const BLOCKED_RING_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);

/// Whether all planner steps are skipped, because the ring is paused. A paused ring is neither
/// changed nor repaired, but it can be deleted.
pub(super) fn is_left_alone(cluster: &Cluster) -> bool {
    cluster.paused() && !cluster.deleting
}

/// Whether a planner step is skipped during this phase of a restore. While the ring's data is
/// replaced, no other step may take nodes out of service or decide which data is valid. Lost nodes
/// are still replaced before the phase `Holding`, in which the ring stops serving, because the
/// restore may be waiting for them.
pub(super) fn yields_to_restore(step: StepName, phase: RestorePhase) -> bool {
    match step {
        StepName::WarmUp | StepName::Replace => phase >= RestorePhase::Holding,
        StepName::Renew
        | StepName::Retire
        | StepName::Resize
        | StepName::Roll
        | StepName::Snapshot => phase >= RestorePhase::Staging,
        _ => false,
    }
}

/// The status updates that tell new backups and restores that they are blocked, because their
/// cluster's spec is invalid.
pub fn blocked_by_spec<'a>(
    backups: impl Iterator<Item = &'a DynomiteBackup>,
    restores: impl Iterator<Item = &'a DynomiteRestore>,
    why: &str,
    now: Timestamp,
) -> Vec<Action> {
    let actions = block(backups, restores, why, now).actions.into_iter();
    actions.map(|(action, _)| action).collect()
}

/// Marks new backups and restores as blocked, and fails them after `BLOCKED_RING_TIMEOUT`. Runs
/// when the ring is paused, or when an earlier planner step has stopped the reconcile.
pub(super) fn block<'a>(
    backups: impl Iterator<Item = &'a DynomiteBackup>,
    restores: impl Iterator<Item = &'a DynomiteRestore>,
    why: &str,
    now: Timestamp,
) -> Step {
    let mut step = Step::default();
    for backup in backups.filter(|backup| backups::is_new(backup)) {
        let mut status = backup::status_of(backup);
        backup::postpone(&mut status, reason::RING_BLOCKED, why, now);
        if let Some(message) = overdue(&mut status.waiting_since, why, now) {
            backup::fail(&mut status, reason::RING_BLOCKED, &message, now);
        }
        super::backup::write(backup, status, &mut step);
    }
    for restore in restores.filter(|restore| restore_mark::is_new(restore)) {
        let mut status = restore.status.clone().unwrap_or_default();
        status.set_phase(RestorePhase::Pending, reason::RING_BLOCKED, why, now);
        if restore.spec.abort {
            restore::abort(&mut status, now);
        } else if let Some(message) = overdue(&mut status.waiting_since, why, now) {
            status.fail(reason::RING_BLOCKED, &message, now);
        }
        if restore.status.as_ref() != Some(&status) {
            super::restore::write(&mut step, restore, status, "the ring is blocked");
        }
    }
    step
}

/// Runs in place of the backup step while a restore runs. New backups normally wait for the restore
/// without a timeout. But if the restore is waiting for an administrator, schedules still create
/// backups, and those backups time out and fail. That way somebody notices that backups are
/// missing.
pub(super) fn behind_restore(view: &BackupView<'_>, active: &DynomiteRestore) -> Step {
    let (observed, now) = (view.observed, view.now);
    let name = active.metadata.name.as_deref().unwrap_or_default();
    let status = active.status.as_ref();
    let taken = observed.backups.values().filter(|it| backups::is_taken(it));
    if status.is_some_and(|status| restore::waits_for_person(status, now)) {
        let why = format!("DynomiteRestore {name} needs an administrator: see its status");
        let mut step = block(taken, std::iter::empty(), &why, now);
        backup::triggers(view, &mut step);
        super::backup::derivations(view, &mut step);
        return step;
    }
    let mut step = Step::default();
    super::backup::derivations(view, &mut step);
    for backup in taken.filter(|b| backups::is_new(b)) {
        let status = backup::queued_behind(backup, name, now);
        super::backup::write(backup, status, &mut step);
    }
    step
}

/// Sets `since` to the start of the wait, unless it is already set. Returns a failure message once
/// the backup or restore has waited longer than `BLOCKED_RING_TIMEOUT`.
fn overdue(since: &mut Option<Time>, why: &str, now: Timestamp) -> Option<String> {
    let waited = now.duration_since(wait_start(since, now));
    let minutes = BLOCKED_RING_TIMEOUT.as_mins();
    (waited > BLOCKED_RING_TIMEOUT).then(|| {
        format!("gave up after {minutes} min: {why}. Correct this, then delete this object and create it again")
    })
}

/// Cleans up the backups that are being deleted. Neither `spec.paused` nor a restore delays this,
/// because a user or the deletion of a namespace is waiting for it.
pub(super) fn deletions(view: &BackupView<'_>) -> Step {
    let mut step = Step::default();
    let leaves = |backup: &&DynomiteBackup| backup.metadata.deletion_timestamp.is_some();
    for backup in backup::in_order(view.observed).into_iter().filter(leaves) {
        if backup::has_finalizer(backup) {
            step.poll(view.now);
        }
        backup::deletion(view, backup, &mut step);
    }
    step
}

/// Tells new backups and restores, in their statuses, why the reconcile has stopped before it
/// reached them.
pub(super) fn tell_last_wait(plan: &mut Plan, observed: &Observed, now: Timestamp) {
    let why = plan.waits.last().map(|waiting| waiting.wait.message());
    let (backups, restores) = (observed.backups.values(), observed.restores.values());
    let step = block(backups, restores, &why.unwrap_or_default(), now);
    record(plan, StepName::Snapshot, step);
}
