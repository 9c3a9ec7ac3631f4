//! One accepted connection: answers leave in the order in which the requests came.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::dnode::{Header, HeaderParser, Kind, Tag};
use dynomite_protocol::resp::{ReplyParser, Request, RequestParser};

use crate::client_list::ClientDetails;
use crate::limits::FIRST_WINDOW;
use crate::order::Lane;
use crate::output::Outgoing;
use crate::parked_clients::Parked;
use crate::pubsub::Topic;
use crate::resp3::{self, Shape};
use crate::tracking::Tracking;
use crate::transaction::{Queued, Watch};
use crate::users::{Login, Rights};
use crate::write_numbers::SourceId;

#[derive(Debug, Default)]
pub(crate) enum Role {
    Client(ClientState),
    Peer(PeerState),
    /// The local store, as a replica of this engine.
    #[default]
    Store,
}

/// Which requests of a client get an answer (`CLIENT REPLY`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    SkipNext,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct ClientState {
    pub(crate) name: Vec<u8>,
    pub(crate) number: u64,
    pub(crate) address: String,
    pub(crate) details: Box<ClientDetails>,
    pub(crate) login: Login,
    /// Derived from `login` and the users.
    pub(crate) rights: Rights,
    pub(crate) consistency: Option<Consistency>,
    /// Its `MULTI` was refused, and neither `EXEC` nor `DISCARD` has come.
    pub(crate) transaction_refused: bool,
    /// Its commands since `MULTI`.
    pub(crate) queued: Option<Box<Queued>>,
    pub(crate) watch: Option<Watch>,
    pub(crate) subscriptions: BTreeSet<Topic>,
    /// How many of them are from `SSUBSCRIBE`.
    pub(crate) shard_subscriptions: usize,
    pub(crate) tracking: Option<Box<Tracking>>,
    pub(crate) replies: ReplyMode,
    /// Its last `SELECT` was refused.
    pub(crate) database_refused: bool,
    /// Its `SCRIPT DEBUG` was refused, and it has sent no script since.
    pub(crate) debugger_refused: bool,
    pub(crate) resp3: bool,
    pub(crate) heard: Duration,
    /// It sends requests while earlier ones have no answer yet.
    pub(crate) overlaps: bool,
    /// Close the connection after its answers, so that the client moves to another node.
    pub(crate) leaves: bool,
    /// How often the node has shared its clients since this client connected.
    pub(crate) share_rounds: u8,
}

impl ClientState {
    /// Whether its user or earlier commands change the meaning of the next command.
    pub(crate) fn has_mode(&self) -> bool {
        !matches!(self.rights, Rights::All)
            || self.transaction_refused
            || self.database_refused
            || self.tracking.is_some()
            || self.queued.is_some()
            || !self.subscriptions.is_empty()
    }

    /// Whether the client would lose something with its connection.
    pub(crate) fn needs_connection(&self) -> bool {
        self.transaction_refused
            || self.queued.is_some()
            || self.watch.is_some()
            || self.tracking.is_some()
            || self.replies != ReplyMode::On
            || !self.subscriptions.is_empty()
    }
}

/// The half-read message of a peer.
#[derive(Debug, Default)]
pub(crate) struct PeerState {
    pub(crate) headers: HeaderParser,
    pub(crate) header: Option<Header>,
    /// Reads a message of the order, which is one string.
    pub(crate) strings: ReplyParser,
    pub(crate) speaks: PeerSpeaks,
    /// The earliest send time of the next messages, by our clock; `None` if the peer does not
    /// report it.
    pub(crate) sent: Option<Duration>,
    pub(crate) heard: Duration,
}

/// Whether the engine at the other end numbers its writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PeerSpeaks {
    /// It has not said anything yet, or is in another datacenter.
    #[default]
    Unknown,
    /// It numbers them, and has not introduced itself yet.
    Numbers,
    /// It numbers them, as this source.
    Source(SourceId),
    /// It is Netflix's, or an older one of ours.
    Plain,
}

/// The position of one answer in the queue.
#[derive(Debug)]
struct Slot {
    /// The message to answer, for peers.
    message: Option<(u64, bool)>,
    /// The answer's RESP3 type, for RESP3 clients.
    shape: Option<Shape>,
    answer: Option<Bytes>,
    is_muted: bool,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Session {
    pub(crate) role: Role,
    pub(crate) inbox: BytesMut,
    pub(crate) parser: RequestParser,
    pub(crate) out: Outgoing,
    pub(crate) lane: Lane,
    slots: VecDeque<Slot>,
    /// Messages for a subscriber, each with the sequence number of the answer that follows it.
    messages: VecDeque<(u64, Bytes)>,
    /// Sequence number of the first slot.
    first: u64,
    /// How many requests of a client may be open.
    pub(crate) window: usize,
    /// Bytes of answers that wait for an earlier answer.
    waiting: usize,
    /// At most this many unsent bytes are notices. No request of the peer has caused them, so they
    /// must not pause reading its entries and heartbeats.
    pub(crate) notice_bytes: usize,
    /// The part of [`unread`](Self::unread) that is included in the total of all sessions.
    counted: usize,
    pub(crate) paused: bool,
    pub(crate) parked: Option<Box<Parked>>,
    /// The client sends nothing more, but its input has requests that wait behind a parked request.
    pub(crate) has_ended: bool,
    /// The client's connection is gone too. Its requests still run, and their answers are dropped.
    pub(crate) is_gone: bool,
    /// Nothing more is taken from this session; it closes when the last answer has left.
    pub(crate) closing: bool,
    /// The driver has been told to close it.
    pub(crate) closed: bool,
}

impl Session {
    pub(crate) fn new(role: Role) -> Self {
        Self {
            role,
            window: FIRST_WINDOW,
            ..Self::default()
        }
    }

    pub(crate) fn peer_mut(&mut self) -> Option<&mut PeerState> {
        match &mut self.role {
            Role::Peer(peer) => Some(peer),
            _ => None,
        }
    }

    pub(crate) fn peer(&self) -> Option<&PeerState> {
        match &self.role {
            Role::Peer(peer) => Some(peer),
            _ => None,
        }
    }

    pub(crate) fn client(&self) -> Option<&ClientState> {
        match &self.role {
            Role::Client(client) => Some(client),
            _ => None,
        }
    }

    pub(crate) fn client_mut(&mut self) -> Option<&mut ClientState> {
        match &mut self.role {
            Role::Client(client) => Some(client),
            _ => None,
        }
    }

    pub(crate) fn note_arrival(&mut self, now: Duration, bytes: usize) {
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

    pub(crate) fn lacks_login(&self) -> bool {
        self.client()
            .is_some_and(|it| matches!(it.rights, Rights::None))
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
    pub(crate) fn open_slot(&mut self, header: Option<&Header>) -> u64 {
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

    /// Carries out the newest request, a `CLIENT REPLY`. It is answered only if it turns replies on.
    pub(crate) fn set_replies(&mut self, replies: ReplyMode) {
        if let Some(slot) = self.slots.back_mut() {
            slot.is_muted = replies != ReplyMode::On;
        }
        if let Some(client) = self.client_mut()
            && (client.replies, replies) != (ReplyMode::Off, ReplyMode::SkipNext)
        {
            client.replies = replies;
        }
    }

    /// Sends the answer to the newest request in spite of `CLIENT REPLY`.
    pub(crate) fn unmute_newest(&mut self) {
        if let Some(slot) = self.slots.back_mut() {
            slot.is_muted = false;
        }
    }

    /// How many requests have their answer.
    pub(crate) fn answered(&self) -> u64 {
        self.first
    }

    /// The sequence number of the last request.
    pub(crate) fn newest(&self) -> u64 {
        self.first + self.slots.len() as u64 - 1
    }

    /// Sends a control message to the peer. It may appear between any two complete answers.
    pub(crate) fn tell(&mut self, tag: Tag) {
        self.out.header(0, Kind::Numbers, true, tag, 0);
    }

    /// Records the RESP3 type of the newest slot, if the client uses RESP3.
    pub(crate) fn shape_newest(&mut self, request: &Request) {
        let speaks = matches!(&self.role, Role::Client(client) if client.resp3);
        if let Some(slot) = self.slots.back_mut().filter(|_| speaks) {
            slot.shape = Some(resp3::shape_of(request));
        }
    }

    /// Fills a slot, and moves all answers that are next in order to the output. Returns whether
    /// there is something to send.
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
                None => answer,
            };
            self.learn(answer.len());
            if let Some((id, same_dc)) = slot.message {
                self.out
                    .header(id, Kind::Response, same_dc, Tag::None, answer.len());
            }
            if !slot.is_muted {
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

    pub(crate) fn push_behind(&mut self, earlier: u64, message: &Bytes) {
        if earlier == 0 && self.messages.is_empty() {
            self.out.push(message);
        } else {
            self.waiting += message.len();
            self.messages
                .push_back((self.first + earlier, message.clone()));
        }
    }

    pub(crate) fn unread(&self) -> usize {
        self.out.unsent + self.waiting
    }

    /// Brings the sum over all sessions up to date.
    pub(crate) fn count_unread(&mut self, sum: &mut usize) {
        let unread = self.unread();
        *sum = *sum - self.counted + unread;
        self.counted = unread;
    }

    /// Drops all answers, including those still to come.
    pub(crate) fn forget_answers(&mut self) {
        self.slots.clear();
        self.messages.clear();
        self.waiting = 0;
        self.out.clear();
    }

    /// The requests that count against the window. A parked request must not pause reading.
    pub(crate) fn counted_requests(&self) -> usize {
        let parked = usize::from(self.parked.is_some());
        self.slots.len().saturating_sub(parked)
    }
}
