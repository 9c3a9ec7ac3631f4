//! Applies backpressure when the store or a peer cannot keep up with the requests that this node
//! sends.
//!
//! Clients wait while the store or a peer cannot keep up, so that no write is dropped for arriving
//! too fast.
//!
//! ```text
//!   link with a large backlog      clients    peers that connected to us
//!   to the store                   wait       wait
//!   to a peer of this datacenter   wait       continue: their writes must not wait for ours
//!   any link that has stalled      both continue: timeouts deal with such a link
//! ```
//!
//! At the hard limits, an outgoing connection refuses further requests ([`Link::is_congested`]).

use std::time::Duration;

use super::Links;
use super::connection::Link;
use crate::interface::{LinkId, Now};
use crate::limits::{
    BUSY_BYTES, BUSY_REQUESTS, MAX_LINK_IN_FLIGHT, MAX_LINK_UNSENT_BYTES, STALL_TIMEOUT,
};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Load {
    store_is_busy: bool,
    peer_is_busy: bool,
}

impl Load {
    /// Whether the engine must stop reading requests from a connection. `is_client` is true for a
    /// client's connection, and false for a peer's.
    pub(crate) fn stops(self, is_client: bool) -> bool {
        self.store_is_busy || self.peer_is_busy && is_client
    }
}

impl Link {
    /// Whether this connection has so many unanswered requests or unsent bytes that it refuses
    /// further requests.
    pub(crate) fn is_congested(&self) -> bool {
        self.in_flight.len() >= MAX_LINK_IN_FLIGHT || self.backlog() >= MAX_LINK_UNSENT_BYTES
    }

    /// Whether the unsent bytes or unanswered requests have reached `1 / share` of the limit at
    /// which clients are paused.
    fn is_busy(&self, share: usize) -> bool {
        self.backlog() >= BUSY_BYTES / share || self.in_flight.len() >= BUSY_REQUESTS / share
    }

    /// Whether the connection has sent or received bytes recently. Clients are never paused for a
    /// stalled connection.
    fn moves(&self, now: Duration) -> bool {
        let last = self.last_received.max(self.last_sent);
        self.takes_requests() && now.saturating_sub(last) < STALL_TIMEOUT
    }
}

impl Links {
    pub(crate) fn store_has_room(&self) -> bool {
        self.get(LinkId::STORE)
            .is_some_and(|link| link.is_up() && !link.is_congested())
    }

    pub(crate) fn load(&self) -> Load {
        self.load
    }

    /// Marks the store or the peers as busy if too much is queued on the connection `target`.
    /// Clients are then paused.
    pub(super) fn note_load(&mut self, now: Now, target: LinkId) {
        let Some(link) = self.get(target).filter(|link| link.same_dc) else {
            return;
        };
        if link.is_busy(1) && link.moves(now.since_start) {
            if target == LinkId::STORE {
                self.load.store_is_busy = true;
            } else {
                self.load.peer_is_busy = true;
            }
        }
    }

    /// Pauses clients because too many requests are in flight to the leaders.
    pub(crate) fn note_busy_order(&mut self) {
        self.load.peer_is_busy = true;
    }

    /// Resumes the paused clients when the queued requests have fallen below half of the limit.
    /// Returns whether the busy state has changed.
    pub(crate) fn review_load(&mut self, now: Now, order_is_busy: impl FnOnce() -> bool) -> bool {
        if self.load == Load::default() {
            return false;
        }
        let is_busy = |link: &Link| link.is_busy(2) && link.moves(now.since_start);
        let load = Load {
            store_is_busy: self.get(LinkId::STORE).is_some_and(is_busy),
            peer_is_busy: self.local_peers().any(is_busy) || order_is_busy(),
        };
        std::mem::replace(&mut self.load, load) != load
    }
}
