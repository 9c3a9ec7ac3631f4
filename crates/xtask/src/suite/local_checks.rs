//! The parts of a test run that need no cluster: lints, unit tests, charts, installation, a release.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;
use workshop::checker::{self, CHECKER_VARIABLE};
use workshop::prebuilt;

use super::admission::Size;
use super::test_programs::{self, Level, Program};
use super::urgency::Urgency;
use super::{Arguments, Part, Run, chart, checkov, deny, guides, luacheck, workflows};
use crate::stage::Stage;
use crate::{book, cluster, demo, downloads, process, release, storage_services, tidy, workspace};

/// The program of the sidecar's tests, and which of them run again with each further store.
const SIDECAR: &str = "dynomite-sidecar dynomite-sidecar";
const WITH_EACH_STORE: [&str; 3] = ["snapshot::tests::", "--skip=::large::", "--skip=::matrix::"];
/// One simulated test can take longer than a shard may, so each shard runs all of them with some of the seeds.
const SIMULATIONS: [&str; 2] = ["dynomite-sim scenarios", "dynomite-sim ring"];

impl Run<'_> {
    /// Fetches the stores, the checker and kubectl for the unit tests.
    pub(super) fn fetch_unit_tools(&mut self) {
        if !self.wants(Part::Unit) {
            return;
        }
        let stores = workshop::stores::servers(self.arguments.long, &mut self.stages);
        self.inputs.stores = self.note("stores", stores).unwrap_or_default();
        let checker = checker::ensure(&mut self.stages);
        self.inputs.checker = self.note("checker", checker);
        if prebuilt::run_here() {
            let programs = prebuilt::KUBECTL.ensure(&mut self.stages);
            let programs = self.note("kubectl", programs);
            let kubectl = programs.map(|it| ("KUBECTL_PATH", it.join("kubectl")));
            self.inputs.stores.named.extend(kubectl);
        }
        if self.arguments.long {
            self.fetch_pymemcache();
        }
    }

    fn fetch_pymemcache(&mut self) {
        const NAME: &str = "pymemcache";
        let has_pip = process::succeeds(Command::new("python3").args(["-c", "import pip"]));
        if !has_pip.unwrap_or(false) {
            return self.stages.skip(NAME, "Python with pip is missing");
        }
        let packages = self.stages.run(NAME, |stage| {
            downloads::python_packages(NAME, include_str!("pymemcache.txt"), stage)
        });
        if let Some(path) = self.note(NAME, packages) {
            self.inputs.stores.named.push(("DYNOMITE_PYMEMCACHE", path));
        }
    }

    /// Builds the unit tests, and then runs all checks that need no cluster side by side.
    pub(super) fn local_checks(&mut self) {
        if self
            .phase("build the unit tests", Self::build_tests)
            .is_none()
        {
            self.tally.failed += 1;
            return;
        }
        self.side_by_side(vec![
            Box::new(Self::with_time_limits),
            Box::new(|run| run.phase("simulations and pure tests", |run| run.unit(Level::Pure))),
            Box::new(|run| run.phase("lints, charts and examples", Self::static_checks)),
        ]);
    }

    fn build_tests(&mut self) -> Option<()> {
        if self.wants(Part::Unit) {
            self.build_test_programs(&[])?;
        }
        Some(())
    }

    fn build_test_programs(&mut self, selection: &[&str]) -> Option<()> {
        let mut cargo = Urgency::Idle.command(process::development_cargo("test"));
        cargo.arg("--no-run").args(selection);
        self.inputs.programs = self.stage("build tests", |stage| {
            test_programs::build(&mut cargo, stage)
        })?;
        Some(())
    }

    fn with_time_limits(&mut self) {
        let has_tests = self.wants(Part::Unit);
        let _admitted = has_tests.then(|| self.admission.wait(Size::Large));
        self.side_by_side(vec![
            Box::new(|run| run.phase("rings on loopback", |run| run.unit(Level::Rings))),
            Box::new(|run| {
                run.phase("other tests with IO", |run| {
                    run.unit(Level::Io);
                    if run.wants(Part::Guides) {
                        run.without_kubernetes();
                    }
                });
            }),
        ]);
    }

    /// Runs the unit tests of one level, one program after the other.
    fn unit(&mut self, level: Level) {
        if !self.wants(Part::Unit) {
            return;
        }
        let (arguments, inputs) = (self.arguments, self.inputs.clone());
        let stores = std::env::join_paths(&inputs.stores.each).unwrap_or_default();
        let urgency = if level == Level::Pure {
            Urgency::Idle
        } else {
            Urgency::Normal
        };
        for program in self.programs_of(level) {
            let selection = selection(arguments, &program);
            let Some(selection) = self.note(&program.name, selection).flatten() else {
                continue;
            };
            self.test_program(&program.name, &program, urgency, |command| {
                command
                    .args(selection)
                    .envs(arguments.length_and_seeds())
                    .envs(inputs.checker.iter().map(|it| (CHECKER_VARIABLE, it)))
                    .envs(inputs.stores.named.iter().cloned())
                    .envs((!stores.is_empty()).then_some(("DYNOMITE_STORES", &stores)));
            });
            if program.name == SIDECAR && arguments.filter.is_none() {
                self.snapshots_with_further_stores(&program);
            }
        }
    }

    /// Most tests of snapshots take the first store only.
    fn snapshots_with_further_stores(&mut self, sidecar: &Program) {
        let mut stores: Vec<_> = (1..).zip(self.inputs.stores.each.clone()).skip(1).collect();
        if let Some(portion) = self.arguments.portion {
            stores = portion.of(stores);
        }
        for (number, store) in stores {
            let server = store.file_name().unwrap_or_default().display();
            let name = format!("snapshots with store {number}, {server}");
            self.test_program(&name, sidecar, Urgency::Normal, |command| {
                command.env("DYNOMITE_STORES", &store).args(WITH_EACH_STORE);
            });
        }
    }

    /// The checks of sources and charts. Those that call cargo would wait for each other anyway.
    fn static_checks(&mut self) {
        if self.wants(Part::Lint) {
            self.lint();
        }
        if self.wants(Part::Unit) && self.arguments.has_first_portion() {
            self.counted(
                "examples in documentation",
                test_programs::run_documentation,
            );
        }
        if self.wants(Part::Chart) {
            self.charts();
        }
    }

    fn lint(&mut self) {
        self.stage("clippy", clippy);
        let tidy = tidy::check(&mut self.stages);
        self.note("tidy", tidy);
        if let Some(tool) = workshop::image::missing_debian_tool() {
            let why = format!("it comes in a Debian package, and {tool} is missing");
            self.stages.skip("luacheck", &why);
        } else {
            self.stage("luacheck", luacheck::check);
        }
        self.stage("book", book::build);
        if deny::available() {
            self.stage("cargo-deny", deny::check);
        } else {
            self.stages.skip(
                "cargo-deny",
                "it is not installed and there is no Python to fetch it",
            );
        }
    }

    fn charts(&mut self) {
        let helm = cluster::helm(&mut self.stages);
        if let Some(helm) = self.note("helm", helm) {
            self.stage("charts", |stage| chart::check(&helm, &chart::all(), stage));
        }
    }

    /// Follows the guides without Kubernetes, and runs the local demo, with the development build.
    fn without_kubernetes(&mut self) {
        let (begun, programs) = (Instant::now(), workspace::target().join("debug"));
        let shown = demo::local_ring::rehearse(&programs, &mut self.stages);
        self.count("the local demo", begun, shown);
        self.plain_guides(&programs);
    }

    fn plain_guides(&mut self, programs: &Path) {
        for page in guides::PLAIN_PAGES {
            let begun = Instant::now();
            let followed = guides::on_plain_machine(page, programs, &mut self.stages);
            self.count(page, begun, followed);
        }
    }

    /// The parts that must first install large tools, or compile everything again.
    pub(super) fn slow_checks(&mut self) {
        if self.wants(Part::Services) {
            self.services();
        }
        if self.wants(Part::Hardening) {
            let checked = checkov::check(&mut self.stages);
            self.note("checkov", checked);
        }
        if self.wants(Part::Release) {
            self.stage("workflows", workflows::check);
            let rehearsed = release::rehearse(&mut self.stages);
            self.note("release of a tiny program", rehearsed);
        }
        if self.wants(Part::Package) {
            self.stage("cargo package", package);
        }
        if self.wants(Part::Install)
            && let Some(programs) = self.stage("cargo install", guides::install_from_git)
        {
            self.plain_guides(&programs);
        }
    }

    /// Runs the tests against third-party object storage.
    fn services(&mut self) {
        // What another lane has built is not known here.
        if self.build_test_programs(&["--test=services"]).is_none() {
            return;
        }
        let (running, failed) = storage_services::all(&mut self.stages);
        for (name, error) in failed {
            self.note::<()>(&name, Err(error));
        }
        let filter = &self.arguments.filter;
        for program in self.programs_of(Level::Services) {
            self.test_program(&program.name, &program, Urgency::Normal, |command| {
                let environment = running.iter().flat_map(|it| it.environment.iter().cloned());
                command.args(filter).envs(environment);
            });
        }
    }
}

/// The arguments that select a program's tests, unless a shard has none of them.
fn selection(arguments: &Arguments, program: &Program) -> Result<Option<Vec<String>>> {
    let Some(portion) = arguments
        .portion
        .filter(|_| !SIMULATIONS.contains(&&*program.name))
    else {
        return Ok(Some(Vec::from_iter(arguments.filter.clone())));
    };
    let tests = portion.of(program.tests()?);
    Ok((!tests.is_empty()).then(|| [vec!["--exact".to_owned()], tests].concat()))
}

fn clippy(stage: &Stage) -> Result<()> {
    let mut command = Urgency::Idle.command(process::cargo());
    command.args([
        "clippy",
        "--workspace",
        "--all-targets",
        "--",
        "-D",
        "warnings",
    ]);
    process::run(&mut command, stage).map(drop)
}

fn package(stage: &Stage) -> Result<()> {
    let mut cargo = process::cargo();
    cargo.args(["package", "--workspace", "--allow-dirty"]);
    // It depends on crates that are never published.
    cargo.args(["--exclude", "dynomite-bench"]);
    // Verifying would otherwise replace the programs that other tests run.
    cargo.env("CARGO_TARGET_DIR", workspace::target().join("packaged"));
    process::run(&mut cargo, stage).map(drop)
}
