//! Nodes begin to refuse peers without TLS only once no link is in clear.

use super::access_not_enforced::some_of;
use super::rotation_overlap::AccessRecord;
use crate::ring::Ring;
use crate::step::Step;
use crate::wait_reasons::Notice;

/// The links without TLS, each as `node to peer`.
pub(super) fn clear_links(ring: &Ring<'_>) -> Vec<String> {
    let mut links = Vec::new();
    for node in ring.all() {
        match node.engine().map(|engine| &engine.access) {
            Some(Some(facts)) => {
                let peers = facts.clear_peers.iter();
                links.extend(peers.map(|peer| format!("{} to {peer}", node.name)));
            }
            Some(None) => links.push(format!("{} to all peers", node.name)),
            None => {}
        }
    }
    links
}

/// Whether the nodes refuse peers without TLS after the next step of this record.
pub(super) fn is_required(record: &AccessRecord, nodes_follow: bool, links_have_tls: bool) -> bool {
    let may_require = record.peer_tls_required || (nodes_follow && links_have_tls);
    record.goal.peer_tls_required && may_require
}

pub(super) fn tell_clear_links(record: &AccessRecord, clear_links: &[String], step: &mut Step) {
    if record.goal.peer_tls_required && !record.peer_tls_required {
        let message = format!(
            "spec.tls.peers: TLS is required once these links have it: {}. Each datacenter must trust the other's CA by spec.tls.peerCaSecrets; with Netflix's engines, set spec.tls.peers to optional",
            some_of(clear_links)
        );
        step.wait(Notice::waits("PeersInClear", message));
    }
}
