//! Runs the phase Leveling of a restore. One node of each token has loaded the backup, and the
//! restore can no longer be rolled back. The other replicas now copy the restored data from those
//! nodes.

use dynomite_api::annotations::{ANNOTATION_ACCEPT_LOSS, ANNOTATION_LOAD_AGAIN};
use dynomite_api::contract::{Awaiting, NodePhase, NodeReport};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};
use kube::ResourceExt;

use super::interruption::is_given_up;
use super::loading::follow;
use super::node_data::{Data, data, may_be_old};
use super::scope::{concerned, concerns};
use super::token_state::{Stateful, TokenState, all_are};
use super::{Phases, RestoreView, count, limits};
use crate::helpers::kubectl;
use crate::reason;
use crate::ring::Node;
use crate::turns::restore_mark::uid;

/// Tracks how the replicas copy the nodes that loaded the backup. The restore is complete when no
/// node has old data.
pub(super) fn synchronize(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
) {
    for index in 0..status.tokens.len() {
        let mut token = status.tokens[index].clone();
        let is = |wanted| {
            let mut nodes = view.ring.replicas(token.token);
            nodes.any(|node| data(status, node) == wanted)
        };
        if is(Data::New) {
            if token.state() != TokenState::Loaded {
                token.enter(TokenState::Loaded);
                token.message.clear();
            }
        } else if token.state() != TokenState::Loaded || !is(Data::Unknown) {
            // No reachable node has the restored data. Count it as lost only if every node is
            // accounted for, because an unreachable node may still have it.
            bring_back(view, restore, &mut token);
        }
        status.tokens[index] = token;
    }
    count(status);
    let behind = nodes_behind(view, restore, status);
    let mut copies = view.ring.nodes.iter().filter_map(Node::warm_up);
    // Apply no timeout while a copy is in its first attempt, because a large ring copies for hours.
    // A stalled copy fails by its own timeout.
    let goes_well = copies.any(|copy| copy.attempt <= 1);
    if goes_well {
        status.waiting_since = None;
    }
    let late = !goes_well
        && limits::has_passed(
            &mut status.waiting_since,
            limits::NODE_RETURN_TIMEOUT,
            view.now,
        );
    if late && !behind.is_empty() && end_late(view, restore, status, &behind.join("; ")) {
        return;
    }
    let lost = status
        .tokens
        .iter()
        .filter(|token| token.state() == TokenState::Lost);
    let lost: Vec<&str> = lost.map(|token| token.message.as_str()).collect();
    if !lost.is_empty() {
        let message = lost.join("; ");
        return status.set_phase(
            RestorePhase::Leveling,
            reason::DATA_LOST,
            &message,
            view.now,
        );
    }
    if behind.is_empty() {
        let is_whole = restore.spec.tokens.is_empty() && restore.spec.nodes.is_empty();
        let scope = if is_whole {
            ""
        } else {
            " of the chosen tokens"
        };
        let message = format!(
            "every node{scope} has the data of {}",
            origin(view, restore, status)
        );
        return status.complete(reason::COMPLETED, &message, view.now);
    }
    let mut message = format!(
        "these nodes have yet to copy the restored data: {}",
        behind.join("; ")
    );
    if late && !all_are(status, TokenState::Loaded) {
        message.push_str(". The backup could not be loaded again: see status.tokens, or end the restore with spec.abort");
    } else if late {
        message = format!("{message}. {}", limits::remedy(view));
    }
    status.set_phase(RestorePhase::Leveling, "", &message, view.now);
}

/// Describes what was restored, for a message. For a point-in-time restore this is the chosen time.
/// The id of its intermediate backup would mislead, because it contains the time at which that
/// backup was computed.
fn origin(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
) -> String {
    super::derived_backup::time(view, restore).unwrap_or_else(|| status.backup.clone())
}

/// Ends a restore that has waited too long for replicas to copy the restored data, unless a node
/// may still serve the old data. Returns whether the restore has ended.
fn end_late(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    behind: &str,
) -> bool {
    if concerned(view, restore, status).any(|node| may_be_old(status, node)) {
        return false;
    }
    if all_are(status, TokenState::Loaded) {
        let message = format!(
            "every token has the data of {}. These nodes serve once they have copied it: {behind}",
            origin(view, restore, status)
        );
        status.complete(reason::COPIES_PENDING, &message, view.now);
        return true;
    }
    let gives_up = is_given_up(restore);
    if gives_up {
        let message = format!(
            "the restore was aborted after a token had lost the restored data: {behind}. The volumes of these \
             nodes may hold the old data: create another DynomiteRestore"
        );
        status.fail(reason::DATA_LOST, &message, view.now);
    }
    gives_up
}

/// Handles a token that has lost its restored data. If the token has served since, loading the
/// backup again would silently undo clients' writes, so an administrator decides. Otherwise the
/// backup is loaded again.
fn bring_back(view: &RestoreView<'_>, restore: &DynomiteRestore, token: &mut RestoreTokenStatus) {
    let word = format!("{}-{}", token.token, token.attempt + 1);
    match token.state() {
        TokenState::Loaded if view.ring.served_since.is_none() => load_again(view, token),
        TokenState::Loaded | TokenState::Lost if !is_approved(restore, &word) => {
            lost(view, restore, token, &word);
        }
        TokenState::Loaded | TokenState::Lost => load_again(view, token),
        _ => {
            if follow(view, uid(restore), token, u32::MAX).is_err() {
                load_again(view, token);
            }
        }
    }
}

/// Whether an administrator has approved loading the backup again, by listing `word` (the token and
/// the attempt) in the restore's annotation.
fn is_approved(restore: &DynomiteRestore, word: &str) -> bool {
    let value = restore.annotations().get(ANNOTATION_LOAD_AGAIN);
    value.is_some_and(|value| value.split(',').any(|one| one.trim() == word))
}

fn lost(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    token: &mut RestoreTokenStatus,
    word: &str,
) {
    token.enter(TokenState::Lost);
    let heir = view.ring.node(&token.node);
    if let Some(heir) = heir.filter(|node| !node.pod_uid().is_empty()) {
        heir.pod_uid().clone_into(&mut token.pod_uid);
    }
    let namespace = &view.cluster.id.namespace;
    let (pod, uid) = (&token.node, &token.pod_uid);
    let name = restore.metadata.name.as_deref().unwrap_or_default();
    let accept = kubectl::annotate("pod", pod, namespace, ANNOTATION_ACCEPT_LOSS, uid);
    let load = kubectl::annotate("dynr", name, namespace, ANNOTATION_LOAD_AGAIN, word);
    token.message = format!(
        "token {} has served the new data and lost it before another node had copied it: accept \
         what the volume of its node has, and lose what it lacks ({accept}), or load the backup \
         again, and lose what was written since ({load})",
        token.token,
    );
}

/// Has the backup loaded again for a token: on the same node if that is reachable, or else on
/// another replica.
fn load_again(view: &RestoreView<'_>, token: &mut RestoreTokenStatus) {
    let nodes = || view.ring.replicas(token.token).filter(|it| it.answers());
    let kept = nodes().find(|node| node.name == token.node);
    let Some(node) = kept.or_else(|| nodes().next()) else {
        return;
    };
    (token.node, token.pod_uid) = (node.name.clone(), node.pod_uid().to_owned());
    token.attempt += 1;
    token.not_before = None;
    token.waiting_since = None;
    token.enter(TokenState::Waiting);
    "its data was lost before the replicas had copied it".clone_into(&mut token.message);
}

/// Describes each node that does not have the restored data yet: it has old data, may have old
/// data, or has none.
fn nodes_behind(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
) -> Vec<String> {
    let served = view.ring.served_since.is_some();
    let behind = |node: &Node<'_>| {
        let why = match (data(status, node), &node.report) {
            (Data::Old, _) => "it still has the old data".to_owned(),
            (Data::Unknown, Err(why)) => format!("it does not answer: {why}"),
            (Data::Unknown, Ok(_)) => "it has just started".to_owned(),
            // Skip a node without a running pod. Its next pod starts without a proof, so it cannot
            // serve old data.
            (Data::None, Err(_)) => return None,
            (Data::New, _) if !served || node.proven() => return None,
            // Replace the node's own message, which would wrongly suggest that a replica is
            // missing.
            (Data::None, Ok(report)) if awaits_donor(report) => {
                "it waits to copy the restored data from a replica".to_owned()
            }
            (Data::New | Data::None, _) => node.lacks(),
        };
        Some(format!("node {} ({why})", node.name))
    };
    // A node of a removed rack counts only if it may still serve old data.
    let leaving = view.ring.leaving.iter();
    let leaving = leaving.filter(|node| may_be_old(status, node));
    let all = view.ring.nodes.iter().chain(leaving);
    let all = all.filter(|node| concerns(restore, status, node));
    all.filter_map(behind).collect()
}

fn awaits_donor(report: &NodeReport) -> bool {
    report.awaiting == Some(Awaiting::DonorOrGrant) && report.phase == NodePhase::Starting
}
