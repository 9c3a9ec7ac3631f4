//! Builds the operator's view of a ring: each node in the spec, joined with its pod, its volume
//! claim and its sidecar's report.
//!
//! The submodules derive further state from that. Nothing here plans an action.
//!
//! - `holdings`, `standing`, `missed_writes`: which nodes have missed writes, and which replica
//!   they must copy
//! - `comparisons`: whether the replicas' keys have been compared and repaired
//! - `quorum_racks`: which racks count for a quorum
//! - `votes`: which replicas count for a majority in leader-based replication
//! - `handover`: whether the ring can do without the racks that were removed from the spec
//! - `machine`: which Kubernetes nodes are down
//! - `features`: which nodes run an older release
//! - `modules`: which Redis modules new pods get
//! - `tokens`, `hash_tag`, `rescale`, `databases`, `access`: the state that the operator has saved
//!   in the ring's ConfigMap and Secrets
//! - `provenance`: the home and the restores that the ring's data comes from
//! - `write_order`, `durability`, `home`, `remotes`: how the ring's writes are replicated

pub(crate) mod access;
mod added_containers;
pub(crate) mod backup_store;
pub(crate) mod comparisons;
pub(crate) mod databases;
pub(crate) mod durability;
mod features;
pub(crate) mod handover;
pub(crate) mod hash_tag;
pub(crate) mod holdings;
pub(crate) mod home;
mod machine;
pub(crate) mod missed_writes;
mod modules;
pub(crate) mod provenance;
pub(crate) mod quorum_racks;
mod readiness;
pub(crate) mod recreated_ring;
pub(crate) mod rejection;
pub(crate) mod releases;
pub(crate) mod remotes;
pub(crate) mod rescale;
mod standing;
pub(crate) mod tokens;
mod votes;
pub(crate) mod write_order;

use std::borrow::Cow;

use dynomite_api::Token;
use dynomite_api::annotations::LABEL_RACK;
use dynomite_api::contract::{
    CompareReport, DesiredMark, Donor, EngineFacts, EngineState, FINDING_ENGINE_CRASHING,
    FINDING_FILES_SPOILT, FINDING_SETTING_REFUSED, FINDING_STORE_CANNOT_SAVE,
    FINDING_STORE_CRASHING, FINDING_STORE_FULL, FINDING_STORE_HANGS, FINDING_VOLUME_FULL,
    FINDING_WRITES_MISSED, NodePhase, NodeReport, PORT_PEER, PORT_SECURE, Peer, ProofKind,
    REASON_COPY_NOT_TAKEN, StoreFacts, WarmUpProgress,
};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, PodSpec};
use kube::ResourceExt;

use crate::observed::pod_blockers::{self, Blocker};
use crate::observed::pod_status::{self, may_run};
use crate::observed::{Observed, Seen, controller_uid, is_ours, owned_by};
use crate::spec::{Cluster, DeclaredRack, ObjectKind};
use access::RingAccess;
use databases::Databases;
pub(crate) use features::Feature;
use home::Home;
use machine::{host_is_down, silence};
use missed_writes::SyncState;
use modules::RingModules;
use quorum_racks::Counted;
use rescale::RescaleState;
use tokens::Tokens;

pub use readiness::POD_TERMINATES;
pub(crate) use readiness::without_hasty_advice;

/// The operator's view of a ring. `nodes` has all nodes in the spec, rack by rack, in order of
/// their ordinals.
pub struct Ring<'a> {
    pub nodes: Vec<Node<'a>>,
    /// The *leaving* nodes: those of racks that were removed from the spec and still have pods.
    /// They serve, accept writes and act as donors until the other racks have their data.
    pub leaving: Vec<Node<'a>>,
    /// Nodes of removed racks whose pods are being recreated. Their volumes may have writes that
    /// the other racks do not have.
    returning: Vec<Node<'a>>,
    /// The ring's tokens, and any conflict between the places where they are recorded.
    pub tokens: Tokens,
    /// Since when the ring has served, if it has.
    pub served_since: Option<Timestamp>,
    /// Which nodes have missed writes that their replicas have.
    pub sync: SyncState,
    pub counted: Counted,
    pub rescale: RescaleState,
    pub(crate) access: RingAccess,
    pub(crate) home: Home,
    pub(crate) databases: Databases,
    pub(crate) modules: RingModules,
}

pub struct Node<'a> {
    pub name: String,
    pub rack: Cow<'a, DeclaredRack>,
    /// The node's index within its rack, which is its pod's `StatefulSet` ordinal.
    pub ordinal: usize,
    pub token: Token,
    pub host: String,
    pub set: Option<&'a StatefulSet>,
    pub pod: Option<&'a Pod>,
    pub claim: Option<&'a PersistentVolumeClaim>,
    /// The sidecar's report, or why there is none. A report from another pod with the same name
    /// does not count.
    pub report: Result<&'a NodeReport, String>,
    /// The external cause that keeps its pod from running.
    pub blocker: Option<Blocker>,
    /// Whether the pod is unreachable and not ready, on a Kubernetes node that is not Ready or was
    /// deleted.
    pub host_is_down: bool,
    /// Why the pod is unreachable, if Kubernetes knows. Unlike `blocker`, this never causes a pod
    /// to be replaced.
    pub(crate) silence: Option<Blocker>,
}

impl<'a> Ring<'a> {
    pub fn new(cluster: &'a Cluster, observed: &'a Observed) -> Self {
        let tokens = tokens::resolve(cluster, observed);
        let mut nodes = Vec::new();
        for rack in &cluster.racks {
            for (ordinal, token) in tokens.by_ordinal.iter().enumerate() {
                let rack = Cow::Borrowed(rack);
                nodes.push(Node::new(cluster, observed, rack, ordinal, *token));
            }
        }
        let declared = nodes.len();
        nodes.extend(leaving(cluster, observed, &tokens));
        // Include the leaving nodes, which may have writes that the other nodes missed.
        let sync = SyncState::new(cluster, &nodes);
        let returning = nodes
            .extract_if(declared.., |it| it.pod.is_none())
            .collect();
        let rescale = RescaleState::new(&tokens, &nodes);
        let leaving = nodes.split_off(declared);
        let mut ring = Self {
            sync,
            rescale,
            nodes,
            leaving,
            returning,
            served_since: recreated_ring::served_since(cluster, observed),
            tokens,
            counted: Counted::default(),
            home: Home::default(),
            databases: Databases::default(),
            modules: RingModules::default(),
            access: RingAccess::new(cluster, observed),
        };
        ring.modules = RingModules::resolve(cluster, &ring);
        ring.databases = Databases::remembered(cluster, observed, &ring);
        ring.counted = Counted::new(cluster, &ring);
        Home::resolve(cluster, observed, &mut ring);
        ring.databases = Databases::resolve(cluster, &ring);
        ring.rescale.first_group = ring.databases.chosen_group();
        ring
    }

    /// The nodes in the spec, and the nodes of racks that are being removed.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Node<'a>> {
        self.nodes.iter().chain(&self.leaving)
    }

    /// The node with this name, if its rack is in the spec.
    pub(crate) fn node(&self, name: &str) -> Option<&Node<'a>> {
        self.nodes.iter().find(|node| node.name == name)
    }

    pub fn replicas(&self, token: Token) -> impl Iterator<Item = &Node<'a>> {
        self.nodes.iter().filter(move |node| node.token == token)
    }

    /// The nodes of a token, both in the spec and in racks that are being removed.
    pub fn holders(&self, token: Token) -> impl Iterator<Item = &Node<'a>> {
        self.all().filter(move |node| node.token == token)
    }

    /// Like [`Ring::holders`], plus the nodes of removed racks whose pods are being recreated. The
    /// nodes are in the same order as in [`SyncState::holdings`], so the indexes match.
    pub(crate) fn replicas_with_returning(&self, token: Token) -> impl Iterator<Item = &Node<'a>> {
        let nodes = self.nodes.iter().chain(self.leaving_with_returning());
        nodes.filter(move |node| node.token == token)
    }

    pub(crate) fn leaving_with_returning(&self) -> impl Iterator<Item = &Node<'a>> {
        self.leaving.iter().chain(&self.returning)
    }

    /// The other replicas of a node's token, including those in racks that are being removed.
    pub(crate) fn peers_of(&self, node: &Node<'_>) -> impl Iterator<Item = &Node<'a>> {
        self.holders(node.token).filter(|it| it.name != node.name)
    }

    /// The engines that answer, each with its token.
    pub(crate) fn engines(&self) -> impl Iterator<Item = (Token, &'a EngineFacts)> {
        self.all().filter_map(|it| Some((it.token, it.engine()?)))
    }

    /// Whether any node reports that it serves. Reports are newer than cached objects, so this
    /// shows that the ring has begun to serve even if the objects do not show it yet.
    pub fn serves(&self) -> bool {
        self.all()
            .filter_map(Node::heard)
            .any(|report| report.ready)
    }

    /// Whether a node's rack is not in the spec any more.
    pub fn is_leaving(&self, node: &Node<'_>) -> bool {
        self.leaving.iter().any(|leaving| leaving.name == node.name)
    }

    pub fn of_rack<'r>(&'r self, rack: &'r str) -> impl Iterator<Item = &'r Node<'a>> {
        self.nodes.iter().filter(move |node| node.rack.name == rack)
    }
}

impl<'a> Node<'a> {
    fn new(
        cluster: &'a Cluster,
        observed: &'a Observed,
        rack: Cow<'a, DeclaredRack>,
        ordinal: usize,
        token: Token,
    ) -> Self {
        let name = cluster.node_name(&rack.name, ordinal);
        let set_name = cluster.rack_name(&rack.name);
        let set = observed
            .stateful_sets
            .get(&set_name)
            .filter(|set| is_ours(cluster, ObjectKind::StatefulSet, &set.metadata));
        let pod = observed.pods.get(&name).filter(|pod| of_set(pod, set));
        let claim = observed.claims.get(&Cluster::claim_name(&name));
        let report = report(observed, &name, pod, claim);
        let blocker = match pod {
            Some(pod) => pod_blockers::of_pod(&rack, pod, claim, observed),
            None => pod_blockers::of_set(&set_name, observed),
        };
        Self {
            host_is_down: report.is_err() && pod.is_some_and(|pod| host_is_down(pod, observed)),
            silence: pod
                .filter(|_| report.is_err())
                .and_then(|pod| silence(pod, claim, observed)),
            host: cluster.host(&name),
            name,
            rack,
            ordinal,
            token,
            set,
            pod,
            claim,
            report,
            blocker,
        }
    }

    pub(crate) fn heard(&self) -> Option<&'a NodeReport> {
        self.report.as_ref().ok().copied()
    }

    /// Whether the node's sidecar is reachable and its pod is not terminating.
    pub(crate) fn answers(&self) -> bool {
        self.report.is_ok() && !self.terminating()
    }

    pub(crate) fn phase(&self) -> Option<NodePhase> {
        Some(self.heard()?.phase)
    }

    /// Whether the node reports a proof of its data, in any phase.
    pub(crate) fn has_proof(&self) -> bool {
        self.heard()
            .is_some_and(|it| it.proof.kind != ProofKind::Unproven)
    }

    /// Whether the node's sequence numbers may not match exactly the writes that it has
    /// acknowledged, as after a crash or a loss of data.
    pub(crate) fn is_approximate(&self) -> bool {
        let is_after_crash = self.heard().is_some_and(|it| it.proof.is_approximate);
        self.has_proof() && (is_after_crash || self.is_partial())
    }

    /// Whether the node has lost its data and has copied a donor since, but may still be missing
    /// writes that it had acknowledged before the loss.
    pub(crate) fn is_partial(&self) -> bool {
        self.heard().is_some_and(|it| it.proof.is_partial)
    }

    /// Whether the node reports that the files on its volume hold proven data.
    pub(crate) fn has_proven_files(&self) -> bool {
        self.heard().is_some_and(|it| it.proof.before)
    }

    pub(crate) fn warm_up(&self) -> Option<&'a WarmUpProgress> {
        self.heard()?.warm_up.as_ref()
    }

    pub(crate) fn store(&self) -> Option<&'a StoreFacts> {
        self.heard()?.store.as_ref()
    }

    pub(crate) fn engine(&self) -> Option<&'a EngineFacts> {
        self.heard()?.engine.as_ref()
    }

    /// The node's report on the comparison of keys between replicas; `None` if the node is
    /// unreachable or too old to compare.
    pub(crate) fn comparison(&self) -> Option<&'a CompareReport> {
        self.heard()?.compare.as_ref()
    }

    /// The node's summary of the desired state that it last received from the operator.
    pub(crate) fn document(&self) -> Option<&'a DesiredMark> {
        self.heard()?.desired.as_ref()
    }

    /// The number of keys in the store; 0 if the store does not answer.
    pub(crate) fn keys(&self) -> u64 {
        self.store().map_or(0, |store| store.keys)
    }

    pub(crate) fn pod_spec(&self) -> Option<&'a PodSpec> {
        self.pod?.spec.as_ref()
    }

    /// The spec of the pod that the node's `StatefulSet` would create now.
    pub(crate) fn template(&self) -> Option<&'a PodSpec> {
        pod_status::template(self.set?)
    }

    pub(crate) fn pod_annotation(&self, key: &str) -> Option<&'a String> {
        self.pod?.annotations().get(key)
    }

    /// The pod's UID; empty when there is no pod.
    pub fn pod_uid(&self) -> &str {
        let uid = self.pod.and_then(|pod| pod.metadata.uid.as_deref());
        uid.unwrap_or_default()
    }

    /// The address at which another node can copy this node's data, or compare keys with it.
    pub(crate) fn as_donor(&self) -> Donor {
        Donor {
            name: self.name.clone(),
            host: self.host.clone(),
            address: self.address().map(str::to_owned),
            port: PORT_SECURE,
            remote: None,
        }
    }

    /// This node's entry in the peer list of the engines in its datacenter.
    pub(crate) fn as_peer(&self, cluster: &Cluster, address: Option<&str>) -> Peer {
        Peer {
            host: self.host.clone(),
            address: address.map(str::to_owned),
            port: PORT_PEER,
            datacenter: cluster.spec.datacenter.clone(),
            rack: self.rack.name.clone(),
            token: self.token,
        }
    }

    /// The pod's first address.
    pub fn address(&self) -> Option<&str> {
        let status = self.pod?.status.as_ref()?;
        status.pod_ip.as_deref().filter(|ip| !ip.is_empty())
    }

    /// The pod's address, unless the pod is terminating.
    pub(crate) fn live_address(&self) -> Option<&str> {
        self.address().filter(|_| !self.terminating())
    }

    /// Whether Kubernetes can be expected to start the node's pod: nothing is known to prevent it.
    pub(crate) fn is_on_its_way(&self) -> bool {
        self.set.is_some() && self.blocker.is_none() && self.silence.is_none() && !self.host_is_down
    }

    /// Whether the node is unreachable, and had been told to stay out of service before that. It is
    /// then assumed to be still out of service, because the instruction survives a restart of the
    /// sidecar.
    pub(crate) fn is_held_unheard(&self, cluster: &Cluster) -> bool {
        let was_held = cluster.status_held.iter().any(|uid| uid == self.pod_uid());
        was_held && self.report.is_err() && !self.pod_ready() && self.is_on_its_way()
    }

    pub fn terminating(&self) -> bool {
        self.pod
            .is_some_and(|pod| pod.metadata.deletion_timestamp.is_some())
    }

    /// Whether the pod is Ready and not terminating, so that it is an endpoint of the Services.
    pub fn pod_ready(&self) -> bool {
        !self.terminating() && self.pod.is_some_and(|pod| pod_status::is(pod, "Ready"))
    }

    /// Since when the node has not been ready; `None` without a pod, or while Kubernetes calls it ready.
    pub(crate) fn unready_since(&self) -> Option<Timestamp> {
        let pod = self.pod.filter(|_| !self.pod_ready())?;
        let ready = pod_status::condition(pod, "Ready");
        let times = [
            ready.and_then(|it| it.last_transition_time.as_ref()),
            pod.metadata.creation_timestamp.as_ref(),
            pod.metadata.deletion_timestamp.as_ref(),
        ];
        times.into_iter().flatten().map(|it| it.0).max()
    }

    /// Whether the node itself reports that it serves with proven data.
    pub fn proven(&self) -> bool {
        self.has_proof() && self.phase() == Some(NodePhase::Serving)
    }

    /// Whether both Kubernetes and the node's report say that the node is ready. Unreachable,
    /// terminating and unproven nodes are not ready.
    pub fn ready(&self) -> bool {
        self.pod_ready() && self.proven() && self.heard().is_some_and(|report| report.ready)
    }

    /// Whether the node may be serving: it is ready, or the operator cannot reach it but its pod is
    /// ready. Containers that a user or a service mesh has added to the pod are ignored.
    pub fn may_serve(&self) -> bool {
        self.ready()
            || self.kept_out_by().is_some()
            || self.passes_own_probes() && self.report.is_err()
    }

    /// Whether the node could serve, and only waits for the serve gate: the operator's permission
    /// for a new ring to start serving.
    pub fn waits_for_gate(&self) -> bool {
        let is_normal = self
            .engine()
            .is_some_and(|it| it.state == EngineState::Normal);
        !self.terminating() && self.has_proof() && is_normal
    }

    /// The node's message about settings that it ignores, if any.
    pub fn refused_setting(&self) -> Option<&str> {
        let findings = &self.heard()?.findings;
        let found = findings
            .iter()
            .find(|finding| finding.reason == FINDING_SETTING_REFUSED)?;
        Some(&found.message)
    }

    /// Whether the node copies a donor's data now.
    pub fn warming_up(&self) -> bool {
        matches!(
            self.phase(),
            Some(NodePhase::WarmingUp | NodePhase::CatchingUp)
        )
    }

    /// Whether the node may have a proof. An unreachable pod counts if it is running. It does not
    /// count if it is terminating, because it is about to lose its proof.
    pub fn may_be_proven(&self) -> bool {
        match &self.report {
            Ok(report) => report.proof.kind != ProofKind::Unproven,
            Err(_) => self.live_address().is_some() && !self.cannot_start("store"),
        }
    }

    /// Whether this container has not started, and an external cause, such as a failed image pull,
    /// keeps the pod from running.
    pub fn cannot_start(&self, container: &str) -> bool {
        self.blocker.is_some() && self.is_waiting(container)
    }

    /// Whether the kubelet has yet to start a container.
    pub(crate) fn is_waiting(&self, container: &str) -> bool {
        let state = self.pod.and_then(|pod| pod_status::state(pod, container));
        state.is_some_and(|state| state.waiting.is_some())
    }

    /// Whether the store or the engine is down and will not come up without help.
    pub fn cannot_serve(&self) -> bool {
        let engine_is_down = self.heard().is_some_and(|it| !it.engine_process.running);
        self.store_is_broken()
            || self.cannot_start("store")
            || engine_is_down
                && (self.cannot_start("dynomite") || self.finds(&[FINDING_ENGINE_CRASHING]))
    }

    /// If the node may have writes that its replicas do not have, but the operator cannot find out
    /// which, returns the reason. `None` for a terminating pod.
    pub fn in_doubt(&self) -> Option<&str> {
        if self.terminating() {
            return None;
        }
        match &self.report {
            Err(why) => self.pod.is_some_and(may_run).then_some(why.as_str()),
            Ok(report) if report.proof.remembered.is_some() => Some("its sidecar has just started"),
            Ok(report) if report.proof.kind == ProofKind::Unproven => None,
            Ok(report) => report
                .engine
                .is_none()
                .then_some("its engine does not answer"),
        }
    }

    /// Whether the node is about to discard its proof and copy a replica, because it missed writes.
    /// It serves until it finds a donor, and then leaves service without asking the operator again.
    pub fn is_to_renew(&self) -> bool {
        self.finds(&[FINDING_WRITES_MISSED])
    }

    /// Whether the store has reached its memory limit, and refuses writes.
    pub fn is_full(&self) -> bool {
        self.finds(&[FINDING_STORE_FULL])
    }

    /// Whether the store answers and refuses writes: its memory or its volume is full, or
    /// it cannot save.
    pub fn refuses_writes(&self) -> bool {
        self.is_full() || self.finds(&[FINDING_STORE_CANNOT_SAVE, FINDING_VOLUME_FULL])
    }

    /// Whether the volumes of the node's token are so full that the node refuses writes which add
    /// data.
    pub(crate) fn refuses_growth(&self) -> bool {
        self.finds(&[FINDING_VOLUME_FULL])
    }

    pub(crate) fn has_unreliable_files(&self) -> bool {
        self.report.iter().any(|it| it.has_unreliable_files())
    }

    /// Whether the node has begun to replace its data with a donor's copy, but fails to load that
    /// copy.
    pub(crate) fn cannot_take_copy(&self) -> bool {
        self.heard()
            .is_some_and(|it| it.reason == REASON_COPY_NOT_TAKEN)
    }

    /// Whether the store is down and needs help: it crashes again and again, or cannot load its
    /// files.
    pub fn store_is_broken(&self) -> bool {
        let stands = |report: &&NodeReport| !report.store_process.running;
        self.report.as_ref().is_ok_and(stands)
            && self.finds(&[FINDING_STORE_CRASHING, FINDING_FILES_SPOILT])
    }

    /// Whether the store is broken, or is running but unresponsive.
    pub fn store_is_stuck(&self) -> bool {
        self.store_is_broken() || self.finds(&[FINDING_STORE_HANGS])
    }

    fn finds(&self, reasons: &[&str]) -> bool {
        let mut findings = self.report.iter().flat_map(|report| &report.findings);
        findings.any(|finding| reasons.contains(&finding.reason.as_str()))
    }

    /// Whether the node was told to stay out of service, for example during a restore. Waiting for
    /// a new ring to start serving does not count. The pod of such a node must not be replaced,
    /// because a new pod would forget the instruction.
    pub fn held(&self) -> bool {
        self.heard()
            .is_some_and(|report| report.phase == NodePhase::Held && report.awaiting.is_none())
    }
}

/// The nodes of racks that were removed from the spec: first those with pods, then those whose pods
/// are being recreated.
fn leaving<'a>(cluster: &'a Cluster, observed: &'a Observed, tokens: &Tokens) -> Vec<Node<'a>> {
    let mut nodes = Vec::new();
    for set in observed.stateful_sets.values() {
        let Some(rack) = set.labels().get(LABEL_RACK) else {
            continue;
        };
        let declared = cluster.racks.iter().any(|known| known.name == *rack);
        if declared || !owned_by(&set.metadata, &cluster.id.uid) {
            continue;
        }
        let replicas = set.spec.as_ref().and_then(|it| it.replicas);
        let replicas = replicas.filter(|_| set.metadata.deletion_timestamp.is_none());
        let pods = replicas.and_then(|it| it.try_into().ok()).unwrap_or(0);
        for (name, token) in &tokens.record {
            let prefix = format!("{}-", cluster.rack_name(rack));
            let ordinal = name
                .strip_prefix(&prefix)
                .and_then(|rest| rest.parse().ok());
            let Some(ordinal) = ordinal else {
                continue;
            };
            let rack = Cow::Owned(DeclaredRack {
                name: rack.clone(),
                zone: None,
            });
            let node = Node::new(cluster, observed, rack, ordinal, *token);
            if node.pod.is_some() || ordinal < pods && node.is_on_its_way() {
                nodes.push(node);
            }
        }
    }
    nodes.sort_by_key(|it| it.pod.is_none());
    nodes
}

/// The report of a node, if it comes from this pod.
fn report<'a>(
    observed: &'a Observed,
    name: &str,
    pod: Option<&Pod>,
    claim: Option<&PersistentVolumeClaim>,
) -> Result<&'a NodeReport, String> {
    let Some(pod) = pod else {
        return Err("there is no pod".to_owned());
    };
    match observed.reports.get(name) {
        // No report means that the pod is not running, because the operator asks only running pods.
        // So explain why it is not running.
        None => Err(pod_blockers::why_not_running(pod, claim)),
        Some(Seen::Unknown(why)) => Err(why.clone()),
        Some(Seen::Known(report)) => {
            let uid = pod.metadata.uid.as_deref().unwrap_or_default();
            if report.node == name && report.pod_uid == uid {
                Ok(report)
            } else {
                Err("another pod answered at its address".to_owned())
            }
        }
    }
}

/// Whether a pod belongs to the `StatefulSet`. A pod of a deleted `StatefulSet` of the same name
/// does not; a pod without a controller will be adopted.
fn of_set(pod: &Pod, set: Option<&StatefulSet>) -> bool {
    let set_uid = set.and_then(|set| set.metadata.uid.as_deref());
    match (controller_uid(&pod.metadata), set_uid) {
        (None, _) => true,
        (Some(owner), Some(set)) => owner == set,
        (Some(_), None) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::FakeCluster;

    #[test]
    fn a_pod_without_a_report_says_how_far_it_has_come() {
        for (phase, host, claim_is_bound, expected) in [
            ("Pending", None, false, "claim data-ring-a-0 is not bound"),
            ("Pending", None, true, "waits for the scheduler"),
            ("Pending", Some("node1"), true, "has no address yet"),
            ("Failed", Some("node1"), true, "has terminated"),
        ] {
            let mut world = FakeCluster::settled(3, 1);
            let observed = &mut world.observed;
            observed.reports.remove("ring-a-0");
            let pod = observed.pods.get_mut("ring-a-0").expect("a pod");
            pod.status = serde_json::from_value(json!({"phase": phase})).expect("a status");
            pod.spec.get_or_insert_default().node_name = host.map(str::to_owned);
            let claim = observed.claims.get_mut("data-ring-a-0").expect("a claim");
            claim.status.take_if(|_| !claim_is_bound);
            let cluster = world.cluster();
            let lacks = Ring::new(&cluster, &world.observed).nodes[0].lacks();
            assert!(lacks.contains(expected), "{lacks}");
        }
    }
}
