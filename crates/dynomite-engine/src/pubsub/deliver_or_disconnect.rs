//! Delivers a message, or disconnects a subscriber that does not read fast enough.

use bytes::Bytes;

use super::{Publication, Topic};
use crate::engine::Engine;
use crate::limits::MAX_PEER_MESSAGE_BYTES;
use crate::output::{Conn, SessionId};
use crate::peer_notice::Notice;
use crate::session::Session;

impl Engine {
    /// Sends a message to the subscribers at this node, and to the nodes that have subscribers.
    pub(super) fn spread(&mut self, publication: &Publication, own_rack_only: bool) {
        let topic = &publication.topic;
        let Some(audience) = self.topics.audiences.get(topic) else {
            return;
        };
        let peers = audience.peers.keys().copied();
        let peers = peers.filter(|peer| !own_rack_only || self.is_of_own_rack(*peer));
        for peer in peers.collect::<Vec<_>>() {
            let unread = self.sessions.get(peer).map_or(0, Session::unread);
            let notice = if unread > MAX_PEER_MESSAGE_BYTES {
                self.take_listen(peer, topic, 0);
                Notice::Dropped(topic.clone())
            } else {
                Notice::Message(publication.clone())
            };
            self.notify_back(Some(peer), notice);
        }
        self.deliver_to_clients(publication);
    }

    fn own_subscribers(&self, topic: &Topic) -> Vec<SessionId> {
        let audience = self.topics.audiences.get(topic);
        audience.map_or_else(Vec::new, |audience| audience.own.iter().copied().collect())
    }

    pub(crate) fn deliver_to_clients(&mut self, publication: &Publication) {
        // All subscribers with the same protocol share one copy.
        let mut frames = [None, None];
        for id in self.own_subscribers(&publication.topic) {
            let Some(session) = self
                .sessions
                .get_mut(id)
                .filter(|it| !it.closing && !it.is_gone)
            else {
                continue;
            };
            if let Some(limit) = self.enforced.exceeded_by(session) {
                self.give_up_reader(id, limit);
                continue;
            }
            let resp3 = session.client().is_some_and(|client| client.resp3);
            let frame = frames[usize::from(resp3)].get_or_insert_with(|| publication.frame(resp3));
            session.push_message(frame);
            session.count_unread(&mut self.unread_bytes);
            self.list(Conn::Session(id));
        }
    }

    /// A peer has dropped messages. A closed connection is how a subscriber learns of a gap.
    pub(crate) fn drop_subscribers(&mut self, topic: &Topic) {
        for id in self.own_subscribers(topic) {
            tracing::warn!(
                topic = %String::from_utf8_lossy(&topic.name),
                "closing a subscriber's connection: a peer publishes faster than this node reads"
            );
            self.abort(id);
        }
    }
}

impl Session {
    /// Sends a subscriber a message, behind the answers to its requests. It does not wait for a
    /// parked request, which may block for ever.
    fn push_message(&mut self, message: &Bytes) {
        self.push_behind(self.counted_requests() as u64, message);
    }
}
