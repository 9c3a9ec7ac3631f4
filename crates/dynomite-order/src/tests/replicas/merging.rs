//! Tests that a `DC_ONE` write that only one replica has reaches the other replicas later. Replica
//! 0 leads at first.

use super::judge::Violation;
use super::world::{FAILOVER_DURATION_ROUNDS, Fault, World};
use crate::Protection;

/// Returns whether a write of the isolated replica 2 survives, if the leader's log only begins
/// after replica 2 was isolated.
fn survives_new_leader(without: Option<Protection>) -> Result<bool, Violation> {
    let mut world = World::new(3, without);
    world.inject(Fault::Isolate(2));
    world.run(FAILOVER_DURATION_ROUNDS)?;
    let item = world.submit(2, true, false);
    world.write(1)?;
    for fault in [Fault::Restart(0), Fault::Standby(1), Fault::Mend(0, 1)] {
        world.inject(fault);
        world.run(2 * FAILOVER_DURATION_ROUNDS)?;
    }
    assert!(world.is_leader(0));
    assert!(has_item(&mut world, 2, item));
    world.recover()?;
    Ok((0..3).all(|it| has_item(&mut world, it, item)))
}

fn has_item(world: &mut World, index: usize, item: u64) -> bool {
    let mut items = world.replica(index).store().lists.iter().flatten();
    items.any(|it| u64::from(*it) == item)
}

#[test]
fn a_leader_fetches_the_entries_that_a_merge_needs() {
    assert_eq!(survives_new_leader(None), Ok(true));
    assert_eq!(
        survives_new_leader(Some(Protection::LentEntries)),
        Ok(false)
    );
}

/// Returns whether a write of replica 2 reaches replica 0, if the only way is through replica 1,
/// which has made a full copy of replica 2.
fn passes_through_copy(without: Option<Protection>) -> Result<bool, Violation> {
    let mut world = World::new(3, without);
    world.inject(Fault::Isolate(2));
    world.write(1)?;
    world.inject(Fault::Isolate(1));
    world.run(FAILOVER_DURATION_ROUNDS)?;
    let item = world.submit(2, true, false);
    world.run(FAILOVER_DURATION_ROUNDS)?;
    for fault in [Fault::Restart(1), Fault::Mend(1, 2), Fault::Isolate(2)] {
        world.inject(fault);
        world.run(FAILOVER_DURATION_ROUNDS)?;
    }
    assert!(has_item(&mut world, 1, item));
    world.inject(Fault::Mend(0, 1));
    world.run(4 * FAILOVER_DURATION_ROUNDS)?;
    Ok(has_item(&mut world, 0, item))
}

#[test]
fn a_copy_gets_the_entries_that_a_merge_needs() {
    assert_eq!(passes_through_copy(None), Ok(true));
    assert_eq!(
        passes_through_copy(Some(Protection::EarlierEntries)),
        Ok(false)
    );
}

#[test]
fn a_replica_that_is_heard_again_is_awaited_until_its_writes_are_merged() -> Result<(), Violation> {
    let mut world = World::new(3, None);
    world.inject(Fault::Isolate(2));
    world.run(FAILOVER_DURATION_ROUNDS)?;
    let item = world.submit(2, true, false);
    world.run(8)?;
    world.inject(Fault::MendAll);
    world.inject(Fault::FreezeStore(2));
    world.run(12)?;
    assert!(!has_item(&mut world, 0, item));
    assert!(world.facts(0).awaits_writes);
    world.recover()?;
    assert!(has_item(&mut world, 0, item));
    assert!((0..3).all(|it| !world.facts(it).awaits_writes));
    Ok(())
}

#[test]
fn a_deposed_leader_that_stops_before_its_merge_leaves_a_record() -> Result<(), Violation> {
    let mut world = World::new(3, None);
    world.inject(Fault::Isolate(0));
    let item = world.submit(0, true, false);
    world.write(1)?;
    assert!(has_item(&mut world, 0, item));
    world.inject(Fault::MendAll);
    world.inject(Fault::Stop(0));
    world.run(FAILOVER_DURATION_ROUNDS)?;
    world.recover()?;
    assert!(!has_item(&mut world, 1, item));
    assert_ne!(world.replica(1).losses(), []);
    Ok(())
}
