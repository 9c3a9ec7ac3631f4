//! `cargo xtask redis-suite`: runs Redis' own test suite against a plain Redis server (the "bare
//! server") and against rings, and compares the results.
//!
//! - `servers`: starts the processes that one unit (a test file of the suite) talks to
//! - `unit`, `driver.tcl`: runs one unit, with time limits
//! - `outcomes`: reads each test's result from a unit's log
//! - `pass_rate`: counts how many of the tests that the bare server passes also pass against a ring

mod outcomes;
mod pass_rate;
mod servers;
mod unit;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use workshop::stage::{Stage, Stages};
use workshop::{image, process, tools, workspace};

use outcomes::UnitOutcomes;
use pass_rate::PassRate;

/// The tags of the Redis tests that are skipped, because they need a server's internals, a second
/// server, or much time.
const LEFT_OUT: &str = "-slow -needs:repl -needs:debug -needs:pfdebug -needs:save \
    -needs:config-maxmemory -needs:config-resetstat -external:skip";

/// The options of `cargo xtask redis-suite`.
#[derive(clap::Args)]
pub struct RedisSuiteArguments {
    /// Run only this test file of Redis' suite, such as `unit/type/list`; can be repeated.
    #[arg(long = "unit", value_name = "UNIT")]
    units: Vec<String>,
    /// Run only the ring with this many nodes.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=2))]
    nodes: Option<u8>,
    /// Reuse the results that an earlier run got from plain Redis, instead of testing it again.
    #[arg(long)]
    reuse_bare: bool,
    /// How many test files run at the same time.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=64))]
    jobs: u8,
}

/// A ring of one rack, and the percentage of the tests that it must pass.
struct Goal {
    name: &'static str,
    nodes: u8,
    more_left_out: &'static str,
    percent: usize,
}

const GOALS: [Goal; 2] = [
    Goal {
        name: "one node",
        nodes: 1,
        more_left_out: "",
        percent: 95,
    },
    Goal {
        name: "two nodes",
        nodes: 2,
        more_left_out: " -cluster:skip",
        percent: 90,
    },
];

/// The programs and directories that the runs of all test files share.
struct Setup {
    store: PathBuf,
    engine: PathBuf,
    /// The directory with Redis' unpacked source, which contains the test suite.
    source: PathBuf,
    output: PathBuf,
}

/// The settings for running all test files once, against either plain Redis or a ring.
struct Pass {
    /// The number of nodes in the ring, or 0 for plain Redis.
    nodes: u8,
    tags: String,
    logs: PathBuf,
    reuse: bool,
}

/// Runs the suite, prints each ring's pass rate and failures, and fails if a pass rate is too low.
pub fn run(arguments: &RedisSuiteArguments) -> Result<()> {
    let mut stages = Stages::new();
    let output = workspace::target().join("redis-suite");
    fs::create_dir_all(&output)?;
    let lock = fs::File::create(output.join("lock"))?;
    ensure!(
        lock.try_lock().is_ok(),
        "another run of the suite uses {}: wait for its end",
        output.display()
    );
    let setup = prepare(output, &mut stages)?;
    let units = units(&setup.source, &arguments.units)?;
    let mut rates = Vec::new();
    let is_wanted = |goal: &&Goal| arguments.nodes.is_none_or(|nodes| nodes == goal.nodes);
    for goal in GOALS.iter().filter(is_wanted) {
        let mut against = |kind: &str, nodes| {
            let pass = Pass {
                nodes,
                tags: format!("{LEFT_OUT}{}", goal.more_left_out),
                logs: setup.output.join(format!("{kind}-{}", goal.nodes)),
                reuse: nodes == 0 && arguments.reuse_bare,
            };
            stages.run(&format!("{}, {kind}", goal.name), |stage| {
                run_pass(&setup, &pass, &units, arguments.jobs, stage)
            })
        };
        let (bare, ring) = (against("bare", 0)?, against("ring", goal.nodes)?);
        rates.push((goal, PassRate::new(&units, &bare, &ring)));
    }
    for (goal, rate) in &rates {
        let file = setup.output.join(format!("failures-{}.txt", goal.nodes));
        fs::write(&file, rate.failures())?;
        println!("\nFailures with {}, each in {}:", goal.name, file.display());
        print!("{}", rate.kinds());
    }
    println!();
    for (goal, rate) in &rates {
        let share = rate.share();
        println!("{}: {share}; the goal is {} %", goal.name, goal.percent);
    }
    for (goal, rate) in &rates {
        ensure!(
            rate.reaches(goal.percent),
            "the ring of {} misses its goal: see the failures above",
            goal.name
        );
    }
    Ok(())
}

fn prepare(output: PathBuf, stages: &mut Stages) -> Result<Setup> {
    let store = image::server(image::Name::Redis, "redis-server", stages)
        .context("the suite needs the Redis of Debian's packages: run it on Debian")?;
    let source = stages.run("source package", |stage| {
        tools::ensure(&[tools::need("tclsh", "tcl", "runs the suite")], stage)?;
        fetch_source(&store, &output, stage)
    })?;
    stages.run("engine", |stage| {
        let build = ["build", "--package", "dynomite-server"];
        process::run(process::cargo().args(build), stage)
    })?;
    // Copy the engine, so that a build during the run cannot change the binary under test.
    let engine = output.join("dynomite");
    fs::copy(workspace::target().join("debug/dynomite"), &engine)?;
    fs::write(output.join("driver.tcl"), include_str!("driver.tcl"))?;
    Ok(Setup {
        store,
        engine,
        source,
        output,
    })
}

/// Unpacks the Redis source of the same version as `store`, and returns its directory. Also copies
/// the store's `redis-cli` to the path at which the test suite expects it.
fn fetch_source(store: &Path, output: &Path, stage: &Stage) -> Result<PathBuf> {
    let said = process::read(Command::new(store).arg("--version"))?;
    let version = said.split(' ').find_map(|word| word.strip_prefix("v="));
    let version = version.context("the store does not say its version")?;
    let scratch = output.join("source");
    let source = scratch.join(format!("redis-{version}"));
    let client = source.join("src/redis-cli");
    if !client.is_file() {
        image::debian_source("redis-server", &scratch, stage)?;
        ensure!(
            source.is_dir(),
            "the store is Redis {version}, and the source package has another version: \
             run `cargo xtask images redis --fresh`"
        );
    }
    fs::copy(store.with_file_name("redis-cli"), client)?;
    Ok(source)
}

/// Lists the suite's test files ("units") that are in `wanted`, or all of them if `wanted` is
/// empty.
fn units(source: &Path, wanted: &[String]) -> Result<Vec<String>> {
    let mut list = Command::new("tclsh");
    list.args(["tests/test_helper.tcl", "--list-tests"]);
    let list = process::read(list.current_dir(source))?;
    let mut all: Vec<String> = list.lines().map(str::to_owned).collect();
    for unit in wanted {
        let known = all.join(" ");
        ensure!(all.contains(unit), "no unit {unit}; the suite has: {known}");
    }
    all.retain(|unit| wanted.is_empty() || wanted.contains(unit));
    Ok(all)
}

/// Runs the test files in `units` on `jobs` threads, and returns their outcomes in the same order.
fn run_pass(
    setup: &Setup,
    pass: &Pass,
    units: &[String],
    jobs: u8,
    stage: &Stage,
) -> Result<Vec<UnitOutcomes>> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<()> {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(name) = units.get(index) else {
                return Ok(());
            };
            stage.progress(index as u64, units.len() as u64);
            if !(pass.reuse && unit::outcomes(pass, name).is_complete()) {
                unit::run(setup, pass, name).with_context(|| format!("running {name}"))?;
            }
            let outcomes = unit::outcomes(pass, name);
            if outcomes.begun() > 0 {
                let (passed, begun) = (outcomes.passed().count(), outcomes.begun());
                stage.note(&format!("{name}: {passed} of {begun} passed"));
            }
        }
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().expect("a job does not panic"))
    })?;
    Ok(units.iter().map(|it| unit::outcomes(pass, it)).collect())
}
