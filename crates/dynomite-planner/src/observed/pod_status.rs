//! Reads facts from pods and volume claims.

use dynomite_api::annotations::ANNOTATION_SHAPE;
use dynomite_protocol::store::ModuleFile;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    Container, ContainerState, ContainerStatus, PersistentVolumeClaim, Pod, PodCondition, PodSpec,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::helpers::quantity;

/// The label that Kubernetes gives the pods of a `StatefulSet`: their ordinal.
pub(crate) const LABEL_ORDINAL: &str = "apps.kubernetes.io/pod-index";

pub fn condition<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|it| it.type_ == kind)
}

pub fn is(pod: &Pod, kind: &str) -> bool {
    condition(pod, kind).is_some_and(|it| it.status == "True")
}

/// Whether all containers of the pod have terminated and will not be restarted.
pub fn has_ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// The Redis modules that a pod's store loads.
pub(crate) fn module_files(pod: &PodSpec) -> impl Iterator<Item = ModuleFile> {
    let commands = pod
        .containers
        .iter()
        .filter(|it| it.name == "store")
        .flat_map(|it| &it.command);
    let options = commands
        .flat_map(|it| it.windows(2))
        .filter(|it| it[0] == ModuleFile::OPTION);
    options.filter_map(|it| it[1].parse().ok())
}

pub fn host(pod: &Pod) -> Option<&String> {
    pod.spec.as_ref()?.node_name.as_ref()
}

/// Whether the pod is scheduled, but its kubelet has yet to set up its volumes or its network.
pub fn awaits_setup(pod: &Pod) -> bool {
    let sandbox = condition(pod, "PodReadyToStartContainers");
    let is_pending = !may_run(pod) || sandbox.is_some_and(|it| it.status == "False");
    is_pending
        && host(pod).is_some()
        && !has_ended(pod)
        && pod.metadata.deletion_timestamp.is_none()
}

/// Whether the store and the engine may be running in a pod, judged without a report from its
/// sidecar.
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

pub(crate) fn claim_request(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    requests.get("storage")
}

pub(crate) fn claim_capacity(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    let capacity = claim.status.as_ref()?.capacity.as_ref()?;
    capacity.get("storage")
}

/// The size of a claim's volume, or the requested size while it has none.
pub(crate) fn claim_size(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    claim_capacity(claim).or_else(|| claim_request(claim))
}

pub(crate) fn template(set: &StatefulSet) -> Option<&PodSpec> {
    set.spec.as_ref()?.template.spec.as_ref()
}

/// The memory limit of a container as the kubelet enforces it, or else the limit in the pod's spec.
pub(crate) fn memory_limit(pod: &Pod, name: &str) -> Option<u64> {
    let limit = |resources| quantity::bytes(quantity::memory_limit(resources)?);
    let enforced = container(pod, name);
    let is_meant = |c: &&Container| c.name == name;
    let asked = pod
        .spec
        .as_ref()
        .and_then(|s| s.containers.iter().find(is_meant));
    limit(enforced.and_then(|c| c.resources.as_ref()))
        .or_else(|| limit(asked.and_then(|c| c.resources.as_ref())))
}

pub(crate) fn annotation<'a>(metadata: Option<&'a ObjectMeta>, key: &str) -> Option<&'a String> {
    metadata?.annotations.as_ref()?.get(key)
}

/// Whether a pod matches the `StatefulSet`'s template, except for the resources that can be resized
/// in place.
pub(crate) fn same_shape(set: &StatefulSet, pod: &Pod) -> bool {
    let shape = |metadata| annotation(metadata, ANNOTATION_SHAPE);
    let of_template = set.spec.as_ref().and_then(|s| s.template.metadata.as_ref());
    let wanted = shape(of_template);
    wanted.is_some() && shape(Some(&pod.metadata)) == wanted
}
