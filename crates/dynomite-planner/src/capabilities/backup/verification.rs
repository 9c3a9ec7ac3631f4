//! Verifies a completed backup. A temporary pod, the *scratch pod*, loads one token after the
//! other, and compares the result with the backup's manifest.
//!
//! ```text
//!  wanted --> Running --pod--> manifest --> token --> token .. --> Verified
//!                |  no pod for long, or not what the manifest says
//!                +--------------------------------------------> Failed(why)
//! ```
//!
//! A cluster has only one scratch pod. So one backup is verified at a time, and none while that pod
//! replays the archived log.

use std::collections::BTreeMap;

use dynomite_api::contract::{BucketAction, BucketAnswer, FAILURE_DAMAGED, FAILURE_NO_SUCH_OBJECT};
use dynomite_api::crd::{
    BackupPhase, BackupVerification, CONDITION_VERIFIED, DynomiteBackup, DynomiteBackupStatus,
    VerificationPhase, period, set_verified,
};
use dynomite_snapshot::fit::check_kind;
use dynomite_snapshot::future_times::is_ahead;
use dynomite_snapshot::manifest::{Manifest, Snapshot};
use dynomite_snapshot::sha256::Sha256;
use dynomite_snapshot::task::{BucketTask, FailureOrigin, TaskOutput};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::limits::{MISCONFIGURED, SHORT_WAIT_TIMEOUT, shortens_limit};
use super::snapshot::order_limit;
use super::{BackupView, scratch, status_of};
use crate::plan::bucket_tasks::{TaskProgress, order, read_manifest};
use crate::plan::{Action, Step, wait_start};
use crate::reason;
use crate::ring::backup_store::{NoPlace, place};
use crate::spec::Cluster;
use crate::turns::backups;

/// How long a verification waits for a missing scratch pod or a failing bucket before it fails.
const UNAVAILABLE_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);
/// How long loading one token may take. This is enough for several hundred gigabytes.
const TOKEN_LOAD_TIMEOUT: SignedDuration = SignedDuration::from_hours(8);

/// The reason and message of a failed verification.
struct Rejection(String, String);

pub(super) fn is_verified_now(backup: &DynomiteBackup) -> bool {
    let verification = verification_of(backup);
    backup.metadata.deletion_timestamp.is_none()
        && backup.spec.verify != Some(false)
        && verification.is_some_and(|it| it.phase == VerificationPhase::Running)
}

pub(crate) fn verification_of(backup: &DynomiteBackup) -> Option<&BackupVerification> {
    backup.status.as_ref()?.verification.as_ref()
}

/// The finished verification of a backup, with its end time.
pub(super) fn verified(backup: &DynomiteBackup) -> Option<(Timestamp, &BackupVerification)> {
    let verification = verification_of(backup)?;
    let at = verification.finished_at.as_ref()?;
    Some((at.0, verification))
}

fn is_completed(backup: &DynomiteBackup) -> bool {
    backup.metadata.deletion_timestamp.is_none()
        && backups::phase(backup) == Some(BackupPhase::Completed)
}

/// The next backup to verify. `all` is sorted oldest first.
fn wanted<'a>(
    cluster: &Cluster,
    all: &[&'a DynomiteBackup],
    now: Timestamp,
) -> Option<&'a DynomiteBackup> {
    let open = |backup: &DynomiteBackup| {
        let status = backup.status.as_ref();
        is_completed(backup)
            && verification_of(backup).is_none()
            && status.is_some_and(|status| status.cluster_uid == cluster.id.uid)
    };
    // An explicit `spec.verify: true` comes first. It also applies to a backup that was imported
    // from another ring.
    let asked = |backup: &&DynomiteBackup| {
        is_completed(backup)
            && verification_of(backup).is_none()
            && backup.spec.verify == Some(true)
    };
    if let Some(asked) = all.iter().copied().find(asked) {
        return Some(asked);
    }
    let rule = cluster.spec.backup.as_ref()?.verify.as_ref()?;
    let interval = rule.interval.as_deref().and_then(period);
    // For each backup store, find its newest backup and the time of its last verification.
    let mut newest: BTreeMap<&str, &'a DynomiteBackup> = BTreeMap::new();
    let mut last: BTreeMap<&str, Timestamp> = BTreeMap::new();
    let counts = |backup: &&DynomiteBackup| is_completed(backup) && !backups::is_derived(backup);
    for backup in all.iter().copied().filter(counts) {
        let store = backup.status.as_ref().map_or("", |status| &status.store);
        newest.insert(store, backup);
        if let Some((at, _)) = verified(backup).filter(|(at, _)| !is_ahead(*at, now)) {
            let slot = last.entry(store).or_insert(at);
            *slot = at.max(*slot);
        }
    }
    let due = |store: &str| {
        let (Some(interval), Some(last)) = (interval, last.get(store)) else {
            return true;
        };
        now.duration_since(*last) >= interval
    };
    newest.into_iter().find_map(|(store, backup)| {
        let fine = open(backup) && backup.spec.verify.is_none() && due(store);
        fine.then_some(backup)
    })
}

/// Advances the running verification, or begins the next.
pub(crate) fn verify(view: &BackupView<'_>, all: &[&DynomiteBackup], step: &mut Step) {
    let current = all.iter().copied().find(|backup| is_verified_now(backup));
    scratch::release(view.observed, step);
    for backup in all.iter().copied() {
        if backup.spec.verify == Some(false) && verification_of(backup).is_some() {
            let mut status = status_of(backup);
            status.verification = None;
            status.conditions.retain(|c| c.type_ != CONDITION_VERIFIED);
            write(backup, status, step);
        }
    }
    if let Some(backup) = current {
        step.poll(view.now);
        let mut status = status_of(backup);
        let Some(mut verification) = status.verification.take() else {
            return;
        };
        let before = verification.clone();
        let name = backup.metadata.name.as_deref().unwrap_or_default();
        let event = match advance_one(view, backup, &status, &mut verification, step) {
            Ok(()) => progress(&mut status, &mut verification, name, view.now),
            Err(why) => Some(fail(&mut status, &mut verification, name, why, view.now)),
        };
        if verification != before {
            status.verification = Some(verification);
            if write(backup, status, step)
                && let Some(event) = event
            {
                step.act(event, "the verification of a backup has finished");
            }
        }
    } else if let Some(backup) = wanted(view.cluster, all, view.now) {
        let mut status = status_of(backup);
        begin(&mut status, view.now);
        write(backup, status, step);
    }
}

fn begin(status: &mut DynomiteBackupStatus, now: Timestamp) {
    status.verification = Some(BackupVerification {
        phase: VerificationPhase::Running,
        reason: String::new(),
        message: String::new(),
        started_at: Time(now),
        updated_at: Time(now),
        missing_since: None,
        finished_at: None,
        tokens: Vec::new(),
        keys: 0,
    });
    let message = "a scratch store loads it";
    set_verified(&mut status.conditions, None, ("", message), now);
}

/// Plans a write of the backup's status, and returns whether it did. If this reconcile already
/// writes that status, a second write would conflict, so the next reconcile makes the change.
fn write(backup: &DynomiteBackup, status: DynomiteBackupStatus, step: &mut Step) -> bool {
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    if step.writes_backup(name) {
        return false;
    }
    step.write_backup(
        backup,
        status,
        "the verification of the backup has progressed",
    );
    true
}

/// Advances a verification by one step. The verification succeeds once all tokens are loaded.
fn advance_one(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &DynomiteBackupStatus,
    verification: &mut BackupVerification,
    step: &mut Step,
) -> Result<(), Rejection> {
    if let Some(message) = scratch::queued(view.observed, backup) {
        waits(verification, reason::QUEUED, message);
        return Ok(());
    }
    if verification.reason == reason::QUEUED {
        // Restart the timers, because the time in the queue must not count towards any timeout.
        (verification.updated_at, verification.missing_since) = (Time(view.now), None);
    }
    let place = match place(view.cluster, view.observed, &status.store) {
        Ok(place) => place,
        Err(why @ NoPlace::Credentials(_)) => {
            if shortens_limit(&verification.reason, why.reason()) {
                verification.missing_since = None;
            }
            waits(verification, why.reason(), why.message());
            return missing(verification, view.now);
        }
        Err(why) => return Err(Rejection(why.reason().to_owned(), why.message())),
    };
    let scratch = match scratch::ready(view, backup, largest(status), step) {
        Ok(scratch) => scratch,
        Err((reason, message)) => {
            waits(verification, reason, message);
            return missing(verification, view.now);
        }
    };
    verification.missing_since = None;
    if view.now.duration_since(verification.updated_at.0) > TOKEN_LOAD_TIMEOUT {
        let hours = TOKEN_LOAD_TIMEOUT.as_hours();
        let message = format!(
            "a token was not loaded within {hours} h: {}",
            verification.message
        );
        return Err(Rejection(reason::TOOK_TOO_LONG.to_owned(), message));
    }
    scratch.hand_credentials(step, &place);
    let carriers = std::slice::from_ref(&scratch);
    let mut run = |task| order(view.observed, carriers, &place, task, view.now, step);
    let manifest = match run(read_manifest(&status.directory)) {
        TaskProgress::Done(TaskOutput::Answer(BucketAnswer::Text { text })) => {
            read(text, &status.manifest_digest)?
        }
        other => return wait_or_fail(verification, other, reason::READING, "its manifest"),
    };
    check_kind(manifest.store_kind(), view.cluster.store.kind)
        .map_err(|misfit| Rejection(reason::DOES_NOT_FIT.to_owned(), misfit.to_string()))?;
    let left = |snapshot: &&Snapshot| !verification.tokens.iter().any(|t| t.0 == snapshot.token.0);
    let Some(next) = manifest.snapshots.iter().find(left) else {
        verification.phase = VerificationPhase::Verified;
        return Ok(());
    };
    // Omit the snapshot's log position, because sidecars of older releases reject that field.
    let entry = Snapshot {
        log: None,
        ..next.clone()
    };
    let load = BucketAction::Load {
        pod_uid: scratch.pod_uid.to_owned(),
        part: Box::new(scratch::part(&status.directory, &manifest, &entry)),
        bytes_per_second: order_limit(view.cluster),
    };
    let mut progress = run(BucketTask::Request(load));
    match &mut progress {
        TaskProgress::Done(TaskOutput::Answer(BucketAnswer::Loaded { keys })) => {
            verification.tokens.push(dynomite_api::Token(next.token.0));
            verification.tokens.sort_unstable();
            verification.keys = verification.keys.saturating_add(*keys);
            verification.updated_at = Time(view.now);
            waits(verification, "", String::new());
            return Ok(());
        }
        // Do not count a missing reply as a failure, because the load keeps running after a request
        // to the pod times out. Only `TOKEN_LOAD_TIMEOUT` limits the load.
        TaskProgress::Failing(error, lasted) if error.origin == FailureOrigin::NoAnswer => {
            *lasted = SignedDuration::ZERO;
        }
        // Do not report an encrypted snapshot as damaged, because decryption fails in the same way
        // for a wrong key.
        TaskProgress::Failing(error, _)
            if error.reason == FAILURE_DAMAGED && next.encryption.is_some() =>
        {
            reason::NOT_DECRYPTED.clone_into(&mut error.reason);
        }
        _ => {}
    }
    let object = format!("token {}", next.token);
    wait_or_fail(verification, progress, reason::LOADING, &object)
}

/// Handles a request that has not read or loaded `object`: waits, or fails the verification.
/// Retries are limited, because other backups wait for the pod that runs verifications.
fn wait_or_fail(
    verification: &mut BackupVerification,
    progress: TaskProgress<'_>,
    activity: &str,
    object: &str,
) -> Result<(), Rejection> {
    let bad = |reason: &str, message| Err(Rejection(reason.to_owned(), message));
    match progress {
        TaskProgress::Running => waits(verification, activity, String::new()),
        TaskProgress::Failing(error, lasted) => {
            let limit = timeout_for(&error.reason);
            let message = format!("{object}: {}", error.message);
            if lasted > limit {
                let message = format!("gave up after {} min: {message}", limit.as_mins());
                return bad(&error.reason, message);
            } else if error.is_transient() {
                waits(verification, activity, error.message);
            } else if error.is_denial() {
                waits(verification, &error.reason, message);
            } else {
                return bad(&error.reason, message);
            }
        }
        TaskProgress::Done(TaskOutput::Answer(BucketAnswer::Missing)) => {
            return bad(FAILURE_NO_SUCH_OBJECT, format!("{object} does not exist"));
        }
        TaskProgress::Done(other) => {
            return bad(reason::UNEXPECTED_ANSWER, format!("{object}: {other:?}"));
        }
    }
    Ok(())
}

fn timeout_for(reason: &str) -> SignedDuration {
    if MISCONFIGURED.contains(&reason) {
        SHORT_WAIT_TIMEOUT
    } else {
        UNAVAILABLE_TIMEOUT
    }
}

fn read(text: &str, digest: &str) -> Result<Manifest, Rejection> {
    let found = Sha256::of(text.as_bytes()).to_string();
    if found != digest {
        let message = format!("the manifest has the SHA-256 {found}, and was written as {digest}");
        return Err(Rejection(reason::MANIFEST_CHANGED.to_owned(), message));
    }
    let read = Manifest::read(text.as_bytes());
    read.map_err(|why| Rejection(reason::MANIFEST_UNREADABLE.to_owned(), why.to_string()))
}

/// Records why the verification waits. The last message stays until a new reason or message
/// replaces it.
fn waits(verification: &mut BackupVerification, reason: &str, message: String) {
    if verification.reason != reason || !message.is_empty() {
        reason.clone_into(&mut verification.reason);
        verification.message = message;
    }
}

/// Records that the backup cannot be loaded yet, and fails the verification after the time limit.
fn missing(verification: &mut BackupVerification, now: Timestamp) -> Result<(), Rejection> {
    let since = wait_start(&mut verification.missing_since, now);
    let limit = timeout_for(&verification.reason);
    if now.duration_since(since) <= limit {
        return Ok(());
    }
    let (reason, message) = (&verification.reason, &verification.message);
    let message = format!(
        "it could not be loaded for {} min: {message}",
        limit.as_mins()
    );
    Err(Rejection(reason.clone(), message))
}

/// The uncompressed size of a backup's largest snapshot. If only the total size is known, returns
/// that.
fn largest(status: &DynomiteBackupStatus) -> u64 {
    let entries = status
        .tokens
        .iter()
        .filter_map(|token| token.entry.as_ref());
    let bytes = entries.filter_map(|entry| entry["raw"]["bytes"].as_u64());
    bytes.max().or(status.bytes).unwrap_or_default()
}

/// Completes the status of a successful verification, and returns its Event.
fn progress(
    status: &mut DynomiteBackupStatus,
    verification: &mut BackupVerification,
    name: &str,
    now: Timestamp,
) -> Option<Action> {
    if verification.phase != VerificationPhase::Verified {
        return None;
    }
    waits(verification, "", String::new());
    verification.finished_at = Some(Time(now));
    status.verified_at = Some(Time(now));
    let (tokens, keys) = (verification.tokens.len(), verification.keys);
    let compared = status.keys.map_or("", |_| ", as the manifest says");
    let message = format!("a store has loaded {tokens} tokens with {keys} keys{compared}");
    let conditions = &mut status.conditions;
    set_verified(conditions, Some(true), (reason::LOADED, &message), now);
    Some(Action::normal(
        reason::BACKUP_VERIFIED,
        format!("backup {name}: {message}"),
    ))
}

fn fail(
    status: &mut DynomiteBackupStatus,
    verification: &mut BackupVerification,
    name: &str,
    Rejection(reason, message): Rejection,
    now: Timestamp,
) -> Action {
    verification.phase = VerificationPhase::Failed;
    verification.finished_at = Some(Time(now));
    status.verified_at = None;
    let conditions = &mut status.conditions;
    set_verified(conditions, Some(false), (&reason, &message), now);
    let event = Action::warning(
        reason::BACKUP_NOT_VERIFIED,
        format!("backup {name}: {reason}: {message}"),
    );
    waits(verification, &reason, message);
    event
}
