//! `cargo xtask simulate`: looks for bugs by running the simulations with new random seeds. It runs
//! two quick sets of seeded tests (the "harnesses"), and then the fault generator `dynomite-sim`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use workshop::checker::{self, CHECKER_VARIABLE};

use crate::stage::{Stage, Stages, say};
use crate::{process, suite, workspace};

const PROFILE: &str = "simulation";
/// All builds select the same packages, so that they share their compiled libraries.
const PACKAGES: [&str; 4] = ["-p", "dynomite-sim", "-p", "dynomite-order"];
/// Each of the two sets of seeded tests gets `1 / SHARE` of the total time. The fault generator
/// gets the rest.
const SHARE: u32 = 8;
/// How much the first seed increases from one round of tests to the next. No test uses more seeds
/// than this in one round, so no seed is repeated. In the tests of whole rings, the number of
/// faults in a run also depends on `seed / 1000`.
const ROUND: u64 = 1000;

/// A set of simulation tests that read their first random seed from an environment variable.
struct Harness {
    name: &'static str,
    /// The arguments of `cargo test` that select the test binary. `package` is its package, which
    /// is needed to print the command that replays a failure.
    target: &'static [&'static str],
    package: &'static str,
    filters: &'static [&'static str],
}

const HARNESSES: [Harness; 2] = [
    Harness {
        name: "replicas",
        target: &["--lib"],
        package: "dynomite-order",
        filters: &[
            "seeded_faults",
            "stops_power_cuts",
            "through_faults_and_switchovers",
            "forced_promotions_end",
            "a_healed_split",
        ],
    },
    Harness {
        name: "rings without an operator",
        target: &["--test", "ring"],
        package: "dynomite-sim",
        filters: &["random_faults"],
    },
];

#[derive(Args)]
pub(crate) struct SimulateArguments {
    /// How long the simulation runs on all CPUs, not counting its build. Shrinking a failure may
    /// take longer.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// The first seed [default: a new one].
    #[arg(long)]
    seed: Option<u64>,
}

pub(crate) fn run(arguments: &SimulateArguments) -> Result<()> {
    let seed = arguments.seed.unwrap_or_else(suite::new_seed);
    simulate(arguments.minutes, seed, &mut Stages::new())
}

/// Runs both sets of seeded tests and the fault generator. Continues after a failure, and returns
/// an error at the end.
pub(crate) fn simulate(minutes: u32, seed: u64, stages: &mut Stages) -> Result<()> {
    let checker = checker::ensure(stages)?;
    stages.run("build the simulation", |stage| {
        let targets = ["--no-run", "--lib", "--test", "ring"];
        process::run(cargo_test().args(targets), stage)
    })?;
    let time = Duration::from_mins(minutes.into());
    let mut has_passed = true;
    for harness in &HARNESSES {
        let (rounds, failures) = stages.run(harness.name, |stage| {
            harness.hunt(seed, time / SHARE, &checker, stage)
        })?;
        say(&format!("{}: {rounds} rounds of new seeds", harness.name));
        for (test, seeds) in &failures {
            say(&harness.describe(test, seeds));
        }
        has_passed &= failures.is_empty();
    }
    let seconds = (time * (SHARE - 2) / SHARE).as_secs();
    let generator = Command::new(generator())
        .args([
            "--seed",
            &seed.to_string(),
            "--seconds",
            &seconds.to_string(),
        ])
        .arg("--out")
        .arg(workspace::target().join("simulate"))
        .env(CHECKER_VARIABLE, &checker)
        .env("RUST_BACKTRACE", "0")
        .status();
    has_passed &= generator.context("cannot start the generator")?.success();
    ensure!(
        has_passed,
        "some runs have failed: replay them as shown above"
    );
    Ok(())
}

fn cargo_test() -> Command {
    let mut cargo = process::cargo();
    cargo.args(["test", "--profile", PROFILE]).args(PACKAGES);
    cargo
}

/// The path of the fault generator, `dynomite-sim`. It needs no build step of its own, because
/// cargo builds it together with its package's tests.
fn generator() -> PathBuf {
    workspace::target().join(PROFILE).join("dynomite-sim")
}

impl Harness {
    /// Runs rounds with new seeds until `time` is up. Returns the number of rounds and, for each
    /// test that failed, the first seed of each round in which it failed.
    fn hunt(
        &self,
        seed: u64,
        time: Duration,
        checker: &Path,
        stage: &Stage,
    ) -> Result<(u64, BTreeMap<String, Vec<u64>>)> {
        let (begun, mut rounds, mut failures) = (Instant::now(), 0, BTreeMap::<_, Vec<_>>::new());
        while begun.elapsed() < time {
            let first = seed + rounds * ROUND;
            let mut cargo = cargo_test();
            cargo.args(self.target).arg("--").args(self.filters);
            cargo
                .env(test_tier::SEED, first.to_string())
                .env(CHECKER_VARIABLE, checker)
                .env_remove(test_tier::LONG);
            let output = process::capture(&mut cargo, stage)?;
            let failed: Vec<_> = failed_tests(&output.text).collect();
            ensure!(output.success || !failed.is_empty(), "{}", output.tail());
            for test in failed {
                failures.entry(test.to_owned()).or_default().push(first);
            }
            rounds += 1;
            stage.progress(begun.elapsed().as_secs(), time.as_secs());
        }
        Ok((rounds, failures))
    }

    fn describe(&self, test: &str, seeds: &[u64]) -> String {
        format!(
            "{test} has failed in {} rounds\n  again: {}={} cargo test -p {} {} {test}",
            seeds.len(),
            test_tier::SEED,
            seeds[0],
            self.package,
            self.target.join(" "),
        )
    }
}

fn failed_tests(output: &str) -> impl Iterator<Item = &str> {
    let lines = output.lines();
    lines.filter_map(|it| it.strip_prefix("test ")?.strip_suffix(" ... FAILED"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_test_gets_the_command_that_replays_its_round() {
        let output = "test a::b ... ok\ntest a::c ... FAILED\ntest result: FAILED. 1 passed";
        assert_eq!(failed_tests(output).collect::<Vec<_>>(), ["a::c"]);
        let words = HARNESSES[1].describe("a::c", &[7, 1007]);
        assert!(
            words.ends_with("DYNOMITE_TEST_SEED=7 cargo test -p dynomite-sim --test ring a::c")
        );
    }
}
