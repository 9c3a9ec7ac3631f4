//! Grants: when a node may serve its data without a donor. Also reports why nodes are not ready.
//!
//! ```text
//! never served: Bootstrap grants -> every node poised -> served-since in the record -> gate open
//! served:       donors; no proven node of a token left -> `recover`: the freshest -> AcceptLocal
//! ```

pub(crate) mod donors;
mod serve_gate;

use dynomite_api::Token;
use dynomite_api::annotations::{ANNOTATION_ACCEPT_LOSS, ANNOTATION_SERVED_SINCE};
use dynomite_api::contract::{Awaiting, Grant, NodePhase, ProofKind};
use kube::ResourceExt;

use crate::plan::Action;
use crate::racks::retire::leaving_sets;
use crate::recover;
use crate::restore;
use crate::ring::{Node, Ring};
use crate::step::{Pass, Step};
use crate::tokens;
use crate::wait_reasons::Wait;
use crate::warm_up::donors::waits_for_turn;

/// Opens the gate when it is time, and says what every node waits for.
pub(crate) fn warm_up(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    for node in &pass.ring.nodes {
        progress(pass, node, &mut step);
    }
    // A ring that gets the data of a backup first begins to serve after that.
    let restored = restore::in_the_way(pass.cluster, pass.observed).is_some();
    if pass.ring.served_since.is_none() && !restored {
        serve_gate::gate(pass, &mut step);
    }
    recover::tell(pass, &mut step);
    remove_used_acceptances(pass, &mut step);
    step
}

/// Removes `accept-loss` annotations that have had their effect; a leftover would accept the next
/// loss unasked. They stay until the ring serves, and during a restore, when a proof may be about
/// the old data.
fn remove_used_acceptances(pass: &Pass<'_>, step: &mut Step) {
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

/// Whether the ring may serve. The token record decides, not the status: it is written first, so a
/// crash between the two writes cannot let a ring serve that still counts as empty. A serving node
/// overrides a stale record.
pub(crate) fn gate_is_open(pass: &Pass<'_>) -> bool {
    if pass.ring.serves() {
        return true;
    }
    let record = pass.observed.config_maps.get(&pass.cluster.token_record());
    record.is_some_and(|map| map.annotations().contains_key(ANNOTATION_SERVED_SINCE))
}

/// The permission a node gets now.
pub(crate) fn grant(pass: &Pass<'_>, node: &Node<'_>) -> Option<Grant> {
    permission(pass, node).or_else(|| recover::grant(pass, node))
}

/// The grant that follows from a rule or from a person's annotation, whatever data the replicas
/// have.
fn permission(pass: &Pass<'_>, node: &Node<'_>) -> Option<Grant> {
    let pod_uid = node.pod_uid().to_owned();
    if is_alone(pass, node) {
        return Some(Grant::AcceptLocal { pod_uid });
    }
    // A node remembers a used grant only while it holds the grant. So the grant stays until the
    // annotation is removed.
    let has_used = || {
        let proof = node.report.as_ref().map(|report| report.proof.kind);
        proof == Ok(ProofKind::AcceptedLocal)
    };
    if accepted_by_person(node) && (!has_proven_peer(pass.ring, node) || has_used()) {
        // A replica that was just permitted to serve must give that back first.
        let other = recover::permitted(pass.ring, node.token);
        let is_free = other.is_none_or(|other| other.name == node.name);
        return is_free.then_some(Grant::AcceptLocal { pod_uid });
    }
    if pass.ring.is_leaving(node) {
        return None;
    }
    if pass.cluster.begins_with_backup() {
        return None;
    }
    let has_record = tokens::has_record(pass.cluster, pass.observed);
    let never_served = pass.ring.served_since.is_none() && has_record && !pass.ring.serves();
    // The grant is withdrawn after its use, and before the ring begins without the node.
    let over = node.poised()
        || matches!(
            serve_gate::readiness(pass),
            serve_gate::Readiness::WithoutMissing
        );
    (never_served && !over).then_some(Grant::Bootstrap { pod_uid })
}

/// Whether the node has no replicas, and its files hold the ring's data. Only a person may accept
/// an empty volume in a ring that has served. A leaving rack may have newer data, even without
/// pods.
fn is_alone(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let written_here = node.report.as_ref().is_ok_and(|report| report.proof.before);
    pass.cluster.racks.len() == 1
        && pass.cluster.persistent()
        && written_here
        && leaving_sets(pass).next().is_none()
        && recover::undeclared_claims(pass, node.ordinal).is_empty()
}

/// Whether a person has accepted the data of exactly this pod.
pub(crate) fn accepted_by_person(node: &Node<'_>) -> bool {
    let accepted = node.pod_annotation(ANNOTATION_ACCEPT_LOSS);
    accepted.is_some_and(|uid| uid == node.pod_uid())
}

fn has_proven_peer(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    ring.holders(node.token)
        .any(|holder| holder.name != node.name && holder.proven())
}

/// Reports why a node is not ready, unless it only waits for the gate.
fn progress(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    if let Some(blocker) = &node.blocker {
        step.wait(Wait::Blocked {
            rack: node.rack.name.clone(),
            node: node.name.clone(),
            reason: blocker.reason,
            message: blocker.message.clone(),
        });
        return;
    }
    let name = node.name.clone();
    let Ok(report) = &node.report else {
        // No other step reports a terminating pod.
        if node.address().is_none() || node.terminating() {
            step.wait(Wait::Starting {
                node: name,
                message: node.lacks(),
            });
        }
        return;
    };
    match report.phase {
        _ if node.ready() => {}
        NodePhase::WarmingUp | NodePhase::CatchingUp => step.wait(Wait::WarmingUp {
            node: name,
            donor: report
                .warm_up
                .as_ref()
                .map(|w| w.donor.clone())
                .unwrap_or_default(),
        }),
        _ if node.held() => step.wait(Wait::NodeHeld {
            node: name,
            message: report.message.clone(),
        }),
        NodePhase::Failed if node.awaits_donor_since().is_none() => step.wait(Wait::NodeFailed {
            node: name,
            message: report.message.clone(),
        }),
        _ if pass.ring.served_since.is_none() && node.poised() => {}
        _ if waits_for_turn(pass, node) => step.wait(Wait::WarmUpQueued {
            node: name,
            limit: pass.cluster.max_parallel,
        }),
        _ => step.wait(Wait::Starting {
            node: name,
            message: node.lacks(),
        }),
    }
    if !report.restart_required.is_empty() {
        step.wait(Wait::RestartRequired {
            node: node.name.clone(),
            settings: report.restart_required.clone(),
        });
    }
}

/// Whether no node of a token has a proof or may get one. A silent node, a store that loads its
/// files and a node with a grant may still get one.
pub(crate) fn is_lost(pass: &Pass<'_>, token: Token) -> bool {
    !pass
        .ring
        .holders(token)
        .any(|node| may_get_proof(pass, node))
}

/// Whether a node has a proof, or may get a proof without a donor.
pub(crate) fn may_get_proof(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let reads = node.report.as_ref().is_ok_and(|report| {
        let store = report.store.as_ref();
        report.proof.remembered.is_some()
            || store.map_or(!node.store_is_broken(), |store| store.loading)
    });
    reads && !node.cannot_start("store") || node.may_be_proven() || may_use_grant(pass, node)
}

/// Whether a node has a permission that it may still make use of.
fn may_use_grant(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let Ok(report) = node.report else {
        return false;
    };
    match permission(pass, node) {
        None => false,
        // A bootstrap is for an empty store only.
        Some(Grant::Bootstrap { .. }) => report.store.as_ref().is_none_or(|s| s.keys == 0),
        Some(Grant::AcceptLocal { .. }) if is_alone(pass, node) => !node.store_is_broken(),
        // A node uses an acceptance once, and then waits for a donor or a grant again.
        Some(Grant::AcceptLocal { .. }) => report.awaiting != Some(Awaiting::DonorOrGrant),
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::ProofKind;

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::observed::Seen;
    use crate::plan::Action;

    fn grants(world: &FakeCluster) -> Vec<Option<Grant>> {
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        let pass = Pass {
            cluster: &cluster,
            observed: &world.observed,
            ring: &ring,
            now: world.now,
            earlier: &crate::plan::Plan::default(),
            compared: &crate::repair::comparison::NextComparison::default(),
        };
        ring.nodes.iter().map(|node| grant(&pass, node)).collect()
    }

    #[test]
    fn nothing_is_granted_once_the_ring_has_served() {
        let mut world = FakeCluster::settled(3, 2);
        assert!(grants(&world).iter().all(Option::is_none));
        // The record is gone: the status still knows, and the volumes would.
        world.observed.config_maps.clear();
        assert!(grants(&world).iter().all(Option::is_none));
    }

    #[test]
    fn a_stale_record_does_not_close_the_gate_of_a_serving_ring() {
        let mut world = FakeCluster::settled(3, 2);
        let record = world.observed.config_maps.get_mut("ring-tokens");
        record.expect("it is there").metadata.annotations = None;
        world.resource.status = None;
        assert!(grants(&world).iter().all(Option::is_none));
        let plan = world.plan();
        let assigns = |action: &Action| matches!(action, Action::Assign { .. });
        assert!(!plan.actions.iter().any(|planned| assigns(&planned.action)));
    }

    #[test]
    fn a_store_that_restarts_copies_from_a_peer() {
        let mut world = FakeCluster::settled(3, 2);
        world.kill("ring-a-1");
        world.settle();
        assert_eq!(world.lives["ring-a-1"].proof, Some(ProofKind::WarmUp));
    }

    #[test]
    fn when_all_proof_is_lost_a_person_decides() {
        let mut world = FakeCluster::settled(3, 1);
        for (name, keys) in [("ring-a-0", 3), ("ring-b-0", 9), ("ring-c-0", 5)] {
            world.kill(name);
            world.lives.get_mut(name).expect("it lived").keys = keys;
        }
        for _ in 0..6 {
            world.pass();
        }
        let uid = world.pod_uid("ring-b-0");
        assert!(stalled(&world).contains(&format!(
            "kubectl annotate pod ring-b-0 --namespace data --overwrite dynomite.io/accept-loss={uid}"
        )));
        // An annotation with another UID has no effect.
        annotate(&mut world, "ring-b-0", "another");
        assert!(grants(&world).iter().all(Option::is_none));
        annotate(&mut world, "ring-b-0", &uid);
        world.settle();
        assert_eq!(
            world.lives["ring-b-0"].proof,
            Some(ProofKind::AcceptedLocal)
        );
        assert_eq!(world.lives["ring-a-0"].proof, Some(ProofKind::WarmUp));
        // The annotation is removed, so it does not accept the next loss.
        let pod = &world.observed.pods["ring-b-0"].metadata;
        let marks = pod.annotations.as_ref();
        assert!(marks.is_none_or(|marks| !marks.contains_key(ANNOTATION_ACCEPT_LOSS)));
        assert!(grants(&world).iter().all(Option::is_none));
        for name in ["ring-a-0", "ring-b-0", "ring-c-0"] {
            world.crash_store(name);
        }
        for _ in 0..6 {
            world.pass();
        }
        assert!(
            stalled(&world).contains("accept-loss="),
            "the pods are the same"
        );
    }

    fn stalled(world: &FakeCluster) -> String {
        let stalled = world.waits().into_iter().find(Wait::stalls);
        stalled.expect("it stalls").message()
    }

    #[test]
    fn a_store_that_is_not_empty_is_not_bootstrapped_but_proposed() {
        let mut world = FakeCluster::new(resource(3, 1));
        for node in ["ring-a-0", "ring-b-0", "ring-c-0"] {
            let life = world.lives.entry(node.to_owned()).or_default();
            (life.keys, life.spent) = (4, true);
        }
        for _ in 0..6 {
            world.pass();
        }
        let stalled = world
            .waits()
            .into_iter()
            .find(Wait::stalls)
            .expect("it stalls");
        assert_eq!(stalled.reason(), "NoProvenReplica");
        let plan = world.plan();
        world.accept_proposals(&plan);
        world.settle();
    }

    #[test]
    fn a_used_acceptance_must_be_removed_before_the_next() {
        let mut world = FakeCluster::settled(3, 1);
        for name in ["ring-a-0", "ring-b-0", "ring-c-0"] {
            world.kill(name);
        }
        for _ in 0..4 {
            world.pass();
        }
        let uid = world.pod_uid("ring-a-0");
        annotate(&mut world, "ring-a-0", &uid);
        let stalled = world
            .waits()
            .into_iter()
            .find(Wait::stalls)
            .expect("it stalls");
        assert!(
            stalled.message().ends_with("dynomite.io/accept-loss-"),
            "{}",
            stalled.message()
        );
    }

    fn annotate(world: &mut FakeCluster, pod: &str, value: &str) {
        let pod = world.observed.pods.get_mut(pod).expect("it is there");
        let mark = (ANNOTATION_ACCEPT_LOSS.to_owned(), value.to_owned());
        pod.metadata
            .annotations
            .get_or_insert_default()
            .extend([mark]);
    }

    #[test]
    fn an_unknown_node_may_hold_the_data() {
        let mut world = FakeCluster::settled(3, 1);
        world.kill("ring-a-0");
        world.kill("ring-b-0");
        world.mute.push("ring-c-0".to_owned());
        world.tick();
        let unknown = Seen::Unknown("it does not answer".to_owned());
        world
            .observed
            .reports
            .insert("ring-c-0".to_owned(), unknown);
        assert!(!world.waits().iter().any(Wait::stalls));
    }

    #[test]
    fn a_pod_that_leaves_and_cannot_be_asked_is_waited_for() {
        let mut world = FakeCluster::settled(3, 1);
        let pod = world
            .observed
            .pods
            .get_mut("ring-a-0")
            .expect("it is there");
        let now = k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now);
        pod.metadata.deletion_timestamp = Some(now);
        let unknown = Seen::Unknown("it does not answer".to_owned());
        world
            .observed
            .reports
            .insert("ring-a-0".to_owned(), unknown);
        assert_eq!(world.reasons(), ["NodeStarting"]);
    }

    #[test]
    fn one_rack_does_not_take_an_empty_volume_for_its_data() {
        let mut world = FakeCluster::settled(1, 1);
        world.kill("ring-a-0");
        let life = world.lives.get_mut("ring-a-0").expect("it lived");
        (life.before, life.keys) = (false, 0);
        for _ in 0..6 {
            world.pass();
        }
        assert!(grants(&world).iter().all(Option::is_none));
        let stalled = world.waits().into_iter().find(Wait::stalls);
        assert!(stalled.is_some(), "{:?}", world.reasons());
        let uid = world.pod_uid("ring-a-0");
        annotate(&mut world, "ring-a-0", &uid);
        world.settle();
    }

    #[test]
    fn files_of_an_earlier_rack_are_not_the_rings_data_while_another_leaves() {
        let mut world = FakeCluster::settled(1, 1);
        let life = world.lives.entry("ring-b-0".to_owned()).or_default();
        (life.before, life.keys) = (true, 3);
        world.slow.push("ring-b-0".to_owned());
        world.edit(|spec| spec.racks[0].name = "b".to_owned());
        world.pass();
        world.pass();
        assert_eq!(grants(&world), [None]);
        // The pod of the rack that leaves is about to be made again.
        world.observed.pods.remove("ring-a-0");
        world.observed.reports.remove("ring-a-0");
        assert_eq!(grants(&world), [None]);
    }

    #[test]
    fn one_persistent_rack_takes_what_it_has() {
        let mut world = FakeCluster::settled(1, 2);
        world.kill("ring-a-0");
        world.settle();
        assert_eq!(
            world.lives["ring-a-0"].proof,
            Some(ProofKind::AcceptedLocal)
        );
    }
}
