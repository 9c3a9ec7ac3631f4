//! Time limits of a restore that makes no progress.
//!
//! Until the commit a limit ends the restore, and the ring keeps its data. Afterwards, and on the way
//! back, a restore ends only when no node can serve the wrong data; until then it asks a person.

use dynomite_api::contract::RestoreReport;
use dynomite_api::crd::{DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::RestoreView;
use super::token_state::{Stateful, TokenState};
use crate::plan::wait_start;
use crate::reason;

/// How long a Secret, a key, the bucket or the answer of a node may be missing.
pub(super) const MISSING: SignedDuration = SignedDuration::from_mins(5);
/// How long a download may stand still.
const DOWNLOAD: SignedDuration = SignedDuration::from_mins(10);
/// How long nodes may take to come back.
pub(super) const NODES: SignedDuration = SignedDuration::from_mins(30);
/// How long a store may save or load without a new byte: it also rewrites its files in this time.
const STORE: SignedDuration = SignedDuration::from_hours(1);
/// How long a new ring waits for anything: its machines and volumes may not exist yet.
const NEW_RING: SignedDuration = SignedDuration::from_hours(1);
/// In how many steps progress is written to the status: each step costs a write.
const PROGRESS_STEPS: u128 = 20;
/// How often slower progress is written.
const PROGRESS_PAUSE: SignedDuration = SignedDuration::from_mins(1);
/// The reasons of a restore that waits for a person's decision.
const NEEDS_PERSON: [&str; 2] = [reason::DATA_LOST, reason::NO_WAY_BACK];
/// How long rejected credentials are retried. They may be about to be replaced.
pub(super) const DENIED: SignedDuration = SignedDuration::from_mins(2);

/// `limit`, or the longer limit of a ring that has never served.
pub(super) fn for_ring(view: &RestoreView<'_>, limit: SignedDuration) -> SignedDuration {
    view.ring.served_since.map_or(NEW_RING, |_| limit)
}

/// Starts the clock unless it runs, and returns whether the limit has passed.
pub(super) fn has_passed(since: &mut Option<Time>, limit: SignedDuration, now: Timestamp) -> bool {
    now.duration_since(wait_start(since, now)) > limit
}

/// Records the bytes that a node has processed. Returns whether it has fewer than before.
pub(super) fn progress(
    token: &mut RestoreTokenStatus,
    report: &RestoreReport,
    now: Timestamp,
) -> bool {
    // Without a running clock the recorded bytes belong to an earlier state or attempt.
    let is_first = token.waiting_since.is_none();
    let fell_back = !is_first && report.bytes < token.bytes;
    let step =
        |bytes: u64| (u128::from(bytes) * PROGRESS_STEPS).checked_div(report.bytes_total?.into());
    let is_due = is_first
        || fell_back
        || token.bytes != report.bytes && has_passed(&mut token.waiting_since, PROGRESS_PAUSE, now);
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
        TokenState::Downloading => DOWNLOAD,
        TokenState::Saving | TokenState::Loading => STORE,
        _ => MISSING,
    };
    has_passed(&mut token.waiting_since, limit, now).then(|| {
        format!(
            "no progress for {} min in state {}",
            limit.as_mins(),
            token.state
        )
    })
}

/// Whether a restore has copied or rolled back for so long that a person must look at it.
pub(super) fn is_overdue(status: &DynomiteRestoreStatus, now: Timestamp) -> bool {
    let cannot_fail = matches!(
        status.phase,
        Some(RestorePhase::Leveling | RestorePhase::RollingBack)
    );
    let since = status.waiting_since.as_ref();
    cannot_fail && since.is_some_and(|since| now.duration_since(since.0) > NODES)
}

/// The advice for the nodes that an overdue restore waits for.
pub(super) fn remedy(view: &RestoreView<'_>) -> String {
    format!(
        "The restore cannot end without these nodes. Bring them back, or delete their pods (kubectl \
         delete pod NAME --namespace {}, with --force where the machine is gone), and the claim too \
         where the volume is gone. That loses the data that only these nodes have",
        view.cluster.id.namespace
    )
}

/// Whether a running restore needs a person to act on its message.
pub(crate) fn waits_for_person(status: &DynomiteRestoreStatus, now: Timestamp) -> bool {
    let over = status.phase.is_some_and(RestorePhase::is_final);
    !over && NEEDS_PERSON.contains(&status.reason.as_str()) || is_overdue(status, now)
}
