//! Builds every test program once and runs the programs directly, without cargo, so that all suites
//! share one build.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

use super::failure_report;
use super::tally::Tally;
use super::urgency::Urgency;
use crate::process;
use crate::stage::{Stage, say};
use crate::workspace;

/// The package with the integration tests that need a cluster.
const CLUSTER_PACKAGE: &str = "dynomite-e2e";

/// The folders of the packages whose tests do not depend on real time.
const PURE: [&str; 8] = [
    "dynomite-api",
    "dynomite-engine",
    "dynomite-lifecycle",
    "dynomite-order",
    "dynomite-planner",
    "dynomite-protocol",
    "dynomite-sim",
    "fuzz",
];

/// What the tests of a test binary need in order to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// The tests do no IO and have no timeouts, so they may run slowly.
    Pure,
    /// The tests use sockets, files or stores, and have timeouts.
    Io,
    /// The tests run rings of real engines and stores on this machine, and have timeouts.
    Rings,
    /// The tests need third-party object storage servers.
    Services,
    /// The tests need a Kubernetes cluster.
    Cluster,
}

#[derive(Clone, Debug)]
pub(crate) struct Program {
    /// The package and the target, for display.
    pub(crate) name: String,
    pub(crate) level: Level,
    /// The names of the program's tests, as it accepts them on its command line.
    pub(super) tests: Vec<String>,
    executable: PathBuf,
    /// The working directory in which `cargo test` would run the program.
    directory: PathBuf,
}

/// The fields of cargo's JSON messages that identify test programs.
#[derive(Deserialize)]
struct Message {
    reason: String,
    manifest_path: Option<PathBuf>,
    target: Option<Target>,
    profile: Option<Profile>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Builds the program `name`, together with the load generator `dynomite-load`, and returns the
/// program's path.
pub(crate) fn build_program(name: &str, stage: &Stage) -> Result<PathBuf> {
    let said = process::run(
        process::build_programs(&[name, "dynomite-load"])
            .args(["--message-format", "json-render-diagnostics"]),
        stage,
    )?;
    said.lines()
        .filter_map(|line| serde_json::from_str::<Message>(line).ok())
        .find(|message| {
            message
                .target
                .as_ref()
                .is_some_and(|target| target.name == name)
        })
        .and_then(|message| message.executable)
        .with_context(|| format!("{CLUSTER_PACKAGE} has no program {name}"))
}

/// Runs a cargo command that builds, and returns the test programs among its results.
pub(super) fn build(cargo: &mut Command, stage: &Stage) -> Result<Vec<Program>> {
    let json = ["--message-format", "json-render-diagnostics"];
    let said = process::run(cargo.args(json), stage)?;
    said.lines()
        .filter_map(program)
        .map(Program::with_tests)
        .collect()
}

/// Parses one line of cargo's JSON output. Returns `None` unless the line announces a compiled test
/// binary.
fn program(line: &str) -> Option<Program> {
    let message: Message = serde_json::from_str(line).ok()?;
    let target = message.target?;
    if message.reason != "compiler-artifact" || !message.profile?.test {
        return None;
    }
    let directory = message.manifest_path?.parent()?.to_owned();
    let package = directory.file_name()?.to_str()?.to_owned();
    let is_integration = target.kind.iter().any(|kind| kind == "test");
    let level = match package.as_str() {
        "e2e" if is_integration => Level::Cluster,
        "dynomite-bucket" if target.name == "services" => Level::Services,
        "dynomite-local" | "dynomite-server" => Level::Rings,
        package if PURE.contains(&package) => Level::Pure,
        _ => Level::Io,
    };
    Some(Program {
        name: format!("{package} {}", target.name),
        level,
        tests: Vec::new(),
        executable: message.executable?,
        directory,
    })
}

impl Program {
    fn with_tests(mut self) -> Result<Self> {
        let listed = process::read(Command::new(&self.executable).arg("--list"))?;
        let names = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        self.tests = names.map(str::to_owned).collect();
        Ok(self)
    }

    /// The test's name as `tests/jobs.txt` writes it. The name is prefixed with the package, except
    /// for cluster tests.
    pub(super) fn full_name(&self, test: &str) -> String {
        match self.name.split_once(' ') {
            Some((package, _)) if self.level != Level::Cluster => format!("{package}::{test}"),
            _ => test.to_owned(),
        }
    }

    /// Runs these tests and counts them. The error lists the tests that failed. `on_failure` is
    /// called with the name of each failed test as soon as that test has finished.
    pub(super) fn run(
        &self,
        tests: &[&String],
        prepare: impl FnOnce(&mut Command),
        mut on_failure: impl FnMut(&str),
        tally: &mut Tally,
        stage: &Stage,
    ) -> Result<()> {
        // Refuse an empty list, because without test names the binary would run all its tests.
        ensure!(!tests.is_empty(), "no test was chosen");
        let mut command = Command::new(&self.executable);
        command
            .current_dir(&self.directory)
            // Turn backtraces off. Only the last lines of the output are shown, and a backtrace
            // would push the panic message out of them.
            .env("RUST_BACKTRACE", "0")
            .env("CARGO_MANIFEST_DIR", &self.directory)
            // Allow unstable features, because `--report-time`, which prints each test's duration,
            // is unstable.
            .env("RUSTC_BOOTSTRAP", "1")
            .args(["-Zunstable-options", "--report-time", "--exact"])
            .args(tests);
        prepare(&mut command);
        let urgency = if self.level == Level::Pure {
            Urgency::Idle
        } else {
            Urgency::Normal
        };
        let output = process::follow(&mut urgency.command(command), stage, |line| {
            let Some((test, took)) = timed(line) else {
                return;
            };
            tally.times.add_test(format!("{}: {test}", self.name), took);
            if line.contains(" ... FAILED") {
                say(&format!("    {}: {line}", stage.name()));
                on_failure(test);
            } else if self.level == Level::Cluster {
                // Cluster tests take minutes, so report each result.
                stage.note(line);
            }
        })?;
        let before = tally.passed;
        tally.add(&output.text, output.success);
        if output.success {
            let (passed, chosen) = (tally.passed - before, tests.len() as u64);
            ensure!(passed >= chosen, "only {passed} of {chosen} tests have run");
            return Ok(());
        }
        let words: Vec<_> = stage
            .name()
            .split([' ', ':', ','])
            .filter(|word| !word.is_empty())
            .collect();
        let log = workspace::target().join(format!("failed-{}.log", words.join("-")));
        fs::write(&log, &output.text)?;
        let tail = format!("{}\nAll of it: {}", output.tail(), log.display());
        bail!(failure_report::report(&self.name, &output.text, &tail))
    }
}

/// The name and the time in a line like `test roll::a ... ok <1.250s>`.
fn timed(line: &str) -> Option<(&str, Duration)> {
    let (name, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
    let seconds = result.rsplit_once('<')?.1.strip_suffix("s>")?;
    Some((
        name,
        Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?,
    ))
}

/// Runs the doc tests, which only cargo can run.
pub(super) fn run_documentation(tally: &mut Tally, stage: &Stage) -> Result<()> {
    let mut cargo = Urgency::Idle.command(process::development_cargo("test"));
    let output = process::capture(cargo.args(["--doc", "--no-fail-fast"]), stage)?;
    tally.add(&output.text, output.success);
    ensure!(output.success, output.tail());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(manifest: &str, kind: &str, name: &str, test: bool) -> String {
        serde_json::json!({
            "reason": "compiler-artifact",
            "manifest_path": manifest,
            "target": { "name": name, "kind": [kind] },
            "profile": { "test": test },
            "executable": "/t/debug/deps/x",
        })
        .to_string()
    }

    #[test]
    fn a_result_tells_its_time() {
        let expected = Some(("roll::a", Duration::from_millis(1250)));
        assert_eq!(timed("test roll::a ... ok <1.250s>"), expected);
        assert_eq!(timed("test roll::a ... FAILED <1.250s>"), expected);
        assert_eq!(timed("test result: ok. 1 passed; finished in 1.25s"), None);
    }

    #[test]
    fn programs_are_sorted_by_what_they_need() {
        let level = |line: &str| program(line).map(|program| program.level);
        for (folder, kind, name, expected) in [
            ("tests/e2e", "test", "cluster", Level::Cluster),
            ("tests/e2e", "lib", "dynomite_e2e", Level::Io),
            ("crates/dynomite-api", "test", "cluster", Level::Pure),
            ("crates/dynomite-server", "test", "server", Level::Rings),
            (
                "crates/dynomite-bucket",
                "test",
                "services",
                Level::Services,
            ),
        ] {
            let manifest = format!("/r/{folder}/Cargo.toml");
            assert_eq!(level(&line(&manifest, kind, name, true)), Some(expected));
        }
        let crate_manifest = "/r/crates/dynomite-api/Cargo.toml";
        assert_eq!(level(&line(crate_manifest, "example", "x", false)), None);
        assert_eq!(level("   Compiling x v0.1.0"), None);
    }
}
