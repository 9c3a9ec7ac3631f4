//! Tests rings of two to five racks that are partitioned in random ways, and reconnect in a random
//! order.

use crate::random::Random;
use crate::world::{World, WorldConfig};

pub(super) fn configure(chance: &mut Random, config: &mut WorldConfig) {
    let sizes: &[usize] = if config.quorum {
        &[3, 3, 4, 5]
    } else {
        &[2, 3, 4, 5, 5]
    };
    (config.racks, config.nodes) = (chance.choose(sizes), 1);
    (config.misses_writes, config.write_every) = (true, 1);
    config.persistent |= chance.one_in(2);
}

/// Partitions the ring several times. A partition may begin before the ring has recovered from the
/// previous partition, and an administrator may delete a pod in between.
pub(super) fn splits(world: &mut World) -> Result<(), String> {
    world.settle()?;
    for _ in 0..world.random.between(2, 4) {
        let mut racks = world.config.letters()[..world.config.racks].to_vec();
        world.random.shuffle(&mut racks);
        let mut sides = Vec::new();
        while racks.len() > 1 && (sides.is_empty() || world.random.one_in(4)) {
            let size = world.random.choose(&[1, 2]).min(racks.len() - 1);
            sides.push(racks.split_off(racks.len() - size));
        }
        while !sides.is_empty() {
            for side in &sides {
                world.cut_racks(side);
            }
            let longest = world.random.choose(&[1000, 4000, 14_000]);
            world.pause(longest / 4, longest)?;
            if world.random.one_in(3) {
                world.ring.break_blocked_connections();
            }
            world.ring.heal_network();
            // Reconnect either one rack of the first cut-off set of racks, or that whole set. The
            // next round cuts the remaining racks off again.
            if sides[0].pop().is_none() || sides[0].is_empty() || !world.random.one_in(3) {
                sides.remove(0);
            }
        }
        if world.random.one_in(3) {
            world.pause(0, 2000)?;
            let name = world.any_node();
            world.begin_deletion(&name);
        } else if world.random.one_in(2) {
            world.pause(0, 3000)?;
            continue;
        }
        world.steps(8000)?;
        world.settle_with_a_person()?;
    }
    Ok(())
}
