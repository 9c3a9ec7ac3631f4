//! The command line of `dynomite-local`. `foreground` runs nodes until Ctrl-C, and `control` has
//! the commands for nodes that are already running.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::{Args, Parser, Subcommand, value_parser};
use dynomite_api::contract::StoreKind;
use dynomite_protocol::store::{Module, ModuleFile};
use rustix::fs::Mode;

use crate::access::AccessOptions;
use crate::credentials::{self, AUTHORITY, CLIENT, Credentials};
use crate::foreground::say;
use crate::programs::check_size_for_search;
use crate::replication::Synced;
use crate::{
    Durability, Layout, NodeDir, Output, Ports, Programs, ReplicationOptions, Supervisor, control,
    foreground, kind_of,
};

/// The largest rack of a local ring. Each node is six processes, so a larger ring only slows a
/// laptop down.
const MOST_NODES_PER_RACK: i64 = 8;

/// Runs a Dynomite ring without Kubernetes and without root.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Starts a ring of three racks on this machine, until Ctrl-C.
    Start(Start),
    /// Shows the state of the ring's nodes. Fails unless all nodes serve.
    Status {
        #[command(flatten)]
        ring: Ring,
        /// Waits up to this many seconds for all nodes to serve.
        #[arg(long, value_name = "SECONDS", default_value_t = 0)]
        wait: u32,
    },
    /// Succeeds if it is safe to stop a node now. That is the case when all other replicas have the
    /// node's writes, and can form a quorum without it.
    MayStop {
        /// The node's directory.
        dir: PathBuf,
        /// Waits up to this many seconds until it is safe to stop the node.
        #[arg(long, value_name = "SECONDS", default_value_t = 0)]
        wait: u32,
    },
    /// Kills all processes of a rack or a node, as if its zone lost power.
    Off(Rack),
    /// Starts a rack or a node again after `off`.
    On(Rack),
    /// Kills the stores of a rack or a node. Their nodes recover automatically.
    KillStore(Rack),
    /// For several machines: writes a directory for each node, and the credentials for clients.
    Write(Write),
    /// Replaces the certificates in a ring's directory.
    Renew {
        #[command(flatten)]
        ring: Ring,
        /// Replaces the CA too. The nodes also trust the earlier CA until the next renewal.
        #[arg(long)]
        new_ca: bool,
        #[command(flatten)]
        names: TlsNames,
    },
    /// Gives an open ring a password and TLS, as `write` does for a new ring.
    Close {
        #[command(flatten)]
        ring: Ring,
        #[command(flatten)]
        access: AccessOptions,
        #[command(flatten)]
        names: TlsNames,
    },
    /// For several machines: runs the node of this machine, until Ctrl-C or SIGTERM.
    Node {
        /// The node's directory.
        dir: PathBuf,
        /// The store's executable, if the default executable is not on the PATH.
        #[arg(long, value_name = "PROGRAM")]
        store: Option<PathBuf>,
        #[command(flatten)]
        modules: Modules,
    },
    /// Lets a running node serve when none of its replicas serves, provided that it has the
    /// freshest data.
    Serve {
        /// The node's directory.
        dir: PathBuf,
        /// Continues without replicas that stay unreachable. The writes that only those replicas
        /// have are lost.
        #[arg(long)]
        accept_loss: bool,
    },
}

#[derive(Args)]
struct Ring {
    /// The ring's directory, which has all its data.
    #[arg(long, env = "DYNOMITE_LOCAL_DIR", default_value = "dynomite-data")]
    dir: PathBuf,
}

#[derive(Args)]
struct Write {
    #[command(flatten)]
    ring: Ring,
    /// The name or the address of each node's machine, rack after rack.
    #[arg(required = true, value_name = "HOST")]
    hosts: Vec<String>,
    /// How many nodes share the keys of a rack.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    nodes_per_rack: u8,
    /// The kind of store.
    #[arg(long, default_value = "redis", value_parser = StoreKind::ALL.map(StoreKind::name))]
    kind: String,
    #[command(flatten)]
    replication: ReplicationOptions,
    #[command(flatten)]
    access: AccessOptions,
    #[command(flatten)]
    names: TlsNames,
}

#[derive(Args)]
struct TlsNames {
    /// Adds a host name or an address to the nodes' certificate, such as that of a load balancer.
    /// The option can be repeated.
    #[arg(long, value_name = "HOST", value_parser = credentials::host)]
    tls_name: Vec<String>,
}

#[derive(Args)]
struct Modules {
    /// Adds the module `JSON`, `Bloom`, `TimeSeries` or `Search` to the stores, which keep it on
    /// later starts. Without a file, the module is loaded from its path in the vendors' container
    /// images. The option can be repeated.
    #[arg(long, value_name = "NAME[=FILE]")]
    module: Vec<ModuleFile>,
}

#[derive(Args)]
struct Rack {
    /// The rack, such as dc1-b, or one node, such as dc1-b-0.
    rack: String,
    #[command(flatten)]
    ring: Ring,
}

#[derive(Args)]
struct Start {
    #[command(flatten)]
    ring: Ring,
    /// The port for clients; the ring also uses the next three ports. The default is the port of
    /// the ring's previous start, or 8102.
    #[arg(long, value_parser = value_parser!(u16).range(1024..=i64::from(Ports::HIGHEST)))]
    port: Option<u16>,
    /// The store's executable: Valkey, Redis, Kvrocks or memcached. The default is the store of the
    /// ring's previous start, or valkey-server or redis-server on the PATH.
    #[arg(long, value_name = "PROGRAM")]
    store: Option<PathBuf>,
    #[command(flatten)]
    modules: Modules,
    /// How many nodes share the keys of a rack in a new ring. The default is 1.
    #[arg(long, value_parser = value_parser!(u8).range(1..=MOST_NODES_PER_RACK))]
    nodes_per_rack: Option<u8>,
    /// Whether a majority must have a write in memory or on disk before the ring acknowledges it.
    /// The default is the setting of the ring's previous start. A new ring gets disk, unless its
    /// store is memcached.
    #[arg(long, ignore_case = true)]
    durability: Option<Durability>,
}

pub fn main() -> ExitCode {
    // The nodes inherit this mask, so only the owner can read their data and their keys.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    match run(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<()> {
    match command {
        Command::Start(arguments) => foreground::run(|| start(&arguments)),
        Command::Status { ring, wait } => control::status(&ring.dir, wait),
        Command::MayStop { dir, wait } => control::may_stop(&NodeDir::open(&dir)?, wait),
        Command::Off(Rack { rack, ring }) => control::off(&ring.dir, &rack),
        Command::On(Rack { rack, ring }) => control::on(&ring.dir, &rack),
        Command::KillStore(Rack { rack, ring }) => control::kill_store(&ring.dir, &rack),
        Command::Write(arguments) => write(arguments),
        Command::Renew {
            ring,
            new_ca,
            names,
        } => renew(&ring.dir, new_ca, &names.tls_name),
        Command::Close {
            ring,
            access,
            names,
        } => close(&ring.dir, access, &names.tls_name),
        Command::Node {
            dir,
            store,
            modules,
        } => foreground::run(|| {
            let node = NodeDir::open(&dir)?;
            let programs = Programs::find(store.as_deref(), &modules.module, Some(&node))?;
            Supervisor::start(vec![node], programs, Output::Inherited)
        }),
        Command::Serve { dir, accept_loss } => control::serve(&NodeDir::open(&dir)?, accept_loss),
    }
}

fn write(arguments: Write) -> Result<()> {
    let (dir, kind) = (&arguments.ring.dir, kind_of(arguments.kind.as_ref()));
    let layout = Layout::new(
        &arguments.hosts,
        arguments.nodes_per_rack,
        kind,
        Ports::STANDARD,
        arguments.replication,
    )?;
    let layout = layout.with_access(arguments.access, arguments.names.tls_name)?;
    for node in layout.write(dir)? {
        let own = dir.join(node.name());
        let host = &node.desired().node.host;
        say(&format!("{} is for {host}", own.display()));
    }
    say_who_needs_credentials(dir);
    say(layout.synced().promise());
    Ok(())
}

fn renew(dir: &Path, is_ca_new: bool, names: &[String]) -> Result<()> {
    Credentials::of(dir, names)?.renew(is_ca_new)?;
    say_who_needs_credentials(dir);
    say(if is_ca_new {
        "Give applications the new files first. Then copy the directory tls of each node to its \
         machine, all within three minutes."
    } else {
        "Copy the directory tls of each node to its machine."
    });
    Ok(())
}

fn close(dir: &Path, access: AccessOptions, names: &[String]) -> Result<()> {
    let credentials = Credentials::of(dir, names)?;
    let access = access.for_kind(credentials.kind())?;
    credentials.close(access)?;
    say_who_needs_credentials(dir);
    say("Copy tls and desired.yaml of each node to its machine, all within three minutes.");
    Ok(())
}

fn say_who_needs_credentials(dir: &Path) {
    let (client, authority) = (dir.join(CLIENT), dir.join(AUTHORITY));
    if client.exists() {
        say(&format!("{} is for applications", client.display()));
    }
    let authority = authority.display();
    say(&format!(
        "{authority} renews the certificates: keep it private"
    ));
}

/// Starts the ring in the directory. Creates the ring first if it does not exist.
fn start(arguments: &Start) -> Result<Supervisor> {
    let (dir, store) = (&arguments.ring.dir, arguments.store.as_deref());
    let ports = arguments.port.map(Ports::beginning_at);
    let mut nodes = NodeDir::all_in(dir)?;
    ensure!(
        nodes.iter().all(|it| it.site().is_on_loopback()),
        "the ring in {} is for other addresses than loopback: run each node on its machine with \
         `dynomite-local node`",
        dir.display()
    );
    let programs = Programs::find(store, &arguments.modules.module, nodes.first())?;
    let kind = kind_of(&programs.store);
    if nodes.is_empty() {
        let size = arguments.nodes_per_rack.unwrap_or(1);
        if programs.modules.contains_key(&Module::Search) {
            check_size_for_search(size.into())?;
        }
        let ports = ports.unwrap_or(Ports::beginning_at(Ports::STANDARD.client));
        nodes = Layout::on_loopback(size, kind, ports, arguments.durability)?.write(dir)?;
    }
    check_size(&nodes, arguments)?;
    let mut nodes = Layout::complete(dir, nodes)?;
    NodeDir::add_databases(&mut nodes)?;
    if let Some(ports) = ports {
        ensure!(
            nodes[0].racks() > 1,
            "a ring of one rack always has the standard ports: leave out --port"
        );
        nodes.iter_mut().try_for_each(|it| it.use_ports(ports))?;
    }
    if arguments.durability.is_some() {
        for node in &mut nodes {
            let write = node.desired().consistency.write;
            let synced = Synced::choose(arguments.durability, kind, write, node.racks())?;
            node.set_durable(synced == Synced::Majority)?;
        }
    }
    Supervisor::start(nodes, programs, Output::Files)
}

fn check_size(nodes: &[NodeDir], arguments: &Start) -> Result<()> {
    let (found, dir) = (nodes[0].nodes_per_rack(), arguments.ring.dir.display());
    let asked = arguments.nodes_per_rack.map_or(found, usize::from);
    ensure!(
        asked == found,
        "the ring in {dir} was created with --nodes-per-rack {found}: choose another --dir for a new ring"
    );
    Ok(())
}
