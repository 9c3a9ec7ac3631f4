//! Tests that leaders put a timestamp on every write if the log is archived for point-in-time
//! recovery.

use super::world::{Fault, World};
use super::{chosen, seeds};

#[test]
fn a_stamping_group_survives_faults_and_stamps_all_effects() {
    let mut calm = World::lasting(3, None);
    calm.begin_archive();
    let mut faults = calm.faults_with_stops();
    faults.extend((0..3).flat_map(|it| [Fault::LoseKey, Fault::Abort(it)]));
    let (mut repairs, mut unelected) = (0, 0);
    for seed in seeds(0..100) {
        let mut world = calm.clone();
        for (fault, rounds) in chosen(&faults, seed) {
            world.inject(fault);
            world.load();
            assert_eq!(world.run(rounds), Ok(()), "seed {seed}");
        }
        assert_eq!(world.recover(), Ok(()), "seed {seed}");
        for entry in world.saved_entries().filter(|it| !it.effects.is_empty()) {
            assert!(entry.stamp().is_some(), "seed {seed}: {entry:?}");
            repairs += u32::from(entry.repairs().is_some());
            unelected += u32::from(!entry.id.term.is_elected());
        }
    }
    assert!(repairs > 0 && unelected > 0, "{repairs} {unelected}");
}
