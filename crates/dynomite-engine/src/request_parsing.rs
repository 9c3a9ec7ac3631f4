//! Parses the bytes of a session into requests, and gives the session its answers.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::{Header, Kind, MAGIC as PEER_MAGIC, Tag};
use dynomite_protocol::resp::{ProtocolError, Request, write};

use crate::engine::Engine;
use crate::error_text;
use crate::inbox;
use crate::limits::{BEFORE_LOGIN, MAX_ORDER_MESSAGE};
use crate::now::Now;
use crate::order::OrderMessage;
use crate::output::{Conn, Output, SessionId};
use crate::peer_notice::Notice;
use crate::session::{Role, Session};
use crate::users::within_login_limits;

enum Next {
    Nothing,
    Request(Request, Option<Header>),
    Control(Tag),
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
                        session.inbox = BytesMut::new();
                    } else if session.is_client() && !self.may_arrive(id) {
                        self.pause(id);
                    }
                    return;
                }
                Next::Request(request, header) => {
                    self.has_arrived(id);
                    self.take(now, id, &request, header.as_ref());
                }
                Next::Control(tag) => self.take_control(now, id, tag),
                Next::Order(Some(OrderMessage::Notice(number, strings))) => {
                    if let Some(notice) = Notice::read(number, &strings) {
                        self.take_notice(now, Some(id), notice);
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

    fn pause(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.paused = true;
        }
        self.outputs.push_back(Output::PauseRead(id));
    }

    fn take(&mut self, now: Now, id: SessionId, request: &Request, header: Option<&Header>) {
        if let Some(header) = header {
            self.take_greeting(now, id, header);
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

    pub(crate) fn answer(&mut self, id: SessionId, sequence: u64, answer: Bytes) {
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
        if waits || self.enforced.exceeded_by(session).is_some() {
            self.woken.push_back(id);
        }
        if sends {
            self.list(Conn::Session(id));
        }
    }

    pub fn handle_session_bytes(&mut self, now: Now, id: SessionId, bytes: BytesMut) {
        let Some(session) = self.sessions.get_mut(id) else {
            return;
        };
        if session.closing {
            return;
        }
        if session.is_store() {
            return self.feed_bytes(now, id, &bytes);
        }
        session.note_arrival(now.since_start, bytes.len());
        self.partial_bytes += bytes.len();
        inbox::append(&mut session.inbox, bytes);
        self.note_peer_bytes(id);
        self.woken.push_back(id);
        self.settle(now);
        self.limit_incomplete_requests(id);
    }

    /// The last answer for a connection that speaks HTTP or the peer protocol at the port for clients.
    pub(crate) fn refuse_other_protocol(&self, id: SessionId, request: &Request) -> Option<Bytes> {
        // A web page can make a browser send commands in a body, so the connection closes before that.
        if request.arg_is(0, "post") || request.arg_is(0, "host:") {
            return Some(write::error_reply("ERR HTTP is not spoken here"));
        }
        // Treated as a client's, a peer's write would go to other datacenters and return to this one.
        if request.arg(0) == PEER_MAGIC {
            let from = self.sessions.get(id).map(Session::name);
            tracing::warn!(
                from,
                "a peer connects to the port for clients: its seeds are wrong"
            );
            return Some(error_text::reply(error_text::CLIENTS_ONLY));
        }
        None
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
            Ok(Some(header)) if header.kind == Kind::Numbers => return Next::Control(header.tag),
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
        return match peer.strings.parse(&mut session.inbox, MAX_ORDER_MESSAGE) {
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
