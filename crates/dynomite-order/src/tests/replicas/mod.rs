//! Tests that real replicas keep the invariants under every short sequence of faults, and under
//! long random sequences.

mod datacenters;
mod disk;
pub(super) mod extension;
mod judge;
mod merging;
mod rack_reads;
mod receipts;
mod rejections;
mod slowness;
mod stamps;
mod store;
mod world;

use test_tier::{is_long, seeds};

use self::judge::Violation;
use self::world::{FAILOVER_DURATION_ROUNDS, Fault, World};
use crate::{Membership, Protection, identify};

/// A sequence of faults, each with the number of simulation rounds until the next fault.
type Schedule = Vec<(Fault, u32)>;

fn after(mut world: World, schedule: &[(Fault, u32)]) -> Result<World, Violation> {
    for &(fault, rounds) in schedule {
        world.inject(fault);
        world.load();
        world.run(rounds)?;
    }
    Ok(world)
}

fn play(world: World, schedule: &[(Fault, u32)]) -> Result<(), Violation> {
    after(world, schedule)?.recover()
}

/// Runs four replicas with volumes through the random faults and shutdowns that this seed selects.
fn play_with_four_volumes(seed: u64) -> Result<(), Violation> {
    let world = World::lasting(4, None);
    let schedule = chosen(&world.faults_with_stops(), seed);
    play(world, &schedule)
}

fn seeded(world: &World, seed: u64) -> Schedule {
    chosen(&world.faults(), seed)
}

fn chosen<F: Copy>(faults: &[F], seed: u64) -> Vec<(F, u32)> {
    let pick = |step, count: usize| {
        usize::try_from(identify(&[seed, step, count as u64]) % count as u64).unwrap()
    };
    let pauses = [1, 2, 3, 5, 8, 22, 25, FAILOVER_DURATION_ROUNDS];
    (0..12)
        .map(|step| {
            (
                faults[pick(step, faults.len())],
                pauses[pick(step, pauses.len())],
            )
        })
        .collect()
}

#[test]
fn three_replicas_survive_every_pair_of_faults() {
    let world = World::new(3, None);
    // Choose the pauses so that the second fault strikes during writes in flight, during an
    // election, or under the next leader.
    let pauses = if is_long() {
        (1..=30).chain([FAILOVER_DURATION_ROUNDS]).collect()
    } else {
        vec![2, 22, FAILOVER_DURATION_ROUNDS]
    };
    for first in world.faults() {
        for second in world.faults() {
            for &pause in &pauses {
                let schedule = [(first, pause), (second, FAILOVER_DURATION_ROUNDS)];
                assert_eq!(play(world.clone(), &schedule), Ok(()), "{schedule:?}");
            }
        }
    }
}

#[test]
fn two_to_five_replicas_survive_seeded_faults() {
    for (size, count) in [(2, 200), (3, 600), (4, 100), (5, 100)] {
        let world = World::new(size, None);
        for seed in seeds(0..count) {
            let schedule = seeded(&world, seed);
            assert_eq!(
                play(world.clone(), &schedule),
                Ok(()),
                "{size} replicas, seed {seed}: {schedule:?}"
            );
        }
    }
}

/// In a new ring, connections come up in any order. So several elections may pass before any
/// follower counts towards a majority, and that must not be reported as a loss.
#[test]
fn a_group_that_has_never_restarted_records_no_loss() -> Result<(), Violation> {
    for size in 3..=5 {
        let new = World::unconnected("dc", 0, size, false, None);
        let mut faults = new.faults();
        faults.retain(|it| matches!(it, Fault::Mend(..) | Fault::Delay(..) | Fault::MendAll));
        for seed in seeds(0..400) {
            let mut world = new.clone();
            for (fault, rounds) in chosen(&faults, seed) {
                world.inject(fault);
                world.run(rounds % 4)?;
            }
            world.recover()?;
            for index in 0..size {
                let losses = world.replica(index).losses();
                assert_eq!(losses, [], "{size} replicas, seed {seed}");
            }
        }
    }
    Ok(())
}

#[test]
fn each_protection_of_the_replica_is_needed() {
    use Protection::{Admission, Duplicates, Majority, Promise, Repair, Replay};
    for protection in [Majority, Replay, Repair, Admission, Duplicates, Promise] {
        let world = World::new(3, Some(protection));
        // Look for a safety violation. A group that is only stuck does not count.
        let harms = |schedule: &Schedule| {
            play(world.clone(), schedule).is_err_and(|it| it != Violation::NoRecovery)
        };
        // Also freeze stores, because otherwise a retry hardly ever reaches a leader that already
        // has the request.
        let mut faults = world.faults();
        faults.extend((0..3).map(Fault::FreezeStore));
        let found = (0..5000).map(|seed| chosen(&faults, seed)).find(harms);
        let schedule = found.unwrap_or_else(|| panic!("no seed fails without {protection:?}"));
        assert_eq!(play(World::new(3, None), &schedule), Ok(()));
    }
}

/// A candidate is frozen throughout a later term. It then gets that term's entries from a replica
/// that leads without a majority, and that has voted for a different candidate.
#[test]
fn a_stalled_candidate_does_not_win_with_the_votes_of_a_later_term() -> Result<(), Violation> {
    let calm = World::new(5, None);
    let first = (0..5).find(|index| calm.is_leader(*index)).unwrap();
    for candidate in calm.others(first) {
        for rounds in 1..8 {
            let mut world = calm.clone();
            world.inject(Fault::Isolate(first));
            world.run(rounds)?;
            world.inject(Fault::Freeze(candidate));
            world.inject(Fault::Isolate(candidate));
            world.run(FAILOVER_DURATION_ROUNDS)?;
            let rest = world.others(first).filter(|it| *it != candidate);
            let followers: Vec<_> = rest.filter(|it| !world.is_leader(*it)).collect();
            for &follower in &followers {
                world.inject(Fault::Isolate(follower));
            }
            world.run(FAILOVER_DURATION_ROUNDS)?;
            for &follower in &followers {
                world.inject(Fault::Mend(candidate, follower));
            }
            world.run(FAILOVER_DURATION_ROUNDS)?;
            world.load();
            world.run(FAILOVER_DURATION_ROUNDS)?;
            world.recover()?;
        }
    }
    Ok(())
}

/// Two voters remain after the candidate is removed, and only one of them votes for it.
#[test]
fn a_candidate_that_stops_being_a_voter_does_not_count_its_own_vote() -> Result<(), Violation> {
    let mut world = World::new(3, None);
    world.inject(Fault::Isolate(0));
    assert!(
        (0..FAILOVER_DURATION_ROUNDS)
            .any(|_| world.run(1).is_ok() && world.replica(1).view().election.is_candidate())
    );
    let membership = Membership {
        votes: false,
        voters: 2,
        ..world.membership(1)
    };
    world.replica(1).set_membership(membership);
    for _ in 0..FAILOVER_DURATION_ROUNDS {
        world.run(1)?;
        assert_eq!(world.replica(1).elected_term(), None);
    }
    Ok(())
}

/// In these schedules, a replica that has just made a full copy can be elected before any leader
/// has sent it the ids of the executed requests.
#[test]
fn a_new_copy_does_not_execute_a_request_that_it_has_already() {
    let world = World::new(3, None);
    for seed in [926, 1770, 1945] {
        assert_eq!(play(world.clone(), &seeded(&world, seed)), Ok(()), "{seed}");
    }
}

/// No replica knows the request ids, as after a restart of all replicas from their files.
#[test]
fn new_copies_execute_new_writes_at_once_and_no_retry_twice() -> Result<(), Violation> {
    let calm = World::new(3, None);
    let leader = (0..3).find(|index| calm.is_leader(*index)).unwrap();
    for retrying in calm.others(leader) {
        let mut world = calm.clone();
        world.inject(Fault::Delay(leader, retrying));
        world.submit(retrying, true, true);
        world.run(8)?;
        let copy = world.copy_of(leader).unwrap();
        for index in 0..3 {
            world.inject(Fault::Isolate(index));
            world.load_copy(index, copy.clone());
        }
        world.inject(Fault::MendAll);
        world.run(FAILOVER_DURATION_ROUNDS)?;
        // Continue beyond the request timeout, when the replicas fail the retries that still wait.
        for _ in 0..2 * FAILOVER_DURATION_ROUNDS / 5 {
            (0..3).for_each(|index| _ = world.submit(index, true, true));
            world.run(10)?;
            assert_eq!(world.open_requests(), 1, "only the retry fails");
        }
        world.recover()?;
    }
    Ok(())
}

#[test]
fn stops_power_cuts_and_old_volumes_lose_no_write() {
    for (size, count) in [(2, 100), (3, 400), (4, 50), (5, 50)] {
        for (has_volumes, world) in [
            (true, World::lasting(size, None)),
            (false, World::new(size, None)),
        ] {
            for seed in seeds(0..count) {
                let schedule = chosen(&world.faults_with_stops(), seed);
                assert_eq!(
                    play(world.clone(), &schedule),
                    Ok(()),
                    "{size} replicas, volumes: {has_volumes}, seed {seed}: {schedule:?}"
                );
            }
        }
    }
}

/// After a series of elections, a leader transfers its leadership. The successor is the only
/// replica that can replay the unreplicated writes of a third replica.
#[test]
fn a_successor_wins_although_elections_must_pause() {
    let (three, four) = (World::new(3, None), World::new(4, None));
    let schedule = chosen(&three.faults_with_stops(), 1_799_039_552);
    assert_eq!(play(three, &schedule), Ok(()));
    let schedule = seeded(&four, 1_799_039_761);
    assert_eq!(play(four, &schedule), Ok(()));
}

/// A leader that shuts down has announced its successor. That successor then transfers the
/// leadership again, to the only replica that can replay some unreplicated writes.
#[test]
fn a_successor_is_named_only_until_the_next_leader_is_known() {
    assert_eq!(play_with_four_volumes(1_799_081_403), Ok(()));
}

#[test]
fn replicas_that_cannot_join_the_leader_do_not_wait_for_each_other_to_lead() {
    assert_eq!(play_with_four_volumes(1_799_081_137), Ok(()));
}

#[test]
fn a_leader_gets_its_majority_from_two_replicas_that_both_need_a_copy() {
    assert_eq!(play_with_four_volumes(1_799_070_989), Ok(()));
}

#[test]
fn each_protection_of_the_volume_is_needed() {
    for protection in [Protection::Debt, Protection::Serial, Protection::SavedVote] {
        let world = World::lasting(3, Some(protection));
        let harms = |schedule: &Schedule| {
            play(world.clone(), schedule).is_err_and(|it| it != Violation::NoRecovery)
        };
        let found = (0..5000)
            .map(|seed| chosen(&world.faults_with_stops(), seed))
            .find(harms);
        let schedule = found.unwrap_or_else(|| panic!("no seed fails without {protection:?}"));
        assert_eq!(play(World::lasting(3, None), &schedule), Ok(()));
    }
}

#[test]
fn no_client_waits_for_a_deferred_message() -> Result<(), Violation> {
    for size in 2..=5 {
        let mut world = World::new(size, None);
        world.run(FAILOVER_DURATION_ROUNDS)?;
        for first in 0..size {
            let mut world = world.clone();
            // If a follower and the leader are a majority, no client waits for the follower's
            // acknowledgement or for the entry to the third replica. So expect those messages to be
            // deferred.
            let deferred = if world.is_leader(first) || size > 3 {
                0
            } else {
                size - 1
            };
            assert_eq!(
                world.write_in_no_time(&[first])?,
                deferred,
                "{size} {first}"
            );
            for second in 0..size {
                for replicas in [&[second][..], &[first, second], &[first]] {
                    world.write_in_no_time(replicas)?;
                }
            }
        }
    }
    Ok(())
}
