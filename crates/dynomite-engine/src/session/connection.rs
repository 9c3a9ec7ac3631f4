//! Keeps the state of one accepted connection (a *session*), and sends its answers in the order in
//! which the requests arrived.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::Header;
use dynomite_protocol::resp::{Request, RequestParser};

use super::client::{Client, Mode, ReplyMode};
use super::parking::Parked;
use super::peer::Peer;
use super::protocol::Protocol;
use crate::answer::{Shape, resp3};
use crate::budget::{Budget, Charge};
use crate::buffer::Outgoing;
use crate::command::Catalog;
use crate::interface::Settings;
use crate::limits::{
    FIRST_WINDOW, LARGE_ANSWER, MAX_SESSION_IN_FLIGHT, PAUSE_BEFORE_LOGIN_BYTES, PAUSE_OUTPUT_BYTES,
};

#[derive(Debug)]
pub(crate) enum Role {
    Client(Client),
    Peer(Peer),
    /// The local store, which connects as a Redis replica to read a replication stream from this
    /// engine.
    Store,
}

/// The position of one answer in the queue. A slot is reserved when its request arrives, and filled
/// later.
#[derive(Debug)]
struct Slot {
    /// For a peer's request: the message id and the `same_dc` flag, which the answer repeats.
    message: Option<(u64, bool)>,
    /// The answer's RESP3 type, for RESP3 clients.
    shape: Option<Shape>,
    answer: Option<Bytes>,
    is_muted: bool,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Session {
    pub(super) role: Role,
    pub(super) inbox: BytesMut,
    pub(super) parser: RequestParser,
    pub(super) protocol: Protocol,
    pub(super) out: Outgoing,
    slots: VecDeque<Slot>,
    /// Messages for a subscriber, each with the sequence number of the answer that follows it.
    messages: VecDeque<(u64, Bytes)>,
    /// Sequence number of the first slot.
    first: u64,
    /// How many requests a client may have in flight.
    window: usize,
    /// Bytes of answers that wait for an earlier answer.
    waiting: usize,
    /// An upper bound of the unsent bytes that are notices (unrequested messages to the peer).
    /// These bytes do not cause backpressure, because that would stop the reading of the peer's log
    /// entries and heartbeats.
    pub(super) notice_bytes: usize,
    input_charge: Charge,
    unread_charge: Charge,
    pub(super) paused: bool,
    pub(super) parked: Option<Box<Parked>>,
    /// The client has closed its sending side. Its input may still have requests that wait behind a
    /// suspended (`parked`) request.
    pub(super) has_ended: bool,
    /// The client's connection is completely closed. Its requests still run, and their answers are
    /// dropped.
    pub(super) is_gone: bool,
    /// No more requests are read from this session. It closes when the last answer has been sent.
    pub(super) closing: bool,
    /// The IO loop has been told to close the connection.
    pub(super) closed: bool,
}

impl Session {
    pub(super) fn new(settings: &Settings, role: Role, input: &Budget, unread: &Budget) -> Self {
        Self {
            role,
            inbox: BytesMut::new(),
            parser: RequestParser::default(),
            protocol: Protocol::of(settings),
            out: Outgoing::default(),
            slots: VecDeque::new(),
            messages: VecDeque::new(),
            first: 0,
            window: FIRST_WINDOW,
            waiting: 0,
            notice_bytes: 0,
            input_charge: input.charge(0),
            unread_charge: unread.charge(0),
            paused: false,
            parked: None,
            has_ended: false,
            is_gone: false,
            closing: false,
            closed: false,
        }
    }

    pub(crate) fn peer_mut(&mut self) -> Option<&mut Peer> {
        match &mut self.role {
            Role::Peer(peer) => Some(peer),
            _ => None,
        }
    }

    pub(crate) fn peer(&self) -> Option<&Peer> {
        match &self.role {
            Role::Peer(peer) => Some(peer),
            _ => None,
        }
    }

    pub(crate) fn client(&self) -> Option<&Client> {
        match &self.role {
            Role::Client(client) => Some(client),
            _ => None,
        }
    }

    pub(crate) fn client_mut(&mut self) -> Option<&mut Client> {
        match &mut self.role {
            Role::Client(client) => Some(client),
            _ => None,
        }
    }

    pub(super) fn note_arrival(&mut self, now: Duration, bytes: usize) {
        let waits = self.in_flight() > 0;
        if let Some(client) = self.client_mut() {
            client.heard = now;
            client.overlaps |= waits;
            client.details.count_received(bytes);
        } else if let Some(peer) = self.peer_mut() {
            peer.heard = now;
        }
    }

    pub(crate) fn is_client(&self) -> bool {
        matches!(self.role, Role::Client(_))
    }

    pub(super) fn lacks_login(&self) -> bool {
        self.client().is_some_and(|it| it.is_in(Mode::Anonymous))
    }

    pub(crate) fn is_store(&self) -> bool {
        matches!(self.role, Role::Store)
    }

    pub(crate) fn name(&self) -> &str {
        match &self.role {
            Role::Client(client) => &client.address,
            Role::Peer(_) => "a peer",
            Role::Store => "the store",
        }
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.slots.len()
    }

    /// Reserves a slot for an answer and returns its sequence number.
    pub(super) fn open_slot(&mut self, header: Option<&Header>) -> u64 {
        let mut is_muted = false;
        if let Some(client) = self.client_mut() {
            is_muted = client.replies != ReplyMode::On;
            if client.replies == ReplyMode::SkipNext {
                client.replies = ReplyMode::On;
            }
        }
        self.slots.push_back(Slot {
            is_muted,
            message: header.map(|header| (header.id, header.same_dc)),
            shape: None,
            answer: None,
        });
        self.newest()
    }

    /// Executes the newest request, a `CLIENT REPLY`. That request is answered only if it turns
    /// replies on.
    pub(crate) fn set_replies(&mut self, replies: ReplyMode) {
        self.set_newest_muted(replies != ReplyMode::On);
        if let Some(client) = self.client_mut()
            && (client.replies, replies) != (ReplyMode::Off, ReplyMode::SkipNext)
        {
            client.replies = replies;
        }
    }

    pub(super) fn set_newest_muted(&mut self, is_muted: bool) {
        if let Some(slot) = self.slots.back_mut() {
            slot.is_muted = is_muted;
        }
    }

    /// How many requests have been answered.
    pub(crate) fn answered(&self) -> u64 {
        self.first
    }

    /// The sequence number of the last request.
    pub(crate) fn newest(&self) -> u64 {
        self.first + self.slots.len() as u64 - 1
    }

    /// Records which RESP3 type the answer to the newest request must have, if the client uses
    /// RESP3.
    pub(crate) fn shape_newest(&mut self, catalog: &Catalog, request: &Request) {
        let speaks = matches!(&self.role, Role::Client(client) if client.is_in(Mode::Resp3));
        if let Some(slot) = self.slots.back_mut().filter(|_| speaks) {
            slot.shape = Some(resp3::shape_of(catalog, request));
        }
    }

    /// Stores the answer to request number `sequence`, and moves all answers that are next in order
    /// to the output. Returns whether there is something to send.
    pub(crate) fn answer(&mut self, sequence: u64, answer: Bytes) -> bool {
        let place = sequence
            .checked_sub(self.first)
            .and_then(|index| usize::try_from(index).ok());
        if let Some(slot) = place.and_then(|index| self.slots.get_mut(index)) {
            self.waiting += answer.len();
            slot.answer = Some(answer);
        }
        let mut sends = false;
        while let Some(slot) = self.slots.pop_front_if(|slot| slot.answer.is_some()) {
            self.first += 1;
            let Some(answer) = slot.answer else { break };
            self.waiting -= answer.len();
            let answer = match slot.shape {
                Some(shape) => resp3::convert(&answer, shape),
                None if self.is_client() => self.protocol.answer_for_client(answer),
                None => answer,
            };
            self.learn(answer.len());
            if let Some((id, same_dc)) = slot.message {
                self.protocol
                    .push_for_peer(&mut self.out, id, same_dc, &answer);
            } else if !slot.is_muted {
                self.out.push(&answer);
            }
            while let Some((_, message)) = self.messages.pop_front_if(|it| it.0 <= self.first) {
                self.waiting -= message.len();
                self.out.push(&message);
            }
            sends = true;
        }
        sends
    }

    pub(super) fn push_behind(&mut self, earlier: u64, message: &Bytes) {
        if earlier == 0 && self.messages.is_empty() {
            self.out.push(message);
        } else {
            self.waiting += message.len();
            self.messages
                .push_back((self.first + earlier, message.clone()));
        }
    }

    pub(crate) fn unread(&self) -> usize {
        self.out.unsent() + self.waiting
    }

    pub(crate) fn unread_notices(&self) -> usize {
        self.notice_bytes
    }

    /// Drops all answers, including those still to come.
    pub(super) fn forget_answers(&mut self) {
        self.slots.clear();
        self.messages.clear();
        self.waiting = 0;
        self.out.clear();
        self.count_unread();
    }

    /// How many requests count towards the limit of requests in flight. A suspended (`parked`)
    /// request does not count, because it must not pause reading.
    pub(super) fn counted_requests(&self) -> usize {
        let parked = usize::from(self.parked.is_some());
        self.slots.len().saturating_sub(parked)
    }

    pub(super) fn count_unread(&mut self) {
        self.unread_charge.set(self.unread());
    }

    pub(super) fn count_input(&mut self) {
        self.input_charge.set(self.inbox.len());
    }

    pub(crate) fn has_input(&self) -> bool {
        !self.inbox.is_empty()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused
    }

    /// Adapts the limit of requests in flight to the size of the answers. Sizes are unknown in
    /// advance, and many large values at once would fill every buffer on their way.
    fn learn(&mut self, answer: usize) {
        if answer < LARGE_ANSWER {
            self.window = (self.window + 1).min(MAX_SESSION_IN_FLIGHT);
        } else {
            self.window = self.window.min(PAUSE_OUTPUT_BYTES / answer).max(1);
        }
    }

    fn window(&self) -> usize {
        if self.is_client() {
            self.window
        } else {
            MAX_SESSION_IN_FLIGHT
        }
    }

    /// The bytes that are pending for this session. `in_lane` counts the bytes of requests that
    /// wait for earlier requests to finish.
    fn backlog(&self, in_lane: usize) -> usize {
        let unparsed = self.parked.as_ref().map_or(0, |_| self.inbox.len());
        self.out.unsent().saturating_sub(self.notice_bytes) + in_lane + unparsed
    }

    fn backlog_limit(&self) -> usize {
        if self.lacks_login() {
            PAUSE_BEFORE_LOGIN_BYTES
        } else {
            PAUSE_OUTPUT_BYTES
        }
    }

    /// Whether so many requests or unsent bytes are pending that reading must pause.
    pub(crate) fn is_full(&self, in_lane: usize) -> bool {
        self.counted_requests() >= self.window() || self.backlog(in_lane) >= self.backlog_limit()
    }

    pub(crate) fn has_room(&self, in_lane: usize) -> bool {
        self.counted_requests() <= self.window() / 2
            && self.backlog(in_lane) < self.backlog_limit() / 2
    }
}
