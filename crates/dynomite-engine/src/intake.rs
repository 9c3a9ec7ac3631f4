//! Parses the bytes of a session into requests, and handles the control messages of peers.

use std::time::Duration;

use dynomite_protocol::dnode::{Header, Introduction, Kind, Tag, is_ring};
use dynomite_protocol::limits::MAX_REPLY;
use dynomite_protocol::resp::{ProtocolError, Request, write};

use crate::engine::Engine;
use crate::limits::{BEFORE_LOGIN, MAX_OUTPUT_BYTES};
use crate::notice::Notice;
use crate::now::{Now, millis};
use crate::numbers;
use crate::order::OrderMessage;
use crate::output::{Conn, Output, SessionId};
use crate::session::{PeerSpeaks, Role, Session};
use crate::users::within_login_limits;

/// The next item in a session's input.
enum Next {
    Nothing,
    Request(Request, Option<Header>),
    /// A control message from a peer.
    Word(Tag),
    /// A message of the order; `None` for one of a later release.
    Order(Option<OrderMessage>),
    /// Invalid bytes from a client, which gets the error.
    Malformed(ProtocolError),
    /// A peer that cannot be understood.
    Unusable(String),
}

impl Engine {
    /// Takes requests from a session until its input is empty or it must pause.
    pub(crate) fn take_requests(&mut self, now: Now, id: SessionId) {
        loop {
            let Some(session) = self.sessions.get_mut(id) else {
                return;
            };
            if session.parked.is_some() {
                self.advance_parked(now, id);
            }
            let Some(session) = self.sessions.get(id).filter(|session| !session.closing) else {
                return;
            };
            if session.paused {
                if !session.has_room() || self.must_wait(id) {
                    return;
                }
                let Some(session) = self.sessions.get_mut(id) else {
                    return;
                };
                session.paused = false;
                self.outputs.push_back(Output::ResumeRead(id));
                continue;
            }
            if session.is_full() || self.must_wait(id) {
                self.pause(id);
                return;
            }
            let Some(session) = self.sessions.get_mut(id).filter(|it| it.parked.is_none()) else {
                return;
            };
            let before = session.inbox.len();
            let limits = if session.is_client() {
                &self.request_limits
            } else {
                &self.peer_limits
            };
            let next = next_request(session, limits);
            self.partial_bytes -= before - session.inbox.len();
            match next {
                Next::Nothing if session.has_ended => return self.stop_reading(id),
                Next::Nothing => {
                    if session.inbox.is_empty() {
                        // An idle connection holds no buffer.
                        session.inbox = bytes::BytesMut::new();
                    } else if session.is_client() && !self.may_arrive(id) {
                        self.pause(id);
                    }
                    return;
                }
                Next::Request(request, header) => {
                    self.has_arrived(id);
                    self.take(now, id, &request, header.as_ref());
                }
                Next::Word(tag) => self.take_word(now, id, tag),
                Next::Order(Some(OrderMessage::Notice(number, strings))) => {
                    if let Some(notice) = Notice::read(number, &strings) {
                        self.take_notice(Some(id), notice);
                    }
                }
                Next::Order(Some(message)) => self.take_order_message(now, id, message),
                Next::Order(None) => {}
                Next::Malformed(error) => {
                    self.counters.client_err += 1;
                    let sequence = session.open_slot(None);
                    let is_skipped = matches!(error, ProtocolError::TooLarge(_));
                    let text = if is_skipped {
                        format!(
                            "ERR Dynomite: {error}: raise it in dynomite.settings, or send less"
                        )
                    } else {
                        format!("ERR Protocol error: {error}")
                    };
                    self.fail_transaction(id);
                    self.answer(id, sequence, write::error_reply(&text));
                    self.has_arrived(id);
                    if !is_skipped {
                        self.stop_reading(id);
                        return;
                    }
                }
                Next::Unusable(why) => {
                    tracing::warn!(%why, "closing the connection of a peer");
                    return self.reject_peer(id);
                }
            }
        }
    }

    /// Reads no more from a session until it is woken.
    fn pause(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.paused = true;
        }
        self.outputs.push_back(Output::PauseRead(id));
    }

    fn take(&mut self, now: Now, id: SessionId, request: &Request, header: Option<&Header>) {
        if let Some(header) = header {
            self.note_speech(now, id, header);
            self.report_to_peer(id, request);
        }
        let Some(session) = self.sessions.get_mut(id) else {
            return;
        };
        let sequence = session.open_slot(header);
        self.payload.record(request.raw().len() as u64);
        let plan = match header.map(|header| header.kind) {
            None => self.plan_for_client(now, id, request),
            Some(Kind::Forward) => self.plan_for_forward(now, request),
            Some(_) => {
                let number = header.and_then(|header| self.number_of(id, header));
                let peer = self.sessions.get(id).and_then(Session::peer);
                let sent = peer.and_then(|peer| peer.sent).unwrap_or(now.since_start);
                // Clamp to now: the peer only estimates our clock.
                self.plan_for_peer(request, number, sent.min(now.since_start))
            }
        };
        if let Some(session) = self.sessions.get_mut(id) {
            session.shape_newest(request);
        }
        self.follow(now, id, sequence, plan);
    }

    /// Within a datacenter, the first message shows whether the sender numbers its writes. From
    /// another datacenter, it asks for the name of ours.
    fn note_speech(&mut self, now: Now, id: SessionId, header: &Header) {
        if header.tag == Tag::Where && is_ring(&self.settings.datacenter) {
            return self.tell_peer(id, Tag::Here(self.settings.datacenter.as_str().into()));
        }
        let order_state = self.own_order_state();
        let session = self.sessions.get_mut(id).filter(|_| header.same_dc);
        let Some(session) = session else { return };
        let Some(peer) = session.peer_mut() else {
            return;
        };
        if peer.speaks != PeerSpeaks::Unknown {
            return;
        }
        if header.tag == Tag::Offer {
            peer.speaks = PeerSpeaks::Numbers;
            session.tell(Tag::Order(order_state));
            session.tell(Tag::Offer);
            session.tell(Tag::Clock(millis(now.since_start)));
            self.list(Conn::Session(id));
        } else {
            peer.speaks = PeerSpeaks::Plain;
            self.plain_sessions += 1;
        }
    }

    /// The number of a message, if its sender has introduced itself.
    fn number_of(&self, id: SessionId, header: &Header) -> Option<numbers::WriteNumber> {
        let Tag::Number(number) = header.tag else {
            return None;
        };
        match self.sessions.get(id)?.peer()?.speaks {
            PeerSpeaks::Source(source) => Some(numbers::WriteNumber { source, number }),
            _ => None,
        }
    }

    fn take_word(&mut self, now: Now, id: SessionId, tag: Tag) {
        let speaks = self.sessions.get(id).and_then(Session::peer);
        match (tag, speaks.map(|peer| peer.speaks)) {
            (Tag::Ring(theirs), _) => self.check_ring(id, &theirs),
            (Tag::Introduction(who), Some(PeerSpeaks::Numbers | PeerSpeaks::Source(_))) => {
                self.take_introduction(id, &who);
            }
            (Tag::Given(number), Some(PeerSpeaks::Source(source))) => {
                self.numbers.passed(numbers::WriteNumber { source, number });
            }
            (Tag::Sent(sent), Some(PeerSpeaks::Source(_))) => self.take_time(now, id, sent),
            _ => {}
        }
    }

    /// Records when, by our clock, a coordinator sent the messages that follow. Replies with our
    /// clock, so that the coordinator can correct its estimate.
    fn take_time(&mut self, now: Now, id: SessionId, sent: u64) {
        if let Some(peer) = self.sessions.get_mut(id).and_then(Session::peer_mut) {
            peer.sent = Some(Duration::from_millis(sent));
        }
        self.tell_peer(id, Tag::Clock(millis(now.since_start)));
    }

    /// Closes the connection of a peer from another ring. Tokens do not identify a ring: all rings
    /// may use the same tokens, and an address can move from one ring to another.
    fn check_ring(&mut self, id: SessionId, theirs: &str) {
        let ours = self.settings.ring.as_deref();
        if let Some(ours) = ours.filter(|ours| *ours != theirs) {
            tracing::warn!(
                ours,
                theirs,
                "closing the connection of a peer: it belongs to another ring and uses a stale \
                 address"
            );
            self.reject_peer(id);
        }
    }

    /// Handles a coordinator's introduction. If it expects another node at this address, closes the
    /// connection: its writes belong elsewhere.
    fn take_introduction(&mut self, id: SessionId, who: &Introduction) {
        let settings = &self.settings;
        if who.token != settings.token || who.incarnation == settings.incarnation {
            tracing::warn!(wanted = %who.token, "closing the connection of a peer: it expects another node at this address");
            return self.reject_peer(id);
        }
        let (source, former) = self.numbers.introduced(&who.incarnation, id, who.given);
        if let Some(peer) = self.sessions.get_mut(id).and_then(Session::peer_mut) {
            peer.speaks = PeerSpeaks::Source(source);
        }
        if let Some(former) = former {
            self.abort(former);
        }
    }

    /// Sends a control message to a peer that has connected to this node.
    pub(crate) fn tell_peer(&mut self, id: SessionId, tag: Tag) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.tell(tag);
            self.list(Conn::Session(id));
        }
    }

    pub(crate) fn reject_peer(&mut self, id: SessionId) {
        self.counters.dnode_client_err += 1;
        self.abort(id);
    }

    /// Gives a session an answer.
    pub(crate) fn answer(&mut self, id: SessionId, sequence: u64, answer: bytes::Bytes) {
        let open = self.sessions.get_mut(id).filter(|session| !session.closed);
        let Some(session) = open else {
            return;
        };
        let sends = session.answer(sequence, answer);
        if session.is_gone {
            session.out.clear();
        }
        session.leave_if_answered();
        session.count_unread(&mut self.unread_bytes);
        let waits = session.paused || session.closing || session.parked.is_some();
        if waits || session.unread() > MAX_OUTPUT_BYTES {
            self.woken.push_back(id);
        }
        if sends {
            self.list(Conn::Session(id));
        }
    }
}

fn next_request(session: &mut Session, limits: &dynomite_protocol::limits::Limits) -> Next {
    let Role::Peer(peer) = &mut session.role else {
        let parsed = if session.lacks_login() {
            let parsed = session.parser.parse(&mut session.inbox, &BEFORE_LOGIN);
            within_login_limits(parsed, session.inbox.len())
        } else {
            session.parser.parse(&mut session.inbox, limits)
        };
        return match parsed {
            Ok(Some(request)) => Next::Request(request, None),
            Ok(None) => Next::Nothing,
            Err(error) => Next::Malformed(error),
        };
    };
    while peer.header.is_none() {
        match peer.headers.parse(&mut session.inbox) {
            Ok(None) => return Next::Nothing,
            Ok(Some(header)) if header.encrypted => {
                return Next::Unusable(
                    "it encrypts: give this node the peer's secure_server_option and pem_key_file"
                        .to_owned(),
                );
            }
            Ok(Some(header)) if header.kind == Kind::Numbers => return Next::Word(header.tag),
            Ok(Some(header)) => {
                // Skip gossip and unsolicited answers, with their payload.
                peer.header = matches!(header.kind, Kind::Request | Kind::Forward | Kind::Order)
                    .then_some(header);
            }
            Err(error) => return Next::Unusable(error.to_string()),
        }
    }
    if peer
        .header
        .as_ref()
        .is_some_and(|header| header.kind == Kind::Order)
    {
        return match peer.strings.parse(&mut session.inbox, MAX_REPLY) {
            Ok(Some(string)) => {
                peer.header = None;
                OrderMessage::read(&string)
                    .map_or_else(|why| Next::Unusable(why.to_owned()), Next::Order)
            }
            Ok(None) => Next::Nothing,
            Err(error) => Next::Unusable(error.to_string()),
        };
    }
    match session.parser.parse(&mut session.inbox, limits) {
        Ok(Some(request)) => Next::Request(request, peer.header.take()),
        Ok(None) => Next::Nothing,
        Err(error) => Next::Unusable(error.to_string()),
    }
}
