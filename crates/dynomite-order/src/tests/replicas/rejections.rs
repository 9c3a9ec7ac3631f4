//! Tests how replicas recover when a store rejects a replicated command (an *effect*), also while
//! other faults occur.

use dynomite_protocol::order::LossCause;

use super::judge::Violation;
use super::world::{FAILOVER_DURATION_ROUNDS, Fault, World};
use super::{Schedule, after, chosen, play, seeds};
use crate::Protection;

fn leader(world: &World) -> usize {
    (0..world.size()).find(|it| world.is_leader(*it)).unwrap()
}

#[test]
fn an_effect_that_all_followers_reject_fails_no_request() -> Result<(), Violation> {
    for size in 2..=5 {
        let mut world = World::lasting(size, None);
        for _ in 0..4 {
            world.inject(Fault::LoseKey);
            world.load();
            world.run(3)?;
        }
        world.run(FAILOVER_DURATION_ROUNDS / 2)?;
        let (repairs, copies) = world.repairs_and_copies();
        assert!(repairs >= size as u64 - 1);
        assert_eq!((world.open_requests(), copies), (0, 0));
    }
    Ok(())
}

/// Takes the leader away at every possible step while it repairs a follower's keys, one step per
/// run. One follower has fewer entries than the other.
fn lose_leader_during_repair(calm: &World) -> Result<(), Violation> {
    let leader = leader(calm);
    for follower in calm.others(leader) {
        let faults = [Fault::LoseKey, Fault::Abort(follower)];
        for (fault, rounds) in faults
            .into_iter()
            .flat_map(|it| (0..10).map(move |rounds| (it, rounds)))
        {
            for (behind, lag) in calm.others(leader).flat_map(|it| [(it, 0), (it, 2)]) {
                let mut world = calm.clone();
                world.write(follower)?;
                // Send load first, so that the followers' requests reach the leader at the same
                // time as the fault.
                world.load();
                world.run(2)?;
                world.inject(fault);
                for round in 0..rounds {
                    if round + lag == rounds {
                        world.inject(Fault::Delay(leader, behind));
                    }
                    world.load();
                    world.run(1)?;
                }
                world.inject(Fault::Isolate(leader));
                world.run(FAILOVER_DURATION_ROUNDS)?;
                world.write(follower)?;
                world.recover()?;
                assert_eq!(world.repairs_and_copies().1, 0, "{fault:?} {rounds}");
            }
        }
    }
    Ok(())
}

#[test]
fn the_followers_go_on_with_every_acknowledged_write_if_the_leader_dies_first() {
    for world in [World::new(3, None), World::lasting(3, None)] {
        assert_eq!(lose_leader_during_repair(&world), Ok(()));
    }
}

#[test]
fn salvaged_requests_would_be_executed_twice_without_their_ids() {
    let world = World::new(3, Some(Protection::SalvagedIds));
    assert_eq!(
        lose_leader_during_repair(&world),
        Err(Violation::ExecutedTwice)
    );
}

#[test]
fn a_lost_key_would_stay_lost_without_the_keys_of_the_requests() {
    for (without, outcome) in [
        (None, Ok(())),
        (Some(Protection::RequestKeys), Err(Violation::StoresDiffer)),
    ] {
        let mut world = World::new(3, without);
        world.inject(Fault::LoseKey);
        assert_eq!(world.write(0), outcome);
    }
}

#[test]
fn rejections_among_seeded_faults_lose_no_write() {
    expect_to_survive_seeds(&[Fault::Abort]);
}

#[test]
fn repairs_that_fail_among_seeded_faults_lose_no_write_without_a_cause_and_a_record() {
    expect_to_survive_seeds(&[Fault::Abort, Fault::RejectValues]);
}

fn expect_to_survive_seeds(rejections: &[fn(usize) -> Fault]) {
    for (size, count) in [(2, 50), (3, 300), (5, 50)] {
        for (has_volumes, world) in [
            (true, World::lasting(size, None)),
            (false, World::new(size, None)),
        ] {
            let mut faults = world.faults_with_stops();
            for replica in 0..size {
                let own = rejections.iter().map(|it| it(replica));
                let all: Vec<_> = [Fault::LoseKey; 2].into_iter().chain(own).collect();
                faults.extend(all.repeat(2));
            }
            for seed in seeds(0..count) {
                let schedule: Schedule = chosen(&faults, seed);
                assert_eq!(
                    play(world.clone(), &schedule),
                    Ok(()),
                    "{size} replicas, volumes: {has_volumes}, seed {seed}: {schedule:?}"
                );
            }
        }
    }
}

/// Sets up this state: after a rejected command, replica 2 has kept its store's own values in an
/// uncommitted entry. Its leader is about to overwrite them, with a command that no store accepts.
/// Only these two replicas have the last commits.
fn before_repair_of_suffix() -> Result<World, Violation> {
    let schedule = [
        (Fault::MendAll, 3),
        (Fault::Freeze(1), 1),
        (Fault::LoseKey, 1),
        (Fault::Standby(2), 8),
        (Fault::Mend(2, 0), 3),
    ];
    after(World::new(3, None), &schedule)
}

#[test]
fn a_store_that_rejects_the_repair_of_its_suffix_outlives_its_leader() -> Result<(), Violation> {
    let world = before_repair_of_suffix()?;
    for loss in [Fault::Restart(0), Fault::CrashStore(0), Fault::Isolate(0)] {
        for rounds in 0..8 {
            let schedule = [
                (Fault::Standby(0), rounds),
                (loss, 2),
                (Fault::Isolate(1), FAILOVER_DURATION_ROUNDS),
            ];
            assert_eq!(play(world.clone(), &schedule), Ok(()), "{schedule:?}");
        }
    }
    Ok(())
}

#[test]
fn a_store_that_rejects_the_values_for_its_suffix_twice_is_copied() -> Result<(), Violation> {
    for (times, copies) in [(1, 0), (2, 1)] {
        let mut world = before_repair_of_suffix()?;
        world.replica(2).store_mut().rejects_values = times;
        world.inject(Fault::Isolate(0));
        world.run(FAILOVER_DURATION_ROUNDS)?;
        world.recover()?;
        assert_eq!(world.repairs_and_copies().1, copies, "{times}");
    }
    Ok(())
}

fn has_given_up_writes(world: &World) -> bool {
    let mut losses = (0..world.size()).flat_map(|it| world.facts(it).losses.unwrap_or_default());
    losses.any(|it| it.cause == LossCause::GivenUp)
}

/// Replica 0 restarts with values that it kept after a rejected command. So it cannot follow its
/// leader, replica 2, without a full copy. That leader crashes just as replica 0 asks for the copy.
/// Replica 1 then leads alone, without the last commits.
///
/// "A node that must copy counts as restarted: if its leader crashes too, writes that only these two had can be lost"
/// (`docs/reference/recovery.md`).
#[test]
fn a_copy_during_the_crash_of_its_leader_costs_commits_only_with_a_record() -> Result<(), Violation>
{
    let schedule = [
        (Fault::Delay(1, 0), 1),
        (Fault::Delay(2, 1), 1),
        (Fault::CrashStore(0), 84),
        (Fault::LoseKey, 3),
        (Fault::Stop(0), 22),
    ];
    let world = after(World::lasting(3, None), &schedule)?;
    let commits = |it| world.facts(it).position.map(|it| it.committed);
    assert!(world.needs_copy(0) && world.is_leader(2) && commits(0) > commits(1));
    for crashes in [false, true] {
        let mut world = world.clone();
        if crashes {
            world.inject(Fault::Restart(2));
        }
        world.recover()?;
        assert_eq!(has_given_up_writes(&world), crashes);
    }
    Ok(())
}

/// The only follower abandons the repair of its damaged keys. The leader's store crashes at every
/// possible step of that repair, one step per run.
#[test]
fn a_new_history_after_a_failed_repair_leaves_a_record() -> Result<(), Violation> {
    let mut calm = World::new(2, None);
    calm.write(0)?;
    let (leader, history) = (leader(&calm), |it: &World| {
        it.facts(0).position.map(|it| it.history)
    });
    let mut new_histories = 0;
    for rounds in 0..12 {
        let schedule = [
            (Fault::RejectValues(1 - leader), 0),
            (Fault::LoseKey, rounds),
            (Fault::CrashStore(leader), 1),
            (Fault::Delay(leader, 1 - leader), 8),
        ];
        let mut world = after(calm.clone(), &schedule)?;
        world.recover()?;
        world.write(1)?;
        if history(&world) != history(&calm) {
            assert!(has_given_up_writes(&world), "{rounds}");
            new_histories += 1;
        }
    }
    assert!(new_histories > 0);
    Ok(())
}

/// Only the leader and one follower have the last commits. Both lose their stores, and copy the
/// third replica.
#[test]
fn a_new_copy_that_is_elected_without_the_last_commits_records_that() -> Result<(), Violation> {
    let schedule = [
        (Fault::Cut(1, 0), 1),
        (Fault::RejectValues(2), 1),
        (Fault::LoseKey, 1),
        (Fault::CrashStore(0), 30),
    ];
    let mut world = after(World::new(3, None), &schedule)?;
    world.recover()?;
    assert!(has_given_up_writes(&world));
    Ok(())
}
