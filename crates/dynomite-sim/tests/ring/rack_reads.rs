//! Tests follower reads, in which a follower answers quorum reads from its own store.

use std::time::Duration;

use dynomite_engine::Protection;
use dynomite_order::Protection as Rule;
use dynomite_sim::mutation::Without;
use dynomite_sim::ring::Reply;
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

/// Returns a ring that has the key `k`, its leader, and a follower.
fn with_key(plan: Plan) -> (Testbed, usize, usize) {
    let mut world = Testbed::new(plan);
    world.run(ms(1000));
    let leader = world.leader(0).unwrap();
    world.ask(leader, "SET k v");
    world.run(ms(200));
    let follower = (leader + 1) % world.plan.racks;
    (world, leader, follower)
}

fn without(protection: Option<Protection>) -> Plan {
    Plan {
        without: protection.map_or(Without::Nothing, Without::Engine),
        ..Plan::racks(3)
    }
}

/// Moves a node's clock. The engine does not treat a change of less than a second as a clock jump.
fn move_clock(world: &mut Testbed, node: usize, millis: i64) {
    world.nodes[node].clock_ms += millis;
    world.run(ms(500));
}

/// Sends a read and asserts its reply. Returns whether the reply came from a follower's store.
fn is_read_in_rack(world: &mut Testbed, node: usize, request: &str, expected: &str) -> bool {
    let before = world.rack_reads();
    assert_eq!(world.ask(node, request), Reply::of(expected), "{request}");
    world.rack_reads() > before
}

#[test]
fn a_plain_read_stays_in_its_rack_and_all_else_goes_to_the_leader() {
    for racks in [2, 3, 5] {
        let (mut world, leader, follower) = with_key(Plan::racks(racks));
        assert!(is_read_in_rack(&mut world, follower, "GET k", "v"));
        assert!(!is_read_in_rack(&mut world, leader, "GET k", "v"));
        assert!(!is_read_in_rack(&mut world, follower, "EXISTS k", "1"));
        move_clock(&mut world, follower, -300);
        assert!(!is_read_in_rack(&mut world, follower, "GET k", "v"));
    }
}

#[test]
fn a_miss_takes_as_long_as_a_hit() {
    let (mut world, _, follower) = with_key(Plan {
        delay: ms(40),
        ..Plan::racks(3)
    });
    let mut times = [Duration::ZERO; 2];
    for _ in 0..60 {
        for (time, request) in times.iter_mut().zip(["GET k", "GET none"]) {
            let start = world.now;
            world.ask(follower, request);
            *time += world.now.saturating_sub(start);
        }
    }
    assert!(world.rack_reads() > 50);
    assert!(times[1] < times[0] * 5 / 4, "{times:?}");
}

#[test]
fn a_key_that_a_follower_hides_early_is_read_at_the_leader() {
    let answers = |protection| {
        let (mut world, leader, follower) = with_key(without(protection));
        move_clock(&mut world, follower, 600);
        world.ask(leader, "SET e v PX 1000");
        world.run(ms(600));
        [follower, leader].map(|it| world.ask(it, "GET e") == Reply::of("v"))
    };
    assert_eq!(answers(None), [true, true]);
    // If a follower does not ask the leader about missing keys, its fast clock hides the key too
    // early. The key then reappears at the leader.
    assert_eq!(answers(Some(Protection::LeadersMisses)), [false, true]);
}

#[test]
fn a_read_turns_away_from_a_frozen_store() {
    let (mut world, _, follower) = with_key(Plan::racks(3));
    world.freeze_store(follower);
    let start = world.now;
    assert!(!is_read_in_rack(&mut world, follower, "GET k", "v"));
    assert!(
        world.now < start + ms(250),
        "{:?}",
        world.now.saturating_sub(start)
    );
    world.thaw(follower);
    world.settle(ms(5000));
    world.run(ms(1000));
    assert!(is_read_in_rack(&mut world, follower, "GET k", "v"));
}

/// Tests that a pipeline never reads a new value and then an old value. A writer increases `a` and
/// `b` together. The follower may answer the read of `a` itself, while the read of `b` finds no key
/// and goes to the leader.
#[test]
fn a_pipeline_never_sees_a_new_value_and_then_an_old_one() {
    let goes_back = |protection| {
        let (mut world, leader, follower) = with_key(Plan {
            delay: ms(15),
            ..without(protection)
        });
        let (writer, reader) = (world.client(leader), world.client(follower));
        let mut pipelines = Vec::new();
        for step in 0..3000 {
            if step % 17 == 0 {
                world.call(writer, &format!("MSET a {step:04} b {step:04}"));
            }
            if step % 3 == 0 {
                pipelines
                    .push(world.pipeline(reader, &["GET a", "GET k", "EXISTS k", "MGET b none"]));
            }
            world.run(ms(2));
        }
        world.run(ms(500));
        assert!(world.rack_reads() > 100);
        let number = |at: usize| {
            let reply = format!("{:?}", world.operations[at].reply.as_ref().unwrap());
            reply.matches(char::is_numeric).collect::<String>()
        };
        let seen = pipelines
            .iter()
            .flat_map(|it| [number(it.start), number(it.end - 1)]);
        !seen.is_sorted()
    };
    assert!(!goes_back(None));
    assert!(goes_back(Some(Protection::Order(Rule::ReadOrder))));
}
