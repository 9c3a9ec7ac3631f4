//! Service meshes: the ports that their proxies must leave alone.

use std::collections::BTreeSet;

use dynomite_api::contract::{PORT_CLIENT, PORT_PEER, PORT_SECURE};
use dynomite_api::crd::ServiceMesh;

use super::Pairs;

/// A mesh that adds a proxy to each pod.
pub(crate) struct Mesh {
    pub(crate) kind: ServiceMesh,
    pub(crate) container: &'static str,
    /// The annotations that list the inbound and the outbound ports which bypass the proxy.
    pub(crate) bypass: [&'static str; 2],
    /// The annotation that lists the ports at which the proxy must not guess the protocol.
    opaque: Option<&'static str>,
}

pub(crate) const MESHES: [Mesh; 2] = [
    Mesh {
        kind: ServiceMesh::Istio,
        container: "istio-proxy",
        bypass: [
            "traffic.sidecar.istio.io/excludeInboundPorts",
            "traffic.sidecar.istio.io/excludeOutboundPorts",
        ],
        opaque: None,
    },
    Mesh {
        kind: ServiceMesh::Linkerd,
        container: "linkerd-proxy",
        bypass: [
            "config.linkerd.io/skip-inbound-ports",
            "config.linkerd.io/skip-outbound-ports",
        ],
        opaque: Some("config.linkerd.io/opaque-ports"),
    },
];

/// Adds the ring's ports to those that a person has listed. Peers and operator have their own
/// mutual TLS, and dial pods by address before they are ready, which a proxy may refuse.
pub(super) fn annotate(annotations: &mut Pairs, kind: ServiceMesh) {
    let mut add = |key: &str, ports: &[u16]| {
        let listed = annotations.entry(key.to_owned()).or_default();
        let given = listed.split(',').map(|port| port.trim().to_owned());
        let all = given.chain(ports.iter().map(u16::to_string));
        let all: BTreeSet<String> = all.filter(|port| !port.is_empty()).collect();
        *listed = Vec::from_iter(all).join(",");
    };
    for mesh in MESHES.iter().filter(|mesh| mesh.kind == kind) {
        for key in mesh.bypass {
            add(key, &[PORT_PEER, PORT_SECURE]);
        }
        if let Some(key) = mesh.opaque {
            add(key, &[PORT_CLIENT]);
        }
    }
}
