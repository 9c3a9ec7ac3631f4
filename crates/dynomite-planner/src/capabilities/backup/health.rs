//! Computes the backup part of a cluster's status: the last good backup, the schedules, and the
//! condition `BackupHealthy`.

use dynomite_api::crd::{
    BackupPhase, ClusterBackupStatus, DynomiteBackup, ScheduleStatus, VerificationPhase,
};
use dynomite_snapshot::future_times::is_ahead;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::in_order;
use super::schedule::{due_of, last_handled};
use super::verification::verified;
use crate::observed::{Observed, Seen};
use crate::reason;
use crate::spec::Cluster;
use crate::spec::cron::for_status;
use crate::turns::backups::{imported_directory, is_derived, is_taken, phase};

/// How long a backup may make no progress before `BackupHealthy` reports it. Meanwhile its schedule
/// starts no other backup.
const STALL_THRESHOLD: SignedDuration = SignedDuration::from_hours(1);

/// Computes `status.backup`. `None` if the spec has no backup stores.
pub(crate) fn cluster_status(
    cluster: &Cluster,
    observed: &Observed,
    now: Timestamp,
) -> Option<ClusterBackupStatus> {
    let spec = cluster.spec.backup.as_ref()?;
    let last = in_order(observed)
        .into_iter()
        .filter(|backup| is_own(cluster, backup) && !is_derived(backup))
        .filter_map(|backup| Some((completed(backup)?, backup)))
        .filter(|(at, _)| !is_ahead(*at, now))
        .max_by_key(|(at, _)| *at);
    let proven = last_verified(&in_order(observed));
    let schedules = spec.schedules.iter().map(|schedule| {
        // Start a new schedule from now, so that it does not catch up on times before it was added.
        let last = last_handled(cluster, observed, schedule, now).unwrap_or(now);
        let (next, message) = for_status(due_of(cluster, schedule, last, now));
        ScheduleStatus {
            name: schedule.name.clone(),
            last: Time(last),
            next,
            message,
        }
    });
    Some(ClusterBackupStatus {
        last_completed: last.map_or_default(|(_, it)| it.name_any()),
        last_completed_at: last.map(|(at, _)| Time(at)),
        last_verified: proven.map_or_default(ResourceExt::name_any),
        last_verified_at: proven.and_then(|backup| backup.status.as_ref()?.verified_at.clone()),
        schedules: schedules.collect(),
        windows: Vec::new(),
        last_replayed_at: None,
    })
}

/// Whether the backup holds this ring's data. An imported backup may come from another ring.
fn is_own(cluster: &Cluster, backup: &DynomiteBackup) -> bool {
    let status = backup.status.as_ref();
    status.is_some_and(|status| status.cluster_uid == cluster.id.uid)
        || imported_directory(backup).is_none()
}

/// The time of a backup's last progress: its creation, its start, or a node's report.
fn last_progress(backup: &DynomiteBackup) -> Option<Timestamp> {
    let status = backup.status.as_ref();
    let began = status.and_then(|status| status.started_at.as_ref());
    let tokens = status.into_iter().flat_map(|status| &status.tokens);
    let news = tokens.flat_map(|token| [&token.started_at, &token.updated_at, &token.finished_at]);
    let all = news.map(Option::as_ref);
    let all = all.chain([backup.metadata.creation_timestamp.as_ref(), began]);
    all.flatten().map(|at| at.0).max()
}

/// The message for a backup that makes no progress, if there is such a backup.
fn stalled(observed: &Observed, now: Timestamp) -> Option<String> {
    let taken = in_order(observed).into_iter().filter(|b| is_taken(b));
    let mut still = taken.filter_map(|backup| Some((last_progress(backup)?, backup)));
    let (since, backup) = still.find(|(since, _)| now.duration_since(*since) > STALL_THRESHOLD)?;
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let status = backup.status.as_ref();
    let of_tokens = status.into_iter().flat_map(|status| &status.tokens);
    // Skip the messages of queued tokens, because they only wait for another token, which is the
    // real cause.
    let of_tokens = of_tokens.filter(|token| token.reason != reason::QUEUED);
    let mut said = status
        .map(|status| &status.message)
        .into_iter()
        .chain(of_tokens.map(|token| &token.message));
    let why = said.find(|why| !why.is_empty());
    let why = why.map_or("no reason is reported", String::as_str);
    Some(format!(
        "backup {name} has made no progress since {since}: {why}"
    ))
}

fn completed(backup: &DynomiteBackup) -> Option<Timestamp> {
    let status = backup.status.as_ref()?;
    let done = status.phase == Some(BackupPhase::Completed);
    done.then(|| status.completed_at.as_ref().map(|at| at.0))?
}

/// The most recently verified backup.
pub(super) fn last_verified<'a>(backups: &[&'a DynomiteBackup]) -> Option<&'a DynomiteBackup> {
    let right = backups
        .iter()
        .filter(|it| !is_derived(it))
        .filter_map(|backup| {
            let (at, verification) = verified(backup)?;
            (verification.phase == VerificationPhase::Verified).then_some((at, *backup))
        });
    let last = right.max_by_key(|(at, _)| *at);
    last.map(|(_, backup)| backup)
}

/// The status, reason and message of the condition `BackupHealthy`. `None` if the spec has no
/// backup stores.
pub(crate) fn health(
    cluster: &Cluster,
    observed: &Observed,
    now: Timestamp,
) -> Option<(Option<bool>, &'static str, String)> {
    let status = cluster_status(cluster, observed, now)?;
    // Report unusable credentials as soon as a backup store is declared, rather than when the first
    // nightly backup fails.
    let mut opened = observed.store_credentials.iter();
    let closed = opened.find_map(|(store, seen)| match seen {
        Seen::Unknown(why) => Some(format!("store {store} cannot be opened: {why}")),
        Seen::Known(_) => None,
    });
    let bad = status.schedules.into_iter().find(|s| !s.message.is_empty());
    if let Some(schedule) = bad {
        let messages: Vec<String> = std::iter::once(schedule.message).chain(closed).collect();
        return Some((Some(false), reason::SCHEDULE_INVALID, messages.join("; ")));
    }
    if let Some(message) = stalled(observed, now) {
        return Some((Some(false), reason::BACKUP_WAITS, message));
    }
    if let Some(message) = closed {
        return Some((Some(false), reason::CREDENTIALS_UNKNOWN, message));
    }
    let mut ended = in_order(observed)
        .into_iter()
        .filter(|backup| imported_directory(backup).is_none() && !is_derived(backup))
        .filter(|backup| !completed(backup).is_some_and(|at| is_ahead(at, now)))
        .filter(|backup| phase(backup).is_some_and(BackupPhase::is_final));
    if let Some(newest) = ended.next_back()
        && phase(newest) == Some(BackupPhase::Failed)
    {
        let name = newest.metadata.name.as_deref().unwrap_or_default();
        let why = newest.status.as_ref().map_or("", |status| &status.message);
        return Some((
            Some(false),
            reason::LAST_FAILED,
            format!("backup {name}: {why}"),
        ));
    }
    let found_out = in_order(observed).into_iter().filter(|it| !is_derived(it));
    let found_out = found_out.filter_map(|backup| Some((verified(backup)?, backup)));
    if let Some(((_, verification), backup)) = found_out.max_by_key(|((at, _), _)| *at)
        && verification.phase == VerificationPhase::Failed
    {
        let name = backup.metadata.name.as_deref().unwrap_or_default();
        let (reason, message) = (&verification.reason, &verification.message);
        let message = format!("backup {name} was not verified: {reason}: {message}");
        return Some((Some(false), reason::VERIFICATION_FAILED, message));
    }
    let Some(at) = status.last_completed_at else {
        let message = "no backup is completed yet".to_owned();
        return Some((None, reason::NO_BACKUP_YET, message));
    };
    let message = format!("backup {} of {}", status.last_completed, at.0);
    Some((Some(true), reason::LAST_COMPLETED, message))
}
