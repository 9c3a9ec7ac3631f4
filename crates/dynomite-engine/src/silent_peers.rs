//! Probes peers, and decides when a silent peer is bypassed or reconnected.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::Kind;
use dynomite_protocol::resp::reply;

use crate::command::Access;
use crate::engine::Engine;
use crate::error_text;
use crate::fan_out::Message;
use crate::limits::{PROBE_INTERVAL, SILENCE_MIN, SUSPECT_AFTER_MAX, SUSPECT_AFTER_MIN};
use crate::link::{InFlight, Purpose};
use crate::now::Now;
use crate::output::LinkId;
use crate::quorum_verdict::Vote;
use crate::read_failover::is_refusal;

/// The health probe. A peer answers it like any read of its own store, so the answer also shows its
/// run state. Netflix's engine understands it.
pub(crate) static PROBE: Bytes = Bytes::from_static(b"*1\r\n$4\r\nPING\r\n");

impl Engine {
    /// The silence after which a peer's link is given up.
    pub(crate) fn silence_max(&self) -> Duration {
        (self.timeout() * 2).max(SILENCE_MIN)
    }

    /// Checks for overdue answers. Silence first makes a link suspect: reads go elsewhere, and
    /// writes do not wait for it. Much later the link is reconnected, because after a network
    /// partition the old connection may take minutes to fail.
    pub(crate) fn watch(&mut self, now: Now, id: LinkId) {
        let timeout = self.timeout();
        let suspect_after = (timeout / 4).clamp(SUSPECT_AFTER_MIN, SUSPECT_AFTER_MAX);
        let silence_max = self.silence_max();
        let Some(link) = self.link_mut(id).filter(|link| link.is_up()) else {
            return;
        };
        let is_peer = link.peer.is_some();
        let probe_due = is_peer
            && now.since_start.saturating_sub(link.last_probe) >= PROBE_INTERVAL
            && link.in_flight.back().map(|last| last.purpose) != Some(Purpose::Probe);
        if let Some(oldest) = link.in_flight.front() {
            let since = oldest.sent.max(link.last_progress());
            // A slow read would stall the next rack too.
            let since = since.max(link.worked_at.unwrap_or_default());
            let silence = now.since_start.saturating_sub(since);
            if silence >= silence_max && is_peer {
                self.drop_link(now, id, "it has been silent for too long");
                return;
            }
            if silence >= suspect_after && !link.suspect {
                self.suspect(now, id, silence);
            }
        }
        if probe_due {
            self.probe(now, id);
        }
    }

    fn suspect(&mut self, now: Now, id: LinkId, silence: Duration) {
        let Some(link) = self.link_mut(id) else {
            return;
        };
        link.suspect = true;
        tracing::debug!(link = %link.endpoint, ?silence, "no answer; reads go elsewhere");
        let legs: Vec<_> = link.in_flight.iter().map(|it| it.purpose).collect();
        for purpose in legs {
            if let Purpose::Leg(leg) = purpose {
                self.vote(now, leg, Vote::Doubtful);
            }
        }
    }

    pub(crate) fn probe(&mut self, now: Now, id: LinkId) {
        if let Some(link) = self.link_mut(id) {
            link.last_probe = now.since_start;
        }
        let probe = Message {
            purpose: Purpose::Probe,
            access: Access::Read,
            kind: Kind::Request,
            payload: &PROBE,
            tag: None,
        };
        self.transmit(now, id, probe);
    }

    pub(crate) fn note_health(&mut self, id: LinkId, message: &InFlight, answer: &Bytes) {
        let refusal = is_refusal(answer) && answer != error_text::PAST;
        let Some(link) = self.link_mut(id).filter(|link| link.peer.is_some()) else {
            return;
        };
        match message.purpose {
            Purpose::Probe => link.serving = !reply::is_error(answer),
            _ if refusal => link.serving = false,
            // A node that is catching up takes writes already; only a read shows that it serves.
            _ if !message.write => link.serving = true,
            _ => {}
        }
    }
}
