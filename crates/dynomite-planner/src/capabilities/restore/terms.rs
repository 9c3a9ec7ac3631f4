//! Computes the part of each node's configuration that a restore sets: whether the node stops
//! serving, what it loads, which proof it discards, and which donors it may copy.

use dynomite_api::contract::{
    Distrust, Hold, HoldStore, NodePhase, NodeReport, REASON_HELD, REASON_OPENING, RestoreGoal,
    RestoreOrder,
};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};

use super::hold::stays_out;
use super::node_data::{Data, data, since, written};
use super::rollback::{reverts, saves};
use super::scope::concerns;
use super::staging::skips_staging;
use super::token_state::{Stateful, TokenState};
use super::{RestoreView, chosen};
use crate::capabilities::backup::snapshot;
use crate::ring::backup_store::{self, Pinned, completed};
use crate::ring::{Node, Ring};
use crate::turns::restore_mark::uid;
use crate::turns::restores::phase;

/// The settings that a restore puts into a node's configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct Terms {
    /// Whether the restore alone decides what happens to the node's data. The operator then starts
    /// no comparison of replicas, and does not permit the node to serve its local data.
    pub(crate) decides: bool,
    pub(crate) hold: Option<Hold>,
    pub(crate) order: Option<RestoreOrder>,
    pub(crate) distrust: Option<Distrust>,
    /// The names of the allowed donors. `None` allows any node.
    pub(crate) donors: Option<Vec<String>>,
    /// Whether the data on the node's volume may still be declared complete, either by an
    /// administrator or because it is the only copy.
    pub(crate) may_accept: bool,
}

/// The settings of the active restore for a node. `None` if they are unknown, in which case the
/// node's configuration is left unchanged.
pub(crate) fn terms(view: &RestoreView<'_>, node: &Node<'_>, report: &NodeReport) -> Option<Terms> {
    let active = view
        .underway
        .restore()
        .and_then(|it| Some((it, it.status.as_ref()?)));
    let Some((restore, status)) = active.filter(|(it, status)| concerns(it, status, node)) else {
        return Some(Terms::default());
    };
    let phase = phase(restore);
    let mut terms = Terms {
        decides: (RestorePhase::Holding..=RestorePhase::RollingBack).contains(&phase),
        ..Terms::default()
    };
    let goal = goal(view.ring, status, phase, node);
    if let Some(goal) = goal {
        terms.order = Some(order(view, restore, status, node, goal)?);
    }
    if !terms.decides {
        return Some(terms);
    }
    terms.hold = stays_out(view, status, phase, node).then(|| Hold {
        why: format!(
            "DynomiteRestore {} exchanges the ring's data",
            restore.metadata.name.as_deref().unwrap_or_default()
        ),
        store: HoldStore::Running,
        ring: true,
    });
    let is_lost =
        |token: &RestoreTokenStatus| token.state() == TokenState::Lost && token.node == node.name;
    terms.may_accept = phase == RestorePhase::Leveling && status.tokens.iter().any(is_lost);
    let counts = match phase {
        RestorePhase::Leveling => Some(Data::New),
        RestorePhase::RollingBack => Some(Data::Old),
        // Allow no donors, so that no node copies data that is about to be replaced.
        _ => None,
    };
    let whole = view.ring.holders(node.token);
    let whole = whole.filter(|other| Some(data(status, other)) == counts && other.may_be_proven());
    // Skip a donor that is just returning to service. It refuses copies for a moment, and a node
    // that is refused reports Failed.
    let whole = whole.filter(|other| stays_out(view, status, phase, other) || !is_reopening(other));
    terms.donors = Some(whole.map(|other| other.name.clone()).collect());
    let distrust = |proof_since, why: &str| Distrust {
        pod_uid: node.pod_uid().to_owned(),
        proof_since,
        why: why.to_owned(),
        drops: None,
    };
    match phase {
        // Revoke the proof that was recorded before the load, not the one that the node reports
        // now. A restarted sidecar may find its old proof again later.
        RestorePhase::Leveling => {
            let why = "another node has loaded the backup that replaces it";
            terms.distrust = written(status, node).map(|since| distrust(since, why));
        }
        RestorePhase::RollingBack if data(status, node) == Data::Old => {
            let left = left_held(view.ring, node, report);
            terms.distrust = left.filter(|_| terms.hold.is_none());
        }
        RestorePhase::RollingBack if goal.is_none() => {
            let why = "the restore that brought it was given up";
            terms.distrust = since(report).map(|since| distrust(since, why));
        }
        _ => {}
    }
    Some(terms)
}

/// Whether a node is still held out of service by the operator, or is just returning to service.
fn is_reopening(node: &Node<'_>) -> bool {
    node.heard()
        .is_some_and(|report| report.phase == NodePhase::Held || report.reason == REASON_OPENING)
}

/// Revokes the proof of a node that is still held out of service while a replica serves, because
/// the node has missed writes meanwhile.
pub(crate) fn left_held(ring: &Ring<'_>, node: &Node<'_>, report: &NodeReport) -> Option<Distrust> {
    let mut others = ring.peers_of(node);
    let lacks = node.held() && report.reason == REASON_HELD && others.any(Node::ready);
    Some(Distrust {
        pod_uid: node.pod_uid().to_owned(),
        proof_since: report.proof.since.filter(|_| lacks)?,
        why: "it was held while a replica served".to_owned(),
        drops: None,
    })
}

/// What a node is told to do in this phase of a restore: download the backup, load it, or return to
/// its old data. `None` if it has nothing to do.
fn goal(
    ring: &Ring<'_>,
    status: &DynomiteRestoreStatus,
    phase: RestorePhase,
    node: &Node<'_>,
) -> Option<RestoreGoal> {
    let token = chosen(status, node)?;
    match phase {
        RestorePhase::Staging | RestorePhase::Holding => Some(RestoreGoal::Stage),
        RestorePhase::Loading => Some(RestoreGoal::Load),
        // Send no instruction once the token is loaded, so that its node needs no further access to
        // the bucket.
        RestorePhase::Leveling => {
            let done = matches!(token.state(), TokenState::Loaded | TokenState::Lost);
            (!done).then_some(RestoreGoal::Load)
        }
        RestorePhase::RollingBack => {
            let back = reverts(ring, status, token) && data(status, node) != Data::Old;
            back.then_some(RestoreGoal::Revert)
        }
        _ => None,
    }
}

fn order(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
    node: &Node<'_>,
    goal: RestoreGoal,
) -> Option<RestoreOrder> {
    let token = chosen(status, node)?;
    let pinned: Pinned = serde_json::from_str(&token.load).ok()?;
    let place = backup_store::place(view.cluster, view.observed, &status.store);
    Some(RestoreOrder {
        pod_uid: node.pod_uid().to_owned(),
        restore: uid(restore).to_owned(),
        attempt: token.attempt,
        goal,
        place: place.unwrap_or_else(|_| completed(view.cluster, &pinned.place)),
        parts: pinned.parts,
        keep: pinned.keep,
        databases: pinned.databases,
        bytes_per_second: snapshot::order_limit(view.cluster),
        save_previous: saves(view, status, token, node, goal),
        direct: skips_staging(view, token),
        remove_expiry: restore.spec.remove_expiry,
    })
}
