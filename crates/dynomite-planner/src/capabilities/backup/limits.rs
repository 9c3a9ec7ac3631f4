//! Enforces a backup's timeouts, and limits how many tokens are backed up at once. A backup that is
//! blocked for too long fails, so that the next backup can run.

use dynomite_api::Token;
use dynomite_api::contract::BackupPlace;
use dynomite_api::crd::{
    BackupPhase, BackupTokenPhase, BackupTokenStatus, DynomiteBackup, DynomiteBackupStatus,
};
use jiff::{SignedDuration, Timestamp};

use super::completion::MANIFEST_TIMEOUT;
use super::progress::fail;
use super::{BackupView, Busy, snapshot};
use crate::plan::bucket_tasks::Carrier;
use crate::plan::{Step, retries, wait_start};
use crate::reason;
use crate::ring::Node;
use crate::turns::backups::{imported_directory, is_taken};

/// How long a backup waits for a missing backup store, Secret or encryption key, and how long a
/// blocked backup may delay a restore.
pub(super) const SHORT_WAIT_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
/// How long a backup waits for anything else.
const LONG_WAIT_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);

/// Reasons for waiting that only a change to the spec or to a Secret can fix.
pub(super) const MISCONFIGURED: [&str; 6] = [
    "CredentialsMissing",
    reason::CREDENTIALS_UNKNOWN,
    "EncryptionKeyMissing",
    reason::NO_STORES,
    reason::NO_SUCH_STORE,
    reason::UNNAMEABLE,
];
/// Reasons for waiting that also occur in a healthy ring, while it does other work.
const BUSY: [&str; 4] = [
    reason::NEVER_SERVED,
    reason::RING_MOVING,
    "StoreBusy",
    reason::WARM_UP_FIRST,
];
/// How long a node may go without reporting its snapshot before the next attempt begins.
pub(super) const SNAPSHOT_REPORT_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);
/// How long a node may take to begin its snapshot. Then the next node is tried.
pub(super) const SNAPSHOT_START_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// How long a backup waits for any replica of a token to become able to take the snapshot.
pub(super) const NO_NODE_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);
/// How long a snapshot waits for warm-ups and restarts of nodes. Then it begins anyway, because
/// they may be stuck.
const YIELD_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);
/// How long a running snapshot may go without reading a byte. This is long because a large store
/// takes long to save its file first.
pub(super) const STALL_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);

/// Records since when a backup is blocked, and fails the backup after its timeout.
pub(crate) fn enforce(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &mut DynomiteBackupStatus,
) {
    let limited = |(reason, message): (String, String)| {
        Some((limit(view, backup, status, &reason)?, reason, message))
    };
    let Some((limit, reason, message)) = obstacle(status).and_then(limited) else {
        status.waiting_since = None;
        return;
    };
    let before = backup.status.as_ref().and_then(obstacle);
    if before.is_some_and(|(before, _)| shortens_limit(&before, &reason)) {
        status.waiting_since = None;
    }
    let since = wait_start(&mut status.waiting_since, view.now);
    // Do not fail the backup while the message is empty. That means that the first request to the
    // bucket is still running, and it may succeed.
    if view.now.duration_since(since) > limit && !message.is_empty() {
        let minutes = limit.as_mins();
        let message = format!(
            "gave up after {minutes} min: {message}. Correct this, then create another DynomiteBackup"
        );
        fail(status, &reason, &message, view.now);
    }
}

/// Whether the reason for waiting has changed from one with a long timeout to one with the short
/// timeout. The timer must then restart. Otherwise, after a long wait for something else, one
/// failed read of a Secret would fail the backup at once.
pub(super) fn shortens_limit(before: &str, now: &str) -> bool {
    MISCONFIGURED.contains(&now) && !MISCONFIGURED.contains(&before)
}

/// The reason and message of what blocks a backup. Waiting in a queue does not count, because the
/// work ahead has its own timeouts.
fn obstacle(status: &DynomiteBackupStatus) -> Option<(String, String)> {
    let uploads = |token: &BackupTokenStatus| {
        token.phase == BackupTokenPhase::Running && token.reason.is_empty()
    };
    if status.phase?.is_final() || status.tokens.iter().any(uploads) {
        return None;
    }
    let blocks = |reason: &str| !matches!(reason, "" | reason::QUEUED | reason::RESTORE_RUNS);
    if blocks(&status.reason) {
        return Some((status.reason.clone(), status.message.clone()));
    }
    let blocked = status.tokens.iter().find(|token| blocks(&token.reason))?;
    Some((blocked.reason.clone(), snapshot::given_up(blocked)))
}

fn limit(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &DynomiteBackupStatus,
    reason: &str,
) -> Option<SignedDuration> {
    if imported_directory(backup).is_some() || BUSY.contains(&reason) {
        return Some(LONG_WAIT_TIMEOUT);
    }
    if view.underway.restore_waits_with(reason::BACKUP_RUNS) && is_taken(backup) {
        return Some(SHORT_WAIT_TIMEOUT);
    }
    if status.phase == Some(BackupPhase::Writing) {
        // Apply no timeout here while a node is trying to write the backup's manifest. `finish`
        // times the failed writes instead, so a restarted operator tries again before it fails the
        // backup.
        let mut nodes = view.ring.nodes.iter();
        let is_tried = reason == reason::MANIFEST_WAITS && nodes.any(Node::answers);
        return (!is_tried).then_some(MANIFEST_TIMEOUT);
    }
    Some(if MISCONFIGURED.contains(&reason) {
        SHORT_WAIT_TIMEOUT
    } else {
        LONG_WAIT_TIMEOUT
    })
}

/// Why a token's snapshot should wait for a warm-up or a node's restart, as reason and message. The
/// snapshot waits for at most [`YIELD_TIMEOUT`].
pub(super) fn yields_to(
    view: &BackupView<'_>,
    token: Token,
    since: Timestamp,
) -> Option<(&'static str, String)> {
    if view.now.duration_since(since) > YIELD_TIMEOUT {
        return None;
    }
    if view.moving {
        let message =
            "a node of the ring is being taken out of service: the snapshot begins afterwards";
        return Some((reason::RING_MOVING, message.to_owned()));
    }
    let name = &view.ring.replicas(token).find(|it| it.warming_up())?.name;
    let message = format!("node {name} is warming up: the snapshot begins afterwards");
    Some((reason::WARM_UP_FIRST, message))
}

/// Chooses a node for each token that still needs a snapshot, as far as `spec.backup.parallelism`
/// allows.
pub(super) fn assign(
    view: &BackupView<'_>,
    status: &mut DynomiteBackupStatus,
    busy: &mut Busy,
    step: &mut Step,
    place: &BackupPlace,
) {
    let spec = view.cluster.spec.backup.as_ref();
    let limit = spec.map_or(1, |spec| spec.parallelism as usize);
    let running = |token: &&BackupTokenStatus| token.phase == BackupTokenPhase::Running;
    for token in status.tokens.iter().filter(running) {
        busy.nodes += 1;
        busy.tokens.insert(token.token);
        if let Some(carrier) = view.ring.node(&token.node).and_then(Carrier::of) {
            carrier.hand_credentials(step, place);
        }
    }
    for token in &mut status.tokens {
        if token.phase != BackupTokenPhase::Waiting {
            continue;
        }
        if let Some(at) = retries::backoff_until(token.not_before.as_ref(), view.now) {
            step.wake(at);
            continue;
        }
        if busy.tokens.contains(&token.token) || busy.nodes >= limit {
            snapshot::wait(token, reason::QUEUED, "it waits for its turn");
            token.unheard_since = None;
            continue;
        }
        if snapshot::choose(view, token) {
            busy.nodes += 1;
            busy.tokens.insert(token.token);
        }
    }
}
