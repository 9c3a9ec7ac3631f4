//! Manages this node's outgoing connections, called *links*. There is one to its store, and one to
//! each peer.
//!
//! A link is a first-in-first-out pipe. A request that times out keeps its position until its late
//! answer arrives, so later requests are not affected. [`Links`] knows nothing of what a request is
//! for: it reports each outcome as a [`LinkEvent`].
//!
//! | files | contents |
//! |---|---|
//! | `mod` | all links: sending, receiving, connecting |
//! | `connection`, `codec`, `renewal` | one link, its encoding, and its move to a new connection |
//! | `message`, `order_message`, `notice` | what links carry |
//! | `deferral` | batching of messages that are not urgent |
//! | `seeds`, `watchers` | which peers there are, and which of them an idle node probes |
//! | `statistics` | latencies and failures by the kind of link |
//! | `health`, `load`, `busy_store` | links that are unresponsive or full, and a store that runs a long script |

mod busy_store;
mod codec;
mod connection;
mod deferral;
mod health;
mod load;
mod map_status;
mod message;
mod notice;
mod order_message;
mod renewal;
mod seeds;
mod statistics;
mod watchers;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::{Introduction, Tag};
use dynomite_protocol::token::Token;

use self::busy_store::BusyStore;
use self::connection::{Heard, LinkState};
use self::deferral::Deferrals;
use self::watchers::Watchers;
use crate::answer::is_missed_write;
use crate::command::Access;
use crate::command::split_database;
use crate::error_text;
use crate::interface::{Attempt, Conn, Counters, LinkId, Now, Output, Settings};
use crate::limits::{IDLE_TIMESTAMP_INTERVAL, MIN_PEER_BACKOFF, TICK};
use crate::store::{SideConnection, SideEvent, SideReads, is_block};

pub(crate) use self::connection::Link;
pub use self::connection::{LinkCounters, LinkReport};
pub(crate) use self::health::{reconnect_timeout, suspect_timeout};
pub(crate) use self::load::Load;
pub(crate) use self::map_status::{MapStatus, Step};
pub(crate) use self::message::{
    InFlight, JobId, Leg, Message, PartId, Purpose, SourceId, WriteNumber,
};
pub(crate) use self::notice::{
    Ability, Asker, EvictionBasis, Notice, Publication, Topic, TopicKind,
};
pub(crate) use self::order_message::{CommitProgress, Hello, OrderMessage};
pub use self::statistics::{LinkGroup, LinkStatistics};

const RESET: &str = "reset through the admin port";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no peer is called `{0}`")]
pub struct UnknownPeer(pub String);

/// An event on an outgoing connection (a *link*), which the higher layers must handle.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// A peer has completed the handshake, and supports write sequence numbers. The link accepts
    /// requests from now on.
    Greeted(LinkId),
    Answered(LinkId, InFlight, Bytes),
    /// No answer to this message will come.
    Lost(LinkId, InFlight),
    /// The answer to a request is overdue.
    Overdue(Leg),
    /// An answer that has not waited for the link's earlier requests. Either the store has answered
    /// on a separate connection, or the engine fails the request because the store is running a
    /// long script.
    Overtaken(Leg, Bytes),
    /// The store has answered `BUSY`, so it is not frozen.
    StoreWorks,
    /// A peer has reported whether it is available for leader-based replication.
    OrderState,
    Order(LinkId, OrderMessage),
    Notice(LinkId, Notice),
    /// The link has switched to a new connection without going down. Messages of the leader-based
    /// replication protocol were dropped during the switch.
    Gap(LinkId),
    Down(LinkId),
}

#[derive(Debug)]
pub(crate) struct Links {
    /// The links, indexed by [`LinkId`]. An entry is `None` if its peer was removed.
    by_id: Vec<Option<Link>>,
    own_token: Token,
    next_message: u64,
    load: Load,
    busy: BusyStore,
    side_reads: SideReads<Leg>,
    /// How many of the extra connections to the store were closed because the answers did not match
    /// the requests.
    side_faults: u64,
    deferrals: Deferrals,
    watchers: Watchers,
    /// The connections that have bytes to send.
    listed: Vec<(LinkId, Attempt)>,
    outputs: VecDeque<Output>,
    events: VecDeque<LinkEvent>,
    statistics: LinkStatistics,
}

impl Links {
    pub(crate) fn new(settings: &Settings) -> Self {
        let store = Link::to_store(settings);
        Self {
            by_id: vec![Some(store)],
            own_token: settings.token,
            next_message: 1,
            load: Load::default(),
            busy: BusyStore::new(settings.store.clone()),
            side_reads: SideReads::new(settings.store.clone(), LinkId::FIRST_READ),
            side_faults: 0,
            deferrals: Deferrals::new(settings.deferral),
            watchers: Watchers::default(),
            listed: Vec::new(),
            outputs: VecDeque::new(),
            events: VecDeque::new(),
            statistics: LinkStatistics::default(),
        }
    }

    pub(crate) fn get(&self, id: LinkId) -> Option<&Link> {
        self.by_id.get(id.0 as usize)?.as_ref()
    }

    fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        self.by_id.get_mut(id.0 as usize)?.as_mut()
    }

    /// The statistics in which this connection is counted. All connections of the same kind share
    /// them.
    fn group_of(&mut self, id: LinkId) -> Option<&mut LinkGroup> {
        let link = self.by_id.get(id.0 as usize)?.as_ref()?;
        Some(self.statistics.of(link))
    }

    pub(crate) fn statistics(&self) -> &LinkStatistics {
        &self.statistics
    }

    pub(crate) fn reset_histograms(&mut self) {
        self.statistics.reset_histograms();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        (0..)
            .zip(&self.by_id)
            .filter_map(|(index, link)| Some((LinkId(index), link.as_ref()?)))
    }

    pub(crate) fn ids_where(&self, test: impl Fn(&Link) -> bool) -> Vec<LinkId> {
        self.iter()
            .filter(|(_, link)| test(link))
            .map(|(id, _)| id)
            .collect()
    }

    /// The outgoing connections to the peers of this datacenter.
    pub(crate) fn local_peers(&self) -> impl Iterator<Item = &Link> {
        self.by_id.iter().flatten().filter(|link| link.is_counted())
    }

    /// The token of a node in the local datacenter.
    pub(crate) fn token_of(&self, target: LinkId) -> Option<Token> {
        if target == LinkId::STORE {
            return Some(self.own_token);
        }
        let link = self.get(target).filter(|link| link.is_counted())?;
        link.peer().map(|peer| peer.token)
    }

    /// The id that the next outgoing message will get. Ids increase with every message.
    pub(crate) fn next_message(&self) -> u64 {
        self.next_message
    }

    /// Sends a request to the store or to a peer. If that connection is down or overloaded, returns
    /// the error for the client.
    pub(crate) fn send(
        &mut self,
        now: Now,
        target: LinkId,
        message: Message<'_>,
        counters: &mut Counters,
    ) -> Result<(), &'static [u8]> {
        let in_flight = InFlight {
            purpose: message.purpose,
            write: message.access == Access::Write,
            id: self.next_message,
            sent: now.since_start,
            tag: message.tag,
        };
        let usable = self.get_mut(target).filter(|link| {
            // Let a health probe through before the handshake is complete, because the first probe
            // is the handshake.
            let first = link.is_up() && message.purpose == Purpose::Probe;
            (first || link.takes_requests()) && !link.is_congested()
        });
        let Some(link) = usable else {
            if in_flight.write {
                self.count_missed_write(target);
            }
            if target == LinkId::STORE {
                counters.server_dropped_requests += 1;
                return Err(error_text::STORE_REFUSED);
            }
            counters.forward_error += 1;
            return Err(error_text::PEER_NOT_CONNECTED);
        };
        if let Some(leg) =
            (message.purpose.leg()).filter(|_| message.hints.runs_aside && target == LinkId::STORE)
        {
            self.side_reads
                .push(leg, message.payload.clone(), message.hints.takes_resp3);
            self.flush_side_reads();
            return Ok(());
        }
        link.send(in_flight, message.kind, message.payload, message.hints);
        let waiting = link.in_flight.len() as u64;
        if let Some(group) = self.group_of(target) {
            group.queue.record(waiting);
        }
        if target == LinkId::STORE {
            let traffic = &mut self.statistics.store_traffic;
            traffic.note_request(in_flight.write, message.payload.len());
        }
        self.next_message += 1;
        self.note_load(now, target);
        self.list(target);
        if target == LinkId::STORE && is_block(split_database(message.payload).1) {
            self.flush_store_pipe();
        }
        Ok(())
    }

    /// Sends a message of the leader-based replication protocol, or drops it if the connection is
    /// not ready. Dropping is safe, because the protocol resends whatever a peer has missed.
    pub(crate) fn send_order(&mut self, now: Now, id: LinkId, message: &OrderMessage) {
        if self.write_order(now, id, message) {
            self.list(id);
        }
    }

    /// Writes a replication message to the connection's send buffer. Returns false if the message
    /// was dropped.
    fn write_order(&mut self, now: Now, id: LinkId, message: &OrderMessage) -> bool {
        let step = if self.is_idle() {
            IDLE_TIMESTAMP_INTERVAL
        } else {
            TICK
        };
        let link = self.get_mut(id).filter(|link| link.takes_order_messages());
        let is_notice = matches!(message, OrderMessage::Notice(..));
        let Some(link) = link.filter(|link| is_notice || !link.is_between_connections()) else {
            return false;
        };
        link.tell_time(now.since_start, step);
        let before = link.out.unsent();
        message.write(&mut link.out);
        link.counters.request_bytes += (link.out.unsent() - before) as u64;
        true
    }

    pub(crate) fn notify(&mut self, now: Now, peer: LinkId, notice: Notice) {
        self.send_order(now, peer, &notice.into_message());
    }

    /// Introduces this node to a newly connected peer, with the ring's name and the id of this
    /// engine process. `given` is the sequence number of the last write before this connection.
    pub(crate) fn introduce(&mut self, settings: &Settings, id: LinkId, given: u64) {
        let Some(token) = self.token_of(id) else {
            return;
        };
        if let Some(ring) = settings.ring.as_deref() {
            self.tell(id, Tag::Ring(ring.into()), given);
        }
        let who = Introduction {
            token,
            given,
            incarnation: settings.incarnation.clone(),
        };
        self.tell(id, Tag::Introduction(Box::new(who)), given);
    }

    /// Tells peers the sequence numbers of the writes that could not be sent to them, so that they
    /// know at once that they have missed writes. `given` returns the number of the last write to a
    /// token.
    pub(crate) fn tell_given(&mut self, given: impl Fn(Token) -> u64) {
        let counting = self
            .iter()
            .filter(|(_, link)| link.counts() && !link.is_congested());
        let news = counting.filter_map(|(id, link)| {
            let given = given(self.token_of(id)?);
            (given > link.highest_sent?).then_some((id, given))
        });
        for (id, given) in news.collect::<Vec<_>>() {
            self.tell(id, Tag::Given(given), given);
        }
    }

    fn tell(&mut self, id: LinkId, tag: Tag, given: u64) {
        let message = self.next_message;
        self.next_message += 1;
        if let Some(link) = self.get_mut(id) {
            link.tell(message, tag, given);
            self.list(id);
        }
    }

    /// Adds a connection to the list of those that have bytes to send.
    fn list(&mut self, id: LinkId) {
        if let Some(link) = self.get_mut(id)
            && link.out.enlist()
        {
            let attempt = link.attempt;
            self.listed.push((id, attempt));
        }
    }

    /// Collects the pending outputs of an extra connection to the store, so that the IO loop
    /// carries them out.
    pub(crate) fn flush(&mut self, connection: &mut SideConnection) {
        self.side_faults += connection.take_faults();
        connection.flush(&mut self.outputs);
    }

    /// How many connections to the store were closed because the answers did not match the
    /// requests. The connections that leader-based replication uses are counted separately.
    pub(crate) fn store_faults(&self) -> u64 {
        self.side_faults
            + self.side_reads.faults()
            + self.get(LinkId::STORE).map_or(0, |it| it.codec.faults())
    }

    /// Sends the requests that the store connection's codec has generated itself, and not on behalf
    /// of a caller.
    pub(crate) fn flush_store_pipe(&mut self) {
        let Some(Some(link)) = self.by_id.first_mut() else {
            return;
        };
        if let Some(pipe) = link.codec.resp_pipe() {
            self.outputs.extend(pipe.take_outputs());
        }
        if link.out.unsent() > 0 {
            self.list(LinkId::STORE);
        }
    }

    /// Prepares a memcached store for a copy of a donor's items. `offset` is the donor's newest
    /// write timestamp at the moment of the copy.
    pub(crate) fn begin_copy(&mut self, offset: u64) {
        if let Some(link) = self.get_mut(LinkId::STORE) {
            link.codec.begin_copy(offset);
        }
    }

    /// Handles an event on a store connection that holds a client's `WATCH`. Returns whether that
    /// connection is still wanted.
    pub(crate) fn handle_watch(&mut self, id: LinkId, attempt: Attempt, event: SideEvent) -> bool {
        let is_wanted = self.get_mut(LinkId::STORE).is_some_and(|link| {
            let pipe = link.codec.resp_pipe();
            pipe.is_some_and(|pipe| pipe.handle(id, attempt, event, &mut link.out))
        });
        self.flush_store_pipe();
        is_wanted
    }

    /// Handles an event on a store connection that runs a search query. Returns whether that
    /// connection is still wanted.
    pub(crate) fn handle_side_read(
        &mut self,
        id: LinkId,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        let is_wanted = self.side_reads.handle(id, attempt, event);
        self.flush_side_reads();
        is_wanted
    }

    fn flush_side_reads(&mut self) {
        self.outputs.extend(self.side_reads.take_outputs());
        while let Some((leg, answer)) = self.side_reads.pop_answer() {
            self.events.push_back(LinkEvent::Overtaken(leg, answer));
        }
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        while let Some(&(id, attempt)) = self.listed.last() {
            let link = self.get_mut(id).filter(|link| link.attempt == attempt);
            if let Some(bytes) = link.and_then(|link| {
                link.codec.end_batch(&mut link.out);
                link.out.pop_listed()
            }) {
                let to = Conn::Link(id, attempt);
                return Some(Output::Send { to, bytes });
            }
            self.listed.pop();
        }
        self.outputs.pop_front()
    }

    pub(crate) fn poll_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    /// Records that the operating system has accepted `count` bytes of a connection's output.
    pub(crate) fn note_sent(&mut self, now: Now, id: LinkId, attempt: Attempt, count: usize) {
        if let Some(link) = self.get_mut(id).filter(|link| link.attempt == attempt) {
            link.out.sent(count);
            link.last_sent = now.since_start;
        }
    }

    /// Buffers received bytes for [`next_event`](Self::next_event). Bytes from an earlier
    /// connection are ignored.
    pub(crate) fn receive(&mut self, now: Now, id: LinkId, attempt: Attempt, bytes: BytesMut) {
        if let Some(link) = self.get_mut(id).filter(|link| link.reads_from(attempt)) {
            link.receive(now.since_start, bytes);
        }
    }

    /// Parses a connection's input only up to its next event, so that the connection's state is
    /// never ahead of the events that the caller has seen. For example, no request can be sent to a
    /// peer before the caller has handled that peer's handshake.
    pub(crate) fn next_event(&mut self, now: Now, id: LinkId) -> Option<LinkEvent> {
        while self.events.is_empty() {
            let link = self.get_mut(id)?;
            match link.next_heard() {
                Ok(None) => return None,
                Ok(Some(Heard::Answer(message, reply))) => {
                    self.take_answer(now, id, message, reply);
                }
                Ok(Some(Heard::Greeting)) => return Some(LinkEvent::Greeted(id)),
                Ok(Some(Heard::OrderState)) => return Some(LinkEvent::OrderState),
                Ok(Some(Heard::Order(Some(OrderMessage::Notice(number, strings))))) => {
                    match Notice::read(number, &strings) {
                        Some(Notice::Able(bits)) => link.abilities = bits,
                        Some(notice) => return Some(LinkEvent::Notice(id, notice)),
                        None => {}
                    }
                }
                Ok(Some(Heard::Order(Some(message)))) => {
                    return Some(LinkEvent::Order(id, message));
                }
                Ok(Some(Heard::Order(None) | Heard::Queued)) => {}
                Err(why) if id == LinkId::STORE => self.close_out_of_step(now, &why),
                Err(why) => self.disconnect(now, id, &why),
            }
        }
        self.events.pop_front()
    }

    /// Closes the store's connection because its answers do not match the requests. The open
    /// requests get an error instead of counting as lost, because a lost request may be retried at
    /// the next replica. A retry would be unsafe here. One of these requests may have caused the
    /// mismatch, and each may have been executed.
    fn close_out_of_step(&mut self, now: Now, why: &str) {
        let link = self.get_mut(LinkId::STORE);
        let open = link.map(|link| std::mem::take(&mut link.in_flight));
        self.disconnect(now, LinkId::STORE, why);
        for message in open.unwrap_or_default() {
            if message.write {
                self.count_missed_write(LinkId::STORE);
            }
            let error = error_text::reply(error_text::OUT_OF_STEP);
            self.events
                .push_back(LinkEvent::Answered(LinkId::STORE, message, error));
        }
    }

    /// Matches an answer to its request. The store's answers have no id, and belong to the oldest
    /// request.
    fn take_answer(&mut self, now: Now, id: LinkId, wanted: Option<u64>, answer: Bytes) {
        if wanted.is_some_and(|wanted| !self.skip_to(id, wanted)) {
            return;
        }
        let Some(link) = self.get_mut(id) else {
            return;
        };
        let Some(message) = link.in_flight.pop_front() else {
            return self.disconnect(now, id, "an answer without a request");
        };
        link.note_health(&message, &answer);
        link.counters.missed_writes += u64::from(message.write && is_missed_write(&answer));
        if let Some(group) = self.group_of(id) {
            let latency = now.since_start.saturating_sub(message.sent);
            group.latency.record_time(latency);
        }
        if id == LinkId::STORE {
            let traffic = &mut self.statistics.store_traffic;
            traffic.note_response(message.write, answer.len());
        }
        self.events
            .push_back(LinkEvent::Answered(id, message, answer));
    }

    /// Treats the requests before `wanted` as lost: peers answer in order, so their answers will
    /// never arrive. Returns false if `wanted` is unknown.
    fn skip_to(&mut self, id: LinkId, wanted: u64) -> bool {
        let Some(link) = self.get_mut(id) else {
            return false;
        };
        let skipped = link
            .in_flight
            .iter()
            .take_while(|it| it.id < wanted)
            .count();
        if link.in_flight.get(skipped).is_none_or(|it| it.id != wanted) {
            link.counters.mismatches += 1;
            return false;
        }
        if skipped > 0 {
            link.counters.mismatches += skipped as u64;
            let lost = link.in_flight.drain(..skipped).collect();
            self.lose(id, lost);
        }
        true
    }

    /// Reopens the connections whose backoff has expired, and checks for an unresponsive store or
    /// peer.
    pub(crate) fn tick(&mut self, now: Now, timeout: Duration, counters: &mut Counters) {
        let attended: Vec<LinkId> = self.attended().map(|(id, _)| id).collect();
        for id in attended {
            self.connect_if_due(now, id);
            self.watch(now, id, timeout, counters);
        }
        if let Some(link) = self.get_mut(LinkId::STORE) {
            link.codec.tick(&mut link.out);
        }
        self.flush_store_pipe();
        self.side_reads.tick();
        self.flush_side_reads();
    }

    fn connect_if_due(&mut self, now: Now, id: LinkId) {
        let Some(link) = self.get_mut(id) else {
            return;
        };
        if let LinkState::Down { retry_at } = link.state
            && retry_at <= now.since_start
        {
            let attempt = link.connecting();
            let endpoint = link.endpoint.clone();
            self.outputs.push_back(Output::Connect {
                link: id,
                attempt,
                endpoint,
            });
        }
    }

    /// A connection has been established. Returns whether it is still wanted.
    pub(crate) fn handle_up(
        &mut self,
        now: Now,
        id: LinkId,
        attempt: Attempt,
        counters: &mut Counters,
    ) -> bool {
        if self.is_next_connection(id, attempt) {
            return self.drain_link(now, id, counters);
        }
        let is_fresh =
            |link: &&mut Link| link.attempt == attempt && link.state == LinkState::Connecting;
        let Some(link) = self.get_mut(id).filter(is_fresh) else {
            return false;
        };
        link.up(now.since_start);
        tracing::info!(link = %link.endpoint, "link connected");
        if id != LinkId::STORE {
            self.probe(now, id, counters);
        }
        true
    }

    pub(crate) fn handle_down(&mut self, now: Now, id: LinkId, attempt: Attempt) {
        if self
            .get(id)
            .is_some_and(|link| link.attempt == attempt && !link.is_down())
        {
            let is_idle = |link: &Link| link.takes_requests() && link.in_flight.is_empty();
            self.count_end(now, id, !self.get(id).is_some_and(is_idle));
            self.fail(now, id);
        } else if self.is_next_connection(id, attempt) {
            self.end_renewal(id);
        }
    }

    /// Shortens the reconnect backoff for a peer, because the replicas of a token must reconnect
    /// quickly after a partition.
    pub(crate) fn retry_soon(&mut self, now: Now, id: LinkId) {
        if let Some(link) = self.get_mut(id)
            && let LinkState::Down { retry_at } = &mut link.state
        {
            *retry_at = (now.since_start + 2 * MIN_PEER_BACKOFF).min(*retry_at);
            link.backoff = link.backoff.min(4 * MIN_PEER_BACKOFF);
        }
    }

    /// Connects at once to a peer that has just connected to this node. The peer may soon serve,
    /// and would miss the writes that are sent while this node waits to reconnect.
    pub(crate) fn dial_back(&mut self, now: Now, hello: &Hello) {
        let is_caller = |link: &Link| {
            let peer = link.peer().filter(|_| link.same_dc);
            peer.is_some_and(|it| u64::from(it.token.0) == hello.token && it.rack == hello.rack)
        };
        for id in self.ids_where(is_caller) {
            if let Some(link) = self.get_mut(id) {
                // Reset the backoff too, because a connection attempt from before the peer started
                // may still be in progress, and may fail.
                link.backoff = MIN_PEER_BACKOFF;
                if let LinkState::Down { retry_at } = &mut link.state {
                    *retry_at = now.since_start;
                }
            }
            self.connect_if_due(now, id);
        }
    }

    /// Reconnects the peer with this host name, or `all` peers.
    pub(crate) fn reset(&mut self, now: Now, name: &str) -> Result<(), UnknownPeer> {
        let chosen = self.ids_where(|link| {
            link.peer()
                .is_some_and(|peer| name == "all" || peer.host == name)
        });
        if chosen.is_empty() {
            return Err(UnknownPeer(name.chars().take(80).collect()));
        }
        for id in chosen {
            self.disconnect(now, id, RESET);
        }
        Ok(())
    }

    /// Ends a connection from our side.
    fn disconnect(&mut self, now: Now, id: LinkId, why: &str) {
        let Some(link) = self.get(id) else { return };
        // A misconfigured peer fails the same way on every retry: log it once.
        if link.trouble != why {
            tracing::warn!(link = %link.endpoint, why, "dropping a connection");
        }
        let attempt = link.attempt;
        self.note_trouble(id, why);
        self.outputs
            .push_back(Output::Disconnect { link: id, attempt });
        self.count_end(now, id, why != RESET);
        self.fail(now, id);
    }

    /// Updates the statistics of errors and lost nodes for a connection that is about to end.
    fn count_end(&mut self, now: Now, id: LinkId, is_error: bool) {
        let took_requests = self.get(id).is_some_and(Link::takes_requests);
        let Some(group) = self.group_of(id) else {
            return;
        };
        group.errors += u64::from(is_error);
        if took_requests {
            group.ejects += 1;
            group.ejected_at = now.unix_millis;
        }
    }

    fn fail(&mut self, now: Now, id: LinkId) {
        let Some(link) = self.get_mut(id) else {
            return;
        };
        if link.is_up() {
            tracing::info!(link = %link.endpoint, "link disconnected");
        }
        let lost = link.down(now.since_start);
        self.end_renewal(id);
        self.flush_store_pipe();
        self.events.push_back(LinkEvent::Down(id));
        self.lose(id, lost);
        // Fail the queued search queries, because the store may restart empty and would then give
        // wrong results.
        if id == LinkId::STORE {
            let failed =
                |leg| LinkEvent::Overtaken(leg, error_text::reply(error_text::STORE_REFUSED));
            self.events
                .extend(self.side_reads.abandon().into_iter().map(failed));
            self.flush_side_reads();
        }
    }

    fn lose(&mut self, id: LinkId, lost: VecDeque<InFlight>) {
        for message in lost {
            if message.write {
                self.count_missed_write(id);
            }
            self.events.push_back(LinkEvent::Lost(id, message));
        }
    }

    pub(crate) fn note_trouble(&mut self, id: LinkId, why: &str) {
        if let Some(link) = self.get_mut(id) {
            why.clone_into(&mut link.trouble);
        }
    }

    pub(crate) fn count_missed_write(&mut self, target: LinkId) {
        if let Some(link) = self.get_mut(target) {
            link.counters.missed_writes += 1;
        }
    }

    pub(crate) fn count_timeout(&mut self, id: LinkId) {
        if let Some(link) = self.get_mut(id) {
            link.counters.timeouts += 1;
        }
    }

    #[cfg(test)]
    pub(crate) fn pretend_order_state(
        &mut self,
        id: LinkId,
        state: Option<dynomite_protocol::dnode::OrderState>,
    ) {
        if let Some(link) = self.get_mut(id) {
            link.order = state;
        }
    }

    #[cfg(test)]
    pub(crate) fn forget_abilities(&mut self) {
        for link in self.by_id.iter_mut().flatten() {
            link.abilities = 0;
        }
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(crate) fn pretend_unsent(&mut self, id: LinkId, bytes: usize) {
        if let Some(link) = self.get_mut(id) {
            link.out.pretend_unsent(bytes);
        }
    }
}
