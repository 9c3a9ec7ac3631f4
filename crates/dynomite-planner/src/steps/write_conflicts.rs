//! Reports conflicting writes that were discarded after a partition, and clock skew between
//! replicas.

use crate::reason;
use crate::ring::Ring;
use crate::ring::write_order::facts;
use crate::wait::Notice;

pub(crate) fn notices(ring: &Ring<'_>) -> Vec<Notice> {
    let mut notices = Vec::new();
    for node in ring.all() {
        let Some(facts) = facts(node) else { continue };
        let name = &node.name;
        if facts.clock_ahead_ms != 0 {
            // Leave the measured skew out of the message: it varies, and each changed message would
            // be another Event.
            let side = if facts.clock_ahead_ms > 0 {
                "ahead of"
            } else {
                "behind"
            };
            let message = format!(
                "the clock of node {name} is more than a second {side} the clocks of its replicas, so copied keys expire at the wrong time: synchronise the clock of its machine"
            );
            notices.push(Notice::informs(reason::CLOCK_DIFFERS, message).about(name));
        }
        if facts.conflicts > 0 && facts.losses.is_none() {
            // Do not attach this notice to the node, because nothing is wrong with the node.
            let message = format!(
                "both sides of a partition wrote {} keys of token {} at DC_ONE, and the values of node {name} were kept: write at DC_QUORUM if no acknowledged write may be lost",
                facts.conflicts, node.token
            );
            notices.push(Notice::informs(reason::WRITES_CONFLICTED, message));
        }
    }
    notices
}
