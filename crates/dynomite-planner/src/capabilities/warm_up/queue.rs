//! Limits how many nodes copy at once, and decides which nodes queue.

use dynomite_api::contract::NodePhase;
use jiff::Timestamp;

use crate::plan::Pass;
use crate::ring::{Node, Ring};

/// How long a queued node waits at least if the operator stops updating it, in seconds. It may wait
/// up to twice as long, because the deadline is rounded up to a multiple of this value.
pub(super) const QUEUE_WINDOW_SECONDS: i64 = 600;

/// The earliest time at which a queued node may begin to copy. It is in the future, and the
/// operator keeps postponing it while other nodes copy.
pub(crate) fn turn(pass: &Pass<'_>, node: &Node<'_>) -> Option<Timestamp> {
    if !waits_for_turn(pass, node) {
        return None;
    }
    let window = pass.now.as_second().div_euclid(QUEUE_WINDOW_SECONDS) + 2;
    Timestamp::from_second(window * QUEUE_WINDOW_SECONDS).ok()
}

/// Whether a node must queue before it copies. Running copies continue. Among the waiting nodes,
/// those that have not failed come first, then those of tokens with the fewest ready nodes, then by
/// rack and ordinal. Unreachable nodes and stuck stores take no place in the queue, because they
/// would block it.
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
    // Stuck nodes still queue behind each other.
    let counts = |other: &Node<'_>| node.store_is_stuck() || !other.store_is_stuck();
    let earlier = ring
        .nodes
        .iter()
        .filter(|other| is_to_copy(ring, other) && counts(other) && rank(other) < own)
        .count();
    running + earlier >= pass.cluster.max_parallel
}

/// Whether a node could begin to copy: it runs, has no proven data, and there is a donor.
pub(crate) fn is_to_copy(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let unproven = node.report.is_ok() && !node.may_be_proven();
    let starts = unproven && !node.warming_up() && !node.terminating() && !node.held();
    starts && ring.holders(node.token).any(Node::proven)
}
