//! `cargo xtask test`: every check and suite this machine can run, cheapest first.

mod binaries;
mod chart;
mod checkov;
mod deny;
mod failure_report;
mod rights;
mod tally;
mod workflows;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Result, bail, ensure};
use clap::ValueEnum as _;
use workshop::checker::{self, CHECKER_VARIABLE};

use crate::cluster::{self, ClusterOrigin, KubernetesRelease, RunningCluster};
use crate::stage::{Stage, Stages, say};
use crate::{demo, image, process, release, storage_services, tidy, workspace};
use binaries::{Level, Program};
pub(crate) use binaries::{build_program, build_release_test};
pub(crate) use deny::check_advisories;
use tally::Tally;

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
#[derive(Clone, clap::Args)]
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
        long: false,
        from: None,
        engine: chaos.engine.clone(),
        cluster: chaos.cluster.clone(),
        chaos: Some(chaos.clone()),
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
    let arguments = Arguments {
        parts: Vec::new(),
        filter: None,
        long: false,
        from: None,
        engine: None,
        chaos: None,
        cluster: options.clone(),
    };
    let mut stages = Stages::new();
    image::build(&image::Arguments::default(), &mut stages)?;
    let program = stages.run(&format!("build {name}"), |stage| {
        binaries::build_program(name, stage)
    })?;
    let found = cluster::find(options).is_ok();
    let cluster = cluster::ensure_up(options, &mut stages)?;
    cluster::load(&cluster, &image::built(), &mut stages)?;
    let environment = environment(&arguments, options, &cluster, &mut stages)?;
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

/// Whether work runs alone or yields to cluster tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Urgency {
    Alone,
    /// Cluster tests run in parallel: they mostly wait, but have time limits. Some unit
    /// tests have time limits too, so they keep half of their share (`nice` 3): with a
    /// tenth, they may time out beside the image's build.
    Yields,
    /// Work without a time limit takes only the processor time that the clusters leave.
    Idle,
}

impl Urgency {
    /// Wraps the command in `nice` if it must yield and `nice` is installed.
    fn command(self, command: Command) -> Command {
        let niceness = match self {
            Self::Alone => return command,
            _ if process::find("nice").is_none() => return command,
            Self::Yields => "3",
            Self::Idle => "19",
        };
        let mut nice = Command::new("nice");
        nice.args(["-n", niceness]).arg(command.get_program());
        nice.args(command.get_args());
        if let Some(directory) = command.get_current_dir() {
            nice.current_dir(directory);
        }
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => nice.env(name, value),
                None => nice.env_remove(name),
            };
        }
        nice
    }
}

/// A run under way. A part that fails does not stop the next, so that one run tells everything.
struct Run<'a> {
    arguments: &'a Arguments,
    stages: Stages,
    tally: Tally,
    failures: Vec<String>,
    /// Programs of real stores, for tests that start some.
    stores: Vec<PathBuf>,
    /// The rights that the operator has used on this run's clusters.
    rights: rights::Rights,
}

/// Cargo arguments that select all test programs.
const WORKSPACE: &[&str] = &["--workspace"];
/// Cargo arguments that select the tests of third-party services.
const SERVICES: &[&str] = &["-p", "dynomite-bucket", "--test", "services"];

/// The program of the sidecar's tests, and which of them run again with each further store.
const SIDECAR: &str = "dynomite-sidecar dynomite-sidecar";
const WITH_EACH_STORE: [&str; 3] = ["snapshot::tests::", "--skip=::large::", "--skip=::matrix::"];

/// Held while tests with time limits run without a cluster. The second cluster waits for it: a cluster
/// takes about one processor, and two clusters starve those tests until they time out.
static SECOND_PROCESSOR: Mutex<()> = Mutex::new(());

/// The packages whose tests read no clock, so that they may take any time.
const WITHOUT_TIME_LIMITS: [&str; 5] = [
    "dynomite-api ",
    "dynomite-lifecycle ",
    "dynomite-planner ",
    "dynomite-protocol ",
    "dynomite-sim ",
];

/// The slowest end-to-end programs, slowest first. They start first, so that no cluster
/// finishes long after the others.
const LONGEST: [&str; 8] = [
    "snapshots",
    "changes",
    "access",
    "recovery",
    "successors",
    "quorum",
    "faults",
    "order",
];

/// The end-to-end programs that assert how soon rings return. They run before the second cluster
/// starts: on two busy cores, starting a ring's pods takes longer than these tests allow.
const TIMED: [&str; 2] = [" chaos", " many"];

/// The end-to-end program that needs the image of an earlier commit.
const UPGRADES: &str = " earlier";

/// Leaves out the tests on a cluster that run only with `--long`, or when a filter names them.
const SKIP_LONG: &str = "--skip=_in_long_runs";

impl<'a> Run<'a> {
    fn new(arguments: &'a Arguments) -> Self {
        Self {
            arguments,
            stages: Stages::new(),
            tally: Tally::default(),
            failures: Vec::new(),
            stores: Vec::new(),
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
            let built = self.stage("build tests", |stage| binaries::build(what, stage));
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

    /// The parts that need no cluster, and that fail if they get too little processor time.
    fn with_time_limits(&mut self, programs: &[Program], urgency: Urgency) {
        if self.wants(Part::Unit) {
            self.unit(programs, urgency);
        }
        if self.wants_services() {
            self.services(programs, urgency);
        }
    }

    /// The other parts that need no cluster.
    fn without_time_limits(&mut self, programs: &[Program], urgency: Urgency) {
        if self.wants(Part::Unit) {
            self.pure(programs, urgency);
        }
        if self.wants(Part::Lint) {
            self.lint(urgency);
        }
        if self.wants(Part::Chart) {
            self.charts();
        }
        if self.wants_rarely(Part::Hardening) {
            let checked = checkov::check(&mut self.stages);
            self.note("checkov", checked);
        }
        if self.wants_rarely(Part::Release) {
            self.stage("workflows", workflows::check);
            let rehearsed = release::rehearse(&mut self.stages);
            self.note("release of a tiny program", rehearsed);
        }
    }

    fn lint(&mut self, urgency: Urgency) {
        self.stage("clippy", |stage| clippy(urgency, stage));
        let tidy = tidy::check(&mut self.stages);
        self.note("tidy", tidy);
        if deny::available() {
            self.stage("cargo-deny", deny::check);
        } else {
            self.stages.skip(
                "cargo-deny",
                "it is not installed and there is no Python to fetch it",
            );
        }
    }

    fn unit(&mut self, programs: &[Program], urgency: Urgency) {
        let long = self.arguments.long;
        let further_stores: Vec<PathBuf> = self.stores.iter().skip(1).cloned().collect();
        let stores = std::env::join_paths(&self.stores).unwrap_or_default();
        let checker = checker::ensure(&mut self.stages);
        let checker = self.note("checker", checker);
        let mut tally = std::mem::take(&mut self.tally);
        self.stage("unit tests", |stage| {
            let mut failures = Vec::new();
            let alone = of_level(programs, Level::Unit).filter(|it| !needs_services(it));
            for program in alone.filter(|it| !is_pure(it)) {
                failures.extend(program.run(
                    urgency,
                    |command| {
                        lengthen(command, long);
                        if let Some(checker) = &checker {
                            command.env(CHECKER_VARIABLE, checker);
                        }
                        if !stores.is_empty() {
                            command.env("DYNOMITE_STORES", &stores);
                        }
                    },
                    &mut tally,
                    stage,
                )?);
            }
            // Most tests of snapshots take the first store only.
            for program in programs.iter().filter(|it| it.name == SIDECAR) {
                for store in &further_stores {
                    let prepare = |command: &mut Command| {
                        command.env("DYNOMITE_STORES", store).args(WITH_EACH_STORE);
                    };
                    let failure = program.run(urgency, prepare, &mut tally, stage)?;
                    failures.extend(failure.map(|said| format!("{}: {said}", store.display())));
                }
            }
            ensure!(failures.is_empty(), "{}", failures.join("\n"));
            Ok(())
        });
        self.tally = tally;
    }

    /// Runs the tests of the packages without a clock, and the examples in documentation.
    fn pure(&mut self, programs: &[Program], urgency: Urgency) {
        let long = self.arguments.long;
        let mut tally = std::mem::take(&mut self.tally);
        self.stage("tests without a clock", |stage| {
            let mut failures = Vec::new();
            for program in of_level(programs, Level::Unit).filter(|it| is_pure(it)) {
                let prepare = |command: &mut Command| lengthen(command, long);
                failures.extend(program.run(urgency, prepare, &mut tally, stage)?);
            }
            failures.extend(binaries::run_documentation(urgency, &mut tally, stage)?);
            ensure!(failures.is_empty(), "{}", failures.join("\n"));
            Ok(())
        });
        self.tally = tally;
    }

    /// Runs the tests against third-party object storage.
    fn services(&mut self, programs: &[Program], urgency: Urgency) {
        let mut tally = std::mem::take(&mut self.tally);
        let (running, failed) = storage_services::all(&mut self.stages);
        for (name, error) in failed {
            self.note::<()>(&name, Err(error));
        }
        let environment = || running.iter().flat_map(|it| it.environment.iter().cloned());
        self.stage("object storage of others", |stage| {
            for program in programs.iter().filter(|it| needs_services(it)) {
                let prepare = |command: &mut Command| {
                    command.envs(environment());
                };
                if let Some(said) = program.run(urgency, prepare, &mut tally, stage)? {
                    bail!("{said}");
                }
            }
            Ok(())
        });
        self.tally = tally;
    }

    fn charts(&mut self) {
        let charts = chart::all();
        if charts.is_empty() {
            self.stages.skip("charts", "there are none");
            return;
        }
        let helm = cluster::helm(&mut self.stages);
        if let Some(helm) = self.note("helm", helm) {
            self.stage("charts", |stage| chart::check(&helm, &charts, stage));
        }
    }

    /// Everything that needs a cluster: it is ended again only if this run brought it up.
    fn on_cluster(&mut self, programs: &[Program]) {
        if self.wants(Part::E2e) {
            let arguments = image::Arguments {
                engine: self.arguments.engine.clone(),
                ..image::Arguments::default()
            };
            let built = image::build(&arguments, &mut self.stages);
            if self.note("images", built).is_none() {
                return;
            }
            if let Some(commit) = &self.arguments.from {
                let earlier = |stage: &Stage| image::build_earlier(commit, stage);
                if self.stage("image of an earlier commit", earlier).is_none() {
                    return;
                }
            }
        }
        let options = &self.arguments.cluster;
        let found = cluster::find(options).is_ok();
        let up = cluster::ensure_up(options, &mut self.stages);
        if let Some(cluster) = self.note("cluster", up) {
            self.suites(&cluster, programs);
        }
        if !found {
            self.stage("cluster down", |stage| down(options, stage));
        }
    }

    fn suites(&mut self, cluster: &RunningCluster, programs: &[Program]) {
        let own = &self.arguments.cluster;
        if self.wants(Part::Api) {
            let queue = Mutex::new(of_level(programs, Level::Api).collect());
            self.work_off("API tests", &queue, own, cluster);
        }
        if !self.wants(Part::E2e) {
            return;
        }
        let (timed, mut queue): (Vec<_>, Vec<_>) = of_level(programs, Level::EndToEnd)
            .filter(|it| self.arguments.from.is_some() || !it.name.ends_with(UPGRADES))
            .partition(|it| TIMED.iter().any(|name| it.name.ends_with(name)));
        queue.sort_by_key(|program| {
            let place = LONGEST
                .iter()
                .position(|name| program.name.ends_with(&format!(" {name}")));
            place.unwrap_or(LONGEST.len())
        });
        let loaded = cluster::load(cluster, &image::built(), &mut self.stages);
        if self.note("load images", loaded).is_none() {
            return;
        }
        self.work_off("end-to-end tests", &Mutex::new(timed.into()), own, cluster);
        let queue = Mutex::new(queue.into());
        let (arguments, has_room) = (self.arguments, self.has_room_beside(cluster));
        thread::scope(|scope| {
            let second = has_room.then(|| {
                scope.spawn(|| {
                    let _taken = SECOND_PROCESSOR.lock();
                    let mut run = Run::new(arguments);
                    run.on_second_cluster(&queue);
                    run
                })
            });
            self.work_off("end-to-end tests", &queue, own, cluster);
            if let Some(second) = second {
                self.absorb(second.join(), "the second cluster");
            }
        });
        // Only a whole run that passes has used every right.
        if arguments.filter.is_none() && self.failures.is_empty() && cluster.audit_log().is_some() {
            let used = std::mem::take(&mut self.rights);
            self.stage("rights granted are used", |_| rights::check(&used));
        }
    }

    /// Whether a second cluster shares the tests. Not with a filter,
    /// `--long`, chaos, or a cluster that is not embedded.
    fn has_room_beside(&self, cluster: &RunningCluster) -> bool {
        matches!(cluster.origin, ClusterOrigin::Embedded(_))
            && self.arguments.filter.is_none()
            && !self.arguments.long
            && self.arguments.chaos.is_none()
    }

    /// Takes part in the end-to-end tests with a cluster of its own, after running the demo there.
    fn on_second_cluster(&mut self, queue: &Mutex<VecDeque<&Program>>) {
        let mut options = self.arguments.cluster.clone();
        options.name = Some(format!("{}-2", options.name()));
        let found = cluster::find(&options).is_ok();
        let up = cluster::ensure_up(&options, &mut self.stages);
        if let Some(cluster) = self.note("second cluster", up) {
            let loaded = cluster::load(&cluster, &image::built(), &mut self.stages);
            if self.note("load images", loaded).is_some() {
                let shown = demo::rehearse(&cluster, &mut self.stages);
                self.note("cargo xtask demo", shown);
                self.work_off("end-to-end tests", queue, &options, &cluster);
            }
        }
        if !found {
            self.stage("second cluster down", |stage| down(&options, stage));
        }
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

    /// Runs programs on a cluster until none is left.
    fn work_off(
        &mut self,
        name: &str,
        queue: &Mutex<VecDeque<&Program>>,
        options: &cluster::ClusterOptions,
        cluster: &RunningCluster,
    ) {
        let environment = environment(self.arguments, options, cluster, &mut self.stages);
        let Some(environment) = self.note(name, environment) else {
            return;
        };
        let next = || {
            let mut queue = queue.lock().unwrap_or_else(PoisonError::into_inner);
            queue.pop_front()
        };
        while let Some(program) = next() {
            let mut tally = std::mem::take(&mut self.tally);
            let short = (!self.arguments.long).then_some(SKIP_LONG);
            let filter = self.arguments.filter.as_deref().or(short);
            self.stage(&format!("{name}: {}", program.name), |stage| {
                let prepare = |command: &mut Command| {
                    // Rings share the machine's two cores: side by side they would time each
                    // other out. The API server has room for several.
                    let threads = if program.level == Level::Api {
                        "4"
                    } else {
                        "1"
                    };
                    command
                        // The message says what failed, and backtraces push it out of the end
                        // that is shown.
                        .env("RUST_BACKTRACE", "0")
                        .args(["--test-threads", threads])
                        .args(filter)
                        .envs(environment.iter().cloned());
                };
                match program.run(Urgency::Alone, prepare, &mut tally, stage)? {
                    None => Ok(()),
                    Some(said) => bail!("{said}"),
                }
            });
            self.tally = tally;
        }
        if let Some(log) = cluster.audit_log() {
            let used = self.note("audit log", rights::used(&log));
            self.rights.extend(used.unwrap_or_default());
        }
    }
}

/// Whether a program needs the third-party services.
fn needs_services(program: &Program) -> bool {
    program.name.ends_with(" services")
}

fn is_pure(program: &Program) -> bool {
    let mut packages = WITHOUT_TIME_LIMITS.iter();
    packages.any(|package| program.name.starts_with(package))
}

fn of_level(programs: &[Program], level: Level) -> impl Iterator<Item = &Program> {
    programs
        .iter()
        .filter(move |program| program.level == level)
}

/// Tells tests that have a short and a long form which one is meant.
fn lengthen(command: &mut Command, long: bool) {
    if long {
        command.env("DYNOMITE_TEST_LONG", "1");
    }
}

/// The environment variables of the cluster tests.
fn environment(
    arguments: &Arguments,
    options: &cluster::ClusterOptions,
    cluster: &RunningCluster,
    stages: &mut Stages,
) -> Result<Vec<(&'static str, std::ffi::OsString)>> {
    let engine = match arguments.engine {
        Some(_) => image::OTHER_ENGINE,
        None => image::OURS,
    };
    let store = image::reference("redis").unwrap_or_else(|| "localhost/redis:dev".to_owned());
    let helm_3 = workshop::prebuilt::HELM_3.ensure(stages)?.join("helm");
    let mut environment = vec![
        ("DYNOMITE_E2E_KUBECONFIG", cluster.kubeconfig.clone().into()),
        ("DYNOMITE_E2E_KUBECTL", cluster.kubectl.clone().into()),
        ("DYNOMITE_E2E_HELM", cluster::helm(stages)?.into()),
        ("DYNOMITE_E2E_HELM_3", helm_3.into()),
        ("DYNOMITE_E2E_PROMTOOL", promtool(stages)?.into()),
        (CHECKER_VARIABLE, checker::ensure(stages)?.into()),
        ("DYNOMITE_E2E_OPERATOR_IMAGE", image::OURS.into()),
        (
            "DYNOMITE_E2E_OPERATOR_ARCHIVE",
            image::archive("dynomite-operator").into(),
        ),
        ("DYNOMITE_E2E_ENGINE_IMAGE", engine.into()),
        ("DYNOMITE_E2E_STORE_IMAGE", store.into()),
        ("DYNOMITE_E2E_XTASK", workspace::this_program()?.into()),
        ("DYNOMITE_E2E_ROOT", workspace::root().into()),
        (
            "DYNOMITE_E2E_OPERATOR_DIGEST",
            image::digest("dynomite-operator")
                .unwrap_or_default()
                .into(),
        ),
    ];
    environment.extend(same_cluster(options));
    if arguments.long {
        environment.push(("DYNOMITE_TEST_LONG", "1".into()));
    }
    if let Some(commit) = &arguments.from {
        let checkout = image::earlier_checkout(commit);
        environment.push(("DYNOMITE_E2E_EARLIER_ROOT", checkout.into()));
        environment.push(("DYNOMITE_E2E_EARLIER_IMAGE", image::EARLIER.into()));
    }
    if let Some(chaos) = &arguments.chaos {
        environment.push(("DYNOMITE_CHAOS_MINUTES", chaos.minutes.to_string().into()));
        environment.push(("DYNOMITE_CHAOS_SEED", chaos.seed.to_string().into()));
    }
    Ok(environment)
}

fn format(stage: &Stage) -> Result<()> {
    process::run(process::cargo().args(["fmt", "--all", "--check"]), stage).map(drop)
}

fn clippy(urgency: Urgency, stage: &Stage) -> Result<()> {
    let mut command = urgency.command(process::cargo());
    command
        .args(["clippy", "--workspace", "--all-targets"])
        .args(workspace::FEATURES)
        .args(["--", "-D", "warnings"]);
    process::run(&mut command, stage).map(drop)
}

/// Prometheus' own tool, which has a linter of metrics.
fn promtool(stages: &mut Stages) -> Result<PathBuf> {
    stages.run("promtool", |stage| {
        image::debian_program("prometheus", "promtool", stage)
    })
}

/// The environment variables by which a child `xtask` finds the same cluster.
fn same_cluster(options: &cluster::ClusterOptions) -> Vec<(&'static str, std::ffi::OsString)> {
    let provider = options.provider.and_then(|it| it.to_possible_value());
    let provider = provider.map(|it| (cluster::PROVIDER_VARIABLE, it.get_name().into()));
    let release = options.kubernetes.and_then(|it| it.to_possible_value());
    let release = release.map(|it| (cluster::KUBERNETES_VARIABLE, it.get_name().into()));
    let name = (cluster::NAME_VARIABLE, options.name().into());
    provider.into_iter().chain(release).chain([name]).collect()
}

/// Ends the cluster by our own command line.
pub(crate) fn down(options: &cluster::ClusterOptions, stage: &Stage) -> Result<()> {
    let mut command = Command::new(workspace::this_program()?);
    command
        .args(["cluster", "down"])
        .envs(same_cluster(options));
    process::run(&mut command, stage).map(drop)
}
