//! Tests followers that *confirm on receipt*: they acknowledge entries before their stores have
//! executed them. Replica 0 leads at first.

use dynomite_protocol::order::LossCause;

use super::judge::Violation;
use super::world::{FAILOVER_DURATION_ROUNDS, Fault, World};
use super::{chosen, play, seeds};
use crate::Protection;

/// Sets up a write that replica 1 has acknowledged to the client although its store has not
/// executed it. Only the leader and the log of replica 1 have the write.
fn ahead_of_store(calm: World) -> World {
    let mut world = calm.with_receipts();
    assert!(world.is_leader(0));
    world.inject(Fault::Delay(0, 2));
    world.inject(Fault::FreezeStore(1));
    world.write(1).unwrap();
    assert!(world.replica(1).is_ahead_of_store());
    world
}

fn lose_leader(mut world: World) -> Result<World, Violation> {
    world.inject(Fault::Isolate(0));
    world.inject(Fault::Mend(1, 2));
    for _ in 0..3 {
        world.run(FAILOVER_DURATION_ROUNDS)?;
        world.load();
    }
    world.recover()?;
    Ok(world)
}

#[test]
fn a_stalled_store_stops_the_confirmations() -> Result<(), Violation> {
    let mut world = ahead_of_store(World::new(3, None));
    world.submit(1, true, true);
    world.run(12)?;
    assert_eq!(world.open_requests(), 1);
    world.recover()?;
    assert_eq!(world.open_requests(), 0);
    Ok(())
}

#[test]
fn only_a_whole_group_of_one_release_without_a_move_confirms_on_receipt() -> Result<(), Violation> {
    let obstacles: [fn(&mut World); 4] = [
        |world| world.inject(Fault::Isolate(2)),
        |world| world.inject(Fault::Standby(2)),
        |world| world.replica(2).store_mut().rank = 2,
        |world| world.replica(1).set_map_epoch(None),
    ];
    let none: fn(&mut World) = |_| ();
    for (obstacle, open) in obstacles.map(|it| (it, 1)).into_iter().chain([(none, 0)]) {
        let mut world = World::new(3, None).with_receipts();
        obstacle(&mut world);
        world.inject(Fault::FreezeStore(1));
        world.submit(1, true, true);
        world.run(12)?;
        assert_eq!(world.open_requests(), open);
    }
    Ok(())
}

#[test]
fn an_answered_write_survives_any_fault_and_the_loss_of_the_leader() {
    let ahead = ahead_of_store(World::new(3, None));
    for fault in ahead.faults_with_stops() {
        let mut world = ahead.clone();
        world.inject(fault);
        assert_eq!(lose_leader(world).err(), None, "{fault:?}");
    }
}

#[test]
fn a_salvage_would_drop_an_answered_write() {
    for without in [None, Some(Protection::ConfirmedEntries)] {
        let mut world = ahead_of_store(World::new(3, without));
        world.inject(Fault::Abort(1));
        let harm = lose_leader(world).err();
        assert_ne!(harm, Some(Violation::NoRecovery));
        assert_eq!(harm.is_some(), without.is_some(), "{harm:?}");
    }
}

#[test]
fn a_rejection_and_a_crash_cost_one_key_and_leave_a_record() -> Result<(), Violation> {
    let mut world = World::new(3, None).with_receipts();
    let history = world.facts(0).position.map(|it| it.history);
    world.inject(Fault::FreezeStore(1));
    world.inject(Fault::FreezeStore(2));
    world.write(1)?;
    world.run(2)?;
    for fault in [Fault::Abort(1), Fault::Abort(2), Fault::Restart(0)] {
        world.inject(fault);
    }
    world.recover()?;
    for replica in 0..3 {
        let facts = world.facts(replica);
        assert_eq!(facts.position.map(|it| it.history), history);
        let mut losses = facts.losses.into_iter().flatten();
        assert!(losses.any(|it| it.cause == LossCause::Rejected));
    }
    Ok(())
}

#[test]
fn a_leader_repairs_a_rejected_entry_that_was_confirmed_on_receipt() -> Result<(), Violation> {
    let mut world = ahead_of_store(World::new(3, None));
    world.inject(Fault::Abort(1));
    world.recover()?;
    assert_eq!(world.repairs_and_copies(), (1, 0));
    Ok(())
}

#[test]
fn a_later_rejection_puts_no_answered_write_in_doubt() -> Result<(), Violation> {
    let mut world = ahead_of_store(World::new(3, None));
    world.inject(Fault::LoseKey);
    world.submit(0, true, true);
    world.run(4)?;
    assert_eq!(lose_leader(world)?.repairs_and_copies(), (1, 0));
    Ok(())
}

#[test]
fn receipts_among_seeded_faults_lose_no_write() {
    for (size, count) in [(2, 15), (3, 80), (5, 5)] {
        for world in [World::lasting(size, None), World::new(size, None)] {
            let world = world.with_receipts();
            let mut faults = world.faults_with_stops();
            faults.extend((0..size).flat_map(|it| [Fault::FreezeStore(it), Fault::LoseKey]));
            // Heal often, because followers acknowledge entries ahead of their stores only while
            // all replicas are healthy.
            faults.extend(vec![Fault::MendAll; faults.len() / 3]);
            for seed in seeds(0..count) {
                let mut world = world.clone();
                // Load the replicas first, so that the first fault strikes while there are entries
                // that no follower's store has executed.
                world.load();
                world.run(4).unwrap();
                assert!((0..size).any(|it| world.replica(it).is_ahead_of_store()));
                let schedule = chosen(&faults, seed);
                assert_eq!(
                    play(world, &schedule),
                    Ok(()),
                    "{size} replicas, seed {seed}: {schedule:?}"
                );
            }
        }
    }
}

/// Replica 2 restarts from its files, and so leads without knowing the ids of executed requests. It
/// replays an unreplicated write of replica 1, and knows only that write's id. Replica 1 then makes
/// a full copy, joins, and later leads. It must not assume that it knows all ids when replica 0
/// retries its requests.
#[test]
fn the_id_of_a_merged_write_does_not_pass_for_all_ids_of_a_copy() {
    let mut world = World::lasting(3, None).with_receipts();
    world.load();
    world.run(4).unwrap();
    let schedule = [
        (Fault::Stop(0), 1),
        (Fault::Delay(2, 0), FAILOVER_DURATION_ROUNDS),
        (Fault::MendAll, 1),
        (Fault::Delay(1, 0), 8),
        (Fault::Standby(2), 5),
        (Fault::Isolate(1), 8),
        (Fault::Stop(2), 1),
        (Fault::FreezeStore(1), 22),
        (Fault::MendAll, 25),
        (Fault::Stop(1), 1),
        (Fault::MendAll, 8),
        (Fault::Delay(0, 1), 1),
    ];
    assert_eq!(play(world, &schedule), Ok(()));
}

/// Replica 2 is elected right after a full copy, so its log is too short for the other two replicas
/// to catch up from. Both need a full copy. Each reports that only after it has fetched all entries
/// from the replication backlogs.
#[test]
fn two_replicas_that_fetch_from_backlogs_do_not_copy_each_other_for_ever() {
    let mut world = World::lasting(3, None).with_receipts();
    world.load();
    world.run(4).unwrap();
    let schedule = [
        (Fault::Standby(2), 5),
        (Fault::Freeze(1), 5),
        (Fault::CrashStore(2), 22),
        (Fault::OldVolume(0), 1),
    ];
    assert_eq!(play(world, &schedule), Ok(()));
}
