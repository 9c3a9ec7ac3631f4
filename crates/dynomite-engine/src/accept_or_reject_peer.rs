//! Whether the other end is the expected peer, and its control messages: greeting, ring, clock.

use std::time::Duration;

use dynomite_protocol::dnode::{Header, Introduction, Tag, is_ring};
use dynomite_protocol::resp::Request;

use crate::engine::Engine;
use crate::link::Link;
use crate::now::{Now, millis};
use crate::output::{Conn, SessionId};
use crate::session::{PeerSpeaks, Session};
use crate::write_numbers::WriteNumber;

impl Engine {
    /// Within a datacenter, the first message shows whether the sender numbers its writes. From
    /// another datacenter, it asks for the name of ours.
    pub(crate) fn take_greeting(&mut self, now: Now, id: SessionId, header: &Header) {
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
    pub(crate) fn number_of(&self, id: SessionId, header: &Header) -> Option<WriteNumber> {
        let Tag::Number(number) = header.tag else {
            return None;
        };
        match self.sessions.get(id)?.peer()?.speaks {
            PeerSpeaks::Source(source) => Some(WriteNumber { source, number }),
            _ => None,
        }
    }

    pub(crate) fn take_control(&mut self, now: Now, id: SessionId, tag: Tag) {
        let speaks = self.sessions.get(id).and_then(Session::peer);
        match (tag, speaks.map(|peer| peer.speaks)) {
            (Tag::Ring(theirs), _) => self.check_ring(id, &theirs),
            (Tag::Introduction(who), Some(PeerSpeaks::Numbers | PeerSpeaks::Source(_))) => {
                self.take_introduction(id, &who);
            }
            (Tag::Given(number), Some(PeerSpeaks::Source(source))) => {
                self.numbers.passed(WriteNumber { source, number });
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

    /// Reports clients and missing writes when a peer of the datacenter probes this node.
    pub(crate) fn report_to_peer(&mut self, id: SessionId, request: &Request) {
        let count = self.outside_clients() as u64;
        let Some(session) = self.sessions.get_mut(id) else {
            return;
        };
        let speaks = session.peer().map(|peer| peer.speaks);
        let is_ours = matches!(speaks, Some(PeerSpeaks::Numbers | PeerSpeaks::Source(_)));
        if is_ours && request.arg_is(0, "ping") {
            session.tell(Tag::Clients(count));
            session.tell(Tag::Missing(self.lacks.0));
            self.list(Conn::Session(id));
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
}

impl Link {
    /// An error if the other end is not the peer that the seed names.
    pub(crate) fn mistaken(&self, header: Option<&Header>) -> Option<String> {
        let seed = self.peer.as_ref().filter(|_| self.highest_sent.is_none())?;
        match header.map(|header| &header.tag) {
            Some(Tag::Here(found)) if **found != seed.datacenter => Some(format!(
                "a node of datacenter {found} answers there, not of {}",
                seed.datacenter
            )),
            // A peer's messages begin with spaces.
            None if matches!(self.inbox.first(), Some(b'-' | b'+')) => Some(
                "a port for clients answers there; peers are at another one, 8101 by default"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}
