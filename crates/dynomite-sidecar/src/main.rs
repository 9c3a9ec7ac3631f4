//! The program in every pod of a ring. Its modules, in reading order:
//!
//! - `launch`: PID 1 of each container; starts and stops one process.
//! - `site`: the node's paths and ports. `driver_channels`: the driver's inputs, and its view.
//! - `run`: the driver, which runs the lifecycle, and its tasks for store, engine, donor and disk.
//! - `rhythm`: makes periodic timers expire together.
//! - `store`: the seam for a kind of store. `engine_conf`: the engine's configuration file.
//! - `engine_rest`, `peer_client`: the clients of the engine and of other sidecars.
//! - `plain_port`: probes, metrics, seeds. `secure_port`: the mutual-TLS port. Both use `http`
//!   and `connection_limits`.
//! - `certificates`: the node's certificate and its ring's CA, reloaded when they change.
//! - `tunnel`: the replication stream of a warm-up or a restore.
//! - `gateway`: connections to and from other datacenters.
//! - `comparison`: compares replicas and repairs keys.
//! - `snapshot`: takes, stages and inspects backups.
//! - `verifier`, `export`: the commands that verify a backup and print it as Redis commands.
//! - `key_relay`: the command through which the plugin reaches the running sidecar.

mod certificates;
mod chain_reader;
mod comparison;
mod connection_limits;
mod copy_stream;
mod driver_channels;
mod engine_conf;
mod engine_rest;
mod export;
#[cfg(test)]
mod fixture;
mod gateway;
mod http;
mod job_failure;
mod key_relay;
mod launch;
mod memory_limit;
mod peer_client;
mod plain_port;
mod rhythm;
mod run;
mod secure_port;
mod site;
mod snapshot;
mod store;
mod tunnel;
mod verifier;
mod volume;

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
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
    /// Lines for people.
    Text,
    /// One JSON object a line.
    Json,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start and stop one process of the node on the sidecar's order.
    Launch(launch::Arguments),
    /// Run the node's sidecar: health, warm-up, seeds, reports.
    Run(run::Arguments),
    /// Load backups into a scratch store and compare, as the operator asks.
    Verify(site::PodArguments),
    /// Write a backup to standard output: as Redis commands, or as a tar archive for Kvrocks.
    Export(export::Arguments),
    /// Pass a request of the kubectl plugin to the running sidecar.
    Keys(site::PodArguments),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Err(error) = start_log(&arguments) {
        eprintln!("dynomite-sidecar: {error:#}");
        return ExitCode::from(2);
    }
    let outcome = match arguments.command {
        Command::Launch(arguments) => block_on(launch::main(arguments, run::plain_port)),
        Command::Run(arguments) => block_on(run::main(arguments)),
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

/// Runs a command in one thread: every container of a ring has at least one such process.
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
