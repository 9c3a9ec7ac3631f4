//! Implements the *launcher*, the supervisor process that is PID 1 of every container. It starts
//! and stops its program when the sidecar tells it to.
//!
//! `dynomite-sidecar launch NAME -- PROGRAM ARGS...` starts nothing until the sidecar sends a
//! command over `<run>/launch/NAME.sock`. The launcher reports a crash of the program, but does not
//! restart the program. It also reports SIGTERM, and keeps the program running until the sidecar
//! sends the stop command, so that a node leaves its ring cleanly. [`machine`] has the state
//! diagram.
//!
//! Both sides send lines of JSON ([`messages`]):
//!
//! ```text
//! sidecar -> launcher   {"command":"start"}
//!                       {"command":"stop","grace_ms":5000}
//!                       {"command":"status"}
//! launcher -> sidecar   {"event":"status","running":{"pid":7,"incarnation":"18f3-1"},
//!                        "starts":1,"last_exit":"","terminating":false}
//!                       {"event":"started","pid":7,"incarnation":"18f3-1","starts":1}
//!                       {"event":"exited","how":"exit status 1"}
//!                       {"event":"terminating"}
//!                       {"event":"refused","why":"..."}
//! ```
//!
//! A connection begins with `status`. `dynomite-sidecar launch sidecar` is the launcher of the
//! sidecar itself and has no socket. It prepares the shared volume, runs `dynomite-sidecar run`,
//! and restarts it after a crash or a hang.

mod cgroup;
mod client;
mod exit;
mod heartbeat;
mod launcher;
mod machine;
pub(crate) mod messages;
mod process;
mod shared_volume;
pub(crate) mod shortage;
pub(crate) mod thread_stat;
pub(crate) mod watchdog;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use dynomite_api::contract::DIR_RUN;
use dynomite_lifecycle::Container;
use dynomite_protocol::store::ModuleFile;
use rustix::process::{Signal, set_parent_process_death_signal};

use crate::site::sockets_dir;

pub use client::LauncherClient;
pub(crate) use process::EndSignals;
pub use shared_volume::prepare;

/// The name of the launcher (supervisor process) that runs the sidecar itself. This launcher needs
/// no program argument.
const SIDECAR: &str = Container::Sidecar.name();

/// The arguments of `dynomite-sidecar launch`.
#[derive(Args, Clone, Debug)]
pub struct Arguments {
    /// The launcher's name: `sidecar`, or the name by which the sidecar knows the program (`store`,
    /// for example)
    #[arg(value_parser = name)]
    pub(crate) name: String,
    /// The directory that all containers of the pod share
    #[arg(long, default_value = DIR_RUN)]
    pub(crate) run_dir: PathBuf,
    /// Seconds to wait after SIGTERM for the sidecar's stop command; keep it below the pod's
    /// termination grace period
    #[arg(long, default_value_t = 25)]
    pub(crate) grace: u64,
    /// Treat the exit of the parent process as SIGTERM, so that no node outlives its supervisor
    #[arg(long)]
    pub(crate) end_with_parent: bool,
    /// A module for the store to load, as NAME or NAME=FILE. Without a file, the module is loaded
    /// from the default path of the store's vendor
    #[arg(long = "module")]
    pub(crate) modules: Vec<ModuleFile>,
    /// The program and its arguments, where `@FILE` stands for the lines of that file; for
    /// `sidecar`, further arguments of `run`
    #[arg(last = true)]
    pub(crate) program: Vec<OsString>,
}

/// Validates the `name` argument, which becomes a file name.
fn name(text: &str) -> anyhow::Result<String> {
    let fits = !text.is_empty()
        && text.len() <= 32
        && text
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    anyhow::ensure!(fits, "give up to 32 lower-case letters, digits and dashes");
    Ok(text.to_owned())
}

/// The store's arguments for loading a Redis module. The module's path depends on the store's
/// vendor, and only the store's container can see which path exists. If no path exists, the store
/// reports the error.
fn load_options(module: &ModuleFile) -> Vec<OsString> {
    let paths = module.paths();
    let found = paths.iter().find(|it| Path::new(it).exists());
    let file = ("loadmodule", *found.unwrap_or(&paths[0]));
    let options = [&[file], module.module.settings()].concat().into_iter();
    options
        .flat_map(|(name, value)| [format!("--{name}").into(), value.into()])
        .collect()
}

/// Runs the command `launch`, which supervises one program. `plain_port` extracts the address of
/// the sidecar's plain HTTP port from the arguments of the command `run`.
pub async fn main(
    arguments: Arguments,
    plain_port: fn(&[OsString]) -> anyhow::Result<SocketAddr>,
) -> anyhow::Result<ExitCode> {
    if arguments.end_with_parent {
        set_parent_process_death_signal(Some(Signal::TERM))?;
    }
    if arguments.name == SIDECAR {
        return watchdog::run(&arguments.run_dir, &arguments.program, plain_port).await;
    }
    let Some((program, args)) = arguments.program.split_first() else {
        anyhow::bail!("give the program to launch after `--`");
    };
    let options = launcher::Options {
        name: arguments.name,
        sockets: sockets_dir(&arguments.run_dir),
        program: PathBuf::from(program),
        args: args
            .iter()
            .cloned()
            .chain(arguments.modules.iter().flat_map(load_options))
            .collect(),
        grace: Duration::from_secs(arguments.grace),
    };
    launcher::run(options).await?;
    Ok(ExitCode::SUCCESS)
}
