//! Decides which nodes get a *grant*, which is the operator's permission to serve without copying a
//! donor. `Bootstrap` lets a node serve with an empty store, and `AcceptLocal` with the data that
//! it has. An administrator can request `AcceptLocal` with the annotation `accept-loss`.

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_api::contract::{Awaiting, Grant, ProofKind};
use dynomite_api::crd::LossReason;
use dynomite_api::freshness::ended_empty;

use super::{gate_is_open, recovery, serve_gate};
use crate::plan::{Action, Pass, Step};
use crate::ring::{Node, Ring, home, tokens};

pub(crate) fn grant(pass: &Pass<'_>, node: &Node<'_>) -> Option<Grant> {
    permission(pass, node).or_else(|| recovery::grant(pass, node))
}

/// The node's permission to serve without a donor, if a fixed rule or an administrator's annotation
/// gives it. Unlike `recovery::grant`, this does not depend on which replica has the freshest data.
fn permission(pass: &Pass<'_>, node: &Node<'_>) -> Option<Grant> {
    let pod_uid = node.pod_uid().to_owned();
    if is_alone(pass, node) {
        return Some(Grant::AcceptLocal { pod_uid });
    }
    // Keep sending a used grant until the annotation is removed, because the node remembers that it
    // has used the grant only while the grant is in its desired state.
    let has_used = || {
        let proof = node.report.as_ref().map(|report| report.proof.kind);
        proof == Ok(ProofKind::AcceptedLocal)
    };
    if accepted_by_person(node) && (!has_proven_peer(pass.ring, node) || has_used()) {
        // If automatic recovery has just allowed another replica to serve, wait until that grant is
        // withdrawn. Otherwise two replicas could serve different data.
        let other = recovery::permitted(pass.ring, node.token);
        let is_free = other.is_none_or(|other| other.name == node.name);
        return is_free.then_some(Grant::AcceptLocal { pod_uid });
    }
    if pass.ring.is_leaving(node) {
        return None;
    }
    if pass.cluster.begins_with_backup()
        || !home::data::may_begin(pass.cluster, pass.ring, node.token)
    {
        return None;
    }
    let has_record = tokens::has_record(pass.cluster, pass.observed);
    let never_served = pass.ring.served_since.is_none() && has_record && !pass.ring.serves();
    // Withdraw the permission to start empty once the node has used it, and also before the ring
    // starts serving without the node. Otherwise the node could later serve an empty store.
    let over = node.waits_for_gate()
        || matches!(
            serve_gate::readiness(pass),
            serve_gate::Readiness::WithoutMissing
        );
    (never_served && !over).then_some(Grant::Bootstrap { pod_uid })
}

/// Whether the node may serve its own files, because it has no replicas and the files hold the
/// ring's data. In a ring that has served, an empty volume does not qualify: only an administrator
/// may accept it. A rack that was removed from the spec counts as a replica even without pods,
/// because it may have newer data.
fn is_alone(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let was_empty = node.heard().is_some_and(ended_empty);
    pass.cluster.racks.len() == 1
        && pass.cluster.persistent()
        && !pass.ring.home.is_followed_by(node.token)
        && node.has_proven_files()
        && (node.proven() || !home::data::would_spread_loss(pass.cluster, node, was_empty))
        && pass.underway.leaving_racks().is_empty()
        && recovery::undeclared_claims(pass, node.ordinal).is_empty()
}

fn has_proven_peer(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    ring.peers_of(node).any(Node::proven)
}

/// Whether a token has no node with a proof, and no node that may still get a proof. A node may
/// still get a proof if it is unreachable, if its store is loading its files, or if it has a grant
/// (a permission to serve without a donor).
pub(crate) fn is_lost(pass: &Pass<'_>, token: Token) -> bool {
    !pass
        .ring
        .holders(token)
        .any(|node| may_get_proof(pass, node))
}

/// Whether a node has a proof, or may get a proof without a donor.
pub(crate) fn may_get_proof(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let reads = node.heard().is_some_and(|report| {
        let store = report.store.as_ref();
        report.proof.remembered.is_some()
            || store.map_or(!node.store_is_broken(), |store| store.loading)
    });
    reads && !node.cannot_start("store") || node.may_be_proven() || may_use_grant(pass, node)
}

/// Whether a node has a grant (a permission to serve without a donor) that it can still use.
fn may_use_grant(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let Ok(report) = node.report else {
        return false;
    };
    match permission(pass, node) {
        None => false,
        // Only a node with an empty store can use a `Bootstrap` grant.
        Some(Grant::Bootstrap { .. }) => report.store.as_ref().is_none_or(|s| s.keys == 0),
        Some(Grant::AcceptLocal { .. }) if is_alone(pass, node) => !node.store_is_broken(),
        // A node uses an `AcceptLocal` grant only once. So if the node reports that it waits for a
        // donor or a grant, it has already used this grant.
        Some(Grant::AcceptLocal { .. }) => report.awaiting != Some(Awaiting::DonorOrGrant),
    }
}

/// Removes `accept-loss` annotations that have had their effect, because a leftover annotation
/// would silently accept the next loss of data. The annotations stay until the ring serves. They
/// also stay during a restore, when a node's proof may still refer to the old data.
pub(crate) fn remove_used_acceptances(pass: &Pass<'_>, step: &mut Step) {
    if !gate_is_open(pass) || pass.underway.restore().is_some() {
        return;
    }
    for node in pass.ring.all() {
        let is_answered = node.proven() || has_proven_peer(pass.ring, node);
        if accepted_by_person(node) && is_answered && !node.terminating() {
            if node
                .heard()
                .is_some_and(|it| it.proof.kind == ProofKind::AcceptedLocal)
            {
                let message = format!(
                    "an administrator has accepted the data of node {}, so writes that only other replicas had are lost",
                    node.name
                );
                step.lose(pass, node, (LossReason::WritesPossiblyLost, 0), message);
            }
            let take = Action::TakePodAnnotation {
                pod: node.name.clone(),
                uid: node.pod_uid().to_owned(),
                annotation: ANNOTATION_ACCEPT_LOSS,
                value: node.pod_uid().to_owned(),
            };
            step.act(
                take,
                "a replica has proven data, and the annotation must not accept a later loss",
            );
        }
    }
}

/// Whether an administrator has allowed this pod to serve the data that it has, by setting the
/// annotation `accept-loss` to the pod's UID.
pub(crate) fn accepted_by_person(node: &Node<'_>) -> bool {
    let accepted = node.pod_annotation(ANNOTATION_ACCEPT_LOSS);
    accepted.is_some_and(|uid| uid == node.pod_uid())
}
