//! Decides whether a pod's machine is down, even without permission to read Kubernetes nodes.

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
        // A namespaced operator cannot read Kubernetes nodes. But when a kubelet is unreachable,
        // Kubernetes sets its pods' `Ready` to false and leaves `ContainersReady` as it was.
        None => pod_status::is(pod, "ContainersReady"),
    };
    is_down && !pod_status::is(pod, "Ready")
}

/// Why a pod is unreachable, if Kubernetes knows. A machine that is down is checked first, because
/// the status and the Events of its pods are outdated.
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
