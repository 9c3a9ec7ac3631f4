//! Runs a test ring with real sidecars and simulated disks that can fail. It writes to the ring
//! continuously, and records which writes were acknowledged.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use dynomite_protocol::order::OrderRole;
use dynomite_rig::{Connection, Disk, DiskFault, NodeProcess, Reply, SidecarRing, Tail};

use crate::PROGRAM;

pub(super) const ALL: [usize; 3] = [0, 1, 2];
const READ: &[&str] = &["LRANGE", "list", "0", "-1"];
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

type Acknowledged = Mutex<BTreeSet<String>>;

/// A test ring, and the unique items whose writes it has acknowledged. Tests check that these items
/// survive a fault.
pub(super) struct Trial {
    acknowledged: Arc<Acknowledged>,
    pub(super) ring: SidecarRing,
    pub(super) is_durable: bool,
    /// How many times the load has been started.
    loads: u32,
}

impl Trial {
    pub(super) fn start(store: &Path, is_durable: bool) -> Option<Self> {
        Self::on_volumes(store, is_durable, None)
    }

    /// Starts the test ring. With `mebibytes`, each node has its own volume of that size.
    pub(super) fn on_volumes(
        store: &Path,
        is_durable: bool,
        mebibytes: Option<u64>,
    ) -> Option<Self> {
        println!("{}, durable: {is_durable}", store.display());
        let programs = SidecarRing::programs(PROGRAM, store.to_owned())?;
        let ring = SidecarRing::on_disks(programs, mebibytes, |it| {
            it.log.is_durable = is_durable;
            // Use a short request timeout, so that requests in flight at a power cut end soon.
            it.engine.timeout_ms = 1000;
            it.engine
                .settings
                .insert("allow_flush".into(), "true".into());
        })?;
        let mut trial = Self {
            acknowledged: Arc::default(),
            ring,
            is_durable,
            loads: 0,
        };
        trial.by_role();
        Some(trial)
    }

    pub(super) fn under_load(store: &Path, is_durable: bool) -> Option<Self> {
        let mut trial = Self::start(store, is_durable)?;
        trial.begin_load();
        Some(trial)
    }

    /// Starts a client at each node. The clients keep writing through all faults, until the load is
    /// stopped or `self` is dropped.
    pub(super) fn begin_load(&mut self) {
        self.loads += 1;
        for node in ALL {
            let (address, load) = (self.ring.node(node).site().clients(), self.loads);
            let acknowledged = Arc::downgrade(&self.acknowledged);
            thread::spawn(move || write_items(address, load, &acknowledged));
        }
        self.wait_for_writes();
    }

    /// Stops the load. Later acknowledgements are not recorded.
    pub(super) fn end_load(&mut self) {
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        self.acknowledged = Arc::new(Mutex::new(acknowledged));
    }

    pub(super) fn finding(ring: &SidecarRing, node: usize, reason: &str) -> Option<String> {
        let mut findings = ring.report(node)?.findings.iter();
        Some(findings.find(|it| it.reason == reason)?.message.clone())
    }

    /// Waits until each of these nodes reports a problem (a finding) with this reason. Returns the
    /// first node's message.
    pub(super) fn wait_for_finding(&mut self, nodes: &[usize], reason: &str) -> String {
        self.ring.wait_until(reason, |ring| {
            nodes
                .iter()
                .all(|it| Self::finding(ring, *it, reason).is_some())
        });
        Self::finding(&self.ring, nodes[0], reason).unwrap()
    }

    /// Waits until all nodes count towards a quorum, and report no problem with their volumes or
    /// files. That must last long enough for a sidecar to have noticed any problem.
    pub(super) fn wait_until_healthy(&mut self) {
        let mut calm_rounds = 0;
        self.by_role();
        self.ring.wait_until("no node has a finding", |ring| {
            let is_calm = |node| {
                let mut findings = ring.report(node).into_iter().flat_map(|it| &it.findings);
                ring.serving(node).is_some() && findings.all(|it| it.reason.starts_with("ShortOf"))
            };
            calm_rounds = if ALL.into_iter().all(is_calm) {
                calm_rounds + 1
            } else {
                0
            };
            calm_rounds >= 15
        });
    }

    /// Waits until the sidecars of these nodes have saved the leader's last log position in
    /// `record.json`, and for a while longer. That file is saved only once a second, so by then the
    /// stores and the replication backlogs have the last entry too.
    pub(super) fn wait_until_at_rest(&mut self, leader: usize, nodes: &[usize]) {
        let mut rounds = 0;
        self.ring.wait_until("the nodes are at rest", |ring| {
            let last = ring
                .serving(leader)
                .and_then(|it| it.position)
                .map(|it| it.last);
            let has_all = |node: &usize| ring.saved_position(*node).map(|it| it.last) == last;
            rounds = if nodes.iter().all(has_all) {
                rounds + 1
            } else {
                0
            };
            rounds >= 12
        });
    }

    /// Kills all processes of these nodes. Unlike in a power cut, their disks keep unsynced data.
    pub(super) fn kill(&mut self, nodes: &[usize]) {
        self.ring.switch(nodes, false);
        for node in nodes {
            self.disk(*node).wait_until_unused();
        }
    }

    /// Stops the load and all nodes, as harshly as the ring can survive without losing a write. A
    /// durable ring gets a power cut. Any other ring is killed after its stores have written their
    /// files.
    pub(super) fn stop(&mut self) {
        if self.is_durable {
            self.cut_power(&ALL, Tail::Zeros);
            self.end_load();
        } else {
            self.end_load();
            self.wait_until_stored(&ALL);
            self.kill(&ALL);
        }
    }

    /// Starts all nodes from their files, which must have every acknowledged write.
    pub(super) fn start_from_files(&mut self) {
        assert_eq!(
            self.lost_with(&ALL),
            [""; 0],
            "acknowledged writes are lost"
        );
        self.wait_until_stored(&ALL);
    }

    /// Whether a node has found corrupt or incomplete files when it started its store.
    pub(super) fn has_found_flaw(&self, node: usize) -> bool {
        let dir = self.ring.node(node).path();
        let log = std::fs::read_to_string(dir.join(NodeProcess::Sidecar.log())).unwrap();
        log.contains("removed holes") || dir.join("data/set-aside").exists()
    }

    /// Makes the stores start to rewrite their files. That is worth testing, because after its
    /// first rewrite, a store writes to a file that it has not opened in append mode.
    pub(super) fn begin_rewrites(&self, nodes: &[usize]) {
        for mut store in nodes.iter().filter_map(|it| self.ring.try_store(*it)) {
            // Fall back to `COMPACT`, because Kvrocks has no `BGREWRITEAOF`.
            let _ = try_ask(&mut store, &["BGREWRITEAOF"])
                .or_else(|| try_ask(&mut store, &["COMPACT"]));
        }
    }

    /// Waits until all nodes count for a quorum, and returns them with the leader first. A later
    /// change of leader is harmless: the test then merely covers a different case.
    pub(super) fn by_role(&mut self) -> [usize; 3] {
        self.ring.wait_until("all nodes count", |ring| {
            let counts = |node| {
                ring.serving(node)
                    .is_some_and(|it| it.counts_on_disk == self.is_durable)
            };
            ALL.into_iter().all(counts)
        });
        let mut nodes = ALL;
        nodes.sort_by_key(|it| self.ring.serving(*it).unwrap().role != OrderRole::Leader);
        nodes
    }

    pub(super) fn disk(&self, node: usize) -> Disk {
        Disk::of(self.ring.node(node))
    }

    /// Waits until more writes are acknowledged. It waits for more writes than there are clients,
    /// so at least some of these writes have started after this call.
    pub(super) fn wait_for_writes(&mut self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let enough = count() + 2 * ALL.len();
        self.ring
            .wait_until("writes are acknowledged", |_| count() >= enough);
    }

    pub(super) fn stall_stores(&self, nodes: &[usize]) {
        for node in nodes {
            self.disk(*node).fail(NodeProcess::Store, DiskFault::Stall);
        }
    }

    pub(super) fn wait_for_hit(&mut self, nodes: &[usize]) {
        let disks: Vec<_> = nodes.iter().map(|it| self.disk(*it)).collect();
        self.ring.wait_until("a store meets the fault", |_| {
            disks.iter().any(Disk::is_hit)
        });
    }

    pub(super) fn cut_power(&mut self, nodes: &[usize], tail: Tail) {
        self.ring.switch(nodes, false);
        for node in nodes {
            self.disk(*node).lose_power(tail);
        }
    }

    /// Repeats the request at a node until the answer is not an error, and returns that answer.
    pub(super) fn ask(&mut self, node: usize, request: &[&str]) -> Reply {
        let mut reply = None;
        self.ring.wait_until("the node answers", |ring| {
            let address = ring.node(node).site().clients();
            reply = ring
                .serving(node)
                .and_then(|_| Connection::to(address).ok())
                .and_then(|mut it| try_ask(&mut it, request));
            reply.is_some()
        });
        reply.unwrap()
    }

    /// Starts these nodes, and returns the acknowledged items that the ring has lost.
    pub(super) fn lost_with(&mut self, nodes: &[usize]) -> Vec<String> {
        self.ring.switch(nodes, true);
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        let items = distinct(&self.ask(nodes[0], READ));
        acknowledged.difference(&items).cloned().collect()
    }

    /// Asserts that these nodes accept writes again, and that each of their stores has each
    /// acknowledged item exactly once.
    pub(super) fn recovers_with(&mut self, nodes: &[usize]) {
        assert_eq!(
            self.lost_with(nodes),
            [""; 0],
            "acknowledged writes are lost"
        );
        self.wait_for_writes();
        self.wait_until_stored(nodes);
    }

    fn wait_until_stored(&mut self, nodes: &[usize]) {
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        for &node in nodes {
            self.ring.wait_until("the store has every item", |ring| {
                let store = ring.serving(node).and_then(|_| ring.try_store(node));
                let items = store.and_then(|mut it| try_ask(&mut it, READ));
                items.is_some_and(|it| distinct(&it).is_superset(&acknowledged))
            });
        }
    }
}

/// A seeded random number generator, which uses the `SplitMix64` algorithm.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from(mixed >> 33).unwrap() % end
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}

pub(super) fn try_ask(client: &mut Connection, request: &[&str]) -> Option<Reply> {
    let reply = client.pipeline(&[request]).ok()?.pop();
    reply.filter(|it| !matches!(it, Reply::Error(_)))
}

fn distinct(list: &Reply) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    for item in list.texts() {
        assert_eq!(items.replace(item), None, "a write was applied twice");
    }
    items
}

/// Writes unique items. A failed write is not retried, so no item is sent twice.
fn write_items(address: SocketAddr, load: u32, acknowledged: &Weak<Acknowledged>) {
    let (mut client, mut number) = (None, 0);
    while acknowledged.strong_count() > 0 {
        number += 1;
        let item = format!("{address}/{load}/{number}/{}", "x".repeat(number % 7 * 20));
        client = client.or_else(|| Connection::to(address).ok());
        let reply = client
            .as_mut()
            .and_then(|it| try_ask(it, &["RPUSH", "list", &item]));
        match reply.and(acknowledged.upgrade()) {
            Some(acknowledged) => acknowledged.lock().unwrap().extend([item]),
            None => client = None,
        }
        thread::sleep(WRITE_INTERVAL);
    }
}
