//! Decides when a replica is much slower than its peers. Each replica measures its own delays, and
//! reads its peers' delays in their heartbeats. A peer of an older release reports no delays, and
//! so never counts as faster.

use crate::group::Peer;
use crate::interface::{Bottleneck, Delays};
use crate::limits::SLOWNESS_THRESHOLD;
use crate::pace::Reading;
use crate::view::View;

/// A replica is slow if one of its delays is this many times the longest delay of a peer.
const MUCH_SLOWER: u32 = 5;
/// A slow replica stays slow while one of its delays is this many times a peer's delay of the same
/// kind. This factor is lower, because the peers have more load after the leadership transfer, and
/// so longer delays.
const STILL_SLOWER: u32 = 2;

/// Returns the component (engine, store or network) in which this replica is much slower than some
/// peer that could lead.
pub(crate) fn bottleneck(view: &View, reading: Reading) -> Option<Bottleneck> {
    view.group
        .voters()
        .find_map(|peer| beside(view, reading, peer))
}

/// Returns the component in which this replica is much slower than `peer`, if that peer could lead.
pub(crate) fn beside(view: &View, reading: Reading, peer: &Peer) -> Option<Bottleneck> {
    let theirs = peer.heard().filter(|it| it.state.can_lead())?.delays?;
    let own = if view.role.leader().is_some() {
        reading.unexplained
    } else {
        reading.delays
    };
    // Compare network delays only if a third replica is reachable. Two replicas measure the same
    // round trip, so it does not show which of them is slow.
    let has_third = view.group.voters().filter_map(Peer::heard).count() > 1;
    let parts = || {
        Bottleneck::ALL
            .into_iter()
            .filter(|it| has_third || *it != Bottleneck::Network)
    };
    let longest = parts().map(|it| theirs.of(it)).max()?;
    parts().find(|&part| {
        let limit = match view.pace.bottleneck() {
            Some(_) => theirs.of(part).saturating_mul(STILL_SLOWER),
            None => longest.saturating_mul(MUCH_SLOWER),
        };
        own.of(part) >= limit.max(SLOWNESS_THRESHOLD)
    })
}

/// The delays to report in heartbeats. A replica that lags or cannot reach a majority reports none,
/// so that it does not look like a fast successor.
pub(crate) fn own_delays(view: &View) -> Option<Delays> {
    let could_lead = view.is_in_sync() && view.group.is_majority(|it| it.heard().is_some());
    view.pace
        .reading()
        .filter(|_| could_lead)
        .map(|it| it.delays)
}
