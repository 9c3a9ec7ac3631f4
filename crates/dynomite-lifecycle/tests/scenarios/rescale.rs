//! Tests that during a rescale, a node saves the desired ring map (which node owns which keys) and
//! the keys that migrate to it.

use dynomite_api::contract::{OrderFacts, OrderPosition, Persistence};
use dynomite_lifecycle::{DesiredRefusal, accept};
use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::{DesiredRescale, Move, RescaleTask};
use dynomite_protocol::ring_map::{Owners, RingMap};
use dynomite_protocol::token::Token;

use crate::ordered;
use crate::world::{POD, World, desired};

fn owners(count: u32) -> Owners {
    Owners::of_ids((0..count).map(Token)).expect("the ids differ")
}

fn desired_rescale(map: &RingMap, task: Option<RescaleTask>) -> DesiredRescale {
    DesiredRescale {
        map: map.clone(),
        task,
        bytes_per_second: None,
    }
}

fn engine_facts(in_sync: bool) -> OrderFacts {
    OrderFacts {
        rescale: Some(Box::default()),
        position: Some(OrderPosition {
            in_sync,
            ..OrderPosition::default()
        }),
        ..OrderFacts::default()
    }
}

fn serving(persistence: Persistence) -> World {
    let mut desired = desired();
    desired.store.persistence = persistence;
    let mut world = World::new(desired);
    world.until_ready();
    world.order_facts = Some(engine_facts(true));
    world
}

#[test]
fn the_engine_gets_neither_map_nor_seeds_until_the_first_map_is_saved() {
    let mut world = serving(Persistence::Aof);
    let first = desired_rescale(&RingMap::first(owners(1)), None);
    assert!(world.life.may_serve_seeds());
    world.disk_full = true;
    world.desire(|desired| desired.rescale = Some(first.clone()));
    world.steps(100);
    assert!(world.life.is_ready() && !world.life.may_serve_seeds());
    assert_eq!(world.outline().rescale, None);
    world.disk_full = false;
    world.until("seeds", |world| world.life.may_serve_seeds());
    world.sidecar_restarts();
    assert_eq!(world.outline().rescale, Some(first));
}

#[test]
fn a_desired_rescale_never_steps_back() {
    use RescaleTask::{Copy, HandOver, Sweep};
    let to = |count| Move {
        owners: owners(count),
        source_term: Term::default(),
        target_term: Term::default(),
    };
    let first = RingMap::first(owners(1));
    let (abandoned, completed) = (first.abandoned(), first.completed(owners(2)));
    let mut world = serving(Persistence::Aof);
    for (map, task, is_taken) in [
        (&first, Some(Sweep), true),
        (&first, Some(Copy(to(2))), true),
        (&first, Some(Sweep), false),
        (&first, Some(Copy(to(3))), false),
        (&first, Some(HandOver(to(3))), false),
        (&first, Some(HandOver(to(2))), true),
        (&first, Some(Copy(to(2))), false),
        (&first, None, false),
        (&completed, Some(Sweep), true),
        (&abandoned, None, false),
        (&completed, None, true),
    ] {
        let (held, given) = (world.outline().rescale, Some(desired_rescale(map, task)));
        world.desire(|desired| desired.rescale.clone_from(&given));
        world.steps(5);
        let expected = if is_taken { &given } else { &held };
        assert_eq!(&world.outline().rescale, expected, "{given:?}");
    }
    let without_map = accept(POD, Some(&world.desired), &desired());
    assert_eq!(without_map, Err(DesiredRefusal::RingMap));
}

#[test]
fn an_engine_without_ring_maps_does_not_serve_a_rescaled_ring() {
    let mut world = serving(Persistence::Aof);
    world.order_facts = None;
    world.desire(|desired| {
        desired.rescale = Some(desired_rescale(&RingMap::first(owners(1)), None));
    });
    world.until("out of service", |world| !world.life.is_ready());
    assert!(world.outline().message.contains("spec.dynomite.image"));
}

#[test]
fn a_copy_counts_as_saved_once_the_replica_has_caught_up_and_written_it() {
    for (persistence, snapshots) in [
        (Persistence::None, 0),
        (Persistence::Aof, 0),
        (Persistence::Rdb, 1),
    ] {
        let mut world = serving(persistence);
        world.order_facts = Some(engine_facts(false));
        world.desire(|desired| desired.save_copy = Some(3));
        world.steps(100);
        assert_eq!(world.outline().saved_copy, None);
        world.order_facts = Some(engine_facts(true));
        world.until("a saved copy", |world| {
            world.outline().saved_copy == Some(3)
        });
        world.steps(100);
        assert_eq!(ordered(&world, "SaveStore"), snapshots);
        world.pod_is_replaced();
        assert_eq!(world.outline().saved_copy, None);
    }
}

#[test]
fn a_failed_snapshot_of_a_copy_is_repeated() {
    let mut world = serving(Persistence::Rdb);
    world.disk_full = true;
    world.desire(|desired| desired.save_copy = Some(3));
    world.until("a second attempt", |world| ordered(world, "SaveStore") == 2);
    assert_eq!(world.outline().saved_copy, None);
    world.disk_full = false;
    world.until("a saved copy", |world| {
        world.outline().saved_copy == Some(3)
    });
}
