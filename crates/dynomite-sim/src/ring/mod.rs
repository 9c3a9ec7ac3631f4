//! Simulates the nodes of a ring, their network and their clients. One queue of timers drives them
//! all.
//!
//! Each node has a real [`Engine`](dynomite_engine::Engine), a real
//! [`Lifecycle`](dynomite_lifecycle::Lifecycle) (the sidecar's state machine) and a model store.
//! The ring does not include Kubernetes or the operator. The caller starts the pods and sends them
//! their configurations.

mod archiver;
mod bucket;
mod channels;
mod clients;
mod comparison;
mod engine_log;
mod evidence;
mod faults;
mod health;
mod launcher;
mod network;
mod node;
mod ownership;
mod server;
mod sidecar;
mod slowdown;
mod snapshot;
mod staging;
mod tunnel;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use dynomite_api::Token;
use dynomite_engine::limits::TICK;
use dynomite_protocol::ring_map::RingMap;

use self::bucket::Bucket;
use self::clients::Client;
pub use self::clients::{Operation, Reply, SEVERAL_DATABASES};
use self::evidence::Evidence;
pub(crate) use self::evidence::{NodeFailure, Takeover};
use self::network::{Network, Part};
pub use self::node::{Freeze, Node};
pub use self::server::Commit;
pub use self::slowdown::Slowdown;
pub use self::volume::Disk;
use crate::mutation::Without;
use crate::random::Random;
use crate::store::{Keys, Store};
use crate::time::{ms, unix_millis};

const STORE_TICK_INTERVAL: Duration = ms(100);

#[derive(Clone, Copy)]
enum Timer {
    Tick(usize),
    StoreTick(usize),
    Sidecar(usize),
    Volume(usize),
    /// Packets may have arrived at one end of a *wire*, which is a simulated TCP connection. The
    /// fields are the indexes of the wire and of its end.
    Arrival(usize, usize),
    /// The second attempt to open the TCP connection with this index.
    Knock(usize),
    /// The sidecars open any missing replication connections to other datacenters.
    Channels,
}

/// The maximum durations of the simulated IO, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// How long a sidecar takes to execute a command of its state machine.
    pub command: u64,
    /// How long the transfer of a donor's snapshot takes.
    pub copy: u64,
    /// How long a store takes to load its files.
    pub load: u64,
    /// How long a store takes to write a full copy to its files.
    pub rewrite: u64,
    /// How long an engine's write to its volume takes.
    pub sync: u64,
}

pub struct Ring {
    pub now: Duration,
    pub random: Random,
    pub nodes: Vec<Node>,
    pub network: Network,
    pub(crate) bucket: Bucket,
    pub pace: Pace,
    /// Whether engines start in the state `NORMAL`. Otherwise they start on standby.
    pub starts_normal: bool,
    /// The databases over which random requests spread their keys.
    pub databases: &'static [u8],
    /// All requests of clients, with their replies.
    pub operations: Vec<Operation>,
    /// The start of each history after the first: the index of its first operation, and its time. A
    /// history is a series of requests that is checked for linearizability on its own.
    history_starts: Vec<(usize, Duration)>,
    pub(crate) evidence: Evidence,
    /// The number of warm-ups that have begun to copy a donor.
    pub copies: usize,
    /// How many of those warm-ups had a donor in another datacenter.
    pub(crate) distant_copies: usize,
    /// For each finished warm-up, the details of its switch from the donor's copy to live writes.
    pub commits: Vec<Commit>,
    /// The errors that the model stores have detected.
    pub complaints: Vec<String>,
    /// The lines that describe what has happened during the run.
    pub log: Vec<String>,
    /// The log messages of engines, and the reasons that sidecars and operators have reported,
    /// during this run. They show which code paths the run has reached.
    pub(crate) reached: BTreeSet<String>,
    /// How many elections were won.
    pub(crate) elections: usize,
    /// The size limit of the engines' replication logs, if it is lower than the product's default.
    pub(crate) log_bytes: Option<u64>,
    /// Whether the stores have the module Search.
    pub(crate) has_search: bool,
    without: Without,
    map: Option<RingMap>,
    /// The token of the first node, whose replicas must hold databases 1 to 15.
    first_group: Option<Token>,
    clients: Vec<Client>,
    /// For each pair of replicas in different datacenters, the index of their latest replication
    /// connection.
    channels: BTreeMap<(usize, usize), usize>,
    /// Whether datacenters must be linked through Secrets. If true, a node reaches another
    /// datacenter only after its operator has read the Secret for that link.
    pub(crate) needs_links: bool,
    /// The datacenter that an administrator has last set as the home.
    pub(crate) home: usize,
    /// The value of `DYNOMITE_TEST_TRACE`. With 1, each line of `log` is printed immediately. With
    /// 2, every network message is printed too.
    verbosity: u8,
    queue: BTreeMap<(Duration, u64), Timer>,
    timers: u64,
}

impl Ring {
    /// A ring of nodes with these names. No pod runs yet.
    pub fn new(seed: u64, names: impl Iterator<Item = String>, without: Without) -> Self {
        let verbosity = std::env::var("DYNOMITE_TEST_TRACE").ok();
        engine_log::listen();
        let mut ring = Self {
            now: Duration::ZERO,
            random: Random::new(seed),
            nodes: names.map(Node::new).collect(),
            network: Network::default(),
            bucket: Bucket::default(),
            pace: Pace::default(),
            starts_normal: true,
            databases: &[0],
            operations: Vec::new(),
            history_starts: Vec::new(),
            evidence: Evidence::default(),
            copies: 0,
            distant_copies: 0,
            channels: BTreeMap::new(),
            needs_links: false,
            home: 0,
            commits: Vec::new(),
            complaints: Vec::new(),
            log: Vec::new(),
            reached: BTreeSet::new(),
            elections: 0,
            log_bytes: None,
            has_search: false,
            without,
            map: None,
            first_group: None,
            clients: Vec::new(),
            verbosity: verbosity.and_then(|it| it.parse().ok()).unwrap_or(0),
            queue: BTreeMap::new(),
            timers: 0,
        };
        for node in ring.all() {
            ring.start_ticks(node);
        }
        ring
    }

    fn start_ticks(&mut self, node: usize) {
        for timer in [Timer::Tick, Timer::StoreTick] {
            let delay = self.random.millis(50);
            self.after(delay, timer(node));
        }
    }

    pub fn all(&self) -> Range<usize> {
        0..self.nodes.len()
    }

    /// Adds a line to the log of the run.
    pub fn say(&mut self, line: impl AsRef<str>) {
        let line = format!("{:9.4} {}", self.now.as_secs_f64(), line.as_ref());
        if self.verbosity > 0 {
            eprintln!("{line}");
        }
        self.log.push(line);
    }

    pub(crate) fn reach(&mut self, path: &str) {
        if !self.reached.contains(path) {
            self.reached.insert(path.to_owned());
        }
    }

    /// The running node with this address or host name.
    pub(crate) fn resolve(&self, host: &str) -> Option<usize> {
        let label = host.split('.').next()?;
        self.nodes
            .iter()
            .position(|it| it.has_pod() && (it.address == host || it.name == label))
    }

    /// Advances the simulated time, and fires the timers that become due.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        self.date_cuts();
        while let Some(next) = self.queue.first_entry()
            && next.key().0 <= end
        {
            let ((at, _), timer) = next.remove_entry();
            self.now = at;
            self.fire(timer);
        }
        self.now = end;
        self.note_maps();
    }

    fn after(&mut self, delay: Duration, timer: Timer) {
        self.timers += 1;
        self.queue.insert((self.now + delay, self.timers), timer);
    }

    fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::Tick(node) => {
                if let Some(stall) = self.stall(node, Part::Engine) {
                    return self.after(stall, timer);
                }
                self.after(TICK, timer);
                if !self.is_frozen(node, Part::Engine) {
                    self.start_containers(node);
                    self.tick_server(node);
                }
            }
            Timer::StoreTick(node) => {
                self.after(STORE_TICK_INTERVAL, timer);
                if !self.is_frozen(node, Part::Store) {
                    self.with_store(node, Store::tick);
                }
            }
            Timer::Sidecar(node) => self.step_sidecar(node),
            Timer::Arrival(wire, end) => self.arrive(wire, end),
            Timer::Volume(node) => self.end_volume_jobs(node),
            Timer::Channels => self.open_channels(),
            Timer::Knock(wire) => self.knock(wire, true),
        }
    }

    /// Calls `act` on a node's store if the store is running, and then performs the IO that the
    /// store has requested.
    pub fn with_store(&mut self, node: usize, act: impl FnOnce(&mut Store)) {
        let Node {
            store: Some(store),
            name,
            clock_ms,
            durable_at,
            ..
        } = &mut self.nodes[node]
        else {
            return;
        };
        store.set_clock(unix_millis(self.now, *clock_ms));
        store.rewrites = self.now < *durable_at;
        let known = store.complaints.len();
        act(store);
        let new = store.complaints.iter().skip(known);
        self.complaints
            .extend(new.map(|it| format!("{name}: {it}")));
        let actions = std::mem::take(&mut store.actions);
        for (key, result) in std::mem::take(&mut store.appends) {
            self.note_append(node, key, result);
        }
        for action in actions {
            self.perform_for_store(node, action);
        }
    }

    pub fn keys(&self, node: usize) -> &Keys {
        self.nodes[node].keys()
    }

    /// Describes the first key in which two running replicas differ. Exact expiry times are
    /// compared only if `equal_clocks` is true.
    pub fn difference(&self, equal_clocks: bool) -> Option<String> {
        self.difference_except(&BTreeSet::new(), equal_clocks)
    }

    pub(crate) fn difference_except(
        &self,
        ignored: &BTreeSet<String>,
        equal_clocks: bool,
    ) -> Option<String> {
        let running = || self.nodes.iter().filter(|it| it.has_pod());
        running().find_map(|node| {
            let first = running().find(|it| it.token() == node.token())?;
            let [here, there] = [first, node].map(|it| Some(&it.store.as_ref()?.data.indexes));
            if here.zip(there).is_some_and(|(here, there)| here != there) {
                let (first, node) = (&first.name, &node.name);
                return Some(format!(
                    "the indexes are {here:?} at {first} and {there:?} at {node}"
                ));
            }
            let (ours, theirs) = (first.keys(), node.keys());
            let differs = |key: &&String| match (ours.get(*key), theirs.get(*key)) {
                (Some(a), Some(b)) if !equal_clocks => {
                    a.value != b.value || a.expires.is_some() != b.expires.is_some()
                }
                (a, b) => a != b,
            };
            let all = ours.keys().chain(theirs.keys());
            let key = all.filter(|it| !ignored.contains(*it)).find(differs)?;
            let (a, b) = (ours.get(key), theirs.get(key));
            Some(format!(
                "{key} is {a:?} at {} and {b:?} at {}",
                first.name, node.name
            ))
        })
    }
}
