//! Starts the *candidates*: the setups that a benchmark compares, such as a plain Redis server or a
//! ring. Each candidate has its own stores.

use std::any::Any;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use dynomite_rig::stores::is_memcached;
use dynomite_rig::{
    Addresses, Connection, Dir, Engine, NodeConfig, Ring, Shape, Store, eventually, free_port,
};
use rustix::process::Pid;
use workshop::process::BackgroundProcess;

use crate::applied::Replicas;
use crate::credentials::Credentials;
use crate::machine::{received_bytes, seconds};
use crate::programs::Nutcracker;
use crate::uniform_load::Protocol;

pub const BARE: &str = "bare store";
pub const NUTCRACKER: &str = "nutcracker";
pub const NETFLIX: &str = "Netflix's engine";
pub const ONE_NODE: &str = "one node";
pub const THREE_RACKS: &str = "three racks";
pub const PRIMARY: &str = "primary";
pub const WAITING_PRIMARY: &str = "primary with WAIT";

/// The key that is written after a load, to detect when all replicas have applied the load. See
/// [`Replicas::marker`].
const MARKER: &str = "applied";

/// The one-way network latency between distant racks.
pub const RACK_LATENCY: Duration = Duration::from_millis(1);

#[derive(Clone)]
pub struct Candidate {
    pub name: &'static str,
    /// Where clients connect.
    pub address: SocketAddr,
    /// The addresses of further nodes that accept clients. A `UniformLoad` spreads its connections
    /// over these addresses and `address`.
    pub further_addresses: Vec<SocketAddr>,
    /// The peer ports. Bytes received on them count as traffic between racks.
    peer_addresses: Vec<SocketAddr>,
    pub protocol: Protocol,
    /// The processes between clients and stores. The process that listens at `address` comes first.
    pub proxies: Vec<Pid>,
    pub stores: Vec<Pid>,
    /// The CA and the password that clients need, if this setup requires TLS and a password.
    pub credentials: Option<Rc<Credentials>>,
    /// The database numbers that the connections of a `UniformLoad` select, round robin.
    pub databases: &'static [u8],
    /// Opens connections to all replicated stores, so that a benchmark can wait until they have
    /// applied its writes.
    pub replicas: Rc<dyn Fn() -> Vec<Replicas>>,
    /// Owns the setup's processes and directories. Dropping it kills the processes and removes the
    /// directories.
    _running: Rc<dyn Any>,
}

/// The results of one load, as the client has measured them.
pub struct Served {
    pub requests: u32,
    pub rate: f64,
    /// The CPU time of the client itself, in seconds.
    pub client: f64,
}

/// The cost of one load. The times are microseconds of CPU time per request.
pub struct Cost {
    /// Thousand requests per second.
    pub rate: f64,
    pub proxies: f64,
    pub stores: f64,
    pub client: f64,
    /// The CPU time of the busiest process. That process limits the rate if each process has its
    /// own CPU.
    pub busiest: f64,
    /// Bytes between racks for each request.
    pub bytes: f64,
}

impl Cost {
    pub fn of_servers(&self) -> f64 {
        self.proxies + self.stores
    }

    /// The CPU time of the processes that clients talk to: the proxies, or the store if there is no
    /// proxy.
    pub fn of_front(&self) -> f64 {
        if self.proxies > 0.0 {
            self.proxies
        } else {
            self.stores
        }
    }
}

impl Candidate {
    pub fn bare(program: &Path) -> Self {
        Self::bare_with(program, Dir::fresh(), "")
    }

    pub fn bare_with(program: &Path, dir: Dir, settings: &str) -> Self {
        let store = Store::start_with(program, &dir, "store", free_port(), settings);
        Self::single(BARE, store.address(), None, program, store, dir)
    }

    /// Starts a Redis primary with two replicas, whose clients do not wait for the replicas. With
    /// credentials, the stores also keep append-only files.
    pub fn primary(
        program: &Path,
        credentials: Option<&Rc<Credentials>>,
        further_settings: &str,
    ) -> Self {
        let ports = [(); 3].map(|()| free_port());
        let stores = ports.map(|port| {
            let dir = Dir::fresh();
            // Use Redis' default limit, because nothing throttles the primary when a replica falls
            // behind.
            let mut settings = vec!["client-output-buffer-limit replica 256mb 64mb 60".to_owned()];
            settings
                .extend((port != ports[0]).then(|| format!("replicaof 127.0.0.1 {}", ports[0])));
            settings
                .extend(credentials.map(|it| it.requiring_store(&dir, port) + "appendonly yes"));
            settings.push(further_settings.to_owned());
            (
                Store::start_with(program, &dir, "store", port, &settings.join("\n")),
                dir,
            )
        });
        let (addresses, login) = (
            stores.each_ref().map(|it| it.0.address()),
            credentials.cloned(),
        );
        let replicas = move || {
            vec![Replicas {
                marker: MARKER.to_owned(),
                stores: addresses.map(|it| connect(it, login.as_deref())).into(),
            }]
        };
        let primary = Self {
            name: PRIMARY,
            address: addresses[0],
            further_addresses: Vec::new(),
            peer_addresses: Vec::new(),
            protocol: Protocol::Redis,
            proxies: Vec::new(),
            stores: stores.iter().map(|(store, _)| store.pid()).collect(),
            credentials: credentials.cloned(),
            databases: &[0],
            replicas: Rc::new(replicas),
            _running: Rc::new(stores),
        };
        let mut client = primary.client();
        eventually("both replicas confirm a write", || {
            client.ask_text("SET ready yes; WAIT 2 100") == "+OK; :2"
        });
        primary
    }

    pub fn ring(name: &'static str, engine: &Engine, store: &Path, shape: Shape) -> Self {
        let ring = Rc::new(Ring::start(engine, store, shape));
        // Connect to a follower, except with memcached, whose rings have no leaders.
        let candidate = if is_memcached(store) {
            Self::at_rack(name, &ring, 0)
        } else {
            Self::at_follower(name, &ring)
        };
        candidate.once_writable(store)
    }

    /// A setup whose clients connect to a follower of the ring, which is the slower case. A ring of
    /// one rack has no follower, so they connect to its only node.
    pub fn at_follower(name: &'static str, ring: &Rc<Ring>) -> Self {
        let leader = ring.leader();
        Self::at_rack(
            name,
            ring,
            ring.racks_without(leader).pop().unwrap_or(leader),
        )
    }

    pub fn at_rack(name: &'static str, ring: &Rc<Ring>, rack: usize) -> Self {
        Self::of_nodes(name, ring, &[vec![rack], ring.racks_without(rack)].concat())
    }

    /// A setup whose clients are spread over all nodes of the ring, as a Service spreads them.
    pub fn at_all_nodes(name: &'static str, ring: &Rc<Ring>) -> Self {
        let nodes = ring.nodes();
        Self {
            further_addresses: nodes[1..].iter().map(|it| ring.node(*it).clients).collect(),
            ..Self::of_nodes(name, ring, &nodes)
        }
    }

    /// Like [`Self::at_all_nodes`], for a ring with one node in each rack. Also counts the traffic
    /// between racks.
    pub fn at_all_racks(name: &'static str, ring: &Rc<Ring>) -> Self {
        Self {
            peer_addresses: ring.nodes().iter().map(|it| ring.node(*it).peers).collect(),
            ..Self::at_all_nodes(name, ring)
        }
    }

    /// A setup of these nodes of a ring. Clients connect to the first node.
    fn of_nodes(name: &'static str, ring: &Rc<Ring>, nodes: &[usize]) -> Self {
        let shared = Rc::clone(ring);
        let replicas = move || {
            let of_token = |nodes: Vec<usize>| Replicas {
                marker: shared.key_of(nodes[0], MARKER),
                stores: nodes.iter().map(|it| shared.store(*it)).collect(),
            };
            shared.replicas().map(of_token).collect()
        };
        Self {
            name,
            address: ring.node(nodes[0]).clients,
            further_addresses: Vec::new(),
            peer_addresses: Vec::new(),
            protocol: Protocol::Redis,
            proxies: nodes.iter().map(|it| ring.node(*it).pid()).collect(),
            stores: nodes.iter().map(|it| ring.store_pid(*it)).collect(),
            credentials: None,
            databases: &[0],
            replicas: Rc::new(replicas),
            _running: Rc::<Ring>::clone(ring),
        }
    }

    /// Starts one node with Netflix's engine. It cannot use `Ring`, which needs settings and
    /// reports that only our engine has.
    pub fn netflix(engine: &Path, program: &Path) -> Self {
        let dir = Dir::fresh();
        let store = Store::start(program, &dir, "r0");
        let node = NodeConfig::new(&dir, "r0", "r0", "").start(Command::new(engine));
        Self::single(
            NETFLIX,
            node.clients,
            Some(node.pid()),
            program,
            store,
            (node, dir),
        )
    }

    /// Starts nutcracker (twemproxy) with its default settings, in front of one store.
    pub fn nutcracker(nutcracker: &Nutcracker, program: &Path) -> Self {
        let (dir, Addresses { clients, admin, .. }) = (Dir::fresh(), Addresses::unused());
        let store = Store::start(program, &dir, "store");
        let settings = format!(
            "pool:\n  listen: {clients}\n  redis: {}\n  servers:\n  - {}:1 store\n",
            !is_memcached(program),
            store.socket.display()
        );
        fs::write(dir.join("pool.yml"), settings).unwrap();
        let mut command = Command::new(&nutcracker.program);
        command
            .current_dir(&*dir)
            .env("LD_PRELOAD", &nutcracker.libyaml)
            .args(["-c", "pool.yml", "-o", "pool.log", "-p", "pool.pid"])
            .args([
                "-a",
                &admin.ip().to_string(),
                "-s",
                &admin.port().to_string(),
            ]);
        let proxy = BackgroundProcess::start(&mut command, &dir.join("output")).unwrap();
        let pid = Some(proxy.pid());
        Self::single(NUTCRACKER, clients, pid, program, store, (proxy, dir))
    }

    fn single(
        name: &'static str,
        address: SocketAddr,
        proxy: Option<Pid>,
        program: &Path,
        store: Store,
        running: impl Any,
    ) -> Self {
        let candidate = Self {
            name,
            address,
            further_addresses: Vec::new(),
            peer_addresses: Vec::new(),
            protocol: Protocol::Redis,
            proxies: proxy.into_iter().collect(),
            stores: vec![store.pid()],
            credentials: None,
            databases: &[0],
            replicas: Rc::new(Vec::new),
            _running: Rc::new((store, running)),
        };
        candidate.once_writable(program)
    }

    fn once_writable(mut self, store: &Path) -> Self {
        if is_memcached(store) {
            self.protocol = Protocol::Memcached;
        }
        eventually(
            &format!("the candidate {} accepts a write", self.name),
            || self.protocol.accepts_write(self.address),
        );
        self
    }

    pub fn client(&self) -> Connection {
        connect(self.address, self.credentials.as_deref())
    }

    /// An endless iterator of new connections, round robin over the addresses.
    pub fn clients(&self) -> impl Iterator<Item = Connection> {
        let addresses = std::iter::once(&self.address).chain(&self.further_addresses);
        addresses
            .cycle()
            .map(|it| connect(*it, self.credentials.as_deref()))
    }

    /// The same setup, with clients that log in with these credentials.
    pub fn requiring(self, credentials: Option<&Rc<Credentials>>) -> Self {
        Self {
            credentials: credentials.cloned(),
            ..self
        }
    }

    /// The same primary, with clients that send `WAIT 1` after each pipeline of writes.
    pub fn with_wait(&self) -> Self {
        Self {
            name: WAITING_PRIMARY,
            protocol: Protocol::RedisWithWait,
            ..self.clone()
        }
    }

    /// The same servers under another name, with clients in these databases.
    pub fn in_databases(&self, name: &'static str, databases: &'static [u8]) -> Self {
        Self {
            name,
            databases,
            ..self.clone()
        }
    }

    /// The CPU seconds that the proxies and the stores have used so far.
    pub fn seconds(&self) -> [f64; 2] {
        [seconds(&self.proxies), seconds(&self.stores)]
    }

    pub fn cost_of(&self, load: impl FnOnce() -> Served) -> Cost {
        let processes = [&self.proxies[..], &self.stores].concat();
        let times = || {
            processes
                .iter()
                .map(|it| seconds(&[*it]))
                .collect::<Vec<_>>()
        };
        let bytes_before = received_bytes(&self.peer_addresses);
        let (before, served, after) = (times(), load(), times());
        let each = |seconds: f64| seconds * 1e6 / f64::from(served.requests);
        let used: Vec<f64> = after.iter().zip(before).map(|(a, b)| each(a - b)).collect();
        let (proxies, stores) = used.split_at(self.proxies.len());
        Cost {
            rate: served.rate / 1e3,
            proxies: proxies.iter().sum(),
            stores: stores.iter().sum(),
            busiest: used.iter().copied().fold(0.0, f64::max),
            bytes: (received_bytes(&self.peer_addresses) - bytes_before)
                / f64::from(served.requests),
            client: each(served.client),
        }
    }
}

fn connect(address: SocketAddr, credentials: Option<&Credentials>) -> Connection {
    match credentials {
        Some(credentials) => credentials.log_in(address),
        None => Connection::to(address).unwrap(),
    }
}

/// Rotates the setups under test, so that each round begins with a different one. Background work
/// from one load can slow down the next load, and that must not always hit the same setup.
pub fn rotated<T>(mut candidates: Vec<T>, round: u32) -> Vec<T> {
    let first = round as usize % candidates.len();
    candidates.rotate_left(first);
    candidates
}
