//! Checks the invariants of a ring after every step of the simulation. These checks are called
//! *oracles*. They use the true state of the simulation, and not what any component believes.
//!
//! This file checks nodes, the operator's plans, and the configurations that the operator sends to
//! nodes. `data` and `tentative` check acknowledged writes, and `records` tracks the losses that
//! the status reports. `status` checks what the operator publishes, `rescale` checks a rescale, and
//! `restore` checks backups and restores.

mod data;
mod records;
mod rescale;
mod restore;
mod status;
mod tentative;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::annotations::{ANNOTATION_REPLACE, ANNOTATION_SERVED_SINCE};
use dynomite_api::contract::{NodeDesired, SettingsByName};
use dynomite_api::crd::{DynomiteCluster, RingFacts};
use dynomite_lifecycle::ProcessName;
use dynomite_planner::{Action, Cluster, ObjectKind, Observed, Plan, Ring};
use jiff::Timestamp;

pub(crate) use self::data::{Ledger, MAX_REPLICATION_LATENCY_MS, Promise};
use self::status::Experience;
pub(crate) use self::status::untold_wait;
use crate::ring::{Freeze, Node};
use crate::world::World;

/// What the invariant checks remember from earlier steps, and the first violation that they have
/// found.
#[derive(Default)]
pub(crate) struct Oracle {
    pub violation: Option<String>,
    pub ledger: Ledger,
    restores: restore::Restores,
    pub experience: Experience,
    tokens: BTreeMap<String, Token>,
    /// For each node, the version of the newest configuration that it has accepted: the
    /// DynomiteCluster's generation, the pod's UID, and the configuration's own generation.
    generations: BTreeMap<String, (i64, String, u64)>,
    settings: BTreeMap<i64, SettingsByName>,
    /// The nodes that the operator took out of service while they were ready, and that are not
    /// ready again yet.
    taken: BTreeSet<String>,
    /// The tokens that have had enough ready replicas at some time.
    served: BTreeSet<Token>,
    /// The run id of each store whose unproven data was allowed to serve, and the time of that
    /// decision. This ensures that each decision is checked only once.
    accepted: BTreeSet<(String, Option<Timestamp>)>,
    /// The nodes that the operator has told to serve clients.
    with_serve_order: BTreeSet<String>,
    /// The UIDs of the pods that an administrator has allowed to serve their own unproven data.
    pub permitted: BTreeSet<String>,
    /// The largest `nodesPerRack` that the spec has had since the last rescale ended.
    pub largest_size: u32,
    /// The time at which the ring settled after its last switch between leaders and the classical
    /// (leaderless) mode.
    pub switched_until: Duration,
    /// The shared keys that had requests in flight when the ring switched its mode. Without
    /// leaders, the replicas may end with different values for these keys.
    pub raced_keys: BTreeSet<String>,
    /// The last time at which a node of a leaderless ring had a stale address for a serving peer.
    pub misaddressed_at: Option<Duration>,
    /// Whether an administrator has deleted the ConfigMap that records the tokens, while the ring
    /// was serving.
    pub record_was_deleted: bool,
}

impl Oracle {
    /// Records a violation. Only the first is kept.
    pub fn fail(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    /// Forgets the known generations after the DynomiteCluster was recreated, because it starts
    /// again at generation 1.
    pub fn learn_new_resource(&mut self, resource: &DynomiteCluster) {
        self.generations.clear();
        self.learn_spec(resource);
    }

    /// Remembers the size and the engine settings of this generation of the resource.
    pub fn learn_spec(&mut self, resource: &DynomiteCluster) {
        let generation = resource.metadata.generation.unwrap_or_default();
        let settings = resource.spec.dynomite.settings.texts();
        self.settings.insert(generation, settings);
        self.largest_size = self.largest_size.max(resource.spec.nodes_per_rack);
    }
}

impl World {
    /// Checks the invariants that must hold after every step of the simulation.
    pub(crate) fn check(&mut self) {
        self.check_restores();
        self.check_data();
        let mut found = Vec::new();
        for node in self.nodes() {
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

    /// Removes the nodes that serve again from the set of nodes that the operator has taken out of
    /// service.
    fn take_back(&mut self) {
        let mut taken = std::mem::take(&mut self.oracle.taken);
        taken.retain(|name| {
            let node = self.node(name);
            let back = node.is_some_and(|node| {
                node.is_ready() && node.terminating.is_none() && !node.is_distrusted()
            });
            // Also remove a node that is unready only because it is frozen. The operator has
            // withdrawn its request to discard that node's data, so the operator is not the cause.
            let is_broken = node.is_some_and(|it| {
                it.is_proven() && !it.is_distrusted() && it.freeze() != Freeze::Nothing
            });
            // If the operator's view may be stale, do not wait until the pod is in the Service's
            // endpoints. The operator may still see the pod as ready from before its warm-up.
            let may_seem_listed = self.config.stale_ms > 0 && self.config.misses_writes;
            !(is_broken || back && (may_seem_listed || self.in_endpoints(name)))
        });
        self.oracle.taken = taken;
    }

    /// Whether the ConfigMap that records the tokens says that the ring has begun to serve.
    fn record_says_served(&self) -> bool {
        let record = self.server.objects.config_maps.get("ring-tokens");
        let annotations = record.and_then(|record| record.metadata.annotations.as_ref());
        annotations.is_some_and(|all| all.contains_key(ANNOTATION_SERVED_SINCE))
            || (record.is_none() && self.oracle.record_was_deleted)
    }

    fn check_node(&self, node: &Node) -> Option<String> {
        let name = &node.name;
        if node.is_ready() {
            if !self.record_says_served() {
                return Some(format!(
                    "{name} is ready and the record does not say that the ring serves"
                ));
            }
            if !node.is_proven() {
                return Some(format!("{name} is ready and unproven"));
            }
            let record = node.disk.record.proof.as_ref();
            let run_id = node.incarnation(ProcessName::Store);
            let engine = node.incarnation(ProcessName::Engine);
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
        None
    }

    /// Checks that each token that has had enough ready replicas still has enough. Returns the
    /// violations.
    fn check_availability(&mut self) -> Vec<String> {
        let mut ready: BTreeMap<Token, usize> = BTreeMap::new();
        for node in self.nodes().filter(|node| node.is_ready()) {
            if let Some(desired) = &node.disk.desired {
                *ready.entry(desired.node.token).or_default() += 1;
            }
        }
        let spec = &self.server.resource.spec;
        let required = spec
            .effective(&RingFacts::default())
            .write
            .required(spec.racks.len());
        for (token, count) in &ready {
            if *count >= required {
                self.oracle.served.insert(*token);
            }
        }
        self.oracle.served.retain(|it| self.ring.owns_keys(*it));
        let poor = |token: &&Token| ready.get(token).copied().unwrap_or(0) < required;
        let served = self.oracle.served.iter();
        served
            .filter(poor)
            .map(|token| format!("token {token} has fewer than {required} ready replicas"))
            .collect()
    }

    pub(crate) fn check_plan(&mut self, cluster: &Cluster, observed: &Observed, plan: &Plan) {
        // Check that a plan takes down at most one node. A restore takes all nodes out of service
        // at once by changing their configuration, so those changes do not count during a restore.
        let disruptive = if self.is_held_for_restore() {
            let is_deletion = |it: &Action| it.disrupts() && !matches!(it, Action::Assign { .. });
            plan.actions
                .iter()
                .filter(|it| is_deletion(&it.action))
                .count()
        } else {
            plan.disruptions()
        };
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

    /// If an action deletes a pod or a rack's StatefulSet, checks that the ring can spare those
    /// nodes.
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
            Action::Delete {
                kind: ObjectKind::PersistentVolumeClaim,
                name,
                ..
            } => {
                let pod = name.trim_start_matches("data-");
                self.node_mut(pod).loses_volume = self.node(pod).is_some();
            }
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
        let began = self.nodes().any(Node::has_serve_order);
        let is_out = |node: &Node| node.is_distrusted() || node.facts().misses_token;
        let is_in = |node: &Node| node.is_ready() || node.is_proven() && !is_out(node);
        if !began || !self.node(name).is_some_and(is_in) {
            return;
        }
        let mut declared = self.expected_nodes();
        // An administrator may request the replacement of a node that is unresponsive or excluded
        // from the Service. Such a replacement needs only the replicas of the same token to be up,
        // so ignore the other nodes.
        let pod = self.server.objects.pods.get(name);
        let marks = pod.and_then(|it| it.metadata.annotations.as_ref());
        let is_sound = |it: &Node| it.is_ready() && it.freeze() == Freeze::Nothing;
        let may_be_silent = self.operator.mute.contains_key(name)
            || self.ring.network.loss_percent > 0
            || !self.in_endpoints(name);
        if marks.is_some_and(|it| it.contains_key(ANNOTATION_REPLACE))
            && (may_be_silent || !self.node(name).is_some_and(is_sound))
        {
            let token = self.oracle.tokens.get(name);
            declared.retain(|it| self.oracle.tokens.get(it) == token);
        }
        let mut others = declared.iter().filter(|other| *other != name);
        // A node may be missing if its rack was dropped from the quorum. That happens to a rack
        // that has no data and cannot be scheduled.
        let counted = self.node(name).and_then(|it| it.disk.desired.as_ref());
        let counts = |other: &str| {
            let racks = counted.map_or(&[][..], |it| &it.quorum_racks);
            racks.is_empty() || racks.iter().any(|it| other.contains(it.as_str()))
        };
        // A terminating pod may also be down if its rack was dropped from the quorum. That happens
        // when a rack was removed and added again.
        let is_down = |other: &str| match self.node(other) {
            Some(node) if !node.is_removed() || node.terminating.is_none() => !node.is_ready(),
            _ => counts(other),
        };
        let down = others.find(|other| is_down(other));
        let down = down.map(|other| format!("{name} is taken out while {other} is down"));
        declared.retain(|other| self.node(other).is_some() || counts(other));
        if let Some(what) = down {
            self.oracle.fail(what);
        }
        self.take_out(name, |other| declared.contains(other));
    }

    /// If the operator has told a node to discard its proof and warm up again, checks that no other
    /// replica is out of service. From then on, the node counts as out of service.
    pub(crate) fn check_renewal(&mut self, name: &str) {
        let node = self.node(name);
        // Skip the check during a restore, which replaces the data of all replicas at once.
        let Some(node) = node.filter(|node| node.is_distrusted() && !self.is_held_for_restore())
        else {
            return;
        };
        // Skip the check for a node that needs a copy or has diverged. Such a node counts towards
        // no majority, and its warm-up may be the only way to regain a majority.
        let peers = self.nodes().filter(|other| other.token() == node.token());
        let peers: Vec<_> = peers.collect();
        let lacks_majority = !peers.iter().any(|it| it.facts().majority);
        let facts = node.facts();
        if facts.needs_copy && self.config.durable
            || (facts.needs_copy || facts.apart) && lacks_majority
        {
            return;
        }
        let peers: BTreeSet<String> = peers.iter().map(|it| it.name.clone()).collect();
        let declared = self.declared();
        self.take_out(name, |other| {
            peers.contains(other) && declared.contains(other)
        });
    }

    /// Records that the operator takes a node out of service. Fails the run if another node is
    /// still out of service, and `matters` is true for that other node.
    fn take_out(&mut self, name: &str, matters: impl Fn(&str) -> bool) {
        self.take_back();
        let mut taken = self.oracle.taken.iter();
        if let Some(other) = taken.find(|other| *other != name && matters(other)) {
            let what = format!("{name} is taken out while {other}, taken out before, is not back");
            self.oracle.fail(what);
        }
        self.oracle.taken.insert(name.to_owned());
    }

    /// Checks that a rack may be removed. The remaining nodes must have all writes that the ring
    /// must keep, in their files too.
    fn check_retirement(&mut self, set: &str, uid: &str) {
        let seen = self.server.objects.stateful_sets.get(set);
        let meets = seen.is_some_and(|seen| seen.metadata.uid.as_deref() == Some(uid));
        if !meets || !self.record_says_served() {
            return;
        }
        let mut found = Vec::new();
        for name in self.expected_nodes() {
            let node = self.node(&name).filter(|node| node.is_ready());
            let Some(node) = node else {
                found.push(format!("{set} is retired while {name} is down"));
                continue;
            };
            if let Some(lack) = self
                .oracle
                .ledger
                .lack(node, self.now.saturating_sub(MAX_REPLICATION_LATENCY_MS))
            {
                found.push(format!("{set} is retired while {name} lacks {lack}"));
            }
            if self.config.persistent && node.files(self.ring.now).keys != *node.keys() {
                found.push(format!(
                    "{set} is retired while {name} has its data in memory only"
                ));
            }
        }
        for what in found {
            self.oracle.fail(what);
        }
    }

    /// Checks that a node's list of quorum racks changes by at most one rack at a time. Otherwise
    /// the old and the new majority might not overlap.
    pub(crate) fn check_quorum_racks(&mut self, name: &str, held: &[String], given: &[String]) {
        if held == given {
            return;
        }
        self.say(format!("{name} counts the racks {given:?}"));
        if given.len() < held.len() {
            self.excuse_what_no_store_has();
        }
        let changed = held
            .iter()
            .chain(given)
            .filter(|rack| held.contains(rack) != given.contains(rack));
        if changed.count() > 1 && self.node(name).is_some_and(Node::is_ready) {
            self.oracle.fail(format!(
                "the quorum of {name} jumps from {held:?} to {given:?}"
            ));
        }
    }

    /// Checks a configuration that a node has accepted from the operator.
    pub(crate) fn check_document(&mut self, name: &str, given: &NodeDesired) {
        if let Some(desired) = &given.rescale {
            self.check_desired(desired);
        }
        // Allow a new pod to get another token, if a rescale has retired the old token while the
        // pod's rack was removed.
        let last_pod = self.oracle.generations.get(name).map(|it| &it.1);
        let is_retired = |it: &Token| {
            self.nodes()
                .all(|node| node.name == name || node.token() != Some(*it))
        };
        let former = self
            .oracle
            .tokens
            .get(name)
            .filter(|it| !self.ring.owns_keys(**it));
        if last_pod != Some(&given.node.pod_uid) && former.is_some_and(is_retired) {
            self.oracle.tokens.remove(name);
        }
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
        // Check that the configuration is newer than the last. Compare its own generation only
        // within one pod, because a pod without a volume does not remember its predecessor's
        // configuration.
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
        // Expect the default hash tag too. The operator adds it to a ring that starts empty, and
        // every simulated ring starts empty.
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
}
