//! Tests the restart of a node in a classical (leaderless) ring, while each of its replicas has
//! missed different quorum writes. The ring has real sidecars and no operator.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use dynomite_api::contract::{DesiredWriteOrder, NodeReport, Received};
use dynomite_local::recovery::Replicas;
use dynomite_rig::{NodeProcess, Relay, SidecarRing, stores};

const PROGRAM: &str = env!("CARGO_BIN_EXE_dynomite-local");
/// The index of the node that misses no write.
const WHOLE: usize = 1;
const KEYS_PER_CUT: u64 = 20;

struct Trial {
    ring: SidecarRing,
    /// The TCP relays through which the engines connect, so that a test can partition them. Each
    /// has the names of its two racks.
    relays: Vec<([String; 2], Relay)>,
}

impl Trial {
    /// Creates a ring in which two network partitions made the last node miss the first 20 keys,
    /// and the first node miss the other 20.
    fn after_two_cuts() -> Option<Self> {
        let programs = SidecarRing::programs(PROGRAM, stores::first()?)?;
        let relays = RefCell::new(Vec::new());
        let ring = SidecarRing::start(programs, 1, |desired| {
            desired.order = DesiredWriteOrder::Classical;
            for peer in &mut desired.peers {
                let target = SocketAddr::new(peer.host.parse().unwrap(), peer.port);
                let relay = Relay::start(target, Duration::ZERO);
                peer.host = relay.address().ip().to_string();
                peer.port = relay.address().port();
                let racks = [desired.node.rack.clone(), peer.rack.clone()];
                relays.borrow_mut().push((racks, relay));
            }
        });
        let relays = relays.into_inner();
        let mut trial = Self { ring, relays };
        trial.wait_for_links(WHOLE, 2);
        trial.write_without(2, "first");
        trial.write_without(0, "second");
        Some(trial)
    }

    fn wait_for_links(&mut self, node: usize, count: u32) {
        self.ring
            .wait_until(&format!("{count} links are up"), |it| {
                let engine = it.report(node).and_then(|it| it.engine.as_ref());
                engine.is_some_and(|it| it.peers_connected == Some(count))
            });
    }

    fn write_without(&mut self, node: usize, prefix: &str) {
        let rack = self.ring.node(node).desired().node.rack.clone();
        let links = self.relays.iter().filter(|it| it.0.contains(&rack));
        links.for_each(|(_, relay)| relay.cut());
        // Wait until the connections have closed. Otherwise the relay would deliver their writes
        // when the partition heals.
        self.wait_for_links(WHOLE, 1);
        self.write(WHOLE, prefix);
        self.relays.iter().for_each(|(_, relay)| relay.mend());
        self.wait_for_links(WHOLE, 2);
        self.ring.wait_until("the node knows of its gap", |it| {
            it.report(node).map(missed) == Some(KEYS_PER_CUT)
        });
    }

    fn write(&self, node: usize, prefix: &str) {
        let mut client = self.ring.client(node);
        for number in 0..KEYS_PER_CUT {
            client.expect(&format!("SET {prefix}-{number} {number}"), "+OK");
        }
    }

    fn restart(&mut self, node: usize) {
        self.ring.stop(node);
        self.ring.switch(&[node], true);
        self.ring.wait_until_all_serve();
    }

    /// Kills a process of the node, and waits until the node serves again with a new proof.
    fn kill(&mut self, node: usize, process: NodeProcess) {
        let proof = self.report(node).proof.since;
        self.ring.kill(node, process);
        self.ring.wait_until("the node serves again", |it| {
            let report = it.report(node);
            report.is_some_and(|it| it.ready && it.proof.since > proof)
        });
    }

    fn report(&self, node: usize) -> &NodeReport {
        self.ring.report(node).unwrap()
    }

    fn keys(&self) -> [u64; 3] {
        [0, 1, 2].map(|node| {
            let count = self.ring.store(node).ask(&["DBSIZE"]);
            count.text().parse().unwrap()
        })
    }
}

/// How many writes the node knows that it has missed.
fn missed(report: &NodeReport) -> u64 {
    let received = report.engine.as_ref().and_then(|it| it.received.as_ref());
    let sources = received.into_iter().flat_map(Received::sources);
    sources.map(|(_, source)| source.missed()).sum()
}

#[test]
fn all_quorum_writes_stay_when_the_only_whole_replica_restarts() {
    let Some(mut trial) = Trial::after_two_cuts() else {
        return;
    };
    let advice = |node: usize| {
        let node = trial.ring.node(node);
        let replicas = Replicas::of(node);
        let obstacle = replicas.obstacle_to_stop(node.name());
        (obstacle, replicas.writes_in_trouble(node))
    };
    let (obstacle, troubles) = advice(WHOLE);
    assert!(obstacle.is_some_and(|it| it.contains("no other replica has all of its writes")));
    assert_eq!(troubles, [""; 0]);
    let (obstacle, troubles) = advice(2);
    assert_eq!(obstacle, None);
    assert!(troubles[0].contains("missed 20 writes") && troubles[0].contains("Restart it"));

    trial.restart(WHOLE);
    assert_eq!(trial.keys(), [20, 40, 20]);

    // Restart the last node first, because the first donor that it tries is missing writes.
    trial.restart(2);
    trial.restart(0);
    assert_eq!(trial.keys(), [40; 3]);
    for node in trial.ring.nodes() {
        assert_eq!(missed(trial.report(node)), 0);
    }
}

#[test]
fn a_node_that_keeps_its_files_knows_the_writes_of_its_absence() {
    let Some(mut trial) = Trial::after_two_cuts() else {
        return;
    };
    trial.ring.stop(WHOLE);
    trial.write(0, "third");
    trial.ring.switch(&[WHOLE], true);
    trial.ring.wait_until_all_serve();
    for prefix in ["first", "second", "third"] {
        let count = |node| {
            let pattern = format!("{prefix}-*");
            trial.ring.store(node).ask(&["KEYS", &pattern]).list().len()
        };
        let copies: usize = trial.ring.nodes().map(count).sum();
        assert_eq!(copies, 40, "two racks have each of the {prefix} keys");
    }
    let report = trial.report(WHOLE);
    assert_eq!(missed(report), KEYS_PER_CUT);
    assert!(!report.proof.is_approximate);
}

#[test]
fn the_only_whole_replica_keeps_its_data_through_crashes() {
    let Some(mut trial) = Trial::after_two_cuts() else {
        return;
    };
    for process in [NodeProcess::Engine, NodeProcess::Store] {
        trial.kill(WHOLE, process);
        assert_eq!(trial.keys(), [20, 40, 20], "{process:?}");
        assert!(trial.report(WHOLE).proof.is_approximate);
    }
}
