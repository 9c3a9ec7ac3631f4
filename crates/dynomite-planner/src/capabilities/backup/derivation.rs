//! Runs a *derived backup*: a backup for a past time, computed from an older backup and the
//! archived log. A temporary pod, the *scratch pod*, replays the log for one token after the other.
//!
//! No node of the ring takes a snapshot, so a derived backup queues only for the scratch pod. The
//! module `derivation_base` chooses what is replayed, and `completion` writes the backup's
//! manifest.

use dynomite_api::contract::{
    ArchiveOrder, BackupPlace, BucketAction, BucketAnswer, ReplayOrder, SnapshotState,
};
use dynomite_api::crd::{
    BackupCompression, BackupPhase, BackupTokenPhase, BackupTokenStatus, DynomiteBackup,
    DynomiteBackupStatus,
};
use dynomite_snapshot::task::{BucketTask, FailureOrigin, TaskOutput};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::derivation_base::Replay;
use super::limits::STALL_TIMEOUT;
use super::progress::{count, fail, set_phase, size};
use super::snapshot::{self, again, wait};
use super::{BackupView, scratch};
use crate::plan::bucket_tasks::{self, Carrier, TaskProgress};
use crate::plan::{Step, retries};
use crate::reason;
use crate::ring::backup_store::place;

/// The scratch pod is replaced after this many restarts of its sidecar. Each restart begins the
/// replay again, which looks like progress, so the stall timeout would never fire.
const RESTARTS_MAX: i32 = 3;

/// Advances the replay of the archived log for the first token that is not done.
pub(super) fn run(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &mut DynomiteBackupStatus,
    step: &mut Step,
) {
    let now = view.now;
    let is_left = |token: &BackupTokenStatus| token.phase != BackupTokenPhase::Done;
    let Some(index) = status.tokens.iter().position(is_left) else {
        return set_phase(status, BackupPhase::Writing, "", "", now);
    };
    let mut token = status.tokens[index].clone();
    if let Err((reason, message)) = advance(view, backup, status, &mut token, step) {
        wait(&mut token, reason, &message);
    }
    status.tokens[index] = token.clone();
    count(status);
    let message = if token.reason.is_empty() {
        format!(
            "replays the log up to {}: {} tokens are done, and {}B of token {} are read",
            status.time,
            status.progress,
            size(token.bytes),
            token.token
        )
    } else if token.reason == reason::SCRATCH_STARTS {
        format!("waits for the scratch store to start: {}", token.message)
    } else {
        format!("token {}: {}", token.token, token.message)
    };
    if token.phase == BackupTokenPhase::Failed {
        fail(status, &token.reason, &message, now);
    } else {
        set_phase(status, BackupPhase::Running, &token.reason, &message, now);
    }
}

/// Advances the replay of one token's archived log. An error gives the reason and message of what
/// blocks it. The module `limits` fails a backup that is blocked for too long.
fn advance(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &DynomiteBackupStatus,
    token: &mut BackupTokenStatus,
    step: &mut Step,
) -> Result<(), (&'static str, String)> {
    if let Some(message) = scratch::queued(view.observed, backup) {
        return Err((reason::QUEUED, message));
    }
    let now = view.now;
    let pod = scratch::pod_of(view.observed, backup);
    let pod = pod.filter(|it| it.metadata.uid.as_ref() == Some(&token.pod_uid));
    if token.phase == BackupTokenPhase::Running && pod.is_none_or(keeps_crashing) {
        let message =
            "the scratch pod ended during the replay: look for an eviction or a lack of memory";
        again(token, reason::NODE_LOST, message, SignedDuration::ZERO, now);
        return Ok(());
    }
    // Delete the pod, because it may still be busy with the abandoned attempt.
    let is_stuck = [reason::NODE_LOST, reason::NO_PROGRESS].contains(&token.reason.as_str());
    if let Some(pod) = pod.filter(|_| is_stuck) {
        scratch::end(pod, step);
        return Ok(());
    }
    if retries::backoff_until(token.not_before.as_ref(), now).is_some() {
        return Ok(());
    }
    let place = place(view.cluster, view.observed, &status.store)
        .map_err(|why| (why.reason(), why.message()))?;
    let pinned = Replay::of(status);
    let snapshots = pinned.iter().flat_map(|it| &it.base.snapshots);
    let largest = snapshots.map(|it| it.raw.bytes).max().unwrap_or_default();
    let scratch = scratch::ready(view, backup, largest, step)?;
    if !scratch.report.has_feature(ArchiveOrder::FEATURE) {
        token.phase = BackupTokenPhase::Failed;
        let message = "the ring's sidecar is too old to replay a log: renew the pods with the \
                       annotation dynomite.io/update-images, then try again";
        return Err((reason::SIDECAR_TOO_OLD, message.to_owned()));
    }
    scratch.hand_credentials(step, &place);
    wait(token, "", "");
    if token.phase == BackupTokenPhase::Waiting {
        // Only record the attempt in the status now. A later reconcile starts the replay, so that a
        // restarted operator knows about it.
        token.phase = BackupTokenPhase::Running;
        (token.node, token.pod_uid) = (scratch.name.to_owned(), scratch.pod_uid.to_owned());
        (token.started_at, token.not_before) = (Some(Time(now)), None);
    } else if let Some(order) = pinned.and_then(|it| order(view, status, it, token)) {
        replay(view, scratch, &place, order, token, step);
    } else {
        token.phase = BackupTokenPhase::Failed;
        let message = "status.replay cannot be read: create another DynomiteBackup";
        return Err((reason::INVALID, message.to_owned()));
    }
    Ok(())
}

fn keeps_crashing(pod: &Pod) -> bool {
    let sidecars = pod.status.iter().flat_map(|it| &it.init_container_statuses);
    sidecars
        .flatten()
        .any(|it| it.restart_count >= RESTARTS_MAX)
}

fn order(
    view: &BackupView<'_>,
    status: &DynomiteBackupStatus,
    Replay { time, base, heads }: Replay,
    token: &BackupTokenStatus,
) -> Option<ReplayOrder> {
    let spec = view.cluster.spec.backup.as_ref()?;
    let snapshot = base
        .snapshots
        .iter()
        .find(|it| it.token.0 == token.token.0)?;
    Some(ReplayOrder {
        pod_uid: token.pod_uid.clone(),
        base: scratch::part(&status.base, &base, snapshot),
        head: heads.get(&token.token.0)?.clone(),
        time,
        cluster: view.cluster.id.clone(),
        backup: status.id.clone(),
        attempt: token.attempt,
        compress: spec.compression == BackupCompression::Zstd,
        encryption_key: spec.encryption.as_ref().map(|it| it.key_id.clone()),
        bytes_per_second: snapshot::order_limit(view.cluster),
    })
}

fn replay(
    view: &BackupView<'_>,
    scratch: Carrier<'_>,
    place: &BackupPlace,
    order: ReplayOrder,
    token: &mut BackupTokenStatus,
    step: &mut Step,
) {
    let (now, backoff) = (view.now, retries::backoff(token.failures));
    if let Some(report) = &scratch.report.snapshot
        && (&report.backup, report.attempt) == (&order.backup, order.attempt)
        && report.state == SnapshotState::Running
    {
        snapshot::progress(token, report, now);
    }
    let order = Box::new(order);
    let task = BucketTask::Request(BucketAction::Replay { order });
    match bucket_tasks::order(view.observed, &[scratch], place, task, now, step) {
        TaskProgress::Done(TaskOutput::Answer(BucketAnswer::Replayed { entry })) => {
            match snapshot::checked_entry(token, entry) {
                Ok(entry) => snapshot::done(token, entry),
                Err(why) => again(token, reason::ENTRY_UNREADABLE, &why, backoff, now),
            }
        }
        TaskProgress::Done(other) => {
            let why = format!("unexpected answer from the scratch pod: {other:?}");
            again(token, reason::UNEXPECTED_ANSWER, &why, backoff, now);
        }
        // Do not count a missing reply as a failure, because the replay keeps running after a
        // request to the pod times out.
        TaskProgress::Failing(error, _) if error.origin != FailureOrigin::NoAnswer => {
            if error.is_transient() || error.is_denial() {
                again(token, &error.reason, &error.message, backoff, now);
            } else {
                token.phase = BackupTokenPhase::Failed;
                wait(token, &error.reason, &error.message);
            }
        }
        _ => limit_standstill(token, now),
    }
}

fn limit_standstill(token: &mut BackupTokenStatus, now: Timestamp) {
    let moved = token.updated_at.as_ref().or(token.started_at.as_ref());
    if moved.is_some_and(|at| now.duration_since(at.0) > STALL_TIMEOUT) {
        let why = format!(
            "the replay made no progress for {} min",
            STALL_TIMEOUT.as_mins()
        );
        again(token, reason::NO_PROGRESS, &why, SignedDuration::ZERO, now);
    }
}
