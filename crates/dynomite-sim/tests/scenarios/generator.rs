//! Tests the ring with randomly generated schedules of faults. Runs the first few seeds. A long
//! run adds the minimised schedules that reproduce earlier bugs.

use std::fs;
use std::path::Path;

use dynomite_engine::Protection;
use dynomite_order::Protection as Rule;
use dynomite_sim::generator::{Schedule, run};
use dynomite_sim::mutation::Without;
use serde_json::{Value, json};

/// Each saved schedule of faults runs with this many consecutive seeds, because a change of the
/// code shifts the schedule's timing.
const TIMINGS: u64 = 2;

/// Builds a schedule of faults that applies `actions` to a ring with the configuration `shape`. A
/// delay of a few seconds follows each action.
pub(crate) fn schedule(shape: &Value, actions: &Value, seed: u64) -> Schedule {
    let actions = actions.as_array().unwrap().iter();
    let step = |it| json!({"action": it, "pause_ms": 1000 + seed * 700 % 5000});
    let steps: Vec<_> = actions.map(step).collect();
    let schedule = json!({"seed": seed, "shape": shape, "steps": steps});
    schedule.to_string().parse().unwrap()
}

fn expect_none_fails(schedules: impl Iterator<Item = Schedule>) {
    let failures = schedules.filter_map(|it| {
        let failure = run(&it, Without::Nothing).failure?;
        Some(format!("{it}{failure}"))
    });
    let failures: Vec<_> = failures.collect();
    assert!(
        failures.is_empty(),
        "{}\nagain: cargo run -p dynomite-sim -- --schedule FILE",
        failures.join("\n\n")
    );
}

fn every_second_schedule(first: u64) -> impl Iterator<Item = Schedule> {
    let end = if test_tier::is_long() { 60 } else { 20 };
    (first..end).step_by(2).map(Schedule::of_seed)
}

#[test]
fn even_seeds() {
    expect_none_fails(every_second_schedule(0));
}

#[test]
fn odd_seeds() {
    expect_none_fails(every_second_schedule(1));
}

#[test]
fn durable_rings_keep_every_write_through_partitions() {
    let shape = json!({"is_durable": true});
    let cuts =
        json!([{"Isolate": "Leader"}, "Heal", {"CutRacks": 2}, {"Kill": ["Leader", "Engine"]}]);
    expect_none_fails((1..3).map(|seed| schedule(&shape, &cuts, seed)));
}

#[test]
fn a_durable_leader_keeps_its_files_if_all_followers_have_lost_their_logs() {
    let shape = json!({"is_durable": true, "has_search": true, "is_reckless": true});
    let faults = [
        json!({"Delete": "Leader"}),
        json!({"Kill": ["Leader", "Pod"]}),
    ];
    for (seed, fault) in (0..4).zip(faults.iter().cycle()) {
        let steps =
            ["Reject".into(), fault.clone()].map(|it| json!({"action": it, "pause_ms": 300}));
        let schedule = json!({"seed": seed, "shape": shape, "steps": steps});
        let found = run(&schedule.to_string().parse().unwrap(), Without::Nothing);
        assert_eq!(found.failure, None, "{schedule}");
        let loss = (found.log.iter()).find(|it| it.contains("the status records"));
        assert_eq!(loss, None, "{schedule}");
    }
}

#[test]
fn schedules_that_found_faults_in_long_runs() {
    let Some(()) = test_tier::only_long() else {
        return;
    };
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/schedules");
    let files = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
    let read = |file| fs::read_to_string(&file).unwrap().parse().unwrap();
    let saved: Vec<Schedule> = files.map(read).collect();
    assert!(!saved.is_empty());
    let timings = |saved: Schedule| {
        (0..TIMINGS).map(move |offset| {
            let mut schedule = saved.clone();
            schedule.seed += offset;
            schedule
        })
    };
    expect_none_fails(saved.into_iter().flat_map(timings));
}

/// Searches the random schedules of faults for an outage that occurs only if the safeguard
/// `without` is disabled. Skips each schedule whose text does not contain all `words`, because it
/// cannot show that outage.
fn expect_outage(without: Protection, words: &[&str]) {
    let Some(()) = test_tier::only_long() else {
        return;
    };
    let shows = |seed: &u64| {
        let schedule = Schedule::of_seed(*seed);
        let text = schedule.to_string();
        // Recognise an outage by this word, because both failure messages of the liveness check
        // contain it.
        let is_outage = |it: String| it.contains(" majority");
        words.iter().all(|it| text.contains(it))
            && (run(&schedule, Without::Engine(without)).failure).is_some_and(is_outage)
            && run(&schedule, Without::Nothing).failure.is_none()
    };
    let seed = (0..20_000).find(shows).expect("a seed shows the outage");
    println!("Seed {seed} shows an outage without {without:?}.");
}

#[test]
fn it_finds_a_majority_that_waits_for_a_failing_volume_in_long_runs() {
    expect_outage(
        Protection::Order(Rule::UselessVoter),
        &["FailVolume", "Kill"],
    );
}

#[test]
fn it_finds_a_leader_that_has_missed_the_end_of_the_order_in_long_runs() {
    expect_outage(Protection::EndedOrder, &["SwitchOrder"]);
}

#[test]
fn it_finds_a_classical_copy_that_waits_for_a_silent_rack_in_long_runs() {
    expect_outage(Protection::AbsentCoordinator, &["\"is_classical\":true"]);
}

#[test]
fn a_schedule_gives_the_same_run_every_time() {
    let [first, again] = [(); 2].map(|()| run(&Schedule::of_seed(7), Without::Nothing));
    assert!(first.log.len() > 20);
    assert_eq!(first.log, again.log);
}
