//! Defines the *world*: one simulated ring with its Kubernetes namespace, its clients and its
//! operator. Simulated time passes in fixed steps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use dynomite_api::crd::{DynomiteCluster, DynomiteClusterSpec};
use dynomite_lifecycle::ProcessName;
use dynomite_planner::{Defaults, KubernetesNode, Planned, Seen};
use serde_json::json;

use crate::api_server::Server;
use crate::application::Application;
use crate::kubernetes::PodRuntime;
use crate::mutation::Without;
use crate::operator::SimulatedOperator;
use crate::oracle::Oracle;
use crate::random::Random;
use crate::ring::{Node, Pace, Ring};
use crate::time::ms;

/// The length of one step of the simulation, in milliseconds.
pub const STEP_MS: u64 = 50;
/// The letters of the racks and zones of a ring with up to three racks.
pub(crate) const RACKS: [&str; 3] = ["a", "b", "c"];
const MORE_RACKS: [&str; 5] = ["a", "b", "c", "d", "e"];
pub(crate) const DATACENTERS: [&str; 3] = ["dc1", "dc2", "dc3"];
/// The image of an older release, whose sidecars and engines support only database 0.
pub(crate) const EARLIER_IMAGE: &str = "operator:0";

#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each answers a question of its own"
)]
pub struct WorldConfig {
    /// The index of the datacenter, counted from 0.
    pub datacenter: usize,
    /// Whether another datacenter is the home. If so, the checks allow no lost write when this
    /// datacenter loses its stores.
    pub follows: bool,
    /// Whether the spec asks for local writes, which a follower datacenter acknowledges without
    /// waiting for the home.
    pub writes_locally: bool,
    pub racks: usize,
    /// The number of nodes in each rack.
    pub nodes: u32,
    /// The largest number of nodes in each rack, if the ring is rescaled.
    pub grows_to: Option<u32>,
    /// Whether the nodes have volumes, so that their data survives a restart.
    pub persistent: bool,
    /// Whether writes need a quorum.
    pub quorum: bool,
    /// Whether the spec has `durability: Disk`. The checks then allow no lost write after any
    /// crash.
    pub durable: bool,
    /// Whether engines start in the state `NORMAL`. Otherwise they start on standby.
    pub starts_normal: bool,
    /// On average, a client writes once in this many steps. 0 means never.
    pub write_every: u64,
    /// The databases that the clients use from the start.
    pub databases: &'static [u8],
    /// Whether the operator gives its pods the image of an older release, which supports only
    /// database 0.
    pub has_earlier_images: bool,
    /// Whether to check that each token always has enough ready replicas, once it has had enough.
    pub calm: bool,
    /// The maximum age of the operator's view of the Kubernetes objects, in milliseconds. With 0,
    /// the view is never stale.
    pub stale_ms: u64,
    /// How long the operator is down in the scenario `OperatorAway`, in milliseconds.
    pub away_ms: u64,
    /// Whether a stale view is stale for all kinds of object together. Otherwise some kinds lag and
    /// others do not.
    pub stale_at_once: bool,
    /// Whether the spec asks for the classical (leaderless) mode, instead of the default mode with
    /// leaders.
    pub classical: bool,
    /// Whether the run has faults, such as partitions, that make serving replicas miss writes for a
    /// while.
    pub misses_writes: bool,
    /// Whether no write may be lost, because every node that stops shuts down gracefully.
    pub in_order: bool,
    /// Whether machines come back from a power cut with a wrong clock.
    pub skews_clocks: bool,
    /// Whether each zone has a second Kubernetes node.
    pub spare: bool,
    /// Whether volumes are local to the Kubernetes node on which their pod first ran.
    pub local: bool,
    /// One in this many calls of the operator fails, before or after it has taken effect. 0 means
    /// never.
    pub errors: u64,
    /// Whether a paused operator sometimes resumes and executes its old plan much later.
    pub late: bool,
    /// The safeguard of the product that a mutation test disables in this run.
    pub without: Without,
}

impl Default for WorldConfig {
    fn default() -> Self {
        Self {
            datacenter: 0,
            follows: false,
            writes_locally: false,
            racks: 3,
            nodes: 2,
            grows_to: None,
            persistent: true,
            quorum: true,
            durable: false,
            starts_normal: true,
            write_every: 3,
            databases: &[0],
            has_earlier_images: false,
            calm: false,
            stale_ms: 0,
            away_ms: 3_600_000,
            stale_at_once: false,
            classical: false,
            misses_writes: false,
            in_order: false,
            skews_clocks: false,
            spare: false,
            local: false,
            errors: 0,
            late: false,

            without: Without::Nothing,
        }
    }
}

impl WorldConfig {
    pub(crate) fn make_durable(&mut self) {
        (self.durable, self.persistent, self.quorum) = (true, true, true);
        (self.racks, self.classical) = (3, false);
    }

    /// Whether the spec must ask for leaders explicitly. A ring that starts with one rack is
    /// leaderless by default, but several databases need leaders.
    pub(crate) fn asks_for_order(&self) -> bool {
        self.racks == 1 && self.databases != [0]
    }

    /// The letters of the racks that this ring may have.
    pub(crate) fn letters(&self) -> &'static [&'static str] {
        &MORE_RACKS[..self.racks.max(RACKS.len())]
    }

    pub(crate) fn most_nodes(&self) -> u32 {
        self.grows_to.unwrap_or(self.nodes)
    }
}

/// One simulated ring, with its Kubernetes cluster, its operator, its clients and the checks of its
/// invariants.
pub struct World {
    /// The simulated time since the start of the run, in milliseconds.
    pub now: u64,
    pub config: WorldConfig,
    pub random: Random,
    pub server: Server,
    pub ring: Ring,
    pub(crate) application: Application,
    pub operator: SimulatedOperator,
    /// The state of the invariant checks.
    pub(crate) oracle: Oracle,
    /// For each pod with a local volume, the Kubernetes node that has the volume.
    pub homes: BTreeMap<String, String>,
    /// The remaining actions of paused operators, each with the time at which that operator
    /// resumes, in milliseconds.
    pub late: Vec<(u64, Vec<Planned>)>,
    pub(crate) runtimes: BTreeMap<String, PodRuntime>,
    pub(crate) controller_at: u64,
    /// The API server's resource version when the Kubernetes controllers last ran.
    pub(crate) controller_saw: u64,
    pub(crate) addresses: u64,
}

/// The defaults of the operator's installation.
pub(crate) fn defaults(config: &WorldConfig) -> Defaults {
    let image = if config.has_earlier_images {
        EARLIER_IMAGE
    } else {
        "operator:1"
    };
    Defaults {
        sidecar_image: image.to_owned(),
        engine_image: image.to_owned(),
        image_pull_policy: None,
        knows_same_zone: true,
    }
}

fn resource(config: &WorldConfig) -> DynomiteCluster {
    let datacenter = DATACENTERS[config.datacenter];
    let racks: Vec<_> = config.letters()
        .iter()
        .take(config.racks)
        .map(|letter| json!({"name": format!("{datacenter}-{letter}"), "zone": format!("zone-{letter}")}))
        .collect();
    let level = if config.quorum { "DC_QUORUM" } else { "DC_ONE" };
    let order = config.classical.then_some("Classical");
    let order = order.or(config.asks_for_order().then_some("One"));
    // A durable ring gets its durability by default.
    let durability = (!config.durable).then_some("Memory");
    let afterwards = (!config.durable).then_some("Serve");
    let medium = if config.persistent { "Volume" } else { "None" };
    serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {
            "name": "ring", "namespace": "data", "uid": format!("{datacenter}-uid"), "generation": 1,
            "creationTimestamp": "2026-01-01T00:00:00Z",
        },
        "spec": {
            "datacenter": datacenter, "racks": racks, "nodesPerRack": config.nodes,
            "consistency": {"read": level, "write": level, "order": order, "durability": durability},
            "recovery": {"afterwards": afterwards},
            // The simulated network has neither passwords nor TLS.
            "access": {"passwordRequired": false},
            "tls": {"clients": "disabled", "peers": "optional"},
            "store": {"image": "docker.io/valkey/valkey:8.1"},
            "storage": {"medium": medium},
        },
    }))
    .expect("a resource of the schema")
}

/// Creates a ring with all nodes that this number of datacenters may ever have. No pod runs yet.
pub(crate) fn new_ring(seed: u64, config: &WorldConfig, datacenters: usize) -> Ring {
    let racks = DATACENTERS[..datacenters].iter().flat_map(|name| {
        config
            .letters()
            .iter()
            .map(move |rack| format!("{name}-{rack}"))
    });
    let names = racks
        .flat_map(|rack| (0..config.most_nodes()).map(move |node| format!("ring-{rack}-{node}")));
    let mut ring = Ring::new(!seed, names, config.without);
    ring.starts_normal = config.starts_normal;
    ring.databases = config.databases;
    ring.network.delay = ms(ring.random.choose(&[1, 4, 15]));
    ring.pace = Pace {
        command: 10,
        copy: 900,
        load: 300,
        rewrite: 10_000,
        sync: 20,
    };
    ring
}

impl World {
    /// A world in which an administrator has just applied a `DynomiteCluster`.
    pub fn new(seed: u64, config: WorldConfig) -> Self {
        Self::around(new_ring(seed, &config, 1), seed, config)
    }

    pub(crate) fn around(ring: Ring, seed: u64, config: WorldConfig) -> Self {
        let mut server = Server::new(resource(&config));
        let mut hosts = BTreeMap::new();
        let racks = server.resource.spec.racks.iter();
        for zone in racks.filter_map(|rack| rack.zone.clone()) {
            for suffix in ["", "-spare"].iter().take(1 + usize::from(config.spare)) {
                let name = format!("host-{zone}{suffix}");
                let label = ("kubernetes.io/hostname".to_owned(), name.clone());
                let node = KubernetesNode {
                    zone: Some(zone.clone()),
                    schedulable: true,
                    host_labels: [label].into(),
                    ..KubernetesNode::default()
                };
                hosts.insert(name, node);
            }
        }
        server.objects.kubernetes_nodes = Seen::Known(hosts);
        let mut world = Self {
            application: Application::new(&config),
            now: 0,
            config,
            random: Random::new(seed),
            server,
            ring,
            operator: SimulatedOperator::default(),
            oracle: Oracle::default(),

            homes: BTreeMap::new(),
            late: Vec::new(),
            runtimes: BTreeMap::new(),
            controller_at: 0,
            controller_saw: 0,
            addresses: 0,
        };
        world.oracle.learn_spec(&world.server.resource);
        world
    }

    /// Adds a line to the log of the run.
    pub fn say(&mut self, line: impl AsRef<str>) {
        self.ring.say(line);
    }

    pub fn edit(&mut self, change: impl FnOnce(&mut DynomiteClusterSpec)) {
        change(&mut self.server.resource.spec);
        *self.server.resource.metadata.generation.get_or_insert(1) += 1;
        self.server.resource.metadata.resource_version = Some(self.server.bump());
        self.oracle.learn_spec(&self.server.resource);
        self.say("the spec is changed");
    }

    /// Advances the world by one step. `Err` describes a violated invariant.
    pub fn step(&mut self) -> Result<(), String> {
        self.ring
            .run(ms(self.now + STEP_MS).saturating_sub(self.ring.now));
        self.follow_ring()
    }

    /// Completes a step after the ring's nodes have advanced: runs Kubernetes, the application, the
    /// operator and the invariant checks.
    pub(crate) fn follow_ring(&mut self) -> Result<(), String> {
        self.now += STEP_MS;
        self.oracle.ledger.follow_map(&self.ring);
        self.follow_takeovers();
        self.kubernetes();
        self.run_application();
        self.operate();
        self.late_leader();

        self.check();
        match self.oracle.violation.take() {
            Some(violation) => Err(violation),
            None => Ok(()),
        }
    }

    /// Advances the world by at least `ms` milliseconds.
    pub fn steps(&mut self, ms: u64) -> Result<(), String> {
        let until = self.now + ms;
        while self.now < until {
            self.step()?;
        }
        Ok(())
    }

    /// Runs the simulation until `holds` is true. Fails if that takes more than `bound`
    /// milliseconds.
    pub fn until(
        &mut self,
        what: &str,
        bound: u64,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let limit = self.now + bound;
        while !holds(self) {
            if self.now >= limit {
                let lacks = self.lacks();
                return Err(format!("not within {} s: {what}; {lacks}", bound / 1000));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Runs the simulation for a random time, and returns that time in milliseconds.
    pub(crate) fn pause(&mut self, least: u64, most: u64) -> Result<u64, String> {
        let pause = self.random.between(least, most);
        self.steps(pause)?;
        Ok(pause)
    }

    /// The names of the pods with running containers.
    pub(crate) fn running(&self) -> Vec<String> {
        self.nodes().map(|node| node.name.clone()).collect()
    }

    pub(crate) fn pod_uids(&self) -> Vec<String> {
        self.nodes().map(|node| node.uid.clone()).collect()
    }

    /// The name of a random running pod, or of the first node if no pod runs.
    pub(crate) fn any_node(&mut self) -> String {
        let names = self.running();
        let first = &self.ring.nodes[self.own().start].name;
        self.random.pick(&names).unwrap_or(first).clone()
    }

    pub(crate) fn any_process(&mut self) -> ProcessName {
        if self.random.one_in(2) {
            ProcessName::Store
        } else {
            ProcessName::Engine
        }
    }

    /// The indexes of this datacenter's nodes in the ring.
    pub(crate) fn own(&self) -> Range<usize> {
        let count = self.config.letters().len() * self.config.most_nodes() as usize;
        let first = self.config.datacenter * count;
        first..first + count
    }

    /// The nodes with a running pod.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.ring.nodes[self.own()]
            .iter()
            .filter(|node| node.has_pod())
    }

    pub(crate) fn node(&self, name: &str) -> Option<&Node> {
        self.nodes().find(|node| node.name == name)
    }

    /// A node's index in the ring, whether or not the node has a pod.
    pub(crate) fn index(&self, name: &str) -> usize {
        let found = self.ring.nodes.iter().position(|node| node.name == name);
        found.expect("scenarios declare only the nodes of their racks")
    }

    pub(crate) fn node_mut(&mut self, name: &str) -> &mut Node {
        let index = self.index(name);
        &mut self.ring.nodes[index]
    }

    /// The names of all nodes that the spec declares.
    pub fn declared(&self) -> BTreeSet<String> {
        let spec = &self.server.resource.spec;
        let names = spec.racks.iter().flat_map(|rack| {
            (0..spec.nodes_per_rack).map(move |ordinal| format!("ring-{}-{ordinal}", rack.name))
        });
        names.collect()
    }

    /// Whether every declared node is ready, according to itself and to Kubernetes.
    pub fn all_ready(&self) -> bool {
        self.declared()
            .iter()
            .all(|name| self.in_endpoints(name) && self.node(name).is_some_and(Node::is_ready))
    }

    /// Describes why the cluster has not settled: which nodes are not ready, and what the operator
    /// is doing.
    pub fn lacks(&self) -> String {
        let mut words = Vec::new();
        for name in self.declared() {
            let outline = self.node(&name).and_then(Node::outline);
            match outline {
                None => words.push(format!("{name} does not run")),
                Some(outline) if !self.ring.nodes[self.index(&name)].is_ready() => {
                    words.push(format!(
                        "{name} is {:?}: {} {:?}",
                        outline.phase, outline.message, outline.awaiting
                    ));
                }
                Some(_) => {}
            }
        }
        words.push(format!("the operator: {}", self.operator.summary()));
        words.join("; ")
    }
}
