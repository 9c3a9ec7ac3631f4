//! `cargo xtask test`: every check and suite this machine can run, cheapest first.
//!
//! - `test_programs`: builds and runs the test programs; `urgency`: their share of the processors
//! - `without_cluster`: lints and unit tests, with `deny`, `chart`, `checkov` and `workflows`
//! - `on_cluster`: API and end-to-end tests, with their `environment`; `rights` reads the audit log
//! - `tally`, `failure_report`: the results

mod chart;
mod checkov;
mod deny;
mod environment;
mod failure_report;
mod on_cluster;
mod rights;
mod tally;
mod test_programs;
mod urgency;
mod without_cluster;
mod workflows;

use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;
use std::thread;

use anyhow::{Result, ensure};
use workshop::stores::StoreServers;

use crate::cluster::{self, KubernetesRelease};
use crate::stage::{Stage, Stages, say};
use crate::{image, process};
pub(crate) use deny::check_advisories;
pub(crate) use environment::down;
use environment::environment;
use tally::Tally;
use test_programs::{Level, Program};
pub(crate) use test_programs::{build_program, build_release_test};
use urgency::Urgency;

/// Parts of the test run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// Formatting, clippy, tidy, cargo-deny.
    Lint,
    /// Everything that needs no cluster: unit, property, scenario, simulation.
    Unit,
    /// Third-party object storage on loopback; runs only if named, or with `--long`.
    Services,
    /// The charts, rendered.
    Chart,
    /// checkov on the chart and the manifests; runs only if named, or with `--long`.
    Hardening,
    /// The workflows, and a release of a tiny program; runs only if named, or with `--long`.
    Release,
    /// The definitions at a real API server.
    Api,
    /// Rings on a real cluster.
    E2e,
}

/// The arguments of `cargo xtask test`.
#[derive(Clone, Default, clap::Args)]
pub(crate) struct Arguments {
    /// Runs only these parts; without it, all.
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// Runs only end-to-end and API tests with this text in their name.
    #[arg(long, value_name = "NAME")]
    filter: Option<String>,
    /// Gives simulations and load tests more rounds.
    #[arg(long)]
    long: bool,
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
        ..Arguments::default()
    })
}

/// Runs a program of the end-to-end package on a cluster with the images of this
/// checkout, and gives back what it prints.
pub(crate) fn program(
    options: &cluster::ClusterOptions,
    name: &str,
    args: &[String],
) -> Result<String> {
    let options = &options.for_tests();
    let mut stages = Stages::new();
    image::build(&image::Arguments::default(), &mut stages)?;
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
        arguments
            .cluster
            .kubernetes
            .get_or_insert(KubernetesRelease::Newest);
        arguments.from.get_or_insert(FIRST_RELEASE.to_owned());
    }
    let mut run = Run::new(&arguments);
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
    Ok(())
}

/// A run under way. A part that fails does not stop the next, so that one run tells everything.
struct Run<'a> {
    arguments: &'a Arguments,
    stages: Stages,
    tally: Tally,
    failures: Vec<String>,
    /// Programs of real stores, for tests that start some.
    stores: StoreServers,
    /// The rights that the operator has used on this run's clusters.
    rights: rights::Rights,
}

/// Cargo arguments that select all test programs.
const WORKSPACE: &[&str] = &["--workspace"];
/// Cargo arguments that select the tests of third-party services.
const SERVICES: &[&str] = &["-p", "dynomite-bucket", "--test", "services"];

/// Held while tests with time limits run without a cluster. The second cluster waits for it: a cluster
/// takes about one processor, and two clusters starve those tests until they time out.
static SECOND_PROCESSOR: Mutex<()> = Mutex::new(());

impl<'a> Run<'a> {
    fn new(arguments: &'a Arguments) -> Self {
        Self {
            arguments,
            stages: Stages::new(),
            tally: Tally::default(),
            failures: Vec::new(),
            stores: StoreServers::default(),
            rights: rights::Rights::new(),
        }
    }

    fn wants(&self, part: Part) -> bool {
        self.arguments.parts.is_empty() || self.arguments.parts.contains(&part)
    }

    /// To fetch and start services takes longer than their tests.
    fn wants_services(&self) -> bool {
        let arguments = self.arguments;
        arguments.parts.contains(&Part::Services) || arguments.long && self.wants(Part::Unit)
    }

    /// For parts that must first install large tools.
    fn wants_rarely(&self, part: Part) -> bool {
        self.arguments.parts.contains(&part) || self.arguments.long && self.wants(part)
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
        let any = [Part::Unit, Part::Api, Part::E2e]
            .map(|part| self.wants(part))
            .contains(&true);
        let programs = if any || self.wants_services() {
            let what = if any { WORKSPACE } else { SERVICES };
            let built = self.stage("build tests", |stage| test_programs::build(what, stage));
            if built.is_none() {
                // After a compile error, all later messages would be noise.
                self.tally.failed += 1;
                return;
            }
            built.unwrap_or_default()
        } else {
            Vec::new()
        };
        if self.wants(Part::Unit) {
            // Before the images are built for a cluster: both write the same archives.
            let stores = workshop::stores::servers(self.arguments.long, &mut self.stages);
            self.stores = self.note("stores", stores).unwrap_or_default();
        }
        let on_cluster = self.wants(Part::Api) || self.wants(Part::E2e);
        if !on_cluster || self.arguments.long {
            self.with_time_limits(&programs, Urgency::Alone);
            self.without_time_limits(&programs, Urgency::Alone);
            if on_cluster {
                self.on_cluster(&programs);
            }
            return;
        }
        let (arguments, stores) = (self.arguments, self.stores.clone());
        let beside = thread::scope(|scope| {
            let other = scope.spawn(|| {
                let taken = SECOND_PROCESSOR.lock();
                let mut run = Run::new(arguments);
                run.stores = stores;
                run.with_time_limits(&programs, Urgency::Yields);
                drop(taken);
                run.without_time_limits(&programs, Urgency::Idle);
                run
            });
            self.on_cluster(&programs);
            other.join()
        });
        self.absorb(beside, "what needs no cluster");
    }

    /// Merges the results of a parallel run.
    fn absorb(&mut self, other: thread::Result<Self>, name: &str) {
        let Ok(other) = other else {
            self.failures.push(format!("{name} panicked"));
            return;
        };
        self.stages.absorb(other.stages);
        self.tally.absorb(&other.tally);
        self.failures.extend(other.failures);
        self.rights.extend(other.rights);
    }
}

fn of_level(programs: &[Program], level: Level) -> impl Iterator<Item = &Program> {
    programs
        .iter()
        .filter(move |program| program.level == level)
}

fn format(stage: &Stage) -> Result<()> {
    process::run(process::cargo().args(["fmt", "--all", "--check"]), stage).map(drop)
}
