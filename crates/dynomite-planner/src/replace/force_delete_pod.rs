//! Decides whether the pod of a replaced node is deleted by force.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::lost_machine_or_volume::lost_host;
use super::{HOST_GRACE, goes_for_another};
use crate::plan::{Action, ObjectKind};
use crate::ring::Node;
use crate::roll::successor_check;
use crate::safety::Cause;
use crate::step::{Pass, delete_seen};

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
        return Some(successor_check::eviction(node));
    }
    delete_seen(ObjectKind::Pod, &pod.metadata, true)
}

/// Whether a pod that was deleted should have ended by now, and nobody hears it.
fn hangs(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let metadata = node.pod.map(|pod| &pod.metadata);
    // `deletionTimestamp` is the end of the grace period.
    let until = metadata.and_then(|metadata| metadata.deletion_timestamp.as_ref());
    let late = |until: &Time| pass.now.duration_since(until.0) >= HOST_GRACE;
    node.report.is_err() && until.is_some_and(late)
}
