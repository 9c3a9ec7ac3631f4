//! A ring of some racks with some nodes each. It has hash tags, and one order if it has several racks.

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dynomite_protocol::acl::password_hash;
use dynomite_protocol::order::{FEED_HEADER, ORDER_HEADER, OrderFacts, OrderRole, OrderWish};

use crate::client::Client;
use crate::connection::Connection;
use crate::digest;
use crate::rig::{Dir, Node, PATIENCE, Provider, eventually, socket_dir};
use crate::server::{Server, is_kvrocks, programs};

/// Two rings at once starve a small machine, and a starved leader is replaced.
static ONE_RING: Mutex<()> = Mutex::new(());

/// Racks, and nodes in each: an only replica, and a leader with followers.
pub const BOTH_KINDS: [(usize, usize); 2] = [(1, 2), (3, 1)];

struct Member {
    node: Node,
    store: Server,
    provider: Provider,
}

/// Nodes are named by their index, rack after rack.
pub struct Grid {
    members: Vec<Member>,
    per_rack: usize,
    dir: Dir,
    _turn: MutexGuard<'static, ()>,
}

impl Grid {
    /// Rings of these shapes with the first store, one after the other.
    pub fn each(shapes: &[(usize, usize)]) -> impl Iterator<Item = Self> {
        let program = programs().into_iter().next();
        let start = move |shape: &(usize, usize)| Some(Self::start(program.as_ref()?, *shape));
        shapes.iter().filter_map(start)
    }

    pub fn start(program: &Path, (racks, per_rack): (usize, usize)) -> Self {
        let turn = ONE_RING.lock().unwrap_or_else(PoisonError::into_inner);
        println!("{racks} racks of {per_rack} with {}", program.display());
        let dir = socket_dir("clients");
        let level = if racks > 2 { "safe_quorum" } else { "one" };
        let data_store = if is_kvrocks(program) { 2 } else { 0 };
        let extra = format!(
            "  dyn_seed_provider: florida_provider\n  gos_interval: 250\n  hash_tag: \"{{}}\"\n  \
             read_consistency: dc_{level}\n  write_consistency: dc_{level}\n  allow_flush: true\n  \
             data_store: {data_store}\n"
        );
        let start = |index: usize| {
            let (name, rack) = (format!("n{index}"), format!("r{}", index / per_rack));
            let token = u32::MAX as usize / per_rack * (index % per_rack) + 1000;
            let token = u32::try_from(token).unwrap();
            let provider = Provider::start();
            let store = Server::start(program, &dir, &name, port_for(program));
            let node = Node::start(&dir, &name, &rack, token, &extra, Some(&provider));
            Member {
                node,
                store,
                provider,
            }
        };
        let members: Vec<Member> = (0..racks * per_rack).map(start).collect();
        let timeout = format!("/set_timeout/{}", PATIENCE.as_millis() / 8);
        for member in &members {
            eventually("the admin port answers", || {
                member.node.get(&timeout).is_some()
            });
        }
        let seeds: Vec<String> = members.iter().map(|it| it.node.seed()).collect();
        for member in &members {
            let mut headers = vec![format!("{FEED_HEADER}: 127.0.0.1:{}", free_port())];
            if racks > 1 {
                headers.push(format!("{ORDER_HEADER}: {}", OrderWish::default()));
            }
            member.provider.set_with_headers(&headers, &seeds.join("|"));
        }
        let grid = Self {
            members,
            per_rack,
            dir,
            _turn: turn,
        };
        for index in grid.all() {
            eventually("the node has its store, its peers and its leader", || {
                let (info, facts) = (grid.node(index).info(), grid.facts(index));
                let peers = info["peers"].as_array().into_iter().flatten();
                info["topology_known"] == true
                    && info["store_connected"] == true
                    && peers
                        .filter(|peer| peer["serving"] == true && peer["connected"] == true)
                        .count()
                        == seeds.len() - 1
                    && (racks == 1 || facts.majority && facts.admitted)
            });
        }
        grid
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.members.len()
    }

    pub fn node(&self, index: usize) -> &Node {
        &self.members[index % self.members.len()].node
    }

    /// A client of a node; the index wraps around.
    pub fn client(&self, index: usize) -> Client {
        Client::to(self.node(index).clients)
    }

    /// A connection to a node's store that bypasses the engine.
    pub fn store(&self, index: usize) -> Connection {
        self.members[index].store.client()
    }

    /// Replaces a node's store by an empty one. The engines keep running.
    pub fn restart_store(&mut self, program: &Path, index: usize) {
        let Member {
            node,
            store,
            provider,
        } = self.members.remove(index);
        drop(store);
        let store = Server::start(program, &self.dir, &format!("n{index}"), port_for(program));
        self.members.insert(
            index,
            Member {
                node,
                store,
                provider,
            },
        );
    }

    /// A store that belongs to no ring, and a client of it.
    pub fn bare_store(&self, program: &Path, name: &str) -> (Server, Client) {
        let port = free_port();
        let server = Server::start(program, &self.dir, name, port);
        (server, Client::to(([127, 0, 0, 1], port).into()))
    }

    /// Gives all nodes these users, and waits until they are in force.
    pub fn set_users(&self, users: &str) {
        let id = password_hash(users.as_bytes());
        let text = serde_json::json!({"id": id, "users": users}).to_string();
        let draft = self.dir.join("draft.json");
        std::fs::write(&draft, text).unwrap();
        std::fs::rename(draft, self.dir.join("access.json")).unwrap();
        eventually("all nodes have the users", || {
            self.all()
                .all(|it| self.node(it).info()["access"]["id"] == id)
        });
    }

    pub fn log(&self, index: usize) -> String {
        std::fs::read_to_string(self.dir.join(format!("n{index}.log"))).unwrap_or_default()
    }

    fn facts(&self, index: usize) -> OrderFacts {
        serde_json::from_value(self.node(index).info()["order"].take()).unwrap_or_default()
    }

    /// The leader of a ring with one token.
    pub fn leader(&self) -> usize {
        let mut found = None;
        eventually("a node leads", || {
            found = self
                .all()
                .find(|it| self.facts(*it).role == OrderRole::Leader);
            found.is_some()
        });
        found.unwrap()
    }

    /// A hash tag, in braces, for each node of a rack.
    pub fn tags(&self) -> Vec<String> {
        let mut client = self.client(0);
        let mut tag_of = |node: usize| {
            let mut tags = (0..200).map(|number| format!("{{t{number}}}"));
            let found = tags.find(|tag| {
                client.expect(&format!("SET {tag} 1"), "+OK");
                let is_there =
                    self.per_rack == 1 || self.store(node).ask(&["GET", tag]).text() == "1";
                client.expect(&format!("DEL {tag}"), ":1");
                is_there
            });
            found.unwrap()
        };
        (0..self.per_rack).map(&mut tag_of).collect()
    }

    /// Waits until the replicas of each token have the same data.
    pub fn wait_until_equal(&self) {
        let digest = |index| digest::of_store(&mut self.store(index));
        eventually("all replicas have the same digest", || {
            self.all()
                .all(|index| digest(index) == digest(index % self.per_rack))
        });
    }
}

impl Drop for Grid {
    fn drop(&mut self) {
        for index in self.all().filter(|_| std::thread::panicking()) {
            println!("--- node {index}\n{}", self.log(index));
        }
    }
}

/// Kvrocks cannot do without a port.
pub fn port_for(program: &Path) -> u16 {
    if is_kvrocks(program) { free_port() } else { 0 }
}

/// A free port below the range of outgoing connections, which could take it before its server does.
fn free_port() -> u16 {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    loop {
        let next = std::process::id() % 50 * 100 + GIVEN.fetch_add(1, Ordering::Relaxed);
        let port = u16::try_from(25_000 + next % 5000).unwrap();
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}
