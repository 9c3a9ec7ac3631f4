//! Takes the next request of a session (an accepted connection), or applies backpressure to it.
//!
//! A session waits while its own answers pile up, and while the links (the connections to the store
//! and to peers) cannot keep up. The memory for partly received requests is limited too. Above a
//! total size, clients take turns, and only one client at a time may continue to send.

use std::collections::VecDeque;

use bytes::BytesMut;
use dynomite_protocol::dnode::{Header, Tag};
use dynomite_protocol::resp::{ProtocolError, write};

use super::Sessions;
use super::connection::{Role, Session};
use super::parser::{Next, next_request};
use super::protocol::AnyRequest;
use crate::buffer::inbox;
use crate::interface::{Now, Output, SessionId, Settings};
use crate::limits::{LARGE_ANSWER, PARTIAL_BYTES_OF_ALL, STALL_TIMEOUT};
use crate::link::{Load, Notice, OrderMessage};

pub(crate) enum Input {
    /// A request, with the sequence number of its answer. Only a peer's request has a header.
    Request(u64, AnyRequest, Option<Header>),
    Control(Tag),
    Order(OrderMessage),
    Notice(Notice),
    /// A client has sent invalid bytes, and has been given the error.
    Malformed,
    /// A peer has sent a message that cannot be parsed, for this reason.
    Unusable(String),
}

/// The connections that are paused, because the store or the peers are overloaded, or because
/// memory for incomplete requests is low.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// Connections from which no request is taken until the store and the peers have caught up.
    waiting: Vec<SessionId>,
    /// The one client that may continue to send its large request while input memory is low.
    arriving: Option<SessionId>,
    /// Clients that wait for their turn to continue, oldest first.
    queue: VecDeque<SessionId>,
}

impl Turns {
    /// Whether a connection must pause because the store or the peers are overloaded. If so, the
    /// connection is woken when the load changes.
    fn must_wait(&mut self, id: SessionId, session: &Session, load: Load) -> bool {
        let waits = load.stops(session.is_client()) && session.has_input();
        if waits && !self.waiting.contains(&id) {
            self.waiting.push(id);
        }
        waits
    }

    /// Whether a client may continue to send its incomplete request while input memory is low. If
    /// not, the client is queued.
    fn may_arrive(&mut self, id: SessionId) -> bool {
        let may = *self.arriving.get_or_insert(id) == id;
        if !may && !self.queue.contains(&id) {
            self.queue.push_back(id);
        }
        may
    }
}

impl Sessions {
    pub(crate) fn takes_input(&self, id: SessionId) -> bool {
        self.get(id).is_some_and(|session| !session.closing)
    }

    /// How many bytes of a peer's partly received replication message are still missing.
    pub(crate) fn missing_bytes(&self, id: SessionId) -> usize {
        match self.get(id).map(|session| &session.role) {
            Some(Role::Peer(peer)) => peer.strings.missing(),
            _ => 0,
        }
    }

    pub(crate) fn receive(&mut self, now: Now, id: SessionId, bytes: BytesMut) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.note_arrival(now.since_start, bytes.len());
            inbox::append(&mut session.inbox, bytes);
            session.count_input();
            self.wake(id);
        }
    }

    /// The next message of a session; `None` if its input is used up, or if it must wait. `in_lane`
    /// counts the bytes of its requests that wait for earlier requests to finish.
    pub(crate) fn next_input(
        &mut self,
        settings: &Settings,
        id: SessionId,
        load: Load,
        in_lane: usize,
    ) -> Option<Input> {
        loop {
            let session = self.by_id.get_mut(id).filter(|session| !session.closing)?;
            if session.paused {
                if !session.has_room(in_lane) || self.turns.must_wait(id, session, load) {
                    return None;
                }
                session.paused = false;
                self.outputs.push_back(Output::ResumeRead(id));
            }
            if session.is_full(in_lane) || self.turns.must_wait(id, session, load) {
                self.pause(id);
                return None;
            }
            if session.parked.is_some() {
                return None;
            }
            let limits = if session.is_client() {
                settings.request_limits()
            } else {
                settings.peer_limits()
            };
            let next = next_request(session, &limits);
            session.count_input();
            return Some(match next {
                Next::Request(request, header) => {
                    let sequence = session.open_slot(header.as_ref());
                    self.has_arrived(id);
                    Input::Request(sequence, request, header)
                }
                Next::Nothing => {
                    self.await_input(id);
                    return None;
                }
                Next::Control(tag) => Input::Control(tag),
                Next::Order(Some(OrderMessage::Notice(number, strings))) => {
                    match Notice::read(number, &strings) {
                        Some(notice) => Input::Notice(notice),
                        None => continue,
                    }
                }
                Next::Order(Some(message)) => Input::Order(message),
                Next::Order(None) => continue,
                Next::Malformed(error) => {
                    self.refuse_input(id, &error);
                    Input::Malformed
                }
                Next::Unusable(why) => Input::Unusable(why),
            });
        }
    }

    /// Waits for more bytes from a connection that has no complete message. Pauses a client if
    /// memory for incomplete requests is low.
    fn await_input(&mut self, id: SessionId) {
        let is_short = self.is_room_short();
        let session = &mut self.by_id[id];
        if session.has_ended {
            self.stop_reading(id);
        } else if !session.has_input() {
            // Free the buffer, so that an idle connection uses no memory for it.
            session.inbox = BytesMut::new();
        } else if session.is_client() && is_short && !self.turns.may_arrive(id) {
            self.pause(id);
        }
    }

    /// Answers invalid input with an error. The parser skips a request that is too large. After
    /// other errors it cannot find the next request, so the connection is closed.
    fn refuse_input(&mut self, id: SessionId, error: &ProtocolError) {
        let sequence = self.by_id[id].open_slot(None);
        let is_skipped = matches!(error, ProtocolError::TooLarge(_));
        let text = if is_skipped {
            format!("ERR Dynomite: {error}: raise it in dynomite.settings, or send less")
        } else {
            format!("ERR Protocol error: {error}")
        };
        self.answer(id, sequence, write::error_reply(&text));
        self.has_arrived(id);
        if !is_skipped {
            self.stop_reading(id);
        }
    }

    fn pause(&mut self, id: SessionId) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.paused = true;
        }
        self.outputs.push_back(Output::PauseRead(id));
    }

    /// Wakes the connections that were paused by an overloaded store or peer. Call it when that
    /// load has changed.
    pub(crate) fn wake_waiting(&mut self) {
        self.woken.extend(self.turns.waiting.drain(..));
    }

    fn is_room_short(&self) -> bool {
        self.input.used() >= PARTIAL_BYTES_OF_ALL
    }

    /// Whether the total size of incomplete requests is above its limit, and this session has a
    /// large incomplete request. Sessions with small requests are not the cause.
    pub(crate) fn overflows_input(&self, id: SessionId) -> bool {
        self.input.is_exceeded()
            && self
                .get(id)
                .is_some_and(|session| session.inbox.len() > LARGE_ANSWER)
    }

    /// Called when a client's request is complete, or the client has disconnected. If it was the
    /// one client that may send while memory is low, the next client in the queue may continue.
    pub(super) fn has_arrived(&mut self, id: SessionId) {
        if self.turns.arriving == Some(id) {
            self.pass_turn();
        }
    }

    /// Lets the next client in the queue continue its large request, or all clients if there is
    /// enough input memory again.
    fn pass_turn(&mut self) {
        self.turns.arriving = None;
        while let Some(next) = self.turns.queue.pop_front() {
            if self.by_id.contains_key(next) {
                self.woken.push_back(next);
                if self.is_room_short() {
                    self.turns.arriving = Some(next);
                    return;
                }
            }
        }
    }

    /// Lets the next client continue if the current client has stopped sending, or if there is
    /// enough input memory again.
    pub(crate) fn watch_turn(&mut self, now: Now) {
        if self.turns.queue.is_empty() {
            return;
        }
        let client = self.turns.arriving.and_then(|id| self.client(id));
        let sends = client
            .is_some_and(|client| now.since_start.saturating_sub(client.heard) < STALL_TIMEOUT);
        if !sends || !self.is_room_short() {
            self.pass_turn();
        }
    }
}
