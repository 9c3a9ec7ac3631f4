//! Tracks the state of one *link*, which is an outgoing connection to the store or to a peer.
//!
//! ```text
//!   Down(retry at) ──Connect──▶ Connecting ──up──▶ Up
//!        ▲                          │               │
//!        └────────── down ──────────┴─── down ──────┘
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::backoff;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::dnode::{ExecutionHints, Header, HeaderParser, Kind, OrderState, Tag};
use dynomite_protocol::resp::ReplyParser;
use dynomite_protocol::seeds::Seed;

use super::codec::Codec;
use super::message::InFlight;
use super::notice::Ability;
use super::order_message::OrderMessage;
use super::renewal::LinkRenewal;
use crate::buffer::{Outgoing, inbox};
use crate::interface::{Attempt, LinkId, Settings, millis};
use crate::limits::{MAX_PEER_BACKOFF, MIN_PEER_BACKOFF, STORE_RECONNECT_DELAY, TICK};

/// A partly received message below this size does not count as progress. Even a short message may
/// arrive in two pieces, so its first piece does not show that a large transfer is under way.
const SMALL_PIECE_BYTES: usize = 4 << 10;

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

/// The counters of one outgoing connection, summed over all reconnects since the engine's start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkCounters {
    pub requests: u64,
    pub request_bytes: u64,
    pub responses: u64,
    pub response_bytes: u64,
    pub disconnects: u64,
    /// The number of writes that the store or peer is not known to have executed.
    pub missed_writes: u64,
    pub timeouts: u64,
    /// The number of answers that were skipped or came in the wrong order.
    pub mismatches: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkReport {
    pub id: LinkId,
    /// The peer; `None` for the store.
    pub peer: Option<Seed>,
    pub endpoint: Endpoint,
    /// Whether the connection accepts requests.
    pub connected: bool,
    /// Whether the store or peer answers in time, and reports that it is serving.
    pub serving: bool,
    /// Since when the connection has been unable to carry requests, by the engine's clock. `None`
    /// while it can.
    pub away_since: Option<Duration>,
    /// Why the last connection ended or failed; empty if unknown.
    pub trouble: String,
    pub in_flight: usize,
    pub unsent_bytes: usize,
    /// Counters since the start.
    pub counters: LinkCounters,
}

/// A peer's health, judged by its last answers. The variants go from the best to the worst.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    #[default]
    Serves,
    /// The peer has refused a request, or its store has answered the last health probe with an
    /// error. For example, the store's volume may be full.
    Complains,
    /// The peer's engine has refused the last health probe. The engine is in `STANDBY`, or its
    /// store does not answer.
    Refuses,
}

#[derive(Debug, Default)]
pub(crate) struct Link {
    /// The peer; `None` for the store.
    pub(super) peer: Option<Seed>,
    pub(super) endpoint: Endpoint,
    pub(super) same_dc: bool,
    pub(super) state: LinkState,
    pub(super) attempt: Attempt,
    last_attempt: Attempt,
    pub(super) renewal: Option<LinkRenewal>,
    pub(super) backoff: Duration,
    pub(super) in_flight: VecDeque<InFlight>,
    pub(super) out: Outgoing,
    pub(super) codec: Codec,
    pub(super) inbox: BytesMut,
    replies: ReplyParser,
    headers: HeaderParser,
    header: Option<Header>,
    pub(super) last_received: Duration,
    /// When a part of an answer last arrived. This differs from `last_received`, because a peer
    /// sends clock reports even while its store is frozen.
    last_answered: Duration,
    pub(super) last_probe: Duration,
    /// When the operating system last accepted bytes for this connection.
    pub(super) last_sent: Duration,
    /// When the other side was last known to be delayed by a slow request in its store, and so not
    /// frozen.
    pub(super) worked_at: Option<Duration>,
    pub(super) service: Service,
    /// Whether an answer is overdue, so that reads go to other replicas.
    pub(super) suspect: bool,
    pub(super) speaks: Speaks,
    /// The highest write sequence number sent over this connection. `None` until the peer has
    /// answered the first health probe. Until then the peer gets no request.
    pub(super) highest_sent: Option<u64>,
    /// The last clock reading that the peer has reported, and the local time at which that report
    /// arrived.
    pub(super) clock: Option<(Duration, Duration)>,
    /// When this node last sent the peer a timestamp, estimated in terms of the peer's clock.
    pub(super) timed: Duration,
    /// Since when the connection has been unable to carry requests. `None` while it can.
    pub(super) away_since: Option<Duration>,
    pub(super) trouble: String,
    /// The peer's client count, if it reports one.
    pub(super) clients: Option<u64>,
    /// How many writes the peer's store has missed, if the peer reports that.
    pub(super) missing: Option<u64>,
    /// The peer's last reported state in leader-based replication. `None` if the peer's engine does
    /// not support that mode.
    pub(super) order: Option<OrderState>,
    /// The state in leader-based replication that the peer has reported over the current
    /// connection. It is copied to `order` when the handshake is complete.
    pub(super) offered_order: Option<OrderState>,
    /// The optional features that the peer has announced over the current connection, as `Ability`
    /// bits.
    pub(super) abilities: u64,
    pub(super) counters: LinkCounters,
}

/// Whether a peer's engine supports *write numbers*, the sequence numbers by which nodes detect
/// missed writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Speaks {
    /// The peer has not answered yet.
    #[default]
    Unknown,
    /// The peer runs this project's engine, and numbers its writes.
    Numbers,
    /// The peer runs Netflix's Dynomite, or an old release of this engine, without write numbers.
    Plain,
}

pub(crate) enum Heard {
    /// An answer, and the id of its request. The store sends no ids, because it answers in order.
    Answer(Option<u64>, Bytes),
    /// The store has queued a command of a transaction.
    Queued,
    /// The peer announces that it supports write numbers.
    Greeting,
    /// The peer has reported whether it is available for leader-based replication.
    OrderState,
    /// A message of the leader-based replication protocol, such as the answers to submitted
    /// requests. `None` for an unknown message of a newer release.
    Order(Option<OrderMessage>),
}

impl Link {
    pub(crate) fn new(endpoint: Endpoint, peer: Option<Seed>, same_dc: bool) -> Self {
        Self {
            peer,
            endpoint,
            same_dc,
            backoff: MIN_PEER_BACKOFF,
            away_since: Some(Duration::ZERO),
            ..Self::default()
        }
    }

    pub(super) fn to_store(settings: &Settings) -> Self {
        Self {
            codec: Codec::for_store(settings),
            ..Self::new(settings.store.clone(), None, true)
        }
    }

    pub(crate) fn peer(&self) -> Option<&Seed> {
        self.peer.as_ref()
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(crate) fn attempt(&self) -> Attempt {
        self.attempt
    }

    pub(crate) fn in_flight(&self) -> &VecDeque<InFlight> {
        &self.in_flight
    }

    pub(crate) fn last_received(&self) -> Duration {
        self.last_received
    }

    pub(crate) fn order_state(&self) -> Option<OrderState> {
        self.order
    }

    pub(crate) fn clients(&self) -> Option<u64> {
        self.clients
    }

    pub(crate) fn missing_writes(&self) -> Option<u64> {
        self.missing
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.service == Service::Serves
    }

    pub(crate) fn refuses(&self) -> bool {
        self.service == Service::Refuses
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.suspect
    }

    /// Whether a request on this connection can be expected to get an answer.
    pub(crate) fn answers(&self) -> bool {
        self.takes_requests() && !self.refuses() && !self.suspect
    }

    /// Whether the peer is known not to number its writes.
    pub(crate) fn is_plain(&self) -> bool {
        self.speaks == Speaks::Plain
    }

    pub(super) fn is_down(&self) -> bool {
        matches!(self.state, LinkState::Down { .. })
    }

    pub(crate) fn is_able(&self, ability: Ability) -> bool {
        self.abilities & ability as u64 != 0
    }

    pub(crate) fn is_up(&self) -> bool {
        self.state == LinkState::Up
    }

    /// Whether requests may be sent. A peer must first have answered the handshake. For a peer in
    /// this datacenter, that shows whether it wants write sequence numbers, and lets it learn our
    /// ring's name. For another datacenter, it confirms that the other end is a peer in the
    /// expected datacenter.
    pub(crate) fn takes_requests(&self) -> bool {
        self.is_up() && (self.highest_sent.is_some() || self.peer.is_none())
    }

    /// Whether this is a peer in the same datacenter. Only such peers may track the sequence
    /// numbers of our writes.
    pub(crate) fn is_counted(&self) -> bool {
        self.peer.is_some() && self.same_dc
    }

    /// Whether the peer is connected, and tracks the sequence numbers of our writes to detect gaps.
    pub(crate) fn counts(&self) -> bool {
        self.is_up() && self.highest_sent.is_some() && self.speaks == Speaks::Numbers
    }

    /// Whether the store or peer is connected and serving, and none of its answers is overdue.
    pub(crate) fn is_trusted(&self) -> bool {
        self.takes_requests() && self.is_serving() && !self.suspect
    }

    pub(crate) fn takes_order_messages(&self) -> bool {
        self.takes_requests() && self.order.is_some()
    }

    /// Whether the peer was last seen to run Netflix's Dynomite, or a release without leader-based
    /// replication.
    pub(crate) fn is_earlier_engine(&self) -> bool {
        self.peer.is_some() && self.speaks != Speaks::Unknown && self.order.is_none()
    }

    /// When bytes were last received, or a part of a large request was last sent.
    pub(crate) fn last_progress(&self) -> Duration {
        self.last_received.max(self.last_leaving())
    }

    fn last_leaving(&self) -> Duration {
        let leaving = (self.out.unsent() > 0).then_some(self.last_sent);
        leaving.unwrap_or_default()
    }

    /// Since when the connection has been waiting for an answer without any progress.
    pub(super) fn unanswered_since(&self) -> Option<Duration> {
        let sent = self.in_flight.front()?.sent;
        Some(sent.max(self.last_answered).max(self.last_leaving()))
    }

    fn owes_read(&self) -> bool {
        let is_read = |it: &InFlight| !it.write && it.purpose.leg().is_some();
        self.in_flight.iter().any(is_read)
    }

    pub(crate) fn has_worked_within(&self, now: Duration, time: Duration) -> bool {
        self.worked_at.is_some_and(|at| now < at + time)
    }

    /// Bytes of requests that have not been sent yet.
    pub(crate) fn backlog(&self) -> usize {
        self.out.unsent() + self.codec.waiting_bytes()
    }

    pub(super) fn new_attempt(&mut self) -> Attempt {
        self.last_attempt = Attempt(self.last_attempt.0.wrapping_add(1));
        self.last_attempt
    }

    /// Discards the partly received input of a connection.
    pub(super) fn forget_input(&mut self) {
        self.inbox = BytesMut::new();
        self.replies = ReplyParser::default();
        self.headers = HeaderParser::default();
        self.header = None;
    }

    /// Queues a request for sending. The message's `id` and `kind` go into the peer protocol's
    /// header, so the store does not get them.
    pub(crate) fn send(
        &mut self,
        message: InFlight,
        kind: Kind,
        payload: &Bytes,
        hints: ExecutionHints,
    ) {
        self.tell_time(message.sent, TICK);
        if self.peer.is_some() {
            if hints != ExecutionHints::NONE && self.counts() {
                self.out
                    .header(0, Kind::Numbers, self.same_dc, Tag::Hints(hints), 0);
            }
            let tag = match message.tag {
                Some(tag) if self.counts() => {
                    self.highest_sent = Some(tag.number);
                    Tag::Number(tag.number)
                }
                _ if self.highest_sent.is_some() => Tag::None,
                _ if self.is_counted() => Tag::Offer,
                _ => Tag::Where,
            };
            let bytes = self.codec.bytes_of(payload);
            self.out.header(message.id, kind, self.same_dc, tag, bytes);
        }
        self.codec
            .push(payload, !message.write, hints.takes_resp3, &mut self.out);
        self.counters.requests += 1;
        self.counters.request_bytes += payload.len() as u64;
        self.in_flight.push_back(message);
    }

    pub(crate) fn tell(&mut self, id: u64, tag: Tag, given: u64) {
        self.highest_sent = Some(given);
        self.out.header(id, Kind::Numbers, self.same_dc, tag, 0);
    }

    /// Estimates the peer's current clock, as a lower bound. Every clock report is late by its
    /// network delay, so the least delayed report is used. The time since that report is reduced by
    /// 1%, because clocks drift and a machine may be suspended.
    pub(crate) fn their_time(&self, now: Duration) -> Option<Duration> {
        let (said, heard) = self.clock?;
        let since = now.saturating_sub(heard);
        Some(said + since.saturating_sub(since / 100))
    }

    /// Tells the peer when the following messages were sent, in terms of the peer's own clock. This
    /// happens at most once per `step`. The peer replies with a new clock report each time.
    pub(super) fn tell_time(&mut self, now: Duration, step: Duration) {
        let is_due = self.counts() && now.saturating_sub(self.timed) >= step;
        if let Some(time) = self.their_time(now).filter(|_| is_due) {
            self.timed = now;
            let sent = Tag::Sent(millis(time));
            self.out.header(0, Kind::Numbers, self.same_dc, sent, 0);
        }
    }

    /// Completes the handshake, in which the peer has shown whether it supports write sequence
    /// numbers.
    fn greet(&mut self, speaks: Speaks) {
        self.highest_sent = Some(0);
        self.speaks = speaks;
        self.suspect = false;
        self.order = self.offered_order;
        self.backoff = MIN_PEER_BACKOFF;
        self.away_since = None;
    }

    /// How many bytes of a partly received string are still missing.
    pub(crate) fn missing_bytes(&self) -> usize {
        self.codec.missing(&self.replies, &self.inbox)
    }

    pub(crate) fn receive(&mut self, now: Duration, bytes: BytesMut) {
        self.last_received = now;
        inbox::append(&mut self.inbox, bytes);
    }

    /// The next complete message; an error if the bytes are invalid.
    pub(super) fn next_heard(&mut self) -> Result<Option<Heard>, String> {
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
                        let former = self.offered_order.replace(state);
                        // Count the peer as serving at once, because writes go to this replica from
                        // now on. If reads avoided it until the next health probe, a client could
                        // miss its own writes.
                        if state == OrderState::Serving && former != Some(state) {
                            self.service = Service::Serves;
                        }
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
        let reply = self.codec.read(&mut self.replies, &mut self.inbox)?;
        let header = self.header.take_if(|_| reply.is_some());
        let is_order = header.is_some_and(|it| it.kind == Kind::Order);
        // While a read is outstanding, do not count a replication message as a sign of health. A
        // follower forwards the leader's answers even while its own store is frozen. A large
        // message that is still arriving does count, because it explains why the read's answer is
        // late.
        let begins_order = self
            .header
            .as_ref()
            .is_some_and(|it| it.kind == Kind::Order);
        let is_small_piece = begins_order && self.inbox.len() < SMALL_PIECE_BYTES;
        if !((is_order || is_small_piece) && self.owes_read()) {
            (self.last_answered, self.suspect) = (self.last_received, false);
        }
        let Some(reply) = reply else {
            return Ok(None);
        };
        self.counters.responses += 1;
        self.counters.response_bytes += reply.len() as u64;
        inbox::release_if_empty(&mut self.inbox);
        if is_order {
            return Ok(Some(Heard::Order(OrderMessage::read(&reply)?)));
        }
        let reply = self.codec.take(reply, &mut self.out);
        let answer = reply.map(|reply| Heard::Answer(id, reply));
        Ok(Some(answer.unwrap_or(Heard::Queued)))
    }

    /// Returns an error text if the other end is not the expected peer, but a client port or a node
    /// of another datacenter.
    fn mistaken(&self, header: Option<&Header>) -> Option<String> {
        let seed = self.peer.as_ref().filter(|_| self.highest_sent.is_none())?;
        match header.map(|header| &header.tag) {
            Some(Tag::Here(found)) if **found != seed.datacenter => Some(format!(
                "a node of datacenter {found} answers there, not of {}",
                seed.datacenter
            )),
            // A RESP reply shows that this is a client port, because a peer's messages begin with
            // spaces.
            None if matches!(self.inbox.first(), Some(b'-' | b'+')) => Some(
                "a port for clients answers there; use the port for peers, 8101 by default"
                    .to_owned(),
            ),
            _ => None,
        }
    }

    pub(super) fn connecting(&mut self) -> Attempt {
        self.attempt = self.new_attempt();
        self.state = LinkState::Connecting;
        self.attempt
    }

    pub(super) fn up(&mut self, now: Duration) {
        self.state = LinkState::Up;
        if self.peer.is_none() {
            self.away_since = None;
        }
        self.highest_sent = None;
        self.clients = None;
        self.missing = None;
        self.offered_order = None;
        self.abilities = 0;
        self.clock = None;
        self.timed = Duration::ZERO;
        self.last_received = now;
        self.last_sent = now;
        // Reset the probe time, so that a health probe is due at the next timer tick.
        self.last_probe = Duration::ZERO;
    }

    /// Ends the connection and returns the unanswered messages.
    pub(super) fn down(&mut self, now: Duration) -> VecDeque<InFlight> {
        let wait = if self.peer.is_none() {
            STORE_RECONNECT_DELAY
        } else {
            let wait = self.backoff;
            self.backoff = backoff::doubled(self.backoff, 1, MAX_PEER_BACKOFF);
            wait
        };
        if self.is_up() {
            self.counters.disconnects += 1;
        }
        self.away_since.get_or_insert(now);
        self.state = LinkState::Down {
            retry_at: now + wait,
        };
        self.out.clear();
        self.codec.reset();
        self.forget_input();
        std::mem::take(&mut self.in_flight)
    }

    pub(crate) fn report(&self, id: LinkId) -> LinkReport {
        LinkReport {
            id,
            peer: self.peer.clone(),
            endpoint: self.endpoint.clone(),
            connected: self.takes_requests(),
            serving: self.is_trusted(),
            away_since: self.away_since,
            trouble: self.trouble.clone(),
            in_flight: self.in_flight.len(),
            unsent_bytes: self.out.unsent(),
            counters: self.counters,
        }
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
