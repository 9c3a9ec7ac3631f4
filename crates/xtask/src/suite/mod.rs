//! `cargo xtask test`: builds what a cluster needs, and then runs the selected tests and checks in
//! parallel.
//!
//! - `arguments`, `jobs`: what runs
//! - `test_programs`: builds and runs the test programs
//! - `urgency`: their CPU priority
//! - `local_checks`: lints and unit tests, with `deny`, `luacheck`, `chart`, `checkov` and `workflows`
//! - `distribution`: `cargo package` and `cargo install`
//! - `guides`: the introductory pages of the manual, each run as a `page_script`
//! - `cluster_jobs`: the cluster tests, with their `environment`
//! - `rights`: finds unused RBAC permissions in the audit log
//! - `tally`, `times`, `failure_report`: the results

mod arguments;
mod arm64;
mod chart;
mod checkov;
mod cluster_jobs;
mod deny;
mod distribution;
mod environment;
mod failure_report;
mod guides;
mod jobs;
mod local_checks;
mod luacheck;
mod page_script;
mod rights;
mod tally;
mod test_programs;
mod times;
mod urgency;
mod workflows;

use std::path::PathBuf;
use std::process::Command;
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use workshop::processor_time::MachineTime;

use crate::stage::{Stage, Stages, say};
use crate::{cluster, image, process};
pub(crate) use arguments::{Arguments, Part, new_seed};
pub(crate) use deny::check_advisories;
pub(crate) use environment::down;
use environment::{Variables, environment};
use tally::Tally;
pub(crate) use test_programs::build_program;
use test_programs::{Level, Program};

/// The arguments of `cargo xtask chaos`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Chaos {
    /// How long faults are injected.
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// Selects the faults and their times; the same seed gives the same faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Tests a ring with leaderless replication (`order: Classical`). Each client then uses its own
    /// keys.
    #[arg(long)]
    classical: bool,
    /// Runs with this `dynomite` binary as the engine.
    #[arg(long, value_name = "PATH")]
    engine: Option<PathBuf>,
    #[command(flatten)]
    cluster: cluster::ClusterOptions,
}

/// The name of the end-to-end test that injects random faults into a ring.
const CHAOS: &str = "ring_survives_chaos";
/// The name of the same test for a ring with leaderless ("classical") replication.
const CLASSICAL_CHAOS: &str = "classical_mode_survives_chaos";

/// Injects random faults into a ring under a recorded load, then checks the data.
pub(crate) fn chaos(chaos: &Chaos) -> Result<()> {
    let test = if chaos.classical {
        CLASSICAL_CHAOS
    } else {
        CHAOS
    };
    run(&Arguments {
        parts: vec![Part::E2e],
        filter: Some(test.to_owned()),
        engine: chaos.engine.clone(),
        cluster: chaos.cluster.clone(),
        chaos_minutes: Some(chaos.minutes),
        seed: Some(chaos.seed),
        optimised: true,
        ..Arguments::default()
    })
}

/// Builds the program `name`, runs it against a cluster that has the images of this checkout, and
/// returns its output.
pub(crate) fn program(
    options: &cluster::ClusterOptions,
    quick: bool,
    name: &str,
    args: &[String],
) -> Result<String> {
    let options = &options.for_tests();
    let mut stages = Stages::new();
    let images = image::Arguments {
        quick,
        ..image::Arguments::default()
    };
    image::build(&images, &mut stages)?;
    let program = stages.run(&format!("build {name}"), |stage| build_program(name, stage))?;
    let found = cluster::find(options).is_ok();
    let cluster = cluster::ensure_up(options, &mut stages)?;
    cluster::load(&cluster, &image::built(), &mut stages)?;
    let environment = environment(&Arguments::default(), options, &cluster, &mut stages)?;
    let printed = stages.run(name, |stage| {
        let mut command = Command::new(&program);
        process::run(command.args(args).envs(environment), stage)
    });
    if !found {
        stages.run("cluster down", |stage| down(options, stage))?;
    }
    printed
}

/// Runs the selected tests and checks, and prints their times and counts. Fails if any of them
/// failed.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut runs = arguments.runs()?;
    if runs.is_empty() {
        say("No job of the release check covers these changes, so `.ci/run` is enough.");
        return Ok(());
    }
    if arguments.list || runs[0].is_shard() {
        say(&jobs::list(runs.iter().flat_map(|run| &run.jobs)));
    }
    if arguments.list {
        return Ok(());
    }
    let mut all_stages = Stages::new();
    if runs.iter().any(Arguments::needs_cluster)
        && let Err(obstacle) = check_for_cluster(&runs[0])
    {
        if !runs[0].may_leave_out {
            return Err(obstacle.context("these parts need a cluster, unlike `cargo xtask test`"));
        }
        let what = "all tests on a cluster (README, and `cargo xtask test e2e`)";
        all_stages.skip(what, &format!("{obstacle:#}"));
        runs[0].lacks_cluster = true;
    }
    let seed = runs[0].seed;
    let seeds =
        seed.map(|seed| format!("The seeds begin at {seed}; `--seed {seed}` repeats them."));
    if let Some(seeds) = &seeds {
        say(seeds);
    }
    let (begun, machine) = (Instant::now(), MachineTime::now());
    let mut all = Run::new(arguments, Inputs::default());
    all.stages = all_stages;
    for arguments in &runs {
        let mut run = Run::new(arguments, Inputs::default());
        run.all();
        all.absorb(run);
    }
    let times = std::mem::take(&mut all.tally.times);
    println!(
        "\n{}",
        times.report(begun, MachineTime::now().since(machine))
    );
    for report in &all.failures {
        println!("\nFAILED {}", failure_report::summary(report));
    }
    println!("\n{}. {}", all.tally, seeds.unwrap_or_default());
    for stage in all.stages.left_out() {
        println!("Left out: {stage}.");
    }
    ensure!(
        all.failures.is_empty(),
        "{} stages failed",
        all.failures.len()
    );
    if let Some(filter) = &arguments.filter {
        ensure!(
            all.tally.passed > 0,
            "no test of these parts has `{filter}` in its name; a test for long runs needs `--long`"
        );
    }
    Ok(())
}

fn check_for_cluster(arguments: &Arguments) -> Result<()> {
    cluster::check_prerequisites(&arguments.cluster)?;
    if arguments.wants_cluster_guides() {
        image::check_prerequisites()?;
    }
    Ok(())
}

/// A test run in progress. A failure does not stop the remaining tests and checks, so that one run
/// reports all failures.
struct Run<'a> {
    arguments: &'a Arguments,
    stages: Stages,
    tally: Tally,
    failures: Vec<String>,
    inputs: Inputs,
}

/// What a run builds and fetches before its first test.
#[derive(Clone, Default)]
struct Inputs {
    programs: Vec<Program>,
    /// The paths of the Redis and Valkey servers, one for each release.
    stores: Vec<PathBuf>,
    /// The environment variables that give the unit tests the paths of stores and tools.
    tools: Variables,
}

impl<'a> Run<'a> {
    fn new(arguments: &'a Arguments, inputs: Inputs) -> Self {
        Self {
            arguments,
            stages: Stages::new(),
            tally: Tally::default(),
            failures: Vec::new(),
            inputs,
        }
    }

    fn wants(&self, part: Part) -> bool {
        self.arguments.wants(part)
    }

    fn programs_of(&self, level: Level) -> Vec<Program> {
        let programs = self.inputs.programs.iter();
        programs.filter(|it| it.level == level).cloned().collect()
    }

    /// Runs `work` as a named step with a progress display. Records a failure for the summary, and
    /// then returns `None`.
    fn stage<T>(&mut self, name: &str, work: impl FnOnce(&Stage) -> Result<T>) -> Option<T> {
        let result = self.stages.run(name, work);
        self.note(name, result)
    }

    /// Runs `work` as a named step, and lets it add its passed and failed tests to the run's
    /// totals.
    fn counted(&mut self, name: &str, work: impl FnOnce(&mut Tally, &Stage) -> Result<()>) {
        let result = self.stages.run(name, |stage| work(&mut self.tally, stage));
        self.note(name, result);
    }

    /// Counts the result of a test that xtask runs itself, such as a guide or the demo.
    fn count(&mut self, name: &str, begun: Instant, result: Result<()>) {
        self.tally.times.add_test(name.to_owned(), begun.elapsed());
        match self.note(name, result) {
            Some(()) => self.tally.passed += 1,
            None => self.tally.failed += 1,
        }
    }

    fn note<T>(&mut self, name: &str, result: Result<T>) -> Option<T> {
        result
            .map_err(|error| {
                let failure = format!("{name}: {error:#}");
                // Print the failure now, because the rest of the run may take long. It is printed
                // again at the end.
                say(&format!("\nFAILED {failure}\n"));
                self.failures.push(failure);
            })
            .ok()
    }

    /// Skips a stage whose tool is missing, or records a failure if this run may not skip anything.
    fn leave_out(&mut self, name: &str, why: &str) {
        if self.arguments.may_leave_out {
            self.stages.skip(name, why);
        } else {
            self.note::<()>(name, Err(anyhow!("it cannot run: {why}")));
        }
    }

    /// Runs `work` as one phase of the test run. Each phase gets one row in the final report of
    /// times.
    fn phase<T>(&mut self, name: &'static str, work: impl FnOnce(&mut Self) -> T) -> T {
        let (begun, before) = (Instant::now(), self.stages.processor_time());
        let result = work(self);
        let processor = self.stages.processor_time().saturating_sub(before);
        if !processor.is_zero() {
            self.tally.times.add_phase(name, begun, processor);
        }
        result
    }

    /// Runs all selected tests and checks. The cluster tests start first, because they mostly wait.
    /// Work that has no timeouts, such as lints and simulations, uses the idle CPU time meanwhile.
    /// The local tests that have timeouts run only after the cluster tests.
    fn all(&mut self) {
        if self.phase("build for the cluster", Self::prepare).is_none() {
            // Stop here, because after a compile error or a failed download all later messages
            // would be noise.
            self.tally.failed += 1;
            return;
        }
        // Create the low-priority cgroup only if cluster tests run, because its purpose is to leave
        // the CPU to them. Without cluster tests, it would only make this run yield to unrelated
        // programs.
        let idle_group = self.wants(Part::E2e).then(cluster::IdleGroup::create);
        thread::scope(|scope| {
            let cluster = self.beside(scope, "tests on the cluster", Self::on_cluster);
            if self
                .phase("build the unit tests", Self::build_tests)
                .is_none()
            {
                self.tally.failed += 1;
                return self.join([cluster]);
            }
            let pure = self.beside(scope, "simulations and pure tests", |run| {
                run.unit(Level::Pure);
            });
            let lints = self.beside(scope, "lints, charts and examples", Self::static_checks);
            self.join([cluster]);
            let rings = self.beside(scope, "rings on loopback", |run| run.unit(Level::Rings));
            self.phase("other tests with IO", Self::other_io);
            self.join([pure, lints, rings]);
        });
        drop(idle_group);
        self.phase("slow checks", Self::slow_checks);
    }

    /// Builds the cluster tests and the images.
    fn prepare(&mut self) -> Option<()> {
        if self.wants(Part::Lint) {
            self.stage("format", format);
        }
        let arguments = self.arguments;
        let mut fetching = self.fork();
        let (built, fetched) = thread::scope(|scope| {
            let wanted = arguments.wants(Part::Unit);
            let fetched = wanted.then(|| scope.spawn(|| fetching.fetch_unit_tools()));
            let built = self.stage("build programs", |stage| {
                build_for_cluster(arguments, stage)
            });
            (
                built,
                fetched.map(|it| it.join().expect("fetching does not panic")),
            )
        });
        self.inputs = fetching.inputs.clone();
        self.absorb(fetching);
        self.note("stores and tools", fetched.unwrap_or(Ok(())))?;
        self.inputs.programs = built?;
        if arguments.wants_cluster_tests() {
            self.check_jobs(&[Part::Api, Part::E2e], |it| it.level == Level::Cluster)?;
        }
        self.build_images()
    }

    /// Checks that `tests/jobs.txt` assigns every test of `parts` to a job, and has no name prefix
    /// that selects no test.
    fn check_jobs(&mut self, parts: &[Part], is_of_them: fn(&&Program) -> bool) -> Option<()> {
        let programs = self.inputs.programs.iter().filter(is_of_them);
        let tests = programs.flat_map(|it| it.tests.iter().map(|test| it.full_name(test)));
        let checked =
            jobs::all().and_then(|all| jobs::check(&all, parts, &tests.collect::<Vec<_>>()));
        self.note("jobs", checked)
    }

    /// Creates a run for another thread. [`Self::absorb`] merges its results back.
    fn fork(&self) -> Self {
        Self::new(self.arguments, self.inputs.clone())
    }

    /// Runs a phase on a thread of its own, which [`Self::join`] waits for.
    fn beside<'scope>(
        &self,
        scope: &'scope Scope<'scope, '_>,
        name: &'static str,
        work: fn(&mut Self),
    ) -> ScopedJoinHandle<'scope, Self>
    where
        'a: 'scope,
    {
        let mut run = self.fork();
        scope.spawn(move || {
            run.phase(name, work);
            run
        })
    }

    fn join<const N: usize>(&mut self, threads: [ScopedJoinHandle<'_, Self>; N]) {
        for thread in threads {
            match thread.join() {
                Ok(run) => self.absorb(run),
                Err(_) => self.failures.push("a thread of xtask panicked".to_owned()),
            }
        }
    }

    fn absorb(&mut self, other: Self) {
        self.stages.absorb(other.stages);
        self.tally.absorb(other.tally);
        self.failures.extend(other.failures);
    }
}

/// Builds all programs that the cluster tests and the guides need. This build comes first, because
/// the build of the unit tests holds cargo's lock afterwards.
fn build_for_cluster(arguments: &Arguments, stage: &Stage) -> Result<Vec<Program>> {
    let has_tests = arguments.wants_cluster_tests();
    if !(arguments.needs_cluster() || arguments.wants(Part::Guides)) {
        return Ok(Vec::new());
    }
    let [operator, sidecar, engine] = image::BINARIES.map(|(_, name)| name);
    let programs = [
        operator,
        sidecar,
        engine,
        "kubectl-dynomite",
        "dynomite-local",
    ];
    let mut cargo = process::build_programs(&programs);
    test_programs::build(cargo.args(has_tests.then_some("--test=cluster")), stage)
}

fn format(stage: &Stage) -> Result<()> {
    process::run(process::cargo().args(["fmt", "--all", "--check"]), stage).map(drop)
}
