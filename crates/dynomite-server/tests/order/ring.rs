//! A ring of one token with a node in each rack, and the faults that tests inject.

use std::cell::{Cell, RefCell};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dynomite_protocol::access::{ACCESS_FILE, AccessFile};
use dynomite_protocol::home::HomeWish;
use dynomite_protocol::order::{
    BacklogSize, FEED_HEADER, ORDER_HEADER, OrderFacts, OrderRole, OrderWish,
};
use dynomite_protocol::seeds::QUORUM_RACKS_HEADER;
use rustix::process::{Pid, Signal};

use crate::clock;
use crate::connection::{Connection, Reply};
use crate::relay::Relay;
use crate::rig::{Dir, Node, PATIENCE, Provider, eventually, socket_dir};
use crate::server::{Server, is_kvrocks, programs};
use crate::store_relay::StoreRelay;
use crate::usage;

pub const TOKEN: u32 = 1_383_429_731;
const OWN_ENGINE: &str = env!("CARGO_BIN_EXE_dynomite");

/// Two rings at once starve a small machine, and a starved leader is replaced.
pub static ONE_RING: Mutex<()> = Mutex::new(());

/// The rings of one test share its turn.
fn take_turn() -> Rc<MutexGuard<'static, ()>> {
    thread_local!(static HELD: RefCell<Weak<MutexGuard<'static, ()>>> = RefCell::default());
    HELD.with_borrow(Weak::upgrade).unwrap_or_else(|| {
        let turn = Rc::new(ONE_RING.lock().unwrap_or_else(PoisonError::into_inner));
        HELD.set(Rc::downgrade(&turn));
        turn
    })
}

/// The kind of ring that a test wants.
#[derive(Clone, Copy)]
pub struct Shape {
    datacenter: &'static str,
    home: Option<HomeWish>,
    local_writes: Option<u64>,
    racks: usize,
    level: &'static str,
    ordered: bool,
    /// The delay of the relays between the racks, if there are relays.
    relayed: Option<Duration>,
    engine: &'static str,
    /// Seconds by which each rack's clock is ahead of the rack before it.
    skew: usize,
    /// Whether the stores keep append-only files, and the engines their logs.
    has_volumes: bool,
    has_store_relays: bool,
    seeds_interval: Duration,
}

impl Shape {
    pub const TWO_AT_ONE: Self = Self {
        datacenter: "dc1",
        home: None,
        local_writes: None,
        racks: 2,
        level: "dc_one",
        ordered: true,
        relayed: None,
        engine: OWN_ENGINE,
        skew: 0,
        has_volumes: false,
        has_store_relays: false,
        seeds_interval: Duration::from_millis(250),
    };
    pub const THREE_AT_QUORUM: Self = Self {
        racks: 3,
        level: "dc_quorum",
        ..Self::TWO_AT_ONE
    };

    pub const THREE_AT_ONE: Self = Self {
        racks: 3,
        ..Self::TWO_AT_ONE
    };

    pub const ONE_NODE: Self = Self {
        racks: 1,
        ..Self::TWO_AT_ONE
    };

    pub fn classical(self) -> Self {
        Self {
            ordered: false,
            ..self
        }
    }

    /// Nodes reach each other through relays, so that the test can cut racks apart.
    pub fn relayed(self) -> Self {
        self.delayed(Duration::ZERO)
    }

    /// Each message between racks takes this long.
    pub fn delayed(self, delay: Duration) -> Self {
        Self {
            relayed: Some(delay),
            ..self
        }
    }

    /// Engines reach their stores through relays, so that the test can spoil an answer.
    pub fn with_store_relays(self) -> Self {
        Self {
            has_store_relays: true,
            ..self
        }
    }

    pub fn on_volumes(self) -> Self {
        Self {
            has_volumes: true,
            ..self
        }
    }

    /// A ring in another datacenter than the home starts on standby.
    pub fn with_home(self, datacenter: &str) -> Self {
        Self {
            home: HomeWish::new(datacenter, 1, false),
            ..self
        }
    }

    pub fn writing_locally(self, limit: Option<u64>) -> Self {
        Self {
            local_writes: limit,
            ..self
        }
    }

    /// The engines ask for their seeds as seldom as in pods, so the ring starts more slowly.
    pub fn polling_as_in_pods(self) -> Self {
        Self {
            seeds_interval: Duration::from_secs(1),
            ..self
        }
    }

    pub fn skewed(self, seconds: usize) -> Self {
        Self {
            skew: seconds,
            ..self
        }
    }

    pub fn with_engine(self, engine: &'static str) -> Self {
        Self { engine, ..self }
    }
}

struct Member {
    node: Node,
    store: Server,
    store_relay: Option<StoreRelay>,
    provider: Provider,
    feed_port: u16,
    killed: Cell<bool>,
}

impl Member {
    fn start(
        engine: &str,
        program: &Path,
        dir: &Path,
        shape: Shape,
        rack: usize,
        state: &str,
    ) -> Self {
        let name = name_of(rack);
        let (datacenter, interval) = (shape.datacenter, shape.seeds_interval.as_millis());
        let mut extra = format!(
            "  datacenter: {datacenter}\n  dyn_seed_provider: florida_provider\n  \
             gos_interval: {interval}\n  start_state: {state}\n"
        );
        // Earlier engines refuse this key.
        if engine == OWN_ENGINE {
            extra += "  allow_flush: true\n";
        }
        if is_kvrocks(program) {
            extra += "  data_store: 2\n";
        }
        let provider = Provider::start();
        let (volume, feed_port) = (dir.join(&name), free_port());
        let files = format!("dir {}\nappendonly yes\n", volume.display());
        let settings = match (volume.is_dir(), state) {
            (false, _) => String::new(),
            _ if is_kvrocks(program) => format!("dir {}\n", volume.display()),
            (true, "normal") => files,
            (true, _) => format!("{files}replicaof 127.0.0.1 {feed_port}\n"),
        };
        let store = Server::start_with(program, dir, &name, free_port(), &settings);
        eventually("the store has loaded its files", || {
            store.client().info("loading") == "0"
        });
        let store_relay = shape
            .has_store_relays
            .then(|| StoreRelay::before(&store.socket));
        let node = Node::start_program(engine, dir, &name, TOKEN, &extra, &provider);
        let timeout = format!("/set_timeout/{}", PATIENCE.as_millis() / 2);
        eventually("the admin port answers", || node.get(&timeout).is_some());
        Self {
            node,
            store,
            store_relay,
            provider,
            feed_port,
            killed: Cell::new(false),
        }
    }
}

/// Racks are named by their index.
pub struct Ring {
    members: Vec<Member>,
    /// From a rack, to a rack.
    relays: Vec<(usize, usize, Relay)>,
    dir: Dir,
    shape: Shape,
    /// The seeds of another datacenter, for a ring without a home.
    remote_seeds: Vec<String>,
    _turn: Rc<MutexGuard<'static, ()>>,
}

impl Ring {
    /// Starts a ring with the first store; `None` on a machine without stores.
    pub fn start(shape: Shape) -> Option<Self> {
        Some(Self::start_with(programs().first()?, shape))
    }

    /// Starts a ring in another datacenter.
    pub fn neighbour(&self, datacenter: &'static str, program: &Path, shape: Shape) -> Self {
        assert_ne!(datacenter, self.shape.datacenter);
        Self::start_with(
            program,
            Shape {
                datacenter,
                ..shape
            },
        )
    }

    pub fn start_with(program: &Path, shape: Shape) -> Self {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let turn = take_turn();
        let dir = socket_dir(&format!("ring{}", STARTED.fetch_add(1, Ordering::Relaxed)));
        let follows = shape.home.is_some_and(|it| it.name() != shape.datacenter);
        let start = |rack| {
            if shape.has_volumes {
                std::fs::create_dir_all(dir.join(name_of(rack)).join("log")).unwrap();
            }
            let [engine, store] =
                clock::ahead([Path::new(shape.engine), program], rack * shape.skew, &dir);
            Member::start(
                engine.to_str().unwrap(),
                &store,
                &dir,
                shape,
                rack,
                if follows { "standby" } else { "normal" },
            )
        };
        let members: Vec<Member> = (0..shape.racks).map(start).collect();
        let mut relays = Vec::new();
        for from in 0..shape.racks {
            for to in (0..shape.racks).filter(|to| *to != from) {
                let start = |delay| (from, to, Relay::start(members[to].node.peers, delay));
                relays.extend(shape.relayed.map(start));
            }
        }
        let ring = Self {
            members,
            relays,
            dir,
            shape,
            remote_seeds: Vec::new(),
            _turn: turn,
        };
        ring.set_level(shape.level);
        if follows {
            ring.provide(true);
        } else {
            ring.set_order(shape.ordered);
        }
        ring
    }

    /// The racks that were not killed.
    pub fn racks(&self) -> Vec<usize> {
        let all = 0..self.members.len();
        all.filter(|rack| !self.members[*rack].killed.get())
            .collect()
    }

    pub fn racks_without(&self, rack: usize) -> Vec<usize> {
        let mut racks = self.racks();
        racks.retain(|other| *other != rack);
        racks
    }

    pub fn node(&self, rack: usize) -> &Node {
        &self.members[rack].node
    }

    pub fn client(&self, rack: usize) -> Connection {
        Connection::to_node(self.node(rack).clients).unwrap()
    }

    /// A connection to a rack's store that bypasses the engine.
    pub fn store(&self, rack: usize) -> Connection {
        self.members[rack].store.client()
    }

    pub fn store_relay(&self, rack: usize) -> &StoreRelay {
        self.members[rack].store_relay.as_ref().unwrap()
    }

    pub fn store_pid(&self, rack: usize) -> Pid {
        self.members[rack].store.pid()
    }

    /// Sets the consistency of reads and writes, for connections that are opened later.
    pub fn set_level(&self, level: &str) {
        for rack in self.racks() {
            for kind in ["read", "write"] {
                let path = format!("/set_consistency/{kind}/{level}");
                self.node(rack).get(&path).unwrap();
            }
        }
    }

    /// Gives all nodes an access file with a new id, and waits until no link is clear.
    pub fn secure(&self, file: &AccessFile) {
        let next = self.dir.join("next");
        std::fs::write(&next, serde_json::to_string(file).unwrap()).unwrap();
        std::fs::rename(next, self.dir.join(ACCESS_FILE)).unwrap();
        let racks = self.racks();
        eventually("the file is in force, and all links have TLS", || {
            racks.iter().all(|rack| {
                let info = self.node(*rack).info();
                info["access"] == serde_json::json!({"id": file.id})
                    && info["peers_connected"] == racks.len() - 1
            })
        });
    }

    /// Turns the order on or off, and waits until every node has followed.
    pub fn set_order(&self, ordered: bool) {
        self.provide(ordered);
        if ordered {
            self.leader();
            return;
        }
        for rack in self.racks() {
            eventually("the node is classical, and its store is a primary", || {
                self.facts(rack).role == OrderRole::Classical
                    && self.store(rack).info("role") == "master"
            });
        }
    }

    /// Asks for a planned switchover to this ring.
    pub fn name_as_home(&mut self, epoch: u16) {
        self.shape.home = HomeWish::new(self.shape.datacenter, epoch, false);
        self.provide(true);
    }

    pub fn set_local_writes(&mut self, limit: Option<u64>) {
        self.shape.local_writes = limit;
        self.provide(true);
    }

    /// Where a sidecar opens a rack's channels, and the name of this datacenter.
    pub fn channel_end(&self, rack: usize) -> (SocketAddr, &'static str) {
        (
            ([127, 0, 0, 1], self.members[rack].feed_port).into(),
            self.shape.datacenter,
        )
    }

    /// Gives every node its seeds and headers, and waits until it is connected to its peers.
    fn provide(&self, ordered: bool) {
        let racks = self.racks();
        let names: Vec<String> = (0..self.members.len()).map(name_of).collect();
        for (rack, member) in self.members.iter().enumerate() {
            let mut headers = vec![
                format!("{QUORUM_RACKS_HEADER}: {}", names.join("|")),
                format!("{FEED_HEADER}: 127.0.0.1:{}", member.feed_port),
            ];
            if ordered {
                let wish = OrderWish {
                    backlog: BacklogSize::OnVolume(256 << 20),
                    home: self.shape.home,
                    local_writes: self.shape.local_writes,
                    ..OrderWish::default()
                };
                headers.push(format!("{ORDER_HEADER}: {wish}"));
            }
            let peers = self.racks_without(rack).into_iter();
            let mut seeds: Vec<String> = peers.map(|peer| self.seed(rack, peer)).collect();
            seeds.extend_from_slice(&self.remote_seeds);
            member.provider.set_with_headers(&headers, &seeds.join("|"));
        }
        for rack in &racks {
            eventually("the node has its peers", || {
                let info = self.node(*rack).info();
                let peers = info["peers"].as_array().into_iter().flatten();
                peers.filter(|peer| peer["connected"] == true).count()
                    == racks.len() - 1 + self.remote_seeds.len()
            });
        }
    }

    fn seed(&self, from: usize, to: usize) -> String {
        let relay = self.relays.iter().find(|it| (it.0, it.1) == (from, to));
        let address = relay.map_or(self.node(to).peers, |(.., relay)| relay.address);
        format!(
            "{address}:{}:{}:{TOKEN}",
            name_of(to),
            self.shape.datacenter
        )
    }

    /// Makes this ring send its writes to the other ring.
    pub fn forward_to(&mut self, other: &Self) {
        self.remote_seeds = other
            .racks()
            .into_iter()
            .map(|rack| other.seed(rack, rack))
            .collect();
        self.provide(self.shape.ordered);
        for rack in self.racks() {
            eventually("the other ring has greeted the node", || {
                let (key, mut there) = (
                    format!("from {} {rack}", self.shape.datacenter),
                    other.client(0),
                );
                self.client(rack).ask(&["SET", &key, "1"]);
                there.ask(&["GET", &key]) != Reply::Nil
            });
        }
    }

    pub fn facts(&self, rack: usize) -> OrderFacts {
        serde_json::from_value(self.node(rack).info()["order"].take()).unwrap_or_default()
    }

    /// Waits until all racks follow one leader, and returns its rack.
    pub fn leader(&self) -> usize {
        self.leader_among(&self.racks())
    }

    /// Waits until one of these racks leads with a majority, and the other racks follow it.
    pub fn leader_among(&self, racks: &[usize]) -> usize {
        let mut found = None;
        eventually("the racks have one leader with a majority", || {
            let facts: Vec<OrderFacts> = racks.iter().map(|rack| self.facts(*rack)).collect();
            let leads = facts.iter().position(|it| it.role == OrderRole::Leader);
            found = leads.map(|at| racks[at]).filter(|leader| {
                let follows = |it: &OrderFacts| it.leader == name_of(*leader);
                facts
                    .iter()
                    .all(|it| follows(it) && it.majority && it.admitted)
            });
            found.is_some()
        });
        found.unwrap()
    }

    /// Waits until every rack has executed the same entries, without a copy of a store.
    pub fn wait_until_level(&self) {
        let racks = self.racks();
        eventually("all racks have the same last entry", || {
            let last = |rack: &usize| {
                let facts = self.facts(*rack);
                assert!(!facts.needs_copy, "rack {rack} needs a copy: {facts:?}");
                let position = facts.position.filter(|it| it.level)?;
                Some((position.history, position.entry()))
            };
            let all: Vec<_> = racks.iter().map(last).collect();
            all.iter().all(|it| it.is_some() && *it == all[0])
        });
    }

    /// Waits until all stores have the same data.
    pub fn wait_until_equal(&self) {
        self.wait_until_equal_to(&[]);
    }

    /// The same, together with the stores of other datacenters.
    pub fn wait_until_equal_to(&self, others: &[&Self]) {
        let rings = others.iter().copied().chain([self]);
        let mut stores: Vec<_> = rings
            .flat_map(|ring| ring.racks().into_iter().map(|it| ring.store(it)))
            .collect();
        eventually("all stores have the same digest", || {
            let digest = |store: &mut Connection| {
                if !store.info("kvrocks_version").is_empty() {
                    return format!("{:?}", crate::kvrocks::contents(store));
                }
                if !self.dir.join(name_of(0)).is_dir() {
                    return store.ask(&["DEBUG", "DIGEST"]).text();
                }
                // The digest of all databases would include a follower's position.
                let mut keys: Vec<String> = store.ask(&["KEYS", "*"]).texts();
                keys.sort();
                let values: Vec<Reply> = keys
                    .iter()
                    .map(|key| store.ask(&["DEBUG", "DIGEST-VALUE", key]))
                    .collect();
                format!("{keys:?} {values:?}")
            };
            let digests: Vec<String> = stores.iter_mut().map(digest).collect();
            digests.iter().all(|digest| *digest == digests[0])
        });
    }

    /// The most memory that any engine has had, in MiB.
    pub fn peak_mebibytes(&self) -> usize {
        let peak = |rack| self.peak_mebibytes_of(rack);
        self.racks().into_iter().map(peak).max().unwrap()
    }

    pub fn peak_mebibytes_of(&self, rack: usize) -> usize {
        usage::kibibytes(self.node(rack).pid(), "VmHWM") / 1024
    }

    /// A store outside the ring, for comparisons.
    pub fn bare_store(&self, program: &Path) -> Server {
        Server::start(program, &self.dir, "bare", free_port())
    }

    pub fn configure_stores(&self, name: &str, value: &str) {
        for reply in self.ask_stores(&["CONFIG", "SET", name, value]) {
            assert_eq!(reply, Reply::of("OK"), "{name}");
        }
    }

    /// Asks every store directly.
    pub fn ask_stores(&self, words: &[&str]) -> Vec<Reply> {
        let racks = self.racks().into_iter();
        racks.map(|rack| self.store(rack).ask(words)).collect()
    }

    pub fn kill(&self, rack: usize) {
        self.end(rack, Signal::KILL);
    }

    /// Ends a rack's engine with a signal.
    pub fn end(&self, rack: usize, signal: Signal) {
        self.node(rack).signal(signal);
        self.members[rack].killed.set(true);
    }

    pub fn wait_for_exit(&mut self, rack: usize) {
        self.members[rack].node.wait();
    }

    pub fn volume(&self, rack: usize) -> PathBuf {
        self.dir.join(name_of(rack))
    }

    /// Replaces a rack's engine and store of an ordered ring. The new node is empty and on standby.
    pub fn replace(&mut self, rack: usize, program: &Path) {
        self.restart(rack, program, |_| ());
    }

    /// Waits until a rack's backlog has so many bytes. A slow volume would otherwise leave a gap in it.
    pub fn wait_for_backlog(&self, rack: usize, bytes: u64) {
        eventually("the backlog is written", || {
            let files = std::fs::read_dir(self.volume(rack).join("log/backlog"))
                .into_iter()
                .flatten()
                .flatten();
            files.map(|it| it.metadata().unwrap().len()).sum::<u64>() >= bytes
        });
    }

    /// Kills a rack's engine and store, and starts them on standby after `harm` to their volume.
    pub fn restart(&mut self, rack: usize, program: &Path, harm: impl FnOnce(&Path)) {
        drop(self.members.remove(rack));
        harm(&self.volume(rack));
        let member = Member::start(OWN_ENGINE, program, &self.dir, self.shape, rack, "standby");
        for (.., relay) in self.relays.iter_mut().filter(|it| it.1 == rack) {
            *relay = Relay::start(member.node.peers, Duration::ZERO);
        }
        self.members.insert(rack, member);
        self.provide(true);
    }

    /// The ports of a rack's store, and of the feed for that store.
    pub fn store_and_feed_ports(&self, rack: usize) -> [String; 2] {
        let member = &self.members[rack];
        [member.store.port, member.feed_port].map(|port| port.to_string())
    }

    /// Cuts the network between two racks, in both directions.
    pub fn cut(&self, one: usize, other: usize) {
        assert!(!self.relays.is_empty(), "the ring has no relays");
        for (from, to, relay) in &self.relays {
            if [(one, other), (other, one)].contains(&(*from, *to)) {
                relay.cut();
            }
        }
    }

    pub fn isolate(&self, rack: usize) {
        for other in self.racks_without(rack) {
            self.cut(rack, other);
        }
    }

    pub fn mend(&self) {
        for (.., relay) in &self.relays {
            relay.mend();
        }
    }
}

impl Drop for Ring {
    /// After a failure, prints what is needed to understand it.
    fn drop(&mut self) {
        const LINES: usize = 40;
        if !std::thread::panicking() {
            return;
        }
        for rack in self.racks() {
            self.node(rack).signal(Signal::CONT);
            println!("{}: {:?}", name_of(rack), self.facts(rack));
        }
        for name in (0..self.members.len()).map(name_of) {
            for file in [format!("{name}.log"), format!("{name}-store.log")] {
                let text = std::fs::read_to_string(self.dir.join(&file)).unwrap_or_default();
                let lines: Vec<&str> = text.lines().collect();
                let last = &lines[lines.len().saturating_sub(LINES)..];
                println!("--- {file}\n{}", last.join("\n"));
            }
        }
    }
}

fn name_of(rack: usize) -> String {
    format!("r{rack}")
}

/// A free port below the range of outgoing connections, which could take it before the engine does.
pub fn free_port() -> u16 {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    loop {
        let next = std::process::id() % 100 * 100 + GIVEN.fetch_add(1, Ordering::Relaxed);
        let port = u16::try_from(11_000 + next % 10_000).unwrap();
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}
