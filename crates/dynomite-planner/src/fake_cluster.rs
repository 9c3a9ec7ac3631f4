//! A small fake cluster for tests, which advances by ticks. It consists of the
//! [imitation](crate::imitation) of Kubernetes and of fake nodes whose reports a test can set. The
//! simulation uses the sidecar's real lifecycle code instead.

mod access;
mod actions;
mod advice;
mod archive;
mod datacenters;
mod engines;
mod incidents;
mod invariants;
mod kubelet;
mod person;
mod sidecars;
mod stores;

use std::collections::BTreeMap;

use dynomite_api::contract::{
    Account, AppliedPosition, ArchiveReport, Call, CallOutcome, CompareReport, ConsistencyLevel,
    NodeDesired, OrderFacts, ProofKind, Received, RestoreReport, SnapshotReport, StoreFacts,
    StoreKind,
};
use dynomite_api::crd::{ConsistencySpec, DynomiteCluster};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use crate::capabilities::backup::tests::storage;
use crate::observed::{Observed, Resources, TrialVerdict};
use crate::plan::{NextComparison, Pass, Plan, StepName};
use crate::ring::Ring;
use crate::spec::{Cluster, Defaults};
use crate::status::{Outcome, status};
use crate::steps::{history, plan};
use crate::turns::Underway;
use crate::wait::Wait;

pub(crate) use engines::Engines;

/// The page of the manual that must explain every finding (a problem of a node that the status
/// lists).
const PAGE: &str = include_str!("../../../docs/runbooks/index.md");
/// The maximum number of reconciles after which the operator must have nothing left to do.
const MAX_SETTLE_PASSES: usize = 60;

#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub(crate) struct FakeCluster {
    pub(crate) resource: DynomiteCluster,
    pub(crate) defaults: Defaults,
    pub(crate) observed: Observed,
    pub(crate) now: Timestamp,
    /// Whether reports carry the current time. Otherwise a proven node's report is always dated one
    /// hour after its proof.
    pub(crate) has_running_clocks: bool,
    /// Nodes whose sidecar does not answer the operator.
    pub(crate) mute: Vec<String>,
    /// Nodes whose sidecar answers, but whose store does not start.
    pub(crate) slow: Vec<String>,
    /// Nodes whose sidecar has just started and has not yet confirmed the proof that it remembers.
    pub(crate) starting: Vec<String>,
    /// Nodes whose warm-ups fail.
    pub(crate) failing: Vec<String>,
    /// Nodes that have copied a donor, but have not yet written that data to disk.
    pub(crate) unwritten: Vec<String>,
    /// Nodes whose store has reached its memory limit.
    pub(crate) full: Vec<String>,
    /// The facts that all stores report. The number of keys is set for each node.
    pub(crate) stores: StoreFacts,
    /// Whether each store reports its image tag as its version, instead of the version in `stores`.
    tags_are_versions: bool,
    /// Nodes with a broken store, each with the reason that it reports.
    pub(crate) broken: BTreeMap<String, &'static str>,
    /// Nodes that never receive their desired state from the operator.
    pub(crate) deaf: Vec<String>,
    /// Nodes with an image that cannot be pulled.
    pub(crate) blocked: Vec<String>,
    /// The images whose containers crash in a loop.
    pub(crate) crashing: Vec<String>,
    /// Whether the operator's answers get lost when it answers the REST calls that wait at a
    /// sidecar.
    pub(crate) unheard: bool,
    /// The state of each sidecar, by pod name.
    pub(crate) lives: BTreeMap<String, Life>,
    /// The fake object storage that holds backups.
    pub(crate) storage: storage::Storage,
    pub(crate) archive: archive::Archive,
    /// How many volumes were deleted.
    pub(crate) wiped: u32,
    /// Decides how the fake API server answers the dry run of a pod.
    pub(crate) judge: fn(&Pod) -> TrialVerdict,
    /// The fake engines. If this is `None`, the test sets what the engines report.
    pub(crate) engines: Option<Engines>,
    /// Whether the engines support databases 1 to 15. With [`Engines`] they always do.
    pub(crate) knows_databases: bool,
    /// The fake ring of another datacenter, if this ring is linked to one.
    far: Option<datacenters::Far>,
    count: u64,
}

/// The state of one fake sidecar.
#[derive(Clone, Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts of a report"
)]
pub(crate) struct Life {
    pub(crate) desired: Option<NodeDesired>,
    pub(crate) proof: Option<ProofKind>,
    pub(crate) warming: bool,
    pub(crate) keys: u64,
    pub(crate) spent: bool,
    /// Whether the store's files hold proven data.
    pub(crate) before: bool,
    /// The number of keys in the store's old files. It is set only until the data from a warm-up is
    /// written to disk.
    pub(crate) files: Option<u64>,
    /// How many warm-ups in a row have failed.
    pub(crate) failures: u32,
    /// When the node got its proof.
    pub(crate) since: Timestamp,
    /// The last time at which the node served the data that is on its volume.
    pub(crate) served_until: Option<Timestamp>,
    /// The record of which writes the store's files contain.
    pub(crate) account: Option<Account>,
    /// The position of the last write that was applied to the store's files.
    pub(crate) applied_position: Option<AppliedPosition>,
    /// Since when the node has had no proof.
    pub(crate) unproven_since: Option<Timestamp>,
    /// The node's donor.
    pub(crate) donor: String,
    /// The progress of the restore that the operator has requested.
    pub(crate) restore: Option<RestoreReport>,
    /// Labels that stand for the store's current data, and for the data that it had before a
    /// restore. Tests compare the labels instead of real keys.
    pub(crate) data: String,
    pub(crate) previous: Option<String>,
    /// The progress of the backup snapshot that the operator has requested.
    pub(crate) snapshot: Option<SnapshotReport>,
    pub(crate) archive: Option<ArchiveReport>,
    /// The IDs of the backup credentials that the sidecar holds.
    pub(crate) credentials: Vec<String>,
    /// The report on replica comparisons; `None` for a sidecar that does not support them.
    pub(crate) compare: Option<CompareReport>,
    /// The REST calls that wait at this sidecar for the operator's answer.
    pub(crate) calls: Vec<Call>,
    /// The operator's answers to the REST calls in `calls`.
    pub(crate) answered: Vec<CallOutcome>,
    /// The sequence numbers of the writes that the engine has received; `None` for an engine that
    /// does not number writes.
    pub(crate) received: Option<Received>,
    /// Whether the numbers in `received` are approximate. The next warm-up clears this.
    pub(crate) is_approximate: bool,
    pub(crate) is_partial: bool,
    /// The racks that the engine still counts for quorums, if it has not yet applied the list that
    /// the operator has sent.
    pub(crate) counts: Option<Vec<String>>,
    /// The settings that the engine was started with.
    pub(crate) started_with: Option<dynomite_api::contract::SettingsByName>,
    /// What the engine reports about replication in its token, such as its role and log position.
    pub(crate) order: OrderFacts,
    /// What the node reports about the use of Redis modules that are about to be removed.
    pub(crate) module_use: dynomite_api::contract::ModuleUse,
}

pub(crate) fn defaults() -> Defaults {
    Defaults {
        sidecar_image: "operator:1".to_owned(),
        engine_image: "operator:1".to_owned(),
        image_pull_policy: None,
        knows_same_zone: true,
    }
}

/// A `DynomiteCluster` named `ring` in the namespace `data`, with racks `a`, `b`, ... in zones
/// `zone-a`, `zone-b`, ... It is open, not durable, and gives up by a timer, so that each test
/// chooses what it needs beyond that.
pub(crate) fn resource(racks: usize, nodes: u32) -> DynomiteCluster {
    let racks: Vec<_> = (0..racks)
        .map(|i| {
            let letter = char::from(b'a' + u8::try_from(i).expect("few racks"));
            json!({"name": letter.to_string(), "zone": format!("zone-{letter}")})
        })
        .collect();
    let level = if racks.len() >= 3 {
        "DC_QUORUM"
    } else {
        "DC_ONE"
    };
    serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {
            "name": "ring", "namespace": "data", "uid": "cluster-uid", "generation": 1,
            "creationTimestamp": "2026-01-01T00:00:00Z",
        },
        "spec": {
            "datacenter": "dc1", "racks": racks, "nodesPerRack": nodes,
            "consistency": {"read": level, "write": level, "durability": "Memory"},
            "recovery": {"afterwards": "Serve"},
            "access": {"passwordRequired": false},
            "tls": {"clients": "disabled", "peers": "optional"},
            "store": {"image": "docker.io/valkey/valkey:8.1"},
        },
    }))
    .expect("a resource")
}

/// Reads and writes at `DC_ONE`, as two racks need.
pub(crate) fn at_one() -> ConsistencySpec {
    ConsistencySpec {
        read: Some(ConsistencyLevel::DcOne),
        write: Some(ConsistencyLevel::DcOne),
        ..ConsistencySpec::default()
    }
}

impl FakeCluster {
    pub(crate) fn new(resource: DynomiteCluster) -> Self {
        Self {
            resource,
            defaults: defaults(),
            observed: Observed::default(),
            now: "2026-01-01T00:01:00Z".parse().expect("a time"),
            has_running_clocks: false,
            mute: Vec::new(),
            slow: Vec::new(),
            starting: Vec::new(),
            failing: Vec::new(),
            unwritten: Vec::new(),
            full: Vec::new(),
            stores: StoreFacts::default(),
            tags_are_versions: false,
            broken: BTreeMap::new(),
            deaf: Vec::new(),
            blocked: Vec::new(),
            crashing: Vec::new(),
            unheard: false,
            lives: BTreeMap::new(),
            storage: storage::Storage::default(),
            archive: archive::Archive::default(),
            wiped: 0,
            judge: |pod| TrialVerdict::Comes(Some(Resources::of(pod.spec.as_ref()))),
            engines: None,
            knows_databases: false,
            far: None,
            count: 0,
        }
    }

    /// A new ring with one node per rack, whose `spec.store` sets only the kind.
    pub(crate) fn of_kind(kind: StoreKind, racks: usize) -> Self {
        let mut resource = resource(racks, 1);
        resource.spec.store = serde_json::from_value(json!({"kind": kind})).expect("a store");
        Self::new(resource)
    }

    /// A ring that has been reconciled until nothing is left to do.
    pub(crate) fn settled(racks: usize, nodes: u32) -> Self {
        let mut world = Self::new(resource(racks, nodes));
        world.settle();
        world
    }

    pub(crate) fn cluster(&self) -> Cluster {
        let cluster = Cluster::new(&self.resource, &self.defaults).expect("a valid resource");
        cluster.given(&self.observed)
    }

    pub(crate) fn plan(&self) -> Plan {
        let plan = plan(&self.cluster(), &self.observed, self.now);
        advice::check(&plan);
        plan
    }

    /// Calls `part` of the planner with the inputs (`Pass`) that the first step of a reconcile
    /// would get.
    pub(crate) fn in_pass<T>(&self, part: impl FnOnce(&Pass<'_>) -> T) -> T {
        let cluster = self.cluster();
        let ring = Ring::new(&cluster, &self.observed);
        part(&Pass {
            cluster: &cluster,
            observed: &self.observed,
            ring: &ring,
            underway: &Underway::new(&cluster, &self.observed, &ring, self.now),
            history: history::of(&cluster, &self.observed, &ring, self.now),
            now: self.now,
            earlier: &Plan::default(),
            compared: &NextComparison::default(),
        })
    }

    /// Runs one reconcile: plans, executes the actions, writes the status and advances one tick.
    /// Returns the plan.
    pub(crate) fn pass(&mut self) -> Plan {
        self.read_access_sources();
        let plan = self.plan();
        self.check(&plan);
        let bucket_tasks = &mut self.observed.bucket_tasks;
        bucket_tasks.retain(|id, _| plan.bucket_tasks.contains(id));
        for planned in &plan.actions {
            self.act(&planned.action);
        }
        self.publish(&plan);
        self.tick();
        plan
    }

    pub(crate) fn publish(&mut self, plan: &Plan) {
        let cluster = self.cluster();
        let previous = self.resource.status.take();
        let outcome = Outcome::default();
        let made = status(
            &cluster,
            &self.observed,
            plan,
            previous.as_ref(),
            &outcome,
            self.now,
        );
        let nodes = made.racks.iter().flat_map(|rack| &rack.nodes);
        for finding in nodes.flat_map(|node| &node.findings) {
            let row = format!("`{}`", finding.reason);
            assert!(PAGE.contains(&row), "{row} is not explained to people");
            assert!(!finding.message.is_empty(), "{row} says nothing");
        }
        self.resource.status = Some(made);
    }

    /// Reconciles until nothing is left to do.
    pub(crate) fn settle(&mut self) {
        for _ in 0..MAX_SETTLE_PASSES {
            let plan = self.pass();
            if plan.actions.is_empty() && plan.waits.iter().all(|w| w.wait.informs()) {
                return;
            }
        }
        panic!("does not settle: {:#?}", summary(&self.plan()));
    }

    fn fresh(&mut self, what: &str) -> String {
        self.count += 1;
        format!("{what}-{}", self.count)
    }

    /// Advances the clock: Kubernetes creates pods and volumes, each node takes one step, and the
    /// nodes report.
    pub(crate) fn tick(&mut self) {
        self.now = self
            .now
            .checked_add(SignedDuration::from_secs(5))
            .expect("in range");
        self.kubernetes(|it| {
            it.run_controllers();
        });
        let before = self.lives.clone();
        let names: Vec<String> = self.observed.pods.keys().cloned().collect();
        for name in &names {
            self.live(name, &before);
            self.live_with_far(name);
        }
        self.run_engines();
        for name in &names {
            self.run_archiver(name);
            storage::live(self, name);
            self.report(name);
        }
    }

    /// What the next reconcile would report that it is waiting for.
    pub(crate) fn waits(&self) -> Vec<Wait> {
        self.plan().waits.into_iter().map(|w| w.wait).collect()
    }

    /// The reason code of everything that the next reconcile would wait for.
    pub(crate) fn reasons(&self) -> Vec<&'static str> {
        self.waits().iter().map(Wait::reason).collect()
    }

    /// The reason and the number of lost writes of each data loss that the status records.
    pub(crate) fn losses(&self) -> Vec<(dynomite_api::crd::LossReason, u64)> {
        let losses = self
            .resource
            .status
            .as_ref()
            .map_or(&[][..], |it| it.losses());
        losses.iter().map(|it| (it.reason, it.writes)).collect()
    }

    /// The UIDs of all pods.
    pub(crate) fn uids(&self) -> Vec<String> {
        let pods = self.observed.pods.values();
        pods.filter_map(|pod| pod.metadata.uid.clone()).collect()
    }

    pub(crate) fn pod_uid(&self, name: &str) -> String {
        self.observed.pods[name]
            .metadata
            .uid
            .clone()
            .unwrap_or_default()
    }
}

/// One line of text for each action of a plan, and for each thing that the plan waits for.
pub(crate) fn summary(plan: &Plan) -> Vec<String> {
    let actions = plan
        .actions
        .iter()
        .map(|p| format!("{:?} {}", p.step, p.action.target()));
    let waits = plan
        .waits
        .iter()
        .map(|w| format!("{:?} {}", w.step, w.wait.message()));
    actions.chain(waits).collect()
}

/// Describes what each action acts on, for the actions that the planner step `step` has added to
/// `plan`.
pub(crate) fn targets(plan: &Plan, step: StepName) -> Vec<String> {
    let actions = plan.actions.iter().filter(|p| p.step == step);
    actions.map(|p| p.action.target()).collect()
}
