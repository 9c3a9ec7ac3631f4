//! Scenarios in which the network fails, or the operator is absent or sees stale objects.

use dynomite_api::crd::StorageMedium;

use crate::world::{RACKS, World};

pub(super) fn stale(world: &mut World) -> Result<(), String> {
    for _ in 0..6 {
        let pause = world.pause(1000, 8000)?;
        match world.random.below(5) {
            0 => {
                world.kill_something();
                // Allow the loss of writes that the last survivor lacks. The operator's stale view
                // may have cut off the third replica with an old address, so this crash can leave
                // only one survivor.
                if world.config.stale_ms > 0 {
                    world.excuse_what_survivors_lack();
                }
            }
            1 => world.change_settings(pause),
            2 => {
                let after = world.operator.actions + usize::try_from(pause % 9).unwrap_or(0) + 1;
                world.operator.dies_after = Some(after);
            }
            _ => {}
        }
    }
    world.settle_with_a_person()
}

/// Tests that nodes heal on their own while the operator is down, and that the returning operator
/// takes no pod down.
pub(super) fn operator_away(world: &mut World) -> Result<(), String> {
    let away_ms = world.config.away_ms;
    world.settle()?;
    world.operator_dies(away_ms);
    let back = world.now + away_ms;
    for _ in 0..world.random.between(2, 6) {
        world.pause(1000, 20_000)?;
        let name = world.any_node();
        let process = world.any_process();
        world.ring.kill_process(world.index(&name), process);
        // Kill one process at a time. If no replica were left, the nodes could not recover on their
        // own.
        world.until("nodes heal alone", 60_000, World::all_ready)?;
    }
    // Let clients write only rarely from now on, because more writes would test nothing new.
    world.config.write_every = 200;
    world.steps(back.saturating_sub(world.now))?;
    let before = world.pod_uids();
    world.settle()?;
    let after = world.pod_uids();
    if before != after {
        return Err("the operator's return has replaced pods".to_owned());
    }
    Ok(())
}

/// Tests rolling restarts on a lossy network, with racks cut off at the worst moments. No node
/// crashes.
pub(super) fn rough_roll(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.ring.network.loss_percent = *world.random.pick(&[0, 10, 30]).unwrap_or(&0);
    for round in 0..world.random.between(3, 6) {
        let letter = *world.random.pick(&RACKS).unwrap_or(&"a");
        // Begin a long partition before the change of the spec. A pod that is already terminating
        // waits only a limited time for its peers to merge its writes.
        let is_long = world.random.one_in(4);
        if is_long {
            let loss = std::mem::take(&mut world.ring.network.loss_percent);
            world.settle()?;
            world.ring.network.loss_percent = loss;
            world.cut_rack(letter);
            world.steps(6000)?;
        }
        if world.random.one_in(4) {
            world.edit(|spec| spec.hibernated = spec.storage.medium != StorageMedium::None);
        } else {
            world.change_settings(round);
        }
        let limit = world.now + 20_000;
        world.until("a pod leaves", 30_000, |it| {
            it.has_leaving_pod() || it.now >= limit
        })?;
        if is_long {
            world.steps(35_000)?;
        } else {
            world.pause(0, 1500)?;
            world.cut_rack(letter);
        }
        if world.random.one_in(2) {
            world.ring.break_blocked_connections();
        }
        world.pause(2000, 10_000)?;
        world.ring.heal_network();
        world.pause(1000, 15_000)?;
        world.edit(|spec| spec.hibernated = false);
    }
    world.ring.network.loss_percent = 0;
    Ok(())
}
