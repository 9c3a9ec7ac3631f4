//! Reads the status of pods and volume claims.

use k8s_openapi::api::core::v1::{
    Container, ContainerState, ContainerStatus, PersistentVolumeClaim, Pod, PodCondition, PodSpec,
};

pub fn condition<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|it| it.type_ == kind)
}

pub fn is(pod: &Pod, kind: &str) -> bool {
    condition(pod, kind).is_some_and(|it| it.status == "True")
}

/// Whether all containers of the pod have ended for good.
pub fn has_ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

pub fn host(pod: &Pod) -> Option<&String> {
    pod.spec.as_ref()?.node_name.as_ref()
}

/// Whether the pod has a Kubernetes node, which has yet to set up its volumes or its network.
pub fn awaits_setup(pod: &Pod) -> bool {
    let sandbox = condition(pod, "PodReadyToStartContainers");
    let is_pending = !may_run(pod) || sandbox.is_some_and(|it| it.status == "False");
    is_pending
        && host(pod).is_some()
        && !has_ended(pod)
        && pod.metadata.deletion_timestamp.is_none()
}

/// Whether store and engine may run in a pod that nobody has heard.
pub(crate) fn may_run(pod: &Pod) -> bool {
    let address = pod.status.as_ref().and_then(|it| it.pod_ip.as_deref());
    address.is_some_and(|ip| !ip.is_empty()) && !has_ended(pod)
}

pub(crate) fn container<'a>(pod: &'a Pod, name: &str) -> Option<&'a ContainerStatus> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|it| it.name == name)
}

pub(crate) fn state<'a>(pod: &'a Pod, name: &str) -> Option<&'a ContainerState> {
    container(pod, name)?.state.as_ref()
}

pub fn claim_phase(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.status.as_ref()?.phase.as_deref()
}

/// The containers of a pod, then its init containers.
pub(crate) fn all_containers(spec: &PodSpec) -> impl Iterator<Item = &Container> {
    let init = spec.init_containers.iter().flatten();
    spec.containers.iter().chain(init)
}
