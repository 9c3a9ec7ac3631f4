//! The programs that `cargo xtask bench engine` and `bench stores` compare. Each candidate has its own store.

use std::any::Any;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command};

use rustix::process::Pid;

use crate::connection::{Connection, Reply};
use crate::rig::{Node, Provider, eventually, ports, socket_dir};
use crate::ring::{Ring, Shape, TOKEN, free_port};
use crate::server::Server;
use crate::uniform_load::Protocol;

pub struct Candidate {
    pub name: &'static str,
    /// Where clients connect.
    pub address: SocketAddr,
    /// The processes between clients and stores.
    pub proxies: Vec<Pid>,
    /// The store of the node at `address`.
    pub store: Pid,
    /// The processes and directories; they end with the candidate.
    _running: Box<dyn Any>,
}

impl Candidate {
    /// A store without a proxy.
    pub fn bare(store: &Path) -> Self {
        let dir = socket_dir("bare");
        let store = Server::start(store, &dir, "store", free_port());
        let address = SocketAddr::from(([127, 0, 0, 1], store.port));
        Self::ready("bare", address, Vec::new(), store.pid(), (store, dir))
    }

    /// Our engine. With several racks, clients connect to a follower, which is the slower case.
    pub fn ring(name: &'static str, store: &Path, shape: Shape) -> Self {
        let ring = Ring::start_with(store, shape);
        let leader = ring.leader();
        let rack = ring.racks_without(leader).pop().unwrap_or(leader);
        let engines = ring.racks().into_iter().map(|it| ring.node(it).pid());
        Self::ready(
            name,
            ring.node(rack).clients,
            engines.collect(),
            ring.store_pid(rack),
            ring,
        )
    }

    /// One node of Netflix's engine. `Ring` needs settings and reports that only our engine has.
    pub fn netflix(store: &Path, engine: &str) -> Self {
        let dir = socket_dir("netflix");
        let store = Server::start(store, &dir, "r0", free_port());
        let node = Node::start_program(engine, &dir, "r0", TOKEN, "", &Provider::start());
        Self::ready(
            "netflix",
            node.clients,
            vec![node.pid()],
            store.pid(),
            (node, store, dir),
        )
    }

    /// twemproxy with its default settings. `library` is its libyaml, which this machine may lack.
    pub fn nutcracker(store: &Path, program: &str, library: &str) -> Self {
        let dir = socket_dir("nutcracker");
        let store = Server::start(store, &dir, "store", free_port());
        let (proxy, clients) = start_nutcracker(program, library, &dir, Protocol::Redis);
        let pid = Pid::from_child(&proxy.0);
        Self::ready(
            "nutcracker",
            clients,
            vec![pid],
            store.pid(),
            (proxy, store, dir),
        )
    }

    pub fn bare_memcached(program: &Path) -> Self {
        let [address, ..] = ports();
        let store = start_memcached(program, &format!("--listen={address}"));
        Self::cache("bare", address, Vec::new(), vec![store], ())
    }

    pub fn nutcracker_with_memcached(store: &Path, program: &str, library: &str) -> Self {
        let dir = socket_dir("nutcracker");
        let store = memcached_in(store, &dir, "store");
        let (proxy, clients) = start_nutcracker(program, library, &dir, Protocol::Memcached);
        let pid = Pid::from_child(&proxy.0);
        Self::cache("nutcracker", clients, vec![pid], vec![store], (proxy, dir))
    }

    /// A ring at `DC_ONE`. `Ring` needs stores that speak Redis' protocol.
    pub fn memcached_ring(name: &'static str, store: &Path, engine: &str, racks: usize) -> Self {
        const SETTINGS: &str =
            "  data_store: 1\n  dyn_seed_provider: florida_provider\n  gos_interval: 250\n";
        let (dir, provider) = (socket_dir(&format!("cache{racks}")), Provider::start());
        let start = |rack: String| {
            (
                memcached_in(store, &dir, &rack),
                Node::start_program(engine, &dir, &rack, TOKEN, SETTINGS, &provider),
            )
        };
        let (stores, nodes): (_, Vec<_>) = (0..racks).map(|it| start(format!("r{it}"))).unzip();
        let seeds: Vec<_> = nodes.iter().map(Node::seed).collect();
        provider.set_with_headers(&[], &seeds.join("|"));
        for node in &nodes {
            eventually("the node has its peers", || {
                node.get("/info").is_some() && node.info()["peers_connected"] == racks - 1
            });
        }
        let engines = nodes.iter().map(Node::pid).collect();
        Self::cache(
            name,
            nodes[0].clients,
            engines,
            stores,
            (nodes, provider, dir),
        )
    }

    fn cache(
        name: &'static str,
        address: SocketAddr,
        proxies: Vec<Pid>,
        stores: Vec<KilledOnDrop>,
        running: impl Any,
    ) -> Self {
        eventually(&format!("the candidate {name} accepts a write"), || {
            Protocol::Memcached.accepts_write(address)
        });
        Self {
            name,
            address,
            proxies,
            store: Pid::from_child(&stores[0].0),
            _running: Box::new((stores, running)),
        }
    }

    fn ready(
        name: &'static str,
        address: SocketAddr,
        proxies: Vec<Pid>,
        store: Pid,
        running: impl Any,
    ) -> Self {
        eventually(&format!("the candidate {name} accepts a write"), || {
            Connection::to_node(address)
                .and_then(|mut client| client.pipeline(&[&["SET", "ready", "yes"]]))
                .is_ok_and(|replies| replies == [Reply::of("OK")])
        });
        Self {
            name,
            address,
            proxies,
            store,
            _running: Box::new(running),
        }
    }

    pub fn client(&self) -> Connection {
        Connection::to_node(self.address).unwrap()
    }
}

/// Starts nutcracker before `store.sock` in `dir`, and returns it with its address.
fn start_nutcracker(
    program: &str,
    library: &str,
    dir: &Path,
    protocol: Protocol,
) -> (KilledOnDrop, SocketAddr) {
    let [clients, _, statistics] = ports();
    let settings = format!(
        "pool:\n  listen: {clients}\n  redis: {}\n  servers:\n  - {}:1 store\n",
        protocol == Protocol::Redis,
        dir.join("store.sock").display()
    );
    fs::write(dir.join("pool.yml"), settings).unwrap();
    let child = Command::new(program)
        .current_dir(dir)
        .env("LD_PRELOAD", library)
        .args(["-c", "pool.yml", "-o", "pool.log", "-p", "pool.pid"])
        .args(["-a", &statistics.ip().to_string()])
        .args(["-s", &statistics.port().to_string()])
        .spawn();
    (KilledOnDrop(child.unwrap()), clients)
}

fn start_memcached(program: &Path, listen: &str) -> KilledOnDrop {
    let options = [listen, "--threads=1", "--user=root"];
    KilledOnDrop(Command::new(program).args(options).spawn().unwrap())
}

fn memcached_in(program: &Path, dir: &Path, name: &str) -> KilledOnDrop {
    let socket = dir.join(format!("{name}.sock"));
    let store = start_memcached(program, &format!("--unix-socket={}", socket.display()));
    eventually("the store listens", || socket.exists());
    store
}

struct KilledOnDrop(Child);

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
