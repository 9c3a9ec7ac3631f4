//! The programs that `cargo xtask bench engine` compares. Each candidate has its own store.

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
        let [clients, _, statistics] = ports();
        let settings = format!(
            "pool:\n  listen: {clients}\n  redis: true\n  servers:\n  - {}:1 store\n",
            store.socket.display()
        );
        fs::write(dir.join("pool.yml"), settings).unwrap();
        let child = Command::new(program)
            .current_dir(&*dir)
            .env("LD_PRELOAD", library)
            .args(["-c", "pool.yml", "-o", "pool.log", "-p", "pool.pid"])
            .args(["-a", &statistics.ip().to_string()])
            .args(["-s", &statistics.port().to_string()])
            .spawn();
        let proxy = KilledOnDrop(child.unwrap());
        let pid = Pid::from_child(&proxy.0);
        Self::ready(
            "nutcracker",
            clients,
            vec![pid],
            store.pid(),
            (proxy, store, dir),
        )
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

struct KilledOnDrop(Child);

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
