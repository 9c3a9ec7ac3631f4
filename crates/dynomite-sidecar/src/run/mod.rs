//! `dynomite-sidecar run`: starts the driver and the servers of one node.
//!
//! - [`driver`] runs the lifecycle. Its tasks are [`store_task`], [`engine_task`], [`donor_task`] and
//!   [`disk_task`]; [`tasks`] has what they share.
//! - [`disk`], [`access_files`], [`kept_aside`]: the files that the driver writes and moves.
//! - [`desired_file`]: the desired document of a node without an operator.

mod access_files;
mod desired_file;
pub(crate) mod disk;
mod disk_task;
mod donor_task;
mod driver;
mod engine_task;
#[cfg(test)]
mod fakes;
mod kept_aside;
mod store_task;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;

use std::ffi::{OsStr, OsString};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use clap::{Args, Parser};
use dynomite_api::contract::{DIR_DATA, DIR_RUN, DIR_TLS, env};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::shared::{INPUT_QUEUE, Input, Ports, Site};
use crate::{compare, heartbeat, http, plain, secure, snapshot, tunnel};

/// `dynomite-sidecar run`
#[derive(Args, Clone, Debug)]
pub(crate) struct Arguments {
    /// The node's name
    #[arg(long, env = env::POD_NAME, default_value = "")]
    node: String,
    /// The pod's UID; grants name it
    #[arg(long, env = env::POD_UID, default_value = "")]
    pod_uid: String,
    /// Take the desired document from this file (JSON or YAML) and follow its
    /// changes, for a node without an operator
    #[arg(long)]
    desired: Option<PathBuf>,
    /// The directory of sockets and files that the node's processes share
    #[arg(long, default_value = DIR_RUN)]
    run_dir: PathBuf,
    /// The node's data
    #[arg(long, default_value = DIR_DATA)]
    data_dir: PathBuf,
    /// `tls.crt`, `tls.key` and `ca.crt`
    #[arg(long, default_value = DIR_TLS)]
    tls_dir: PathBuf,
    /// The address for clients, peers, the operator and probes; all addresses by default
    #[arg(long)]
    listen: Option<IpAddr>,
    /// The loopback address for traffic between this node's processes
    #[arg(long, default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    local: IpAddr,
    /// Redis clients
    #[arg(long, default_value_t = Ports::default().client)]
    client_port: u16,
    /// Peers
    #[arg(long, default_value_t = Ports::default().peer)]
    peer_port: u16,
    /// The engine's REST
    #[arg(long, default_value_t = Ports::default().admin)]
    admin_port: u16,
    /// Probes, metrics and the read-only REST paths
    #[arg(long, default_value_t = Ports::default().plain)]
    plain_port: u16,
    /// Mutual TLS: desired document, report, replication
    #[arg(long, default_value_t = Ports::default().secure)]
    secure_port: u16,
    /// The loopback port at which the store finds its donor
    #[arg(long, default_value_t = Ports::default().replication)]
    replication_port: u16,
    /// Set by the launcher: standard input is the plain port's listener, and standard output takes
    /// the heartbeat
    #[arg(long, hide = true)]
    beneath_launcher: bool,
}

/// The arguments alone, as the launcher passes them on.
#[derive(Debug, Parser)]
struct Alone {
    #[command(flatten)]
    arguments: Arguments,
}

/// The address and number of the plain port that these arguments of `run` select.
pub(crate) fn plain_port(args: &[OsString]) -> anyhow::Result<(IpAddr, u16)> {
    let words = std::iter::once(OsStr::new("run")).chain(args.iter().map(OsString::as_os_str));
    let site = Alone::try_parse_from(words)?.arguments.site();
    Ok((site.listen, site.ports.plain))
}

impl Arguments {
    fn site(&self) -> Site {
        Site {
            run_dir: absolute(&self.run_dir),
            data_dir: absolute(&self.data_dir),
            tls_dir: absolute(&self.tls_dir),
            listen: self.listen.unwrap_or_else(everywhere),
            local: self.local,
            address: own_address(),
            ports: Ports {
                client: self.client_port,
                peer: self.peer_port,
                admin: self.admin_port,
                plain: self.plain_port,
                secure: self.secure_port,
                replication: self.replication_port,
            },
            node: self.node.clone(),
            pod_uid: self.pod_uid.clone(),
        }
    }
}

/// The store changes to its data directory at startup, so relative paths would break.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// The pod's own address.
pub(crate) fn own_address() -> Option<IpAddr> {
    std::env::var(env::POD_IP).ok()?.parse().ok()
}

/// The wildcard address in the family of the pod's address. The IPv6 wildcard also covers IPv4.
pub(crate) fn everywhere() -> IpAddr {
    match own_address() {
        Some(IpAddr::V6(_)) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        _ => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    }
}

/// Runs the sidecar in one thread.
///
/// # Errors
/// When a directory, a port or the certificates cannot be used.
pub(crate) fn main(arguments: Arguments) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(run(arguments))
}

async fn run(arguments: Arguments) -> anyhow::Result<ExitCode> {
    let site = Arc::new(arguments.site());
    disk::prepare(&site).context("cannot prepare the node's directories")?;
    let (inputs, received_inputs) = mpsc::channel(INPUT_QUEUE);
    let credentials = secure::Credentials::watch(site.tls_dir.clone());
    let gate = Arc::<tunnel::Gate>::default();
    let client = secure::Client::new(credentials.clone());
    let comparer = Arc::new(compare::Comparer::new(Arc::clone(&site), client.clone()));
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
    tokio::spawn(Arc::clone(&comparer).attend(view.clone()));
    tokio::spawn(pass_on_signals(inputs.clone())?);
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
        tokio::spawn(heartbeat::beat(heartbeat::heart()?, view.clone()));
        heartbeat::listener().context("cannot take over the plain port")?
    } else {
        http::listen(site.listen, site.ports.plain)?
    };
    let plain = plain::serve(
        listener,
        &site,
        view.clone(),
        inputs.clone(),
        Arc::clone(&traffic),
    );
    let secure = secure::serve(
        &site,
        credentials.clone(),
        view.clone(),
        inputs.clone(),
        Arc::clone(&traffic),
        secure::Backends {
            snapshots,
            comparer,
        },
    );
    let tunnel = tunnel::serve(&site, credentials, view, inputs, traffic, gate);
    tokio::select! {
        () = driver.run() => Ok(ExitCode::SUCCESS),
        ended = plain => ended_early("the plain port", ended),
        ended = secure => ended_early("the mutual-TLS port", ended),
        ended = tunnel => ended_early("the replication tunnel", ended),
    }
}

fn ended_early(what: &str, ended: anyhow::Result<()>) -> anyhow::Result<ExitCode> {
    ended.with_context(|| format!("{what} failed"))?;
    anyhow::bail!("{what} ended")
}

/// Forwards SIGTERM and SIGINT to the driver.
fn pass_on_signals(
    inputs: mpsc::Sender<Input>,
) -> anyhow::Result<impl Future<Output = ()> + 'static> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        loop {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            if inputs.send(Input::Terminate).await.is_err() {
                return;
            }
        }
    })
}
