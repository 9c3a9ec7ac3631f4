//! Decides in which order, and when, the operator deletes the racks that were removed from the
//! spec. A rack first stops counting for quorums, and is then deleted.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use jiff::Timestamp;

use super::refusal::of_gap;
use super::writes::{Change, Verdict, may_give_up_any};
use crate::ring::Ring;
use crate::ring::handover::have_all;
use crate::ring::quorum_racks::Racks;
use crate::spec::Cluster;
use crate::wait::LeaveRefusal;

/// Chooses the next rack to delete, among the racks that were removed from the spec. Racks that
/// have missed quorum writes go first, then other racks that are behind. That way the remaining
/// racks still show which writes a majority had.
pub(crate) fn next_to_leave<'r>(ring: &'r Ring<'_>) -> Option<&'r str> {
    let mut racks = BTreeMap::<&str, (usize, usize)>::new();
    for node in ring.leaving_with_returning() {
        let holdings = ring.sync.holdings(node.token);
        let (lacking, behind) = racks.entry(&node.rack.name).or_default();
        *lacking += usize::from(holdings.is_some_and(|it| it.has_missed_quorum(&node.name)));
        *behind += usize::from(ring.sync.behind(&node.name).is_some());
    }
    let racks = racks.into_iter();
    let next = racks.min_by_key(|(rack, nodes)| (!ring.counted.counts(rack), Reverse(*nodes)));
    next.map(|(rack, _)| rack)
}

/// The racks that the nodes must count for a quorum; empty when every rack counts.
pub(crate) fn quorum_racks(cluster: &Cluster, ring: &Ring<'_>, now: Timestamp) -> Racks {
    let shorter = next_to_leave(ring).and_then(|rack| {
        let shorter = ring.counted.without(cluster, ring, rack)?;
        may_go(cluster, ring, Change::Dismissal(rack), now).ok()?;
        Some(shorter)
    });
    shorter.unwrap_or_else(|| ring.counted.wanted.clone())
}

/// Whether a rack that was removed from the spec may be deleted now. Always allowed in a ring that
/// has never served, because such a ring has no data to lose.
pub(crate) fn may_remove(
    cluster: &Cluster,
    ring: &Ring<'_>,
    rack: &str,
    now: Timestamp,
) -> Verdict {
    if ring.served_since.is_none() {
        return Ok(Vec::new());
    }
    let given_up = may_go(cluster, ring, Change::Removal(rack), now)?;
    let mut racks = ring.leaving_with_returning().map(|node| &node.rack.name);
    match racks.find(|rack| ring.counted.counts(rack)) {
        Some(rack) => Err(LeaveRefusal::StillCounted { rack: rack.clone() }),
        None => Ok(given_up),
    }
}

fn may_go(cluster: &Cluster, ring: &Ring<'_>, change: Change<'_>, now: Timestamp) -> Verdict {
    have_all(cluster, ring).map_err(|gap| of_gap(&gap))?;
    may_give_up_any(cluster, ring, change, now)
}
