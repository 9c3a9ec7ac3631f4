//! Decides whether a pod's machine is down, also without the right to read Kubernetes nodes.

use k8s_openapi::api::core::v1::Pod;

use crate::observed::Observed;
use crate::pod_status;

/// Whether a pod is not ready because of its Kubernetes node.
pub(super) fn host_is_down(pod: &Pod, observed: &Observed) -> bool {
    let is_down = match observed.kubernetes_nodes.known() {
        Some(hosts) => pod_status::host(pod).is_some_and(|name| {
            hosts
                .get(name)
                .is_none_or(|host| host.not_ready || host.out_of_service)
        }),
        // An operator for one namespace cannot read nodes. For a silent kubelet, Kubernetes sets
        // `Ready` to false and leaves `ContainersReady` as it was.
        None => pod_status::is(pod, "ContainersReady"),
    };
    is_down && !pod_status::is(pod, "Ready")
}
