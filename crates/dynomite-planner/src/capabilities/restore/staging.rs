//! Runs the phase Staging of a restore. One node of each token *stages* the backup: it downloads
//! and verifies the backup while the ring still serves. This module chooses that node, tracks its
//! reports, and retries.

use dynomite_api::contract::{RestoreReport, RestoreState};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::limits::{self, progress};
use super::rollback::most_keys;
use super::token_state::{Stateful, TokenState, all_are};
use super::{Phases, RestoreView, databases};
use crate::plan::retries::{self, FAILURES_MAX};
use crate::reason;
use crate::ring::{Node, backup_store};
use crate::turns::restore_mark::uid;

/// Advances the downloads. When all tokens are staged, the restore enters the phase Holding.
pub(super) fn stage(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
) {
    let id = uid(restore).to_owned();
    let mut reason = "";
    for token in &mut status.tokens {
        if retries::backoff_until(token.not_before.as_ref(), view.now).is_some() {
            continue;
        }
        token.not_before = None;
        if !token.pod_uid.is_empty() && loader(view, token).is_none() {
            // Count the lost pod as a failure. The download itself may have got the pod evicted,
            // and unlimited retries would then evict one replica after the other.
            token.failures += 1;
            let message = "the node lost its pod or its data while it staged the backup: look for \
                           an eviction or a lack of memory";
            again(token, reason::NODE_LOST, message, view.now);
            continue;
        }
        match keep_or_choose(view, token) {
            Loader::Answers if databases::are_ignored(view, token) => {
                token.failures += FAILURES_MAX;
                let message = "its sidecar is too old for databases 1 to 15: renew the ring's pods, \
                               then restore again";
                again(token, reason::SIDECAR_TOO_OLD, message, view.now);
            }
            Loader::Answers => {
                let report = report_of(view, &id, token);
                staged(token, report, restore.spec.remove_expiry, view.now);
                limit_staging(view, &status.store, token, report);
            }
            Loader::Silent => limit_staging(view, &status.store, token, None),
            Loader::New => token.waiting_since = None,
            Loader::None => {
                reason = reason::NO_NODE;
                let limit = limits::for_ring(view, limits::NODE_RETURN_TIMEOUT);
                if limits::has_passed(&mut token.waiting_since, limit, view.now) {
                    let message = format!(
                        "gave up after {} min: token {} {}. Bring these nodes back, \
                         then create another DynomiteRestore",
                        limit.as_mins(),
                        token.token,
                        token.message
                    );
                    return status.fail(reason, &message, view.now);
                }
            }
        }
    }
    let hopeless = |token: &&RestoreTokenStatus| token.failures >= FAILURES_MAX;
    if let Some(token) = status.tokens.iter().find(hopeless) {
        let message = about(token, &token.message);
        return status.fail(reason::NOT_STAGED, &message, view.now);
    }
    if all_are(status, TokenState::Staged) {
        status.held_at = Some(Time(view.now));
        status.keys = status.tokens.iter().map(|token| token.keys).sum();
        return status.set_phase(RestorePhase::Holding, "", "", view.now);
    }
    let message = token_messages(status);
    status.set_phase(RestorePhase::Staging, reason, &message, view.now);
}

/// Ends a download attempt that makes no progress.
fn limit_staging(
    view: &RestoreView<'_>,
    store: &str,
    token: &mut RestoreTokenStatus,
    report: Option<&RestoreReport>,
) {
    if token.state() == TokenState::Staged || token.not_before.is_some() {
        return;
    }
    let Some(stalled) = limits::stalled(token, view.now) else {
        return;
    };
    let (reason, why, failures) = match report.map(|report| &report.state) {
        // The node is missing credentials or a key. Fail at once, because the next node would miss
        // them too.
        Some(RestoreState::Waiting { reason, message }) => {
            let closed = backup_store::place(view.cluster, view.observed, store).err();
            let why = closed.map_or_else(|| message.clone(), |why| why.message());
            (reason.as_str(), why, FAILURES_MAX)
        }
        Some(_) => (
            reason::NO_PROGRESS,
            format!("store {store} sends no data"),
            1,
        ),
        None => (
            reason::NODE_SILENT,
            "the node reports nothing of the restore".to_owned(),
            1,
        ),
    };
    token.failures += failures;
    again(token, reason, &format!("{stalled}: {why}"), view.now);
}

/// Prefixes `message` with the token and its node.
pub(super) fn about(token: &RestoreTokenStatus, message: &str) -> String {
    format!("token {} on node {}: {message}", token.token, token.node)
}

/// The messages of the tokens, with equal messages merged.
pub(super) fn token_messages(status: &DynomiteRestoreStatus) -> String {
    let mut all: Vec<(&str, Vec<String>)> = Vec::new();
    for token in status.tokens.iter().filter(|t| !t.message.is_empty()) {
        let number = token.token.to_string();
        match all.iter_mut().find(|(said, _)| *said == token.message) {
            Some((_, of)) => of.push(number),
            None => all.push((&token.message, vec![number])),
        }
    }
    let all = all.into_iter();
    let all: Vec<String> = all
        .map(|(said, of)| format!("token {}: {said}", of.join(", ")))
        .collect();
    all.join("; ")
}

/// The state of the node that is to load the backup for a token.
enum Loader {
    Answers,
    /// The node is unreachable at the moment.
    Silent,
    New,
    /// No node is suitable.
    None,
}

/// The node that was chosen to load the backup for a token, if it is still suitable.
fn loader<'a>(view: &RestoreView<'a>, token: &RestoreTokenStatus) -> Option<&'a Node<'a>> {
    view.chosen_node(token).filter(|node| suits(view, node))
}

/// Counts a download that starts over as a failure. Each new start resets the timeout, so only this
/// count stops the retries if a sidecar crashes during every download.
pub(super) fn started_over(token: &mut RestoreTokenStatus) {
    token.failures += 1;
    "the download started over: look for restarts of the node's sidecar"
        .clone_into(&mut token.message);
}

/// Keeps the node that was chosen for a token, or chooses a new one.
fn keep_or_choose(view: &RestoreView<'_>, token: &mut RestoreTokenStatus) -> Loader {
    if let Some(node) = loader(view, token) {
        return match node.report {
            Ok(_) => Loader::Answers,
            Err(_) => Loader::Silent,
        };
    }
    let mut candidates: Vec<&Node<'_>> = view.ring.replicas(token.token).collect();
    candidates.retain(|node| suits(view, node) && node.report.is_ok());
    let lost = |node: &&Node<'_>| !node.may_be_proven();
    if view.ring.served_since.is_some() && candidates.iter().all(lost) {
        // No node has a proof. Prefer nodes with fewer keys, and leave out the node with the most:
        // if the load fails, an administrator can still accept that node's data.
        candidates.sort_by_key(|node| most_keys(node));
        candidates.truncate(candidates.len().saturating_sub(1).max(1));
    }
    let next = retries::candidate(&candidates, token.failures);
    token.enter(TokenState::Waiting);
    if let Some(node) = next {
        (token.node, token.pod_uid) = (node.name.clone(), node.pod_uid().to_owned());
        token.message.clear();
        Loader::New
    } else {
        let of_token = view.ring.replicas(token.token);
        let lacks = of_token.map(|node| format!("{} ({})", node.name, node.lacks()));
        token.message = format!(
            "waits for a node that has its data, or for all to say that it is lost: {}",
            lacks.collect::<Vec<_>>().join(", ")
        );
        Loader::None
    }
}

/// The report of the node that loads a token's backup, if the report is about this restore and
/// attempt.
pub(super) fn report_of<'a>(
    view: &'a RestoreView<'_>,
    restore: &str,
    token: &RestoreTokenStatus,
) -> Option<&'a RestoreReport> {
    let report = view.chosen_node(token)?.heard()?.restore.as_ref();
    report.filter(|report| report.restore == restore && report.attempt == token.attempt)
}

/// Whether a node may load the backup. Either its data is proven, so that a rollback is possible,
/// or the token has no data to lose. An unreachable node still counts, because it was suitable when
/// it was chosen.
fn suits(view: &RestoreView<'_>, node: &Node<'_>) -> bool {
    !node.terminating()
        && (view.ring.served_since.is_none() || node.may_be_proven() || (view.is_lost)(node.token))
}

fn staged(
    token: &mut RestoreTokenStatus,
    report: Option<&RestoreReport>,
    remove_expiry: bool,
    now: Timestamp,
) {
    let waits = |token: &mut RestoreTokenStatus| {
        if token.state() != TokenState::Waiting {
            started_over(token);
        }
        token.enter(TokenState::Waiting);
    };
    let Some(report) = report else {
        return waits(token);
    };
    match &report.state {
        RestoreState::Waiting { message, .. } => {
            waits(token);
            token.message.clone_from(message);
        }
        RestoreState::Downloading => {
            let was_staged = token.state() == TokenState::Staged;
            token.enter(TokenState::Downloading);
            token.message.clear();
            if progress(token, report, now) || was_staged {
                started_over(token);
            }
        }
        RestoreState::Staged { expiring: 1.., .. } if remove_expiry => {
            token.failures += FAILURES_MAX;
            let message = "its sidecar is too old for removeExpiry: renew the ring's pods, or \
                           restore without removeExpiry";
            again(token, reason::SIDECAR_TOO_OLD, message, now);
        }
        RestoreState::Staged {
            keys, elsewhere, ..
        } => {
            token.enter(TokenState::Staged);
            token.expired_keys = report.expired;
            token.reason.clear();
            token.keys = Some(*keys);
            token.message = databases::unreachable_note(token, *elsewhere);
        }
        RestoreState::Failed {
            reason,
            message,
            retry,
            ..
        } => {
            token.failures += if *retry { 1 } else { FAILURES_MAX };
            again(token, reason, message, now);
        }
        // These states cannot occur, because the node was only told to download the backup.
        RestoreState::Saving
        | RestoreState::Loading
        | RestoreState::Loaded { .. }
        | RestoreState::Reverted => {}
    }
}

fn again(token: &mut RestoreTokenStatus, reason: &str, message: &str, now: Timestamp) {
    token.attempt += 1;
    token.waiting_since = None;
    reason.clone_into(&mut token.reason);
    token.enter(TokenState::Waiting);
    message.clone_into(&mut token.message);
    // Clear the pod UID, so that no pod is told to download during the backoff. The status keeps
    // the name of the failed node.
    token.pod_uid.clear();
    token.not_before = Some(retries::end_of_backoff(
        token.failures.saturating_sub(1),
        now,
    ));
}

/// Whether every node that is to load the backup still has its download.
pub(super) fn still_staged(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
) -> bool {
    let id = uid(restore);
    let mut all = true;
    for token in &mut status.tokens {
        let mut nodes = view.ring.nodes.iter();
        let node = nodes.find(|n| n.name == token.node && n.pod_uid() == token.pod_uid);
        let Some(node) = node.filter(|node| !node.terminating()) else {
            token.enter(TokenState::Waiting);
            all = false;
            continue;
        };
        // Assume that an unreachable node still has its download. The phase Holding waits for that
        // node anyway, because it is not known to be idle.
        let Ok(report) = &node.report else { continue };
        let report = report.restore.as_ref();
        let staged = report.is_some_and(|report| {
            report.restore == id && matches!(report.state, RestoreState::Staged { .. })
        });
        if !staged && suits(view, node) {
            started_over(token);
        }
        if !staged || !suits(view, node) {
            token.enter(TokenState::Waiting);
            all = false;
        }
    }
    all
}

/// Whether a node loads the backup straight from the bucket, without downloading it first. That
/// happens only on the first attempt in a new ring, where a failed load destroys no data.
pub(super) fn skips_staging(view: &RestoreView<'_>, token: &RestoreTokenStatus) -> bool {
    view.ring.served_since.is_none() && token.attempt == 0
}
