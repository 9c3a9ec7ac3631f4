//! Tells the engine when a token's replicas are idle, so that the engine can wake up less often.

use dynomite_protocol::order::LogIndex;

use super::Replica;
use crate::extension::Extension;
use crate::group::RoundTrips;
use crate::limits::SLOWNESS_THRESHOLD;
use crate::store::Store;

/// The most ticks between two heartbeats of a healthy peer. A peer sends a heartbeat at least every
/// second tick, and may postpone that tick.
const MAX_HEARTBEAT_INTERVAL_TICKS: u32 = 3;

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Returns the last log index if the token's replicas are in a steady state: all are reachable,
    /// count towards a majority, and have a leader with a majority. Also returns `None` while
    /// another datacenter is reachable, because entries are sent to it at each tick.
    pub fn steady_end(&self) -> Option<LogIndex> {
        let (view, mut peers) = (self.view(), self.group.peers());
        let is_steady = view.may_lead()
            && view.has_quorum()
            && view.is_in_sync()
            && self.admission.is_granted()
            && self.remotes.states().next().is_none()
            && peers.all(|peer| peer.heard().is_some_and(|it| it.state.admitted));
        is_steady.then(|| self.life.last())
    }

    /// Whether nothing waits for the next tick, so that the engine may combine it with the tick
    /// after it. Never true on a slow network. There, a leader needs every heartbeat to show that a
    /// majority has replied recently.
    pub fn may_postpone_tick(&self) -> bool {
        let mut peers = self.group.peers();
        self.steady_end().is_some()
            && self.store().awaited_answer().is_none()
            && peers.all(|peer| peer.silent_ticks() <= MAX_HEARTBEAT_INTERVAL_TICKS)
            && self.group.round_trip_to_majority(RoundTrips::median) < SLOWNESS_THRESHOLD
    }
}
