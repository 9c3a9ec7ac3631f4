//! Decides whether a node's machine or volume is lost for good.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;

use super::replace_annotation::request;
use crate::observed::KubernetesNode;
use crate::pod_status;
use crate::ring::Node;
use crate::safety::Cause;
use crate::step::Pass;

/// How old a pod must be before an unlisted Kubernetes node counts as gone: the watches of pods and
/// nodes may lag. Also how long a deleted pod may be overdue.
pub(super) const HOST_GRACE: SignedDuration = SignedDuration::from_secs(60);

/// The Kubernetes node a pod ran on, if that is gone for good and nobody hears the pod.
pub(super) fn lost_host(pass: &Pass<'_>, node: &Node<'_>) -> Option<String> {
    let pod = node.pod?;
    let host = pod_status::host(pod)?;
    let nodes = pass.observed.kubernetes_nodes.known()?;
    if nodes.get(host).is_some_and(|seen| !seen.out_of_service) {
        return None;
    }
    let age = age(pod, pass.now).unwrap_or_default();
    let unheard = node.report.is_err() && !node.pod_ready();
    (unheard && age >= HOST_GRACE).then(|| host.clone())
}

fn age(pod: &Pod, now: Timestamp) -> Option<SignedDuration> {
    let created = pod.metadata.creation_timestamp.as_ref()?.0;
    Some(now.duration_since(created))
}

/// How a node's volume was lost, if it was.
pub(super) fn volume_loss(pass: &Pass<'_>, node: &Node<'_>) -> Option<String> {
    let claim = node.claim?;
    if claim.metadata.deletion_timestamp.is_some() {
        return None;
    }
    if pod_status::claim_phase(claim) == Some("Lost") {
        return Some("its persistent volume is gone".to_owned());
    }
    let name = claim.metadata.name.as_ref()?;
    let volume = pass.observed.volumes.get(name)?.known()?;
    let nodes = pass.observed.kubernetes_nodes.known()?;
    let reaches = |seen: &KubernetesNode| {
        let mut hosts = volume.hosts.iter();
        !seen.out_of_service
            && hosts.any(|(label, value)| seen.host_labels.get(label) == Some(value))
    };
    let (_, host) = volume.hosts.first()?;
    let lost = !nodes.is_empty() && !nodes.values().any(reaches);
    lost.then(|| format!("its volume is on Kubernetes node {host}, which is gone"))
}

/// Whether a pod that is not scheduled waits for a claim that no controller will create, or
/// whether a pod runs on a claim that is being deleted.
pub(super) fn claim_is_gone(pass: &Pass<'_>, node: &Node<'_>, pod: &Pod) -> bool {
    if !pass.cluster.has_volumes() {
        return false;
    }
    if let Some(claim) = node.claim {
        return claim.metadata.deletion_timestamp.is_some();
    }
    pod_status::host(pod).is_none() && age(pod, pass.now).is_some_and(|age| age >= HOST_GRACE)
}

pub(super) fn cause(pass: &Pass<'_>, node: &Node<'_>) -> Option<Cause> {
    let request = request(node);
    if request == Some(true) {
        return Some(Cause::Asked { forced: true });
    }
    if let Some(how) = volume_loss(pass, node) {
        return Some(Cause::VolumeLost { how });
    }
    if let Some(host) = lost_host(pass, node) {
        return Some(Cause::HostGone { host });
    }
    if request.is_some() {
        return Some(Cause::Asked { forced: false });
    }
    let pod = node.pod.filter(|_| !node.terminating())?;
    claim_is_gone(pass, node, pod).then_some(Cause::ClaimGone)
}
