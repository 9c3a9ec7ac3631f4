//! Provides a simulated ring without an operator, in which the test itself sends each node its
//! desired state. Also has the conditions that tests wait for.

use std::ops::{Deref, DerefMut, Range};
use std::time::Duration;

use dynomite_api::contract::{
    DesiredWriteOrder, Distrust, Grant, HealthSettings, NodeDesired, NodePhase,
};
use dynomite_engine::{Engine, RunState};
use dynomite_lifecycle::Event;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::{DesiredOrder, OrderFacts, OrderRole};
use dynomite_protocol::rescale::DesiredRescale;
use dynomite_sim::mutation::Without;
use dynomite_sim::ring::{Disk, Freeze, Node, Pace, Ring};
use dynomite_sim::store::StoreFiles;
use dynomite_sim::time::ms;
use serde_json::json;

/// How long a request may take.
pub(super) const TIMEOUT: Duration = ms(2000);
/// How often the nodes are reviewed: probed for readiness, and checked for whether they need a full
/// copy from a donor.
const REVIEW_INTERVAL: Duration = ms(200);
/// A replica gets a full copy when this many consecutive reviews find it `apart` (diverged).
const DIVERGED_THRESHOLD_REVIEWS: u32 = 10;

/// The shape and the settings of a ring.
#[derive(Debug, Clone)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) racks: usize,
    pub(super) tokens: usize,
    pub(super) level: Consistency,
    pub(super) desired: Option<DesiredOrder>,
    pub(super) rescale: Option<DesiredRescale>,
    /// The longest time that a message takes between two nodes.
    pub(super) delay: Duration,
    /// By how much the clock of each rack is ahead of the rack before it.
    pub(super) skew: Duration,
    /// Whether the last rack is in another datacenter.
    pub(super) abroad: bool,
    /// Whether the nodes have volumes.
    pub(super) lasting: bool,
    /// The Redis databases that a random workload uses. Node 0 and its replicas hold databases
    /// 1 to 15.
    pub(super) databases: &'static [u8],
    pub(super) timeout: Duration,
    pub(super) without: Without,
}

impl Plan {
    /// A ring of `racks` racks with one token, at `DC_QUORUM` and with leader-based replication.
    pub(super) fn racks(racks: usize) -> Self {
        Self {
            seed: 1,
            racks,
            tokens: 1,
            level: Consistency::DcQuorum,
            desired: Some(DesiredOrder::default()),
            rescale: None,
            delay: ms(2),
            skew: Duration::ZERO,
            abroad: false,
            lasting: false,
            databases: &[0],
            timeout: TIMEOUT,
            without: Without::Nothing,
        }
    }

    pub(super) fn lasting(racks: usize) -> Self {
        Self {
            lasting: true,
            ..Self::racks(racks)
        }
    }

    /// The configuration that the operator would send to a node's sidecar, before the node has a
    /// pod.
    pub(super) fn document(&self, node: usize) -> NodeDesired {
        let is_abroad = |node| self.abroad && node / self.tokens + 1 == self.racks;
        // Build one description of each node, because the same fields serve for the node itself, in
        // the list of peers and in the list of donors.
        let member = |node: usize| {
            json!({
                "name": format!("n{node}"), "host": format!("n{node}"), "port": 8101,
                "address": format!("n{node}"), "rack": format!("r{}", node / self.tokens),
                "datacenter": if is_abroad(node) { "dc2" } else { "dc1" },
                "token": token(node % self.tokens, self.tokens),
            })
        };
        let others = || (0..self.racks * self.tokens).filter(|other| *other != node);
        let is_replica = |it: &usize| {
            it % self.tokens == node % self.tokens && is_abroad(*it) == is_abroad(node)
        };
        let first_group = (self.databases != [0]).then(|| token(0, self.tokens));
        let level = self.level.to_string();
        let document = json!({
            "cluster": {"namespace": "data", "name": "ring", "uid": "cluster-uid"},
            "clusterGeneration": 1, "generation": 1, "serve": true,
            "node": member(node),
            "peers": others().map(member).collect::<Vec<_>>(),
            "donors": others().filter(is_replica).map(member).collect::<Vec<_>>(),
            "consistency": {"read": level, "write": level},
            "order": self.order(), "rescale": self.rescale,
            "archive": self.desired.is_some_and(|it| it.archives).then(crate::archive::order),
            "engine": {"timeoutMs": self.timeout.as_millis(), "settings": {"share_clients": "false"}},
            "store": {"kind": "redis", "persistence": if self.lasting { "aof" } else { "none" }, "maxMemoryBytes": 0},
            "log": {"backlogBytes": self.lasting.then_some(1 << 20), "firstGroup": first_group},
            "health": HealthSettings::default(),
        });
        serde_json::from_value(document).unwrap()
    }

    fn order(&self) -> DesiredWriteOrder {
        self.desired
            .map_or(DesiredWriteOrder::Classical, |desired| {
                DesiredWriteOrder::One {
                    wait_seconds: desired.wait.map(|it| it.as_secs().try_into().unwrap()),
                }
            })
    }
}

pub(super) fn token(index: usize, count: usize) -> u32 {
    u32::MAX / u32::try_from(count).unwrap() * u32::try_from(index).unwrap() + 1000
}

/// A simulated ring that a test controls. Node `n` is in rack `n / tokens`, and has token `n %
/// tokens`.
pub(super) struct Testbed {
    pub(super) plan: Plan,
    pub(super) ring: Ring,
    /// Whether a replica that stays `apart` (diverged) is told to make a full copy. Otherwise the
    /// ring must heal without one.
    pub(super) copies_when_apart: bool,
    diverged_reviews: Vec<u32>,
    /// The files of each node's store at the last periodic check. A killed node restarts with these
    /// files.
    synced: Vec<StoreFiles>,
    review_at: Duration,
}

impl Deref for Testbed {
    type Target = Ring;

    fn deref(&self) -> &Ring {
        &self.ring
    }
}

impl DerefMut for Testbed {
    fn deref_mut(&mut self) -> &mut Ring {
        &mut self.ring
    }
}

impl Testbed {
    /// Starts a ring with empty stores, and runs it until it serves.
    pub(super) fn new(plan: Plan) -> Self {
        let mut world = Self::starting(plan);
        if world.plan.desired.is_some() {
            world.expect(ms(5000), "the order begins", Self::is_in_sync);
        } else {
            world.run(ms(500));
        }
        world
    }

    /// A ring with empty stores; its engines have not connected yet.
    pub(super) fn starting(plan: Plan) -> Self {
        let names = (0..plan.racks * plan.tokens).map(|node| format!("n{node}"));
        let mut ring = Ring::new(plan.seed, names, plan.without);
        ring.network.delay = plan.delay;
        ring.databases = plan.databases;
        ring.pace = Pace {
            command: 10,
            copy: 150,
            sync: 8,
            ..Pace::default()
        };
        let mut world = Self {
            synced: vec![StoreFiles::default(); ring.nodes.len()],
            diverged_reviews: vec![0; ring.nodes.len()],
            plan,
            ring,
            copies_when_apart: false,
            review_at: REVIEW_INTERVAL,
        };
        for node in world.all() {
            let ahead = world.plan.skew * u32::try_from(node / world.plan.tokens).unwrap();
            world.nodes[node].clock_ms = ahead.as_millis().try_into().unwrap();
            world.start(node, true);
        }
        world
    }

    /// The indexes of the ring's nodes. Leaves out old pods that still run after they were
    /// replaced.
    pub(super) fn all(&self) -> Range<usize> {
        0..self.plan.racks * self.plan.tokens
    }

    /// The nodes with the same token, this node included.
    pub(super) fn replicas(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (node % self.plan.tokens..self.all().end).step_by(self.plan.tokens)
    }

    /// Starts a pod. Any replica may be its donor, also a replica that is behind.
    fn start(&mut self, node: usize, bootstraps: bool) {
        let uid = format!("pod-{:x}", self.random.below(u64::MAX));
        let mut document = self.plan.document(node);
        document.node.pod_uid.clone_from(&uid);
        document.grant = bootstraps.then(|| Grant::Bootstrap {
            pod_uid: uid.clone(),
        });
        self.random.shuffle(&mut document.donors);
        let disk = &mut self.ring.nodes[node].disk;
        if !self.plan.lasting {
            *disk = Disk::default();
        }
        if let Some(saved) = &disk.desired {
            document.rescale.clone_from(&saved.rescale);
        }
        disk.desired = Some(document);
        self.synced[node] = disk.files.clone();
        self.start_pod(node, uid, format!("n{node}"), 0);
    }

    /// Changes a node's desired state, sends it to the node, and makes its engine reload the list
    /// of peers at once.
    pub(super) fn edit(&mut self, node: usize, change: impl FnOnce(&mut NodeDesired)) {
        let pod = &self.nodes[node];
        let Some(mut document) = pod.disk.desired.clone().filter(|_| pod.has_pod()) else {
            return;
        };
        change(&mut document);
        document.generation += 1;
        self.assign(node, document).unwrap();
        self.read_seeds(node);
    }

    /// Sends a node the settings for leader-based replication from the test's [`Plan`].
    pub(super) fn tell_desired(&mut self, node: usize) {
        let order = self.plan.order();
        self.edit(node, |document| document.order = order);
    }

    /// Orders a node to discard its proof, and to copy a replica that needs no copy itself.
    pub(super) fn distrust(&mut self, node: usize) {
        let pod = &self.nodes[node];
        let distrust = pod
            .proof()
            .and_then(|it| it.since)
            .map(|proof_since| Distrust {
                pod_uid: pod.uid.clone(),
                proof_since,
                why: "the test asks for a copy".to_owned(),
                drops: None,
            });
        let mut donors = self.plan.document(node).donors;
        self.random.shuffle(&mut donors);
        donors.sort_by_key(|donor| {
            self.nodes
                .iter()
                .any(|it| it.name == donor.name && it.facts().needs_copy)
        });
        self.edit(node, |document| {
            (document.distrust, document.donors) = (distrust, donors);
        });
    }

    /// Like [`Self::distrust`], with `donor` as the only donor.
    pub(super) fn distrust_for(&mut self, node: usize, donor: usize) {
        self.distrust(node);
        let name = self.nodes[donor].name.clone();
        self.edit(node, |it| it.donors.retain(|donor| donor.name == name));
    }

    /// Whether a node is serving, and has not been told to discard its proof.
    pub(super) fn keeps_data(&self, node: usize) -> bool {
        let pod = &self.nodes[node];
        pod.outline()
            .is_some_and(|it| it.phase == NodePhase::Serving)
            && !pod.is_distrusted()
    }

    /// Kills the pod, which loses all data that it has not synced.
    pub(super) fn kill(&mut self, node: usize) {
        self.ring.cut_power(node, self.synced[node].clone());
    }

    pub(super) fn begin_stop(&mut self, node: usize) {
        self.tell(node, Event::Terminate);
    }

    /// Shuts the pod down gracefully.
    pub(super) fn stop(&mut self, node: usize) {
        self.begin_stop(node);
        self.expect(ms(30_000), "the pod ends", |it| it.nodes[node].exited);
        self.remove_pod(node);
    }

    /// Starts a killed node. Its sidecar decides whether to resume from the node's files, or to
    /// copy another replica.
    pub(super) fn restart(&mut self, node: usize) {
        self.say(format!("n{node} starts"));
        self.start(node, false);
    }

    pub(super) fn freeze(&mut self, node: usize) {
        self.ring.freeze(node, Freeze::Pod);
    }

    pub(super) fn freeze_store(&mut self, node: usize) {
        self.ring.freeze(node, Freeze::Store);
    }

    /// Sets the engine's run state through the admin port, as an administrator would. If the
    /// sidecar notices the change, it copies the data from a replica again.
    pub(super) fn set_state(&mut self, node: usize, state: RunState) {
        self.with_engine(node, |engine, now| engine.handle_state(now, state));
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.review_at <= end {
            self.ring.run(self.review_at.saturating_sub(self.ring.now));
            self.review_at += REVIEW_INTERVAL;
            for node in self.all() {
                if self.nodes[node].freeze() != Freeze::Pod {
                    self.review(node);
                }
            }
        }
        self.ring.run(end.saturating_sub(self.ring.now));
    }

    /// Probes a node, and tells it to make a full copy if its engine asks for one. If replicas stay
    /// diverged, a replica with fewer committed log entries is told to copy.
    fn review(&mut self, node: usize) {
        if self.plan.lasting {
            self.synced[node] = self.nodes[node].files(self.now);
        }
        if !self.nodes[node].is_ready() {
            self.tell(node, Event::NotReadySeen);
        }
        let facts = self.facts(node);
        let rank = |node| {
            self.facts(node)
                .position
                .map(|it| (it.committed, it.elected))
        };
        let is_behind = facts.apart && self.replicas(node).any(|it| rank(it) > rank(node));
        let looks = &mut self.diverged_reviews[node];
        *looks = if is_behind { *looks + 1 } else { 0 };
        let must_yield = self.copies_when_apart && *looks > DIVERGED_THRESHOLD_REVIEWS;
        if (facts.needs_copy || must_yield) && self.keeps_data(node) {
            self.distrust(node);
        }
    }

    /// Runs until the condition `holds` is true. Returns false if that does not happen within
    /// `limit`.
    pub(super) fn reaches(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let start = self.now;
        while !holds(self) {
            let waited = self.now.saturating_sub(start);
            if waited >= limit {
                return false;
            }
            self.run((waited / 16).clamp(ms(1), ms(50)));
        }
        true
    }

    #[track_caller]
    pub(super) fn expect(&mut self, limit: Duration, what: &str, holds: impl Fn(&Self) -> bool) {
        let reached = self.reaches(limit, holds);
        assert!(reached, "not within {limit:?}: {what}\n{}", self.report());
    }

    pub(super) fn facts(&self, node: usize) -> OrderFacts {
        self.nodes[node].facts()
    }

    pub(super) fn state(&self, node: usize) -> Option<RunState> {
        self.nodes[node].engine().map(Engine::state)
    }

    /// The leader of `node`'s token, if there is a leader that a majority of the replicas follows.
    pub(super) fn leader(&self, node: usize) -> Option<usize> {
        self.replicas(node).find(|&replica| {
            let facts = self.facts(replica);
            facts.role == OrderRole::Leader && facts.majority
        })
    }

    /// Whether every node serves, may vote, and has all log entries of its leader. A majority must
    /// follow that leader.
    pub(super) fn is_in_sync(&self) -> bool {
        self.all().all(|node| {
            let Some(leader) = self.leader(node) else {
                return false;
            };
            let entry = |node| self.facts(node).position.map(|it| it.entry());
            let facts = self.facts(node);
            (node == leader || facts.role == OrderRole::Follower)
                && facts.leader == format!("r{}", leader / self.plan.tokens)
                && self.keeps_data(node)
                && facts.admitted
                && facts.majority
                && self.state(node) == Some(RunState::Normal)
                && entry(node) == entry(leader)
        })
    }

    pub(super) fn difference(&self) -> Option<String> {
        self.ring.difference(self.plan.skew.is_zero())
    }

    /// Waits until all replicas have the same entries and the same data.
    #[track_caller]
    pub(super) fn settle(&mut self, limit: Duration) {
        self.expect(limit, "the replicas are in sync and equal", |world| {
            world.is_in_sync() && world.difference().is_none()
        });
        assert_eq!(self.complaints, [""; 0]);
    }

    pub(super) fn rack_reads(&self) -> u64 {
        let engines = self.nodes.iter().filter_map(Node::engine);
        engines.map(|it| it.report().rack_reads).sum()
    }

    pub(super) fn confirmed_on_receipt(&self) -> u64 {
        let engines = self.nodes.iter().filter_map(Node::engine);
        engines.map(|it| it.report().confirmed_on_receipt).sum()
    }

    /// The state of the ring, for the message of a failed test.
    pub(super) fn report(&self) -> String {
        let mut lines = vec![format!("{:?} in {:?}", self.now, self.plan)];
        lines.extend(self.nodes.iter().map(Node::describe));
        lines.extend(self.difference());
        lines.join("\n")
    }
}
