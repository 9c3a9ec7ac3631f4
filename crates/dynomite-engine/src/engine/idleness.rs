//! Saves CPU while a node has nothing to do. In a healthy ring with leader-based replication, a
//! node is *idle* after [`IDLE_THRESHOLD`] without work. An idle node probes few peers, polls its
//! store less often, and processes two timer ticks in one wake-up.

use std::time::Duration;

use dynomite_protocol::order::LogIndex;

use super::Engine;
use crate::interface::Now;
use crate::limits::{IDLE_THRESHOLD, TICK};
use crate::link::OrderMessage;
use crate::session::{AnyRequest, Input};

#[derive(Debug, Default)]
pub(super) struct Idleness {
    active_at: Duration,
    /// The time of the last timer tick. The next two fields are also from that tick. `steady_end`
    /// is the last log index, if the token's replicas were healthy, and `clients` is the number of
    /// clients.
    ticked_at: Duration,
    steady_end: Option<LogIndex>,
    clients: usize,
    /// The last time at which a tick came late.
    late_at: Duration,
}

/// Whether an input counts as work, so that the node is no longer idle. Health checks and
/// heartbeats do not count. Messages between replicas do not count either, because the node notices
/// replicated writes by the growth of its log.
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

    /// Whether the IO loop may sleep through the next timer tick. When the loop wakes, it must
    /// deliver the missed tick before any input. Unresponsive peers are then detected as if the
    /// loop had not slept.
    pub fn may_postpone_tick(&self) -> bool {
        // Skip no tick soon after a late tick, because a slow leader is detected by how late its
        // ticks are.
        self.is_idle()
            && self.idleness.ticked_at >= self.idleness.late_at + IDLE_THRESHOLD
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
        } else if now.since_start >= self.idleness.active_at + IDLE_THRESHOLD {
            self.links.stay_idle(now);
        }
    }
}
