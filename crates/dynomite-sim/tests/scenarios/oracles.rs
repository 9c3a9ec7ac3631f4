//! Tests that each of the simulator's correctness checks (*oracles*) can fail. Each test disables a
//! safeguard, and expects that some seed then fails the check.

use dynomite_engine::Protection;
use dynomite_order::Protection as Rule;
use dynomite_sim::generator;
use dynomite_sim::mutation::Without;
use dynomite_sim::scenario::{Scenario, run, seeds_of_durable_trouble, seeds_of_local_trouble};
use dynomite_sim::world::{World, WorldConfig};
use serde_json::{Value, json};

use crate::generator::schedule;

const NO_CAUSE: &str = "lost without a cause";

/// Asserts that some seed fails with one of the `expected` messages.
#[track_caller]
fn expect_complaint(scenario: Scenario, without: Without, expected: &[&str]) {
    // For clock jumps, use only even seeds. They select leaderless replication, the only mode in
    // which the effect of clock jumps is checked.
    let step = 1 + u64::from(without == Without::SteadyClock);
    expect_among((1..60).map(|it| it * step), scenario, without, expected);
}

/// Asserts that a [`schedule`] fails with one of the `expected` messages for some seed.
#[track_caller]
fn expect_of_schedule(shape: &Value, actions: &Value, without: Without, expected: &[&str]) {
    let failure = |seed| generator::run(&schedule(shape, actions, seed), without).failure;
    expect_one((1..40).filter_map(failure), without, expected);
}

/// Asserts that writes which a datacenter other than the home acknowledges itself (local writes)
/// need the safety rule `rule`. Without the rule, the fault `trouble` must cause the `expected`
/// failure.
#[track_caller]
fn expect_need(rule: Rule, trouble: &str, expected: &str) {
    let (seeds, without) = (
        seeds_of_local_trouble(trouble).take(20),
        Without::Engine(Protection::Order(rule)),
    );
    expect_among(seeds, Scenario::LocalTrouble, without, &[expected]);
}

#[track_caller]
fn expect_among(
    seeds: impl Iterator<Item = u64>,
    scenario: Scenario,
    without: Without,
    expected: &[&str],
) {
    let failure = |seed| {
        let broken = run(scenario, seed, without).err()?;
        Some(format!("seed {seed}: {}", broken.what))
    };
    expect_one(seeds.filter_map(failure), without, expected);
}

#[track_caller]
fn expect_one(failures: impl Iterator<Item = String>, without: Without, expected: &[&str]) {
    let mut others = Vec::new();
    for failure in failures {
        if expected.iter().any(|it| failure.contains(it)) {
            return println!("{failure}");
        }
        others.push(failure);
    }
    panic!("without {without:?}, no seed fails with {expected:?}: {others:#?}");
}

#[test]
fn a_durable_ring_needs_each_of_its_rules() {
    const LOSS: &[&str] = &["acknowledged write"];
    const OUTAGE: &[&str] = &["a majority is back"];
    let rule = |rule| Without::Engine(Protection::Order(rule));
    for (without, trouble, expected) in [
        (rule(Rule::LeaderRank), "only the leader", LOSS),
        (rule(Rule::WrittenCopy), "unwritten copy", LOSS),
        (rule(Rule::SavedSerials), "only a follower", OUTAGE),
        (rule(Rule::Serial), "old volume", LOSS),
        (rule(Rule::CompleteFiles), "only a follower", OUTAGE),
        (rule(Rule::Floor), "large write", OUTAGE),
        (Without::AppliedPositions, "only the leader", OUTAGE),
        (Without::DonorPosition, "survivor behind", OUTAGE),
    ] {
        let seeds = seeds_of_durable_trouble(trouble).take(5);
        expect_among(seeds, Scenario::DurableTrouble, without, expected);
    }
}

#[test]
fn planned_steps_need_each_rule_that_keeps_writes_at_dc_one_in_long_runs() {
    let Some(()) = test_tier::only_long() else {
        return;
    };
    // Try many seeds, because only one seed in a dozen needs the operator's rule about unreplicated
    // writes. Any change to the elections changes which seeds those are.
    for (without, seeds) in [(Without::Drain, 1..10), (Without::LoneWrites, 18..100)] {
        expect_among(seeds, Scenario::RoughRoll, without, &[NO_CAUSE]);
    }
}

#[test]
fn a_restarted_node_that_copies_any_donor() {
    let quorums = (2..400)
        .step_by(2)
        .filter(|it| Scenario::Splits.is_quorum(*it));
    expect_among(quorums, Scenario::Splits, Without::DonorWrites, &[NO_CAUSE]);
}

#[test]
fn a_merge_that_does_not_know_the_requests_of_both_sides() {
    let without = Without::Engine(Protection::Order(Rule::SharedRequests));
    expect_among((3..400).step_by(8), Scenario::Splits, without, &[NO_CAUSE]);
}

#[test]
fn a_merge_of_only_the_writes_that_each_replica_has_acknowledged() {
    let without = Without::Engine(Protection::Order(Rule::WholeSuffix));
    expect_among((3..400).step_by(8), Scenario::Splits, without, &[NO_CAUSE]);
}

#[test]
fn a_store_that_is_open_before_its_data_is_proven() {
    expect_of_schedule(
        &json!({"is_in_memory": true, "is_classical": true}),
        &json!([{"Kill": [{"Other": 0}, "Store"]}]),
        Without::Proof,
        &["answers reads and lacks"],
    );
}

#[test]
fn nodes_that_serve_before_the_others_can_take_writes() {
    expect_complaint(
        Scenario::Provision,
        Without::ServeGate,
        &["the record does not say"],
    );
}

#[test]
fn a_second_pod_that_goes_with_the_first() {
    expect_complaint(
        Scenario::CalmRoll,
        Without::Headroom,
        &["is taken out while"],
    );
}

#[test]
fn a_node_that_keeps_its_data_without_permission() {
    expect_of_schedule(
        &json!({"is_classical": true}),
        &json!([{"Kill": [{"Other": 0}, "Store"]}]),
        Without::Grants,
        &["nobody has accepted"],
    );
}

#[test]
fn a_document_that_is_older_than_the_one_held() {
    expect_complaint(
        Scenario::StaleObservation,
        Without::OrderOfDocuments,
        &["is moved back"],
    );
}

#[test]
fn a_former_leader_when_nodes_accept_any_document() {
    expect_of_schedule(
        &json!({"has_shaky_operator": true}),
        &json!(["Roll", "Settle", "Roll", "Settle", "Roll", "Settle"]),
        Without::OrderOfDocuments,
        &["is moved back"],
    );
}

#[test]
fn replicas_that_differ_when_missed_writes_are_not_reported() {
    expect_of_schedule(
        &json!({"is_classical": true}),
        &json!([{"Isolate": "Leader"}, "Reset"]),
        Without::Numbers,
        &["different writes", "lacks"],
    );
}

#[test]
fn sidecars_that_go_by_a_clock_that_jumps() {
    expect_complaint(
        Scenario::ClockJumps,
        Without::SteadyClock,
        &["does not settle", "a clock alone"],
    );
}

#[test]
fn nodes_that_are_gone_for_good_and_not_replaced() {
    expect_complaint(
        Scenario::LostForGood,
        Without::Replacement,
        &["does not settle", "has its old volume"],
    );
}

#[test]
fn a_ring_that_goes_on_while_it_is_held() {
    expect_complaint(Scenario::HeldRing, Without::Holds, &["the ring is held"]);
}

#[test]
fn a_process_that_runs_although_a_person_stopped_it() {
    expect_complaint(
        Scenario::StoppedByHand,
        Without::HaltedProcesses,
        &["that a person stopped"],
    );
}

#[test]
fn racks_that_are_removed_while_the_copies_are_only_in_memory() {
    expect_complaint(Scenario::RackReturns, Without::Files, &["in memory only"]);
}

#[test]
fn a_ring_that_comes_back_with_older_data_when_accounts_are_lost() {
    expect_complaint(
        Scenario::AllDeleted,
        Without::Accounts,
        &["although all ended in order"],
    );
    expect_complaint(Scenario::OneEndsFirst, Without::Accounts, &["has lost"]);
}

#[test]
fn waits_that_the_status_does_not_tell() {
    expect_complaint(
        Scenario::Provision,
        Without::Reasons,
        &["status does not tell"],
    );
}

#[test]
fn a_planner_that_ignores_admission() {
    expect_complaint(
        Scenario::SecondRestart,
        Without::Admission,
        &["while it is not admitted"],
    );
}

#[test]
fn a_status_that_goes_by_ready_pods_while_clients_get_errors() {
    expect_complaint(
        Scenario::SecondRestart,
        Without::Votes,
        &["Available is True while every write"],
    );
}

#[test]
fn a_leader_that_answers_before_a_majority_has_the_write() {
    expect_of_schedule(
        &json!({"write_every": 1}),
        &json!([{"Isolate": "Leader"}]),
        Without::Engine(Protection::Order(Rule::Majority)),
        &["acknowledged write", "lost"],
    );
}

#[test]
fn a_deposed_leader_that_keeps_its_uncommitted_writes() {
    expect_of_schedule(
        &json!({"write_every": 1}),
        &json!([{"Isolate": "Leader"}]),
        Without::Engine(Protection::Order(Rule::Repair)),
        &["different writes", "repeated a write", "twice"],
    );
}

#[test]
fn a_change_of_size_without_sweeps() {
    expect_complaint(Scenario::Rescale, Without::Sweep, &["foreign key"]);
}

#[test]
fn a_rack_with_too_many_or_too_few_pods() {
    for (replicas, complaint) in [(3, "one pod more"), (1, "its group owns a range")] {
        let config = WorldConfig {
            racks: 1,
            grows_to: Some(3),
            ..WorldConfig::default()
        };
        let mut world = World::new(1, config);
        world.settle().expect("the ring starts");
        world.operator_dies(10_000);
        for set in world.server.objects.stateful_sets.values_mut() {
            set.spec.get_or_insert_default().replicas = Some(replicas);
        }
        world.server.bump();
        let what = world.steps(1000).expect_err("the pods change");
        assert!(what.contains(complaint), "{what}");
    }
}

#[test]
fn a_world_that_never_settles() {
    let mut world = World::new(1, WorldConfig::default());
    for name in world.declared() {
        world.operator.mute.insert(name, u64::MAX);
    }
    let what = world
        .until("settled", 20_000, |world| world.operator.quiet >= 2)
        .expect_err("nobody can be asked");
    assert!(what.contains("not within 20 s"), "{what}");
}

#[test]
fn local_writes_that_only_their_author_has() {
    expect_need(Rule::Sharing, "a lost volume", "a quorum read");
}

#[test]
fn local_writes_in_memory_only() {
    expect_need(Rule::Journal, "a power cut at a side", "the end lacks");
}

#[test]
fn local_writes_that_the_home_does_not_remember() {
    expect_need(
        Rule::VersionVector,
        "flapping links",
        "has repeated a write",
    );
}

#[test]
fn local_writes_that_pass_a_lost_delivery() {
    expect_need(Rule::Sequence, "flapping links", "the end lacks");
}

#[test]
fn local_writes_that_are_forgotten_on_delivery() {
    expect_need(Rule::Keeping, "a power cut at the home", "the end lacks");
}

#[test]
fn local_writes_that_ignore_later_writes() {
    expect_need(
        Rule::ConcurrentWrites,
        "a partition",
        "the end is not the result of the latest write",
    );
}

#[test]
fn local_writes_that_outlive_their_key() {
    expect_need(Rule::Ttl, "a partition", "in a single store Nil");
}

#[test]
fn local_writes_that_extend_a_lifetime_too_late() {
    expect_need(Rule::Rescue, "a partition", "gives Nil");
}

#[test]
fn local_writes_on_a_stale_overlay() {
    expect_need(Rule::Overlays, "a partition", "a quorum read lacks");
}

#[test]
fn local_writes_that_a_pop_overtakes() {
    expect_need(Rule::Precedence, "a partition", "LPOP solo");
}
