//! Decides whether a node saves its data before it loads a backup, and returns to it in a roll-back.

use dynomite_api::contract::{FINDING_FILES_SPOILT, RestoreGoal};
use dynomite_api::crd::{DynomiteRestoreStatus, RestoreTokenStatus};

use super::RestoreView;
use crate::ring::{Node, Ring};

/// Whether a node saves its data before it loads. A staging node gets the forecast, so that it can
/// check for room.
pub(super) fn saves(
    view: &RestoreView<'_>,
    status: &DynomiteRestoreStatus,
    token: &RestoreTokenStatus,
    node: &Node<'_>,
    goal: RestoreGoal,
) -> bool {
    let served = view.ring.served_since.is_some();
    if goal != RestoreGoal::Stage {
        return served && reverts(view.ring, status, token);
    }
    let mut others = view
        .ring
        .holders(node.token)
        .filter(|other| other.name != node.name);
    served && node.may_be_proven() && !others.any(Node::may_be_proven)
        || has_last_copy(view.ring, node)
}

/// Whether the node of a token rolls back to its saved data, because no replica had the data when the
/// restore began.
pub(super) fn reverts(
    ring: &Ring<'_>,
    status: &DynomiteRestoreStatus,
    token: &RestoreTokenStatus,
) -> bool {
    let had = |name: &str| status.nodes.iter().any(|known| known.node == name);
    let others = ring.holders(token.token);
    let kept_elsewhere = others
        .filter(|node| node.name != token.node)
        .any(|node| had(&node.name));
    (had(&token.node) || token.last_copy) && !kept_elsewhere
}

/// How many keys a node may have. While its store is down or loads, its files may hold any number.
pub(super) fn most_keys(node: &Node<'_>) -> u64 {
    let is_counted = node.store().is_some_and(|store| !store.loading);
    // Files that no store can load are moved aside instead.
    let has_files = node.heard().is_none_or(|report| {
        report.proof.before
            && report
                .findings
                .iter()
                .all(|it| it.reason != FINDING_FILES_SPOILT)
    });
    if has_files && !is_counted {
        u64::MAX
    } else {
        node.keys()
    }
}

/// Whether a node without a proof may have keys of its token, and no other node is known to have any.
pub(super) fn has_last_copy(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    // Keys that the node has never served may be half of a copy.
    let has_served = |node: &Node<'_>| node.report.as_ref().is_ok_and(|report| report.proof.before);
    let has_copy =
        |other: &Node<'_>| other.name != node.name && other.keys() > 0 && has_served(other);
    ring.served_since.is_some()
        && most_keys(node) > 0
        && !ring
            .holders(node.token)
            .any(|other| other.may_be_proven() || has_copy(other))
}
