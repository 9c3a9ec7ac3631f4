//! Decides when a backup schedule is due, and creates its backups.

use dynomite_api::annotations::{ANNOTATION_SCHEDULED_FOR, LABEL_SCHEDULE};
use dynomite_api::crd::{BackupSchedule, DynomiteBackup};
use dynomite_snapshot::future_times::is_ahead;
use jiff::Timestamp;
use kube::ResourceExt;

use super::{BackupView, new_backup};
use crate::observed::Observed;
use crate::plan::{Action, Step};
use crate::reason;
use crate::spec::Cluster;
use crate::spec::cron::{Due, due};
use crate::turns::backups::is_taken;

/// Creates the backups that are due. A schedule has at most one unfinished backup.
pub(super) fn on_schedules(view: &BackupView<'_>, step: &mut Step) {
    let spec = view.cluster.spec.backup.iter();
    for schedule in spec.flat_map(|spec| &spec.schedules) {
        let recorded = view.cluster.schedules_heeded.get(&schedule.name).copied();
        tell_reset(&schedule.name, recorded, view.now, step);
        let Some(last) = last_handled(view.cluster, view.observed, schedule, view.now) else {
            continue;
        };
        // Create no further backup while the schedule has an unfinished one. Queued backups would
        // all run at nearly the same moment, and retention would then delete the older backups in
        // their favour.
        if of_schedule(view.observed, schedule).any(is_taken) {
            continue;
        }
        match due_of(view.cluster, schedule, last, view.now) {
            // Wait until the ring has served once, because before that it has no data to back up.
            Ok(Due::Now(at)) if view.ring.served_since.is_some() => {
                let why = format!("schedule {} is due", schedule.name);
                step.act(
                    Action::MakeBackup(Box::new(scheduled(view.cluster, schedule, at))),
                    why,
                );
            }
            Ok(Due::Later(at)) => step.wake(at),
            _ => {}
        }
    }
}

/// Warns if a schedule's last run is recorded in the future. The same reconcile corrects that time
/// in the status.
pub(crate) fn tell_reset(name: &str, last: Option<Timestamp>, now: Timestamp, step: &mut Step) {
    if let Some(last) = last.filter(|last| is_ahead(*last, now)) {
        let message = format!(
            "schedule {name} records its last run at {last:.0}, which is in the future: the schedule ignores that time and continues. Check the clock of the operator's machine"
        );
        step.act(
            Action::warning(reason::SCHEDULE_RESET, message),
            "a clock was ahead",
        );
    }
}

/// The backup of a schedule for one scheduled time. Its name contains the schedule and the time, so
/// it is created only once.
fn scheduled(cluster: &Cluster, schedule: &BackupSchedule, at: Timestamp) -> DynomiteBackup {
    let name = cluster.scheduled_name(&schedule.name, at);
    let mut backup = new_backup(cluster, &name);
    backup.spec.store.clone_from(&schedule.store);
    let labels = backup.metadata.labels.get_or_insert_default();
    labels.insert(LABEL_SCHEDULE.to_owned(), schedule.name.clone());
    let annotations = backup.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_SCHEDULED_FOR.to_owned(), at.to_string());
    backup
}

/// When a schedule is next due, like [`due`]. Returns `Due::Never` if the cluster has suspended all
/// schedules.
pub(super) fn due_of(
    cluster: &Cluster,
    schedule: &BackupSchedule,
    last: Timestamp,
    now: Timestamp,
) -> Result<Due, String> {
    let due = due(schedule, last, now)?;
    let suspended = cluster.spec.backup.as_ref().is_some_and(|of| of.suspend);
    Ok(if suspended { Due::Never } else { due })
}

fn of_schedule<'a>(
    observed: &'a Observed,
    schedule: &BackupSchedule,
) -> impl Iterator<Item = &'a DynomiteBackup> {
    let all = observed.backups.values();
    all.filter(move |backup| backup.labels().get(LABEL_SCHEDULE) == Some(&schedule.name))
}

/// The last scheduled time that needs no further backup. This reads both the cluster's status and
/// the `DynomiteBackup`s: only the status remembers deleted backups, but a new backup may not be in
/// the status yet.
pub(crate) fn last_handled(
    cluster: &Cluster,
    observed: &Observed,
    schedule: &BackupSchedule,
    now: Timestamp,
) -> Option<Timestamp> {
    let is_past = |at: &Timestamp| !is_ahead(*at, now);
    let known = cluster.schedules_heeded.get(&schedule.name).copied();
    let made_for = of_schedule(observed, schedule).filter_map(|backup| {
        let text = backup.annotations().get(ANNOTATION_SCHEDULED_FOR)?;
        text.parse().ok()
    });
    let last = made_for.chain(known).filter(is_past).max()?;
    let begun = of_schedule(observed, schedule)
        .filter_map(|backup| Some(backup.status.as_ref()?.started_at.as_ref()?.0));
    // A delayed backup also covers the times that were missed before its start.
    match begun
        .filter(is_past)
        .max()
        .map(|begun| due(schedule, last, begun))
    {
        Some(Ok(Due::Now(missed))) => Some(missed),
        _ => Some(last),
    }
}
