//! Tests the cut-over from copying to live writes that ends a warm-up, both with and without
//! sequence numbers on writes.

use dynomite_api::contract::{EngineState, OrderPosition};
use dynomite_lifecycle::{Event, ProcessName, reason};

use crate::world::{World, desired};
use crate::{copies, numbered, ordered, until_cut};

#[test]
fn a_cut_that_takes_too_long_lets_the_writes_go() {
    // `limits` says how long writes may be buffered in each attempt at the cut-over, in ms.
    for (is_numbered, limits) in [
        (true, [250, 250, 250, 250, 250, 500].as_slice()),
        (false, &[2000, 2000, 2000]),
    ] {
        let mut world = World::new(desired());
        world.numbered = is_numbered;
        for &limit in limits {
            until_cut(&mut world);
            world.link_stands = true;
            let began = world.step;
            world.until("it lets go", |world| {
                let engine = world.engine.as_ref();
                engine.is_some_and(|engine| engine.state == EngineState::Standby) && !world.exposed
            });
            let held = (world.step - began) * 50;
            assert!(held <= limit + 100, "{held} ms of {limit}");
            assert!(held > limit / 2, "{held} ms of {limit}");
        }
        world.link_stands = false;
        world.until_ready();
        assert_eq!(copies(&world), 1, "the copy itself is still good");
    }
}

#[test]
fn writes_held_in_a_failed_cut_are_not_applied_after_the_next_cut() {
    let mut world = World::new(desired());
    until_cut(&mut world);
    world.link_stands = true;
    world.until("it lets go", |world| !world.exposed);
    let newest = world.newest();
    world.link_stands = false;
    world.until_ready();
    let older = world.twice.iter().filter(|write| **write < newest);
    assert_eq!(older.count(), 0, "{:?} before {newest}", world.twice);
}

#[test]
fn a_cut_fails_when_the_engine_stops_holding_writes() {
    let mut world = World::new(desired());
    until_cut(&mut world);
    world.until("between two orders", World::is_idle);
    if let Some(engine) = &mut world.engine {
        engine.state = EngineState::Standby;
    }
    world.steps(1);
    assert!(!world.exposed);
    world.until_ready();
    assert_eq!(copies(&world), 1, "the copy itself is still good");
    let mut world = World::new(desired());
    until_cut(&mut world);
    world.kill(ProcessName::Engine);
    assert!(!world.exposed);
    world.until_ready();
    assert_eq!(copies(&world), 1);
}

#[test]
fn where_writes_are_numbered_each_is_there_once() {
    // Vary the delay, so that the copy begins at each possible point in the stream of writes.
    for delay in 0..12 {
        let mut world = numbered();
        world.probing = false;
        world.kill(ProcessName::Store);
        world.steps(delay);
        world.until_ready();
        assert!(world.is_whole() && world.twice.is_empty(), "{delay}");
        assert_eq!(world.outline().proof.exact, Some(true));
        assert_eq!(world.outline().reason, "");
        let engine = world.engine.as_ref().expect("it runs");
        assert!(
            engine.received.is_past("c", 1),
            "what the donor had is adopted"
        );
    }
}

#[test]
fn where_writes_are_not_numbered_none_is_lost_and_the_node_says_that_it_is_not_exact() {
    let mut world = World::new(desired());
    world.until_ready();
    assert!(world.is_whole());
    assert!(!world.twice.is_empty(), "what was in flight came twice");
    assert_eq!(world.outline().proof.exact, Some(false));
    assert_eq!(world.outline().reason, reason::CUT_NOT_EXACT);
}

#[test]
fn a_donor_that_cannot_number_is_copied_all_the_same() {
    let mut world = numbered();
    world.donor_numbers = false;
    world.until_ready();
    assert!(world.is_whole());
    assert_eq!(world.outline().proof.exact, Some(false));
    assert_eq!(copies(&world), 1, "the copy itself is still good");
}

#[test]
fn a_cut_waits_until_every_coordinator_is_captured() {
    let mut world = numbered();
    world.cut_off = true;
    world.until("it says so", |world| {
        world.outline().reason == reason::CUT_NOT_COVERED
    });
    world.steps(100);
    assert!(!world.life.is_ready());
    assert!(world.outline().message.contains("c is not covered"));
    assert_eq!(copies(&world), 1, "the copy itself is still good");
    let began = world.step;
    world.cut_off = false;
    world.until_ready();
    assert!(world.twice.is_empty());
    assert!(world.step - began < 11_000 / 50, "the pause is bounded");
}

#[test]
fn a_coordinator_that_stays_away_ends_the_attempt() {
    let mut world = numbered();
    world.cut_off = true;
    world.steps(8000);
    assert!(!world.life.is_ready());
    assert!(copies(&world) > 1, "another donor is tried in the end");
}

#[test]
fn an_incomplete_capture_is_rejected() {
    let mut world = numbered();
    world.until("the copy is whole", |world| ordered(world, "Detach") > 0);
    world.capture_void = true;
    world.until("it starts again", |world| {
        world
            .log
            .iter()
            .any(|line| line.contains(reason::CAPTURE_LOST))
    });
    world.capture_void = false;
    world.until_ready();
    assert!(world.twice.is_empty() && copies(&world) > 1);
}

#[test]
fn a_stream_that_breaks_in_the_cut_lets_the_writes_go() {
    let mut world = numbered();
    world.until("the cut", |world| ordered(world, "PauseStream") > 0);
    world.link_stands = true;
    let began = world.step;
    world.until("it lets go", |world| {
        let engine = world.engine.as_ref();
        engine.is_some_and(|engine| engine.state == EngineState::Standby) && !world.exposed
    });
    assert!(world.step - began < 60);
    world.link_stands = false;
    world.until_ready();
    assert!(world.twice.is_empty());
}

#[test]
fn a_pod_with_a_new_address_waits_until_the_others_know_it() {
    let mut world = World::new(desired());
    world.unaware = vec!["d".to_owned()];
    world.until("it waits", |world| {
        world.outline().reason == reason::INTRODUCING
    });
    assert!(world.outline().message.contains('d'));
    world.steps(200);
    assert!(!world.life.is_ready() && !world.exposed);
    world.unaware.clear();
    world.until_ready();
    let mut world = World::new(desired());
    world.unaware = vec!["d".to_owned()];
    world.steps(46 * 20);
    world.until_ready();
    let said = |line: &String| line.contains(reason::NOT_INTRODUCED) && line.contains('d');
    assert!(world.log.iter().any(said), "bounded, and said");
}

#[test]
fn a_stream_that_breaks_off_goes_on_where_it_was() {
    let mut world = numbered();
    world.cut_off = true;
    world.until("followed", |world| ordered(world, "PauseStream") > 0);
    world.ring.reachable = false;
    world.steps(40);
    world.send(Event::DonorRefused {
        donor: "b".to_owned(),
        why: "unreachable".to_owned(),
    });
    world.steps(20);
    world.ring.reachable = true;
    world.cut_off = false;
    world.until_ready();
    assert_eq!(copies(&world), 1);
    let mut world = numbered();
    world.cut_off = true;
    world.until("followed", |world| ordered(world, "PauseStream") > 0);
    world.ring.reachable = false;
    let began = world.step;
    world.until("the next donor", |world| {
        world.life.donor().is_none_or(|donor| donor.name == "c")
    });
    assert!(world.step - began < 20 * 20, "it does not wait for long");
}

#[test]
fn an_engine_that_cannot_be_resumed_in_time_costs_the_proof() {
    let mut world = World::new(desired());
    until_cut(&mut world);
    world.engine_deaf = true;
    // Wait for longer than the engine buffers writes.
    world.steps(120);
    world.engine_deaf = false;
    world.until_ready();
    assert!(copies(&world) > 1, "it is copied again");
}

#[test]
fn a_copy_with_a_position_follows_its_engine_instead_of_detaching() {
    for (position, expected) in [(None, (1, 0)), (Some(OrderPosition::default()), (0, 1))] {
        let mut world = numbered();
        world.ring.position = position;
        world.until_ready();
        let commands = (ordered(&world, "Detach"), ordered(&world, "FollowFeed"));
        assert_eq!(commands, expected);
    }
}

#[test]
fn a_donor_that_counts_only_database_0_can_be_copied() {
    let mut world = World::new(desired());
    (world.numbered, world.other_keys) = (true, 5);
    world.until_ready();
    assert_eq!(copies(&world), 1);
}
