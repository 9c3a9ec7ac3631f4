//! Supports service meshes. Lists the ports that must bypass a mesh's proxies, and gives advice
//! when a mesh or a network policy may keep the operator from reaching a node.

use std::collections::BTreeSet;

use dynomite_api::contract::{PORT_CLIENT, PORT_PEER, PORT_SECURE};
use dynomite_api::crd::ServiceMesh;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::Pairs;
use crate::observed::pod_status;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;

/// The settings of one kind of service mesh that adds a proxy to each pod.
pub(crate) struct Mesh {
    kind: ServiceMesh,
    container: &'static str,
    /// The annotations that list the inbound and the outbound ports which bypass the proxy.
    bypass: [&'static str; 2],
    /// The annotation that lists the ports on which the proxy must skip protocol detection.
    opaque: Option<&'static str>,
    /// The port on which this proxy receives traffic from the clients' proxies, whichever port the
    /// client dialled.
    tunnel: Option<u16>,
    /// The default namespace of the mesh's control plane, and the ports there that a proxy must
    /// reach in order to start.
    control_plane: (&'static str, &'static [u16]),
}

const MESHES: [Mesh; 2] = [
    Mesh {
        kind: ServiceMesh::Istio,
        container: "istio-proxy",
        bypass: [
            "traffic.sidecar.istio.io/excludeInboundPorts",
            "traffic.sidecar.istio.io/excludeOutboundPorts",
        ],
        opaque: None,
        tunnel: None,
        control_plane: ("istio-system", &[15012]),
    },
    Mesh {
        kind: ServiceMesh::Linkerd,
        container: "linkerd-proxy",
        bypass: [
            "config.linkerd.io/skip-inbound-ports",
            "config.linkerd.io/skip-outbound-ports",
        ],
        opaque: Some("config.linkerd.io/opaque-ports"),
        tunnel: Some(4143),
        control_plane: ("linkerd", &[8080, 8086, 8090]),
    },
];

/// The pod annotations from the spec, plus the annotations that the mesh needs.
///
/// Adds the ring's peer and sidecar ports to any bypass ports that the spec already lists. These
/// two ports need no proxy, because they have their own mutual TLS. A proxy could also refuse their
/// connections, because peers and the operator dial pods by IP address before the pods are ready.
pub(super) fn pod_annotations(cluster: &Cluster) -> Pairs {
    let mut annotations = cluster.spec.pod.annotations.clone();
    let mut add = |key: &str, ports: &[u16]| {
        let listed = annotations.entry(key.to_owned()).or_default();
        let given = listed.split(',').map(|port| port.trim().to_owned());
        let all = given.chain(ports.iter().map(u16::to_string));
        let all: BTreeSet<String> = all.filter(|port| !port.is_empty()).collect();
        *listed = Vec::from_iter(all).join(",");
    };
    if let Some(mesh) = cluster.spec.mesh.and_then(Mesh::of) {
        for key in mesh.bypass {
            add(key, &[PORT_PEER, PORT_SECURE]);
        }
        if let Some(key) = mesh.opaque {
            add(key, &[PORT_CLIENT]);
        }
    }
    annotations
}

impl Mesh {
    pub(crate) fn of(kind: ServiceMesh) -> Option<&'static Self> {
        MESHES.iter().find(|mesh| mesh.kind == kind)
    }

    pub(crate) fn tunnel(&self) -> Option<u16> {
        self.tunnel
    }

    pub(crate) fn control_plane(&self) -> (&'static str, &'static [u16]) {
        self.control_plane
    }

    /// Whether the mesh's proxy intercepts the operator's connections to a pod.
    fn intercepts(&self, pod: &Pod) -> bool {
        let mut containers = pod.spec.iter().flat_map(pod_status::all_containers);
        let bypassed = pod.annotations().get(self.bypass[0]);
        let mut bypassed = bypassed.into_iter().flat_map(|ports| ports.split(','));
        containers.any(|container| container.name == self.container)
            && !bypassed.any(|port| port.trim().parse() == Ok(PORT_SECURE))
    }
}

/// Advises the user to take a pod out of Istio's ambient mode, if the pod is in it. That mode has
/// no proxy in the pod and no bypass ports. All traffic arrives at one port, so a network policy
/// could not distinguish clients from peers.
pub(crate) fn ambient_advice(node: &Node<'_>) -> Option<String> {
    let redirection = node.pod_annotation("ambient.istio.io/redirection");
    redirection.filter(|it| *it == "enabled").map(|_| format!(
        "Pod {} is in Istio's ambient mesh, which works with neither spec.mesh nor spec.networkPolicy: put `istio.io/dataplane-mode: none` into spec.pod.labels",
        node.name
    ))
}

/// Explains why the operator's request for a node's report has failed, by adding the likely cause
/// to `error`.
pub(crate) fn explain(ring: &Ring<'_>, node: &Node<'_>, error: &str) -> String {
    if let Some(cause) = &node.silence {
        return cause.message.clone();
    }
    if let Some(cause) = node.why_sidecar_waits() {
        return cause;
    }
    if let Some(advice) = ambient_advice(node) {
        return format!("{error}. {advice}");
    }
    let mesh = node
        .pod
        .and_then(|pod| MESHES.iter().find(|mesh| mesh.intercepts(pod)));
    if let Some(Mesh { kind, .. }) = mesh {
        return format!(
            "{error}. The pod is in the service mesh {kind:?}, which may refuse the operator: set spec.mesh to {kind:?}, so that port {PORT_SECURE} bypasses its proxy"
        );
    }
    if ring.nodes.iter().any(|other| other.report.is_ok()) {
        return error.to_owned();
    }
    format!(
        "{error}. No node answers: check that their machines have spare CPU time, and that no NetworkPolicy and no service mesh, such as Istio with STRICT mutual TLS, keeps the operator from port {PORT_SECURE} of the pods"
    )
}
