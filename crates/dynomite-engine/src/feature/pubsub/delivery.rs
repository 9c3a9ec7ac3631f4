//! Delivers published messages to subscribers, and disconnects subscribers that do not read fast
//! enough.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::write;

use super::events::{self, EventChannel};
use super::{Topics, envelope, push_head};
use crate::feature::context::Context;
use crate::interface::{Attempt, SessionId};
use crate::limits::{MAX_MONITOR_BYTES, MAX_PEER_MESSAGE_BYTES};
use crate::link::{Notice, Publication, Topic, TopicKind};
use crate::session::Client;
use crate::session::{Mode, Session};
use crate::store::SideEvent;

/// The racks whose nodes get a published message from this node. They always include the local
/// rack.
#[derive(Clone, Copy)]
pub(super) enum Racks<'a> {
    All,
    Only(&'a [&'a str]),
}

impl Topics {
    /// Sends a message to the subscribers at this node, and to the nodes that have subscribers.
    pub(super) fn spread(
        &mut self,
        cx: &mut Context<'_>,
        publication: &Publication,
        racks: Racks<'_>,
    ) {
        let topic = &publication.topic;
        let Some(audience) = self.audiences.get(topic) else {
            return;
        };
        let peers = audience.peers.keys().copied();
        let peers = peers.filter(|peer| match racks {
            Racks::All => true,
            Racks::Only(racks) => racks
                .iter()
                .any(|rack| cx.replication.order().is_of_rack(*peer, rack)),
        });
        for peer in peers.collect::<Vec<_>>() {
            let notice = if cx.sessions.get(peer).is_some_and(|it| is_behind(it, topic)) {
                self.take_listen(peer, topic, 0);
                Notice::Dropped(topic.clone())
            } else {
                Notice::Message(publication.clone())
            };
            cx.sessions.notify(peer, notice);
        }
        self.deliver_to_clients(cx, publication);
    }

    fn own_subscribers(&self, topic: &Topic) -> impl Iterator<Item = SessionId> {
        self.audiences
            .get(topic)
            .into_iter()
            .flat_map(|audience| audience.own.iter().copied())
    }

    pub(super) fn deliver_to_clients(&self, cx: &mut Context<'_>, publication: &Publication) {
        // Encode the message at most once per RESP version, and share that copy among the
        // subscribers.
        let mut frames = [None, None];
        for id in self.own_subscribers(&publication.topic) {
            let resp3 = cx.sessions.is_in(id, Mode::Resp3);
            let frame = frames[usize::from(resp3)].get_or_insert_with(|| frame(publication, resp3));
            cx.sessions.push_message(id, frame);
        }
    }

    /// Disconnects this node's subscribers of a channel or pattern, because a peer has dropped some
    /// of its messages. Closing the connection is the only way to tell a subscriber that it has
    /// missed messages.
    pub(super) fn drop_subscribers(&self, cx: &mut Context<'_>, topic: &Topic) {
        for id in self.own_subscribers(topic) {
            tracing::warn!(
                who = cx.sessions.client(id).map(Client::address),
                "closing a subscriber's connection: a peer publishes faster than this node reads"
            );
            cx.sessions.abort(id);
        }
    }

    /// Handles an event on the connection over which the engine subscribes to its own store, and
    /// forwards the store's messages to subscribers. Returns whether that connection is still
    /// wanted.
    pub(crate) fn handle_listener(
        &mut self,
        cx: &mut Context<'_>,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        let Some(heard) = self.listener.handle(attempt, event) else {
            return false;
        };
        // Avoid duplicates, because the stores of all replicas of a token emit the same messages.
        // Normally only the leader forwards them. In a ring with a home, a datacenter may have no
        // leader, so each replica delivers to its own rack instead (except keyspace events). That
        // works the same before and after another datacenter becomes the home.
        let order = cx.replication.order();
        let (leads, has_home) = (order.store_leads(), order.has_home());
        let served = cx
            .replication
            .served_racks(cx.ring, cx.links, cx.settings.token);
        let owned = cx.ring.range_of(cx.settings.placement, cx.settings.token);
        for publication in &heard {
            let Publication {
                topic,
                channel,
                payload,
            } = publication;
            let event = EventChannel::parse(channel);
            let is_hidden = event.is_some_and(|event| {
                // Hide the events for keys outside this node's hash range. No client has caused
                // them: they come from a rescale, which copies keys in and deletes keys that have
                // moved away.
                let is_foreign = || {
                    let place = owned.as_ref().zip(event.key(payload));
                    place.is_some_and(|(owned, key)| !owned.contains(key))
                };
                event
                    .database()
                    .is_none_or(|it| it.is_zero() && is_foreign())
            });
            if is_hidden {
                continue;
            }
            let is_marker = channel.starts_with(b"dynomite:") && payload == "x";
            let racks = match (has_home, event.is_some()) {
                (false, _) | (true, true) if leads => Racks::All,
                (true, true) => continue,
                _ if served.is_empty() => continue,
                _ => Racks::Only(&served),
            };
            let renumbered = event.and_then(EventChannel::renumbered);
            if channel == envelope::CHANNEL {
                if topic.kind == TopicKind::Channel
                    && let Some((topic, payload)) = envelope::open(&cx.settings.datacenter, payload)
                {
                    self.publish(cx, topic, &payload, racks);
                }
            } else if let Some(channel) = &renumbered {
                // The store numbers this database differently from clients. So publish the event
                // under the clients' number, and only if it matched one of the engine's own
                // patterns. A match of a client's subscription is ignored, because it matched the
                // store's number.
                if events::RENUMBERED.contains(&&topic.name[..]) {
                    self.publish(cx, Topic::new(TopicKind::Channel, channel), payload, racks);
                }
            } else if !is_marker {
                self.spread(cx, publication, racks);
            }
            if event.is_some() && events::OF_CLIENTS.contains(&&topic.name[..]) {
                let channel = renumbered.as_ref().unwrap_or(channel);
                envelope::send(cx, &Topic::new(TopicKind::Channel, channel), payload);
            }
        }
        self.flush_listener(cx);
        true
    }
}

fn is_behind(peer: &Session, topic: &Topic) -> bool {
    peer.unread() > MAX_PEER_MESSAGE_BYTES
        || topic.kind == TopicKind::Monitor && peer.unread_notices() > MAX_MONITOR_BYTES
}

/// Encodes a published message in the RESP form that a subscriber gets.
fn frame(message: &Publication, resp3: bool) -> Bytes {
    if message.topic.kind == TopicKind::Monitor {
        return [b"+", &message.payload[..], b"\r\n"].concat().into();
    }
    let is_pattern = message.topic.kind == TopicKind::Pattern;
    let mut out = BytesMut::with_capacity(message.payload.len() + message.channel.len() + 64);
    push_head(&mut out, 3 + usize::from(is_pattern), resp3);
    write::bulk(&mut out, &message.topic.kind.word("message"));
    if is_pattern {
        write::bulk(&mut out, &message.topic.name);
    }
    write::bulk(&mut out, &message.channel);
    write::bulk(&mut out, &message.payload);
    out.freeze()
}
