//! Rolls a restore back, so that the ring returns to its old data. Also decides which nodes must
//! save their old data before they load a backup.

use dynomite_api::contract::{FINDING_FILES_SPOILT, RestoreGoal, RestoreState};
use dynomite_api::crd::{
    CONDITION_FINISHED, DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus,
};

use super::loading::follow;
use super::node_data::{Data, data, may_be_old, record_as_old};
use super::staging::report_of;
use super::token_state::{Stateful, TokenState};
use super::{Phases, RestoreView, chosen_is, count, limits};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::turns::restore_mark::uid;

/// Advances a rollback. A node that has loaded the backup either copies a replica that still has
/// the old data, or loads the old data that it saved itself.
pub(super) fn roll_back(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
) {
    let id = uid(restore).to_owned();
    let (mut open, mut lost) = (Vec::new(), Vec::new());
    for index in 0..status.tokens.len() {
        let mut token = status.tokens[index].clone();
        if reverts(view.ring, status, &token) {
            go_back(view, &id, status, &mut token);
            if token.state() == TokenState::Failed {
                lost.push(token.message.clone());
            } else if token.state() != TokenState::Reverted {
                let why = match token.message.as_str() {
                    "" => String::new(),
                    said => format!(" ({said})"),
                };
                open.push(format!(
                    "token {} is rolled back on node {}{why}",
                    token.token, token.node
                ));
            }
        } else {
            // Also wait for a node that is unreachable or has not been told to stop yet, because it
            // may still load the backup.
            let may_be_new = |node: &&Node<'_>| match data(status, node) {
                Data::New => node.token == token.token,
                Data::Unknown => chosen_is(&token, node),
                Data::Old | Data::None => {
                    chosen_is(&token, node) && node.report.is_ok() && !(view.holds_desired)(node)
                }
            };
            if let Some(node) = view.ring.nodes.iter().find(may_be_new) {
                open.push(format!(
                    "node {} has the new data, or may get it",
                    node.name
                ));
            }
            let mut holders = view.ring.holders(token.token);
            if !holders.any(|node| may_be_old(status, node)) {
                lost.push(format!(
                    "no node of token {} has kept its data",
                    token.token
                ));
            }
        }
        status.tokens[index] = token;
    }
    count(status);
    let reason = status.reason.clone();
    // Read the cause of the rollback from the conditions, because `status.message` also has the
    // progress appended.
    let mut conditions = status.conditions.iter();
    let finished = conditions.find(|condition| condition.type_ == CONDITION_FINISHED);
    let why = finished
        .map_or(&status.reason, |condition| &condition.message)
        .clone();
    if open.is_empty() {
        let (reason, message) = if status.nodes.is_empty() && view.ring.served_since.is_none() {
            let message = format!(
                "{why}; the ring had no data before and has none now: correct this, then delete the \
                 DynomiteRestore and create it again. The operator creates a bootstrap restore again"
            );
            (&*reason, message)
        } else if lost.is_empty() {
            let message = format!("the ring has the data that it had before: {why}");
            (&*reason, message)
        } else {
            let message = format!(
                "{why}; what could not be rolled back: {}; accept what a node's volume has, then \
                 restore it by another DynomiteRestore",
                lost.join("; ")
            );
            (reason::DATA_LOST, message)
        };
        return status.end(RestorePhase::RolledBack, reason, &message, view.now);
    }
    let mut message = format!("{why}; rolling back: {}", open.join(", "));
    if limits::has_passed(
        &mut status.waiting_since,
        limits::NODE_RETURN_TIMEOUT,
        view.now,
    ) {
        message = format!("{message}. {}", limits::remedy(view));
    }
    status.message = message;
}

/// Rolls a token's loading node back to the data that it saved, unless it still has its old data.
fn go_back(
    view: &RestoreView<'_>,
    restore: &str,
    status: &mut DynomiteRestoreStatus,
    token: &mut RestoreTokenStatus,
) {
    inherit(view, token);
    let Some(node) = view.chosen_node(token) else {
        return;
    };
    if data(status, node) == Data::Old {
        // Wait until the node has been told to stop, because it may be about to load.
        if (view.holds_desired)(node) {
            token.enter(TokenState::Reverted);
        }
        return;
    }
    if matches!(token.state(), TokenState::Reverted | TokenState::Failed) {
        return;
    }
    let said = report_of(view, restore, token).map(|report| &report.state);
    if let Some(RestoreState::Failed {
        touched: false,
        retry: false,
        ..
    }) = said
    {
        // Count the node as rolled back. It has neither saved nor loaded anything, so its volume
        // has the old data.
        token.enter(TokenState::Reverted);
        return;
    }
    if let Err(why) = follow(view, restore, token, u32::MAX) {
        token.message = why;
    }
    if token.state() == TokenState::Reverted {
        record_as_old(status, node);
    }
}

/// If the pod that loaded the backup was replaced, continues the rollback with the new pod. That
/// pod has the same volume, and so has the saved old data.
fn inherit(view: &RestoreView<'_>, token: &mut RestoreTokenStatus) {
    let heir = view.ring.node(&token.node).filter(|node| node.answers());
    if let Some(heir) = heir.filter(|node| node.pod_uid() != token.pod_uid) {
        heir.pod_uid().clone_into(&mut token.pod_uid);
        token.attempt += 1;
        token.waiting_since = None;
        token.not_before = None;
        token.enter(TokenState::Waiting);
    }
}

/// Whether a node must save its old data before it loads the backup. While the node is still
/// downloading, the result is a prediction, so that the node can check its free disk space.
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
    let mut others = view.ring.peers_of(node);
    served && node.may_be_proven() && !others.any(Node::may_be_proven)
        || has_last_copy(view.ring, node)
}

/// Whether the node that loads the backup for a token must roll back from its own saved data. That
/// is so if no other replica had the old data when the restore began.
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

/// An upper bound on the number of a node's keys. While its store is down or loading, its files may
/// hold any number.
pub(super) fn most_keys(node: &Node<'_>) -> u64 {
    let is_counted = node.store().is_some_and(|store| !store.loading);
    // Corrupt files do not count: no store can load them, so they are moved aside instead of being
    // saved.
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

/// Whether a node may have the last copy of its token's keys, even without a proof. That is so if
/// no other replica is known to have any keys.
pub(super) fn has_last_copy(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    // Keys that the other node has never served do not count, because they may be from an
    // unfinished copy.
    let has_copy =
        |other: &Node<'_>| other.name != node.name && other.keys() > 0 && other.has_proven_files();
    ring.served_since.is_some()
        && most_keys(node) > 0
        && !ring
            .holders(node.token)
            .any(|other| other.may_be_proven() || has_copy(other))
}
