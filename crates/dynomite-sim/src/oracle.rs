//! The invariants after every step, judged by the world's true state and not by any component's
//! belief.
//!
//! A node that answers reads must have every acknowledged write of its token; such writes are
//! *owed*. One exception is a write for which the coordinator lacked the current address of a
//! writable replica: a moved pod enters the seeds a moment later. These writes are counted as the
//! gap of the plain warm-up.
//!
//! A write is no longer owed when a person accepts its loss, when a single rack loses its store, or
//! when all replicas of the token are lost. If all replicas shut down cleanly, nothing may be lost.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_SERVED_SINCE;
use dynomite_api::contract::{NodeDesired, ProofKind, SettingsByName};
use dynomite_api::crd::{DynomiteCluster, DynomiteClusterStatus};
use dynomite_planner::{Action, Cluster, ObjectKind, Observed, Outcome, Plan, Ring};

use crate::client_writes::{Payload, WriteSet};
use crate::node::SimulatedNode;
use crate::world::World;

/// Entries of `status.plan`; a plan with more waits is cut there.
const PLAN_LIMIT: usize = 32;

/// The history that the invariants need, and the first violation.
#[derive(Default)]
pub struct Oracle {
    pub violation: Option<String>,
    tokens: BTreeMap<String, Token>,
    /// Newest document of each node: the resource's generation, the pod, the document's own.
    generations: BTreeMap<String, (i64, String, u64)>,
    settings: BTreeMap<i64, SettingsByName>,
    /// Nodes that the operator took out while they were ready, and that have not come back.
    taken: BTreeSet<String>,
    /// Tokens that had enough ready replicas once.
    served: BTreeSet<Token>,
    /// Stores that were accepted without a proof, and already checked.
    accepted: BTreeSet<String>,
    /// Nodes that were told to serve.
    with_serve_order: BTreeSet<String>,
    /// Pods with data that a person has accepted.
    pub permitted: BTreeSet<String>,
}

impl Oracle {
    /// Records a violation. Only the first is kept.
    pub fn fail(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    /// Remembers the engine settings of this generation of the resource.
    pub fn learn_spec(&mut self, resource: &DynomiteCluster) {
        let generation = resource.metadata.generation.unwrap_or_default();
        let settings = resource.spec.dynomite.settings.texts();
        self.settings.insert(generation, settings);
    }
}

impl World {
    /// Checks the invariants of every step.
    pub(crate) fn check(&mut self) {
        self.check_acceptance();
        let mut found = Vec::new();
        for node in self.nodes.values() {
            found.extend(self.check_node(node));
        }
        if self.config.calm {
            found.extend(self.check_availability());
        }
        self.take_back();
        for what in found {
            self.oracle.fail(what);
        }
    }

    /// Forgets the nodes that were taken out and are back.
    fn take_back(&mut self) {
        let mut taken = std::mem::take(&mut self.oracle.taken);
        taken.retain(|name| {
            let node = self.nodes.get(name);
            let back = node.is_some_and(|node| {
                node.is_ready() && node.terminating.is_none() && !node.is_distrusted(self.now)
            });
            !(back && self.in_endpoints(name))
        });
        self.oracle.taken = taken;
    }

    /// The writes that an accepted store lacks are no longer owed. Only a person, a recovery, or
    /// the rule for a single rack may accept a store.
    fn check_acceptance(&mut self) {
        for node in self.nodes.values() {
            let (Some(outline), Some(store)) = (node.outline(self.now), &node.store) else {
                continue;
            };
            let new = outline.proof.kind == ProofKind::AcceptedLocal
                && self.oracle.accepted.insert(store.run_id.clone());
            let Some(desired) = node.disk.desired.as_ref().filter(|_| new) else {
                continue;
            };
            // A lone rack takes its files for the ring's data, and they are.
            let token = desired.node.token;
            let alone = desired.peers.iter().all(|peer| peer.token != token);
            let owed = self.writes.owed.get(&token);
            let old = owed.is_some_and(|owed| !owed.missing_in(&store.has).is_empty());
            // Each permission counts once.
            let permitted = self.oracle.permitted.remove(&node.uid);
            // The operator accepts a store when no node of the token has a proof.
            let has_peer = |other: &SimulatedNode| {
                other.name != node.name && other.token() == Some(token) && other.is_proven(self.now)
            };
            let recovers = !alone && !self.nodes.values().any(has_peer);
            if recovers && old && self.config.in_order {
                let lost = owed.map_or(0, |owed| owed.missing_in(&store.has).len());
                let what = format!(
                    "{} serves and lacks {lost} acknowledged writes, although all ended in order",
                    node.name
                );
                self.oracle.violation.get_or_insert(what);
            }
            if !recovers && (!alone || (old && self.config.persistent)) && !permitted {
                let what = format!(
                    "{} keeps what it has, and nobody has accepted that",
                    node.name
                );
                self.oracle.violation.get_or_insert(what);
            }
            self.writes.give_up(token, &store.has);
        }
    }

    /// Whether the token record says that the ring serves.
    fn record_says_served(&self) -> bool {
        let record = self.server.objects.config_maps.get("ring-tokens");
        let annotations = record.and_then(|record| record.metadata.annotations.as_ref());
        annotations.is_some_and(|all| all.contains_key(ANNOTATION_SERVED_SINCE))
    }

    fn check_node(&self, node: &SimulatedNode) -> Option<String> {
        let name = &node.name;
        if node.is_ready() {
            if !self.record_says_served() {
                return Some(format!(
                    "{name} is ready and the record does not say that the ring serves"
                ));
            }
            let outline = node.outline(self.now)?;
            if outline.proof.kind == ProofKind::Unproven {
                return Some(format!("{name} is ready and unproven"));
            }
            let record = node.disk.record.proof.as_ref();
            let run_id = node.store.as_ref().map(|store| store.run_id.as_str());
            let engine = node
                .engine
                .as_ref()
                .map(|engine| engine.incarnation.as_str());
            let of_these = record.is_some_and(|proof| {
                Some(proof.run_id.as_str()) == run_id && Some(proof.engine.as_str()) == engine
            });
            if !of_these {
                return Some(format!(
                    "{name} is ready and its proof is of another incarnation"
                ));
            }
            if !node.has_serve_order() {
                return Some(format!("{name} is ready and was not told to serve"));
            }
        }
        if node.reads() && node.disk.desired.is_some() {
            return self.check_data(node);
        }
        None
    }

    /// The owed writes that a node lacks, and that are not on their way to it.
    fn missing(&self, node: &SimulatedNode, owed: &WriteSet, has: &WriteSet) -> Vec<usize> {
        let mut missing = owed.missing_in(has);
        missing.retain(|write| {
            let mut coming = self.writes.coming.iter();
            !coming.any(|d| d.what == Payload::Write(*write) && d.address == node.address)
        });
        missing
    }

    /// Whether a node that answers reads has all that it owes.
    fn check_data(&self, node: &SimulatedNode) -> Option<String> {
        let owed = self.writes.owed.get(&node.token()?)?;
        let store = node.store.as_ref()?;
        // A node that was cut off lacks writes until it is renewed; see `check_in_sync`.
        if self.config.numbers {
            return None;
        }
        let missing = self.missing(node, owed, &store.has);
        let write = missing.first()?;
        Some(format!(
            "{} answers reads and lacks {} acknowledged writes, the first is {write}",
            node.name,
            missing.len()
        ))
    }

    /// Checks that the replicas of each token have the same writes, including all owed writes. Call
    /// it when the world has settled.
    pub fn check_in_sync(&self) -> Result<(), String> {
        let mut first: BTreeMap<Token, &SimulatedNode> = BTreeMap::new();
        for node in self.nodes.values() {
            let (Some(desired), Some(store)) = (&node.disk.desired, &node.store) else {
                continue;
            };
            let token = desired.node.token;
            if let Some(owed) = self.writes.owed.get(&token) {
                let lost = owed.missing_in(&store.has);
                if let Some(write) = lost.first() {
                    let count = lost.len();
                    return Err(format!(
                        "{} lacks {count} acknowledged writes, the first is {write}: {:?}",
                        node.name, self.writes.all[*write]
                    ));
                }
            }
            let other = *first.entry(token).or_insert(node);
            if other.store.as_ref().map(|other| &other.has) != Some(&store.has) {
                return Err(format!(
                    "{} and {} have different writes",
                    other.name, node.name
                ));
            }
        }
        Ok(())
    }

    /// Whether each token has enough ready replicas, once it had.
    fn check_availability(&mut self) -> Vec<String> {
        let mut ready: BTreeMap<Token, usize> = BTreeMap::new();
        for node in self.nodes.values().filter(|node| node.is_ready()) {
            if let Some(desired) = &node.disk.desired {
                *ready.entry(desired.node.token).or_default() += 1;
            }
        }
        let spec = &self.server.resource.spec;
        let required = spec.consistency.write.required(spec.racks.len());
        for (token, count) in &ready {
            if *count >= required {
                self.oracle.served.insert(*token);
            }
        }
        let poor = |token: &&Token| ready.get(token).copied().unwrap_or(0) < required;
        let served = self.oracle.served.iter();
        served
            .filter(poor)
            .map(|token| format!("token {token} has fewer than {required} ready replicas"))
            .collect()
    }

    pub(crate) fn check_plan(&mut self, cluster: &Cluster, observed: &Observed, plan: &Plan) {
        let disruptive = plan.disruptions();
        if disruptive > 1 && !cluster.deleting {
            self.oracle
                .fail(format!("{disruptive} disruptions in one plan"));
        }
        for planned in &plan.actions {
            if let Action::Delete {
                kind,
                name,
                uid,
                resource_version,
            } = &planned.action
                && (uid.is_empty() || (*kind == ObjectKind::Pod && resource_version.is_none()))
            {
                let what = format!("{name} is to be deleted without a UID or version");
                self.oracle.fail(what);
            }
        }
        let ring = Ring::new(cluster, observed);
        let idle = plan.actions.is_empty() && plan.waits.is_empty();
        if idle && let Some(node) = ring.nodes.iter().find(|node| !node.ready()) {
            let what = format!(
                "{} is not ready, and nobody acts or waits: {}",
                node.name,
                node.lacks()
            );
            self.oracle.fail(what);
        }
    }

    /// Checks the invariants of an action that takes nodes out.
    pub(crate) fn check_disruption(&mut self, action: &Action) {
        match action {
            Action::Delete {
                kind: ObjectKind::Pod,
                name,
                uid,
                resource_version,
            } if self.is_pod(name, uid, resource_version.as_ref()) => self.check_deletion(name),
            Action::DeleteAtOnce { name, uid } if self.is_pod(name, uid, None) => {
                self.check_deletion(name);
            }
            Action::Delete {
                kind: ObjectKind::StatefulSet,
                name,
                uid,
                ..
            } => self.check_retirement(name, uid),
            _ => {}
        }
    }

    fn is_pod(&self, name: &str, uid: &str, version: Option<&String>) -> bool {
        let seen = self.server.objects.pods.get(name).map(|pod| &pod.metadata);
        seen.is_some_and(|seen| {
            seen.uid.as_deref() == Some(uid)
                && (version.is_none() || seen.resource_version.as_ref() == version)
        })
    }

    fn check_deletion(&mut self, name: &str) {
        let began = self.nodes.values().any(SimulatedNode::has_serve_order);
        let counts = |node: &SimulatedNode| node.is_ready() || node.is_proven(self.now);
        if !began || !self.nodes.get(name).is_some_and(counts) {
            return;
        }
        let declared = self.declared();
        let mut others = declared.iter().filter(|other| *other != name);
        let down =
            others.find(|other| !self.nodes.get(*other).is_some_and(SimulatedNode::is_ready));
        if let Some(other) = down {
            let what = format!("{name} is taken out while {other} is down");
            self.oracle.fail(what);
        }
        self.take_out(name, |_| true);
    }

    /// Checks a node that was told to give up its proof. From then on it counts as taken out.
    pub(crate) fn check_renewal(&mut self, name: &str) {
        let node = self.nodes.get(name);
        let Some(node) = node.filter(|node| node.is_distrusted(self.now)) else {
            return;
        };
        let own = node.token();
        let peers = self.nodes.values().filter(|other| other.token() == own);
        let peers: BTreeSet<String> = peers.map(|other| other.name.clone()).collect();
        self.take_out(name, |other| peers.contains(other));
    }

    /// Records that the operator takes a node out. No other node that `matters` may be taken out
    /// already.
    fn take_out(&mut self, name: &str, matters: impl Fn(&str) -> bool) {
        self.take_back();
        let mut taken = self.oracle.taken.iter();
        if let Some(other) = taken.find(|other| *other != name && matters(other)) {
            let what = format!("{name} is taken out while {other}, taken out before, is not back");
            self.oracle.fail(what);
        }
        self.oracle.taken.insert(name.to_owned());
    }

    /// Checks the removal of a rack: the remaining nodes have all owed writes, in their files too.
    fn check_retirement(&mut self, set: &str, uid: &str) {
        let seen = self.server.objects.stateful_sets.get(set);
        let meets = seen.is_some_and(|seen| seen.metadata.uid.as_deref() == Some(uid));
        if !meets || !self.record_says_served() {
            return;
        }
        let mut found = Vec::new();
        for name in self.declared() {
            let node = self.nodes.get(&name).filter(|node| node.is_ready());
            let parts = node
                .and_then(|node| Some((node, node.disk.desired.as_ref()?, node.store.as_ref()?)));
            let Some((node, desired, store)) = parts else {
                found.push(format!("{set} is retired while {name} is down"));
                continue;
            };
            let Some(owed) = self.writes.owed.get(&desired.node.token) else {
                continue;
            };
            let missing = self.missing(node, owed, &store.has);
            if let Some(write) = missing.first() {
                let count = missing.len();
                found.push(format!(
                    "{set} is retired while {name} lacks {count} acknowledged writes, the first is {write}"
                ));
            }
            if self.config.persistent && store.files(self.now) != &store.has {
                found.push(format!(
                    "{set} is retired while {name} has its data in memory only"
                ));
            }
        }
        for what in found {
            self.oracle.fail(what);
        }
    }

    /// Checks a document that a node has accepted.
    pub(crate) fn check_document(&mut self, name: &str, given: &NodeDesired) {
        let token = *self
            .oracle
            .tokens
            .entry(name.to_owned())
            .or_insert(given.node.token);
        if token != given.node.token {
            let what = format!("{name} had token {token} and gets {}", given.node.token);
            self.oracle.fail(what);
        }
        let pod = given.node.pod_uid.clone();
        let new = (given.cluster_generation, pod, given.generation);
        let old = self.oracle.generations.insert(name.to_owned(), new.clone());
        // A pod without a volume remembers no document of its predecessor.
        let back = |old: &(i64, String, u64)| new.0 < old.0 || (new.1 == old.1 && new.2 <= old.2);
        if let Some(old) = old.filter(back) {
            self.oracle
                .fail(format!("{name} is moved back from {old:?} to {new:?}"));
        }
        if given.serve {
            self.oracle.with_serve_order.insert(name.to_owned());
        } else if self.oracle.with_serve_order.contains(name) {
            self.oracle
                .fail(format!("{name} was told to serve and is told not to"));
        }
        let said = self.oracle.settings.get(&given.cluster_generation);
        // Every simulated ring begins empty.
        let tag = ("hash_tag".to_owned(), "{}".to_owned());
        let said = said.map(|said| said.clone().into_iter().chain([tag]).collect());
        if said.as_ref() != Some(&given.engine.settings) {
            let what = format!(
                "{name} gets settings that generation {} does not have",
                new.0
            );
            self.oracle.fail(what);
        }
    }

    pub(crate) fn check_status(
        &mut self,
        plan: &Plan,
        outcome: &Outcome,
        made: &DynomiteClusterStatus,
        fresh: bool,
    ) {
        let is_in_status = |reason: &str| {
            let mut entries = made.plan.iter();
            entries.any(|entry| entry.reason == reason && !entry.message.is_empty())
        };
        if made.plan.len() < PLAN_LIMIT
            && let Some(wait) = plan.waits.iter().find(|w| !is_in_status(w.wait.reason()))
        {
            let what = format!(
                "status does not tell of {}: {}",
                wait.wait.reason(),
                wait.wait.message()
            );
            self.oracle.fail(what);
        }
        let ready = made.conditions.iter().find(|c| c.type_ == "Ready");
        let Some(ready) = ready else {
            self.oracle.fail("status has no condition Ready".to_owned());
            return;
        };
        if ready.reason.is_empty() || (ready.status != "True" && ready.message.is_empty()) {
            let what = format!("Ready is {} without a reason", ready.status);
            self.oracle.fail(what);
        }
        let failed = !outcome.failures.is_empty();
        if ready.status == "True" && failed {
            self.oracle
                .fail("Ready is True although an action failed".to_owned());
        }
        let ready_now = |name: &String| self.nodes.get(name).is_some_and(SimulatedNode::is_ready);
        let all = self.declared().iter().all(ready_now);
        if ready.status == "True" && fresh && !all {
            self.oracle
                .fail("Ready is True although a node is not ready".to_owned());
        }
    }
}
