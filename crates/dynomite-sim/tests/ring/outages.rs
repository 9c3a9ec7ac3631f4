//! Tests that a healthy majority serves at once, without an operator, however the third replica is
//! broken.

use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::OrderRole;
use dynomite_sim::ring::{Operation, Reply};
use dynomite_sim::time::ms;
use test_tier::seeds;

use crate::testbed::{Plan, Testbed};

fn count(_: usize, _: Option<&Operation>) -> String {
    "INCR n".to_owned()
}

fn others(world: &Testbed, node: usize) -> Vec<usize> {
    world.all().filter(|it| *it != node).collect()
}

#[test]
fn a_follower_whose_messages_do_not_reach_its_leader_serves_within_two_seconds() {
    for seed in seeds(0..6) {
        let level = [Consistency::DcQuorum, Consistency::DcOne][usize::from(seed % 3 == 2)];
        let mut world = Testbed::new(Plan {
            seed,
            level,
            ..Plan::racks(3)
        });
        let leader = world.leader(0).unwrap();
        let follower = others(&world, leader)[0];
        let early = world.clients_at([follower]);
        world.block_dials(follower, leader);
        world.work(&early, ms(2200), count);
        let (clients, first) = (world.clients_at([follower]), world.operations.len());
        world.work(&clients, ms(15_000), count);
        world.expect_no_errors(&clients);
        let requests = world.operations[first..].iter();
        let longest = requests
            .map(|it| it.returned.saturating_sub(it.called))
            .max();
        assert!(longest < Some(ms(1000)), "seed {seed}: {longest:?}");
    }
}

#[test]
fn a_classical_node_copies_within_seconds_while_a_rack_is_silent() {
    for seed in seeds(0..4) {
        let mut world = Testbed::starting(Plan {
            seed,
            desired: None,
            ..Plan::racks(3)
        });
        world.expect(ms(5000), "all serve", |it| {
            it.all().all(|node| it.keeps_data(node))
        });
        let clients = world.clients_at(world.all());
        world.work(&clients, ms(1500), count);
        world.isolate(2);
        world.run(ms(4000));
        world.stop(0);
        world.restart(0);
        let (clients, first) = (world.clients_at([1]), world.operations.len());
        world.work(&clients, ms(4000), count);
        assert!(world.keeps_data(0), "seed {seed}: {}", world.report());
        // The store of node 1 has executed each of these writes, so no reply may say that a write
        // was refused.
        let says_refused = |it: &&Operation| matches!(&it.reply, Some(Reply::Error(it)) if it.contains("does not allow"));
        let wrong = world.operations[first..].iter().find(says_refused);
        assert!(wrong.is_none(), "seed {seed}: {wrong:?}");
    }
}

#[test]
fn a_leader_that_has_missed_the_end_of_the_order_fails_no_write_at_its_return() {
    for seed in seeds(0..6) {
        let mut world = Testbed::new(Plan {
            seed,
            ..Plan::racks(3)
        });
        let leader = world.leader(0).unwrap();
        let healthy = others(&world, leader);
        world.isolate(leader);
        world.run(ms(3000));
        world.plan.desired = None;
        for node in &healthy {
            world.tell_desired(*node);
        }
        world.expect(ms(5000), "the order ends", |it| {
            (healthy.iter()).all(|node| it.facts(*node).role == OrderRole::Classical)
        });
        let clients = world.clients_at(healthy);
        world.work(&clients, ms(2000), count);
        world.heal_network();
        world.work(&clients, ms(4000), count);
        world.tell_desired(leader);
        world.work(&clients, ms(4000), count);
        world.expect_no_errors(&clients);
    }
}

#[test]
fn a_peer_that_stays_silent_before_its_hello_delays_a_new_engine_only_for_seconds() {
    let mut tried = 0;
    for seed in 0..40 {
        let mut world = Testbed::starting(Plan {
            seed,
            delay: ms(40),
            level: Consistency::DcOne,
            ..Plan::racks(3)
        });
        world.isolate(0);
        let awaits_hello = |it: &Testbed| it.facts(2).obstacle.contains("still classical");
        if world.reaches(ms(200), awaits_hello) {
            tried += 1;
            world.block(1, 2);
            world.run(ms(6000));
            assert_eq!(world.ask(2, "SET k v"), Reply::of("OK"), "seed {seed}");
        }
    }
    assert!(tried > 0, "no engine has waited for a hello");
}
