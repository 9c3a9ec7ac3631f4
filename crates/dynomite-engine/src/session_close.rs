//! How sessions end: end of input, disconnect, and the drain of a stopping node.

use bytes::BytesMut;

use crate::engine::Engine;
use crate::now::Now;
use crate::output::{Output, SessionId};
use crate::session::{PeerSpeaks, Session};

impl Engine {
    /// A client or peer sends nothing more, but may still read: it gets its answers.
    pub fn handle_session_eof(&mut self, now: Now, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(id) {
            if session.is_client() {
                self.counters.client_eof += 1;
            } else if !session.is_store() {
                self.counters.dnode_client_eof += 1;
            }
            session.has_ended = true;
            if session.parked.is_none() {
                self.end_source(now, id);
                self.stop_reading(id);
            }
            self.woken.push_back(id);
        }
        self.settle(now);
    }

    /// Records that a coordinator sends nothing more over this connection.
    fn end_source(&mut self, now: Now, id: SessionId) {
        self.end_order_session(now, id);
        self.forget_notices(id);
        let peer = self.sessions.get(id).and_then(Session::peer);
        if let Some(PeerSpeaks::Source(source)) = peer.map(|peer| peer.speaks) {
            self.numbers.session_ended(now.since_start, source, id);
        }
    }

    /// A client or peer disconnected. Its requests continue, and their answers are dropped.
    pub fn handle_session_closed(&mut self, now: Now, id: SessionId) {
        if !self.keep_for_parked(id) {
            self.remove_session(now, id);
        }
        self.settle(now);
    }

    fn remove_session(&mut self, now: Now, id: SessionId) {
        self.end_source(now, id);
        self.stop_reading(id);
        self.abandon_parked(now, id);
        self.end_transaction(now, id);
        self.end_subscriptions(now, id);
        self.end_tracking(id);
        if let Some(mut session) = self.sessions.remove(id) {
            session.forget_answers();
            session.count_unread(&mut self.unread_bytes);
            if let Some(client) = session.client() {
                self.clients -= 1;
                self.trusted_clients -= usize::from(client.login.is_trusted);
            }
            let speaks = session.peer().map(|peer| peer.speaks);
            self.plain_sessions -= usize::from(speaks == Some(PeerSpeaks::Plain));
            self.start_abandoned(now, id, std::mem::take(&mut session.lane));
            if !session.closed && !session.closing && !session.is_store() {
                if session.is_client() {
                    self.counters.client_err += 1;
                } else {
                    self.counters.dnode_client_err += 1;
                }
            }
        }
    }

    /// Takes no more requests; every session closes when its answers have left.
    pub fn handle_drain(&mut self, now: Now) {
        self.draining = true;
        self.touch_order(now);
        let ids = self
            .sessions
            .keys()
            .filter(|id| !self.is_needed_to_hand_over(*id));
        let ids: Vec<SessionId> = ids.collect();
        for id in ids {
            self.close_after_answers(id);
        }
        self.settle(now);
    }

    /// Takes no more requests from one session; it closes when its answers have left.
    pub fn finish_session(&mut self, now: Now, id: SessionId) {
        self.close_after_answers(id);
        self.settle(now);
    }

    pub fn is_drained(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Stops reading from a session and drops its incomplete request.
    pub(crate) fn stop_reading(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(id) {
            self.partial_bytes -= session.inbox.len();
            session.inbox = BytesMut::new();
            session.closing = true;
        }
        self.has_arrived(id);
    }

    /// Takes no more requests from a session, and closes it when its answers have left.
    pub(crate) fn close_after_answers(&mut self, id: SessionId) {
        self.stop_reading(id);
        self.woken.push_back(id);
    }

    /// Closes a session at once and drops its unsent answers.
    pub(crate) fn abort(&mut self, id: SessionId) {
        self.stop_reading(id);
        if let Some(session) = self.sessions.get_mut(id) {
            let holds = session.unread() > 0;
            session.forget_answers();
            session.count_unread(&mut self.unread_bytes);
            // A session that closes after its last answer may wait forever, so abort it too.
            if !std::mem::replace(&mut session.closed, true) || holds {
                self.outputs.push_back(Output::Abort(id));
            }
        }
    }

    /// Processes every woken session: takes more requests, pauses or resumes reading, or closes it.
    pub(crate) fn settle(&mut self, now: Now) {
        while let Some(id) = self.woken.pop_front() {
            self.start_waiting(now, id);
            self.take_requests(now, id);
            let Some(session) = self.sessions.get_mut(id) else {
                continue;
            };
            if let Some(limit) = self.enforced.exceeded_by(session) {
                self.give_up_reader(id, limit);
            } else if session.closing && session.is_gone {
                self.remove_session(now, id);
            } else if session.closing && session.in_flight() == 0 && !session.closed {
                session.closed = true;
                self.outputs.push_back(Output::Close(id));
            }
        }
        self.make_room();
    }
}
