//! Tests the warm-up of a cache, which is copied key by key.

use dynomite_api::contract::{EngineState, ProofKind, StoreKind};
use dynomite_lifecycle::{Event, FillProgress, ProcessName, reason};

use crate::world::{World, accept_local, desired};
use crate::{copies, distrust, kind, ordered, remedied};

fn cache() -> World {
    let mut desired = desired();
    desired.store.kind = StoreKind::Memcached;
    let mut world = World::new(desired);
    world.numbered = true;
    world
}

fn half_filled() -> World {
    let mut world = cache();
    world.until("a fill", |world| {
        world.outline().warm_up.is_some_and(|it| it.bytes_done > 0)
    });
    world
}

fn fills(world: &World) -> usize {
    ordered(world, "Fill {")
}

#[test]
fn a_cache_applies_writes_during_a_long_fill_and_serves_only_afterwards() {
    let mut world = half_filled();
    world.fill_steps = 2000;
    world.steps(1000);
    let progress = world.outline().warm_up.expect("it still copies");
    assert_eq!((progress.bytes_total, progress.attempt), (Some(2000), 1));
    assert!(
        progress
            .seconds_left
            .is_some_and(|it| (45..60).contains(&it)),
        "{progress:?}"
    );
    assert_eq!(
        world.engine.as_ref().map(|it| it.state),
        Some(EngineState::Resuming)
    );
    assert!(!world.life.donates());
    world.until_ready();
    assert_eq!(
        (kind(&world), fills(&world), copies(&world)),
        (ProofKind::WarmUp, 1, 0)
    );
}

#[test]
fn any_two_interruptions_start_the_fill_over() {
    let faults: [fn(&mut World); 5] = [
        |world| world.kill(ProcessName::Engine),
        |world| world.kill(ProcessName::Store),
        World::sidecar_restarts,
        World::meddle_with_engine,
        |world| {
            world.ring.reachable = false;
            world.steps(2);
            world.ring.reachable = true;
        },
    ];
    for (first, second) in faults.iter().flat_map(|it| faults.map(|other| (it, other))) {
        for pause in [0, 2, 5, 9, 14] {
            let mut world = half_filled();
            first(&mut world);
            world.steps(pause);
            second(&mut world);
            world.until_ready();
            assert!(fills(&world) >= 2 && world.is_whole(), "{:#?}", world.log);
        }
    }
}

#[test]
fn a_stalled_fill_moves_to_the_next_donor_and_its_late_end_proves_nothing() {
    let mut world = half_filled();
    let (stalled, _) = world.fill.take().expect("a fill runs");
    world.until("another fill", |world| world.fill.is_some());
    assert_eq!(ordered(&world, reason::COPY_STALLED), 1);
    world.send(Event::Done(stalled));
    assert_eq!(world.outline().warm_up.expect("it still copies").donor, "c");
    world.until_ready();
}

#[test]
fn no_fill_begins_while_a_coordinator_is_cut_off() {
    let mut world = cache();
    world.cut_off = true;
    world.steps(400);
    assert_eq!(fills(&world), 0);
    world.cut_off = false;
    world.until_ready();
}

#[test]
fn a_cache_that_has_missed_writes_is_filled_again() {
    let mut world = cache();
    world.until_ready();
    distrust(&mut world);
    world.until("another fill", |world| fills(world) == 2);
    assert!(!world.life.is_ready());
    world.until_ready();
}

#[test]
fn a_cache_without_a_donor_serves_none_of_its_old_items() {
    let mut world = cache();
    world.until_ready();
    world.no_clients = true;
    for _ in 0..2 {
        (world.ring.reachable, world.ring.writes) = (false, false);
        world.desire(|desired| desired.grant = None);
        world.kill(ProcessName::Engine);
        world.store.as_mut().expect("it runs").has.insert(1);
        world.ring.applied_is(&[].into());
        world.desire(|desired| desired.grant = Some(accept_local()));
        world.until_ready();
        assert_eq!(world.store.as_ref().map(|it| it.has.len()), Some(0));
    }
}

#[test]
fn a_cache_that_lost_most_of_its_copy_serves_with_a_warning() {
    for (percent, expected) in [(50, &[][..]), (93, &[reason::COPY_EVICTED])] {
        let mut world = half_filled();
        let (id, _) = world.fill.expect("a fill runs");
        let last = FillProgress {
            lost_percent: Some(percent),
            ..FillProgress::default()
        };
        world.send(Event::Filling(id, last));
        world.until_ready();
        assert_eq!(remedied(&world), expected);
    }
}
