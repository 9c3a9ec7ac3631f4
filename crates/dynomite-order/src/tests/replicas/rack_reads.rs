//! Tests follower reads, in which a follower answers quorum reads from its own store. Replica 0
//! leads at first.

use super::judge::Violation;
use super::world::{Fault, World};
use super::{play, seeded, seeds};
use crate::Protection;

fn with_data(size: usize, without: Option<Protection>) -> World {
    let mut world = World::new(size, without).with_receipts();
    world.write(0).and_then(|()| world.run(8)).unwrap();
    world
}

/// Sends a quorum read to replica 1. Returns whether replica 1 answered it from its own store.
fn read(world: &mut World) -> Result<bool, Violation> {
    let before = world.replica(1).follower_reads();
    world.submit(1, false, true);
    world.run(12)?;
    assert_eq!(world.open_requests(), 0);
    Ok(world.replica(1).follower_reads() > before)
}

#[test]
fn a_follower_reads_its_own_store_unless_something_is_unusual() -> Result<(), Violation> {
    for size in 2..=5 {
        assert!(read(&mut with_data(size, None))?, "{size} replicas");
    }
    let obstacles: [fn(&mut World); 2] = [
        |world| world.replica(1).store_mut().rank = 2,
        |world| world.replica(1).set_map_epoch(None),
    ];
    for obstacle in obstacles {
        let mut world = with_data(3, None);
        obstacle(&mut world);
        assert!(!read(&mut world)?);
    }
    Ok(())
}

#[test]
fn a_follower_that_lacks_an_acknowledged_write_asks_its_leader() {
    let outcome = |without| {
        let mut world = with_data(3, without);
        world.inject(Fault::Delay(0, 1));
        world.write(2)?;
        world.submit(1, false, true);
        world.run(2)?;
        world.inject(Fault::MendAll);
        world.run(12).map(|()| world.open_requests())
    };
    assert_eq!(outcome(None), Ok(0));
    assert_eq!(
        outcome(Some(Protection::ReadConflict)),
        Err(Violation::NotLinearizable)
    );
}

#[test]
fn reads_at_followers_survive_seeded_faults() {
    for (size, count) in [(3, 100), (5, 40)] {
        let calm = with_data(size, None);
        for seed in seeds(0..count) {
            let (mut world, schedule) = (calm.clone(), seeded(&calm, seed));
            let outcome = schedule[..4].iter().try_for_each(|&(fault, rounds)| {
                // Send reads without concurrent writes, so that the followers' own answers are
                // used.
                world
                    .others(size)
                    .for_each(|it| _ = world.submit(it, false, true));
                world.run(1 + rounds % 3)?;
                world.inject(fault);
                world.run(rounds)?;
                world.load();
                world.run(4)
            });
            let outcome = outcome.and_then(|()| play(world, &[]));
            assert_eq!(
                outcome,
                Ok(()),
                "{size} replicas, seed {seed}: {schedule:?}"
            );
        }
    }
}
