//! Tests the first second of the mode with leaders, in which the engines learn about each other.
//! Also tests the switch back to the classical (leaderless) mode.

use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::{DesiredOrder, OrderRole};
use dynomite_sim::ring::Node;
use dynomite_sim::store::Value;
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

#[test]
fn a_peer_that_falls_silent_before_its_hello_causes_no_write_outside_the_order() {
    let mut tried = 0;
    for seed in 0..40 {
        let mut world = Testbed::starting(Plan {
            seed,
            delay: ms(40),
            ..Plan::racks(3)
        });
        world.isolate(0);
        let awaits_hello = |it: &Testbed| it.facts(2).obstacle.contains("still classical");
        if !world.reaches(ms(200), awaits_hello) {
            continue;
        }
        tried += 1;
        world.block(1, 2);
        let client = world.client(2);
        world.call(client, "INCR n");
        world.run(ms(1500));
        world.heal_network();
        world.settle(ms(5000));
    }
    assert!(tried > 0, "no engine has waited for a hello");
}

/// Tests that reads stay in the client's rack, because another rack may not yet have the writes
/// that the same connection has sent.
#[test]
fn reads_at_dc_one_stay_in_their_rack_as_soon_as_its_replicas_serve() {
    for seed in 0..10 {
        let mut world = Testbed::new(Plan {
            seed,
            tokens: 3,
            level: Consistency::DcOne,
            ..Plan::racks(3)
        });
        world.run(ms(20));
        let clients = world.clients_at(world.all());
        for client in &clients {
            for key in 0..20 {
                world.call(*client, &format!("GET k{key}"));
            }
        }
        world.expect_no_errors(&clients);
        let engines = world.nodes.iter().filter_map(Node::engine);
        let elsewhere = engines.map(|it| it.report().counters.read_failover_requests);
        assert_eq!(elsewhere.sum::<u64>(), 0, "seed {seed}");
    }
}

/// Tests a leader that begins a full copy while it steps down. Node 0 misses a switch to the
/// leaderless mode and the switch back, so the two other nodes must copy node 0. Their leader's
/// sidecar starts that copy while the engine has paused the store for its change of role.
#[test]
fn a_leader_that_begins_a_copy_while_it_steps_down_follows_at_once() {
    for seed in 0..8 {
        let mut world = Testbed::new(Plan {
            seed,
            delay: ms(40),
            ..Plan::lasting(3)
        });
        world.copies_when_apart = true;
        world.ask(0, "SET k old");
        // Wait until the log has dropped its first entry. Otherwise the replicas could still join
        // their logs without a copy.
        world.run(ms(3000));
        world.isolate(0);
        world.expect(ms(3000), "a new leader", |it| it.leader(0) > Some(0));
        world.plan.desired = None;
        (1..3).for_each(|node| world.tell_desired(node));
        world.expect(ms(3000), "the order ends", |it| {
            (1..3).all(|node| it.facts(node).role == OrderRole::Classical)
        });
        world.ask(1, "SET k v");
        world.plan.desired = Some(DesiredOrder::default());
        (1..3).for_each(|node| world.tell_desired(node));
        world.heal_network();
        world.expect(ms(15_000), "the copies end", |it| {
            let history = |node| it.facts(node).position.map(|at| at.history);
            let has_copied = |node| it.keeps_data(node) && history(node) == history(0);
            it.copies > 0 && it.all().all(has_copied)
        });
        world.settle(ms(2000));
    }
}

/// A follower has forwarded a write to its leader, and is cut off before the answer arrives. Then
/// it switches to the leaderless mode on its own. Tests that it does not send the write again,
/// because the leader may have executed it.
#[test]
fn a_write_that_the_leader_may_have_is_not_distributed_after_the_order() {
    for seed in 0..4 {
        let mut world = Testbed::new(Plan {
            seed,
            ..Plan::racks(3)
        });
        world.settle(ms(5000));
        let leader = world.leader(0).unwrap();
        let follower = (leader + 1) % 3;
        let client = world.client(follower);
        world.block(leader, follower);
        world.call(client, "INCR c");
        world.plan.desired = None;
        world.run(ms(50));
        world.all().for_each(|node| world.tell_desired(node));
        world.await_replies(&[client]);
        world.heal_network();
        world.run(ms(1000));
        assert_eq!(world.keys(leader)["c"].value, Value::Text("1".into()));
    }
}

/// Node 2 copies unreplicated writes from node 1, and is cut off before it gets their log entries.
/// Tests that node 2 can still switch to the leaderless mode.
#[test]
fn a_new_copy_of_an_unelected_leader_leaves_the_order_without_a_leader() {
    let mut world = Testbed::new(Plan {
        level: Consistency::DcOne,
        delay: ms(40),
        ..Plan::racks(3)
    });
    world.ask(1, "SET k old");
    world.isolate(0);
    world.kill(2);
    world.run(ms(3000));
    assert!(world.ask(1, "SET k alone").text().is_some());
    world.restart(2);
    world.expect(ms(10_000), "the copy", |it| it.facts(2).position.is_some());
    world.isolate(2);
    world.plan.desired = None;
    world.all().for_each(|node| world.tell_desired(node));
    world.expect(ms(3000), "the order ends", |it| {
        it.facts(2).role == OrderRole::Classical
    });
}
