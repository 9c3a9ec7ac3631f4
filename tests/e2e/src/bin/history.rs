//! Runs test clients that record every operation in a history, and checks the ring's data and
//! backups against that history.
//!
//! The program prints `started` first. The subcommand `write` stops when its standard input closes
//! or after `--seconds`, and saves the history to a file. `read` prints each rack's data as JSON.
//! `backups` checks the backups taken meanwhile, and prints the results as JSON. `race`, `mixed`,
//! `heavy` and `probe` stop like `write`, and print their results.
//! stop like `write`, and print their results.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use dynomite_e2e::chaos::{self, History, Judged, RackData, Rate};
use dynomite_e2e::client::{Binding, connect_by, once_routed};
use dynomite_e2e::stop_flag::until_input_ends;
use dynomite_e2e::{bulk, storage};

#[derive(Parser)]
struct Arguments {
    /// The credentials from the ring's Secret for applications, as JSON. `race` and `bulk` need
    /// them if the ring requires a password and TLS.
    #[arg(long, global = true, value_parser = |text: &str| serde_json::from_str::<Binding>(text))]
    binding: Option<Binding>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Writes counters, sets, lists and single values through all targets.
    Write {
        #[arg(long, value_delimiter = ',')]
        targets: Vec<String>,
        #[arg(long)]
        history: PathBuf,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        #[arg(long, default_value_t = 8)]
        writers: u64,
        /// Milliseconds between two operations of a writer.
        #[arg(long, default_value_t = 25)]
        pause: u64,
        #[arg(long, default_value_t = 7200)]
        seconds: u64,
    },
    /// Runs clients on all targets that compete for the same locks, counters and values.
    Race {
        #[arg(long, value_delimiter = ',')]
        targets: Vec<String>,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        #[arg(long, default_value_t = 7200)]
        seconds: u64,
    },
    /// Writes values that cannot be compressed, or reads them back.
    Bulk {
        target: String,
        mebibytes: u64,
        #[arg(long)]
        check: bool,
    },
    /// Writes several kinds of data, and checks each answer.
    Mixed {
        #[arg(long, value_delimiter = ',')]
        targets: Vec<String>,
        /// The key of a long list that the clients also work on.
        #[arg(long)]
        list: String,
        #[arg(long, default_value_t = 7200)]
        seconds: u64,
    },
    /// Sends requests that cause much replication traffic, return large answers or run for a long
    /// time.
    Heavy {
        #[arg(long, value_delimiter = ',')]
        targets: Vec<String>,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        #[arg(long, default_value_t = 7200)]
        seconds: u64,
    },
    /// Writes to every token through every target.
    Probe {
        #[arg(long, value_delimiter = ',')]
        targets: Vec<String>,
        #[arg(long, value_delimiter = ',')]
        tokens: Vec<u32>,
        #[arg(long, default_value_t = 7200)]
        seconds: u64,
    },
    /// Reads the keys that a recorded history has written from each target, and prints their
    /// values.
    Read {
        #[arg(long, value_delimiter = ',')]
        targets: Vec<String>,
        #[arg(long)]
        history: PathBuf,
    },
    /// Checks each backup against the recorded history, and prints the results.
    Backups {
        /// Where the tests' object storage listens, as `http://10.0.0.1:8333`.
        #[arg(long)]
        endpoint: String,
        /// The directories of the backups to check, within the tests' bucket.
        #[arg(long, value_delimiter = ',')]
        directories: Vec<String>,
        #[arg(long)]
        history: PathBuf,
    },
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let started = || println!("started");
    if !matches!(arguments.command, Command::Mixed { .. }) {
        started();
    }
    let binding = arguments.binding.as_ref();
    match arguments.command {
        Command::Bulk {
            target,
            mebibytes,
            check,
        } => {
            let work = if check { bulk::check } else { bulk::write };
            let mut connection = once_routed(&target, |it| connect_by(it, binding))?;
            work(&mut *connection, mebibytes)?;
        }
        Command::Write {
            targets,
            history,
            seed,
            writers,
            pause,
            seconds,
        } => {
            let rate = Rate {
                writers,
                interval: Duration::from_millis(pause),
            };
            let written = chaos::write(&targets, seed, rate, &until_input_ends(seconds));
            let mut out = BufWriter::new(create(&history)?);
            written.save(&mut out)?;
            out.flush()?;
        }
        Command::Race {
            targets,
            seed,
            seconds,
        } => {
            let history = chaos::race(&targets, binding, seed, &until_input_ends(seconds))?;
            println!("{}", serde_json::to_string(&history)?);
        }
        Command::Mixed {
            targets,
            list,
            seconds,
        } => {
            let tally = chaos::mixed_load(&targets, &list, started, &until_input_ends(seconds))?;
            println!("{}", serde_json::to_string(&tally)?);
        }
        Command::Heavy {
            targets,
            seed,
            seconds,
        } => {
            let answered = chaos::heavy_requests(&targets, seed, &until_input_ends(seconds));
            println!("{}", serde_json::to_string(&answered)?);
        }
        Command::Probe {
            targets,
            tokens,
            seconds,
        } => {
            let writes = chaos::probe_tokens(&targets, &tokens, &until_input_ends(seconds))?;
            println!("{}", serde_json::to_string(&writes)?);
        }
        Command::Read { targets, history } => {
            let history = load(&history)?;
            let states: BTreeMap<&String, RackData> = targets
                .iter()
                .map(|target| Ok((target, chaos::read_state(target, &history)?)))
                .collect::<Result<_>>()?;
            println!("{}", serde_json::to_string(&states)?);
        }
        Command::Backups {
            endpoint,
            directories,
            history,
        } => {
            let judged = judge_backups(&endpoint, &directories, &history)?;
            println!("{}", serde_json::to_string(&judged)?);
        }
    }
    Ok(())
}

fn judge_backups(endpoint: &str, directories: &[String], history: &Path) -> Result<Vec<Judged>> {
    let history = load(history)?;
    let (place, credentials) = storage::place(endpoint);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut judged = Vec::new();
        for directory in directories {
            let of = chaos::judge(&place, &credentials, directory, &history).await;
            judged.push(of.with_context(|| directory.clone())?);
        }
        anyhow::Ok(judged)
    })
}

fn load(path: &Path) -> Result<History> {
    let file = File::open(path).with_context(|| path.display().to_string())?;
    History::load(BufReader::new(file))
}

fn create(path: &Path) -> Result<File> {
    File::create(path).with_context(|| path.display().to_string())
}
