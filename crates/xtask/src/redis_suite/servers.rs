//! Starts the servers for Redis' test suite as processes on the loopback interface: either a plain
//! ("bare") Redis, or a ring of one rack.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Setup;
use crate::process::BackgroundProcess;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The servers' ports. They lie below the ephemeral range, and below the ports that Redis' suite
/// uses itself.
const PORTS: Range<u16> = 12_000..20_000;

pub(super) struct Servers {
    /// The address to which the test suite connects.
    pub(super) entry: SocketAddr,
    /// The stores of a ring; empty for a bare store.
    pub(super) stores_behind: Vec<SocketAddr>,
    _processes: Vec<BackgroundProcess>,
}

struct NodeAddresses {
    store: SocketAddr,
    clients: SocketAddr,
    peers: SocketAddr,
    admin: SocketAddr,
}

impl Servers {
    /// Starts a ring of `nodes` nodes, or a plain Redis if `nodes` is 0, and waits until it serves.
    pub(super) fn start(setup: &Setup, nodes: u8, directory: &Path) -> Result<Self> {
        let mut processes = Vec::new();
        if nodes == 0 {
            let entry = free_address()?;
            processes.push(start_store(setup, entry, directory)?);
            wait_until_it_serves(entry, &mut processes, directory)?;
            return Ok(Self {
                entry,
                stores_behind: Vec::new(),
                _processes: processes,
            });
        }
        let mut ring = Vec::new();
        for _ in 0..nodes {
            let store = free_address()?;
            processes.push(start_store(setup, store, directory)?);
            wait_until_it_serves(store, &mut processes, directory)?;
            ring.push(NodeAddresses {
                store,
                clients: free_address()?,
                peers: free_address()?,
                admin: free_address()?,
            });
        }
        for node in 0..ring.len() {
            let file = directory.join(format!("node-{node}.yml"));
            fs::write(&file, engine_settings(&ring, node))?;
            let mut command = Command::new(&setup.engine);
            command.arg("-c").arg(&file);
            processes.push(BackgroundProcess::start(
                &mut command,
                &file.with_extension("log"),
            )?);
        }
        for node in &ring {
            wait_until_it_serves(node.clients, &mut processes, directory)?;
        }
        Ok(Self {
            entry: ring[0].clients,
            stores_behind: ring.iter().map(|node| node.store).collect(),
            _processes: processes,
        })
    }
}

/// Finds a free port on 127.0.0.1. All servers use this IP address, because some Redis tests expect
/// it.
fn free_address() -> Result<SocketAddr> {
    static GIVEN: AtomicUsize = AtomicUsize::new(0);
    let first = std::process::id() as usize * 1000;
    let next = |_| {
        let offset = (first + GIVEN.fetch_add(1, Ordering::Relaxed)) % PORTS.len();
        let port = PORTS.start + u16::try_from(offset).ok()?;
        Some(SocketAddr::from(([127, 0, 0, 1], port)))
    };
    let free = PORTS
        .filter_map(next)
        .find(|it| TcpListener::bind(it).is_ok());
    free.with_context(|| format!("no port of {PORTS:?} is free"))
}

fn start_store(setup: &Setup, address: SocketAddr, directory: &Path) -> Result<BackgroundProcess> {
    let port = address.port().to_string();
    let mut command = Command::new(&setup.store);
    // Use the settings with which Redis' own CI starts an external server for this suite.
    command
        .current_dir(directory)
        .args(["--bind", "127.0.0.1", "--port", &port, "--save", ""])
        .args(["--enable-protected-configs", "yes"])
        .args(["--enable-debug-command", "yes"]);
    BackgroundProcess::start(&mut command, &directory.join(format!("store-{port}.log")))
}

fn engine_settings(ring: &[NodeAddresses], node: usize) -> String {
    let token = |node: usize| u32::MAX as usize / ring.len() * node;
    let seed = |peer: usize| format!("'{}:r:dc:{}'", ring[peer].peers, token(peer));
    let seeds: Vec<String> = (0..ring.len()).filter(|it| *it != node).map(seed).collect();
    let NodeAddresses {
        store,
        clients,
        peers,
        admin,
    } = ring[node];
    format!(
        "dyn_o_mite:\n  datacenter: dc\n  rack: r\n  tokens: '{}'\n  listen: {clients}\n  \
         dyn_listen: {peers}\n  stats_listen: {admin}\n  servers: ['{store}:1']\n  \
         dyn_seeds: [{}]\n  data_store: 0\n  timeout: 5000\n  hash_tag: '{{}}'\n  \
         allow_flush: true\n",
        token(node),
        seeds.join(", ")
    )
}

/// Waits until `server` answers `DBSIZE`, which succeeds only once a node can reach every store of
/// its ring.
fn wait_until_it_serves(
    server: SocketAddr,
    processes: &mut [BackgroundProcess],
    logs: &Path,
) -> Result<()> {
    let is_empty = || -> std::io::Result<bool> {
        let mut stream = TcpStream::connect(server)?;
        stream.set_read_timeout(Some(START_TIMEOUT))?;
        stream.write_all(b"*1\r\n$6\r\nDBSIZE\r\n")?;
        let mut answer = [0; 4];
        stream.read_exact(&mut answer)?;
        Ok(&answer == b":0\r\n")
    };
    let begun = Instant::now();
    while !is_empty().unwrap_or(false) {
        let all_run = processes
            .iter_mut()
            .all(|it| matches!(it.has_ended(), Ok(false)));
        ensure!(
            all_run && begun.elapsed() < START_TIMEOUT,
            "the server at {server} does not serve: see the logs in {}",
            logs.display()
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}
