//! Engines with a memcached each.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use rustix::process::Pid;

use crate::client::Client;
use crate::rig::{Dir, Node, Provider, eventually, socket_dir};
use crate::store_relay::StoreRelay;

pub const QUORUM: &str = "  read_consistency: dc_safe_quorum\n  write_consistency: dc_quorum\n";
pub const FLUSH: &str = "  allow_flush: true\n";

/// The path in a variable; without it, the test is skipped.
pub fn named_by(variable: &str) -> Option<PathBuf> {
    let path = std::env::var_os(variable).filter(|it| !it.is_empty());
    if path.is_none() {
        eprintln!("skipped: {variable} is not set");
    }
    path.map(PathBuf::from)
}

/// How much a test does; ten times as much in long runs.
pub fn scaled(count: usize) -> usize {
    if std::env::var_os("DYNOMITE_TEST_LONG").is_some() {
        10 * count
    } else {
        count
    }
}

pub struct Memcached {
    child: Child,
    socket: PathBuf,
}

impl Memcached {
    pub fn start(socket: &Path) -> Option<Self> {
        let mut command = Command::new(named_by("DYNOMITE_MEMCACHED")?);
        // memcached ignores the user unless it is started by root.
        command
            .args(["-u", "root", "-t", "1", "-m", "256", "-s"])
            .arg(socket);
        Some(Self {
            child: command.spawn().unwrap(),
            socket: socket.to_owned(),
        })
    }

    pub fn client(&self) -> Client {
        eventually("memcached listens", || {
            UnixStream::connect(&self.socket).is_ok()
        });
        Client::new(UnixStream::connect(&self.socket).unwrap())
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub fn restart(&mut self) {
        self.kill();
        *self = Self::start(&self.socket).unwrap();
    }
}

impl Drop for Memcached {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The nodes are listed rack by rack, so the first nodes are the deciders.
pub struct Ring {
    pub nodes: Vec<Node>,
    pub stores: Vec<Memcached>,
    pub dir: Dir,
}

impl Ring {
    pub fn start(name: &str, racks: u32, tokens: u32, settings: &str) -> Option<Self> {
        Self::start_with(name, racks, tokens, settings, |_| {})
    }

    /// A ring of one token, with a relay before the store of its first decider.
    pub fn start_with_relay(name: &str, racks: u32) -> Option<(Self, StoreRelay)> {
        let mut relay = None;
        let ring = Self::start_with(name, racks, 1, "", |socket| {
            relay.get_or_insert_with(|| StoreRelay::before(socket));
        });
        ring.zip(relay)
    }

    /// `prepare` gets the socket of each store before its engine starts.
    fn start_with(
        name: &str,
        racks: u32,
        tokens: u32,
        settings: &str,
        mut prepare: impl FnMut(&Path),
    ) -> Option<Self> {
        let (dir, provider) = (socket_dir(name), Provider::start());
        let settings = format!(
            "  data_store: 1\n  dyn_seed_provider: florida_provider\n  gos_interval: 250\n{settings}"
        );
        let (mut nodes, mut stores) = (Vec::new(), Vec::new());
        for index in 0..racks * tokens {
            let (name, rack) = (format!("n{index}"), format!("r{}", index / tokens));
            let token = u32::MAX / tokens * (index % tokens + 1);
            let socket = dir.join(format!("{name}.sock"));
            stores.push(Memcached::start(&socket)?);
            prepare(&socket);
            nodes.push(Node::start(
                &dir,
                &name,
                &rack,
                token,
                &settings,
                Some(&provider),
            ));
        }
        provider.set(&nodes.iter().map(Node::seed).collect::<Vec<_>>().join("|"));
        let ring = Self { nodes, stores, dir };
        ring.await_service();
        Some(ring)
    }

    pub fn await_service(&self) {
        for index in 0..self.nodes.len() {
            self.await_peers(index, self.nodes.len() - 1);
            let mut client = self.client(index);
            eventually("the node serves", || {
                client.ask("stats").starts_with("STAT") && client.ask("get -") == "END\r\n"
            });
        }
    }

    /// Waits until a node counts so many serving peers.
    pub fn await_peers(&self, node: usize, count: usize) {
        eventually("the node knows which peers serve", || {
            let peers = self.nodes[node].get("/peers");
            peers.is_some_and(|it| it.matches("\"serving\": true").count() == count)
        });
    }

    pub fn client(&self, node: usize) -> Client {
        let stream = self.nodes[node].client().stream;
        stream.set_nodelay(true).unwrap();
        Client::new(stream)
    }

    /// Waits until every store gives this reply.
    pub fn await_stores(&self, request: &str, reply: &str) {
        for (index, store) in self.stores.iter().enumerate() {
            let mut store = store.client();
            eventually(
                &format!("store {index} answers {request} with {reply}"),
                || store.ask(request) == reply,
            );
        }
    }
}
