//! Defines the timeouts for a restore that makes no progress.
//!
//! A restore *commits* when all tokens have loaded the backup. Before that, a timeout ends the
//! restore and the ring keeps its data. After the commit, and during a rollback, a restore ends
//! only when no node can serve the wrong data. Until then, a timeout only asks an administrator for
//! help.

use dynomite_api::contract::RestoreReport;
use dynomite_api::crd::{DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::RestoreView;
use super::token_state::{Stateful, TokenState};
use crate::plan::wait_start;
use crate::reason;

/// How long a restore waits for a missing Secret or key, or for a reply from the bucket or a node.
pub(super) const UNAVAILABLE_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
/// How long a download may make no progress.
const DOWNLOAD_STALL_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// How long a restore waits for nodes that are down to come back.
pub(super) const NODE_RETURN_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);
/// How long a store may save or load without visible progress. This is long because the store also
/// rewrites its files meanwhile.
const STORE_STALL_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);
/// How long a restore into a new ring waits for anything. It is long because the ring's machines
/// and volumes may not exist yet.
const NEW_RING_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);
/// Progress is written to the status in this many steps, because each update costs a write to the
/// API server.
const PROGRESS_STEPS: u128 = 20;
/// How often progress is written to the status if it has not reached the next step.
const PROGRESS_INTERVAL: SignedDuration = SignedDuration::from_mins(1);
/// The status reasons which mean that a restore waits for an administrator's decision.
const NEEDS_PERSON: [&str; 2] = [reason::DATA_LOST, reason::NO_WAY_BACK];
/// How long rejected credentials are retried, because they may be in the middle of a rotation.
pub(super) const ACCESS_DENIED_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// Returns `limit`, or [`NEW_RING_TIMEOUT`] if the ring has never served.
pub(super) fn for_ring(view: &RestoreView<'_>, limit: SignedDuration) -> SignedDuration {
    view.ring.served_since.map_or(NEW_RING_TIMEOUT, |_| limit)
}

/// Starts the timer unless it is running, and returns whether the limit has passed.
pub(super) fn has_passed(since: &mut Option<Time>, limit: SignedDuration, now: Timestamp) -> bool {
    now.duration_since(wait_start(since, now)) > limit
}

/// Records the bytes that a node has processed. Returns whether the count went down, which means
/// that the node has started over.
pub(super) fn progress(
    token: &mut RestoreTokenStatus,
    report: &RestoreReport,
    now: Timestamp,
) -> bool {
    // If the timer is not running, ignore the recorded bytes, because they belong to an earlier
    // state or attempt.
    let is_first = token.waiting_since.is_none();
    let fell_back = !is_first && report.bytes < token.bytes;
    let step =
        |bytes: u64| (u128::from(bytes) * PROGRESS_STEPS).checked_div(report.bytes_total?.into());
    let is_due = is_first
        || fell_back
        || token.bytes != report.bytes
            && has_passed(&mut token.waiting_since, PROGRESS_INTERVAL, now);
    if is_due || step(token.bytes) != step(report.bytes) || token.bytes_total != report.bytes_total
    {
        token.bytes = report.bytes;
        token.bytes_total = report.bytes_total;
        token.waiting_since = Some(Time(now));
    }
    fell_back
}

/// The message for a token that has made no progress for too long.
pub(super) fn stalled(token: &mut RestoreTokenStatus, now: Timestamp) -> Option<String> {
    let limit = match token.state() {
        TokenState::Downloading => DOWNLOAD_STALL_TIMEOUT,
        TokenState::Saving | TokenState::Loading => STORE_STALL_TIMEOUT,
        _ => UNAVAILABLE_TIMEOUT,
    };
    has_passed(&mut token.waiting_since, limit, now).then(|| {
        format!(
            "no progress for {} min in state {}",
            limit.as_mins(),
            token.state
        )
    })
}

/// Whether a restore has been copying or rolling back for so long that an administrator must step
/// in.
pub(super) fn is_overdue(status: &DynomiteRestoreStatus, now: Timestamp) -> bool {
    let cannot_fail = matches!(
        status.phase,
        Some(RestorePhase::Leveling | RestorePhase::RollingBack)
    );
    let since = status.waiting_since.as_ref();
    cannot_fail && since.is_some_and(|since| now.duration_since(since.0) > NODE_RETURN_TIMEOUT)
}

/// Advice on what to do about the nodes that an overdue restore waits for.
pub(super) fn remedy(view: &RestoreView<'_>) -> String {
    format!(
        "The restore cannot end without these nodes. Bring them back, or delete their pods (kubectl \
         delete pod NAME --namespace {}, with --force where the machine is gone), and the claim too \
         where the volume is gone. That loses the data that only these nodes have",
        view.cluster.id.namespace
    )
}

/// Whether a running restore needs an administrator to act on its message.
pub(crate) fn waits_for_person(status: &DynomiteRestoreStatus, now: Timestamp) -> bool {
    let over = status.phase.is_some_and(RestorePhase::is_final);
    !over && NEEDS_PERSON.contains(&status.reason.as_str()) || is_overdue(status, now)
}
