//! Runs the phase Loading of a restore, in which one node of each token loads the backup. Decides
//! whether the restore commits (becomes final), waits, or rolls back.

use dynomite_api::contract::{RestoreReport, RestoreState};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::hold::{HOLD_TIMEOUT, active_nodes, in_words};
use super::limits::{self, progress};
use super::node_data::{Data, data, record_as_old};
use super::rollback::reverts;
use super::scope::concerns;
use super::staging::{about, report_of, started_over, token_messages};
use super::token_state::{Stateful, TokenState, all_are};
use super::{Phases, RestoreView, chosen, chosen_is, count};
use crate::plan::retries::{self, FAILURES_MAX};
use crate::plan::wait_start;
use crate::reason;
use crate::ring::Node;
use crate::turns::restore_mark::uid;

/// How many attempts to load a token may fail before the restore rolls back.
const LOAD_FAILURES: u32 = 3;

/// How long the node that loads may be unreachable, or have no running store.
const LOADER_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// Tracks the nodes that load the backup, one for each token. The restore commits when all tokens
/// are loaded.
pub(super) fn load(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
) {
    // Give a new ring more attempts. It may be downloading the backup only now, and no clients are
    // waiting.
    let failures = match view.ring.served_since {
        Some(_) => LOAD_FAILURES,
        None => FAILURES_MAX,
    };
    for token in &mut status.tokens {
        if let Err(why) = follow(view, uid(restore), token, failures) {
            return begin_roll_back(status, reason::NOT_LOADED, &why, view.now);
        }
    }
    count(status);
    let active_nodes = active_nodes(view, restore, status);
    let loaded = all_are(status, TokenState::Loaded);
    // Go by the node's proof to decide whether it has the new data, not by its report of the load.
    let is_new = |token: &&RestoreTokenStatus| {
        let mut nodes = view.ring.nodes.iter();
        nodes.any(|node| chosen_is(token, node) && data(status, node) == Data::New)
    };
    let unproven = status.tokens.iter().filter(|token| !is_new(token));
    let unproven: Vec<&str> = unproven.map(|token| token.node.as_str()).collect();
    if loaded && unproven.is_empty() && active_nodes.is_empty() {
        // Record the proofs of all nodes that have not loaded the backup, so that their data is
        // recognised as old.
        for node in view.ring.all() {
            if concerns(restore, status, node) && chosen(status, node).is_none() {
                record_as_old(status, node);
            }
        }
        status.loaded_at = None;
        status.committed_at = Some(Time(view.now));
        return status.set_phase(RestorePhase::Leveling, "", "", view.now);
    }
    if !loaded {
        status.loaded_at = None;
        let message = token_messages(status);
        return status.set_phase(RestorePhase::Loading, "", &message, view.now);
    }
    let (reason, missing) = if active_nodes.is_empty() {
        let proofs = format!("the proof of {}", unproven.join(", "));
        (reason::NOT_PROVEN, proofs)
    } else {
        (reason::NOT_AT_REST, in_words(&active_nodes))
    };
    let since = wait_start(&mut status.loaded_at, view.now);
    if view.now.duration_since(since) > HOLD_TIMEOUT {
        return roll_back_or_wait(view, status, (reason, &missing), &active_nodes);
    }
    let message = format!("waits for {missing}");
    status.set_phase(RestorePhase::Loading, reason, &message, view.now);
}

/// Waits for a node that cannot begin its load. Returns an error after [`LOADER_TIMEOUT`].
fn wait_for_loader(
    token: &mut RestoreTokenStatus,
    why: String,
    now: Timestamp,
) -> Result<(), String> {
    let limit = now.checked_add(LOADER_TIMEOUT).unwrap_or(Timestamp::MAX);
    let limit = token.not_before.get_or_insert(Time(limit)).0;
    token.message = why;
    if limit > now {
        return Ok(());
    }
    let (node, why) = (&token.node, &token.message);
    Err(format!("node {node} did not begin to load: {why}"))
}

/// Tracks the node that loads the backup for one token. An error says why the load has failed for
/// good.
pub(super) fn follow(
    view: &RestoreView<'_>,
    restore: &str,
    token: &mut RestoreTokenStatus,
    failures: u32,
) -> Result<(), String> {
    let Some(node) = view.chosen_node(token).filter(|node| !node.terminating()) else {
        return Err(format!(
            "the pod of node {} was deleted while it loaded",
            token.node
        ));
    };
    let report = match &node.report {
        Ok(report) => report,
        Err(why) => return wait_for_loader(token, format!("it does not answer: {why}"), view.now),
    };
    let has_store = report.store.is_some() && !node.store_is_stuck();
    let report = report_of(view, restore, token);
    let begins = report.is_some_and(|report| matches!(report.state, RestoreState::Staged { .. }));
    if begins && !has_store {
        // Wait only briefly for the store, because the ring serves no clients meanwhile.
        return wait_for_loader(token, node.lacks(), view.now);
    }
    let failed = report.is_some_and(|report| matches!(report.state, RestoreState::Failed { .. }));
    // Reset the timer only once the load is under way, so that a store that keeps crashing or
    // hanging gets no extra time.
    if !failed && !begins {
        token.not_before = None;
    }
    if let Some(report) = report {
        loading(view, token, report, failures)?;
    }
    if failed || matches!(token.state(), TokenState::Loaded | TokenState::Reverted) {
        return Ok(());
    }
    let Some(stalled) = limits::stalled(token, view.now) else {
        return Ok(());
    };
    let why = match report.map(|report| &report.state) {
        Some(RestoreState::Waiting { message, .. }) => message.clone(),
        _ => node.lacks(),
    };
    Err(about(token, &format!("{stalled}: {why}")))
}

/// Copies a node's report of its load into the status. An error says why the load has failed for
/// good.
fn loading(
    view: &RestoreView<'_>,
    token: &mut RestoreTokenStatus,
    report: &RestoreReport,
    failures: u32,
) -> Result<(), String> {
    match &report.state {
        RestoreState::Failed {
            reason,
            message,
            retry,
            ..
        } => {
            token.reason.clone_from(reason);
            token.waiting_since = None;
            let message = about(token, message);
            token.message.clone_from(&message);
            if !retry || token.failures + 1 >= failures {
                token.failures += 1;
                token.enter(TokenState::Failed);
                return Err(message);
            }
            token.enter(TokenState::Waiting);
            // A new ring backs off, because the bucket may recover. A ring that has served retries
            // at once, because its clients are locked out meanwhile.
            let due = token
                .not_before
                .get_or_insert(retries::end_of_backoff(token.failures, view.now));
            if view.ring.served_since.is_some() || due.0 <= view.now {
                (token.failures, token.attempt) = (token.failures + 1, token.attempt + 1);
                token.not_before = None;
            }
        }
        RestoreState::Loaded { keys } => {
            token.expired_keys = report.expired.or(token.expired_keys);
            token.reason.clear();
            token.enter(TokenState::Loaded);
            token.keys = Some(*keys);
            token.message.clear();
        }
        RestoreState::Reverted => {
            token.enter(TokenState::Reverted);
            token.message.clear();
        }
        RestoreState::Saving => {
            token.enter(TokenState::Saving);
            progress(token, report, view.now);
        }
        RestoreState::Loading => {
            token.enter(TokenState::Loading);
            progress(token, report, view.now);
        }
        RestoreState::Waiting { message, .. } => token.message.clone_from(message),
        RestoreState::Downloading => {
            token.enter(TokenState::Downloading);
            token.message.clear();
            if progress(token, report, view.now) {
                started_over(token);
                if token.failures >= failures {
                    return Err(about(token, &token.message));
                }
            }
        }
        RestoreState::Staged { .. } if token.state() == TokenState::Downloading => {
            token.enter(TokenState::Staged);
        }
        RestoreState::Staged { .. } => {}
    }
    Ok(())
}

/// Handles a timeout after all tokens are loaded, while some node still keeps the restore from
/// becoming final. The ring rolls back, unless a token would have no data afterwards.
fn roll_back_or_wait(
    view: &RestoreView<'_>,
    status: &mut DynomiteRestoreStatus,
    (reason, missing): (&str, &str),
    active_nodes: &[(&str, String)],
) {
    let lost = status.tokens.iter();
    let lost = lost.filter(|token| !has_way_back(view, status, token));
    let lost: Vec<String> = lost.map(|token| token.token.to_string()).collect();
    // If every node is reachable, waiting cannot bring the old data back. So roll back after the
    // timeout anyway.
    let limit = limits::for_ring(view, limits::NODE_RETURN_TIMEOUT);
    if lost.is_empty()
        || active_nodes.is_empty() && limits::has_passed(&mut status.loaded_at, limit, view.now)
    {
        let why =
            format!("all tokens were loaded, but the restore timed out waiting for {missing}");
        return begin_roll_back(status, reason, &why, view.now);
    }
    let message = format!("waits for {missing}");
    if active_nodes.is_empty() {
        let message = format!(
            "{message}, for at most {} min; set spec.abort to end the restore now",
            limit.as_mins()
        );
        return status.set_phase(RestorePhase::Loading, reason, &message, view.now);
    }
    let pods: Vec<&str> = active_nodes.iter().map(|(name, _)| *name).collect();
    let message = format!(
        "{message}. No reachable node has the old data of token {}, so the ring does not roll \
         back. Bring these nodes back, or continue without them and lose the old data: \
         kubectl delete pod {} --namespace {}",
        lost.join(", "),
        pods.join(" "),
        view.cluster.id.namespace
    );
    status.set_phase(
        RestorePhase::Loading,
        reason::NO_WAY_BACK,
        &message,
        view.now,
    );
}

/// Whether the old data of a token is still available: on a reachable node, or in the copy that the
/// loading node saved first.
fn has_way_back(
    view: &RestoreView<'_>,
    status: &DynomiteRestoreStatus,
    token: &RestoreTokenStatus,
) -> bool {
    let kept =
        |node: &Node<'_>| node.answers() && node.may_be_proven() && data(status, node) == Data::Old;
    view.ring.holders(token.token).any(kept) || reverts(view.ring, status, token)
}

pub(super) fn begin_roll_back(
    status: &mut DynomiteRestoreStatus,
    reason: &str,
    why: &str,
    now: Timestamp,
) {
    for token in &mut status.tokens {
        // Start a new attempt, so that reports of the load are not mistaken for reports of the
        // rollback.
        token.attempt += 1;
        token.not_before = None;
        token.enter(TokenState::Waiting);
    }
    status.loaded_at = None;
    count(status);
    status.set_phase(RestorePhase::RollingBack, reason, why, now);
}
