//! Runs a ring of real engines and stores for tests. This module does the work of the sidecars, and
//! injects the faults that tests ask for.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dynomite_local::kind_of;
use dynomite_protocol::access::AccessFile;
use dynomite_protocol::hash::Hash;
use dynomite_protocol::home::DesiredHome;
use dynomite_protocol::order::{
    BacklogSize, DesiredOrder, FEED_HEADER, LOG_DIR_VARIABLE, ORDER_HEADER, OrderFacts, OrderRole,
};
use dynomite_protocol::rescale::{DesiredRescale, RESCALE_HEADER, RescaleFacts};
use dynomite_protocol::ring_map::Owners;
use dynomite_protocol::seeds::QUORUM_RACKS_HEADER;
use dynomite_protocol::token::Token;
use rustix::process::{Pid, Signal};

use crate::store::port_for;
use crate::stores::{is_kvrocks, is_memcached};
use crate::waiting::eventually_some;
use crate::{
    Connection, Dir, Engine, Node, NodeConfig, Relay, Reply, Shape, Store, clock, digest,
    eventually, free_port, usage,
};

/// One node of the test ring: an engine and its store.
pub struct Member {
    pub node: Node,
    pub store: Store,
    store_relay: Option<Relay>,
    pub(crate) rack: String,
    pub(crate) token: u32,
    feed_port: u16,
    killed: AtomicBool,
}

impl Member {
    pub fn rescale(&self) -> RescaleFacts {
        *self.node.order().rescale.unwrap_or_default()
    }
}

/// A running test ring. Nodes are identified by their index, counted rack by rack. In a ring of one
/// token, a node's index is also that of its rack.
pub struct Ring {
    members: Vec<Member>,
    /// The test proxy that carries the traffic from one node to another, as `(from, to, relay)`.
    relays: Vec<(usize, usize, Relay)>,
    engine: Engine,
    shape: Shape,
    has_memcached: bool,
    /// The peer addresses of another datacenter to which this ring forwards its writes. Used only
    /// if there is no home datacenter.
    remote_seeds: Vec<String>,
    rescale: Option<String>,
    dir: Dir,
}

impl Ring {
    /// Starts a ring. Returns when all nodes are connected to their peers and, in a ring with
    /// leaders, each token has a leader.
    pub fn start(engine: &Engine, store: &Path, shape: Shape) -> Self {
        Self::start_mixed(engine, &[store], shape)
    }

    /// Like [`Self::start`], with several releases of one kind of store. The releases are assigned
    /// to the nodes round robin.
    pub fn start_mixed(engine: &Engine, stores: &[&Path], shape: Shape) -> Self {
        let ring = Self::without_seeds(engine, stores, shape);
        if ring.has_memcached || ring.follows() {
            ring.provide(!ring.has_memcached);
        } else {
            ring.set_order(shape.ordered);
        }
        ring
    }

    pub(crate) fn without_seeds(engine: &Engine, stores: &[&Path], shape: Shape) -> Self {
        let mut ring = Self {
            members: Vec::new(),
            relays: Vec::new(),
            engine: engine.clone(),
            shape,
            has_memcached: is_memcached(stores[0]),
            remote_seeds: Vec::new(),
            rescale: None,
            dir: Dir::fresh(),
        };
        let all = (0..shape.racks * shape.tokens.len()).collect::<Vec<_>>();
        for node in all.iter().filter(|_| shape.has_volumes()) {
            fs::create_dir_all(ring.volume(*node).join("log")).unwrap();
        }
        ring.members = ring.start_members(&all, stores, ring.follows());
        for &from in &all {
            for &to in all.iter().filter(|to| **to != from) {
                let target = ring.node(to).peers;
                let start = |delay| (from, to, Relay::start(target, delay));
                ring.relays.extend(shape.relayed.map(start));
            }
        }
        if let Some(level) = shape.level {
            ring.set_level(level);
        }
        ring
    }

    fn follows(&self) -> bool {
        let home = self.shape.home;
        home.is_some_and(|it| it.name() != self.shape.datacenter)
    }

    /// Starts all stores together, and then all engines.
    fn start_members(&self, nodes: &[usize], programs: &[&Path], on_standby: bool) -> Vec<Member> {
        let (shape, dir, tokens) = (self.shape, &*self.dir, self.shape.tokens.len());
        let skewed = |command, node| clock::ahead(command, shape.clock_of(node / tokens), dir);
        let start_store = |&node: &usize| {
            let program = programs[node % programs.len()];
            let (name, volume, feed_port) = (name_of(node), self.volume(node), free_port());
            let mut settings = Vec::new();
            if volume.is_dir() {
                settings.push(format!("dir {}\n", volume.display()));
                if !is_kvrocks(program) {
                    settings.push("appendonly yes\n".to_owned());
                    settings
                        .extend(on_standby.then(|| format!("replicaof 127.0.0.1 {feed_port}\n")));
                }
            }
            if shape.is_durable() {
                let syncs = kind_of(program).sync_settings().iter();
                settings.extend(syncs.map(|(name, value)| format!("{name} {value}\n")));
            }
            // Remove the files that a full sync has left, because a node's next store must start
            // empty.
            let _ = fs::remove_file(dir.join(format!("{name}.rdb")));
            let _ = fs::remove_dir_all(dir.join(format!("{name}-files")));
            let command = skewed(Command::new(program), node);
            let store = Store::spawn(command, dir, &name, port_for(program), &settings.concat());
            (node, store, feed_port)
        };
        let state = if on_standby { "standby" } else { "normal" };
        let kind = u8::from(is_memcached(programs[0])) + 2 * u8::from(is_kvrocks(programs[0]));
        let settings = format!(
            "  start_state: {state}\n  data_store: {kind}\n{}",
            shape.settings
        );
        let start_engine = |(node, store, feed_port): (usize, Store, u16)| {
            let store = store.ready().unwrap();
            let store_relay = shape.has_store_relays.then(|| Relay::before(&store.socket));
            let (name, rack) = (name_of(node), format!("r{}", node / tokens));
            let config = NodeConfig {
                datacenter: shape.datacenter,
                token: shape.tokens[node % tokens],
                seeds_interval: Some(shape.seeds_interval),
                ..NodeConfig::new(dir, &name, &rack, &settings)
            };
            let (mut command, log) = (self.engine.command(), self.volume(node).join("log"));
            command.envs(log.is_dir().then_some((LOG_DIR_VARIABLE, log)));
            Member {
                node: config.start(skewed(command, node)),
                store,
                store_relay,
                token: config.token,
                rack,
                feed_port,
                killed: AtomicBool::new(false),
            }
        };
        let stores = nodes.iter().map(start_store).collect::<Vec<_>>();
        let members = stores.into_iter().map(start_engine).collect::<Vec<_>>();
        for member in &members {
            member.node.set_timeout(shape.timeout);
        }
        members
    }

    pub fn dir(&self) -> &Dir {
        &self.dir
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The nodes that were not killed.
    pub fn nodes(&self) -> Vec<usize> {
        let is_killed = |node: &usize| self.members[*node].killed.load(Ordering::Relaxed);
        (0..self.members.len())
            .filter(|it| !is_killed(it))
            .collect()
    }

    /// The racks that were not killed, in a ring of one token.
    pub fn racks(&self) -> Vec<usize> {
        assert_eq!(self.shape.tokens.len(), 1, "a rack has several nodes");
        self.nodes()
    }

    pub fn racks_without(&self, rack: usize) -> Vec<usize> {
        let mut racks = self.racks();
        racks.retain(|other| *other != rack);
        racks
    }

    /// For each token, its nodes that were not killed.
    pub fn replicas(&self) -> impl Iterator<Item = Vec<usize>> {
        self.shape.tokens.iter().map(|token| {
            let nodes = self.nodes().into_iter();
            nodes
                .filter(|it| self.members[*it].token == *token)
                .collect()
        })
    }

    /// A key with this prefix that belongs to the node's token. Only valid in a ring that was not
    /// rescaled.
    pub fn key_of(&self, node: usize, prefix: &str) -> String {
        let owners = Owners::of_ids(self.shape.tokens.iter().copied().map(Token)).unwrap();
        let owner = |key: &str| owners.group_of(Hash::default().token(key.as_bytes()));
        let mut keys = (0..u32::MAX).map(|it| format!("{prefix}{it}"));
        keys.find(|it| owner(it).0 == self.members[node].token)
            .unwrap()
    }

    pub fn node(&self, node: usize) -> &Node {
        &self.members[node].node
    }

    pub fn client(&self, node: usize) -> Connection {
        self.node(node).client()
    }

    /// A connection to a node's store that bypasses the engine.
    pub fn store(&self, node: usize) -> Connection {
        self.members[node].store.client()
    }

    /// The process of a node's store, so that a test can kill or restart it while the engine keeps
    /// running.
    pub fn store_mut(&mut self, node: usize) -> &mut Store {
        &mut self.members[node].store
    }

    pub fn store_relay(&self, node: usize) -> &Relay {
        self.members[node].store_relay.as_ref().unwrap()
    }

    pub fn store_pid(&self, node: usize) -> Pid {
        self.members[node].store.pid()
    }

    /// Sets the consistency of reads and writes, for connections that are opened later.
    pub fn set_level(&self, level: &str) {
        for node in self.nodes() {
            for kind in ["read", "write"] {
                let path = format!("/set_consistency/{kind}/{level}");
                self.node(node).get(&path).unwrap();
            }
        }
    }

    /// Gives all nodes an access file (users and TLS settings) with a new id, and waits until they
    /// have applied it.
    pub fn set_access(&self, file: &AccessFile) {
        self.dir.write_access_file(file);
        self.wait_for_all("the file is in force", |info| {
            info["access"]["id"] == file.id
        });
    }

    /// Like [`Self::set_access`], and also waits until all links between the nodes use TLS.
    pub fn secure(&self, file: &AccessFile) {
        self.set_access(file);
        self.wait_for_all("all links have TLS", |info| {
            info["access"] == serde_json::json!({"id": file.id})
                && info["peers_connected"] == self.nodes().len() - 1
        });
    }

    /// Waits until the `/info` of all nodes satisfies `holds` in the same poll.
    fn wait_for_all(&self, what: &str, holds: impl Fn(&serde_json::Value) -> bool) {
        eventually(what, || {
            self.nodes()
                .into_iter()
                .all(|it| holds(&self.node(it).info()))
        });
    }

    /// Waits until each node is connected to its store, and knows that all its peers serve.
    pub fn wait_until_serving(&self) {
        self.wait_for_all("the nodes have their stores, and serve", |info| {
            let peers = info["peers"].as_array().into_iter().flatten();
            let serving = peers.filter(|it| it["serving"] == true && it["connected"] == true);
            info["topology_known"] == true
                && info["store_connected"] == true
                && serving.count() == self.nodes().len() - 1
        });
    }

    /// Switches the ring to leader-based replication if `ordered` is true, and otherwise to the
    /// leaderless (classical) mode. Waits until every node has switched.
    pub fn set_order(&self, ordered: bool) {
        self.provide(ordered);
        if ordered {
            for replicas in self.replicas() {
                self.leader_among(&replicas);
            }
            return;
        }
        for node in self.nodes() {
            eventually("the node is classical, and its store is a primary", || {
                self.facts(node).role == OrderRole::Classical
                    && self.store(node).info("role") == "master"
            });
        }
    }

    /// Asks for a planned switchover that makes this ring the home datacenter. `epoch` is the
    /// number that increases with each change of the home.
    pub fn name_as_home(&mut self, epoch: u16) {
        self.shape.home = DesiredHome::new(self.shape.datacenter, epoch, false);
        self.provide(true);
    }

    pub fn set_local_writes(&mut self, limit: Option<u64>) {
        self.shape.local_writes = limit;
        self.provide(true);
    }

    pub(crate) fn set_rescale(&mut self, desired: &DesiredRescale) {
        self.rescale = Some(serde_json::to_string(desired).unwrap());
        self.announce(true);
    }

    /// The address at which a sidecar would pass replication connections from other datacenters to
    /// this node's engine, and the name of this ring's datacenter.
    pub(crate) fn channel_end(&self, node: usize) -> (SocketAddr, &'static str) {
        let address = ([127, 0, 0, 1], self.members[node].feed_port).into();
        (address, self.shape.datacenter)
    }

    /// Sets the peer list, and the HTTP headers with the replication settings, that each engine
    /// gets when it next polls its fake sidecar.
    fn announce(&self, ordered: bool) {
        let racks = self.members.iter().step_by(self.shape.tokens.len());
        let racks = racks
            .map(|it| it.rack.as_str())
            .collect::<Vec<_>>()
            .join("|");
        let desired = DesiredOrder {
            backlog: BacklogSize::OnVolume(256 << 20),
            home: self.shape.home,
            local_writes: self.shape.local_writes,
            is_durable: self.shape.is_durable(),
            first_group: Some(Token(self.shape.tokens[0])),
            ..DesiredOrder::default()
        };
        for (node, member) in self.members.iter().enumerate() {
            let mut headers = Vec::new();
            if !self.has_memcached {
                headers.push(format!("{QUORUM_RACKS_HEADER}: {racks}"));
                headers.push(format!("{FEED_HEADER}: 127.0.0.1:{}", member.feed_port));
            }
            headers.extend(ordered.then(|| format!("{ORDER_HEADER}: {desired}")));
            headers.extend(
                self.rescale
                    .iter()
                    .map(|it| format!("{RESCALE_HEADER}: {it}")),
            );
            let peers = self.nodes().into_iter().filter(|peer| *peer != node);
            let mut seeds: Vec<String> = peers.map(|peer| self.seed(node, peer)).collect();
            seeds.extend_from_slice(&self.remote_seeds);
            // In a ring of one node, list that node itself, because an engine accepts an empty peer
            // list only after several polls.
            seeds.extend((self.members.len() == 1).then(|| member.node.seed()));
            member
                .node
                .provider()
                .set_with_headers(&headers, &seeds.join("|"));
        }
    }

    /// Like [`Self::announce`], and also waits until every node is connected to its peers.
    fn provide(&self, ordered: bool) {
        self.announce(ordered);
        self.wait_for_all("the nodes have their peers", |info| {
            let peers = info["peers"].as_array().into_iter().flatten();
            peers.filter(|peer| peer["connected"] == true).count()
                == self.nodes().len() - 1 + self.remote_seeds.len()
        });
    }

    fn seed(&self, from: usize, to: usize) -> String {
        let relay = self.relays.iter().find(|it| (it.0, it.1) == (from, to));
        let node = self.node(to);
        node.seed_at(relay.map_or(node.peers, |(.., relay)| relay.address()))
    }

    /// Makes this ring forward its writes to the ring `other`, which acts as another datacenter.
    pub fn forward_to(&mut self, other: &Self) {
        self.remote_seeds = other
            .racks()
            .iter()
            .map(|it| other.node(*it).seed())
            .collect::<Vec<_>>();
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

    pub fn facts(&self, node: usize) -> OrderFacts {
        self.node(node).order()
    }

    /// Waits until all racks follow one leader, and returns its rack.
    pub fn leader(&self) -> usize {
        self.leader_among(&self.racks())
    }

    /// Waits until one of these replicas leads with a majority, and the other replicas follow it.
    pub fn leader_among(&self, nodes: &[usize]) -> usize {
        eventually_some("the replicas have one leader with a majority", || {
            let facts: Vec<OrderFacts> = nodes.iter().map(|node| self.facts(*node)).collect();
            let leader = nodes[facts.iter().position(|it| it.role == OrderRole::Leader)?];
            let rack = &self.members[leader].rack;
            let follows = |it: &OrderFacts| it.leader == *rack && it.majority && it.admitted;
            facts.iter().all(follows).then_some(leader)
        })
    }

    /// Moves each token's leadership to its preferred rack now. Otherwise those elections would
    /// happen half a minute later. It tries only once for each token, because a replica that is
    /// starved of CPU declines to lead.
    pub fn spread_leaders(&self) {
        let misplaced = self.replicas().enumerate().filter_map(|(place, replicas)| {
            let leader = self.leader_among(&replicas);
            (leader != replicas[place % replicas.len()]).then_some((leader, replicas))
        });
        let misplaced: Vec<_> = misplaced.collect();
        for (leader, _) in &misplaced {
            self.node(*leader).get("/state/standby").unwrap();
        }
        for (leader, replicas) in &misplaced {
            eventually("another rack leads", || {
                let mut others = replicas.iter().filter(|it| *it != leader);
                others.any(|it| self.facts(*it).role == OrderRole::Leader)
            });
            self.node(*leader).get("/state/normal").unwrap();
        }
        for (_, replicas) in &misplaced {
            self.leader_among(replicas);
        }
    }

    /// Waits until every rack has executed the same log entries. Panics if a rack needs a full
    /// copy.
    pub fn wait_until_in_sync(&self) {
        let racks = self.racks();
        eventually("all racks have the same last entry", || {
            let last = |rack: &usize| {
                let facts = self.facts(*rack);
                assert!(!facts.needs_copy, "rack {rack} needs a copy: {facts:?}");
                let position = facts.position.filter(|it| it.in_sync)?;
                Some((position.history, position.entry()))
            };
            let all: Vec<_> = racks.iter().map(last).collect();
            all.iter().all(|it| it.is_some() && *it == all[0])
        });
    }

    /// Waits until the replicas of each token have the same data.
    pub fn wait_until_equal(&self) {
        self.wait_until_equal_to(&[]);
    }

    /// Like [`Self::wait_until_equal`], but also compares with the stores of the `others`
    /// datacenters.
    pub fn wait_until_equal_to(&self, others: &[&Self]) {
        self.wait_until_equal_by(others, |store| {
            if !store.info("kvrocks_version").is_empty() {
                return format!("{:?}", digest::contents(store));
            }
            if !self.shape.has_volumes() {
                return digest::of_store(store);
            }
            // Compare only the databases that clients use, because a follower with a volume also
            // stores its applied log position as a key in an internal database.
            digest::of_clients_databases(store)
        });
    }

    /// Like [`Self::wait_until_equal_to`], with the caller's function for the digest of a store.
    pub fn wait_until_equal_by(
        &self,
        others: &[&Self],
        digest: impl Fn(&mut Connection) -> String,
    ) {
        for replicas in self.replicas() {
            let remote = others
                .iter()
                .flat_map(|ring| ring.racks().into_iter().map(|it| ring.store(it)));
            let mut stores: Vec<_> = remote
                .chain(replicas.iter().map(|it| self.store(*it)))
                .collect();
            eventually("all replicas have the same digest", || {
                let digests: Vec<String> = stores.iter_mut().map(&digest).collect();
                digests.iter().all(|digest| *digest == digests[0])
            });
        }
    }

    /// The highest peak memory of any engine, in MiB.
    pub fn peak_mebibytes(&self) -> usize {
        let peak = |rack| self.peak_mebibytes_of(rack);
        self.racks().into_iter().map(peak).max().unwrap()
    }

    pub fn peak_mebibytes_of(&self, rack: usize) -> usize {
        usage::kibibytes(self.node(rack).pid(), "VmHWM") / 1024
    }

    /// Starts a store without an engine, outside the ring, so that a test can compare its replies
    /// with the ring's.
    pub fn bare_store(&self, program: &Path, name: &str) -> Store {
        Store::start(program, &self.dir, name)
    }

    pub fn configure_stores(&self, name: &str, value: &str) {
        for reply in self.ask_stores(&["CONFIG", "SET", name, value]) {
            assert_eq!(reply, Reply::of("OK"), "{name}");
        }
    }

    /// Sends a command directly to every store, and returns the replies.
    pub fn ask_stores(&self, words: &[&str]) -> Vec<Reply> {
        let nodes = self.nodes().into_iter();
        nodes.map(|node| self.store(node).ask(words)).collect()
    }

    pub fn kill(&self, rack: usize) {
        self.end(rack, Signal::KILL);
    }

    /// Sends a signal to a rack's engine, and treats the rack as killed from then on.
    pub fn end(&self, rack: usize, signal: Signal) {
        self.node(rack).signal(signal);
        self.members[rack].killed.store(true, Ordering::Relaxed);
    }

    pub fn wait_for_exit(&mut self, rack: usize) {
        self.members[rack].node.wait();
    }

    pub fn volume(&self, rack: usize) -> PathBuf {
        self.dir.join(name_of(rack))
    }

    /// Replaces a rack's engine and store, in a ring with leaders or a ring of memcached. The new
    /// node is empty, and is on standby: it does not serve clients yet.
    pub fn replace(&mut self, rack: usize, program: &Path) {
        self.restart(rack, program, |_| ());
    }

    /// Waits until a rack has written at least `bytes` bytes of its replication backlog to its
    /// volume. Without this wait, a slow volume could fall behind and leave a gap in the backlog.
    pub fn wait_for_backlog(&self, rack: usize, bytes: u64) {
        eventually("the backlog is written", || {
            let files = fs::read_dir(self.volume(rack).join("log/backlog"))
                .into_iter()
                .flatten()
                .flatten();
            files.map(|it| it.metadata().unwrap().len()).sum::<u64>() >= bytes
        });
    }

    /// Kills a rack's engine and store, calls `harm` with the path of their volume, and restarts
    /// both. The node is then on standby: it does not serve clients yet.
    pub fn restart(&mut self, rack: usize, program: &Path, harm: impl FnOnce(&Path)) {
        drop(self.members.remove(rack));
        harm(&self.volume(rack));
        let member = self.start_members(&[rack], &[program], true).remove(0);
        for (.., relay) in self.relays.iter_mut().filter(|it| it.1 == rack) {
            *relay = Relay::start(member.node.peers, Duration::ZERO);
        }
        self.members.insert(rack, member);
        self.provide(!self.has_memcached);
    }

    /// Warms up the node `newcomer`, as its sidecar would. It copies the donor's store, switches to
    /// live writes at the exact offset where the copy ends, and lets the node serve.
    pub fn copy(&self, newcomer: usize, donors: &Self, donor: usize) {
        let (node, mut store) = (self.node(newcomer), self.store(newcomer));
        let donor_port = donors.members[donor].store.port.to_string();
        let feed_port = self.members[newcomer].feed_port.to_string();
        let ok = Reply::of("OK");
        assert_eq!(store.ask(&["REPLICAOF", "127.0.0.1", &donor_port]), ok);
        eventually("the copy is loaded", || {
            store.info("master_link_status") == "up"
        });
        node.get("/state/writes_only").unwrap();
        let (status, cut) = donors.node(donor).try_get("/cut");
        assert_eq!(status, 200, "{cut}");
        let cut: serde_json::Value = serde_json::from_str(&cut).unwrap();
        assert_eq!(cut["replicationId"], store.info("master_replid"));
        let received = cut["received"].to_string();
        let capture = |path| {
            let (status, body) = node.post(path, &received);
            assert_eq!(status, 200, "{path}: {body}");
        };
        capture("/capture/check");
        eventually("the store has reached the cut", || {
            store.info("master_repl_offset").parse().ok() >= cut["offset"].as_u64()
        });
        assert_eq!(store.ask(&["REPLICAOF", "127.0.0.1", &feed_port]), ok);

        donors.client(donor).ask(&["INCR", "after-the-cut"]).text();
        capture("/capture/commit");
        node.get("/state/normal").unwrap();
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

    /// Adds `further` to the latency of all messages between a rack and its peers.
    pub fn delay(&self, rack: usize, further: Duration) {
        assert!(!self.relays.is_empty(), "the ring has no relays");
        for (.., relay) in self.relays.iter().filter(|it| it.0 == rack || it.1 == rack) {
            relay.set_further_delay(further);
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
    /// If the test has failed, prints each node's replication state. Engines and stores print their
    /// own logs.
    fn drop(&mut self) {
        for node in self
            .nodes()
            .into_iter()
            .filter(|_| std::thread::panicking())
        {
            self.node(node).signal(Signal::CONT);
            println!("{}: {:?}", name_of(node), self.facts(node));
        }
    }
}

fn name_of(node: usize) -> String {
    format!("n{node}")
}
