//! Runs every scenario with a few fixed seeds at each consistency level. A long run also tries new
//! seeds for some time.
//!
//! `DYNOMITE_SIM_SEED=7` runs only that seed. Odd seeds run with leaders, and even seeds with
//! leaderless replication (the classical mode).

mod generator;
mod oracles;
mod recorded;

use dynomite_sim::mutation::Without;
use dynomite_sim::scenario::{Scenario, run};

/// Chooses seeds separately for each consistency level that a scenario uses.
fn at_each_level(scenario: Scenario, usual: &[u64]) -> impl Iterator<Item = u64> {
    let levels = [true, false].into_iter();
    let used = levels.filter(move |level| (1..100).any(|it| scenario.is_quorum(it) == *level));
    used.flat_map(move |is_quorum| {
        let has_level = move |seed: &u64| scenario.is_quorum(*seed) == is_quorum;
        let own: Vec<_> = usual.iter().copied().filter(has_level).collect();
        let level = if is_quorum { "DC_QUORUM" } else { "DC_ONE" };
        assert!(!own.is_empty(), "{scenario:?} needs a seed at {level}");
        test_tier::seeds_among(own, has_level)
    })
}

/// Runs a scenario with its seeds. Continues after a failure, so that a long run reports all seeds
/// that fail.
fn seeds(scenario: Scenario, usual: &[u64]) {
    let seeds = at_each_level(scenario, usual);
    let failed = seeds.filter_map(|seed| run(scenario, seed, Without::Nothing).err());
    let reports: Vec<_> = failed.map(|it| it.to_string()).collect();
    assert!(reports.is_empty(), "{}", reports.join("\n\n"));
}

#[test]
fn crash_after_every_action() {
    for seed in at_each_level(Scenario::CrashAfterEveryAction, &[1, 3]) {
        match run(Scenario::CrashAfterEveryAction, seed, Without::Nothing) {
            Ok(finished) => assert!(finished.actions > 20, "too little happened"),
            Err(broken) => panic!("{broken}"),
        }
    }
}

#[test]
fn seeds_that_found_faults() {
    for (scenario, seed) in [
        // A node must warm up again while the pod of another replica is replaced.
        (Scenario::DroppedEvent, 12),
        // A node becomes ready while it still uses an old list, read from its volume, of the racks
        // that count for the quorum.
        (Scenario::RackReturns, 5),
        // The only rack that counts for the quorum has older data than a rack that is being
        // removed. Each rack waits for the other.
        (Scenario::SilentRack, 96),
        // The last replica stops before it has saved the data that it has just copied from a donor.
        (Scenario::AllDeleted, 44),
        // The home moves to another datacenter. After the old home has stopped accepting writes,
        // all pods of the new home stop before their first election.
        (Scenario::TroubledSwitchover, 4),
        // A DynomiteCluster is recreated with another size than its volumes were written for. The
        // status must state the right size.
        (Scenario::Overlap, 63),
        // A leader drops a write, answers the read that follows the write, and transfers the
        // leadership.
        (Scenario::Overlap, 186),
        // The home moves to another datacenter while a restore keeps the ring out of service.
        (Scenario::BackupOverlap, 15),
        // The operator resends the desired state to a node that is being removed, in the same
        // reconciliation that deletes the node's pod.
        (Scenario::BackupOverlap, 42),
        // The leader of a ring with durable writes restarts from its files, with a count of writes
        // that dates from the beginning of its term.
        (Scenario::ForcedPromotion, 1_798_876_823),
        // All nodes are ready, while the leader of a ring with durable writes does not accept
        // writes yet.
        (Scenario::AllDeleted, 1_798_876_831),
        // The ring is taken out of service and released. No store is killed, so every node must
        // keep its proof.
        (Scenario::HeldRing, 1_799_039_279),
        // A ring that was promoted to be the home accepts writes before its first election.
        (Scenario::ForcedPromotion, 1_799_039_281),
        // The new home copies the data of the old home, which has stopped accepting writes. The new
        // home would then lead without knowing the ids of the requests that the old home has
        // executed.
        (Scenario::Databases, 1_049_459_643),
        // In a leaderless ring, a node lost its data and copied a donor. The two then outvoted the
        // third replica, which had a write that a quorum had acknowledged.
        (Scenario::Splits, 2038),
        (Scenario::Splits, 102_014),
        // One node lost writes twice: when diverged replicas were compared, and in a later copy
        // from a donor. The reports of both losses had the same id.
        (Scenario::Splits, 1_799_150_092),
        // A terminating pod needs the new address of a replica that has restarted.
        (Scenario::AllDeleted, 1_799_150_027),
        // A ring is promoted while all its nodes resume. One node gets a grant, and another node
        // finishes its resumption before that grant is used.
        (Scenario::Databases, 1_799_551_242),
    ] {
        if let Err(broken) = run(scenario, seed, Without::Nothing) {
            panic!("{broken}");
        }
    }
}

#[test]
fn durable_power_cut() {
    seeds(Scenario::DurablePowerCut, &[1, 2, 3, 4]);
}

#[test]
fn durable_trouble() {
    seeds(Scenario::DurableTrouble, &[1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn durable_lone_leader() {
    seeds(Scenario::DurableLoneLeader, &[1, 2]);
}

/// Runs three scenarios with seed 7, which makes writes durable. A long run uses such seeds in all
/// scenarios.
#[test]
fn durable_rings_roll_change_their_size_and_move_their_home() {
    for scenario in [
        Scenario::CalmRoll,
        Scenario::RescalePowerCut,
        Scenario::Switchover,
    ] {
        if let Err(broken) = run(scenario, 7, Without::Nothing) {
            panic!("{broken}");
        }
    }
}

#[test]
fn provision() {
    seeds(Scenario::Provision, &[1, 2, 3, 4, 5, 6, 7, 8]);
}

#[test]
fn dropped_event() {
    seeds(Scenario::DroppedEvent, &[1, 2, 3]);
}

#[test]
fn stale_observation() {
    seeds(Scenario::StaleObservation, &[1, 2, 3]);
}

#[test]
fn calm_roll() {
    seeds(Scenario::CalmRoll, &[1, 2, 3]);
}

#[test]
fn all_replicas_lost() {
    seeds(Scenario::AllReplicasLost, &[1, 2, 3]);
}

#[test]
fn all_deleted() {
    seeds(Scenario::AllDeleted, &[1, 2, 3]);
}

#[test]
fn one_ends_first() {
    seeds(Scenario::OneEndsFirst, &[1, 2, 3]);
}

#[test]
fn power_cut() {
    seeds(Scenario::PowerCut, &[1, 2, 3]);
}

#[test]
fn splits() {
    seeds(Scenario::Splits, &[1, 2, 3, 4]);
}

#[test]
fn lost_for_good() {
    seeds(Scenario::LostForGood, &[1, 2, 3]);
}

#[test]
fn operator_away() {
    seeds(Scenario::OperatorAway, &[1, 3]);
}

#[test]
fn held_ring() {
    seeds(Scenario::HeldRing, &[1, 2, 3]);
}

#[test]
fn stopped_by_hand() {
    seeds(Scenario::StoppedByHand, &[1, 2, 3]);
}

#[test]
fn rough_roll() {
    seeds(Scenario::RoughRoll, &[1, 18, 58, 74, 101]);
}

#[test]
fn clock_jumps() {
    seeds(Scenario::ClockJumps, &[1, 2, 3]);
}

#[test]
fn volumes_fill() {
    seeds(Scenario::VolumesFill, &[1, 2]);
}

#[test]
fn second_restart() {
    seeds(Scenario::SecondRestart, &[1, 2, 3]);
}

#[test]
fn order_switch() {
    seeds(Scenario::OrderSwitch, &[1, 2, 3]);
}

#[test]
fn rack_returns() {
    seeds(Scenario::RackReturns, &[1, 2, 3]);
}

#[test]
fn silent_rack() {
    seeds(Scenario::SilentRack, &[1, 2, 3]);
}

#[test]
fn datacenter_joins() {
    seeds(Scenario::DatacenterJoins, &[1, 4]);
}

#[test]
fn linked_growth() {
    seeds(Scenario::LinkedGrowth, &[1]);
}

#[test]
fn overlap() {
    seeds(Scenario::Overlap, &[1, 2, 3, 4]);
}

#[test]
fn backup_overlap() {
    seeds(Scenario::BackupOverlap, &[3, 13, 23, 34]);
    // Also run a seed whose restore must succeed. The scenario allows a refused restore, so the
    // seeds above could pass without any success.
    let log = run(Scenario::BackupOverlap, 10, Without::Nothing)
        .unwrap()
        .log;
    assert!(log.iter().any(|it| it.contains("rewind has succeeded")));
}

#[test]
fn home_is_named() {
    seeds(Scenario::HomeIsNamed, &[1, 4]);
}

#[test]
fn datacenter_faults() {
    seeds(Scenario::DatacenterFaults, &[1, 4]);
}

#[test]
fn switchover() {
    seeds(Scenario::Switchover, &[1, 4]);
}

#[test]
fn troubled_switchover() {
    seeds(Scenario::TroubledSwitchover, &[1, 4]);
}

#[test]
fn forced_promotion() {
    seeds(Scenario::ForcedPromotion, &[1, 2, 3, 4]);
}

#[test]
fn two_homes() {
    seeds(Scenario::TwoHomes, &[1, 4]);
}

#[test]
fn emptied_home() {
    seeds(Scenario::EmptiedHome, &[1, 4]);
}

#[test]
fn local_writes() {
    seeds(Scenario::LocalWrites, &[1, 2, 4]);
}

#[test]
fn rescale() {
    seeds(Scenario::Rescale, &[1, 2, 3]);
}

#[test]
fn rescale_crashes() {
    seeds(Scenario::RescaleCrashes, &[1, 2, 3]);
}

#[test]
fn rescale_troubles() {
    seeds(Scenario::RescaleTroubles, &[1, 3]);
}

#[test]
fn rescale_power_cut() {
    seeds(Scenario::RescalePowerCut, &[1, 3]);
}

#[test]
fn rescale_stale_reads() {
    seeds(Scenario::RescaleStaleReads, &[1, 3]);
}

#[test]
fn rescale_second_thoughts() {
    seeds(Scenario::RescaleSecondThoughts, &[1, 3]);
}

#[test]
fn rescale_other_work() {
    seeds(Scenario::RescaleOtherWork, &[1, 3]);
}

#[test]
fn databases() {
    seeds(Scenario::Databases, &[1, 3, 9]);
}

#[test]
fn only_database_3() {
    seeds(Scenario::OnlyDatabase3, &[1]);
}

#[test]
fn databases_after_upgrade() {
    seeds(Scenario::DatabasesAfterUpgrade, &[1, 3]);
}

#[test]
fn a_seed_gives_the_same_history_again() {
    let first = run(Scenario::ClockJumps, 7, Without::Nothing).expect("it holds");
    let again = run(Scenario::ClockJumps, 7, Without::Nothing).expect("it holds");
    assert!(first.log.len() > 20);
    assert_eq!(first.log, again.log);
    assert_eq!(first.end, again.end);
}
