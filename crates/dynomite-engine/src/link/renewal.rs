//! Switches the link to a peer over to a new connection without losing a request, for example when
//! the peer begins to use TLS.
//!
//! ```text
//!             dialling         draining                  moved
//!   old ── in use ────────┬── last probe ── its answer ─┬─ only read ──────┐
//!   new ── connects ── up ┘   later requests are held   └─ held requests ──┴─ first answer ── in use
//! ```
//!
//! The link stays up throughout. Messages of leader-based replication are dropped during the
//! switch, as when a connection breaks, and the replication protocol resends them. If the new
//! connection fails, the link keeps the old connection.

use dynomite_protocol::dnode::{ExecutionHints, Kind};

use super::connection::{Link, Speaks};
use super::health::PROBE;
use super::message::InFlight;
use super::{LinkEvent, Links};
use crate::interface::{Attempt, Conn, Counters, LinkId, Now, Output, Settings};

/// The progress of a link's switch from its old connection to a new one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LinkRenewal {
    /// The connection that the link does not send on: first the new one, then the old one.
    other: Attempt,
    stage: Stage,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    Dialling,
    Draining {
        probe: InFlight,
        highest_before_held: u64,
    },
    Moved,
}

impl Link {
    /// Whether the link is switching connections. The link drops messages of leader-based
    /// replication meanwhile, because the peer would receive them after a gap.
    pub(super) fn is_between_connections(&self) -> bool {
        self.renewal
            .is_some_and(|it| !matches!(it.stage, Stage::Dialling))
    }

    /// Whether bytes from this connection are accepted. The old connection still counts after the
    /// switch, because the peer sends pub/sub messages over it until the peer has read from the new
    /// connection.
    pub(super) fn reads_from(&self, attempt: Attempt) -> bool {
        let is_old = |it: LinkRenewal| matches!(it.stage, Stage::Moved) && it.other == attempt;
        self.is_up() && (self.attempt == attempt || self.renewal.is_some_and(is_old))
    }
}

impl Links {
    /// Replaces the connection to a peer with a new connection, without failing any request. Does
    /// nothing for a link that does not accept requests yet, or that is already being renewed.
    pub(crate) fn renew(&mut self, id: LinkId) {
        let is_ready = |it: &&mut Link| it.peer.is_some() && it.takes_requests();
        let link = self.get_mut(id).filter(is_ready);
        let Some(link) = link.filter(|link| link.renewal.is_none()) else {
            return;
        };
        let (attempt, endpoint) = (link.new_attempt(), link.endpoint.clone());
        link.renewal = Some(LinkRenewal {
            other: attempt,
            stage: Stage::Dialling,
        });
        self.outputs.push_back(Output::Connect {
            link: id,
            attempt,
            endpoint,
        });
    }

    /// Whether this is the new connection of a link that still sends on its old connection.
    pub(super) fn is_next_connection(&self, id: LinkId, attempt: Attempt) -> bool {
        let renewal = self.get(id).and_then(|link| link.renewal);
        renewal.is_some_and(|it| it.other == attempt && !matches!(it.stage, Stage::Moved))
    }

    /// Called when the new connection is up. Sends a last probe (`PING`) over the old connection,
    /// and holds back later requests. A peer answers in order, so the probe's answer shows that the
    /// old connection is drained.
    pub(super) fn drain_link(&mut self, now: Now, id: LinkId, counters: &mut Counters) -> bool {
        let message = self.next_message;
        self.probe(now, id, counters);
        let Some(Some(link)) = self.by_id.get_mut(id.0 as usize) else {
            return false;
        };
        // Cancel the renewal if the probe was not queued, which happens when the link is congested.
        let probe = link.in_flight.back().filter(|last| last.id == message);
        let (Some(&probe), Some(renewal)) = (probe, &mut link.renewal) else {
            link.renewal = None;
            return false;
        };
        let highest_before_held = link.highest_sent.unwrap_or(0);
        renewal.stage = Stage::Draining {
            probe,
            highest_before_held,
        };
        let to = Conn::Link(id, link.attempt);
        let last_bytes = std::iter::from_fn(|| link.out.pop());
        self.outputs
            .extend(last_bytes.map(|bytes| Output::Send { to, bytes }));
        link.out.set_held(true);
        true
    }

    /// Sends the held-back requests over the new connection, once all requests on the old
    /// connection are answered. `announce` sends the notices that must precede those requests.
    pub(crate) fn move_if_drained(
        &mut self,
        settings: &Settings,
        id: LinkId,
        announce: impl FnOnce(&mut Self),
    ) {
        let Some(link) = self.get_mut(id) else {
            return;
        };
        let Some(LinkRenewal {
            other,
            stage:
                Stage::Draining {
                    probe,
                    highest_before_held,
                },
        }) = link.renewal
        else {
            return;
        };
        if link.in_flight.front().is_some_and(|it| it.id <= probe.id) {
            return;
        }
        link.renewal = Some(LinkRenewal {
            other: std::mem::replace(&mut link.attempt, other),
            stage: Stage::Moved,
        });
        // Do not wait for the peer's greeting, because the peer is already known. Send a probe
        // first and with the lowest message id, as on every new connection.
        let (mut held, highest_with_held) =
            (std::mem::take(&mut link.out), link.highest_sent.take());
        link.send(probe, Kind::Request, &PROBE, ExecutionHints::NONE);
        link.in_flight.rotate_right(1);
        link.highest_sent = Some(highest_before_held);
        if link.is_counted() && link.speaks == Speaks::Numbers {
            self.introduce(settings, id, highest_before_held);
            announce(self);
        }
        if let Some(link) = self.get_mut(id) {
            held.set_held(false);
            link.highest_sent = highest_with_held;
            while let Some(bytes) = held.pop() {
                link.out.push(&bytes);
            }
        }
        self.list(id);
    }

    /// Completes the switch to a new connection when the first bytes arrive on that connection.
    pub(crate) fn finish_renewal(&mut self, id: LinkId, attempt: Attempt) {
        let is_new = |it: &&mut Link| it.attempt == attempt && it.renewal.is_some();
        if let Some(link) = self.get_mut(id).filter(is_new)
            && matches!(link.renewal.map(|it| it.stage), Some(Stage::Moved))
        {
            link.forget_input();
            self.end_renewal(id);
        }
    }

    /// Ends a switch of connections. Keeps the connection that the link currently sends on, and
    /// closes the other one.
    pub(super) fn end_renewal(&mut self, id: LinkId) {
        let Some(link) = self.get_mut(id) else {
            return;
        };
        let has_gap = link.is_between_connections();
        let Some(LinkRenewal { other, .. }) = link.renewal.take() else {
            return;
        };
        link.out.set_held(false);
        self.list(id);
        self.outputs.push_back(Output::Disconnect {
            link: id,
            attempt: other,
        });
        if has_gap && self.get(id).is_some_and(Link::is_up) {
            self.events.push_back(LinkEvent::Gap(id));
        }
    }
}
