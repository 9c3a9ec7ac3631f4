//! Limits how many nodes copy a donor at the same time, and decides which nodes must queue.

use dynomite_api::contract::NodePhase;
use jiff::Timestamp;

use crate::plan::Pass;
use crate::ring::{Node, Ring};

/// The minimum time, in seconds, for which a queued node postpones its warm-up if it hears no more
/// from the operator. The node may wait up to twice as long, because the deadline is rounded up to
/// a multiple of this value.
pub(super) const QUEUE_WINDOW_SECONDS: i64 = 600;

/// The earliest time at which a queued node may begin to copy a donor, or `None` if the node need
/// not queue. The operator keeps postponing this time while other nodes copy.
pub(crate) fn turn(pass: &Pass<'_>, node: &Node<'_>) -> Option<Timestamp> {
    if !waits_for_turn(pass, node) {
        return None;
    }
    let window = pass.now.as_second().div_euclid(QUEUE_WINDOW_SECONDS) + 2;
    Timestamp::from_second(window * QUEUE_WINDOW_SECONDS).ok()
}

/// Whether a node must queue before it copies a donor. Copies that have begun are never
/// interrupted. Among the waiting nodes, nodes whose warm-up has not failed come first. Next,
/// tokens with fewer ready nodes come first. Rack and ordinal break ties. Unreachable nodes and
/// nodes with a stuck store take no place in the queue, because they would block it.
pub(crate) fn waits_for_turn(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let ring = pass.ring;
    if ring.served_since.is_none() || !is_to_copy(ring, node) {
        return false;
    }
    let rank = |node: &Node<'_>| {
        let failed = node.phase() == Some(NodePhase::Failed);
        let ready = ring.replicas(node.token).filter(|r| r.ready()).count();
        (failed, ready, node.rack.name.clone(), node.ordinal)
    };
    let own = rank(node);
    let running = ring.nodes.iter().filter(|other| other.warming_up()).count();
    // A healthy node does not wait for a node with a stuck store, but stuck nodes still queue
    // behind each other.
    let counts = |other: &Node<'_>| node.store_is_stuck() || !other.store_is_stuck();
    let earlier = ring
        .nodes
        .iter()
        .filter(|other| is_to_copy(ring, other) && counts(other) && rank(other) < own)
        .count();
    running + earlier >= pass.cluster.max_parallel
}

/// Whether a node could begin to copy a donor: the node runs and has no proof, and a replica of its
/// token is proven.
pub(crate) fn is_to_copy(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let unproven = node.report.is_ok() && !node.may_be_proven();
    let starts = unproven && !node.warming_up() && !node.terminating() && !node.held();
    starts && ring.holders(node.token).any(Node::proven)
}
