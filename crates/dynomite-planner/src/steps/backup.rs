//! The planner step for backups. It advances the status of each backup, deletes expired backups,
//! and has backups verified.
//!
//! `node_documents` reads these statuses and tells the nodes which snapshots to take.

use dynomite_api::annotations::{APP_NAME, LABEL_NAME};
use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteBackupStatus, missing_finished};
use dynomite_protocol::store::Ability;
use kube::ResourceExt;

use crate::capabilities::backup::completion::set_finalizer;
use crate::capabilities::backup::{self, BackupView, Busy, url_secrets};
use crate::objects::metadata;
use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::turns::{backups, restores};
use crate::wait::Notice;

pub(super) fn snapshot(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    let mut view = BackupView::of(pass);
    view.moving = pass.is_moving();
    backup::triggers(&view, &mut step);
    backup::rebuild(&view, &mut step);
    let mut busy = Busy::default();
    let all = backup::in_order(pass.observed);
    let stay = |backup: &&DynomiteBackup| backup.metadata.deletion_timestamp.is_none();
    for backup in all.iter().copied().filter(stay) {
        if !backup::is_unsettled(backup) {
            continue;
        }
        step.poll(pass.now);
        advance_one(&view, backup, &mut busy, &mut step);
    }
    backup::retain(&view, &all, &mut step);
    backup::verify(&view, &all, &mut step);
    for backup in all.iter().copied().filter(stay) {
        update_status(backup, &mut step);
        annotate(backup, &mut step);
        set_finalizer(backup, &mut step);
    }
    super::node_documents::orders(pass, &mut step);
    step
}

/// Advances the backups that a point-in-time restore builds from the archived write log. This is
/// the only part of the backup step that also runs while a restore replaces the ring's data.
pub(super) fn derivations(view: &BackupView<'_>, step: &mut Step) {
    let all = view.observed.backups.values();
    for backup in all.filter(|it| backups::is_being_derived(it)) {
        step.poll(view.now);
        advance_one(view, backup, &mut Busy::default(), step);
        set_finalizer(backup, step);
    }
    backup::release_scratch(view.observed, step);
}

/// Upgrades a backup status that an operator of an older release wrote. Adds the condition
/// `Finished` if it is missing, and removes secrets from URLs.
fn update_status(backup: &DynomiteBackup, step: &mut Step) {
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let Some(before) = backup.status.as_ref().filter(|_| !step.writes_backup(name)) else {
        return;
    };
    let mut status = before.clone();
    if let Some(finished) = missing_finished(&status.conditions) {
        status.conditions.retain(|c| c.type_ != finished.type_);
        status.conditions.push(finished);
    }
    url_secrets::clean_backup(&mut status);
    if status != *before {
        step.write_backup(backup, status, "an older operator wrote its status");
    }
}

/// Annotates a backup with its outcome. A backup that an older operator created also gets the
/// annotations that keep Argo CD from pruning it.
fn annotate(backup: &DynomiteBackup, step: &mut Step) {
    let name = backup.name_any();
    let mut annotations = backup::missing_annotations(backup).unwrap_or_default();
    let app = backup.labels().get(LABEL_NAME);
    if app.is_some_and(|app| app == APP_NAME) {
        annotations.extend(metadata::missing(&backup.metadata));
    }
    if annotations.is_empty() || step.writes_backup(&name) {
        return;
    }
    let mark = Action::AnnotateBackup {
        name,
        uid: backup.metadata.uid.clone().unwrap_or_default(),
        annotations,
    };
    step.act(mark, "it lacks annotations of the operator");
}

fn advance_one(view: &BackupView<'_>, backup: &DynomiteBackup, busy: &mut Busy, step: &mut Step) {
    let name = backup.name_any();
    let before = backup::status_of(backup);
    // If an annotation has requested this backup, do not begin until that annotation is removed. If
    // the backup finished first, the operator would refuse the request because a finished backup
    // has that name.
    let begins = matches!(before.phase, None | Some(BackupPhase::Pending));
    let asked = begins && view.cluster.backup_asked.as_ref() == Some(&name);
    if asked || backup::needs_finalizer(backup) && !backup::has_finalizer(backup) {
        return;
    }
    let mut status = if let Err(missing) = view.cluster.store.kind.require(Ability::Backups)
        && backups::is_active(backup)
    {
        let mut status = before;
        backup::fail(
            &mut status,
            reason::ABILITY_MISSING,
            &missing.to_string(),
            view.now,
        );
        status
    } else if backups::imported_directory(backup).is_some() {
        backup::import(view, backup, step)
    } else if let Some(restore) = restores::goes_before(view.underway, backup) {
        backup::queued_behind(backup, restore, view.now)
    } else if backups::is_active(backup) {
        let message = format!("DynomiteBackup {name} is under way");
        step.wait(Notice::informs(reason::BACKING_UP, message));
        backup::advance(view, backup, busy, step)
    } else {
        before
    };
    backup::enforce_limits(view, backup, &mut status);
    if status.cleaning {
        backup::clean(view, &mut status, step);
    }
    backup::settle(&mut status);
    url_secrets::clean_backup(&mut status);
    write(backup, status, step);
}

/// Writes a backup's status if it has changed, and emits an Event if the backup has begun or ended.
pub(super) fn write(backup: &DynomiteBackup, status: DynomiteBackupStatus, step: &mut Step) {
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let before = backup::status_of(backup);
    if status != before {
        let event = event_for(name, &before, &status);
        step.write_backup(backup, status, "the backup has progressed");
        if let Some(event) = event {
            step.act(event, "a backup began or ended");
        }
    }
}

fn event_for(
    name: &str,
    before: &DynomiteBackupStatus,
    status: &DynomiteBackupStatus,
) -> Option<Action> {
    let phase = status.phase.filter(|phase| before.phase != Some(*phase))?;
    let ended = || format!("backup {name}: {}", status.message);
    Some(match phase {
        BackupPhase::Running => {
            let message = format!("backup {name} begins: {}", status.location);
            Action::normal(reason::BACKUP_STARTED, message)
        }
        BackupPhase::Completed => Action::normal(reason::BACKUP_COMPLETED, ended()),
        BackupPhase::Failed => Action::warning(reason::BACKUP_FAILED, ended()),
        BackupPhase::Pending | BackupPhase::Writing => return None,
    })
}
