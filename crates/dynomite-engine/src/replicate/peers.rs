//! Handles the other engines that have connected to this node to send it requests. Checks that each
//! is the expected peer, and processes its control messages.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::{Header, Introduction, Tag, is_ring};
use dynomite_protocol::resp::Request;

use super::Replication;
use super::context::Context;
use crate::command::{Access, Command};
use crate::error_text;
use crate::interface::{SessionId, millis};
use crate::job::{JobOrAnswer, Numbering};
use crate::link::{Notice, OrderMessage, WriteNumber};
use crate::session::{Peer, PeerSpeaks};

impl Replication {
    /// Records what the header of a peer's request reveals about the peer. If the request is a
    /// probe, also reports this node's number of clients and of missed writes.
    pub(crate) fn take_header(
        &self,
        cx: &mut Context<'_>,
        id: SessionId,
        header: &Header,
        request: &Request,
    ) {
        self.take_greeting(cx, id, header);
        let speaks = cx.sessions.peer(id).map(Peer::speaks);
        let is_ours = matches!(speaks, Some(PeerSpeaks::Numbers | PeerSpeaks::Source(_)));
        if is_ours && request.arg_is(0, "ping") {
            cx.sessions
                .tell(id, Tag::Clients(cx.sessions.outside_clients() as u64));
            cx.sessions
                .tell(id, Tag::Missing(self.classical.reported_missing()));
        }
    }

    /// Handles a peer's first message. Within a datacenter, that message shows whether the sender
    /// numbers its writes. A peer in another datacenter uses it to ask for this datacenter's name.
    fn take_greeting(&self, cx: &mut Context<'_>, id: SessionId, header: &Header) {
        if header.tag == Tag::Where && is_ring(&cx.settings.datacenter) {
            return cx
                .sessions
                .tell(id, Tag::Here(cx.settings.datacenter.as_str().into()));
        }
        let is_new = |peer: &&mut Peer| header.same_dc && peer.speaks() == PeerSpeaks::Unknown;
        let Some(peer) = cx.sessions.peer_mut(id).filter(is_new) else {
            return;
        };
        if header.tag == Tag::Offer {
            peer.note_speaks(PeerSpeaks::Numbers);
            cx.sessions
                .tell(id, Tag::Order(self.ordered.replica().state()));
            cx.sessions.tell(id, Tag::Offer);
            cx.sessions.tell(id, Tag::Clock(millis(cx.now.since_start)));
        } else {
            peer.note_speaks(PeerSpeaks::Plain);
        }
    }

    pub(crate) fn take_control(&mut self, cx: &mut Context<'_>, id: SessionId, tag: Tag) {
        let speaks = cx.sessions.peer(id).map(Peer::speaks);
        match (tag, speaks) {
            (Tag::Ring(theirs), _) => check_ring(cx, id, &theirs),
            (Tag::Introduction(who), Some(PeerSpeaks::Numbers | PeerSpeaks::Source(_))) => {
                self.take_introduction(cx, id, &who);
            }
            (Tag::Given(number), Some(PeerSpeaks::Source(source))) => {
                self.classical.note_given(WriteNumber { source, number });
            }
            (Tag::Sent(sent), Some(PeerSpeaks::Source(_))) => take_time(cx, id, sent),
            (Tag::Hints(hints), _) => {
                if let Some(peer) = cx.sessions.peer_mut(id) {
                    peer.note_hints(hints);
                }
            }
            _ => {}
        }
    }

    /// Handles the message in which a peer introduces itself. Closes the connection if the peer
    /// expects another node at this address, because its writes belong to that node.
    fn take_introduction(&mut self, cx: &mut Context<'_>, id: SessionId, who: &Introduction) {
        let settings = cx.settings;
        if who.token != settings.token || who.incarnation == settings.incarnation {
            tracing::warn!(wanted = %who.token, "closing the connection of a peer: it expects another node at this address");
            return cx.sessions.reject_peer(id, cx.counters);
        }
        let (source, former) = self.classical.take_introduction(id, who);
        if let Some(peer) = cx.sessions.peer_mut(id) {
            peer.note_speaks(PeerSpeaks::Source(source));
        }
        if let Some(former) = former {
            cx.sessions.abort(former);
        }
    }

    pub(crate) fn take_order_message(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        message: OrderMessage,
    ) {
        match message {
            OrderMessage::Hello(hello) => {
                cx.links.dial_back(cx.now, &hello);
                self.ordered.take_hello(cx, id, hello);
                self.review_order(cx);
                cx.sessions
                    .tell(id, Tag::Order(self.ordered.replica().state()));
                cx.sessions.notify(id, Notice::abilities(cx.settings));
            }
            OrderMessage::Submit(operations) => self.ordered.take_operations(cx, id, operations),
            OrderMessage::Replica(message) => self.ordered.receive(cx.now, id, message),
            OrderMessage::AskHolding(epoch) => {
                self.ordered.touch(cx.now);
                self.ordered.holders().take_question(cx.now, id, epoch);
            }
            OrderMessage::Reply(..)
            | OrderMessage::Holding(..)
            | OrderMessage::Progress(_)
            | OrderMessage::Working
            | OrderMessage::Notice(..) => {}
        }
    }

    /// Returns the sequence number of a peer's write, if it has one. If the write arrives too late,
    /// returns the error to send to the peer. `command` is `None` for a request that is refused
    /// anyway.
    pub(crate) fn check_arrival(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        header: &Header,
        command: Option<&Command>,
        request: &Request,
    ) -> Result<Option<WriteNumber>, Bytes> {
        let peer = cx
            .sessions
            .peer(id)
            .map(|peer| (peer.speaks(), peer.sent(cx.now)));
        let (&Tag::Number(number), Some((PeerSpeaks::Source(source), sent))) = (&header.tag, peer)
        else {
            return Ok(None);
        };
        let number = WriteNumber { source, number };
        if self.classical.is_late(cx, number, sent, command, request) {
            cx.counters.late_writes += 1;
            return Err(error_text::reply(error_text::PAST));
        }
        Ok(Some(number))
    }

    /// Attaches the sequence number of a peer's write to the job that executes it. If the write was
    /// answered without a job, for example with an error, it counts as missed.
    pub(crate) fn with_number(
        &mut self,
        planned: JobOrAnswer,
        number: Option<WriteNumber>,
    ) -> JobOrAnswer {
        let Some(number) = number else { return planned };
        let mut job = planned.inspect_err(|_| self.classical.note_given(number))?;
        // Treat every numbered request as a write, even if this release classifies the command as a
        // read, because the sender numbers only writes.
        job.access = Access::Write;
        for part in &mut job.parts {
            part.question.access = Access::Write;
            part.numbering = Numbering::Given(number);
        }
        Ok(job)
    }

    /// Cleans up after a peer's connection has closed.
    pub(crate) fn end_session(&mut self, cx: &Context<'_>, id: SessionId) {
        self.ordered.end_session(cx, id);
        if let Some(PeerSpeaks::Source(source)) = cx.sessions.peer(id).map(Peer::speaks) {
            self.classical.note_session_ended(cx.now, source, id);
        }
    }
}

/// Records when, by our clock, a peer sent the messages that follow. Replies with our current time,
/// so that the peer can correct its estimate of our clock.
fn take_time(cx: &mut Context<'_>, id: SessionId, sent: u64) {
    if let Some(peer) = cx.sessions.peer_mut(id) {
        peer.note_sent(Duration::from_millis(sent));
    }
    cx.sessions.tell(id, Tag::Clock(millis(cx.now.since_start)));
}

/// Closes the connection of a peer from another ring. Tokens do not identify a ring: all rings
/// may use the same tokens, and an address can move from one ring to another.
fn check_ring(cx: &mut Context<'_>, id: SessionId, theirs: &str) {
    let ours = cx.settings.ring.as_deref();
    if let Some(ours) = ours.filter(|ours| *ours != theirs) {
        tracing::warn!(
            ours,
            theirs,
            "closing the connection of a peer: it belongs to another ring and uses a stale \
                 address"
        );
        cx.sessions.reject_peer(id, cx.counters);
    }
}
