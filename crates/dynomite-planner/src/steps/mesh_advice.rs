//! Advice for nodes that do not answer the operator: a service mesh or a policy may be in the way.

use dynomite_api::contract::PORT_SECURE;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::objects::mesh::{MESHES, Mesh};
use crate::pod_status;
use crate::ring::{Node, Ring};

impl Mesh {
    /// Whether the mesh's proxy takes the operator's connections to a pod.
    fn intercepts(&self, pod: &Pod) -> bool {
        let mut containers = pod.spec.iter().flat_map(pod_status::all_containers);
        let bypassed = pod.annotations().get(self.bypass[0]);
        let mut bypassed = bypassed.into_iter().flat_map(|ports| ports.split(','));
        containers.any(|container| container.name == self.container)
            && !bypassed.any(|port| port.trim().parse() == Ok(PORT_SECURE))
    }
}

/// Adds the likely cause to the error with which a node could not be asked.
pub(super) fn explain(ring: &Ring<'_>, node: &Node<'_>, error: &str) -> String {
    let mesh = node
        .pod
        .and_then(|pod| MESHES.iter().find(|mesh| mesh.intercepts(pod)));
    if let Some(Mesh { kind, .. }) = mesh {
        return format!(
            "{error}. The pod is in the service mesh {kind:?}, which may refuse the operator: set spec.mesh to {kind:?}, so that its proxy leaves port {PORT_SECURE} alone"
        );
    }
    if ring.nodes.iter().any(|other| other.report.is_ok()) {
        return error.to_owned();
    }
    format!(
        "{error}. No node answers: check that no NetworkPolicy and no service mesh, such as Istio with STRICT mutual TLS, keeps the operator from port {PORT_SECURE} of the pods"
    )
}
