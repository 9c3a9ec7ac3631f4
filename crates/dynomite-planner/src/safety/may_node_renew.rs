//! Decides whether the ring can spare a node that is to copy the writes that it missed.

use super::LeaveRefusal;
use super::may_node_leave::{has_headroom, is_enough, no_partition, no_peer_copies};
use super::older_store::copy_helps;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// Whether a node that missed writes may leave the endpoints now to copy them.
///
/// The node serves stale data, so the rule is weaker than `may_leave`. A stopped node of another
/// token does not block it; a node of another rack that copies or terminates does. Nodes of one
/// rack are renewed together, because each token loses only one replica.
///
/// Every running replica must be ready. Between two attempts to copy, a renewed node looks like any
/// other node that is down, and a silent node may be under renewal.
pub fn may_renew(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let others = || ring.nodes.iter().filter(|other| other.name != node.name);
    let peers = || others().filter(|other| other.token == node.token);
    copy_helps(cluster, ring, node)?;
    no_peer_copies(ring, node)?;
    // That peer leaves once it has a donor, even if its order was withdrawn: documents may be late.
    if let Some(peer) = peers().find(|peer| peer.is_to_renew()) {
        let other = peer.name.clone();
        return Err(LeaveRefusal::OtherBehind { other });
    }
    if let Some(peer) = peers().find(|peer| peer.address().is_some() && !peer.ready()) {
        return Err(LeaveRefusal::down(peer));
    }
    no_partition(ring, node)?;
    has_room(ring, node)?;
    let moves = |other: &&Node<'_>| other.warming_up() || other.terminating();
    let mut elsewhere = others().filter(|other| other.rack.name != node.rack.name);
    if let Some(other) = elsewhere.find(moves) {
        return Err(LeaveRefusal::down(other));
    }
    // Leaving racks serve until this node has their data, even if the engines have no list of
    // quorum racks.
    let serves = |holder: &&Node<'_>| holder.name != node.name && holder.ready();
    let ready = ring.holders(node.token).filter(serves).count();
    if ring.counted.in_use.is_empty() && ready >= cluster.required() {
        return Ok(());
    }
    if node.takes_part(cluster) {
        return has_headroom(cluster, ring, node);
    }
    // The majority loses nothing with this node, and may come back only through the copy.
    let is_ready = |other: &Node<'_>| Some(other.ready());
    is_enough(ring.headroom_where(cluster, node.token, Some(&node.name), &is_ready))
}

/// Refuses if the node or its reference is full. Replicas fill up together, so a full store misses
/// writes again after each copy.
fn has_room(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let behind = ring.levels.behind(&node.name);
    let copied = |other: &Node<'_>| behind.is_some_and(|b| b.reference == other.name);
    let mut holders = ring.holders(node.token);
    match holders.find(|o| (o.name == node.name || copied(o)) && o.is_full()) {
        Some(full) => Err(LeaveRefusal::StoreFull {
            other: full.name.clone(),
        }),
        None => Ok(()),
    }
}
