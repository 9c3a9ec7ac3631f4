//! Publish and subscribe within a datacenter.
//!
//! Every engine knows the topics that have subscribers, and at which nodes. So a message goes straight
//! from the publisher's node to those nodes, and needs no leader.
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
//! | `subscribe_and_publish` | the commands of clients |
//! | `deliver_or_disconnect` | the way of a message, and subscribers that do not read |
//! | `keyspace_and_script_messages`, `glob` | messages from the own store; patterns |

mod deliver_or_disconnect;
pub(crate) mod glob;
mod keyspace_and_script_messages;
mod subscribe_and_publish;

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::write;

use self::keyspace_and_script_messages::Listener;
use self::subscribe_and_publish::Subscribing;
use crate::engine::Engine;
use crate::link::Link;
use crate::now::Now;
use crate::output::{LinkId, SessionId};
use crate::peer_notice::{Asker, Notice};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicKind {
    Channel,
    Pattern,
    /// A channel of `SSUBSCRIBE`. It differs from others only in its name space.
    Shard,
}

impl TopicKind {
    pub(crate) const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];

    /// A word of the protocol for this kind, such as `pmessage` for `message`.
    pub(crate) fn word(self, plain: &str) -> Bytes {
        let prefix = match self {
            Self::Channel => "",
            Self::Pattern => "p",
            Self::Shard => "s",
        };
        format!("{prefix}{plain}").into()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Topic {
    pub(crate) kind: TopicKind,
    pub(crate) name: Bytes,
}

impl Topic {
    /// Copies the name: a slice would keep the whole receive buffer alive.
    fn new(kind: TopicKind, name: &[u8]) -> Self {
        let name = Bytes::copy_from_slice(name);
        Self { kind, name }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Publication {
    pub(crate) topic: Topic,
    pub(crate) channel: Bytes,
    pub(crate) payload: Bytes,
}

impl Publication {
    /// The message as a subscriber gets it.
    fn frame(&self, resp3: bool) -> Bytes {
        let is_pattern = self.topic.kind == TopicKind::Pattern;
        let mut out = BytesMut::with_capacity(self.payload.len() + self.channel.len() + 64);
        push_head(&mut out, 3 + usize::from(is_pattern), resp3);
        write::bulk(&mut out, &self.topic.kind.word("message"));
        if is_pattern {
            write::bulk(&mut out, &self.topic.name);
        }
        write::bulk(&mut out, &self.channel);
        write::bulk(&mut out, &self.payload);
        out.freeze()
    }
}

#[derive(Debug, Default)]
struct Audience {
    own: BTreeSet<SessionId>,
    /// The sessions of peers, each with the number of its clients.
    peers: BTreeMap<SessionId, u64>,
}

#[derive(Debug)]
pub(crate) struct Topics {
    audiences: BTreeMap<Topic, Audience>,
    /// The subscriptions of this node's clients; see [`MAX_TOPIC_BYTES`](crate::limits::MAX_TOPIC_BYTES).
    bytes: usize,
    /// Commands that wait for their confirmation, by the number of their sync.
    subscribing: BTreeMap<u64, Subscribing>,
    last_sync: u64,
    listener: Listener,
}

impl Topics {
    pub(crate) fn new(store: Endpoint) -> Self {
        Self {
            audiences: BTreeMap::new(),
            bytes: 0,
            subscribing: BTreeMap::new(),
            last_sync: 0,
            listener: Listener::new(store),
        }
    }

    /// Changes an audience. The store has a subscription for each audience that is not empty.
    fn change(&mut self, topic: &Topic, change: impl FnOnce(&mut Audience)) {
        let known = self.audiences.remove_entry(topic);
        let was_known = known.is_some();
        let new = || (Topic::new(topic.kind, &topic.name), Audience::default());
        let (topic, mut audience) = known.unwrap_or_else(new);
        change(&mut audience);
        let has_members = !audience.own.is_empty() || !audience.peers.is_empty();
        match (was_known, has_members) {
            (false, true) => self.listener.send("subscribe", &topic),
            (true, false) => self.listener.send("unsubscribe", &topic),
            _ => {}
        }
        if has_members {
            self.audiences.insert(topic, audience);
        }
    }

    fn of_kind(&self, kind: TopicKind) -> impl Iterator<Item = (&Topic, &Audience)> {
        let from = self.audiences.range(Topic::new(kind, b"")..);
        from.take_while(move |(topic, _)| topic.kind == kind)
    }

    pub(crate) fn count(&self, kind: TopicKind) -> usize {
        self.of_kind(kind).count()
    }

    fn connect_if_needed(&mut self) {
        if !self.listener.store.is_open() && !self.audiences.is_empty() {
            self.listener.open(self.audiences.keys());
        }
    }
}

/// The head of a message that no request has asked for: an array, or a push in RESP3.
fn push_head(out: &mut BytesMut, length: usize, resp3: bool) {
    write::aggregate(out, if resp3 { b'>' } else { b'*' }, length);
}

impl Engine {
    fn listening_peers(&self) -> Vec<LinkId> {
        let takes = |id: &LinkId| self.link(*id).is_some_and(Link::takes_order_messages);
        self.link_ids().filter(takes).collect()
    }

    /// Tells peers how many clients of this node subscribe to a topic.
    fn announce(&mut self, now: Now, peers: &[LinkId], topic: &Topic) {
        let audience = self.topics.audiences.get(topic);
        let count = audience.map_or(0, |audience| audience.own.len() as u64);
        for peer in peers {
            self.notify(now, *peer, Notice::Listen(topic.clone(), count));
        }
    }

    /// Tells a peer all topics of this node, over a new connection.
    pub(crate) fn announce_topics(&mut self, now: Now, peer: LinkId) {
        let audiences = self.topics.audiences.iter();
        let own = audiences.filter(|(_, audience)| !audience.own.is_empty());
        for topic in own.map(|(topic, _)| topic.clone()).collect::<Vec<_>>() {
            self.announce(now, &[peer], &topic);
        }
    }

    pub(crate) fn take_listen(&mut self, peer: SessionId, topic: &Topic, count: u64) {
        self.topics.change(topic, |audience| {
            audience.peers.remove(&peer);
            audience.peers.extend((count > 0).then_some((peer, count)));
        });
    }

    pub(crate) fn take_sync(&mut self, asker: Asker, number: u64) {
        self.topics.connect_if_needed();
        self.topics.listener.sync(asker, number);
    }

    pub(crate) fn forget_listening_peer(&mut self, peer: SessionId) {
        let audiences = self.topics.audiences.iter();
        let its = audiences.filter(|(_, audience)| audience.peers.contains_key(&peer));
        for topic in its.map(|(topic, _)| topic.clone()).collect::<Vec<_>>() {
            self.take_listen(peer, &topic, 0);
        }
    }

    pub(crate) fn flush_listener(&mut self) {
        self.topics.listener.store.flush(&mut self.outputs);
        while let Some((asker, number)) = self.topics.listener.pop_synced() {
            self.notify_back(asker, Notice::Synced(number));
        }
    }

    pub(crate) fn tick_topics(&mut self, now: Now) {
        self.topics.connect_if_needed();
        self.flush_listener();
        self.expire_subscribing(now);
    }
}
