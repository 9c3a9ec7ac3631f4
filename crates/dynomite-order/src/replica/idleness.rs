//! What a host must know to do less while a group has no work.

use dynomite_protocol::order::LogIndex;

use super::Replica;
use crate::extension::Extension;
use crate::group::RoundTrips;
use crate::limits::NOTABLE_DELAY;
use crate::store::Store;

/// A healthy peer sends a heartbeat with every second tick at least, and may postpone that tick.
const USUAL_SILENCE: u32 = 3;

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// The end of the log, while all replicas are heard, count, and have a leader with a majority.
    /// `None` while another datacenter is heard, because ticks pace its entries.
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

    /// Whether nothing waits for the next tick, so that it may come together with the tick after it.
    /// On a slow network, a leader needs every heartbeat to count as recently heard.
    pub fn may_postpone_tick(&self) -> bool {
        let mut peers = self.group.peers();
        self.steady_end().is_some()
            && self.store().awaited_answer().is_none()
            && peers.all(|peer| peer.silent_ticks() <= USUAL_SILENCE)
            && self.group.round_trip_to_majority(RoundTrips::median) < NOTABLE_DELAY
    }
}
