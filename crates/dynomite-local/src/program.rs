//! The command line of `dynomite-local`. `foreground` runs nodes until Ctrl-C, and `control` has
//! the commands for nodes that are already running.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::{Args, Parser, Subcommand, ValueEnum, value_parser};
use dynomite_api::contract::StoreKind;
use dynomite_protocol::store::{Module, ModuleFile};

use crate::programs::check_size_for_search;
use crate::{Layout, NodeDir, Output, Ports, Programs, Supervisor, control, foreground, kind_of};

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
    /// For several machines: writes a directory for each node.
    Write {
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
        /// Whether a majority must have a write in memory or on disk before the ring acknowledges
        /// it.
        #[arg(long, default_value = "memory", ignore_case = true)]
        durability: Durability,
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
    /// The default is the setting of the ring's previous start, or memory.
    #[arg(long, ignore_case = true)]
    durability: Option<Durability>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Durability {
    /// A power cut of all racks loses the last second of writes.
    Memory,
    /// A power cut loses no acknowledged write.
    Disk,
}

impl Durability {
    /// Whether writes must be on disk. Fails if they must, but this kind of store cannot sync to
    /// disk.
    fn is_disk_for(self, kind: StoreKind) -> Result<bool> {
        ensure!(
            self == Self::Memory || !kind.sync_settings().is_empty(),
            "{kind} keeps no files: leave out --durability disk, or choose another store"
        );
        Ok(self == Self::Disk)
    }
}

pub fn main() -> ExitCode {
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
        Command::Write {
            ring,
            hosts,
            nodes_per_rack,
            kind,
            durability,
        } => {
            let kind = kind_of(kind.as_ref());
            let layout = Layout::new(hosts, nodes_per_rack, kind, Ports::STANDARD)?;
            let is_durable = durability.is_disk_for(kind)?;
            for mut node in layout.write(&ring.dir)? {
                node.set_durable(is_durable)?;
                let dir = ring.dir.join(node.name());
                foreground::say(&format!(
                    "{} is for {}",
                    dir.display(),
                    node.desired().node.host
                ));
            }
            Ok(())
        }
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

/// Starts the ring in the directory. Creates the ring first if it does not exist.
fn start(arguments: &Start) -> Result<Supervisor> {
    let (dir, store) = (&arguments.ring.dir, arguments.store.as_deref());
    let ports = arguments.port.map(Ports::beginning_at);
    let mut nodes = NodeDir::all_in(dir)?;
    let programs = Programs::find(store, &arguments.modules.module, nodes.first())?;
    let kind = kind_of(&programs.store);
    let is_durable = arguments
        .durability
        .map(|it| it.is_disk_for(kind))
        .transpose()?;
    if nodes.is_empty() {
        if programs.modules.contains_key(&Module::Search) {
            check_size_for_search(arguments.nodes_per_rack.unwrap_or(1).into())?;
        }
        let ports = ports.unwrap_or(Ports::beginning_at(Ports::STANDARD.client));
        let layout = Layout::on_loopback(arguments.nodes_per_rack.unwrap_or(1), kind, ports)?;
        nodes = layout.write(dir)?;
    }
    check_size(&nodes, arguments)?;
    let mut nodes = Layout::complete(dir, nodes)?;
    NodeDir::add_databases(&mut nodes)?;
    if let Some(ports) = ports {
        nodes.iter_mut().try_for_each(|it| it.use_ports(ports))?;
    }
    if let Some(is_durable) = is_durable {
        nodes
            .iter_mut()
            .try_for_each(|it| it.set_durable(is_durable))?;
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
