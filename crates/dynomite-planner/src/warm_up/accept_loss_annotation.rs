//! The annotation `accept-loss`: for which pod it counts, and when it is removed.

use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;

use super::gate_is_open;
use super::serve_without_donor::has_proven_peer;
use crate::plan_types::Action;
use crate::restore;
use crate::ring::Node;
use crate::step::{Pass, Step};

/// Removes `accept-loss` annotations that have had their effect; a leftover would accept the next
/// loss unasked. They stay until the ring serves, and during a restore, when a proof may be about
/// the old data.
pub(super) fn remove_used_acceptances(pass: &Pass<'_>, step: &mut Step) {
    if !gate_is_open(pass) || restore::active(pass.cluster, pass.observed).is_some() {
        return;
    }
    for node in pass.ring.all() {
        let is_answered = node.proven() || has_proven_peer(pass.ring, node);
        if accepted_by_person(node) && is_answered && !node.terminating() {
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

/// Whether a person has accepted the data of exactly this pod.
pub(crate) fn accepted_by_person(node: &Node<'_>) -> bool {
    let accepted = node.pod_annotation(ANNOTATION_ACCEPT_LOSS);
    accepted.is_some_and(|uid| uid == node.pod_uid())
}
