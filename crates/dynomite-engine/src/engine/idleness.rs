//! A node of a healthy ring with one order is *idle* after [`IDLE_AFTER`] without work. An idle node
//! probes few peers, asks its store less, and takes two ticks in one wake-up.

use std::time::Duration;

use dynomite_protocol::order::LogIndex;

use super::Engine;
use crate::interface::Now;
use crate::limits::{IDLE_AFTER, TICK};
use crate::link::OrderMessage;
use crate::session::{AnyRequest, Input};

#[derive(Debug, Default)]
pub(super) struct Idleness {
    active_at: Duration,
    /// The time, the end of a steady log, and the number of clients at the last tick.
    ticked_at: Duration,
    steady_end: Option<LogIndex>,
    clients: usize,
    /// When a tick was last late.
    late_at: Duration,
}

/// Health checks and heartbeats are no work. The end of the log shows the work between replicas.
pub(super) fn is_work(input: &Input) -> bool {
    match input {
        Input::Request(_, AnyRequest::Resp(request), _) => !request.arg_is(0, "ping"),
        Input::Control(_) | Input::Order(OrderMessage::Replica(_)) => false,
        _ => true,
    }
}

impl Engine {
    /// Whether the ring is healthy, and this node has had no work for a while.
    pub fn is_idle(&self) -> bool {
        self.links.is_idle()
    }

    /// Whether the driver may sleep through the next tick. It must make up for that tick when it wakes,
    /// before it passes any input, so that silence is counted as without the sleep.
    pub fn may_postpone_tick(&self) -> bool {
        // The lateness of single ticks shows whether a leader is slow.
        self.is_idle()
            && self.idleness.ticked_at >= self.idleness.late_at + IDLE_AFTER
            && !self.links.await_answers()
            && self.replication.order().may_postpone_tick()
    }

    pub(super) fn note_activity(&mut self, now: Now) {
        self.idleness.active_at = now.since_start;
        self.links.end_idleness();
    }

    pub(super) fn review_idleness(&mut self, now: Now) {
        let (order, clients) = (self.replication.order(), self.sessions.outside_clients());
        let (end, last) = (order.steady_end(), &mut self.idleness);
        let pause = TICK * (1 + u32::from(self.links.is_idle()));
        if now.since_start > last.ticked_at + pause + TICK / 2 {
            last.late_at = now.since_start;
        }
        let is_upset = last.steady_end.is_some() && end.is_none();
        let is_unchanged = end.is_some() && (last.steady_end, last.clients) == (end, clients);
        (last.ticked_at, last.steady_end, last.clients) = (now.since_start, end, clients);
        if order.has_leaders() && (is_upset || self.links.doubt_watched_link(now)) {
            self.links.send_alarm(now);
        }
        let is_calm = is_unchanged
            && !self.features.have_waiting_clients()
            && !self.rescale.has_work()
            && self.links.allow_idleness(now);
        if !is_calm {
            self.note_activity(now);
        } else if now.since_start >= self.idleness.active_at + IDLE_AFTER {
            self.links.stay_idle(now);
        }
    }
}
