//! Finds out whether a node must be replaced: because its machine or volume is lost for good, or
//! because of the annotation `dynomite.io/replace`. A node that is merely unreachable is not
//! replaced. After a while, the operator asks an administrator to decide.

use dynomite_api::annotations::ANNOTATION_REPLACE;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;

use crate::helpers::kubectl;
use crate::observed::lost_volume::volume_loss;
use crate::observed::pod_status;
use crate::plan::{Pass, Step};
use crate::ring::Node;
use crate::safety::{self, Cause};
use crate::turns::replacements;
use crate::wait::Wait;

/// How old a pod must be before a missing Kubernetes node counts as deleted, because the watch of
/// nodes may lag behind that of pods. The same time limits how long a terminating pod may outlast
/// its grace period.
pub(super) const HOST_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(60);

/// How long a node may be unreachable before the operator asks an administrator whether to replace
/// it.
pub(super) const UNREACHABLE_THRESHOLD: SignedDuration = SignedDuration::from_mins(5);

/// The Kubernetes node that a pod ran on, if that node is deleted or out of service and the pod is
/// unreachable.
pub(super) fn lost_host(pass: &Pass<'_>, node: &Node<'_>) -> Option<String> {
    let pod = node.pod?;
    let host = pod_status::host(pod)?;
    let nodes = pass.observed.kubernetes_nodes.known()?;
    if nodes.get(host).is_some_and(|seen| !seen.out_of_service) {
        return None;
    }
    let age = age(pod, pass.now).unwrap_or_default();
    let unheard = node.report.is_err() && !node.pod_ready();
    (unheard && age >= HOST_GRACE_PERIOD).then(|| host.clone())
}

fn age(pod: &Pod, now: Timestamp) -> Option<SignedDuration> {
    let created = pod.metadata.creation_timestamp.as_ref()?.0;
    Some(now.duration_since(created))
}

/// Whether a pod has lost its volume claim. Either the claim is being deleted, or it is missing and
/// the pod has stayed unscheduled for a while.
fn claim_is_gone(pass: &Pass<'_>, node: &Node<'_>, pod: &Pod) -> bool {
    if !pass.cluster.has_volumes() {
        return false;
    }
    if let Some(claim) = node.claim {
        return claim.metadata.deletion_timestamp.is_some();
    }
    pod_status::host(pod).is_none()
        && age(pod, pass.now).is_some_and(|age| age >= HOST_GRACE_PERIOD)
}

pub(super) fn cause(pass: &Pass<'_>, node: &Node<'_>) -> Option<Cause> {
    let request = replacements::request(node);
    if request == Some(true) {
        return Some(Cause::Asked { forced: true });
    }
    if let Some(how) = node.claim.and_then(|it| volume_loss(pass.observed, it)) {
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

/// The `kubectl` command with which an administrator has a node replaced.
pub(super) fn command(pass: &Pass<'_>, node: &Node<'_>, forced: bool) -> String {
    let value = format!(
        "{}{}",
        node.pod_uid(),
        if forced { replacements::FORCE } else { "" }
    );
    let namespace = &pass.cluster.id.namespace;
    kubectl::annotate("pod", &node.name, namespace, ANNOTATION_REPLACE, &value)
}

pub(super) fn ask_about_silence(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    let Some(pod) = node.pod.filter(|_| node.report.is_err()) else {
        return;
    };
    let host = pod_status::host(pod).cloned();
    let (Some(host), Some(since)) = (host, not_ready_since(pod)) else {
        return;
    };
    match since.checked_add(UNREACHABLE_THRESHOLD) {
        Ok(at) if at <= pass.now => step.wait(Wait::Silent {
            node: node.name.clone(),
            host,
            command: if pass.ring.is_leaving(node) {
                safety::do_without(pass.cluster, node)
            } else {
                command(pass, node, false)
            },
        }),
        Ok(at) => step.wake(at),
        Err(_) => {}
    }
}

/// Whether another replica of the node's token is not ready, but may still come back with its data.
pub(super) fn replica_may_return(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let stays_silent = |peer: &Node<'_>| {
        let since = peer.pod.and_then(not_ready_since);
        peer.report.is_err()
            && since.is_some_and(|since| pass.now.duration_since(since) >= UNREACHABLE_THRESHOLD)
    };
    let is_lost = |peer: &Node<'_>| match cause(pass, peer) {
        Some(Cause::HostGone { .. }) => !pass.cluster.has_volumes(),
        Some(_) => true,
        None => peer.store_is_broken() || stays_silent(peer),
    };
    let mut peers = pass.ring.replicas(node.token);
    peers.any(|peer| peer.name != node.name && !peer.ready() && !is_lost(peer))
}

fn not_ready_since(pod: &Pod) -> Option<Timestamp> {
    let ready = pod_status::condition(pod, "Ready").filter(|it| it.status != "True")?;
    Some(ready.last_transition_time.as_ref()?.0)
}
