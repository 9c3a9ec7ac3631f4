//! The command line of `dynomite-sidecar`, the program in every pod of a ring.
//!
//! The crate `dynomite-sidecar` implements the commands `launch` and `run`. The crate
//! `dynomite-recovery` implements `verify`, `export` and `keys`, and depends on `dynomite-sidecar`.
//! `main` needs both crates, so it lives in this third crate.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use dynomite_recovery::{export, key_relay, key_tools, verifier};
use dynomite_sidecar::{launch, run, site};
use tracing_subscriber::EnvFilter;

#[derive(Debug, Parser)]
#[command(name = "dynomite-sidecar", version, about)]
struct Arguments {
    /// How to write the log.
    #[arg(
        long,
        global = true,
        env = "DYNOMITE_LOG_FORMAT",
        default_value = "text"
    )]
    log_format: LogFormat,
    /// The log filter: a level, or directives as in `info,dynomite_sidecar::tunnel=debug`.
    #[arg(long, global = true, env = "DYNOMITE_LOG", default_value = "info")]
    log: String,
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogFormat {
    /// Human-readable lines.
    Text,
    /// One JSON object per line.
    Json,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start and stop one process of the node when the sidecar requests it.
    Launch(launch::Arguments),
    /// Run the node's sidecar, which monitors the node, warms it up and reports to the operator.
    Run(run::Arguments),
    /// Verify backups for the operator, by loading them into a temporary store.
    Verify(site::PodArguments),
    /// Write a backup to standard output: as Redis commands, or as a tar archive for Kvrocks.
    Export(export::Arguments),
    /// For the kubectl plugin: relay a request to list archived writes or to recover keys, from
    /// standard input to the running sidecar.
    Keys(site::PodArguments),
}

pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Err(error) = start_log(&arguments) {
        eprintln!("dynomite-sidecar: {error:#}");
        return ExitCode::from(2);
    }
    let outcome = match arguments.command {
        Command::Launch(arguments) => block_on(launch::main(arguments, run::plain_port)),
        Command::Run(arguments) => block_on(run::main(arguments, key_tools::serve)),
        Command::Verify(pod) => block_on(verifier::main(pod.site())),
        Command::Keys(pod) => key_relay::main(&pod.site()),
        Command::Export(arguments) => block_on(export::main(&arguments)),
    };
    match outcome {
        Ok(code) => code,
        Err(error) => {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a command on a single-threaded runtime. This saves resources, because every container of a
/// ring runs at least one such process.
fn block_on(command: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(command)
}

fn start_log(arguments: &Arguments) -> anyhow::Result<()> {
    let filter = EnvFilter::try_new(&arguments.log)?;
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr);
    match arguments.log_format {
        LogFormat::Text => log
            .with_target(false)
            .with_ansi(std::io::stderr().is_terminal())
            .init(),
        LogFormat::Json => log.json().flatten_event(true).init(),
    }
    Ok(())
}
