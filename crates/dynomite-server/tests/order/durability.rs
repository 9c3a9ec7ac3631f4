//! Power cuts and failing disks, under real stores, engines and sidecars.
//!
//! A long run tries each case on each store. Otherwise the releases of Redis and Valkey share the cases.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use dynomite_protocol::order::OrderRole;
use dynomite_rig::{Connection, Disk, DiskFault, NodeProcess, Reply, SidecarRing, Tail, stores};

use crate::{PROGRAM, is_long};

const ALL: [usize; 3] = [0, 1, 2];
const LEADER: usize = 0;
const FOLLOWER: usize = 1;
const READ: &[&str] = &["LRANGE", "list", "0", "-1"];
const WRITE_PAUSE: Duration = Duration::from_millis(100);
/// A sidecar restarts a store that hangs for this long.
const RESTART: Duration = Duration::from_mins(1);
const STALL: Duration = Duration::from_secs(3);

type Acknowledged = Mutex<BTreeSet<String>>;

/// A ring, and the items that it has promised to keep.
struct Trial {
    acknowledged: Arc<Acknowledged>,
    ring: SidecarRing,
    is_durable: bool,
}

impl Trial {
    fn start(store: &Path, is_durable: bool) -> Option<Self> {
        println!("{}", store.display());
        let programs = SidecarRing::programs(PROGRAM, store.to_owned())?;
        let ring = SidecarRing::on_disks(programs, |it| {
            it.log.is_durable = is_durable;
            // After a power cut, a ring waits this long until no old request can return.
            it.engine.timeout_ms = 1000;
            it.engine
                .settings
                .insert("allow_flush".into(), "true".into());
        });
        let mut trial = Self {
            acknowledged: Arc::default(),
            ring,
            is_durable,
        };
        trial.by_role();
        Some(trial)
    }

    /// A client of each node writes until the trial ends, through all faults.
    fn under_load(store: &Path, is_durable: bool) -> Option<Self> {
        let mut trial = Self::start(store, is_durable)?;
        for node in ALL {
            let address = trial.ring.node(node).site().clients();
            let acknowledged = Arc::downgrade(&trial.acknowledged);
            thread::spawn(move || write_items(address, &acknowledged));
        }
        trial.wait_for_writes();
        Some(trial)
    }

    /// Waits until all nodes count, and returns them with the leader first. If the leader then changes, a test
    /// only tries another case.
    fn by_role(&mut self) -> [usize; 3] {
        self.ring.wait_until("all nodes count", |ring| {
            let counts = |node| {
                ring.serving(node)
                    .is_some_and(|it| it.is_durable == self.is_durable)
            };
            ALL.into_iter().all(counts)
        });
        let mut nodes = ALL;
        nodes.sort_by_key(|it| self.ring.serving(*it).unwrap().role != OrderRole::Leader);
        nodes
    }

    fn disk(&self, node: usize) -> Disk {
        Disk::of(self.ring.node(node))
    }

    /// Some of these writes begin after the call, because each client has only one write under way.
    fn wait_for_writes(&mut self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let enough = count() + 2 * ALL.len();
        self.ring
            .wait_until("writes are acknowledged", |_| count() >= enough);
    }

    fn stall_stores(&self, nodes: &[usize]) {
        for node in nodes {
            self.disk(*node).fail(NodeProcess::Store, DiskFault::Stall);
        }
    }

    fn wait_for_hit(&mut self, nodes: &[usize]) {
        let disks: Vec<_> = nodes.iter().map(|it| self.disk(*it)).collect();
        self.ring.wait_until("a store meets the fault", |_| {
            disks.iter().any(Disk::is_hit)
        });
    }

    fn cut_power(&mut self, nodes: &[usize], tail: Tail) {
        self.ring.switch(nodes, false);
        for node in nodes {
            self.disk(*node).lose_power(tail);
        }
    }

    /// Waits for an answer other than an error.
    fn ask(&mut self, node: usize, request: &[&str]) -> Reply {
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
    fn lost_with(&mut self, nodes: &[usize]) -> Vec<String> {
        self.ring.switch(nodes, true);
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        let items = distinct(&self.ask(nodes[0], READ));
        acknowledged.difference(&items).cloned().collect()
    }

    /// These nodes take writes again, and each of their stores has each acknowledged item once.
    fn recovers_with(&mut self, nodes: &[usize]) {
        assert_eq!(
            self.lost_with(nodes),
            [""; 0],
            "acknowledged writes are lost"
        );
        self.wait_for_writes();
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

fn try_ask(client: &mut Connection, request: &[&str]) -> Option<Reply> {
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

/// Sends no item twice.
fn write_items(address: SocketAddr, acknowledged: &Weak<Acknowledged>) {
    let (mut client, mut number) = (None, 0);
    while acknowledged.strong_count() > 0 {
        number += 1;
        let item = format!("{address}/{number}");
        client = client.or_else(|| Connection::to(address).ok());
        let reply = client
            .as_mut()
            .and_then(|it| try_ask(it, &["RPUSH", "list", &item]));
        match reply.and(acknowledged.upgrade()) {
            Some(acknowledged) => acknowledged.lock().unwrap().extend([item]),
            None => client = None,
        }
        thread::sleep(WRITE_PAUSE);
    }
}

/// The stores of a case, with Kvrocks if the case `is_for_kvrocks` in a short run too.
fn stores_of(is_for_kvrocks: bool) -> Vec<PathBuf> {
    let kvrocks = stores::kvrocks().filter(|_| is_for_kvrocks || is_long());
    stores::each().into_iter().chain(kvrocks).collect()
}

fn durable_trials(stores: Vec<PathBuf>) -> impl Iterator<Item = Trial> {
    stores
        .into_iter()
        .filter_map(|it| Trial::under_load(&it, true))
}

#[test]
fn without_durability_a_power_cut_loses_acknowledged_writes() {
    for store in stores_of(true) {
        let Some(mut trial) = Trial::under_load(&store, false) else {
            return;
        };
        // Redis must not get to its next sync. Kvrocks leaves that sync to the sidecar, which these disks ignore.
        if !stores::is_kvrocks(&store) {
            trial.stall_stores(&ALL);
        }
        trial.wait_for_writes();
        trial.cut_power(&ALL, Tail::Nothing);
        assert_ne!(trial.lost_with(&ALL), [""; 0]);
    }
}

/// A ring that answered before a follower's sync would lose that write here.
#[test]
fn the_followers_have_every_write_if_the_leader_never_returns() {
    for mut trial in durable_trials(stores_of(true)) {
        let [_, followers @ ..] = trial.by_role();
        trial.stall_stores(&followers);
        trial.wait_for_hit(&followers);
        trial.cut_power(&ALL, Tail::Torn);
        trial.recovers_with(&followers);
    }
}

#[test]
fn a_lagging_follower_and_one_other_volume_have_every_write() {
    for survivor in [LEADER, FOLLOWER] {
        for mut trial in durable_trials(stores_of(survivor == LEADER)) {
            let nodes @ [.., lagging] = trial.by_role();
            trial.stall_stores(&[lagging]);
            trial.wait_for_writes();
            trial.stall_stores(&[nodes[survivor]]);
            trial.wait_for_hit(&[nodes[survivor]]);
            trial.cut_power(&ALL, Tail::Nothing);
            trial.recovers_with(&[lagging, nodes[survivor]]);
        }
    }
}

#[test]
fn torn_files_repeat_no_write_after_a_second_power_cut() {
    for mut trial in durable_trials(stores_of(false)) {
        let [leader, followers @ ..] = trial.by_role();
        trial.stall_stores(&followers);
        trial.wait_for_hit(&followers);
        trial.ring.switch(&ALL, false);
        trial.cut_power(&[followers[0]], Tail::Torn);
        trial.cut_power(&[followers[1], leader], Tail::Zeros);
        // The leader would win, and its copy would replace the torn files.
        trial.recovers_with(&followers);
        trial.cut_power(&followers, Tail::Torn);
        trial.recovers_with(&ALL);
    }
}

#[test]
fn flushed_keys_do_not_return_from_a_replica_that_was_off() {
    for store in stores_of(false) {
        let Some(mut trial) = Trial::start(&store, true) else {
            return;
        };
        let [leader, follower, stale] = trial.by_role();
        trial.ask(leader, &["SET", "flushed", "1"]);
        trial.ring.wait_until("the replica has the key", |ring| {
            let store = ring.try_store(stale);
            store.and_then(|mut it| try_ask(&mut it, &["GET", "flushed"])) == Some(Reply::of("1"))
        });
        trial.cut_power(&[stale], Tail::Nothing);
        trial.ask(leader, &["FLUSHALL"]);
        trial.cut_power(&[leader, follower], Tail::Nothing);
        trial.ring.switch(&[leader, stale], true);
        assert_eq!(trial.ask(stale, &["GET", "flushed"]), Reply::Nil);
    }
}

#[test]
fn a_copy_is_on_its_disk_once_it_counts() {
    for mut trial in durable_trials(stores_of(true)) {
        let [_, newcomer, lagging] = trial.by_role();
        trial.cut_power(&[newcomer], Tail::Nothing);
        trial.disk(newcomer).replace();
        trial.ring.switch(&[newcomer], true);
        trial.by_role();
        trial.stall_stores(&[lagging]);
        trial.wait_for_writes();
        trial.cut_power(&ALL, Tail::Nothing);
        trial.recovers_with(&[newcomer, lagging]);
    }
}

/// The other replicas go on, and the replica returns with its disk. In a long run, a power cut then tries its files.
fn costs_one_replica(fault: DiskFault) {
    for role in [LEADER, FOLLOWER] {
        let turn = fault as usize + role;
        for mut trial in durable_trials(stores_of(turn.is_multiple_of(2))) {
            println!("role {role}");
            let mut others = trial.by_role().to_vec();
            let (node, begun) = (others.remove(role), Instant::now());
            for process in [NodeProcess::Store, NodeProcess::Engine] {
                trial.disk(node).fail(process, fault);
            }
            trial.wait_for_hit(&[node]);
            trial.recovers_with(&others);
            if fault == DiskFault::Stall {
                assert!(
                    begun.elapsed() < RESTART,
                    "only the restart of its store has replaced the replica"
                );
                thread::sleep(STALL.saturating_sub(begun.elapsed()));
            }
            trial.disk(node).mend();
            trial.recovers_with(&ALL);
            if !is_long() {
                continue;
            }
            trial.by_role();
            trial.cut_power(&[others[0]], Tail::Nothing);
            trial.wait_for_writes();
            trial.cut_power(&ALL, Tail::Nothing);
            trial.recovers_with(&[node, others[0]]);
        }
    }
}

#[test]
fn a_full_disk_costs_one_replica() {
    costs_one_replica(DiskFault::Full);
}

#[test]
fn a_failed_sync_costs_one_replica() {
    costs_one_replica(DiskFault::FailedSync);
}

#[test]
fn a_stalled_disk_costs_one_replica() {
    costs_one_replica(DiskFault::Stall);
}
