//! Detects whether a rescale is currently switching a key range to a new owner.

use dynomite_protocol::rescale::RescaleTask;

use crate::ring::rescale::has_saved;
use crate::ring::{Node, Ring};

/// The message of a backup or a restore that waits for a rescale.
pub(crate) const AWAITS_MOVE: &str =
    "waits until the move of a range has ended: see status.rescale of the ring";

pub(super) fn changes_owners(ring: &Ring<'_>) -> bool {
    ring.rescale.desired().is_some_and(|desired| {
        let lacks_map = |node: &Node<'_>| node.ready() && !has_saved(node, &desired.map);
        // A datacenter that follows the home must also wait for the migrated keys. It adopts the
        // home's new assignment of key ranges before its existing nodes have received the keys that
        // moved to them.
        let awaits_keys = ring.home.is_followed() && !ring.rescale.is_swept();
        matches!(desired.task, Some(RescaleTask::HandOver(_)))
            || awaits_keys
            || ring.all().any(lacks_map)
    })
}
