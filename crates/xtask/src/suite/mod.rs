//! `cargo xtask test`: compiles once, and then runs the chosen parts side by side.
//!
//! - `test_programs`: builds and runs the test programs; `urgency`: their share of the processors
//! - `local_checks`: lints and unit tests, with `deny`, `chart`, `checkov` and `workflows`
//! - `guides`: the first pages of the manual, each as a `page_script`
//! - `schedule`, `cluster_jobs`: the cluster tests, with their `environment`; `rights` reads the audit log
//! - `tally`, `failure_report`: the results

mod chart;
mod checkov;
mod cluster_jobs;
mod deny;
mod environment;
mod failure_report;
mod guides;
mod local_checks;
mod page_script;
mod rights;
mod schedule;
mod tally;
mod test_programs;
mod urgency;
mod workflows;

use std::path::PathBuf;
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use workshop::stores::StoreServers;

use crate::cluster::{self, KubernetesRelease};
use crate::stage::{Stage, Stages, say};
use crate::{image, process};
pub(crate) use deny::check_advisories;
pub(crate) use environment::down;
use environment::environment;
use schedule::Schedule;
use tally::Tally;
pub(crate) use test_programs::build_program;
use test_programs::{Level, Program};
use urgency::Urgency;

/// Parts of the test run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// Formatting, clippy, tidy, the book, cargo-deny.
    Lint,
    /// The tests that need no cluster: unit, property, scenario, simulation.
    Unit,
    /// The charts, rendered.
    Chart,
    /// The commands of README and of the first guides, as they stand in the pages.
    Guides,
    /// Rings on a real cluster; includes `api` and `demo`.
    E2e,
    /// The definitions at a real API server.
    Api,
    /// The demo, with its faults.
    Demo,
    /// Third-party object storage on loopback.
    Services,
    /// checkov on the chart and the manifests.
    Hardening,
    /// The workflows, and a release of a tiny program.
    Release,
    /// `cargo package`, which compiles each crate from its archive.
    Package,
    /// `cargo install --git` of the last commit, and the guide for plain machines with its programs.
    Install,
}

/// The arguments of `cargo xtask test`.
#[derive(Clone, Default, clap::Args)]
pub(crate) struct Arguments {
    /// Runs only these parts; the default is lint, unit, chart and guides.
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// Runs only the tests with this text in their name; `faults::` selects a module.
    #[arg(long, value_name = "NAME")]
    filter: Option<String>,
    /// Gives tests more rounds and adds the slow tests. Without named parts, runs all parts.
    #[arg(long)]
    long: bool,
    /// Tests the optimised image of a release, which compiles everything again; `--long` implies it.
    #[arg(long)]
    optimised: bool,
    /// How many clusters share the tests of `e2e`. Each cluster needs most of a processor.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=8))]
    clusters: u8,
    /// Runs the end-to-end tests with this `dynomite` binary as the engine.
    #[arg(long, value_name = "PATH")]
    engine: Option<PathBuf>,
    /// Builds the operator of this earlier commit too, and upgrades a ring that it has made; with
    /// `--long` the first release.
    #[arg(long, value_name = "COMMIT")]
    from: Option<String>,
    #[arg(skip)]
    chaos: Option<Chaos>,
    #[command(flatten)]
    cluster: cluster::ClusterOptions,
}

impl Arguments {
    fn wants(&self, part: Part) -> bool {
        let is_named = |part| self.parts.contains(&part);
        match part {
            _ if is_named(part) => true,
            Part::Api if is_named(Part::E2e) => true,
            Part::Demo if is_named(Part::E2e) => self.filter.is_none(),
            Part::Services if is_named(Part::Unit) => self.long,
            _ if !self.parts.is_empty() => false,
            _ if self.filter.is_some() => matches!(part, Part::Unit | Part::Api | Part::E2e),
            Part::Lint | Part::Unit | Part::Chart | Part::Guides => true,
            _ => self.long,
        }
    }
}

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

/// The earliest commit from which rings, volumes and backups must stay usable.
pub(crate) const FIRST_RELEASE: &str = "d68b99e";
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
        chaos: Some(chaos.clone()),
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
    let mut arguments = Arguments {
        cluster: arguments.cluster.for_tests(),
        ..arguments.clone()
    };
    if arguments.long {
        arguments.optimised = true;
        arguments
            .cluster
            .kubernetes
            .get_or_insert(KubernetesRelease::Newest);
        arguments.from.get_or_insert(FIRST_RELEASE.to_owned());
    }
    if [Part::Guides, Part::Demo, Part::Api]
        .into_iter()
        .any(|part| arguments.wants(part))
    {
        cluster::check_prerequisites(&arguments.cluster)
            .context("this run needs a cluster, unlike `cargo xtask test lint unit`")?;
    }
    let mut run = Run::new(&arguments, Inputs::default());
    run.all();
    println!();
    run.stages.summary();
    for report in &run.failures {
        println!("\nFAILED {}", failure_report::summary(report));
    }
    println!("\n{}", run.tally);
    ensure!(
        run.failures.is_empty(),
        "{} stages failed",
        run.failures.len()
    );
    if let Some(filter) = &arguments.filter {
        ensure!(
            run.tally.passed > 0,
            "no test of these parts has `{filter}` in its name"
        );
    }
    Ok(())
}

/// A run under way. A part that fails does not stop the next, so that one run tells everything.
struct Run<'a> {
    arguments: &'a Arguments,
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
    fn new(arguments: &'a Arguments, inputs: Inputs) -> Self {
        Self {
            arguments,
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
            program.run(urgency, prepare, tally, stage)
        });
    }

    /// Records the result of a test that is not part of a test program.
    fn count(&mut self, name: &str, result: Result<()>) {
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

    fn all(&mut self) {
        if self.wants(Part::Lint) {
            self.stage("format", format);
        }
        let Some(schedule) = self.prepare() else {
            // After a compile error, all later messages would be noise.
            self.tally.failed += 1;
            return;
        };
        let has_images = self.build_images(&schedule);
        let runs_alone = schedule.has_ring_tests();
        let on_cluster = move |run: &mut Run<'_>| {
            if has_images {
                run.follow(schedule);
                if run.wants(Part::Guides) {
                    run.plain_guide();
                }
            }
        };
        // The first two lanes mostly wait, and the next two take the processor time that is left.
        let mut lanes: Vec<Lane<'_, '_>> = vec![
            Box::new(|run| run.unit(Level::Rings)),
            Box::new(|run| run.unit(Level::Io)),
            Box::new(|run| run.unit(Level::Pure)),
            Box::new(Self::static_checks),
        ];
        if runs_alone {
            // Busy clusters would starve the unit tests until they time out.
            self.side_by_side(lanes);
            on_cluster(self);
        } else {
            lanes.push(Box::new(on_cluster));
            self.side_by_side(lanes);
        }
        self.slow_checks();
    }

    /// Compiles the test programs while their tools are fetched, and chooses the cluster tests.
    fn prepare(&mut self) -> Option<Schedule> {
        let arguments = self.arguments;
        let mut stages = Stages::new();
        let built = thread::scope(|scope| {
            if self.wants(Part::Unit) {
                scope.spawn(|| self.fetch_unit_tools());
            }
            stages.run("build tests", |stage| build_tests(arguments, stage))
        });
        self.stages.absorb(stages);
        self.inputs.programs = self.note("build tests", built)?;
        let listed: Result<Vec<_>> = self
            .programs_of(Level::Cluster)
            .iter()
            .map(Program::tests)
            .collect();
        let tests = self.note("list the cluster tests", listed)?.concat();
        Some(Schedule::new(arguments, &tests))
    }

    /// Runs the lanes at the same time, and merges their results.
    fn side_by_side(&mut self, lanes: Vec<Lane<'_, 'a>>) {
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for lane in lanes {
                let mut run = Run::new(self.arguments, self.inputs.clone());
                threads.push(scope.spawn(move || {
                    lane(&mut run);
                    run
                }));
            }
            for thread in threads {
                match thread.join() {
                    Ok(run) => self.absorb(run),
                    Err(_) => self.failures.push("a thread of xtask panicked".to_owned()),
                }
            }
        });
    }

    fn absorb(&mut self, other: Self) {
        self.stages.absorb(other.stages);
        self.tally.absorb(&other.tally);
        self.failures.extend(other.failures);
        self.rights.extend(other.rights);
    }
}

/// Builds the test programs of the chosen parts, and the programs that they start.
fn build_tests(arguments: &Arguments, stage: &Stage) -> Result<Vec<Program>> {
    if arguments.wants(Part::Unit) {
        return test_programs::build(&[], stage);
    }
    if arguments.wants(Part::Guides) {
        image::compile_quick(stage)?;
    }
    let targets = [
        (Part::Api, "--test=cluster"),
        (Part::Services, "--test=services"),
    ];
    let wanted = targets
        .into_iter()
        .filter(|(part, _)| arguments.wants(*part));
    let targets: Vec<_> = wanted.map(|(_, target)| target).collect();
    if targets.is_empty() {
        return Ok(Vec::new());
    }
    test_programs::build(&targets, stage)
}

fn format(stage: &Stage) -> Result<()> {
    process::run(process::cargo().args(["fmt", "--all", "--check"]), stage).map(drop)
}
