//! Reports the nodes and peer connections that do not yet enforce the current passwords and TLS
//! settings.

use crate::plan::{Pass, Step};
use crate::reason;
use crate::ring::Ring;
use crate::ring::access::{AccessRecord, Following};
use crate::spec::Cluster;
use crate::wait::{Notice, Weight};

/// Lists the first few names, and counts the rest.
pub(super) fn some_of(names: &[String]) -> String {
    const SHOWN: usize = 4;
    match names.split_at_checked(SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Whether every node that may serve has applied the passwords and TLS settings in `record`.
/// Reports the nodes that have not.
pub(super) fn nodes_follow(pass: &Pass<'_>, record: &AccessRecord, step: &mut Step) -> bool {
    let (mut late, mut all_can) = (Vec::new(), true);
    for node in pass.ring.all() {
        match pass.ring.access.following(node) {
            Following::Yes | Following::Away => {}
            Following::NotYet => late.push(node),
            Following::Cannot(why) => {
                all_can = false;
                let name = &node.name;
                let message =
                    format!("node {name} does not enforce spec.access and spec.tls: {why}");
                step.wait(Notice::asks_person(reason::ACCESS_NOT_ENFORCED, message).about(name));
            }
        }
    }
    let follow = all_can && late.is_empty();
    // An unreachable node is reported elsewhere. List it here only if it blocks the next step of
    // the access change.
    let changes_peers = record.goal.peer_tls_required != record.peer_tls_required;
    let is_needed = record.is_unpublished() || changes_peers && pass.cluster.chooses_peer_tls();
    late.retain(|node| is_needed || node.report.is_ok());
    if !late.is_empty() {
        let names: Vec<String> = late.iter().map(|node| node.name.clone()).collect();
        let message = format!(
            "passwords and certificates are on their way to {}",
            some_of(&names)
        );
        step.wait(Notice::waits(reason::ACCESS_CHANGING, message));
    }
    follow
}

/// The peer connections without TLS, each as `node to peer`.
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

/// The datacenters whose links cannot use TLS, because the ring trusts no other CA. Their links may
/// be down just now. If the default required TLS then, it would refuse their writes for good.
pub(super) fn untrusted_datacenters(cluster: &Cluster) -> impl Iterator<Item = String> {
    let applies = !cluster.chooses_peer_tls()
        && cluster.spec.home.is_none()
        && cluster.access.tls.peer_ca_secrets.is_empty();
    let names = cluster.remote_names().filter(move |_| applies);
    names.map(|name| format!("all nodes to datacenter {name}"))
}

pub(super) fn tell_clear_links(
    cluster: &Cluster,
    record: &AccessRecord,
    clear_links: &[String],
    step: &mut Step,
) {
    if record.goal.peer_tls_required && !record.peer_tls_required {
        let message = format!(
            "spec.tls.peers: TLS is required once these links have it: {}. Each datacenter must trust the other's CA by spec.tls.peerCaSecrets; with Netflix's engines, set spec.tls.peers to optional",
            some_of(clear_links)
        );
        // A ring that has not asked for this still matches its spec.
        let weight = if cluster.chooses_peer_tls() {
            Weight::Waits
        } else {
            Weight::Informs
        };
        step.wait(Notice::new(weight, reason::PEERS_IN_CLEAR, message));
    }
}
