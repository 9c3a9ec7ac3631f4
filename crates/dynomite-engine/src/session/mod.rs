//! Manages the connections that this node accepts, called *sessions*. They come from clients, from
//! peers, and from the local store, which reads a replication stream.
//!
//! A session gets its answers in the order of its requests, whatever order the racks answer in. Each
//! request opens a slot, and [`Sessions::answer`] fills it.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | all sessions: accepting, answering, closing |
//! | `connection`, `client`, `peer` | one session, and what belongs to its role |
//! | `input`, `parser` | reading the next request, and backpressure |
//! | `protocol`, `memcached` | what differs between the clients' protocols |
//! | `parking` | clients that are suspended until their last request has finished |
//! | `limits`, `balance` | disconnecting clients that exceed a limit, or to balance the nodes |
//! | `client_line` | a client in `CLIENT LIST` |

mod balance;
mod client;
mod client_line;
mod connection;
mod drain;
mod input;
mod limits;
mod memcached;
mod parking;
mod parser;
mod peer;
mod protocol;
mod watch_gate;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_order::identify_bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::dnode::{Kind, Tag};
use dynomite_protocol::resp::Request;
use slotmap::SlotMap;

use self::connection::Role;
use self::input::Turns;
use self::limits::EnforcedLimits;
use crate::budget::Budget;
use crate::command::Catalog;
use crate::interface::{Conn, Counters, Now, Output, SessionId, Settings};
use crate::limits::{
    MAX_ALL_OUTPUT_BYTES, MAX_KEPT_BYTES, MAX_MONITOR_BYTES, MAX_OUTPUT_BYTES, MAX_PARTIAL_BYTES,
    MAX_PEER_SESSIONS,
};
use crate::link::{Notice, OrderMessage};

pub(crate) use self::client::{Client, Mode, ReplyMode};
pub(crate) use self::client_line::ClientFacts;
pub(crate) use self::connection::Session;
pub(crate) use self::input::Input;
pub(crate) use self::parking::{Parked, ParkedStep};
pub(crate) use self::peer::{Peer, PeerSpeaks};
pub(crate) use self::protocol::AnyRequest;
pub(crate) use self::watch_gate::WatchEnd;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many connections")]
pub struct Refused;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionKind {
    /// A client, from this address (for `CLIENT LIST`).
    Client(String),
    /// A program of this node, which is accepted even at the client limit.
    Local(String),
    Peer,
    /// The local store, which connects as a replica to the address given to `Engine::set_order`.
    Store,
}

#[derive(Debug)]
pub(crate) struct Sessions {
    by_id: SlotMap<SessionId, Session>,
    /// The clients, by their client IDs.
    by_number: BTreeMap<u64, SessionId>,
    trusted_clients: usize,
    /// The last client ID that was given out. The upper half differs between engines, so that an ID
    /// identifies one client in the whole datacenter. IDs stay below 2^53, so that JavaScript can
    /// represent them exactly.
    last_client_number: u64,
    /// The memory limit and usage for received bytes that have not been parsed.
    input: Budget,
    /// The memory limit and usage for answers that clients and connected peers have not read.
    unread: Budget,
    /// The memory limit and usage for queued, postponed and blocked requests.
    kept: Budget,
    enforced: EnforcedLimits,
    turns: Turns,
    drain: Option<drain::Drain>,
    watch_gate: watch_gate::WatchGate,
    balance: balance::Balance,
    /// Sessions to process again before the current event ends. First in, first out, so that
    /// blocked clients keep their order.
    woken: VecDeque<SessionId>,
    /// The sessions that have bytes to send.
    listed: Vec<SessionId>,
    outputs: VecDeque<Output>,
}

impl Sessions {
    pub(crate) fn new(incarnation: &str) -> Self {
        Self {
            by_id: SlotMap::with_key(),
            by_number: BTreeMap::new(),
            trusted_clients: 0,
            last_client_number: (1 + identify_bytes(incarnation.as_bytes()) % (1 << 20)) << 32,
            input: Budget::new(MAX_PARTIAL_BYTES),
            unread: Budget::new(MAX_ALL_OUTPUT_BYTES),
            kept: Budget::new(MAX_KEPT_BYTES),
            enforced: EnforcedLimits::default(),
            turns: Turns::default(),
            drain: None,
            watch_gate: watch_gate::WatchGate::default(),
            balance: balance::Balance::default(),
            woken: VecDeque::new(),
            listed: Vec::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Accepts a new connection, or refuses it because the node has reached its connection limit or
    /// is shutting down.
    pub(crate) fn accept(
        &mut self,
        settings: &Settings,
        kind: SessionKind,
    ) -> Result<SessionId, Refused> {
        if self.is_draining() && kind != SessionKind::Store {
            return Err(Refused);
        }
        let role = match kind {
            SessionKind::Client(_) if self.is_full(settings) => return Err(Refused),
            SessionKind::Client(address) | SessionKind::Local(address) => {
                self.last_client_number += 1;
                Role::Client(Client::new(self.last_client_number, address))
            }
            _ if self.by_id.len() - self.clients() >= MAX_PEER_SESSIONS => return Err(Refused),
            SessionKind::Peer => Role::Peer(Peer::default()),
            SessionKind::Store => Role::Store,
        };
        let session = Session::new(settings, role, &self.input, &self.unread);
        let number = session.client().map(Client::number);
        let id = self.by_id.insert(session);
        self.by_number.extend(number.map(|it| (it, id)));
        Ok(id)
    }

    pub(crate) fn get(&self, id: SessionId) -> Option<&Session> {
        self.by_id.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.by_id.iter()
    }

    pub(crate) fn ids(&self) -> Vec<SessionId> {
        self.by_id.keys().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn client(&self, id: SessionId) -> Option<&Client> {
        self.get(id)?.client()
    }

    pub(crate) fn client_mut(&mut self, id: SessionId) -> Option<&mut Client> {
        self.by_id.get_mut(id)?.client_mut()
    }

    pub(crate) fn peer(&self, id: SessionId) -> Option<&Peer> {
        self.get(id)?.peer()
    }

    pub(crate) fn peer_mut(&mut self, id: SessionId) -> Option<&mut Peer> {
        self.by_id.get_mut(id)?.peer_mut()
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = (SessionId, &Peer)> {
        self.iter()
            .filter_map(|(id, session)| Some((id, session.peer()?)))
    }

    /// Whether an engine is connected that sends writes without sequence numbers, as Netflix's
    /// engine does.
    pub(crate) fn has_plain_peer(&self) -> bool {
        self.peers()
            .any(|(_, peer)| peer.speaks() == PeerSpeaks::Plain)
    }

    pub(crate) fn is_store(&self, id: SessionId) -> bool {
        self.get(id).is_some_and(Session::is_store)
    }

    /// How many requests of a session have no answer yet.
    pub(crate) fn in_flight(&self, id: SessionId) -> usize {
        self.get(id).map_or(0, Session::in_flight)
    }

    pub(crate) fn is_in(&self, id: SessionId, mode: Mode) -> bool {
        self.client(id).is_some_and(|client| client.is_in(mode))
    }

    pub(crate) fn database(&self, id: SessionId) -> Database {
        self.client(id).map_or(Database::ZERO, Client::database)
    }

    /// Turns a client's mode on or off. Returns whether the client was in that mode before.
    pub(crate) fn set_mode(&mut self, id: SessionId, mode: Mode, is_on: bool) -> bool {
        let Some(client) = self.client_mut(id) else {
            return false;
        };
        let was_on = client.switch(mode, is_on);
        if mode == Mode::Trusted {
            self.trusted_clients = self.trusted_clients + usize::from(is_on) - usize::from(was_on);
        }
        was_on
    }

    pub(crate) fn clients(&self) -> usize {
        self.by_number.len()
    }

    /// The number of clients, not counting the programs of this node.
    pub(crate) fn outside_clients(&self) -> usize {
        self.clients() - self.trusted_clients
    }

    pub(crate) fn is_full(&self, settings: &Settings) -> bool {
        self.outside_clients() >= self.max_clients(settings)
    }

    pub(crate) fn client_with_number(&self, number: u64) -> Option<SessionId> {
        self.by_number.get(&number).copied()
    }

    /// Whether this client ID was given out by another engine.
    pub(crate) fn is_foreign_number(&self, number: u64) -> bool {
        number >> 32 != 0 && number >> 32 != self.last_client_number >> 32
    }

    /// The memory limit and usage for the queued, postponed and blocked requests of clients.
    pub(crate) fn kept(&self) -> &Budget {
        &self.kept
    }

    /// The sequence number of a connection's newest request, which is the one being routed.
    pub(crate) fn newest(&self, id: SessionId) -> u64 {
        self.by_id[id].newest()
    }

    pub(crate) fn shape_newest(&mut self, id: SessionId, catalog: &Catalog, request: &Request) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.shape_newest(catalog, request);
        }
    }

    /// Sends the answer to the newest request in spite of `CLIENT REPLY`.
    pub(crate) fn unmute_newest(&mut self, id: SessionId) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.set_newest_muted(false);
        }
    }

    pub(crate) fn set_replies(&mut self, id: SessionId, replies: ReplyMode) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.set_replies(replies);
        }
    }

    /// Answers a request. The answer is sent when all earlier requests of the session have been
    /// answered.
    pub(crate) fn answer(&mut self, id: SessionId, sequence: u64, answer: Bytes) {
        let Some(session) = self.by_id.get_mut(id).filter(|session| !session.closed) else {
            return;
        };
        let sends = session.answer(sequence, answer);
        if session.is_gone {
            session.out.clear();
        }
        session.leave_if_answered();
        session.count_unread();
        let waits = session.paused || session.closing || session.parked.is_some();
        if waits || self.enforced.exceeded_by(session).is_some() {
            self.woken.push_back(id);
        }
        if sends && session.out.enlist() {
            self.listed.push(id);
        }
    }

    /// Queues a pub/sub message for a subscriber, behind the answers to its requests. The message
    /// does not wait for a suspended request, which may block for ever.
    pub(crate) fn push_message(&mut self, id: SessionId, message: &Bytes) {
        let earlier = self.get(id).map_or(0, Session::counted_requests);
        let most = if self.is_in(id, Mode::Monitor) {
            MAX_MONITOR_BYTES
        } else {
            usize::MAX
        };
        self.push_behind(id, earlier, message, most);
    }

    /// Queues an invalidation message of client-side caching, behind all answers that the client
    /// may cache.
    pub(crate) fn push_invalidation(&mut self, id: SessionId, message: &Bytes) {
        let is_blocked = self.blocked_ticket(id).is_some();
        let earlier = self.in_flight(id).saturating_sub(is_blocked.into());
        self.push_behind(id, earlier, message, MAX_OUTPUT_BYTES);
    }

    /// Queues a message behind `earlier` outstanding answers. Disconnects the client instead if its
    /// unread output exceeds its own limit or `most`.
    fn push_behind(&mut self, id: SessionId, earlier: usize, message: &Bytes, most: usize) {
        let Some(session) = self.get(id).filter(|it| !it.closing && !it.is_gone) else {
            return;
        };
        let most = (session.unread() > most).then_some(most);
        match self.enforced.exceeded_by(session).or(most) {
            Some(limit) => self.give_up_reader(id, limit),
            None => self.write(id, |session| session.push_behind(earlier as u64, message)),
        }
    }

    /// Sends a control message to a peer. It may appear between any two complete answers.
    pub(crate) fn tell(&mut self, id: SessionId, tag: Tag) {
        self.write(id, |session| {
            session.out.header(0, Kind::Numbers, true, tag, 0);
        });
    }

    /// Sends a message of leader-based replication to a peer, over the connection that the peer has
    /// opened.
    pub(crate) fn send_order(&mut self, id: SessionId, message: &OrderMessage) {
        self.write(id, |session| message.write(&mut session.out));
    }

    /// Sends a [`Notice`] to a peer, over the connection that the peer has opened. Use it only for
    /// a peer that has itself sent a notice.
    pub(crate) fn notify(&mut self, id: SessionId, notice: Notice) {
        self.write(id, |session| {
            let before = session.out.unsent();
            notice.into_message().write(&mut session.out);
            session.notice_bytes += session.out.unsent() - before;
        });
    }

    fn write(&mut self, id: SessionId, write: impl FnOnce(&mut Session)) {
        if let Some(session) = self.by_id.get_mut(id).filter(|it| !it.closed) {
            write(session);
            session.count_unread();
            if session.out.enlist() {
                self.listed.push(id);
            }
        }
    }

    pub(crate) fn poll_bytes(&mut self) -> Option<Output> {
        while let Some(&id) = self.listed.last() {
            if let Some(bytes) = self.by_id.get_mut(id).and_then(|it| it.out.pop_listed()) {
                let to = Conn::Session(id);
                return Some(Output::Send { to, bytes });
            }
            self.listed.pop();
        }
        None
    }

    /// The next output other than bytes to send. Call this only after all bytes have been polled,
    /// because these outputs close sessions.
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Records that the operating system has accepted `count` bytes of a connection's output.
    pub(crate) fn note_sent(&mut self, id: SessionId, count: usize) {
        let Some(session) = self.by_id.get_mut(id) else {
            return;
        };
        session.out.sent(count);
        if let Some(client) = session.client_mut() {
            client.details.count_sent(count);
        }
        session.notice_bytes = session.notice_bytes.min(session.out.unsent());
        session.count_unread();
        if session.paused {
            self.woken.push_back(id);
        }
    }

    /// Makes the engine process a session again before the current event ends.
    pub(crate) fn wake(&mut self, id: SessionId) {
        self.woken.push_back(id);
    }

    pub(crate) fn next_woken(&mut self) -> Option<SessionId> {
        self.woken.pop_front()
    }

    /// Closes a session that has finished, or that has too much unread output. Returns true for a
    /// finished session whose connection is already closed, which the caller must
    /// [`remove`](Self::remove).
    pub(crate) fn close_if_due(&mut self, id: SessionId) -> bool {
        let Some(session) = self.by_id.get_mut(id) else {
            return false;
        };
        if let Some(limit) = self.enforced.exceeded_by(session) {
            self.give_up_reader(id, limit);
        } else if session.closing && session.is_gone {
            return true;
        } else if session.closing && session.in_flight() == 0 && !session.closed {
            session.closed = true;
            self.outputs.push_back(Output::Close(id));
        }
        false
    }

    /// Called when the other side has closed its sending side. Requests that wait behind a
    /// suspended request are still executed.
    pub(crate) fn end_input(&mut self, id: SessionId, counters: &mut Counters) {
        let Some(session) = self.by_id.get_mut(id) else {
            return;
        };
        match session.role {
            Role::Client(_) => counters.client_eof += 1,
            Role::Peer(_) => counters.dnode_client_eof += 1,
            Role::Store => {}
        }
        session.has_ended = true;
        if session.parked.is_none() {
            self.stop_reading(id);
        }
        self.wake(id);
    }

    /// Counts a connection that has broken: neither side had closed it.
    pub(crate) fn count_loss(&self, id: SessionId, counters: &mut Counters) {
        let open = self.by_id.get(id).filter(|it| !it.closing && !it.has_ended);
        match open.map(|session| &session.role) {
            Some(Role::Client(_)) => counters.client_err += 1,
            Some(Role::Peer(_)) => counters.dnode_client_err += 1,
            Some(Role::Store) | None => {}
        }
    }

    /// Stops reading from a session and drops its incomplete request.
    pub(crate) fn stop_reading(&mut self, id: SessionId) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.inbox = BytesMut::new();
            session.count_input();
            session.closing = true;
        }
        self.has_arrived(id);
    }

    /// Stops reading requests from a session, and closes it when its answers have been sent.
    pub(crate) fn close_after_answers(&mut self, id: SessionId) {
        self.stop_reading(id);
        self.woken.push_back(id);
    }

    /// Closes a session at once and drops its unsent answers.
    pub(crate) fn abort(&mut self, id: SessionId) {
        self.stop_reading(id);
        if let Some(session) = self.by_id.get_mut(id) {
            let holds = session.unread() > 0;
            session.forget_answers();
            // Also abort a session that is already closing but has unsent answers, because it could
            // wait for ever for the client to read them.
            if !std::mem::replace(&mut session.closed, true) || holds {
                self.outputs.push_back(Output::Abort(id));
            }
        }
    }

    /// Closes the connections of the engines that have sent nothing for `limit`. None of their
    /// writes can then arrive late, and they are treated like any other engine that is down.
    pub(crate) fn abort_silent_peers(&mut self, now: Now, limit: Duration) {
        let is_silent = |(id, peer): &(SessionId, &Peer)| {
            matches!(peer.speaks(), PeerSpeaks::Numbers | PeerSpeaks::Source(_))
                && self.takes_input(*id)
                && peer.silence(now) >= limit
        };
        let silent: Vec<_> = self.peers().filter(is_silent).map(|it| it.0).collect();
        for id in silent {
            self.abort(id);
        }
    }

    pub(crate) fn reject_peer(&mut self, id: SessionId, counters: &mut Counters) {
        counters.dnode_client_err += 1;
        self.abort(id);
    }

    pub(crate) fn remove(&mut self, id: SessionId) {
        self.set_mode(id, Mode::Trusted, false);
        if let Some(client) = self.by_id.remove(id).as_ref().and_then(Session::client) {
            self.by_number.remove(&client.number());
        }
    }
}

#[cfg(test)]
impl Sessions {
    pub(crate) fn input_bytes(&self) -> usize {
        self.input.used()
    }

    pub(crate) fn unread_bytes(&self) -> usize {
        self.unread.used()
    }

    pub(crate) fn pretend_unsent(&mut self, id: SessionId, bytes: usize) {
        self.by_id[id].out.pretend_unsent(bytes);
    }
}
