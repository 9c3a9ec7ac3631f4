//! Runs the phase Holding of a restore. It stops client traffic before the backup is loaded, and
//! waits until no node serves, writes or copies.

use dynomite_api::contract::{EngineState, NodePhase, NodeReport};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase};
use jiff::SignedDuration;

use super::node_data::{Data, data, proof_now};
use super::scope::concerned;
use super::token_state::{Stateful, TokenState};
use super::{Phases, RestoreView, rollback, staging, undo};
use crate::plan::{Step, wait_start};
use crate::reason;
use crate::ring::Node;

/// How long the nodes may take to stop all activity. It applies once before the backup is loaded,
/// and again before the restore becomes final.
pub(super) const HOLD_TIMEOUT: SignedDuration = SignedDuration::from_mins(3);

/// Waits until no node serves or changes data. Then records every node's proof, so that later
/// phases can recognise which nodes still have the old data.
pub(super) fn hold(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) {
    if !staging::still_staged(view, restore, status) {
        undo::forget(status);
        return status.set_phase(
            RestorePhase::Staging,
            reason::NODE_LOST,
            &lost(status),
            view.now,
        );
    }
    let active_nodes = active_nodes(view, restore, status);
    if active_nodes.is_empty() {
        if undo::awaits_archive(view, restore, status, step) {
            let message =
                "waits until the archive has the last writes, so that the restore can be undone";
            return status.set_phase(
                RestorePhase::Holding,
                reason::AWAITS_UPLOAD,
                message,
                view.now,
            );
        }
        for token in &mut status.tokens {
            // Reset the count, so that failed downloads do not use up the attempts to load the
            // backup.
            token.failures = 0;
            let loader = view.ring.node(&token.node);
            token.last_copy = loader.is_some_and(|it| rollback::has_last_copy(view.ring, it));
        }
        let nodes = concerned(view, restore, status);
        status.nodes = nodes.filter_map(proof_now).collect();
        return status.set_phase(RestorePhase::Loading, "", "", view.now);
    }
    let since = wait_start(&mut status.held_at, view.now);
    let message = format!(
        "waits until these nodes are idle: {}",
        in_words(&active_nodes)
    );
    if view.now.duration_since(since) > HOLD_TIMEOUT {
        let message = format!(
            "these nodes did not become idle: {}; the ring continues with its old data. Bring them back, and \
             create another DynomiteRestore. If a machine is gone for good, delete its pods with \
             --force first, which loses data that only their memory has",
            in_words(&active_nodes)
        );
        return status.fail(reason::NOT_AT_REST, &message, view.now);
    }
    status.set_phase(
        RestorePhase::Holding,
        reason::NOT_AT_REST,
        &message,
        view.now,
    );
}

fn lost(status: &DynomiteRestoreStatus) -> String {
    let lost = status
        .tokens
        .iter()
        .filter(|token| token.state() != TokenState::Staged);
    let names: Vec<&str> = lost.map(|token| token.node.as_str()).collect();
    format!(
        "these nodes have lost their staged data: {}",
        names.join(", ")
    )
}

/// The nodes that may still serve, write or copy, each with the reason.
pub(super) fn active_nodes<'v>(
    view: &'v RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
) -> Vec<(&'v str, String)> {
    let all = concerned(view, restore, status);
    all.filter_map(|node| Some((node.name.as_str(), activity(view, status, node)?)))
        .collect()
}

pub(super) fn in_words(active_nodes: &[(&str, String)]) -> String {
    let nodes = active_nodes
        .iter()
        .map(|(name, why)| format!("node {name} ({why})"));
    nodes.collect::<Vec<_>>().join("; ")
}

fn activity(
    view: &RestoreView<'_>,
    status: &DynomiteRestoreStatus,
    node: &Node<'_>,
) -> Option<String> {
    if node.pod.is_none() || (node.address().is_none() && node.report.is_err()) {
        // Count the node as idle: no pod is running, and the next pod starts without a proof, so it
        // cannot serve.
        return None;
    }
    let loads = status.phase == Some(RestorePhase::Loading);
    let report = match &node.report {
        // Count the node as idle, because it was idle when loading began. A terminating pod gets no
        // new instructions, and its replacement starts without a proof.
        Err(_) if loads && node.terminating() => return None,
        Err(why) => return Some(format!("it does not answer: {why}")),
        Ok(_) if node.terminating() => return Some("it is terminating".to_owned()),
        Ok(report) => *report,
    };
    if !(view.holds_desired)(node) {
        return Some("it has not received its new configuration yet".to_owned());
    }
    if node.warming_up() {
        return Some("it is warming up".to_owned());
    }
    if data(status, node) == Data::Unknown {
        return Some("it has just started, and has not checked its data yet".to_owned());
    }
    // Require standby only of a node with a proof. Without a proof, the engine cannot reach its
    // store anyway.
    let is_on_standby = report.phase == NodePhase::Held && stands_by(report);
    (node.has_proof() && !is_on_standby).then(|| match report.phase {
        NodePhase::Held => "its engine is not in standby yet".to_owned(),
        phase => format!("it is {phase:?}"),
    })
}

fn stands_by(report: &NodeReport) -> bool {
    let engine = report.engine.as_ref();
    engine.is_none_or(|engine| engine.state == EngineState::Standby)
}

pub(super) fn stays_out(
    view: &RestoreView<'_>,
    status: &DynomiteRestoreStatus,
    phase: RestorePhase,
    node: &Node<'_>,
) -> bool {
    let mut tokens = status.tokens.iter();
    let token = tokens.find(|token| token.token == node.token);
    match phase {
        RestorePhase::Holding | RestorePhase::Loading => true,
        // Keep a ring that has never served closed to clients until all replicas have copied the
        // restored data. Also keep a token closed if it has lost the restored data, until it has
        // the data again.
        RestorePhase::Leveling => {
            view.ring.served_since.is_none()
                || token.is_some_and(|t| t.state() != TokenState::Loaded)
        }
        RestorePhase::RollingBack => token.is_some_and(|token| {
            let back = rollback::reverts(view.ring, status, token)
                && token.state() != TokenState::Reverted;
            back && data(status, node) != Data::Old
        }),
        _ => false,
    }
}
