//! Builds the status of each rack and node: the node's phase, its current problems ("findings") and
//! the progress of its warm-up.

use std::collections::BTreeMap;

use dynomite_api::contract::{
    FINDING_WRITES_MISSED, Finding, NodePhase, REASON_OUT_OF_MEMORY, Remedy, WarmUpProgress,
    WarmUpStage,
};
use dynomite_api::crd::{
    DynomiteClusterStatus, FindingStatus, NodeStatus, RackStatus, RemedyStatus, WarmUpStatus,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use crate::observed::{pod_status, trial};
use crate::reason;
use crate::ring::missed_writes::is_planned_copy;
use crate::ring::rejection::HAS_REJECTED;
use crate::ring::{Node, Ring, without_hasty_advice};
use crate::spec::{DeclaredRack, settings};

/// The maximum number of problems ("findings") that the status lists for one node.
const FINDINGS_LIMIT: usize = 16;
/// The reasons of transient warm-up problems. The node retries after them, usually with success.
const PASSING: [&str; 5] = [
    reason::COPY_PENDING,
    "CutNotCovered",
    "CutRefused",
    "StreamBroken",
    "WarmUpFails",
];
/// How long one of the problems in `PASSING` must last before the status shows it.
const TRANSIENT_FINDING_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(1);

impl StatusInput<'_> {
    pub(super) fn rack(&self, rack: &DeclaredRack) -> RackStatus {
        let nodes: Vec<&Node<'_>> = self.ring.of_rack(&rack.name).collect();
        let ready = nodes.iter().filter(|node| self.serves(node)).count();
        let stuck = nodes.iter().find(|node| node.blocker.is_some());
        let down = || nodes.iter().find(|node| !self.serves(node));
        let message = stuck.or_else(down).map_or_else(String::new, |node| {
            format!("node {}: {}", node.name, self.calm.lacks(node))
        });
        RackStatus {
            name: rack.name.clone(),
            ready: format!("{ready}/{}", nodes.len()),
            message,
            nodes: nodes.iter().map(|node| self.node(node)).collect(),
        }
    }

    fn node(&self, node: &Node<'_>) -> NodeStatus {
        if let Some(before) = self.calm.kept(node) {
            return before.clone();
        }
        let report = node.heard();
        let host = node.pod.and_then(pod_status::host).cloned();
        let zone = host.as_ref().and_then(|host| {
            let known = self.observed.kubernetes_nodes.known()?;
            known.get(host)?.zone.clone()
        });
        let (phase, since) = match node.awaits_donor_since() {
            Some(since) => Some((NodePhase::Starting, Time(since))),
            None => report.map(|report| (report.phase, Time(report.since))),
        }
        .unzip();
        NodeStatus {
            name: node.name.clone(),
            token: node.token,
            pod_uid: node.pod.and_then(|pod| pod.metadata.uid.clone()),
            addresses: self.addresses(node),
            kubernetes_node: host,
            zone,
            phase: phase.or(node
                .is_held_unheard(self.cluster)
                .then_some(NodePhase::Held)),
            since,
            ready: node.pod_ready(),
            message: self.calm.lacks(node),
            warm_up: node.warm_up().map(warm_up),
            findings: self.findings(node),
            remedies: report
                .iter()
                .flat_map(|it| &it.remedies)
                .map(remedy)
                .chain(node.pod.into_iter().flat_map(memory_kills))
                .collect(),
            last_warm_up: report.and_then(|it| it.last_warm_up.as_ref()).map(remedy),
        }
    }

    /// The pod's addresses. While there is no pod, this is the last known address, under which the
    /// peers keep the node in the ring.
    fn addresses(&self, node: &Node<'_>) -> Vec<String> {
        let status = node.pod.and_then(|pod| pod.status.as_ref());
        let listed = status.into_iter().flat_map(|it| &it.pod_ips).flatten();
        let mut addresses: Vec<String> = listed.map(|ip| ip.ip.clone()).collect();
        if addresses.is_empty() {
            addresses.extend(node.address().map(str::to_owned));
        }
        if addresses.is_empty() {
            let last = &self.cluster.status_addresses;
            addresses.extend(last.get(&node.name).cloned());
        }
        addresses
    }

    /// The problems of a node, both those that the operator is waiting on and those that the node
    /// reports. Each reason appears once.
    pub(super) fn findings(&self, node: &Node<'_>) -> Vec<FindingStatus> {
        let mut found: BTreeMap<String, FindingStatus> = BTreeMap::new();
        let mut add = |reason: &str, message: String, since| {
            let finding = FindingStatus {
                reason: reason.to_owned(),
                message,
                since,
            };
            found.entry(finding.reason.clone()).or_insert(finding);
        };
        for waiting in &self.waits {
            if waiting.wait.wrong_with() == Some(&node.name) {
                add(waiting.wait.reason(), waiting.wait.message(), None);
            }
        }
        let reported = node.report.iter().flat_map(|report| &report.findings);
        for finding in reported.filter(|finding| !passes(finding, self.now)) {
            let since = Some(Time(finding.since));
            let message = settings::without_values(without_hasty_advice(&finding.message));
            add(shown_reason(finding), message, since);
        }
        found.into_values().take(FINDINGS_LIMIT).collect()
    }
}

/// Keeps the previous `remedies` (automatic repairs) of unreachable nodes in the status. Otherwise
/// they would be reported as new when the nodes answer again.
pub(super) fn keep_remedies(
    ring: &Ring<'_>,
    previous: &DynomiteClusterStatus,
    racks: &mut [RackStatus],
) {
    let nodes = racks.iter_mut().flat_map(|rack| &mut rack.nodes);
    for (status, node) in nodes.zip(&ring.nodes) {
        let mut before = previous.racks.iter().flat_map(|rack| &rack.nodes);
        let before = before.find(|before| before.name == status.name);
        if let (Err(_), Some(before)) = (&node.report, before) {
            status.remedies.clone_from(&before.remedies);
            status.last_warm_up.clone_from(&before.last_warm_up);
        }
    }
}

fn remedy(remedy: &Remedy) -> RemedyStatus {
    RemedyStatus {
        reason: remedy.reason.clone(),
        message: remedy.message.clone(),
        at: Time(remedy.at),
    }
}

/// Status entries for the pod's containers that were OOM-killed as a whole. They come from the
/// pod's status, because only the kubelet can report such a kill.
fn memory_kills(pod: &Pod) -> impl Iterator<Item = RemedyStatus> {
    let lists = pod
        .status
        .iter()
        .flat_map(|it| [&it.init_container_statuses, &it.container_statuses]);
    lists.flatten().flatten().filter_map(|container| {
        let mut states = container.state.iter().chain(&container.last_state);
        let end = states
            .find_map(|it| it.terminated.as_ref())
            .filter(|it| it.reason.as_deref() == Some("OOMKilled"))?;
        let (name, field) = (&container.name, trial::field_of(&container.name));
        Some(RemedyStatus {
            reason: REASON_OUT_OF_MEMORY.to_owned(),
            message: format!(
                "container {name} was killed; it ran out of memory: raise limits.memory in {field}"
            ),
            at: end.finished_at.clone()?,
        })
    })
}

fn warm_up(copy: &WarmUpProgress) -> WarmUpStatus {
    WarmUpStatus {
        donor: copy.donor.clone(),
        stage: format!("{:?}", copy.stage),
        attempt: copy.attempt,
        percent: percent(copy),
        bytes_per_second: copy.bytes_per_second,
        seconds_left: copy.seconds_left,
        lag_bytes: copy.lag_bytes,
    }
}

/// The progress of a warm-up's initial copy. The total size is an estimate, so 100 % is shown only
/// from the next stage on.
pub(super) fn percent(copy: &WarmUpProgress) -> Option<u32> {
    match copy.stage {
        WarmUpStage::Connecting => None,
        WarmUpStage::Copying => {
            let total = copy.bytes_total.filter(|total| *total > 0)?;
            let share = copy.bytes_done.saturating_mul(100) / total;
            Some(u32::try_from(share).unwrap_or(99).min(99))
        }
        WarmUpStage::Following | WarmUpStage::Cutting => Some(100),
    }
}

/// Whether a node's problem is of a transient kind, and too recent to be shown in the status.
pub(super) fn passes(finding: &Finding, now: Timestamp) -> bool {
    let age = now.duration_since(finding.since);
    PASSING.contains(&shown_reason(finding)) && age < TRANSIENT_FINDING_GRACE_PERIOD
}

/// The reason to show for a problem that a node reports. Whenever the operator orders a full
/// resync, sidecars of all releases report `WritesMissed`. So the real reason is derived from the
/// message.
fn shown_reason(finding: &Finding) -> &str {
    if finding.reason == FINDING_WRITES_MISSED && is_planned_copy(&finding.message) {
        reason::COPY_PENDING
    } else if finding.reason == FINDING_WRITES_MISSED && finding.message.contains(HAS_REJECTED) {
        reason::EFFECT_REJECTED
    } else {
        &finding.reason
    }
}
