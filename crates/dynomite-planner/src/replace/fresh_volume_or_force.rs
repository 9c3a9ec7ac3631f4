//! Decides whether a replaced node gets a fresh volume, and whether its pod is deleted by force.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::goes_for_another;
use super::lost_machine_or_volume::{HOST_GRACE, lost_host};
use crate::plan_types::{Action, ObjectKind};
use crate::ring::Node;
use crate::roll::evict_or_delete;
use crate::safety::Cause;
use crate::step::{Pass, Step, delete_seen};

/// The deletion of a node's pod, forced if no kubelet can end the pod.
pub(super) fn pod_goes(pass: &Pass<'_>, node: &Node<'_>, cause: &Cause) -> Option<Action> {
    let pod = node.pod?;
    let asked = matches!(cause, Cause::Asked { .. });
    if lost_host(pass, node).is_some() || (asked && hangs(pass, node)) {
        return Some(Action::DeleteAtOnce {
            name: node.name.clone(),
            uid: node.pod_uid().to_owned(),
        });
    }
    if node.terminating() {
        return None;
    }
    if goes_for_another(node, cause) {
        return Some(evict_or_delete::eviction(node));
    }
    delete_seen(ObjectKind::Pod, &pod.metadata, true)
}

/// Whether a pod that was deleted should have ended by now, and its sidecar is silent.
fn hangs(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let metadata = node.pod.map(|pod| &pod.metadata);
    // `deletionTimestamp` is the end of the grace period.
    let until = metadata.and_then(|metadata| metadata.deletion_timestamp.as_ref());
    let late = |until: &Time| pass.now.duration_since(until.0) >= HOST_GRACE;
    node.report.is_err() && until.is_some_and(late)
}

/// Deletes the claim and the pod as needed; returns whether anything was deleted.
pub(super) fn act(pass: &Pass<'_>, node: &Node<'_>, cause: &Cause, step: &mut Step) -> bool {
    let why = cause.words();
    let mut acted = false;
    let fresh = matches!(cause, Cause::Asked { .. } | Cause::VolumeLost { .. });
    if let Some(claim) = node.claim.filter(|_| fresh && pass.cluster.has_volumes())
        && claim.metadata.deletion_timestamp.is_none()
        && let Some(action) = delete_seen(ObjectKind::PersistentVolumeClaim, &claim.metadata, false)
    {
        step.act(action, why.clone());
        acted = true;
    }
    if let Some(action) = pod_goes(pass, node, cause) {
        step.act(action, why.clone());
        acted = true;
    }
    if acted {
        let message = format!(
            "node {} gets a new pod{}: {why}",
            node.name,
            if fresh { " and a fresh volume" } else { "" }
        );
        step.act(Action::warning("NodeReplaced", message), why);
    }
    acted
}
