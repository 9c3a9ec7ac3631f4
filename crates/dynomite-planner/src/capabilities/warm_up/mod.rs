//! Decides how a node gets the data that it serves. A node normally copies a donor. A *grant* from
//! the operator lets it serve without a donor. The *gate* keeps the nodes of a new ring from
//! serving until enough of them are ready.
//!
//! ```text
//! new ring:     Bootstrap grants (start empty) -> all nodes wait for the gate
//!               -> the operator saves the annotation served-since -> the gate is open
//! has served:   copy a donor; if a token has no proven node left, `recovery` gives
//!               the freshest replica an AcceptLocal grant (serve your own data)
//! ```

pub(crate) mod donors;
pub(crate) mod grants;
pub(crate) mod queue;
pub(crate) mod recovery;
pub(crate) mod serve_gate;

pub(crate) use grants::{accepted_by_person, grant, is_lost, may_get_proof};
pub(crate) use serve_gate::gate_is_open;

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
    use dynomite_api::contract::{Grant, ProofKind};

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::observed::Seen;
    use crate::plan::Action;
    use crate::wait::Wait;

    fn grants(world: &FakeCluster) -> Vec<Option<Grant>> {
        world.in_pass(|pass| {
            pass.ring
                .nodes
                .iter()
                .map(|node| grant(pass, node))
                .collect()
        })
    }

    #[test]
    fn nothing_is_granted_once_the_ring_has_served() {
        let mut world = FakeCluster::settled(3, 2);
        assert!(grants(&world).iter().all(Option::is_none));
        // Delete the ConfigMap that records that the ring has served. No node may start empty even
        // then, because the status and the volumes show the same fact.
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
        // An annotation whose value is not this pod's UID has no effect.
        annotate(&mut world, "ring-b-0", "another");
        assert!(grants(&world).iter().all(Option::is_none));
        annotate(&mut world, "ring-b-0", &uid);
        world.settle();
        assert_eq!(
            world.lives["ring-b-0"].proof,
            Some(ProofKind::AcceptedLocal)
        );
        assert_eq!(world.lives["ring-a-0"].proof, Some(ProofKind::WarmUp));
        // The operator has removed the annotation, so that it cannot accept the next loss of data.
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
        // A rack that was removed from the spec has no pod at the moment. It still counts as a
        // replica, because its StatefulSet is about to recreate the pod.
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
