//! Follows a roll-back that has begun, until all nodes have the old data again.

use dynomite_api::contract::RestoreState;
use dynomite_api::crd::{
    CONDITION_FINISHED, DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus,
};

use super::choose_node_and_stage::report_of;
use super::commit_or_roll_back::follow;
use super::keep_old_data_aside::reverts;
use super::old_or_new_data::{Data, data, record_as_old};
use super::token_state::{Stateful, TokenState};
use super::{DATA_LOST, RestoreView, chosen_is, count, no_progress_limits, uid};
use crate::restore::Phases;
use crate::ring::Node;

/// Nodes with new data return to the old data: they copy an untouched replica, or load their own saved
/// data.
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
                    "token {} goes back on node {}{why}",
                    token.token, token.node
                ));
            }
        } else {
            // A node that is unreachable, or has not got the order to stop, may still load.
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
            let holders = || {
                view.ring
                    .holders(token.token)
                    .map(|node| data(status, node))
            };
            if !holders().any(|data| matches!(data, Data::Old | Data::Unknown)) {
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
    // The conditions keep the cause of the roll-back, while the message also shows its progress.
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
                "{why}; what could not be taken back: {}; accept what a node's volume has, then \
                 restore it by another DynomiteRestore",
                lost.join("; ")
            );
            (DATA_LOST, message)
        };
        return status.end(RestorePhase::RolledBack, reason, &message, view.now);
    }
    let mut message = format!("{why}; goes back: {}", open.join(", "));
    if no_progress_limits::has_passed(
        &mut status.waiting_since,
        no_progress_limits::NODES,
        view.now,
    ) {
        message = format!("{message}. {}", no_progress_limits::remedy(view));
    }
    status.message = message;
}

/// Returns the node of a token to its saved data, unless the node was not touched.
fn go_back(
    view: &RestoreView<'_>,
    restore: &str,
    status: &mut DynomiteRestoreStatus,
    token: &mut RestoreTokenStatus,
) {
    inherit(view, token);
    let nodes = || view.ring.nodes.iter();
    let Some(node) = nodes().find(|node| chosen_is(token, node)) else {
        return;
    };
    if data(status, node) == Data::Old {
        // A node without the order to stop may be about to load.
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
        // The node has neither saved nor loaded anything, so its volume has the old data.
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

/// A replacement pod has the volume of the chosen pod, with the saved data.
fn inherit(view: &RestoreView<'_>, token: &mut RestoreTokenStatus) {
    let heir = view.ring.node(&token.node);
    let heir = heir.filter(|node| node.report.is_ok() && !node.terminating());
    if let Some(heir) = heir.filter(|node| node.pod_uid() != token.pod_uid) {
        heir.pod_uid().clone_into(&mut token.pod_uid);
        token.attempt += 1;
        token.waiting_since = None;
        token.not_before = None;
        token.enter(TokenState::Waiting);
    }
}
