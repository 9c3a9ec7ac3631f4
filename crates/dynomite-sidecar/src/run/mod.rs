//! Implements `dynomite-sidecar run`, which starts the main loop and the servers of a node's
//! sidecar.
//!
//! - [`driver`] is the main loop, and runs the node's state machine. Its tasks are [`store_task`],
//!   [`engine_task`], [`donor_task`], [`start_task`], [`volume_task`] and [`disk_task`]. [`tasks`]
//!   and [`check_timer`] have what they share.
//! - [`fill_watch`] runs the key-by-key copy for a store without a replication stream.
//! - [`disk`], [`access_file`], [`ballast`], [`kept_files`], [`unloadable_files`] and
//!   [`unreadable_record`] write and move the node's files.
//! - [`desired_file`] reads the configuration of a node that runs without an operator.

mod access_file;
mod ballast;
mod check_timer;
mod desired_file;
pub mod disk;
mod disk_task;
mod donor_task;
mod driver;
mod engine_task;
#[cfg(test)]
mod fakes;
mod fill_watch;
mod kept_files;
mod module_task;
mod start_task;
mod store_task;
mod tasks;
#[cfg(test)]
mod tests;
mod unloadable_files;
mod unreadable_record;
mod volume_task;

use std::ffi::{OsStr, OsString};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use clap::{Args, Parser};
use tokio::sync::{mpsc, watch};

use crate::certificates::Certificates;
use crate::copy_stream::Gate;
use crate::driver_channels::{INPUT_QUEUE, Input, SidecarView};
use crate::launch::{EndSignals, watchdog};
use crate::peer_client::PeerClient;
use crate::site::{PodArguments, Ports, Site};
use crate::{comparison, http, plain_port, secure_port, snapshot, tunnel};

/// The arguments of `dynomite-sidecar run`.
#[derive(Args, Clone, Debug)]
pub struct Arguments {
    #[command(flatten)]
    pod: PodArguments,
    /// Read the node's configuration (the desired document) from this file (JSON or YAML) and watch
    /// it for changes, for a node without an operator
    #[arg(long)]
    desired: Option<PathBuf>,
    #[command(flatten)]
    ports: Ports,
    /// Set by the supervisor process (`launch`): standard input is the listener of the plain HTTP
    /// port, and standard output is the heartbeat socket
    #[arg(long, hide = true)]
    beneath_launcher: bool,
    /// Set by the supervisor process (`launch`): the previous sidecar process was OOM-killed
    #[arg(long, hide = true)]
    after_out_of_memory: bool,
}

/// A parser for the arguments of `run` without the subcommand, as the supervisor process passes
/// them on.
#[derive(Debug, Parser)]
struct Alone {
    #[command(flatten)]
    arguments: Arguments,
}

/// The address of the sidecar's plain HTTP port, according to these arguments of `run`.
pub fn plain_port(args: &[OsString]) -> anyhow::Result<SocketAddr> {
    let words = std::iter::once(OsStr::new("run")).chain(args.iter().map(OsString::as_os_str));
    let site = Alone::try_parse_from(words)?.arguments.site();
    Ok(SocketAddr::new(site.listen, site.ports.plain))
}

impl Arguments {
    fn site(&self) -> Site {
        Site {
            ports: self.ports,
            ..self.pod.site()
        }
    }
}

/// Runs the sidecar until the node has left the ring. `serve_tools` starts the program's additional
/// services, such as the socket for the kubectl plugin.
pub async fn main(
    arguments: Arguments,
    serve_tools: impl FnOnce(&Arc<snapshot::SnapshotService>, watch::Receiver<SidecarView>),
) -> anyhow::Result<ExitCode> {
    let site = Arc::new(arguments.site());
    disk::prepare(&site).context("cannot prepare the node's directories")?;
    let (inputs, received_inputs) = mpsc::channel(INPUT_QUEUE);
    if arguments.after_out_of_memory {
        inputs.send(Input::OutOfMemory).await?;
    }
    let credentials = Certificates::watch(site.tls_dir.clone());
    let gate = Arc::<Gate>::default();
    let client = PeerClient::new(credentials.clone());
    let comparer = Arc::new(comparison::Comparer::new(Arc::clone(&site), client.clone()));
    let snapshots = Arc::new(snapshot::SnapshotService::new(Arc::clone(&site))?);
    snapshots.set_peer_client(client.clone());
    let reach = donor_task::PeerAccess {
        client,
        gate: Arc::clone(&gate),
    };
    let services = driver::Services {
        snapshots: Arc::clone(&snapshots),
        comparer: Arc::clone(&comparer),
        credentials: credentials.clone(),
    };
    let driver = driver::Driver::new(Arc::clone(&site), received_inputs, &inputs, reach, services);
    let view = driver.view();
    tokio::spawn(snapshot::attend(Arc::clone(&snapshots), view.clone()));
    let last_upload = snapshot::archive(&snapshots, view.clone());
    serve_tools(&snapshots, view.clone());
    tokio::spawn(Arc::clone(&comparer).attend(view.clone()));
    tokio::spawn(pass_on_signals(EndSignals::listen()?, inputs.clone()));
    if let Some(path) = arguments.desired {
        let file = desired_file::DesiredFile {
            path,
            site: Arc::clone(&site),
            view: view.clone(),
            inputs: inputs.clone(),
            seen: None,
        };
        tokio::spawn(file.follow());
    }
    let traffic = Arc::<tunnel::Traffic>::default();
    let listener = if arguments.beneath_launcher {
        let heart = watchdog::heart()?;
        tokio::spawn(watchdog::beat(heart, view.clone()));
        watchdog::listener().context("cannot take over the plain port")?
    } else {
        http::listen(site.listen, site.ports.plain)?
    };
    let plain = plain_port::PlainServer::new(
        Arc::clone(&site),
        view.clone(),
        inputs.clone(),
        Arc::clone(&traffic),
    );
    if let Some(address) = site.plain_port_on_loopback() {
        let listener = http::listen(address.ip(), address.port());
        let listener = listener.with_context(|| format!("cannot listen at {address}"))?;
        tokio::spawn(plain.clone().run(listener));
    }
    let secure = secure_port::serve(
        &site,
        credentials.clone(),
        view.clone(),
        inputs.clone(),
        Arc::clone(&traffic),
        secure_port::Backends {
            snapshots,
            comparer,
        },
    );
    let tunnel = tunnel::serve(&site, credentials, view, inputs, traffic, gate);
    tokio::select! {
        () = driver.run() => {
            last_upload.await;
            Ok(ExitCode::SUCCESS)
        }
        () = plain.run(listener) => anyhow::bail!("the plain port stopped unexpectedly"),
        ended = secure => ended_early("the mutual-TLS port", ended),
        ended = tunnel => ended_early("the replication tunnel", ended),
    }
}

fn ended_early(what: &str, ended: anyhow::Result<()>) -> anyhow::Result<ExitCode> {
    ended.with_context(|| format!("{what} failed"))?;
    anyhow::bail!("{what} stopped unexpectedly")
}

/// Forwards SIGTERM and SIGINT to the sidecar's main loop.
async fn pass_on_signals(mut signals: EndSignals, inputs: mpsc::Sender<Input>) {
    loop {
        signals.next().await;
        if inputs.send(Input::Terminate).await.is_err() {
            return;
        }
    }
}
