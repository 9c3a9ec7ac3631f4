//! Tests one fault at a time, and checks the values and recovery times that the design promises.

use std::time::Duration;

use dynomite_engine::RunState;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::DesiredOrder;
use dynomite_sim::ring::{Operation, Reply};
use dynomite_sim::time::ms;

use crate::testbed::{Plan, TIMEOUT, Testbed};

fn count(_: usize, _: Option<&Operation>) -> String {
    "INCR n".to_owned()
}

fn isolate(world: &mut Testbed, node: usize) {
    world.isolate(node);
}

fn no_quorum() -> Reply {
    Reply::Error("ERR Dynomite: Failed to achieve Quorum".to_owned())
}

/// The leader if `leads` is true, and otherwise one of its followers.
fn victim(world: &Testbed, leads: bool) -> usize {
    (world.leader(0).unwrap() + usize::from(!leads)) % world.nodes.len()
}

#[test]
fn a_node_cut_off_for_a_minute_is_in_sync_in_two_seconds_without_a_copy() {
    for leads in [false, true] {
        let mut world = Testbed::new(Plan::racks(3));
        let away = victim(&world, leads);
        let clients = world.clients_at(world.all().filter(|node| *node != away));
        world.isolate(away);
        for write in 0..60_000 {
            world.call(
                clients[write % 2],
                &format!("SET k{} {write:0512}", write % 500),
            );
            if write % 10 == 9 {
                world.run(ms(10));
            }
        }
        world.expect_no_errors(&clients);
        assert_eq!(world.keys(away).len(), 0);
        world.heal_network();
        world.settle(ms(2000));
        assert_eq!((world.keys(away).len(), world.copies), (500, 0));
        assert_eq!(
            world.ask(away, "GET k499"),
            Reply::of(format!("{:0512}", 59_999))
        );
    }
}

#[test]
fn a_node_that_has_missed_more_than_the_log_gets_a_copy() {
    let mut world = Testbed::new(Plan::racks(3));
    let away = victim(&world, false);
    let other = (away + 1) % 3;
    world.isolate(away);
    let megabyte = "x".repeat(1_000_000);
    for write in 0..70 {
        let request = format!("SET large {write}{megabyte}");
        assert_eq!(world.ask(other, &request), Reply::of("OK"));
        world.operations.last_mut().unwrap().request.clear();
    }
    world.run(ms(2000));
    world.heal_network();
    let clients = [world.client(other)];
    world.work(&clients, ms(200), count);
    world.expect_no_errors(&clients);
    world.settle(ms(5000));
    assert_eq!(world.copies, 1);
    assert_eq!(
        world.ask(away, "GET large"),
        Reply::of(format!("69{megabyte}"))
    );
    assert!(world.expect_exact_count("n") > 10);
}

/// Clients at the other nodes increment a counter while the leader fails. Returns their longest
/// wait.
fn fail_over(seed: u64, racks: usize, fault: fn(&mut Testbed, usize)) -> Duration {
    let mut world = Testbed::new(Plan {
        seed,
        ..Plan::racks(racks)
    });
    // Wait for one request timeout first, because a newer leader still tolerates an unresponsive
    // store.
    world.run(TIMEOUT);
    let old = world.leader(0).unwrap();
    let clients = world.clients_at(world.all().filter(|node| *node != old));
    world.work(&clients, ms(50 + seed * 7), count);
    fault(&mut world, old);
    world.work(&clients, ms(1500), count);
    world.expect_no_errors(&clients);
    let waits = world
        .sent("INCR")
        .map(|it| it.returned.saturating_sub(it.called));
    let longest = waits.max().unwrap();
    world.heal_network();
    world.thaw(old);
    if world.state(old).is_none() {
        world.restart(old);
    }
    world.work(&clients, ms(500), count);
    world.expect_no_errors(&clients);
    world.settle(ms(5000));
    assert!(world.expect_exact_count("n") > 100);
    longest
}

#[track_caller]
fn expect_failover(limit: Duration, fault: fn(&mut Testbed, usize)) {
    for (seed, racks) in (1..).zip([3, 3, 3, 3, 5, 5]) {
        let longest = fail_over(seed, racks, fault);
        assert!(longest < limit, "seed {seed}: a client waited {longest:?}");
    }
}

#[test]
fn a_killed_leader_is_replaced_within_a_second_without_errors() {
    expect_failover(ms(1000), Testbed::kill);
}

#[test]
fn a_frozen_leader_is_replaced_within_a_second_without_errors() {
    expect_failover(ms(1000), Testbed::freeze);
}

#[test]
fn a_leader_that_is_cut_off_is_replaced_within_a_second_without_errors() {
    expect_failover(ms(1000), isolate);
}

#[test]
fn a_leader_on_standby_hands_over_before_its_followers_miss_it() {
    expect_failover(ms(500), |world, node| {
        world.set_state(node, RunState::Standby);
    });
}

#[test]
fn a_leader_with_a_frozen_store_hands_over_without_errors() {
    expect_failover(ms(2000), Testbed::freeze_store);
}

#[test]
fn the_clients_of_a_follower_with_a_frozen_store_get_their_answers_elsewhere() {
    for (seed, distance) in [(1, 1), (2, 2)] {
        let mut world = Testbed::new(Plan {
            seed,
            ..Plan::racks(3)
        });
        let leader = world.leader(0).unwrap();
        let follower = (leader + distance) % 3;
        let clients = world.clients_at([follower]);
        world.work(&clients, ms(50 + seed * 7), count);
        world.freeze_store(follower);
        world.work(&clients, ms(100), count);
        // Fill the replication logs, so that the other racks drop each entry as soon as they are
        // allowed to.
        for _ in 0..5 {
            world.ask(leader, &format!("SET large {}", "x".repeat(1 << 20)));
        }
        world.work(&clients, ms(1300), count);
        world.thaw(follower);
        world.settle(ms(5000));
        world.expect_no_errors(&clients);
        assert!(world.expect_exact_count("n") > 10);
    }
}

#[test]
fn a_store_that_was_frozen_for_long_needs_no_copy() {
    let mut world = Testbed::new(Plan::racks(3));
    world.run(TIMEOUT);
    let old = world.leader(0).unwrap();
    world.freeze_store(old);
    world.run(ms(10_000));
    assert_eq!(world.ask((old + 1) % 3, "INCR n"), Reply::of("1"));
    world.thaw(old);
    world.settle(ms(2000));
    let base = |node| world.facts(node).position.unwrap().base;
    assert_eq!((base(old), world.copies), (base((old + 1) % 3), 0));
}

#[test]
fn the_second_of_two_racks_goes_on_within_a_second() {
    for fault in [Testbed::kill, Testbed::freeze, isolate] {
        let mut world = Testbed::new(Plan {
            level: Consistency::DcOne,
            ..Plan::racks(2)
        });
        let old = world.leader(0).unwrap();
        world.run(ms(500));
        fault(&mut world, old);
        let since = world.now;
        assert_eq!(world.ask(1 - old, "INCR n"), Reply::of("1"));
        assert!(world.now < since + ms(1000), "{}", world.report());
    }
}

#[test]
fn a_new_leader_with_a_frozen_store_hands_over_after_the_timeout() {
    let mut world = Testbed::new(Plan::racks(3));
    let old = world.leader(0).unwrap();
    world.freeze_store(old);
    let client = world.client(old);
    world.call(client, "SET k v");
    world.expect(TIMEOUT + ms(500), "another replica leads", |world| {
        world.leader(0).is_some_and(|leader| leader != old)
    });
    assert_eq!(world.ask(old, "INCR n"), Reply::of("1"));
}

#[test]
fn both_sides_of_a_partition_write_at_dc_one_and_merge() {
    for leads in [false, true] {
        let mut world = Testbed::new(Plan {
            level: Consistency::DcOne,
            ..Plan::racks(3)
        });
        let alone = victim(&world, leads);
        let other = (alone + 1) % 3;
        assert_eq!(world.ask(alone, "SET old 1"), Reply::of("OK"));
        world.settle(ms(500));
        world.isolate(alone);
        world.run(ms(2500));
        for (node, request, reply) in [
            (alone, "SET both minority", "OK"),
            (other, "SET both majority", "OK"),
            (alone, "SET left 1", "OK"),
            (alone, "INCR left", "2"),
            (alone, "DEL old", "1"),
            (other, "SET right 3", "OK"),
            (alone, "GET both", "minority"),
        ] {
            assert_eq!(world.ask(node, request), Reply::of(reply), "{request}");
        }
        world.heal_network();
        world.settle(ms(4000));
        for node in world.all() {
            let read =
                ["both", "left", "right", "old"].map(|it| world.ask(node, &format!("GET {it}")));
            let expected = [
                Reply::of("majority"),
                Reply::of("2"),
                Reply::of("3"),
                Reply::Nil,
            ];
            assert_eq!(read, expected, "at n{node}");
        }
        let conflicts: u64 = world.all().map(|node| world.facts(node).conflicts).sum();
        assert_eq!((conflicts, world.copies), (1, 0));
    }
}

fn lost_writes(world: &Testbed, node: usize) -> u64 {
    world
        .facts(node)
        .losses
        .iter()
        .flatten()
        .map(|it| it.writes)
        .sum()
}

#[test]
fn a_request_in_flight_is_no_conflict_with_its_later_writes() {
    for (has_rival, expected, lost) in [(false, "301", 0), (true, "2", 300)] {
        let mut world = Testbed::new(Plan {
            level: Consistency::DcOne,
            ..Plan::racks(3)
        });
        let (alone, leader) = (victim(&world, false), victim(&world, true));
        let other = 3 - alone - leader;
        // Block the way back, so that the request reaches the leader but its answer never arrives.
        world.block(leader, alone);
        world.block(other, alone);
        let client = world.client(alone);
        let first = world.call(client, "INCR n");
        world.run(ms(100));
        world.isolate(alone);
        world.run(ms(2500));
        assert_eq!(world.operations[first].reply, Some(Reply::of("1")));
        for _ in 0..300 {
            world.ask(alone, "INCR n");
        }
        if has_rival {
            world.ask(leader, "INCR n");
        }
        world.heal_network();
        world.settle(ms(4000));
        for node in world.all() {
            assert_eq!(world.ask(node, "GET n"), Reply::of(expected));
            assert_eq!(lost_writes(&world, node), lost, "at n{node}");
        }
    }
}

#[test]
fn the_minority_refuses_dc_quorum() {
    for leads in [false, true] {
        let mut world = Testbed::new(Plan::racks(3));
        let alone = victim(&world, leads);
        assert_eq!(world.ask(alone, "SET k old"), Reply::of("OK"));
        world.isolate(alone);
        world.run(ms(2500));
        assert_eq!(world.ask((alone + 1) % 3, "SET k new"), Reply::of("OK"));
        assert_eq!(world.ask(alone, "GET k"), no_quorum());
        assert_eq!(world.ask(alone, "SET k lost"), no_quorum());
        world.heal_network();
        world.settle(ms(4000));
        assert_eq!(world.ask(alone, "GET k"), Reply::of("new"));
    }
}

#[test]
fn a_ring_of_two_racks_survives_the_restart_of_each_node() {
    for level in [Consistency::DcOne, Consistency::DcQuorum] {
        let mut world = Testbed::new(Plan {
            level,
            ..Plan::racks(2)
        });
        for leads in [false, true, true, false] {
            let node = victim(&world, leads);
            assert!(matches!(world.ask(node, "INCR n"), Reply::Text(_)));
            world.settle(ms(500));
            world.kill(node);
            world.run(ms(1500));
            let reply = world.ask(1 - node, "INCR n");
            assert_eq!(
                reply == no_quorum(),
                level == Consistency::DcQuorum,
                "{reply:?}"
            );
            world.restart(node);
            world.settle(ms(5000));
        }
        let expected = if level == Consistency::DcOne { 8 } else { 4 };
        assert_eq!((world.expect_exact_count("n"), world.copies), (expected, 4));
    }
}

#[test]
fn a_copy_from_before_the_first_election_starts_no_second_history() {
    let mut world = Testbed::starting(Plan::racks(3));
    world.isolate(2);
    world.expect(ms(2000), "a leader is elected", |it| it.leader(0).is_some());
    assert_eq!(world.ask(0, "INCR n"), Reply::of("1"));
    world.kill(1);
    world.heal_network();
    world.isolate(0);
    world.restart(1);
    world.run(ms(6000));
    assert_eq!(world.state(1), Some(RunState::Normal));
    assert_eq!(world.ask(1, "INCR n"), no_quorum());
    world.heal_network();
    world.settle(ms(5000));
    assert_eq!(world.ask(2, "INCR n"), Reply::of("2"));
}

#[test]
fn a_first_leader_that_nobody_followed_overrules_no_acknowledged_write() {
    let mut world = Testbed::starting(Plan {
        delay: ms(20),
        ..Plan::racks(3)
    });
    world.isolate(0);
    let has_history =
        |world: &Testbed, node| world.facts(node).position.is_some_and(|it| it.history != 0);
    world.expect(ms(2000), "a leader is elected", |it| {
        has_history(it, 1) || has_history(it, 2)
    });
    let stale = if has_history(&world, 1) { 1 } else { 2 };
    let survivor = 3 - stale;
    world.heal_network();
    world.isolate(stale);
    world.expect(ms(5000), "another leader is elected", |it| {
        it.leader(0).is_some()
    });
    assert_eq!(world.ask(survivor, "INCR n"), Reply::of("1"));
    world.kill(0);
    world.heal_network();
    world.isolate(survivor);
    world.restart(0);
    world.run(ms(3000));
    assert_eq!(
        (world.state(0), world.keys(0).len()),
        (Some(RunState::Normal), 0)
    );
    world.heal_network();
    world.settle(ms(8000));
    assert_eq!(world.ask(0, "INCR n"), Reply::of("2"));
}

#[test]
fn a_node_that_missed_the_first_election_joins_and_nobody_is_apart() {
    let mut world = Testbed::starting(Plan {
        level: Consistency::DcOne,
        ..Plan::racks(3)
    });
    world.isolate(2);
    world.run(ms(500));
    assert_eq!(world.ask(0, "SET left 1"), Reply::of("OK"));
    assert_eq!(world.ask(2, "SET right 2"), Reply::of("OK"));
    world.heal_network();
    let is_apart = |world: &Testbed| world.all().any(|node| world.facts(node).apart);
    for _ in 0..2000 {
        world.run(ms(1));
        assert!(!is_apart(&world), "{}", world.report());
    }
    world.settle(ms(500));
    assert_eq!((world.keys(2).len(), world.copies), (2, 0));
}

/// Two of three nodes are killed, and one of them restarts. Returns the ring, the node that was not
/// killed, and the node that is still down.
fn ring_without_a_majority_that_remembers(wait: Option<Duration>) -> (Testbed, usize, usize) {
    let mut world = Testbed::new(Plan {
        desired: Some(DesiredOrder {
            wait,
            ..DesiredOrder::default()
        }),
        ..Plan::racks(3)
    });
    let away = world.leader(0).unwrap();
    let (survivor, returns) = ((away + 1) % 3, (away + 2) % 3);
    assert_eq!(world.ask(survivor, "INCR n"), Reply::of("1"));
    world.settle(ms(500));
    world.kill(away);
    world.kill(returns);
    world.restart(returns);
    world.run(ms(15_000));
    assert_eq!(world.state(returns), Some(RunState::Normal));
    assert_eq!(world.leader(0), None, "{}", world.report());
    assert_eq!(world.ask(survivor, "INCR n"), no_quorum());
    (world, survivor, away)
}

#[test]
fn without_a_majority_that_remembers_the_ring_goes_on_after_the_wait() {
    let (mut world, survivor, away) = ring_without_a_majority_that_remembers(Some(ms(20_000)));
    world.expect(ms(7000), "a leader is elected", |it| it.leader(0).is_some());
    assert!(world.now > ms(20_000));
    assert_eq!(world.ask(survivor, "INCR n"), Reply::of("2"));
    world.restart(away);
    world.settle(ms(5000));
    assert_eq!(world.expect_exact_count("n"), 2);
}

#[test]
fn without_a_majority_that_remembers_the_ring_goes_on_when_all_are_heard() {
    let (mut world, survivor, away) = ring_without_a_majority_that_remembers(None);
    world.run(ms(60_000));
    assert_eq!(world.ask(survivor, "INCR n"), no_quorum());
    world.restart(away);
    world.settle(ms(5000));
    assert_eq!(world.ask(away, "INCR n"), Reply::of("2"));
}
