//! Tests whether a point-in-time restore would work, before anybody needs it.
//!
//! Such a *rehearsal* is a `DynomiteBackup` with `time: latest`, named `RING.rehearsal-HASH`. It
//! replays the archived writes in a temporary pod. The operator starts rehearsals only for rings
//! with `backup.verify`. Replays that users request also count for the condition `LogReplayed`.

use dynomite_api::crd::{BackupDeletionPolicy, BackupPhase, DynomiteBackup, TIME_LATEST, period};
use dynomite_snapshot::future_times::is_ahead;
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::failed_replay::replays_own_archive;
use super::windows::{self, Reading};
use super::{FailedReplay, chains};
use crate::capabilities::backup::verification::is_verified_now;
use crate::capabilities::backup::{BackupView, new_backup, status_of};
use crate::helpers::digest;
use crate::plan::{Action, Step};
use crate::reason;
use crate::spec::ObjectKind;
use crate::turns::backups::{finished_at, is_active, is_being_derived, phase};

/// The time between two rehearsals, unless `backup.verify.interval` is set.
const DEFAULT_REHEARSAL_INTERVAL: SignedDuration = SignedDuration::from_hours(24);
const INFIX: &str = ".rehearsal-";

pub(crate) fn is_rehearsal(backup: &DynomiteBackup) -> bool {
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let rest = name.strip_prefix(&backup.spec.cluster);
    rest.is_some_and(|it| it.starts_with(INFIX)) && backup.spec.time.is_some()
}

pub(crate) fn rehearse(view: &BackupView<'_>, step: &mut Step) {
    let backups = || view.observed.backups.values();
    let staying =
        backups().filter(|it| is_rehearsal(it) && it.metadata.deletion_timestamp.is_none());
    for backup in staying.filter(|it| !it.spec.keep) {
        if let Some(why) = end(view, backup) {
            step.delete(ObjectKind::DynomiteBackup, &backup.metadata, false, why);
        }
    }
    let Some(interval) = interval(view) else {
        return;
    };
    let failure = last_ended(view, BackupPhase::Failed).map(|(at, _)| at);
    let last = last_replay(view).max(failure);
    if let Some(due) = last
        .and_then(|it| it.checked_add(interval).ok())
        .filter(|it| *it > view.now)
    {
        return step.wake(due);
    }
    // Use a deterministic name, so that a repeated reconcile creates no second rehearsal.
    let id = &view.cluster.id;
    let name = format!("{}{INFIX}{:.8}", id.name, digest(&(&id.uid, last)));
    if is_calm(view) && !view.observed.backups.contains_key(&name) {
        let mut backup = new_backup(view.cluster, &name);
        backup.spec.time = Some(TIME_LATEST.to_owned());
        backup.spec.deletion_policy = BackupDeletionPolicy::Delete;
        step.act(
            Action::MakeBackup(Box::new(backup)),
            "spec.backup.verify rehearses a replay",
        );
    }
}

/// The time between rehearsals (test replays of the archive), or `None` if the ring has no
/// rehearsals.
fn interval(view: &BackupView<'_>) -> Option<SignedDuration> {
    let spec = &view.cluster.spec;
    let backup = spec
        .backup
        .as_ref()
        .filter(|it| it.log.is_some() && !spec.hibernated)?;
    let interval = backup.verify.as_ref()?.interval.as_deref();
    Some(
        interval
            .and_then(period)
            .unwrap_or(DEFAULT_REHEARSAL_INTERVAL),
    )
}

/// Why the `DynomiteBackup` of a test replay should be deleted now, if it should. A failed one
/// stays until retention removes it, because it records that the archive is damaged.
fn end(view: &BackupView<'_>, backup: &DynomiteBackup) -> Option<&'static str> {
    if !is_active(backup) {
        let is_recorded = phase(backup) == Some(BackupPhase::Completed)
            && (finished_at(backup) <= view.cluster.last_replay
                || view.cluster.spec.backup_log().is_none());
        return is_recorded.then_some("the ring's status has its result");
    }
    let mut others = view
        .observed
        .backups
        .values()
        .filter(|it| !is_rehearsal(it));
    if others.any(is_being_derived) {
        return Some("a requested replay needs the scratch pod");
    }
    interval(view)
        .is_none()
        .then_some("the spec asks for no rehearsals")
}

/// Whether a test replay of the archive may start. The latest time must appear restorable, and no
/// other work may have to wait for the replay.
fn is_calm(view: &BackupView<'_>) -> bool {
    let (Some(log), Reading::Done(all)) =
        (view.cluster.spec.backup_log(), windows::last_read(view))
    else {
        return false;
    };
    let is_sound = |base| !FailedReplay::newest(view).is_some_and(|it| it.affects(base));
    let mut backups = view.observed.backups.values();
    view.underway.restore().is_none()
        && !view.moving
        && !backups.any(|it| is_active(it) || is_verified_now(it))
        && chains::obstacle(view, log).is_none()
        && windows::open(view.ring, all).is_some_and(|it| is_sound(&it.base))
}

/// The last replay of the ring's archive that ended with this outcome, and when it ended. A request
/// for a time that is not archived does not count as a failed replay.
fn last_ended<'a>(
    view: &BackupView<'a>,
    outcome: BackupPhase,
) -> Option<(Timestamp, &'a DynomiteBackup)> {
    let counts = |it: &&DynomiteBackup| {
        let status = it.status.as_ref().filter(|it| it.phase == Some(outcome));
        status.is_some_and(|status| is_rehearsal(it) || replays_own_archive(view, status))
    };
    let ended = view.observed.backups.values().filter(counts);
    let ended = ended.filter_map(|it| Some((finished_at(it)?, it)));
    ended
        .filter(|(at, _)| !is_ahead(*at, view.now))
        .max_by_key(|(at, _)| *at)
}

/// When a replay of the archive last succeeded. The cluster's status remembers that time after the
/// replay's `DynomiteBackup` is deleted.
pub(crate) fn last_replay(view: &BackupView<'_>) -> Option<Timestamp> {
    let recorded = view
        .cluster
        .last_replay
        .filter(|it| !is_ahead(*it, view.now));
    last_ended(view, BackupPhase::Completed)
        .map(|(at, _)| at)
        .max(recorded)
}

/// The status, reason and message of the condition `LogReplayed`, which shows whether the last
/// replay of the archive worked.
pub(crate) fn condition(view: &BackupView<'_>) -> (Option<bool>, &'static str, String) {
    let id = &view.cluster.id;
    let command = format!(
        "kubectl dynomite backup {} -n {} --time {TIME_LATEST}",
        id.name, id.namespace
    );
    let success = last_replay(view);
    match (last_ended(view, BackupPhase::Failed), success) {
        (Some((at, backup)), _) if Some(at) > success => {
            let why = status_of(backup).message;
            let message = format!(
                "a point-in-time restore may fail, because DynomiteBackup {} could not replay the archive: {why}. To try again: {command}",
                backup.name_any()
            );
            (Some(false), reason::REPLAY_FAILED, message)
        }
        (_, Some(at)) => (
            Some(true),
            reason::REPLAY_SUCCEEDED,
            format!("a replay last succeeded at {at:.0}. To try another: {command}"),
        ),
        _ => (
            None,
            reason::NEVER_REPLAYED,
            format!(
                "no replay was tried yet. To try one, which does not change the ring: {command}"
            ),
        ),
    }
}
