//! Reaches a store that is running a long script, and distinguishes a busy store from a frozen
//! store.
//!
//! The script blocks the connection that all clients share. The store answers only on other
//! connections: with `BUSY`, or by killing the script. So an unresponsive store is probed over a
//! second connection.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;
use dynomite_protocol::resp::Request;

use super::health::PROBE;
use super::message::Leg;
use super::{LinkEvent, Links};
use crate::command::Command;
use crate::error_text;
use crate::interface::{Attempt, LinkId, Now};
use crate::limits::{BUSY_PROBE_DELAY, MAX_URGENT_REQUESTS, SLOW_REQUEST_THRESHOLD};
use crate::store::{SideConnection, SideEvent};

#[derive(Debug)]
enum UrgentRequest {
    /// A `PING` that checks whether the store is running a script. It holds the time since which
    /// the shared store connection has been waiting for an answer, or `None` if that connection is
    /// idle.
    Probe(Option<Duration>),
    Request(Leg),
}

#[derive(Debug)]
pub(crate) struct BusyStore {
    store: SideConnection,
    asked: VecDeque<UrgentRequest>,
    /// The store's `BUSY` error, and the time at which the shared connection got stuck. The error
    /// is valid only until that connection makes progress again.
    error: Option<(Bytes, Duration)>,
    is_awaited: bool,
}

impl BusyStore {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self {
            store: SideConnection::new(LinkId::URGENT, endpoint),
            asked: VecDeque::new(),
            error: None,
            is_awaited: false,
        }
    }
}

impl Links {
    /// Since when the store connection that all clients share has been waiting for an answer
    /// without receiving any bytes.
    fn store_silent_since(&self) -> Option<Duration> {
        let link = self.get(LinkId::STORE)?;
        Some(link.in_flight.front()?.sent.max(link.last_received))
    }

    /// Whether an answer from the store has been outstanding for a while.
    pub(crate) fn awaits_store(&self) -> bool {
        self.busy.is_awaited
    }

    /// Whether the store is working on a slow request. A request that has run long enough to count
    /// as an endless script does not qualify.
    pub(crate) fn has_slow_request(&self, now: Now) -> bool {
        let silence = self
            .store_silent_since()
            .map(|since| now.since_start.saturating_sub(since));
        silence.is_some_and(|it| (SLOW_REQUEST_THRESHOLD..ENDLESS_SCRIPT_THRESHOLD).contains(&it))
    }

    pub(crate) fn busy_error(&self) -> Option<Bytes> {
        let (error, since) = self.busy.error.as_ref()?;
        (self.store_silent_since() == Some(*since)).then(|| error.clone())
    }

    /// Whether a request must reach the store even while a script blocks the shared connection, as
    /// `SCRIPT KILL` must.
    pub(crate) fn is_urgent(&self, command: &Command, request: &Request) -> bool {
        let is = |word| request.arg_is(1, word);
        matches!(command.name, "script" | "function")
            && (is("kill") || is("stats") && self.busy_error().is_some())
    }

    /// Sends a request over a second store connection, so that it does not queue behind a running
    /// script. If too many such requests are waiting, returns the error for the client.
    pub(crate) fn ask_urgently(&mut self, leg: Leg, payload: &Bytes) -> Result<(), &'static [u8]> {
        if self.busy.asked.len() >= MAX_URGENT_REQUESTS {
            return Err(error_text::OVERLOADED);
        }
        self.ask_busy_store(UrgentRequest::Request(leg), payload);
        Ok(())
    }

    fn ask_busy_store(&mut self, asked: UrgentRequest, payload: &Bytes) {
        if !self.busy.store.is_open() {
            self.busy.store.open();
        }
        self.busy.store.send(payload);
        self.busy.asked.push_back(asked);
        self.busy.store.flush(&mut self.outputs);
    }

    pub(crate) fn tick_busy_store(&mut self, now: Now, order_awaits_store: bool) {
        // Do not probe memcached. Only a store that speaks RESP runs scripts and understands the
        // probe.
        let store = self.get_mut(LinkId::STORE);
        if store.is_some_and(|it| it.codec.resp_pipe().is_none()) {
            return;
        }
        let since = self.store_silent_since();
        let is_long = since.is_some_and(|since| now.since_start >= since + BUSY_PROBE_DELAY);
        self.busy.is_awaited = is_long || order_awaits_store;
        if !self.busy.asked.is_empty() {
            return;
        }
        if self.busy.is_awaited {
            self.ask_busy_store(UrgentRequest::Probe(since), &PROBE);
        } else {
            self.busy.store.close();
            self.busy.store.flush(&mut self.outputs);
        }
    }

    /// Handles an event on the second store connection, which bypasses a running script. Returns
    /// whether that connection is still wanted.
    pub(crate) fn handle_busy_store(&mut self, attempt: Attempt, event: SideEvent) -> bool {
        if !self.busy.store.handle(attempt, event) {
            return false;
        }
        while let Some(answer) = self.busy.store.next_reply() {
            if let Some(asked) = self.busy.asked.pop_front() {
                self.take_urgent_answer(&asked, &answer);
            }
        }
        if !self.busy.store.is_open() {
            for asked in std::mem::take(&mut self.busy.asked) {
                self.take_urgent_answer(&asked, &error_text::reply(error_text::STORE_REFUSED));
            }
        }
        self.side_faults += self.busy.store.take_faults();
        self.busy.store.flush(&mut self.outputs);
        true
    }

    fn take_urgent_answer(&mut self, asked: &UrgentRequest, answer: &Bytes) {
        match *asked {
            UrgentRequest::Request(leg) => self
                .events
                .push_back(LinkEvent::Overtaken(leg, answer.clone())),
            UrgentRequest::Probe(since) => {
                let is_busy = answer.starts_with(b"-BUSY ");
                self.busy.error = since.filter(|_| is_busy).map(|it| (answer.clone(), it));
                if is_busy {
                    self.events.push_back(LinkEvent::StoreWorks);
                }
                self.refuse_waiting_reads();
            }
        }
    }

    /// Fails the reads that are queued behind the script with the store's `BUSY` error. Writes keep
    /// waiting, because the store will still execute them.
    fn refuse_waiting_reads(&mut self) {
        let (Some(error), Some(Some(link))) = (self.busy_error(), self.by_id.first()) else {
            return;
        };
        // Skip the oldest request, because it may be the running script itself.
        let reads = link.in_flight.iter().skip(1).filter(|it| !it.write);
        let legs = reads.filter_map(|it| it.purpose.leg());
        self.events
            .extend(legs.map(|leg| LinkEvent::Overtaken(leg, error.clone())));
    }
}
