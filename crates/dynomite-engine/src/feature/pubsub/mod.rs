//! Implements Redis pub/sub across the nodes of a ring.
//!
//! A *topic* is a channel or a pattern. Every engine of a datacenter knows which topics have
//! subscribers, and at which nodes. So a message goes straight from the publisher's node to those
//! nodes, and needs no leader.
//!
//! ```text
//!   subscriber's node ── listen, sync ──▶ every node ── SUBSCRIBE ──▶ its store
//!                     ◀─ synced ────────             (then the client gets its confirmation)
//!                     ◀─ message ─────── a client's PUBLISH, or the store's: a script, a keyspace event
//! ```
//!
//! | files | contents |
//! |---|---|
//! | `mod` | the subscribers of a topic, as the engines announce them |
//! | `commands` | the commands of clients |
//! | `delivery` | delivering a message, and disconnecting slow subscribers |
//! | `envelope` | messages for other datacenters |
//! | `events` | database numbers in keyspace events |
//! | `listener` | messages from the local store |
//! | `monitor` | `MONITOR`, a subscription to the commands of all clients |

mod commands;
mod delivery;
mod envelope;
mod events;
mod listener;
mod monitor;

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::write;

use self::commands::Subscribing;
use self::listener::Listener;
use super::context::{Context, Correspondent};
use crate::interface::{LinkId, Now, SessionId};
use crate::link::{Asker, Links, Notice, Topic, TopicKind};

pub(crate) use self::commands::answer_subscriber;

#[derive(Debug, Default)]
struct Audience {
    own: BTreeSet<SessionId>,
    /// The connections from the peers that have subscribers, each with that peer's number of
    /// subscribers.
    peers: BTreeMap<SessionId, u64>,
    /// Whether the engine subscribes to this channel or pattern at the store for its own purposes,
    /// even without clients.
    has_engine: bool,
}

impl Audience {
    fn has_clients(&self) -> bool {
        !self.own.is_empty() || !self.peers.is_empty()
    }
}

#[derive(Debug, Default)]
struct Subscriber {
    topics: BTreeSet<Topic>,
    /// How many of the client's subscriptions are shard channels, from `SSUBSCRIBE`.
    shards: usize,
}

#[derive(Debug)]
pub(crate) struct Topics {
    audiences: BTreeMap<Topic, Audience>,
    /// The clients of this node that have subscriptions.
    subscribers: BTreeMap<SessionId, Subscriber>,
    /// The memory used by the subscriptions of this node's clients; see
    /// [`MAX_TOPIC_BYTES`](crate::limits::MAX_TOPIC_BYTES).
    bytes: usize,
    /// The subscribe commands that wait until all nodes know their subscriptions. The key is the
    /// number of the `Sync` message that asks the nodes to confirm this.
    subscribing: BTreeMap<u64, Subscribing>,
    last_sync: u64,
    listener: Listener,
    /// Whether any client of any node runs `MONITOR` (see [`Topic::MONITOR`]). This is cached,
    /// because it is checked for every request.
    is_monitored: bool,
    /// How many subscribed channels and patterns may match keyspace events of databases 1 and 2.
    /// While there are any, the engine subscribes to [`events::RENUMBERED`].
    renumbered_needs: usize,
}

impl Topics {
    pub(crate) fn new(store: Endpoint) -> Self {
        Self {
            audiences: BTreeMap::new(),
            subscribers: BTreeMap::new(),
            bytes: 0,
            subscribing: BTreeMap::new(),
            last_sync: 0,
            listener: Listener::new(store),
            is_monitored: false,
            renumbered_needs: 0,
        }
    }

    /// Applies `change` to the subscribers of a channel or pattern. The engine is subscribed to it
    /// at the store exactly while it has subscribers.
    fn change(&mut self, topic: &Topic, change: impl FnOnce(&mut Audience)) {
        let known = self.audiences.remove_entry(topic);
        let was_known = known.is_some();
        let new = || (Topic::new(topic.kind, &topic.name), Audience::default());
        let (topic, mut audience) = known.unwrap_or_else(new);
        change(&mut audience);
        let has_members = audience.has_clients() || audience.has_engine;
        match (was_known, has_members) {
            (false, true) => self.listener.send("subscribe", &topic),
            (true, false) => self.listener.send("unsubscribe", &topic),
            _ => {}
        }
        if topic.kind == TopicKind::Monitor {
            self.is_monitored = has_members;
        }
        if was_known != has_members && events::needs_renumbered(&topic) {
            self.count_renumbered(has_members);
        }
        if has_members {
            self.audiences.insert(topic, audience);
        }
    }

    fn count_renumbered(&mut self, is_added: bool) {
        let before = self.renumbered_needs;
        let count = if is_added { before + 1 } else { before - 1 };
        self.renumbered_needs = count;
        for pattern in events::RENUMBERED {
            let topic = Topic::new(TopicKind::Pattern, pattern);
            self.change(&topic, |it| it.has_engine = count > 0);
        }
    }

    fn of_kind(&self, kind: TopicKind) -> impl Iterator<Item = (&Topic, &Audience)> {
        let from = self.audiences.range(Topic::new(kind, b"")..);
        from.take_while(move |(topic, _)| topic.kind == kind)
    }

    pub(crate) fn count(&self, kind: TopicKind) -> usize {
        self.of_kind(kind)
            .filter(|(_, it)| it.has_clients())
            .count()
    }

    fn connect_if_needed(&mut self) {
        let needs_store = |topic: &Topic| topic.kind != TopicKind::Monitor;
        if !self.listener.store.is_open() && self.audiences.keys().any(needs_store) {
            self.listener.open(self.audiences.keys());
        }
    }

    pub(super) fn subscriptions_of(&self, id: SessionId) -> impl Iterator<Item = &Topic> {
        self.subscribers
            .get(&id)
            .into_iter()
            .flat_map(|it| &it.topics)
    }

    /// Tells peers how many clients of this node subscribe to a channel or pattern.
    fn announce(&self, now: Now, links: &mut Links, peers: &[LinkId], topic: &Topic) {
        let count = self
            .audiences
            .get(topic)
            .map_or(0, |audience| audience.own.len() as u64);
        for peer in peers {
            links.notify(now, *peer, Notice::Listen(topic.clone(), count));
        }
    }

    /// Tells a newly connected peer all channels and patterns that this node's clients subscribe
    /// to.
    pub(super) fn announce_all(&self, now: Now, links: &mut Links, peer: LinkId) {
        for (topic, _) in self.audiences.iter().filter(|(_, it)| !it.own.is_empty()) {
            self.announce(now, links, &[peer], topic);
        }
    }

    fn take_listen(&mut self, peer: SessionId, topic: &Topic, count: u64) {
        self.change(topic, |audience| {
            audience.peers.remove(&peer);
            audience.peers.extend((count > 0).then_some((peer, count)));
        });
    }

    pub(crate) fn forget_peer(&mut self, peer: SessionId) {
        let audiences = self.audiences.iter();
        let its = audiences.filter(|(_, audience)| audience.peers.contains_key(&peer));
        for topic in its.map(|(topic, _)| topic.clone()).collect::<Vec<_>>() {
            self.take_listen(peer, &topic, 0);
        }
    }

    fn flush_listener(&mut self, cx: &mut Context<'_>) {
        cx.links.flush(&mut self.listener.store);
        while let Some((asker, number)) = self.listener.pop_synced() {
            self.notify_back(cx, asker, Notice::Synced(number));
        }
    }

    pub(crate) fn has_clients(&self) -> bool {
        !self.subscribers.is_empty()
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        if cx.replication.order().has_home() {
            // Subscribe to all keyspace events, to forward them to other datacenters. The stores
            // there cannot produce the right events themselves, because an expiry reaches them as a
            // `DEL`.
            let events = events::OF_CLIENTS.map(|it| (TopicKind::Pattern, it));
            for (kind, name) in events
                .into_iter()
                .chain([(TopicKind::Channel, envelope::CHANNEL)])
            {
                self.change(&Topic::new(kind, name), |it| it.has_engine = true);
            }
        }
        self.listener.tick();
        self.connect_if_needed();
        self.flush_listener(cx);
        self.expire_subscribing(cx);
    }
}

impl Correspondent for Topics {
    fn take_notice(&mut self, cx: &mut Context<'_>, asker: Asker, notice: Notice) {
        match (notice, asker) {
            (Notice::Listen(topic, count), Some(peer)) => self.take_listen(peer, &topic, count),
            (Notice::Sync(number), _) => {
                self.connect_if_needed();
                self.listener.sync(asker, number);
            }
            _ => {}
        }
        self.flush_listener(cx);
    }

    fn take_notice_back(&mut self, cx: &mut Context<'_>, node: LinkId, notice: Notice) {
        match notice {
            Notice::Synced(number) => self.take_synced(cx, node, number),
            Notice::Message(publication) => self.deliver_to_clients(cx, &publication),
            Notice::Dropped(topic) => self.drop_subscribers(cx, &topic),
            _ => {}
        }
    }
}

/// Writes the header of a message that is not an answer to a request: an array, or a push in RESP3.
fn push_head(out: &mut BytesMut, length: usize, resp3: bool) {
    write::aggregate(out, if resp3 { b'>' } else { b'*' }, length);
}
