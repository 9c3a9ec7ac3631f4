//! Creates backups for the cluster's annotation, for REST calls, and for schedules.

use dynomite_api::annotations::{
    ANNOTATION_BACKUP, ANNOTATION_CALL, ANNOTATION_SCHEDULED_FOR, APP_NAME, LABEL_INSTANCE,
    LABEL_NAME, LABEL_SCHEDULE,
};
use dynomite_api::contract::Call;
use dynomite_api::crd::{BackupSchedule, DynomiteBackup, DynomiteBackupSpec};
use jiff::Timestamp;
use kube::ResourceExt;

use super::{BackupView, Due, due, is_taken};
use crate::objects::{no_prune, pairs};
use crate::observed::Observed;
use crate::plan::Action;
use crate::rest_calls::{self, Reply};
use crate::ring::Ring;
use crate::spec_validation::Cluster;
use crate::step::Step;

/// The longest name that an annotation may give: a directory contains it.
const NAME_MAX: usize = 200;
const NAME_RULE: &str = "lower-case letters, digits, '-' and '.', with a letter or digit at both \
                         ends and on both sides of each '.'";

/// Makes the backups that the annotation and the schedules ask for.
pub(crate) fn triggers(view: &BackupView<'_>, step: &mut Step) {
    if let Some(name) = &view.cluster.backup_asked {
        on_annotation(view, name, step);
    }
    let spec = view.cluster.spec.backup.iter();
    for schedule in spec.flat_map(|spec| &spec.schedules) {
        let Some(last) = last_handled(view.cluster, view.observed, schedule) else {
            continue;
        };
        // A waiting backup makes up for all missed times. Many backups of one moment would make
        // retention delete the older states.
        if of_schedule(view.observed, schedule).any(is_taken) {
            continue;
        }
        match due_of(view.cluster, schedule, last, view.now) {
            // A ring that never served has nothing to keep.
            Ok(Due::Now(at)) if view.ring.served_since.is_some() => {
                let why = format!("schedule {} wants it", schedule.name);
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

/// The annotation names the object, so a repeated request creates one backup. The backup begins after
/// the annotation is removed.
fn on_annotation(view: &BackupView<'_>, name: &str, step: &mut Step) {
    let event = if !is_name(name) {
        let message = format!(
            "annotation {ANNOTATION_BACKUP} is {name:?}: give the new backup a name of {NAME_RULE}"
        );
        Action::warning("BackupRefused", message)
    } else if let Some(there) = view.observed.backups.get(name) {
        if is_taken(there) {
            let message = format!("DynomiteBackup {name} is there, as the annotation asks");
            Action::normal("BackupRequested", message)
        } else {
            Action::warning("BackupRefused", name_taken(name, there))
        }
    } else {
        let backup = new_backup(view.cluster, name);
        step.act(
            Action::MakeBackup(Box::new(backup)),
            "the annotation asks for it",
        );
        return;
    };
    step.answer(ANNOTATION_BACKUP, name, event);
}

/// The refusal for a name that an ended backup has. The request is for the current data.
fn name_taken(name: &str, there: &DynomiteBackup) -> String {
    let made = there.metadata.creation_timestamp.as_ref();
    let made = made.map_or_else(String::new, |at| format!(" of {}", at.0));
    format!(
        "DynomiteBackup {name}{made} is there already, with nothing that was written since: choose \
         another name"
    )
}

/// Handles a REST call for a backup. A call without a name joins the running backup of an earlier call:
/// scripts for Dynomite-manager call every node of a ring in turn.
pub(crate) fn on_call(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    call: &Call,
    name: Option<&str>,
) -> Reply {
    let there = |name: &str| Reply::There {
        object: "DynomiteBackup",
        name: name.to_owned(),
    };
    let by_call = |(_, backup): &(&String, &DynomiteBackup)| rest_calls::is_of(*backup, call);
    if let Some((name, _)) = observed.backups.iter().find(by_call) {
        return there(name);
    }
    if let Some(restore) = crate::restore::in_the_way(cluster, observed) {
        return Reply::Refused(format!(
            "DynomiteRestore {restore} is under way: call again when it has ended"
        ));
    }
    if ring.served_since.is_none() {
        let why = "the ring has not served yet: there is nothing to back up";
        return Reply::Refused(why.to_owned());
    }
    let chosen = match name {
        Some(name) if !is_name(name) => {
            return Reply::Refused(format!("{name:?} cannot be a name: take {NAME_RULE}"));
        }
        Some(name) => match observed.backups.get(name) {
            Some(backup) if is_taken(backup) => return there(name),
            Some(backup) => return Reply::Refused(name_taken(name, backup)),
            None => name.to_owned(),
        },
        None => {
            let of_call = |it: &DynomiteBackup| it.annotations().contains_key(ANNOTATION_CALL);
            let mut all = observed.backups.iter();
            if let Some((name, _)) = all.find(|(_, b)| is_taken(b) && of_call(b)) {
                return there(name);
            }
            cluster.rest_backup(call.at)
        }
    };
    let mut backup = new_backup(cluster, &chosen);
    rest_calls::mark(&mut backup, call);
    Reply::Make(Action::MakeBackup(Box::new(backup)))
}

/// Kubernetes' rule for names: each part between dots begins and ends with a letter or a digit.
fn is_name(text: &str) -> bool {
    let fine = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_part = |part: &str| {
        part.starts_with(fine) && part.ends_with(fine) && part.chars().all(|c| fine(c) || c == '-')
    };
    text.len() <= NAME_MAX && text.split('.').all(is_part)
}

pub(super) fn new_backup(cluster: &Cluster, name: &str) -> DynomiteBackup {
    let spec = DynomiteBackupSpec {
        cluster: cluster.id.name.clone(),
        ..DynomiteBackupSpec::default()
    };
    let mut backup = DynomiteBackup::new(name, spec);
    backup.metadata.namespace = Some(cluster.id.namespace.clone());
    let labels = pairs([(LABEL_NAME, APP_NAME), (LABEL_INSTANCE, &cluster.id.name)]);
    backup.metadata.labels = Some(labels);
    backup.metadata.annotations = Some(no_prune::annotations());
    backup
}

/// The backup of a schedule for one time. Its name has both, so it is created once.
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

/// Like [`due`], but the cluster may have suspended all schedules.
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

/// The last handled time of a schedule. The status remembers deleted backups, and a new backup may not
/// be in the status yet.
pub(crate) fn last_handled(
    cluster: &Cluster,
    observed: &Observed,
    schedule: &BackupSchedule,
) -> Option<Timestamp> {
    let known = cluster.schedules_heeded.get(&schedule.name).copied();
    let made_for = of_schedule(observed, schedule).filter_map(|backup| {
        let text = backup.annotations().get(ANNOTATION_SCHEDULED_FOR)?;
        text.parse().ok()
    });
    let last = made_for.chain(known).max()?;
    let begun = of_schedule(observed, schedule)
        .filter_map(|backup| Some(backup.status.as_ref()?.started_at.as_ref()?.0));
    // A delayed backup also covers the times that were missed before its start.
    match begun.max().map(|begun| due(schedule, last, begun)) {
        Some(Ok(Due::Now(missed))) => Some(missed),
        _ => Some(last),
    }
}
