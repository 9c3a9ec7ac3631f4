//! Probes peers, and decides when an unresponsive peer is bypassed or reconnected.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use super::connection::Link;
use super::connection::Service;
use super::message::{InFlight, Leg, Message, Purpose};
use super::{LinkEvent, Links};
use crate::answer::is_refusal;
use crate::error_text;
use crate::interface::{Counters, LinkId, Now};
use crate::limits::{
    MAX_SUSPECT_TIMEOUT, MIN_RECONNECT_TIMEOUT, MIN_SUSPECT_TIMEOUT, PROBE_INTERVAL,
};

/// The health probe, a `PING`. A peer treats it like any read of its own store, so the answer also
/// shows whether the peer is serving. Netflix's Dynomite understands it too.
pub(super) static PROBE: Bytes = Bytes::from_static(b"*1\r\n$4\r\nPING\r\n");

/// The time without an answer after which reads go to other replicas.
pub(crate) fn suspect_timeout(timeout: Duration) -> Duration {
    (timeout / 4).clamp(MIN_SUSPECT_TIMEOUT, MAX_SUSPECT_TIMEOUT)
}

/// The time without any received bytes after which a peer's connection is dropped.
pub(crate) fn reconnect_timeout(timeout: Duration) -> Duration {
    (timeout * 2).max(MIN_RECONNECT_TIMEOUT)
}

impl Links {
    /// Checks one outgoing connection for overdue answers. An unresponsive store or peer first
    /// becomes *suspect*. Reads then go to other replicas, and writes do not wait for it. Much
    /// later the engine reconnects to a suspect peer, because after a network partition the old
    /// connection may take minutes to fail.
    pub(super) fn watch(
        &mut self,
        now: Now,
        id: LinkId,
        timeout: Duration,
        counters: &mut Counters,
    ) {
        let Some(link) = self.get_mut(id).filter(|link| link.is_up()) else {
            return;
        };
        let is_peer = link.peer.is_some();
        let probe_due = is_peer
            && now.since_start.saturating_sub(link.last_probe) >= PROBE_INTERVAL
            && link.in_flight.back().map(|last| last.purpose) != Some(Purpose::Probe);
        if let Some(since) = link.unanswered_since() {
            // Do not suspect a node that is working on a slow request. Retrying a slow read would
            // stall the next rack too.
            let since = since.max(link.worked_at.unwrap_or_default());
            let silence = now.since_start.saturating_sub(since);
            // Reconnect only if no bytes at all have arrived, because any bytes show that the
            // connection itself works.
            if is_peer
                && now.since_start >= since.max(link.last_received) + reconnect_timeout(timeout)
            {
                self.disconnect(now, id, "the peer has not responded for too long");
                return;
            }
            if silence >= suspect_timeout(timeout) && !link.suspect {
                self.suspect(id, silence);
            }
        }
        if probe_due {
            self.probe(now, id, counters);
        }
    }

    fn suspect(&mut self, id: LinkId, silence: Duration) {
        let Some(link) = self.get_mut(id) else {
            return;
        };
        link.suspect = true;
        tracing::debug!(link = %link.endpoint, ?silence, "no answer; reads go to other replicas");
        let legs: Vec<Leg> = link
            .in_flight
            .iter()
            .filter_map(|it| it.purpose.leg())
            .collect();
        self.events.extend(legs.into_iter().map(LinkEvent::Overdue));
    }

    pub(crate) fn probe(&mut self, now: Now, id: LinkId, counters: &mut Counters) {
        if let Some(link) = self.get_mut(id) {
            link.last_probe = now.since_start;
        }
        let probe = Message::unnumbered(Purpose::Probe, &PROBE);
        // Ignore a failure to send. An overloaded connection needs no probe, because the answers to
        // its requests show the peer's health.
        let _ = self.send(now, id, probe, counters);
    }

    /// Records that the node `id` is delayed by a slow request in its store, so that its missing
    /// answers do not count as a failure.
    pub(crate) fn note_work(&mut self, now: Now, id: LinkId) {
        if let Some(link) = self.get_mut(id) {
            link.worked_at = Some(now.since_start);
        }
    }
}

impl Link {
    pub(super) fn note_health(&mut self, message: &InFlight, answer: &Bytes) {
        if self.peer.is_none() {
            return;
        }
        self.service = match message.purpose {
            Purpose::Probe if is_refusal(answer) => Service::Refuses,
            Purpose::Probe if reply::is_error(answer) => Service::Complains,
            Purpose::Probe => Service::Serves,
            _ if is_refusal(answer) && answer != error_text::PAST => {
                self.service.max(Service::Complains)
            }
            // A node that is catching up already accepts writes, so only a successful read shows
            // that it serves.
            _ if !message.write => Service::Serves,
            _ => self.service,
        };
    }
}
