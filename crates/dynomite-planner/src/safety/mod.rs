//! Decides whether a node or a rack may be taken down now. No other module makes this decision.
//! Each decision answers two questions:
//!
//! - `disruption`: does the ring stay available?
//! - `writes`: does the [gate](crate::gate) find acknowledged writes that no replica would have afterwards?
//!
//! `roll`, `replacement` and `removal` ask both questions. `roll` also has the rules for a node
//! without replicas. `refusal` builds the reasons why a node must stay. `older_store` has the rules
//! for a store whose release is too old to apply its leader's writes.
//!
//! Two checks in `capabilities/roll` can delay a deletion that is allowed here: the API server must
//! accept a dry run of the replacement pod, and the `PodDisruptionBudget`s must allow the eviction.
//! Likewise, a node that is allowed to copy a replica's data may have to wait until other nodes
//! have finished their copies.

mod disruption;
mod older_store;
mod refusal;
mod removal;
mod replacement;
mod roll;
mod writes;

pub use crate::wait::LeaveRefusal;
pub use disruption::{may_leave, may_renew};
pub(crate) use older_store::awaits_upgrade;
pub(crate) use refusal::do_without;
pub(crate) use removal::{may_remove, next_to_leave, quorum_racks};
pub(crate) use replacement::{Cause, is_coming, may_replace, risk_of_reviving};
pub(crate) use roll::{is_exempt_from_roll, may_delete_at_once, may_roll, survives_restart};
pub(crate) use writes::{
    Change, ending, may_give_up, may_give_up_any, outnumbered, outvoted, undecided,
};
pub use writes::{GivenUp, Verdict};

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::ANNOTATION_PERSISTENCE;
    use dynomite_api::contract::{ConsistencyLevel, Persistence, ProofKind};

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::observed::Seen;
    use crate::ring::Ring;
    use crate::wait::LeaveRefusal;

    fn verdict(world: &FakeCluster, name: &str) -> Result<(), LeaveRefusal> {
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        let node = ring.nodes.iter().find(|node| node.name == name);
        may_leave(&cluster, &ring, node.expect("it is declared"), world.now).map(drop)
    }

    #[test]
    fn a_whole_ring_can_spare_a_node_if_the_consistency_allows() {
        for (racks, level, expected) in [
            (3, ConsistencyLevel::DcQuorum, Ok(())),
            (3, ConsistencyLevel::DcSafeQuorum, Ok(())),
            (2, ConsistencyLevel::DcOne, Ok(())),
            (1, ConsistencyLevel::DcOne, Ok(())),
        ] {
            let mut world = FakeCluster::settled(racks, 1);
            world.edit(|spec| spec.consistency.write = Some(level));
            assert_eq!(
                verdict(&world, "ring-a-0"),
                expected,
                "{racks} racks at {level:?}"
            );
        }
        // The CRD's schema refuses a quorum level with two racks. Test such a ring anyway, because
        // `may_leave` must still handle it.
        let world = FakeCluster::settled(2, 1);
        let mut cluster = world.cluster();
        cluster.consistency.write = ConsistencyLevel::DcQuorum;
        let ring = Ring::new(&cluster, &world.observed);
        let refused = may_leave(&cluster, &ring, &ring.nodes[0], world.now);
        assert_eq!(
            refused,
            Err(LeaveRefusal::NoHeadroom {
                ready: 1,
                required: 2
            })
        );
    }

    #[test]
    fn nobody_leaves_while_a_peer_copies() {
        let mut world = FakeCluster::settled(3, 1);
        world.kill("ring-b-0");
        for _ in 0..3 {
            let plan = world.plan();
            for planned in &plan.actions {
                world.act(&planned.action);
            }
            world.tick();
            if world.lives["ring-b-0"].warming {
                break;
            }
        }
        let peer = "ring-b-0".to_owned();
        assert_eq!(
            verdict(&world, "ring-a-0"),
            Err(LeaveRefusal::PeerWarmingUp { peer })
        );
    }

    #[test]
    fn no_node_leaves_while_another_holds_an_old_renewal_order() {
        let mut world = FakeCluster::settled(3, 2);
        world.misses_writes("ring-b-1");
        let other = "ring-b-1".to_owned();
        assert_eq!(
            verdict(&world, "ring-a-0"),
            Err(LeaveRefusal::OtherBehind { other })
        );
        assert_eq!(verdict(&world, "ring-b-1"), Ok(()));
    }

    /// Puts the engine of `ring-a-0` into `CrashLoopBackOff`, and takes the pod out of the Service
    /// endpoints.
    fn block(world: &mut FakeCluster) {
        let waiting = serde_json::json!({"waiting": {"reason": "CrashLoopBackOff"}});
        let status = serde_json::json!({"podIP": "10.0.0.1", "containerStatuses": [{
            "name": "dynomite", "image": "engine", "imageID": "", "ready": false,
            "restartCount": 5, "state": waiting,
        }]});
        let pod = world.observed.pods.get_mut("ring-a-0").expect("a pod");
        pod.status = serde_json::from_value(status).expect("a status");
    }

    fn is_deleted_at_once(world: &FakeCluster) -> bool {
        world.in_pass(|pass| may_delete_at_once(pass.cluster, pass.ring, &pass.ring.nodes[0]))
    }

    #[test]
    fn a_store_in_memory_that_runs_and_does_not_answer_may_hold_the_last_copy() {
        for runs in [true, false] {
            let mut world = FakeCluster::settled(3, 1);
            world.edit(|spec| spec.store.persistence = Some(Persistence::None));
            block(&mut world);
            let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
                panic!("it was heard");
            };
            report.proof.kind = ProofKind::Unproven;
            (report.store, report.store_process.running) = (None, runs);
            assert_eq!(is_deleted_at_once(&world), !runs);
        }
    }

    #[test]
    fn silence_does_not_let_a_lone_rack_change_its_persistence() {
        for changes in [true, false] {
            let mut world = FakeCluster::settled(1, 2);
            world.edit(|spec| spec.store.persistence = changes.then_some(Persistence::Rdb));
            block(&mut world);
            for report in world.observed.reports.values_mut() {
                *report = Seen::Unknown("no answer".to_owned());
            }
            let risk = world.in_pass(|pass| {
                risk_of_reviving(pass.cluster, pass.ring, &pass.ring.nodes[0], "store")
            });
            assert_eq!(
                (risk.is_some(), is_deleted_at_once(&world)),
                (changes, !changes)
            );
        }
    }

    #[test]
    fn a_lone_pod_that_never_ran_its_other_persistence_goes_once_the_spec_is_reverted() {
        for (starts, is_current, goes) in [(0, true, true), (1, true, false), (0, false, false)] {
            let mut world = FakeCluster::settled(1, 1);
            block(&mut world);
            let pod = world.observed.pods.get_mut("ring-a-0").expect("a pod");
            let annotations = pod.metadata.annotations.get_or_insert_default();
            annotations.insert(ANNOTATION_PERSISTENCE.to_owned(), "rdb".to_owned());
            let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
                panic!("it was heard");
            };
            (report.proof.kind, report.store_process.starts) = (ProofKind::Unproven, starts);
            let held = report.desired.as_mut().expect("a document");
            held.cluster_generation -= i64::from(!is_current);
            assert_eq!(is_deleted_at_once(&world), goes, "{starts} {is_current}");
        }
    }

    #[test]
    fn a_lone_rack_leaves_only_with_data_that_it_will_read_again() {
        let mut world = FakeCluster::settled(1, 1);
        let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
            panic!("it was heard");
        };
        report.restart_required = vec!["store.persistence".to_owned()];
        assert_eq!(
            verdict(&world, "ring-a-0"),
            Err(LeaveRefusal::WouldLoseData)
        );
    }
}
