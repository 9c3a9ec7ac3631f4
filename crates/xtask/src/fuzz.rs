//! `cargo xtask fuzz`: runs the targets of `tests/fuzz` under libFuzzer, on stable Rust.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::stage::{Stage, Stages};
use crate::{process, workspace};

const TARGETS: [&str; 5] = ["requests", "memcached", "peers", "rdb", "acl"];

#[derive(Args)]
pub(crate) struct FuzzArguments {
    /// The fuzz target to run. By default all targets run in turn.
    #[arg(value_parser = TARGETS)]
    target: Option<String>,
    /// How long each target runs.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    minutes: u16,
    /// Runs only this input, such as a saved failure.
    #[arg(long, requires = "target")]
    input: Option<PathBuf>,
}

pub(crate) fn run(arguments: &FuzzArguments) -> Result<()> {
    let mut stages = Stages::new();
    stages.run("build the fuzzer", build)?;
    let is_chosen = |target: &&str| arguments.target.as_ref().is_none_or(|it| it == target);
    for target in TARGETS.into_iter().filter(is_chosen) {
        match &arguments.input {
            Some(input) => replay(target, input)?,
            None => stages.run(target, |stage| fuzz(target, arguments.minutes, stage))?,
        }
    }
    stages.summary();
    Ok(())
}

fn build(stage: &Stage) -> Result<()> {
    ensure!(
        std::env::var_os("CXX").is_some() || process::find("c++").is_some(),
        "building libFuzzer needs a C++ compiler: install g++, or name a compiler in CXX"
    );
    let wrapper = workspace::root().join("tests/fuzz/instrument.sh");
    let mut cargo = process::cargo();
    // Build the example with the whole workspace selected, so that it reuses the libraries that
    // were compiled for the tests.
    cargo.args(["build", "--workspace", "--example", "fuzzer"]);
    cargo.args(["--features", "dynomite-fuzz/libfuzzer"]);
    process::run(cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper), stage).map(drop)
}

fn fuzzer(target: &str) -> Command {
    let mut command = Command::new(workspace::target().join("debug/examples/fuzzer"));
    // Fail an input that takes 30 seconds. By default, libFuzzer also fails an input that uses more
    // than 2 GiB of memory.
    command
        .env("DYNOMITE_FUZZ_TARGET", target)
        .arg("-timeout=30");
    command
}

fn replay(target: &str, input: &Path) -> Result<()> {
    ensure!(input.is_file(), "{} is not a file", input.display());
    let status = fuzzer(target)
        .env("RUST_BACKTRACE", "1")
        .arg(input)
        .status();
    ensure!(
        status.context("cannot start the fuzzer")?.success(),
        "the input fails"
    );
    Ok(())
}

/// Fuzzes one target. The corpus is kept, so that the next run continues from the code paths that
/// this run has found.
fn fuzz(target: &str, minutes: u16, stage: &Stage) -> Result<()> {
    let corpus = workspace::target().join("fuzz").join(target);
    fs::create_dir_all(&corpus).with_context(|| format!("cannot make {}", corpus.display()))?;
    let failure = corpus.with_extension("failure");
    let output = process::capture(
        fuzzer(target)
            .env("DYNOMITE_FUZZ_CORPUS", &corpus)
            .env("RUST_BACKTRACE", "0")
            .arg(format!("-max_total_time={}", u32::from(minutes) * 60))
            .arg(format!("-exact_artifact_path={}", failure.display()))
            // Keep all seed inputs. Otherwise libFuzzer would drop seeds that cover the same code
            // path, although mutations of those seeds reach different paths.
            .arg("-keep_seed=1")
            .args(["-print_funcs=0", "-report_slow_units=30"])
            .arg(&corpus),
        stage,
    )?;
    ensure!(
        output.success,
        "{}\nrepeat the failure with `cargo xtask fuzz {target} --input {}`",
        output.tail(),
        failure.display()
    );
    let figures = output.text.lines().rfind(|line| line.contains("DONE"));
    stage.note(&format!("no failure: {}", figures.unwrap_or_default()));
    Ok(())
}
