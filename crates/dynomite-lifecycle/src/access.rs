//! The rules that keep a ring closed (requiring passwords or TLS), even with an older operator, an
//! older engine, or a stale document that a previous pod left on the volume.

use dynomite_api::contract::{NodeAccess, NodeDesired};

use crate::event::EngineObservation;

/// If the new document `given` has no access settings, copies them from the current document
/// `held`. An older operator sends no access settings, so only explicitly open settings turn off a
/// node's passwords and TLS.
pub fn keep_access(held: Option<&NodeDesired>, given: &mut NodeDesired) {
    if given.access.is_none() {
        given.access = held.and_then(|held| held.access.clone());
    }
}

/// Whether the engine of the pod `pod_uid` gets the node's certificate for its peers.
///
/// A previous pod may have left a document on the volume that requires no passwords or TLS, while
/// the ring has since been closed. The engine then gets no certificate, so that it cannot forward
/// requests of unauthenticated clients to its peers.
pub fn gets_peer_certificate(pod_uid: &str, desired: &NodeDesired) -> bool {
    let access = desired.access.as_ref();
    desired.node.pod_uid == pod_uid || access.is_some_and(|access| access.peer_tls_required)
}

/// In a closed ring, an engine that cannot check passwords counts as unreachable. So the node gets
/// no data, and does not serve.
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
