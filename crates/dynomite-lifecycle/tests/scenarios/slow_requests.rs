//! Tests how a node handles slow requests and endless scripts in its store.

use dynomite_api::contract::Persistence;
use dynomite_lifecycle::{StoreObservation, reason};

use crate::world::{World, bootstrap, desired, one_rack};
use crate::{copies, found, ordered, remedied};

/// Lets time pass, with one health check in each second.
fn wait(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        world.step += 19;
        world.steps(1);
    }
}

fn occupied(mut world: World, by: StoreObservation) -> World {
    world.until_ready();
    world.ring.writes = false;
    world.occupied = Some(by);
    world
}

fn stays_ready(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        wait(world, 1);
        assert!(world.life.is_ready(), "{}", world.outline().message);
    }
}

#[test]
fn a_store_that_works_stays_ready_and_keeps_its_proof() {
    let mut world = occupied(World::new(desired()), StoreObservation::Working);
    stays_ready(&mut world, 200);
    assert!(found(&world, reason::SLOW_REQUEST).is_some());
    world.sidecar_restarts();
    wait(&mut world, 200);
    world.occupied = None;
    world.until_ready();
    assert_eq!((copies(&world), ordered(&world, "is restarted")), (1, 0));
    assert_eq!(world.outline().findings, []);
}

#[test]
fn a_store_that_freezes_during_a_slow_request_hangs() {
    let mut world = occupied(World::new(desired()), StoreObservation::RunsScript);
    stays_ready(&mut world, 20);
    world.store_slow = true;
    wait(&mut world, 13);
    assert!(!world.life.is_ready());
    assert!(found(&world, reason::STORE_HANGS).is_some());
    assert_eq!(found(&world, reason::SLOW_REQUEST), None);
}

#[test]
fn each_script_gets_a_minute_and_is_then_killed() {
    let mut world = occupied(World::new(desired()), StoreObservation::RunsScript);
    stays_ready(&mut world, 59);
    let script = world.occupied.take();
    stays_ready(&mut world, 1);
    world.occupied = script;
    stays_ready(&mut world, 59);
    assert!(world.occupied.is_some());
    stays_ready(&mut world, 4);
    assert_eq!(world.occupied, None);
    assert_eq!(remedied(&world), [reason::ENDLESS_SCRIPT]);
    assert_eq!(copies(&world), 1);
}

#[test]
fn an_endless_script_that_has_written_costs_a_restart_once_a_replica_can_be_copied() {
    let mut world = occupied(World::new(desired()), StoreObservation::RunsScript);
    world.script_has_written = true;
    world.ring.reachable = false;
    stays_ready(&mut world, 59);
    wait(&mut world, 100);
    let (message, _) = found(&world, reason::ENDLESS_SCRIPT).expect("it is found");
    assert!(message.contains("connection refused"), "{message}");
    assert!(world.occupied.is_some() && !world.life.is_ready());
    world.ring.reachable = true;
    world.until_ready();
    assert_eq!(remedied(&world), [reason::ENDLESS_SCRIPT]);
    assert_eq!((copies(&world), world.outline().findings), (2, vec![]));
}

#[test]
fn the_only_copy_is_restarted_for_a_script_only_if_its_log_has_every_write() {
    for (persistence, restarts) in [(Persistence::Aof, 1), (Persistence::None, 0)] {
        let mut desired = one_rack();
        desired.grant = Some(bootstrap());
        desired.store.persistence = persistence;
        let mut world = occupied(World::unborn(desired), StoreObservation::RunsScript);
        world.script_has_written = true;
        wait(&mut world, 64);
        assert_eq!(remedied(&world).len(), restarts, "{persistence:?}");
        assert_eq!(world.occupied.is_none(), restarts == 1);
    }
}
