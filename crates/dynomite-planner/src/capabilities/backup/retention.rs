//! Runs retention after each completed backup, and deletes the `DynomiteBackup` objects whose data
//! is gone from the bucket.
//!
//! [`dynomite_snapshot::retention`] decides which backups expire, and deletes them from the bucket.
//! Of the failed scheduled backups, only the last few are kept. The archived log is also trimmed
//! once an hour.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::annotations::LABEL_SCHEDULE;
use dynomite_api::contract::{BackupPlace, BucketAction};
use dynomite_api::crd::{
    BackupPhase, DynomiteBackup, DynomiteBackupStatus, RetentionNotice, period,
};
use dynomite_snapshot::layout::{BackupId, Directory};
use dynomite_snapshot::log::LogRetention;
use dynomite_snapshot::retention::{Policy, RetentionOrder, RetentionReport};
use dynomite_snapshot::task::{BucketTask, TaskOutput};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::damaged_backups::is_doubtful;
use super::health::last_verified;
use super::verification::is_verified_now;
use super::{BackupView, archive, status_of};
use crate::observed::Seen;
use crate::plan::bucket_tasks::TaskProgress;
use crate::plan::{Action, Step};
use crate::reason;
use crate::ring::backup_store::{own_ring, place, sidecar_without, url};
use crate::spec::ObjectKind;
use crate::turns::backups::{imported_directory, is_active, is_derived};

/// How many failed scheduled backups are kept, so that you can read why they failed.
const FAILED: usize = 3;

/// How long retention is retried after a backup. It runs again after the next backup.
const RETENTION_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);

/// The newest completed backup of each backup store, if retention has not run since that backup.
/// `backups` must be sorted oldest first.
fn wanted<'a>(backups: &[&'a DynomiteBackup]) -> Vec<&'a DynomiteBackup> {
    let mut newest = BTreeMap::new();
    for backup in backups {
        let completed =
            |status: &&DynomiteBackupStatus| status.phase == Some(BackupPhase::Completed);
        // Skip imported backups and those computed from the archived log, because only a fresh
        // backup should start retention.
        if let Some(status) = backup.status.as_ref().filter(completed)
            && imported_directory(backup).is_none()
            && !is_derived(backup)
        {
            newest.insert(&status.store, (*backup, status.retention_done));
        }
    }
    let open = newest.into_values().filter(|(_, done)| !done);
    open.map(|(backup, _)| backup).collect()
}

pub(super) fn is_wanted(backups: &[&DynomiteBackup]) -> bool {
    !wanted(backups).is_empty()
}

/// Runs retention once after the newest backup of each backup store.
pub(crate) fn retain(view: &BackupView<'_>, backups: &[&DynomiteBackup], step: &mut Step) {
    for backup in wanted(backups) {
        let mut status = status_of(backup);
        let Some(since) = status.completed_at.as_ref().map(|at| at.0) else {
            continue;
        };
        forget_failed(backups, backup, step);
        advance(view, backups, &mut status, since, step);
        if !status.retention_done {
            step.poll(view.now);
        }
        if backup.status.as_ref() != Some(&status) {
            step.write_backup(backup, status, "retention has progressed for this backup");
        }
    }
    trim_log(view, backups, step);
}

/// Trims the archived log hourly, because it also expires between backups. Failures are not
/// reported here, but by the retention run after the next backup.
fn trim_log(view: &BackupView<'_>, backups: &[&DynomiteBackup], step: &mut Step) {
    let Some(store) = view.cluster.spec.backup_log_store() else {
        return;
    };
    let is_busy = is_wanted(backups) || backups.iter().any(|it| is_active(it));
    if is_busy || view.underway.restore().is_some() || view.ring.served_since.is_none() {
        return;
    }
    if let Some(newest) = backups
        .last()
        .filter(|it| archive::is_base(it) || archive::is_rehearsal(it))
    {
        forget_failed(backups, newest, step);
    }
    if let Ok(place) = place(view.cluster, view.observed, store)
        && let Some(order) = order(view, backups, &place, None, archive::hour(view))
        && let TaskProgress::Done(TaskOutput::Retained(report)) =
            view.order(&place, BucketTask::Retain(Box::new(order)), step)
    {
        for directory in &report.gone {
            forget(backups, directory, step);
        }
    }
}

fn advance(
    view: &BackupView<'_>,
    backups: &[&DynomiteBackup],
    status: &mut DynomiteBackupStatus,
    since: Timestamp,
    step: &mut Step,
) {
    let spec = view.cluster.spec.backup.as_ref();
    let rules = spec.and_then(|spec| spec.retention.as_ref());
    let policy = rules.map(|rules| Policy {
        count: rules.count,
        // If the age cannot be parsed, keep every backup.
        age: rules
            .age
            .as_deref()
            .map(|age| period(age).unwrap_or(SignedDuration::MAX)),
    });
    // Delete nothing during a restore, which may not have chosen its backup yet.
    let restoring = view.underway.restore().is_some();
    let place = place(view.cluster, view.observed, &status.store).ok();
    let progress = place.filter(|_| !restoring).and_then(|place| {
        let order = order(view, backups, &place, policy, since)?;
        Some(view.order(&place, BucketTask::Retain(Box::new(order)), step))
    });
    let mut notice = status.retention.clone();
    if let Seen::Unknown(why) = &view.observed.being_restored {
        notice = Some(unfinished(why));
    }
    match progress {
        Some(TaskProgress::Done(TaskOutput::Retained(report))) => {
            conclude(report, backups, step);
            notice = kept_by_bucket(report);
            status.retention_done = true;
        }
        Some(TaskProgress::Failing(error, _)) if !error.is_transient() => {
            notice.get_or_insert_with(|| unfinished(&error.message));
        }
        _ => {}
    }
    if !status.retention_done && view.now.duration_since(since) > RETENTION_TIMEOUT {
        status.retention_done = true;
        let why = "the store could not be read, or a restore ran, for an hour";
        notice = notice.or(policy.map(|_| unfinished(why)));
    }
    if let Some(new) = notice.as_ref().filter(|_| notice != status.retention) {
        let message = format!("store {}: {}: {}", status.store, new.reason, new.message);
        let event = Action::warning(reason::RETENTION_INCOMPLETE, message);
        step.act(event, "retention did not free all space");
    }
    status.retention = notice;
}

/// Builds the task that deletes expired backups from the bucket. It includes every fact from
/// Kubernetes that protects a backup from deletion. If one of these facts changes, the task starts
/// over.
fn order(
    view: &BackupView<'_>,
    backups: &[&DynomiteBackup],
    place: &BackupPlace,
    policy: Option<Policy>,
    since: Timestamp,
) -> Option<RetentionOrder> {
    let ring = own_ring(view.cluster, place).ok()?;
    let directory = |id: &str| {
        let (place, id) = (ring.clone(), BackupId::parse(id)?);
        Some(Directory { place, id })
    };
    let select = |keep: &dyn Fn(&DynomiteBackup) -> bool| -> BTreeSet<Directory> {
        let selected = backups.iter().filter(|backup| keep(backup));
        selected
            .filter_map(|backup| directory(&backup.status.as_ref()?.id))
            .collect()
    };
    let proven = last_verified(backups).map(|backup| &backup.metadata.uid);
    let mut in_use = select(&|backup| {
        backup.spec.keep || proven == Some(&backup.metadata.uid) || is_verified_now(backup)
    });
    let under = ring.to_string();
    let restored = view.observed.being_restored.known()?.iter();
    let replayed: BTreeSet<_> = restored
        .filter_map(|text| directory(text.strip_prefix(&under)?.trim_end_matches('/')))
        .collect();
    in_use.extend(replayed.iter().cloned());
    let spec = &view.cluster.spec;
    let log = spec
        .backup_log()
        .filter(|_| spec.backup_log_store() == Some(place.store.as_str()));
    let log = match log {
        Some(log) => Some(LogRetention {
            period: period(&log.retention)?,
            replayed,
        }),
        None => None,
    };
    // Expect only the backups of this backup store in the bucket's listing. A backup in another
    // bucket is absent from the listing, but still exists. Compare the backup store's name too,
    // because the location omits the endpoint and so may be the same for two backup stores.
    let location = url(place, &under);
    let is_older = |status: &DynomiteBackupStatus| {
        status.store == place.store
            && status.location.starts_with(&location)
            && status.completed_at.as_ref().is_some_and(|at| at.0 < since)
    };
    Some(RetentionOrder {
        policy,
        log,
        now: since,
        in_use,
        running: select(&is_active),
        refuted: select(&is_doubtful),
        recorded: select(&|backup| backup.status.as_ref().is_some_and(is_older)),
        can_expire: sidecar_without(view.observed, BucketAction::FEATURE_EXPIRE).is_none(),
        ring: ring.clone(),
    })
}

fn conclude(report: &RetentionReport, backups: &[&DynomiteBackup], step: &mut Step) {
    if let Some((newest, why)) = &report.waits_for {
        let message = format!(
            "no old backups are deleted while the newest, {}, is not usable: {why}",
            newest.id
        );
        let event = Action::warning(reason::RETENTION_WAITS, message);
        step.act(event, "retention waits");
    }
    for directory in &report.gone {
        forget(backups, directory, step);
    }
}

fn unfinished(why: &str) -> RetentionNotice {
    RetentionNotice {
        reason: reason::NOT_DELETED.to_owned(),
        message: format!("old backups stay: {why}. Retention runs again after the next backup"),
    }
}

/// The notice for the status if deleting old backups has freed no space, because the bucket locks
/// objects or keeps old versions.
fn kept_by_bucket(report: &RetentionReport) -> Option<RetentionNotice> {
    let (reason, message) = match report.locked.first() {
        Some(key) => (reason::OBJECT_LOCKED, format!(
            "the bucket refuses to delete {key}: it is locked, or the credentials may not delete. Retention runs again after the next backup; set retention.age above the lock's period"
        )),
        None if report.versions_kept => (reason::VERSIONS_KEPT, "the bucket keeps deleted backups as old versions, so no space was freed: give it a lifecycle rule that expires noncurrent versions".to_owned()),
        None => return None,
    };
    Some(RetentionNotice {
        reason: reason.to_owned(),
        message,
    })
}

/// Deletes the `DynomiteBackup` of a backup that is gone from the bucket.
fn forget(backups: &[&DynomiteBackup], directory: &Directory, step: &mut Step) {
    let text = directory.to_string();
    let is = |backup: &&&DynomiteBackup| {
        let status = backup.status.as_ref();
        let leaving = backup.metadata.deletion_timestamp.is_some();
        !leaving && status.is_some_and(|status| status.directory == text)
    };
    if let Some(backup) = backups.iter().find(is) {
        remove_object(backup, "retention deletes the backup's data", step);
    }
}

fn remove_object(backup: &DynomiteBackup, why: &'static str, step: &mut Step) {
    let meta = &backup.metadata;
    let delete = Action::Delete {
        kind: ObjectKind::DynomiteBackup,
        name: meta.name.clone().unwrap_or_default(),
        uid: meta.uid.clone().unwrap_or_default(),
        resource_version: None,
    };
    step.act_once(delete, why);
}

/// Deletes failed scheduled backups that are older than `newer`, except the last few. They have no
/// objects in the bucket, so the retention task never finds them.
fn forget_failed(backups: &[&DynomiteBackup], newer: &DynomiteBackup, step: &mut Step) {
    let before = backups
        .iter()
        .take_while(|backup| backup.metadata.uid != newer.metadata.uid);
    let failed: Vec<_> = before.filter(|backup| has_failed(backup)).collect();
    let surplus = failed.len().saturating_sub(FAILED);
    for backup in &failed[..surplus] {
        remove_object(backup, "newer scheduled backups have ended since", step);
    }
}

/// Whether this is a backup that the operator created by itself, and that has failed and is cleaned
/// up. The operator creates backups for schedules and for point-in-time recovery.
fn has_failed(backup: &DynomiteBackup) -> bool {
    let scheduled = backup.labels().contains_key(LABEL_SCHEDULE)
        || archive::is_base(backup)
        || archive::is_rehearsal(backup);
    let status = backup.status.as_ref();
    let failed = status.is_some_and(|of| of.phase == Some(BackupPhase::Failed) && !of.cleaning);
    scheduled && failed && !backup.spec.keep && backup.metadata.deletion_timestamp.is_none()
}
