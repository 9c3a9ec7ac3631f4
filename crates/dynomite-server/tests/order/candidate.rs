//! The programs that `cargo xtask bench engine`, `stores` and `writes` compare. Each candidate has its own store.

use std::any::Any;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command};
use std::rc::Rc;

use dynomite_rig::{
    Addresses, Connection, Dir, Engine, NodeConfig, Reply, Ring, Shape, Store, TOKEN, eventually,
    free_port,
};
use rustix::process::Pid;

use crate::order::tls::Credentials;
use crate::order::uniform_load::Protocol;

#[derive(Clone)]
pub struct Candidate {
    pub name: &'static str,
    /// Where clients connect.
    pub address: SocketAddr,
    /// The processes between clients and stores.
    pub proxies: Vec<Pid>,
    /// The store at `address` comes first.
    pub stores: Vec<Pid>,
    pub protocol: Protocol,
    credentials: Option<Rc<Credentials>>,
    /// The processes and directories; they end with the candidate.
    _running: Rc<dyn Any>,
}

impl Candidate {
    /// A store without a proxy.
    pub fn bare(store: &Path) -> Self {
        let dir = Dir::fresh();
        let store = Store::start(store, &dir, "store");
        let address = SocketAddr::from(([127, 0, 0, 1], store.port));
        Self::ready("bare", address, Vec::new(), store.pid(), (store, dir))
    }

    /// A primary with two replicas. With credentials, the stores also keep append-only files.
    pub fn primary(program: &Path, credentials: Option<Rc<Credentials>>) -> Self {
        let ports = [(); 3].map(|()| free_port());
        let stores = ports.map(|port| {
            let dir = Dir::fresh();
            // Redis' default, because nothing slows the primary down for its slower replica.
            let mut settings = vec!["client-output-buffer-limit replica 256mb 64mb 60".to_owned()];
            if port != ports[0] {
                settings.push(format!("replicaof 127.0.0.1 {}", ports[0]));
            }
            if let Some(credentials) = &credentials {
                settings.push(credentials.store_settings(&dir, port) + "appendonly yes");
            }
            let settings = settings.join("\n") + "\n";
            (
                Store::start_with(program, &dir, "store", port, &settings),
                dir,
            )
        });
        let primary = Self {
            name: "primary",
            address: SocketAddr::from(([127, 0, 0, 1], ports[0])),
            proxies: Vec::new(),
            stores: stores.iter().map(|(store, _)| store.pid()).collect(),
            protocol: Protocol::RedisWithWait,
            credentials,
            _running: Rc::new(stores),
        };
        let mut caller = primary.caller();
        eventually("both replicas confirm a write", || {
            caller.ask_text("SET ready yes") == "+OK" && caller.ask_text("WAIT 2 100") == ":2"
        });
        primary
    }

    /// Our engine.
    pub fn ring(name: &'static str, engine: &str, store: &Path, shape: Shape) -> Self {
        Self::at_follower(
            name,
            &Rc::new(Ring::start(&Engine::new(engine), store, shape)),
        )
        .once_writable()
    }

    /// With several racks, clients connect to a follower, which is the slower case.
    pub fn at_follower(name: &'static str, ring: &Rc<Ring>) -> Self {
        let leader = ring.leader();
        Self::at_rack(
            name,
            ring,
            ring.racks_without(leader).pop().unwrap_or(leader),
        )
    }

    pub fn at_rack(name: &'static str, ring: &Rc<Ring>, rack: usize) -> Self {
        let racks = [vec![rack], ring.racks_without(rack)].concat();
        Self {
            name,
            address: ring.node(rack).clients,
            proxies: racks.iter().map(|it| ring.node(*it).pid()).collect(),
            stores: racks.iter().map(|it| ring.store_pid(*it)).collect(),
            protocol: Protocol::Redis,
            credentials: None,
            _running: Rc::<Ring>::clone(ring),
        }
    }

    pub fn with_credentials(self, credentials: Option<Rc<Credentials>>) -> Self {
        Self {
            credentials,
            ..self
        }
    }

    /// One node of Netflix's engine. `Ring` needs settings and reports that only our engine has.
    pub fn netflix(store: &Path, engine: &str) -> Self {
        let dir = Dir::fresh();
        let store = Store::start(store, &dir, "r0");
        let node = NodeConfig::new(&dir, "r0", "r0", "").start(Command::new(engine));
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
        let dir = Dir::fresh();
        let store = Store::start(store, &dir, "store");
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
        let address = Addresses::unused().clients;
        let store = start_memcached(program, &format!("--listen={address}"));
        Self::cache("bare", address, Vec::new(), vec![store], ())
    }

    pub fn nutcracker_with_memcached(store: &Path, program: &str, library: &str) -> Self {
        let dir = Dir::fresh();
        let store = memcached_in(store, &dir, "store");
        let (proxy, clients) = start_nutcracker(program, library, &dir, Protocol::Memcached);
        let pid = Pid::from_child(&proxy.0);
        Self::cache("nutcracker", clients, vec![pid], vec![store], (proxy, dir))
    }

    /// A ring at `DC_ONE`. `Ring` needs stores that speak Redis' protocol.
    pub fn memcached_ring(name: &'static str, store: &Path, engine: &str, racks: usize) -> Self {
        let ring = Ring::start(&Engine::new(engine), store, Shape::new(racks, &[TOKEN]));
        let ring = Self::at_rack(name, &Rc::new(ring), 0);
        Self {
            protocol: Protocol::Memcached,
            ..ring
        }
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
            stores: stores.iter().map(|it| Pid::from_child(&it.0)).collect(),
            protocol: Protocol::Memcached,
            credentials: None,
            _running: Rc::new((stores, running)),
        }
    }

    fn ready(
        name: &'static str,
        address: SocketAddr,
        proxies: Vec<Pid>,
        store: Pid,
        running: impl Any,
    ) -> Self {
        let candidate = Self {
            name,
            address,
            proxies,
            stores: vec![store],
            protocol: Protocol::Redis,
            credentials: None,
            _running: Rc::new(running),
        };
        candidate.once_writable()
    }

    fn once_writable(self) -> Self {
        eventually(&format!("{} accepts a write", self.name), || {
            Connection::to(self.address)
                .and_then(|mut client| client.pipeline(&[&["SET", "ready", "yes"]]))
                .is_ok_and(|replies| replies == [Reply::of("OK")])
        });
        self
    }

    /// A client with TLS and a password, if the candidate requires them.
    pub fn caller(&self) -> Connection {
        match &self.credentials {
            Some(credentials) => credentials.log_in(self.address),
            None => Connection::to(self.address).unwrap(),
        }
    }

    pub fn client(&self) -> Connection {
        Connection::to(self.address).unwrap()
    }
}

/// Starts nutcracker before `store.sock` in `dir`, and returns it with its address.
fn start_nutcracker(
    program: &str,
    library: &str,
    dir: &Path,
    protocol: Protocol,
) -> (KilledOnDrop, SocketAddr) {
    let Addresses {
        clients,
        admin: statistics,
        ..
    } = Addresses::unused();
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
