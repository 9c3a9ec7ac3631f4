//! The generator's first seeds, and the shrunk schedules of the faults that it has found.

use std::fs;
use std::path::Path;

use dynomite_sim::generator::{Schedule, run};
use dynomite_sim::mutation::Without;
use serde_json::{Value, json};

/// A change of the code moves the timing of a schedule, so each also runs with the next seed.
const TIMINGS: u64 = 2;

/// A ring of this shape suffers these actions, with a pause of some seconds after each.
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

#[test]
fn even_seeds() {
    expect_none_fails((0..60).step_by(2).map(Schedule::of_seed));
}

#[test]
fn odd_seeds() {
    expect_none_fails((1..60).step_by(2).map(Schedule::of_seed));
}

#[test]
fn durable_rings_keep_every_write_through_partitions() {
    let shape = json!({"is_durable": true});
    let cuts =
        json!([{"Isolate": "Leader"}, "Heal", {"CutRacks": 2}, {"Kill": ["Leader", "Engine"]}]);
    expect_none_fails((1..3).map(|seed| schedule(&shape, &cuts, seed)));
}

#[test]
fn schedules_that_found_faults() {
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

#[test]
fn a_schedule_gives_the_same_run_every_time() {
    let [first, again] = [(); 2].map(|()| run(&Schedule::of_seed(7), Without::Nothing));
    assert!(first.log.len() > 20);
    assert_eq!(first.log, again.log);
}
