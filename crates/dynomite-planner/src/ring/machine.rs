//! Decides whether the Kubernetes node of a pod is down, even if the operator has no permission to
//! read Kubernetes nodes.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};

use crate::observed::pod_blockers::{self, Blocker};
use crate::observed::{Observed, pod_status};
use crate::reason;

/// Whether a pod is not ready because of its Kubernetes node.
pub(super) fn host_is_down(pod: &Pod, observed: &Observed) -> bool {
    let is_down = match observed.kubernetes_nodes.known() {
        Some(hosts) => pod_status::host(pod).is_some_and(|name| {
            hosts
                .get(name)
                .is_none_or(|host| host.not_ready || host.out_of_service)
        }),
        // Infer it from the pod, because a namespaced operator cannot read Kubernetes nodes. When a
        // kubelet is unreachable, Kubernetes sets its pods' `Ready` to false but leaves
        // `ContainersReady` true.
        None => pod_status::is(pod, "ContainersReady"),
    };
    is_down && !pod_status::is(pod, "Ready")
}

/// Why a pod is unreachable, if Kubernetes knows. This checks first whether the pod's Kubernetes
/// node is down, because the pod's status and Events are outdated in that case.
pub(super) fn silence(
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    observed: &Observed,
) -> Option<Blocker> {
    let Some(name) = pod_status::host(pod).filter(|_| host_is_down(pod, observed)) else {
        return pod_blockers::of_events(pod, claim, observed);
    };
    let state = match observed.kubernetes_nodes.known().map(|all| all.get(name)) {
        None => "is probably down, but the operator cannot read Kubernetes nodes".to_owned(),
        Some(None) => "no longer exists".to_owned(),
        Some(Some(host)) if host.out_of_service => "is out of service".to_owned(),
        Some(Some(host)) => match host.not_ready_since {
            Some(since) => format!("is NotReady since {since}"),
            None => "is NotReady".to_owned(),
        },
    };
    Some(Blocker {
        reason: reason::MACHINE_DOWN,
        message: format!("Kubernetes node {name} {state}: check that machine"),
    })
}
