//! Replays one run and prints its transcript, or runs the generator for a time.

use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use std::{fs, thread};

use clap::Parser;
use dynomite_sim::generator::campaign::Campaign;
use dynomite_sim::generator::{self, Schedule};
use dynomite_sim::mutation::Without;
use dynomite_sim::scenario::{self, SCENARIOS, Scenario};

/// Runs the simulation, and prints what happened. Without other options, it runs the generator's schedule of a seed.
#[derive(Parser)]
struct Options {
    /// The seed of the run; with --seconds, the first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs this scenario instead. An unknown name lists all scenarios.
    #[arg(long, group = "mode")]
    scenario: Option<String>,
    /// Replays a saved schedule instead.
    #[arg(long, group = "mode")]
    schedule: Option<PathBuf>,
    /// If the run fails, prints its shrunk schedule instead of its transcript.
    #[arg(long, conflicts_with_all = ["scenario", "seconds"])]
    shrink: bool,
    /// Runs consecutive seeds of the generator for this many seconds, and prints a summary.
    #[arg(long, group = "mode")]
    seconds: Option<u64>,
    /// How many seeds run at once [default: one for each CPU].
    #[arg(long, requires = "seconds")]
    threads: Option<NonZero<usize>>,
    /// The directory in which --seconds saves the shrunk schedules of its failures.
    #[arg(long, default_value = "target/simulate")]
    out: PathBuf,
}

fn main() -> ExitCode {
    match run(Options::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all runs have passed.
fn run(options: Options) -> Result<bool, String> {
    if let Some(name) = &options.scenario {
        return run_scenario(name, options.seed);
    }
    if let Some(seconds) = options.seconds {
        let threads = options.threads.or(thread::available_parallelism().ok());
        let campaign = Campaign {
            first_seed: options.seed,
            time: Duration::from_secs(seconds),
            threads: threads.map_or(1, NonZero::get),
            folder: options.out,
        };
        let cannot = |error| format!("cannot write to {}: {error}", campaign.folder.display());
        return campaign.run().map_err(cannot);
    }
    let schedule = match &options.schedule {
        Some(file) => read(file).map_err(|why| format!("{}: {why}", file.display()))?,
        None => Schedule::of_seed(options.seed),
    };
    let run = generator::run(&schedule, Without::Nothing);
    if let Some(kind) = run.kind().filter(|_| options.shrink) {
        let mut short = generator::shrink(&schedule, &kind, Without::Nothing);
        short.about = kind;
        print!("{short}");
    } else {
        let verdict = run.failure.as_deref().unwrap_or("The run has passed.");
        println!("{}\n{schedule}{verdict}", run.log.join("\n"));
    }
    Ok(run.failure.is_none())
}

fn read(file: &Path) -> Result<Schedule, String> {
    fs::read_to_string(file)
        .map_err(|it| it.to_string())?
        .parse()
}

fn run_scenario(name: &str, seed: u64) -> Result<bool, String> {
    let scenario = Scenario::by_name(name).ok_or_else(|| {
        let names: Vec<_> = SCENARIOS.iter().map(|(name, _)| *name).collect();
        format!(
            "there is no scenario {name}: choose one of {}",
            names.join(", ")
        )
    })?;
    let outcome = scenario::run(scenario, seed, Without::Nothing);
    match &outcome {
        Ok(finished) => println!("{}\nThe run has passed.", finished.log.join("\n")),
        Err(failed) => println!("{failed:#}"),
    }
    Ok(outcome.is_ok())
}
