//! The status of each rack and node.

use dynomite_api::contract::{NodePhase, NodeReport, Remedy, WarmUpProgress, WarmUpStage};
use dynomite_api::crd::{
    DynomiteClusterStatus, NodeStatus, RackStatus, RemedyStatus, WarmUpStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use crate::pod_status;
use crate::ring::{Node, Ring};
use crate::spec_validation::DeclaredRack;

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
            phase,
            since,
            ready: node.pod_ready(),
            message: self.calm.lacks(node),
            warm_up: report.and_then(warm_up),
            findings: self.findings(node),
            remedies: report.map_or_else(Vec::new, remedies),
        }
    }

    /// The pod's addresses, or its last address while it is absent: the peers keep its place on the
    /// ring by that address.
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
}

/// Keeps the remedies of silent nodes. Otherwise they would be reported again when the nodes
/// answer.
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
        }
    }
}

fn remedies(report: &NodeReport) -> Vec<RemedyStatus> {
    let status = |remedy: &Remedy| RemedyStatus {
        reason: remedy.reason.clone(),
        message: remedy.message.clone(),
        at: Time(remedy.at),
    };
    report.remedies.iter().map(status).collect()
}

fn warm_up(report: &NodeReport) -> Option<WarmUpStatus> {
    let copy = report.warm_up.as_ref()?;
    Some(WarmUpStatus {
        donor: copy.donor.clone(),
        stage: format!("{:?}", copy.stage),
        attempt: copy.attempt,
        percent: percent(copy),
        bytes_per_second: copy.bytes_per_second,
        seconds_left: copy.seconds_left,
        lag_bytes: copy.lag_bytes,
    })
}

/// The progress of the first copy. The size is an estimate, so 100 is shown only in the next stage.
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
