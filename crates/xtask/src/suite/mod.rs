//! `cargo xtask test`: builds what a cluster needs, and then runs the chosen parts side by side.
//!
//! - `arguments`, `shards`: what runs
//! - `test_programs`: builds and runs the test programs
//! - `admission`, `urgency`: their share of the processors
//! - `local_checks`: lints and unit tests, with `deny`, `luacheck`, `chart`, `checkov` and `workflows`
//! - `guides`: the first pages of the manual, each as a `page_script`
//! - `schedule`, `cluster_jobs`: the cluster tests, with their `environment`; `rights` reads the audit log
//! - `tally`, `times`, `failure_report`: the results

mod admission;
mod arguments;
mod chart;
mod checkov;
mod cluster_jobs;
mod deny;
mod environment;
mod failure_report;
mod guides;
mod local_checks;
mod luacheck;
mod page_script;
mod rights;
mod schedule;
mod shards;
mod tally;
mod test_programs;
mod times;
mod urgency;
mod workflows;

use std::path::PathBuf;
use std::process::Command;
use std::thread::{self, ScopedJoinHandle};
use std::time::Instant;

use anyhow::{Result, ensure};
use workshop::processor_time::MachineTime;
use workshop::stores::StoreServers;

use crate::stage::{Stage, Stages, say};
use crate::{cluster, filesystem, image, process, workspace};
use admission::Admission;
pub(crate) use arguments::{Arguments, Part};
pub(crate) use deny::check_advisories;
pub(crate) use environment::down;
use environment::environment;
use schedule::Schedule;
use tally::Tally;
pub(crate) use test_programs::build_program;
use test_programs::{Level, Program};
use urgency::Urgency;

/// The arguments of `cargo xtask chaos`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Chaos {
    /// How long faults are injected.
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// Selects the faults and their times; the same seed gives the same faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Gives the ring `order: Classical`. Clients then share no keys.
    #[arg(long)]
    classical: bool,
    /// Runs with this `dynomite` binary as the engine.
    #[arg(long, value_name = "PATH")]
    engine: Option<PathBuf>,
    #[command(flatten)]
    cluster: cluster::ClusterOptions,
}

/// The test that harms a ring at random.
const CHAOS: &str = "ring_survives_chaos";
/// The same without one order.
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
        clusters: 1,
        optimised: true,
        ..Arguments::default()
    })
}

/// Runs a program of the end-to-end package on a cluster with the images of this
/// checkout, and gives back what it prints.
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

/// Runs the parts, prints times and counts, fails if anything did.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut runs = arguments.runs();
    let mut all_stages = Stages::new();
    if runs.iter().any(Arguments::needs_cluster)
        && let Err(obstacle) = check_for_cluster(&runs[0])
    {
        if !arguments.may_lack_cluster() {
            return Err(obstacle.context("these parts need a cluster, unlike `cargo xtask test`"));
        }
        let what = "all tests on a cluster (README, the first guide, and `cargo xtask test e2e`)";
        all_stages.skip(what, &format!("{obstacle:#}"));
        runs[0].lacks_cluster = true;
    }
    let seed = runs[0].seed;
    let seeds =
        seed.map(|seed| format!("The seeds begin at {seed}; `--seed {seed}` repeats them."));
    if let Some(seeds) = &seeds {
        say(seeds);
    }
    let (begun, machine, admission) = (Instant::now(), MachineTime::now(), Admission::new());
    let mut all = Run::new(arguments, &admission, Inputs::default());
    all.stages = all_stages;
    for arguments in &runs {
        let mut run = Run::new(arguments, &admission, Inputs::default());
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
            "no test of these parts has `{filter}` in its name"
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

/// A run under way. A part that fails does not stop the next, so that one run tells everything.
struct Run<'a> {
    arguments: &'a Arguments,
    admission: &'a Admission,
    stages: Stages,
    tally: Tally,
    failures: Vec<String>,
    inputs: Inputs,
    /// The rights that the operator has used on this run's clusters.
    rights: rights::Rights,
}

/// What a run builds and fetches before its first test.
#[derive(Clone, Default)]
struct Inputs {
    programs: Vec<Program>,
    /// Programs of real stores, for tests that start some.
    stores: StoreServers,
    checker: Option<PathBuf>,
}

/// Work that runs on a thread of its own, with results of its own.
type Lane<'work, 'a> = Box<dyn FnOnce(&mut Run<'a>) + Send + 'work>;

impl<'a> Run<'a> {
    fn new(arguments: &'a Arguments, admission: &'a Admission, inputs: Inputs) -> Self {
        Self {
            arguments,
            admission,
            stages: Stages::new(),
            tally: Tally::default(),
            failures: Vec::new(),
            inputs,
            rights: rights::Rights::new(),
        }
    }

    fn wants(&self, part: Part) -> bool {
        self.arguments.wants(part)
    }

    fn programs_of(&self, level: Level) -> Vec<Program> {
        let programs = self.inputs.programs.iter();
        programs.filter(|it| it.level == level).cloned().collect()
    }

    /// Runs one stage and records its failure for the summary.
    fn stage<T>(&mut self, name: &str, work: impl FnOnce(&Stage) -> Result<T>) -> Option<T> {
        let result = self.stages.run(name, work);
        self.note(name, result)
    }

    /// Runs one stage that counts tests.
    fn counted(&mut self, name: &str, work: impl FnOnce(&mut Tally, &Stage) -> Result<()>) {
        let result = self.stages.run(name, |stage| work(&mut self.tally, stage));
        self.note(name, result);
    }

    fn test_program(
        &mut self,
        name: &str,
        program: &Program,
        urgency: Urgency,
        prepare: impl FnOnce(&mut Command),
    ) {
        self.counted(name, |tally, stage| {
            program.run(urgency, prepare, |_| (), tally, stage)
        });
    }

    /// Records the result of a test that is not part of a test program.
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
                // Print the failure now, because the rest may take long, and again at
                // the end.
                say(&format!("\nFAILED {failure}\n"));
                self.failures.push(failure);
            })
            .ok()
    }

    /// Runs work that the report of times shows as one row.
    fn phase<T>(&mut self, name: &'static str, work: impl FnOnce(&mut Self) -> T) -> T {
        let (begun, before) = (Instant::now(), self.stages.processor_time());
        let result = work(self);
        let processor = self.stages.processor_time().saturating_sub(before);
        if !processor.is_zero() {
            self.tally.times.add_phase(name, begun, processor);
        }
        result
    }

    /// Cluster tests take longest and mostly wait. So they start as early as they can, and all work
    /// without a time limit takes the processor time that they leave.
    fn all(&mut self) {
        let Some(schedule) = self.phase("build for the cluster", Self::prepare) else {
            // After a compile error, all later messages would be noise.
            self.tally.failed += 1;
            return;
        };
        // Without a cluster, the group would only make this run yield to other people's programs.
        let idle_group = schedule.has_ring_tests().then(cluster::IdleGroup::create);
        self.side_by_side(vec![
            Box::new(|run| run.phase("tests on clusters", |run| run.follow(schedule))),
            Box::new(Self::local_checks),
        ]);
        drop(idle_group);
        self.phase("slow checks", Self::slow_checks);
    }

    /// Builds the images and the cluster tests, and chooses among those.
    fn prepare(&mut self) -> Option<Schedule> {
        if self.wants(Part::Lint) {
            self.stage("format", format);
        }
        let arguments = self.arguments;
        let mut fetching = self.fork();
        let built = thread::scope(|scope| {
            scope.spawn(|| fetching.fetch_unit_tools());
            self.stage("build programs", |stage| {
                build_for_cluster(arguments, stage)
            })
        });
        self.inputs = fetching.inputs.clone();
        self.absorb(fetching);
        self.inputs.programs = built?;
        let listed = self.inputs.programs.iter().map(Program::tests);
        let schedule = listed.collect::<Result<Vec<_>>>().and_then(|tests| {
            let table = filesystem::read_text(&workspace::root().join(schedule::JOBS))?;
            Schedule::new(arguments, &table, &tests.concat())
        });
        let schedule = self.note("list the cluster tests", schedule)?;
        self.build_images(&schedule)?;
        Some(schedule)
    }

    /// A run for another thread, which [`Self::absorb`] takes back.
    fn fork(&self) -> Self {
        Self::new(self.arguments, self.admission, self.inputs.clone())
    }

    /// Runs the lanes at the same time, and merges their results.
    fn side_by_side(&mut self, lanes: Vec<Lane<'_, 'a>>) {
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for lane in lanes {
                let mut run = self.fork();
                threads.push(scope.spawn(move || {
                    lane(&mut run);
                    run
                }));
            }
            self.join(threads);
        });
    }

    fn join(&mut self, threads: Vec<ScopedJoinHandle<'_, Self>>) {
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
        self.rights.extend(other.rights);
    }
}

/// Builds all that runs on a cluster or beside it. Later, cargo is busy with the unit tests.
fn build_for_cluster(arguments: &Arguments, stage: &Stage) -> Result<Vec<Program>> {
    let has_tests = arguments.wants(Part::Api);
    if !(has_tests || arguments.wants(Part::Guides) || arguments.wants(Part::Demo)) {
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
