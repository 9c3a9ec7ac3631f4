//! One connection that we make: to the store, or to a peer.
//!
//! ```text
//!   Down(retry at) ──Connect──▶ Connecting ──up──▶ Up
//!        ▲                          │               │
//!        └────────── down ──────────┴─── down ──────┘
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::dnode::{Header, HeaderParser, Kind, OrderState, Tag};
use dynomite_protocol::limits::MAX_REPLY;
use dynomite_protocol::resp::ReplyParser;
use dynomite_protocol::seeds::Seed;

use crate::cut::CutId;
use crate::inbox;
use crate::job_and_merge::Leg;
use crate::limits::{PEER_RETRY_MIN, TICK};
use crate::link_renewal::LinkRenewal;
use crate::now::millis;
use crate::order::OrderMessage;
use crate::output::{Attempt, LinkId, Outgoing};
use crate::script_error_fence::Fence;
use crate::transaction::StorePipe;
use crate::write_numbers::WriteNumber;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A vote in a request.
    Leg(Leg),
    /// A write for another datacenter; no request waits for the answer.
    Copy,
    Probe,
    /// The `INFO` that asks for the store's offset; the moment it is sent is a cut.
    Cut(CutId),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct InFlight {
    pub(crate) purpose: Purpose,
    pub(crate) write: bool,
    pub(crate) id: u64,
    pub(crate) sent: Duration,
    /// The number of the write, towards the store.
    pub(crate) tag: Option<WriteNumber>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkState {
    Down { retry_at: Duration },
    Connecting,
    Up,
}

impl Default for LinkState {
    fn default() -> Self {
        Self::Down {
            retry_at: Duration::ZERO,
        }
    }
}

/// Counters of one link since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkCounters {
    pub requests: u64,
    pub request_bytes: u64,
    pub responses: u64,
    pub response_bytes: u64,
    pub disconnects: u64,
    /// Writes that this node is not known to have executed.
    pub missed_writes: u64,
    pub timeouts: u64,
    /// Answers that came in the wrong order.
    pub mismatches: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Link {
    /// The peer; `None` for the store.
    pub(crate) peer: Option<Seed>,
    pub(crate) endpoint: Endpoint,
    pub(crate) same_dc: bool,
    pub(crate) state: LinkState,
    pub(crate) attempt: Attempt,
    last_attempt: Attempt,
    pub(crate) renewal: Option<LinkRenewal>,
    pub(crate) backoff: Duration,
    pub(crate) in_flight: VecDeque<InFlight>,
    pub(crate) out: Outgoing,
    /// Unpacks transactions and reads answers; only the link to the store has it.
    pub(crate) pipe: Option<Box<StorePipe>>,
    pub(crate) inbox: BytesMut,
    replies: ReplyParser,
    headers: HeaderParser,
    header: Option<Header>,
    pub(crate) last_received: Duration,
    pub(crate) last_probe: Duration,
    /// When the operating system last accepted bytes for this link.
    pub(crate) last_sent: Duration,
    /// When the node was last known to wait for a store that works on a slow request.
    pub(crate) worked_at: Option<Duration>,
    /// Whether the peer last reported that it serves.
    pub(crate) serving: bool,
    /// An answer is overdue.
    pub(crate) suspect: bool,
    pub(crate) speaks: Speaks,
    /// The highest write number sent over this connection. `None` until the peer has answered the
    /// first probe; until then it gets no request.
    pub(crate) highest_sent: Option<u64>,
    /// The peer's last reported clock, and when the report arrived.
    pub(crate) clock: Option<(Duration, Duration)>,
    /// When we last sent the peer our estimate of its clock.
    pub(crate) timed: Duration,
    /// Since when the link has accepted no requests; `None` while it does.
    pub(crate) away_since: Option<Duration>,
    pub(crate) trouble: String,
    /// The peer's client count, if it reports one.
    pub(crate) clients: Option<u64>,
    /// How many writes the peer's store lacks, if it reports that.
    pub(crate) missing: Option<u64>,
    /// The last state of the peer's order; `None` for an engine that knows no order.
    pub(crate) order: Option<OrderState>,
    /// The same over the present connection, until its greeting is complete.
    pub(crate) offered_order: Option<OrderState>,
    /// The bits of the abilities that the peer has named over the present connection.
    pub(crate) abilities: u64,
    pub(crate) counters: LinkCounters,
}

/// Whether an engine knows numbers of writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Speaks {
    /// It has not said anything yet.
    #[default]
    Unknown,
    /// It is one of ours.
    Numbers,
    /// It is Netflix's, or an older one of ours.
    Plain,
}

pub(crate) enum Heard {
    /// An answer, and the id of its message; no id from the store, which answers in order.
    Answer(Option<u64>, Bytes),
    /// The store has queued a command of a transaction.
    Queued,
    /// The peer announces that it counts writes.
    Greeting,
    /// Its replica has become available or unavailable.
    OrderState,
    /// Its replica answers requests; `None` for a message of a later release.
    Order(Option<OrderMessage>),
}

impl Link {
    pub(crate) fn new(endpoint: Endpoint, peer: Option<Seed>, same_dc: bool) -> Self {
        Self {
            peer,
            endpoint,
            same_dc,
            backoff: PEER_RETRY_MIN,
            serving: true,
            away_since: Some(Duration::ZERO),
            ..Self::default()
        }
    }

    pub(crate) fn to_store(endpoint: Endpoint, fence: Fence) -> Self {
        let pipe = StorePipe::new(endpoint.clone(), LinkId::FIRST_WATCH, fence);
        Self {
            pipe: Some(Box::new(pipe)),
            ..Self::new(endpoint, None, true)
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.state == LinkState::Up
    }

    /// Whether requests may be sent. A peer must have answered first. Within the datacenter, we
    /// then know whether it wants write numbers, and it knows our ring. In another datacenter, we
    /// then know that it is a peer, in the datacenter that its seed names.
    pub(crate) fn takes_requests(&self) -> bool {
        self.is_up() && (self.highest_sent.is_some() || self.peer.is_none())
    }

    /// Whether the other side may count our writes.
    pub(crate) fn is_counted(&self) -> bool {
        self.peer.is_some() && self.same_dc
    }

    /// Whether the other side counts our writes.
    pub(crate) fn counts(&self) -> bool {
        self.is_up() && self.highest_sent.is_some() && self.speaks == Speaks::Numbers
    }

    /// Whether it makes sense to expect an answer soon.
    pub(crate) fn is_trusted(&self) -> bool {
        self.takes_requests() && self.serving && !self.suspect
    }

    pub(crate) fn takes_order_messages(&self) -> bool {
        self.takes_requests() && self.order.is_some()
    }

    /// Whether the peer was last seen to be Netflix's engine, or a release without the order.
    pub(crate) fn is_earlier_engine(&self) -> bool {
        self.peer.is_some() && self.speaks != Speaks::Unknown && self.order.is_none()
    }

    /// When bytes last arrived, or a part of a large request last left.
    pub(crate) fn last_progress(&self) -> Duration {
        let leaving = (self.out.unsent > 0).then_some(self.last_sent);
        self.last_received.max(leaving.unwrap_or_default())
    }

    pub(crate) fn has_worked_within(&self, now: Duration, time: Duration) -> bool {
        self.worked_at.is_some_and(|at| now < at + time)
    }

    /// Bytes of requests that have not left.
    pub(crate) fn backlog(&self) -> usize {
        self.out.unsent + self.pipe.as_ref().map_or(0, |pipe| pipe.waiting_bytes())
    }

    pub(crate) fn new_attempt(&mut self) -> Attempt {
        self.last_attempt = Attempt(self.last_attempt.0.wrapping_add(1));
        self.last_attempt
    }

    /// Drops what a connection has left incomplete.
    pub(crate) fn forget_input(&mut self) {
        self.inbox = BytesMut::new();
        self.replies = ReplyParser::default();
        self.headers = HeaderParser::default();
        self.header = None;
    }

    /// Sends a message. `id` and `kind` concern peers only.
    pub(crate) fn send(&mut self, message: InFlight, kind: Kind, payload: &Bytes) {
        self.tell_time(message.sent);
        if self.peer.is_some() {
            let tag = match message.tag {
                Some(tag) if self.counts() => {
                    self.highest_sent = Some(tag.number);
                    Tag::Number(tag.number)
                }
                _ if self.highest_sent.is_some() => Tag::None,
                _ if self.is_counted() => Tag::Offer,
                _ => Tag::Where,
            };
            self.out
                .header(message.id, kind, self.same_dc, tag, payload.len());
        }
        match &mut self.pipe {
            Some(pipe) => pipe.push(payload, &mut self.out),
            None => self.out.push(payload),
        }
        self.counters.requests += 1;
        self.counters.request_bytes += payload.len() as u64;
        self.in_flight.push_back(message);
    }

    pub(crate) fn tell(&mut self, id: u64, tag: Tag, given: u64) {
        self.highest_sent = Some(given);
        self.out.header(id, Kind::Numbers, self.same_dc, tag, 0);
    }

    /// A lower bound of the peer's clock. Every report is late by its travel time, so the least
    /// delayed report counts. Clocks drift, and a machine may be suspended, so a report is
    /// discounted by a hundredth of its age.
    fn their_time(&self, now: Duration) -> Option<Duration> {
        let (said, heard) = self.clock?;
        let since = now.saturating_sub(heard);
        Some(said + since.saturating_sub(since / 100))
    }

    /// Tells the peer, at most once per tick, the send time of the next messages by its own clock.
    pub(crate) fn tell_time(&mut self, now: Duration) {
        let is_due = self.counts() && now.saturating_sub(self.timed) >= TICK;
        if let Some(time) = self.their_time(now).filter(|_| is_due) {
            self.timed = now;
            let sent = Tag::Sent(millis(time));
            self.out.header(0, Kind::Numbers, self.same_dc, sent, 0);
        }
    }

    /// The other side has said whether it counts writes.
    fn greet(&mut self, speaks: Speaks) {
        self.highest_sent = Some(0);
        self.speaks = speaks;
        self.order = self.offered_order;
        self.backoff = PEER_RETRY_MIN;
        self.away_since = None;
    }

    /// Bytes that are missing of a string in the next message.
    pub(crate) fn missing_bytes(&self) -> usize {
        let pipe = self.pipe.as_ref();
        pipe.map_or(self.replies.missing(), |pipe| pipe.missing())
    }

    pub(crate) fn receive(&mut self, now: Duration, bytes: BytesMut) {
        self.last_received = now;
        self.suspect = false;
        inbox::append(&mut self.inbox, bytes);
    }

    /// The next complete message; an error if the bytes are invalid.
    pub(crate) fn next_heard(&mut self) -> Result<Option<Heard>, String> {
        let mut id = None;
        if self.peer.is_some() {
            while self.header.is_none() {
                if let Some(why) = self.mistaken(None) {
                    return Err(why);
                }
                let parsed = self
                    .headers
                    .parse(&mut self.inbox)
                    .map_err(|e| e.to_string())?;
                let Some(header) = parsed else {
                    return Ok(None);
                };
                if header.encrypted {
                    return Err("the peer encrypts: give this node the peer's secure_server_option and pem_key_file".to_owned());
                }
                if let Some(why) = self.mistaken(Some(&header)) {
                    return Err(why);
                }
                if header.kind == Kind::Numbers && header.tag == Tag::Offer {
                    self.greet(Speaks::Numbers);
                    return Ok(Some(Heard::Greeting));
                }
                match header.tag {
                    Tag::Order(state) => {
                        self.offered_order = Some(state);
                        if self.highest_sent.is_some() {
                            self.order = Some(state);
                            return Ok(Some(Heard::OrderState));
                        }
                    }
                    Tag::Clients(count) => self.clients = Some(count),
                    Tag::Missing(count) => self.missing = Some(count),
                    Tag::Clock(millis) => {
                        let now = self.last_received;
                        let said = Duration::from_millis(millis);
                        let known = self.their_time(now).unwrap_or_default();
                        self.clock = Some((said.max(known), now));
                    }
                    _ => {}
                }
                if matches!(header.kind, Kind::Response | Kind::Order) {
                    if self.highest_sent.is_none() {
                        self.greet(Speaks::Plain);
                    }
                    self.header = Some(header);
                }
            }
            id = self.header.as_ref().map(|header| header.id);
        }
        let reply = match &mut self.pipe {
            Some(pipe) => pipe.read(&mut self.inbox),
            None => self.replies.parse(&mut self.inbox, MAX_REPLY),
        };
        let Some(reply) = reply.map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let is_order = self
            .header
            .take()
            .is_some_and(|header| header.kind == Kind::Order);
        self.counters.responses += 1;
        self.counters.response_bytes += reply.len() as u64;
        if self.inbox.is_empty() {
            self.inbox = BytesMut::new();
        }
        if is_order {
            return Ok(Some(Heard::Order(OrderMessage::read(&reply)?)));
        }
        let reply = match &mut self.pipe {
            Some(pipe) => pipe.take(reply, &mut self.out),
            None => Some(reply),
        };
        let answer = reply.map(|reply| Heard::Answer(id, reply));
        Ok(Some(answer.unwrap_or(Heard::Queued)))
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::token::Token;

    use super::*;

    #[test]
    fn the_least_delayed_report_of_a_peers_clock_counts() {
        let seed = Seed {
            host: "b".to_owned(),
            port: 8101,
            rack: "b".to_owned(),
            datacenter: "dc1".to_owned(),
            token: Token(1),
        };
        let mut link = Link::new(Endpoint::Tcp(String::new(), 0), Some(seed), true);
        let seconds = Duration::from_secs_f64;
        assert_eq!(link.their_time(seconds(9.0)), None);
        for (heard, said, expected) in [
            (10.0, 5000, 5.0),
            (11.0, 5500, 5.99),
            (12.0, 7001, 7.001),
            (13.0, 1, 7.991),
        ] {
            let header = Header {
                id: 0,
                kind: Kind::Numbers,
                encrypted: false,
                same_dc: true,
                tag: Tag::Clock(said),
            };
            let mut word = BytesMut::new();
            dynomite_protocol::dnode::write_header(&mut word, &header, 0);
            link.receive(seconds(heard), word);
            assert!(matches!(link.next_heard(), Ok(None)));
            let time = link.their_time(seconds(heard));
            let error = time.map(|time| time.abs_diff(seconds(expected)));
            assert!(error < Some(seconds(0.001)), "{said}: {time:?}");
        }
    }
}
