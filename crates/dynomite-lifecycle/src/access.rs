//! Keeps a ring that requires passwords or TLS (a *closed* ring) from losing that protection. It
//! could otherwise be lost through an older operator, an older engine, or a stale configuration
//! that a previous pod left on the volume.

use dynomite_api::contract::{NodeAccess, NodeDesired};

use crate::event::EngineObservation;

/// Copies the access settings from the node's current desired state `held` to the new one `given`,
/// if `given` has none. An older operator sends no access settings. So a node turns off passwords
/// and TLS only if the operator explicitly says so.
pub fn keep_access(held: Option<&NodeDesired>, given: &mut NodeDesired) {
    if given.access.is_none() {
        given.access = held.and_then(|held| held.access.clone());
    }
}

/// Whether the engine of the pod `pod_uid` gets the TLS certificate with which it authenticates to
/// its peers.
///
/// A previous pod may have left a desired state on the volume that requires no passwords or TLS,
/// although the ring has started to require them since. The engine then gets no certificate, so
/// that it cannot forward requests of unauthenticated clients to its peers.
pub fn gets_peer_certificate(pod_uid: &str, desired: &NodeDesired) -> bool {
    let access = desired.access.as_ref();
    desired.node.pod_uid == pod_uid || access.is_some_and(|access| access.peer_tls_required)
}

/// Treats an engine that cannot check passwords as unreachable, if the ring requires passwords or
/// TLS. The node then gets no data, and does not serve.
pub(crate) fn refuse_open_engine(
    desired: Option<&NodeDesired>,
    observation: EngineObservation,
) -> EngineObservation {
    let access = desired.and_then(|desired| desired.access.as_ref());
    let is_closed = access.is_some_and(NodeAccess::refuses_any);
    match observation {
        EngineObservation::Facts(info) if is_closed && info.facts.access.is_none() => {
            let why =
                "supports no passwords and no TLS: remove spec.dynomite.image or set a newer image";
            EngineObservation::Unreachable { why: why.into() }
        }
        observation => observation,
    }
}
