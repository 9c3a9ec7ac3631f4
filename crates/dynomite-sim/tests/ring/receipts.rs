//! Tests followers that confirm a write as soon as they receive it, before their store has executed
//! it.

use dynomite_lifecycle::ProcessName;
use dynomite_protocol::consistency::Consistency;
use dynomite_sim::ring::Reply;
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

/// Returns a ring, and a follower that confirms writes as they arrive, before its store executes
/// them.
fn after_a_run(level: Consistency) -> (Testbed, usize) {
    let mut world = Testbed::new(Plan {
        level,
        ..Plan::lasting(3)
    });
    world.run(ms(1000));
    let follower = (world.leader(0).unwrap() + 1) % 3;
    for _ in 0..40 {
        world.ask(follower, "SET k old");
    }
    (world, follower)
}

fn write_past_the_store(world: &mut Testbed, follower: usize) {
    let start = world.now;
    world.freeze_store(follower);
    assert_eq!(world.ask(follower, "SET k new"), Reply::of("OK"));
    assert!(world.now < start + ms(50), "the write has waited");
}

#[test]
fn a_direct_read_sees_the_last_write_of_a_run() {
    let (mut world, follower) = after_a_run(Consistency::DcOne);
    world.network.delay = ms(0);
    for length in 20..30 {
        let before = world.confirmed_on_receipt();
        for value in 0..=length {
            world.ask(follower, &format!("SET k {value}"));
        }
        assert!(world.confirmed_on_receipt() > before);
        assert_eq!(world.ask(follower, "GET k"), Reply::of(length.to_string()));
    }
}

#[test]
fn a_read_that_waits_for_a_frozen_store_turns_to_another_rack() {
    let (mut world, follower) = after_a_run(Consistency::DcOne);
    write_past_the_store(&mut world, follower);
    assert_eq!(world.ask(follower, "GET k"), Reply::of("new"));
    world.thaw(follower);
    world.settle(ms(5000));
}

#[test]
fn a_backup_learns_of_a_write_that_no_followers_store_has() {
    let (mut world, follower) = after_a_run(Consistency::DcQuorum);
    world.run(ms(20));
    let (third, leader) = ((follower + 1) % 3, (follower + 2) % 3);
    world.separate(leader, third);
    write_past_the_store(&mut world, follower);
    let [ahead, behind] = [follower, third].map(|node| {
        world
            .with_engine(node, |engine, now| engine.received(now).unwrap())
            .unwrap()
    });
    assert_eq!(behind.awaits(&ahead), 0);
    assert_eq!(behind.awaits(&ahead.with_confirmed()), 1);
}

#[test]
fn no_leader_is_elected_without_a_write_that_a_dead_process_has_confirmed() {
    for process in [ProcessName::Store, ProcessName::Engine] {
        let (mut world, follower) = after_a_run(Consistency::DcQuorum);
        let (third, leader) = ((follower + 1) % 3, (follower + 2) % 3);
        world.separate(leader, third);
        write_past_the_store(&mut world, follower);
        world.isolate(leader);
        world.kill_process(follower, process);
        world.thaw(follower);
        world.run(ms(8000));
        let read = world.ask(third, "GET k");
        assert_ne!(read, Reply::of("old"));
        // Expect the new value only if just the store was killed. Its engine then still has the
        // write, so the two followers need not wait for their leader.
        assert_eq!(
            read == Reply::of("new"),
            process == ProcessName::Store,
            "{}",
            world.report()
        );
        world.heal_network();
        world.settle(ms(30_000));
        assert_eq!(world.ask(third, "GET k"), Reply::of("new"));
    }
}
