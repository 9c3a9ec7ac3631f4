//! Tests that slow and large requests harm at most their own client.

use std::time::Duration;

use dynomite_engine::RunState;
use dynomite_lifecycle::ProcessName;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;
use dynomite_sim::ring::{Freeze, Reply};
use dynomite_sim::time::ms;

use crate::testbed::{Plan, TIMEOUT, Testbed};

/// A ring that has served for a while, and its leader.
fn ring(plan: Plan) -> (Testbed, usize) {
    let mut world = Testbed::new(plan);
    world.run(TIMEOUT);
    let leader = world.leader(0).unwrap();
    (world, leader)
}

/// Makes the store unresponsive while it uses CPU time, as during a slow request.
fn compute(world: &mut Testbed, node: usize, time: Duration) {
    world.ring.freeze(node, Freeze::BusyStore);
    world.run(time);
}

fn term(world: &Testbed, node: usize) -> u64 {
    world.facts(node).position.unwrap().term.counter
}

/// A `DEL` with so many keys that the engine treats it as an expensive request. The simulated store
/// supports this command.
fn delete_many() -> String {
    format!("DEL{}", " kept".repeat(40))
}

#[track_caller]
fn expect_not_sent_again(world: &Testbed, request: usize) {
    let reply = &world.operations[request].reply;
    assert!(
        matches!(reply, Some(Reply::Error(it)) if it.contains("not sent again")),
        "{reply:?}"
    );
}

#[test]
fn a_store_that_works_keeps_its_lead_and_no_client_times_out() {
    for level in [Consistency::DcQuorum, Consistency::DcOne] {
        let (mut world, _) = ring(Plan {
            tokens: 2,
            level,
            ..Plan::racks(3)
        });
        assert_eq!(world.ask(0, "INCR n"), Reply::of("1"));
        let owner = usize::from(world.keys(0).is_empty());
        let leader = world.leader(owner).unwrap();
        let (before, clients) = (term(&world, leader), world.clients_at(world.all()));
        for client in &clients {
            world.pipeline(*client, &["GET n", "INCR n"]);
        }
        compute(&mut world, leader, 5 * TIMEOUT);
        world.thaw(leader);
        world.expect_no_errors(&clients);
        world.settle(ms(500));
        assert_eq!(
            (world.expect_exact_count("n"), term(&world, leader)),
            (7, before)
        );
    }
}

#[test]
fn a_handover_waits_for_the_slow_request() {
    let (mut world, leader) = ring(Plan::racks(3));
    let (other, before) = ((leader + 1) % 3, term(&world, leader));
    let client = world.client(other);
    world.call(client, "INCR n");
    compute(&mut world, leader, ms(200));
    world.set_state(leader, RunState::Standby);
    compute(&mut world, leader, 2 * TIMEOUT);
    assert_eq!((term(&world, other), world.keys(other).len()), (before, 0));
    world.thaw(leader);
    world.expect_no_errors(&[client]);
    assert_eq!(world.ask(other, "INCR n"), Reply::of("2"));
}

#[test]
fn an_endless_request_loses_the_lead_at_the_limit_and_reaches_no_other_store() {
    for place in [0, 1] {
        let (mut world, leader) = ring(Plan::racks(3));
        assert_eq!(world.ask(leader, "SET kept 1"), Reply::of("OK"));
        let client = world.client((leader + place) % 3);
        let request = world.call(client, &delete_many());
        compute(
            &mut world,
            leader,
            ENDLESS_SCRIPT_THRESHOLD.saturating_sub(ms(1000)),
        );
        assert_eq!(world.leader(0), Some(leader));
        compute(&mut world, leader, ms(3000));
        assert!(matches!(
            world.operations[request].reply,
            Some(Reply::Error(_))
        ));
        assert_eq!(world.ask(leader, "INCR kept"), Reply::of("2"));
    }
}

#[test]
fn only_light_requests_go_on_after_a_store_has_died() {
    for place in [0, 1] {
        let (mut world, leader) = ring(Plan::racks(3));
        assert_eq!(world.ask(leader, "SET kept 1"), Reply::of("OK"));
        let node = (leader + place) % 3;
        let (light, heavy) = (world.client(node), world.client(node));
        world.call(light, "INCR n");
        let request = world.call(heavy, &delete_many());
        compute(&mut world, leader, ms(200));
        world.kill_process(leader, ProcessName::Store);
        world.thaw(leader);
        world.expect_no_errors(&[light]);
        world.await_replies(&[heavy]);
        expect_not_sent_again(&world, request);
        assert_eq!(world.ask(node, "GET kept"), Reply::of("1"));
    }
}

#[test]
fn a_heavy_read_at_dc_one_stalls_and_ends_only_one_store() {
    let (mut world, leader) = ring(Plan {
        level: Consistency::DcOne,
        ..Plan::racks(3)
    });
    let node = (leader + 1) % 3;
    let client = world.client(node);
    let request = world.call(client, "DUMP k");
    compute(&mut world, node, 2 * TIMEOUT);
    assert_eq!(world.operations[request].reply, None);
    world.kill_process(node, ProcessName::Store);
    world.await_replies(&[client]);
    expect_not_sent_again(&world, request);
}

#[test]
fn large_answers_do_not_push_a_replica_out_of_the_log() {
    let (mut world, leader) = ring(Plan::racks(3));
    let value = "x".repeat(1_000_000);
    assert_eq!(
        world.ask(leader, &format!("SET v {value}")),
        Reply::of("OK")
    );
    assert_eq!(
        world.ask(leader, &format!("RPUSH l {value}")),
        Reply::of("1")
    );
    world.isolate((leader + 2) % 3);
    for request in ["GET v", "RPOPLPUSH l l"] {
        for turn in 0..80 {
            assert_eq!(
                world.ask((leader + turn % 2) % 3, request),
                Reply::of(&value)
            );
            world.operations.last_mut().unwrap().reply = None;
        }
    }
    world.run(ms(2000));
    world.heal_network();
    world.settle(ms(3000));
    assert_eq!(world.copies, 0);
}

#[test]
fn a_read_that_is_executed_again_sees_no_later_write_of_its_pipeline() {
    for earlier_pipelines in [0, 1] {
        let (mut world, leader) = ring(Plan::racks(3));
        let node = (leader + 1) % 3;
        let client = world.client(node);
        for _ in 0..earlier_pipelines {
            world.pipeline(client, &["GET other", "SET other 1"]);
            world.expect_no_errors(&[client]);
        }
        // Block the leader's messages to the client's node, so that its log entries reach only the
        // third replica.
        world.block(leader, node);
        let sent = world.pipeline(client, &["GET k", "SET k 1", "GET k"]);
        world.run(ms(50));
        assert_eq!(world.keys(leader).len(), 2 * earlier_pipelines);
        world.kill(leader);
        world.expect_no_errors(&[client]);
        let replies: Vec<_> = world.operations[sent].iter().map(|it| it.text()).collect();
        assert_eq!(replies, [None, Some("OK"), Some("1")]);
    }
}

#[test]
fn a_leader_that_wakes_up_does_not_depose_its_successor() {
    for seed in 1..=24 {
        let (mut world, leader) = ring(Plan {
            seed,
            ..Plan::racks(3)
        });
        let before = term(&world, leader);
        world.freeze(leader);
        world.run(ms(700));
        world.thaw(leader);
        world.run(ms(300));
        assert_eq!(term(&world, leader), before + 1, "seed {seed}");
    }
}

#[test]
fn leaders_that_stall_again_and_again_cause_few_elections() {
    let (mut world, leader) = ring(Plan::racks(3));
    let before = term(&world, leader);
    for _ in 0..12 {
        let leader = world.leader(0).unwrap();
        world.freeze(leader);
        world.run(ms(700));
        world.thaw(leader);
        world.run(ms(300));
        world.settle(ms(3000));
    }
    // Do not count deliberate handovers as elections. A leader that is still the leader after five
    // stalls counts as slow, and hands over its leadership on purpose.
    let engines = world.nodes.iter().filter_map(|it| it.engine());
    let handovers: u64 = engines.map(|it| it.report().slow_handovers).sum();
    assert!(handovers <= 2, "{handovers} handovers");
    let elections = term(&world, leader) - before - handovers;
    assert!((1..=4).contains(&elections), "{elections} elections");
}
