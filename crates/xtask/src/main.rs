//! Implements `cargo xtask`, which runs all automation of the repository. The modules, in reading
//! order:
//!
//! - `demo`: from nothing to a ring that survives faults
//! - `suite`: `cargo xtask test` and `chaos`
//! - `simulate`: new seeds for the simulation
//! - `fuzz`: generated inputs for our parsers
//! - `redis_suite`: Redis' own tests against rings
//! - `storage_services`: third-party object storage for tests
//! - `tidy`: checks of the repository's own rules
//! - `size`: lines of code and words of documentation
//! - `crds`, `manifests`, `version`: generated files
//! - `book`: the manual as a site
//! - `release`: the files of a release, and their signature
//! - `bench`: starts the benchmarks of `dynomite-bench`
//!
//! Clusters and images come from the `workshop` crate.

mod bench;
mod book;
mod crds;
mod demo;
mod downloads;
mod fuzz;
mod manifests;
mod plugin;
mod redis_suite;
mod reference;
mod release;
mod simulate;
mod size;
mod storage_services;
mod suite;
mod tidy;
mod version;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use workshop::{cluster, filesystem, image, process, stage, workspace};

/// All automation of the repository. Every command is safe to run again.
#[derive(Parser)]
#[command(name = "cargo xtask", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Manages a Kubernetes cluster for tests and demos: an existing cluster, kind, or the embedded
    /// cluster.
    Cluster(cluster::ClusterCommand),
    /// Builds the container images, without Docker.
    Images(image::Arguments),
    /// Builds, signs, verifies and pushes a release: see docs/internals/releases.md.
    Release(release::ReleaseArguments),
    /// Generates the custom resource definitions, and the reference pages of fields and reasons.
    Crds,
    /// Generates the plain manifests from the chart.
    Manifests,
    /// Sets the version of the programs, the chart, the manifests and the guides.
    Version {
        /// The new version, such as 0.6.0.
        number: String,
    },
    /// Checks what the compiler and clippy cannot: dependencies, layers, links, generated files and
    /// more.
    Tidy,
    /// Builds the manual into a site with search.
    Book,
    /// Counts the Rust lines outside tests of each crate, and the words of docs/.
    Size {
        /// Also counts this commit, for comparison.
        commit: Option<String>,
    },
    /// Runs lints, unit tests, simulations and the introductory guides. `test e2e` runs the main
    /// end-to-end tests on a cluster, and `test --long` runs the full release check.
    Test(suite::Arguments),
    /// Runs Redis' own tests against a bare server and against rings, and compares.
    RedisSuite(redis_suite::RedisSuiteArguments),
    /// Runs a benchmark side by side with its baseline, and writes docs/reference/performance.md.
    #[command(disable_help_flag = true)]
    Bench(bench::BenchArguments),
    /// Injects random faults into a ring under a recorded load, then checks the data.
    Chaos(suite::Chaos),
    /// Runs the simulation with new seeds on all CPUs, and shrinks each failure.
    Simulate(simulate::SimulateArguments),
    /// Fuzzes the parsers of requests, peer messages, RDB files and ACL rules.
    Fuzz(fuzz::FuzzArguments),
    /// Starts a ring in three zones, injects faults under load, and counts the lost writes. Without
    /// root, it uses a local ring instead of a cluster.
    Demo(demo::Arguments),
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Print no backtrace, because it would bury the error's advice on what to do.
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Cluster(command) => cluster::run(command),
        Command::Images(arguments) => image::run(&arguments),
        Command::Release(arguments) => release::run(&arguments),
        Command::Crds => crds::run(),
        Command::Manifests => manifests::run(),
        Command::Version { number } => version::set(&number),
        Command::Book => book::run(),
        Command::Tidy => tidy::run(),
        Command::Size { commit } => size::run(commit.as_deref()),
        Command::Test(arguments) => suite::run(&arguments),
        Command::RedisSuite(arguments) => redis_suite::run(&arguments),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Chaos(arguments) => suite::chaos(&arguments),
        Command::Simulate(arguments) => simulate::run(&arguments),
        Command::Fuzz(arguments) => fuzz::run(&arguments),
        Command::Demo(arguments) => demo::run(&arguments),
    }
}
