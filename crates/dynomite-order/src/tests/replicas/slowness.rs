//! Tests which follower takes over from a slow leader. The different kinds of slowness are tested
//! in the simulation.

use super::judge::Violation;
use super::world::{Fault, World};

/// Slows down the leader, replica 0, for this many seconds. Returns the replica that leads
/// afterwards.
fn leader_after(
    seconds: u32,
    prepare: impl FnOnce(&mut World),
) -> Result<Option<usize>, Violation> {
    let mut world = World::new(3, None);
    assert!(world.is_leader(0));
    prepare(&mut world);
    world.throttle(0, seconds)?;
    let leader = (0..3).find(|it| world.is_leader(*it));
    world.recover().map(|()| leader)
}

#[test]
fn a_slow_leader_hands_over_only_to_a_serving_replica_whose_store_is_no_newer() {
    let upgrade = |world: &mut World, index| world.replica(index).store_mut().rank = 1;
    assert_eq!(leader_after(12, |_| ()), Ok(Some(1)));
    assert_eq!(
        leader_after(12, |it| it.inject(Fault::Standby(1))),
        Ok(Some(2))
    );
    assert_eq!(leader_after(12, |it| upgrade(it, 1)), Ok(Some(2)));
    let mut world = World::new(3, None);
    upgrade(&mut world, 1);
    upgrade(&mut world, 2);
    world.throttle(0, 30).unwrap();
    assert!(world.is_leader(0) && world.replica(0).slow_handovers() == 0);
}

#[test]
fn a_slow_leader_waits_longer_before_it_interrupts_a_move() {
    let pin = |world: &mut World| world.replica(0).pin_leader(true);
    assert_eq!(leader_after(12, pin), Ok(Some(0)));
    assert_eq!(leader_after(20, pin), Ok(Some(1)));
}
