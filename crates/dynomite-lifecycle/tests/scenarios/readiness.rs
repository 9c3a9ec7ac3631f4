//! Tests a node's readiness with slow processes, stale observations, and probes.

use dynomite_api::contract::{ConsistencyLevel, NodePhase, OrderFacts, ProofKind};
use dynomite_lifecycle::{Event, reason};

use crate::kind;
use crate::world::{World, desired};

#[test]
fn slowness_takes_it_out_but_costs_no_proof() {
    let mut world = World::new(desired());
    world.until_ready();
    world.store_slow = true;
    world.steps(1);
    assert!(world.life.is_ready(), "once is nothing");
    world.steps(1);
    assert!(!world.life.is_ready());
    assert_eq!(world.outline().reason, reason::STORE_UNRESPONSIVE);
    assert_eq!(kind(&world), ProofKind::WarmUp);
    assert!(world.life.donates(), "a copy that has begun goes on");
    assert!(
        world
            .life
            .may_be_copied(world.now(), "cluster-1", dynomite_api::Token(7))
            .is_err()
    );
    world.store_slow = false;
    world.until_ready();
    world.ping_fails = true;
    world.steps(1);
    assert!(!world.life.is_ready(), "a closed door counts at once");
    assert_eq!(world.outline().reason, reason::ENGINE_UNRESPONSIVE);
    world.ping_fails = false;
    world.until_ready();
}

#[test]
fn a_store_without_a_recent_check_is_not_healthy() {
    let mut world = World::new(desired());
    world.until_ready();
    world.step += 200;
    world.send(Event::Tick);
    assert!(!world.life.is_ready(), "unknown is unsafe");
}

#[test]
fn it_is_ready_again_only_after_a_probe_saw_that_it_was_not() {
    let mut world = World::new(desired());
    world.until_ready();
    world.probing = false;
    world.ping_fails = true;
    world.steps(1);
    world.ping_fails = false;
    world.steps(20);
    assert!(!world.life.is_ready());
    assert_eq!(world.outline().reason, reason::WITHDRAWAL_UNSEEN);
    world.send(Event::NotReadySeen);
    assert!(world.life.is_ready());
    world.ping_fails = true;
    world.steps(1);
    world.ping_fails = false;
    world.steps(110);
    assert!(world.life.is_ready(), "nobody probes");
}

#[test]
fn it_leaves_the_endpoints_only_if_other_nodes_serve_better() {
    use ConsistencyLevel::{DcOne, DcQuorum};
    for (write, dropped, refuses_quorum, majority_elsewhere, stays) in [
        (DcOne, true, false, false, false),
        (DcQuorum, false, true, true, false),
        // If no replica reaches a majority, the node stays ready, so that reads are still answered.
        (DcQuorum, false, true, false, true),
        // The node's configuration from the operator is stale, as it is while the operator is down.
        (DcQuorum, false, false, true, true),
        (DcOne, false, true, true, true),
    ] {
        let mut world = World::new(desired());
        world.desire(|it| {
            (it.consistency.read, it.consistency.write) = (DcOne, write);
            it.majority_elsewhere = majority_elsewhere;
        });
        world.until_ready();
        world.order_facts = Some(OrderFacts {
            refuses_quorum,
            dropped,
            ..OrderFacts::default()
        });
        world.steps(10);
        assert!(world.life.is_ready(), "connections come up one by one");
        world.steps(60);
        assert_eq!(world.life.is_ready(), stays, "{:?}", world.order_facts);
        assert_eq!(world.outline().reason == reason::LEFT_OUT, !stays);
        assert_eq!(
            (world.phase(), kind(&world)),
            (NodePhase::Serving, ProofKind::WarmUp)
        );
        world.order_facts = Some(OrderFacts::default());
        world.until_ready();
    }
}
