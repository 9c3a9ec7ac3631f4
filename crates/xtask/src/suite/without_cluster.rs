//! The parts of a test run that need no cluster: lints, unit tests, charts, a release.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use workshop::checker::{self, CHECKER_VARIABLE};

use super::test_programs::{self, Level, Program};
use super::urgency::Urgency;
use super::{Part, Run, chart, checkov, deny, of_level, workflows};
use crate::stage::Stage;
use crate::{cluster, process, release, storage_services, tidy, workspace};

/// The program of the sidecar's tests, and which of them run again with each further store.
const SIDECAR: &str = "dynomite-sidecar dynomite-sidecar";
const WITH_EACH_STORE: [&str; 3] = ["snapshot::tests::", "--skip=::large::", "--skip=::matrix::"];

/// The tests of these packages read no clock, so they may take any time.
const WITHOUT_TIME_LIMITS: [&str; 5] = [
    "dynomite-api ",
    "dynomite-lifecycle ",
    "dynomite-planner ",
    "dynomite-protocol ",
    "dynomite-sim ",
];

impl Run<'_> {
    /// The parts that need no cluster, and that fail if they get too little processor time.
    pub(super) fn with_time_limits(&mut self, programs: &[Program], urgency: Urgency) {
        if self.wants(Part::Unit) {
            self.unit(programs, urgency);
        }
        if self.wants_services() {
            self.services(programs, urgency);
        }
    }

    /// The other parts that need no cluster.
    pub(super) fn without_time_limits(&mut self, programs: &[Program], urgency: Urgency) {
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
        let further_stores: Vec<PathBuf> = self.stores.each.iter().skip(1).cloned().collect();
        let stores = std::env::join_paths(&self.stores.each).unwrap_or_default();
        let older_store = self.stores.older.clone();
        let checker = checker::ensure(&mut self.stages);
        let checker = self.note("checker", checker);
        self.counted("unit tests", |tally, stage| {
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
                        if let Some(store) = &older_store {
                            command.env("DYNOMITE_OLDER_STORE", store);
                        }
                        if !stores.is_empty() {
                            command.env("DYNOMITE_STORES", &stores);
                        }
                    },
                    tally,
                    stage,
                )?);
            }
            // Most tests of snapshots take the first store only.
            for program in programs.iter().filter(|it| it.name == SIDECAR) {
                for store in &further_stores {
                    let prepare = |command: &mut Command| {
                        command.env("DYNOMITE_STORES", store).args(WITH_EACH_STORE);
                    };
                    let failure = program.run(urgency, prepare, tally, stage)?;
                    failures.extend(failure.map(|said| format!("{}: {said}", store.display())));
                }
            }
            ensure!(failures.is_empty(), "{}", failures.join("\n"));
            Ok(())
        });
    }

    /// Runs the tests of the packages without a clock, and the examples in documentation.
    fn pure(&mut self, programs: &[Program], urgency: Urgency) {
        let long = self.arguments.long;
        self.counted("tests without a clock", |tally, stage| {
            let mut failures = Vec::new();
            for program in of_level(programs, Level::Unit).filter(|it| is_pure(it)) {
                let prepare = |command: &mut Command| lengthen(command, long);
                failures.extend(program.run(urgency, prepare, tally, stage)?);
            }
            failures.extend(test_programs::run_documentation(urgency, tally, stage)?);
            ensure!(failures.is_empty(), "{}", failures.join("\n"));
            Ok(())
        });
    }

    /// Runs the tests against third-party object storage.
    fn services(&mut self, programs: &[Program], urgency: Urgency) {
        let (running, failed) = storage_services::all(&mut self.stages);
        for (name, error) in failed {
            self.note::<()>(&name, Err(error));
        }
        let environment = || running.iter().flat_map(|it| it.environment.iter().cloned());
        self.counted("object storage of others", |tally, stage| {
            for program in programs.iter().filter(|it| needs_services(it)) {
                let prepare = |command: &mut Command| {
                    command.envs(environment());
                };
                if let Some(said) = program.run(urgency, prepare, tally, stage)? {
                    bail!("{said}");
                }
            }
            Ok(())
        });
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
}

fn needs_services(program: &Program) -> bool {
    program.name.ends_with(" services")
}

fn is_pure(program: &Program) -> bool {
    let mut packages = WITHOUT_TIME_LIMITS.iter();
    packages.any(|package| program.name.starts_with(package))
}

/// Tells tests that have a short and a long form which one is meant.
fn lengthen(command: &mut Command, long: bool) {
    if long {
        command.env("DYNOMITE_TEST_LONG", "1");
    }
}

fn clippy(urgency: Urgency, stage: &Stage) -> Result<()> {
    let mut command = urgency.command(process::cargo());
    command
        .args(["clippy", "--workspace", "--all-targets"])
        .args(workspace::FEATURES)
        .args(["--", "-D", "warnings"]);
    process::run(&mut command, stage).map(drop)
}
