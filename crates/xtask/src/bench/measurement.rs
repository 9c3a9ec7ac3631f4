//! Runs a measurement, which is one of the server's tests with parameters in a variable.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde::de::DeserializeOwned;

use crate::process;
use crate::stage::Stages;

pub(super) struct Measurement {
    /// The filter that selects the test.
    pub(super) test: &'static str,
    pub(super) variable: &'static str,
    /// A test that only starts other programs shares the build of all tests.
    pub(super) is_optimised: bool,
}

impl Measurement {
    /// Returns the rounds that the test prints.
    pub(super) fn run<R: DeserializeOwned>(
        &self,
        store: &Path,
        wanted: &serde_json::Value,
        stages: &mut Stages,
    ) -> Result<Vec<R>> {
        stages.run("build", |stage| {
            process::run(self.command().arg("--no-run"), stage)
        })?;
        let mut command = self.command();
        command
            .args(["--", "--nocapture"])
            .env("DYNOMITE_STORES", store)
            .env("DYNOMITE_THREADS", "")
            .env(self.variable, wanted.to_string());
        let printed = stages.run("measure", |stage| process::run(&mut command, stage))?;
        let lines = printed
            .lines()
            .filter_map(|line| line.strip_prefix("measured "));
        let rounds: Vec<R> = lines.map(serde_json::from_str).collect::<Result<_, _>>()?;
        ensure!(!rounds.is_empty(), "nothing was measured: {printed}");
        Ok(rounds)
    }

    fn command(&self) -> Command {
        let mut command = if self.is_optimised {
            let mut command = process::cargo();
            command.args(["test", "--release", "-p", "dynomite-server"]);
            command
        } else {
            process::development_cargo("test")
        };
        command.args(["--test", "server", self.test]);
        command
    }
}
