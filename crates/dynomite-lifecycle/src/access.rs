//! The rules that keep a ring with passwords or TLS closed, even with an older operator, an older
//! pod's document, or an older engine.

use dynomite_api::contract::{NodeAccess, NodeDesired};

use crate::event::EngineObservation;

/// Completes the document `given` with the access of the document `held`. An older operator knows
/// nothing of access, so only an explicit open access opens a node.
pub fn keep_access(held: Option<&NodeDesired>, given: &mut NodeDesired) {
    if given.access.is_none() {
        given.access = held.and_then(|held| held.access.clone());
    }
}

/// Whether the engine of the pod `pod_uid` gets the node's certificate for its peers.
///
/// The ring may have closed since an earlier pod left an open document on the volume. Without a
/// certificate, the engine then cannot pass strangers' requests on.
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
            let why = "has no passwords and no TLS: remove spec.dynomite.image or name a later one";
            EngineObservation::Unreachable { why: why.into() }
        }
        observation => observation,
    }
}
