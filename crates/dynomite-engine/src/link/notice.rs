//! Defines *notices*, the messages between engines for features such as pub/sub and blocking
//! commands. They are not requests, and are not written to the replicated log.
//!
//! A notice travels as a message of the leader-based replication protocol, so engines without that
//! protocol never get one. A notice is lost only if its connection breaks, and both sides then
//! forget all notices of that connection. Only the notices about recently read keys are also sent
//! between datacenters.

use bytes::Bytes;
use dynomite_protocol::database::{Database, QualifiedKey};

use super::order_message::OrderMessage;
use crate::interface::{SessionId, Settings};

/// The engine that has sent a notice. A peer is identified by its connection, and `None` stands for
/// this engine.
pub(crate) type Asker = Option<SessionId>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Notice {
    /// Asks the receiver to queue a blocked client at each of these keys. `ticket` identifies the
    /// client, and `kind` says what it waits for.
    Join {
        ticket: u64,
        kind: Bytes,
        keys: Vec<QualifiedKey>,
    },
    Leave(u64),
    /// Tells a blocked client's node that one of the client's keys may have an element. The number
    /// is the `ticket` from `Join`.
    Wake(u64),
    /// This many clients of the sender subscribe to this channel or pattern.
    Listen(Topic, u64),
    /// Asks for `Synced` with this number, once the earlier `Listen` notices have taken effect.
    Sync(u64),
    Synced(u64),
    /// A pub/sub message for a node that has subscribers. `Dropped` instead tells that node that
    /// messages of a channel or pattern were dropped.
    Message(Publication),
    Dropped(Topic),
    /// The sender's optional features, as [`Ability`] bits. It is sent in answer to a peer's
    /// handshake.
    Able(u64),
    /// Whether the sender wants to be told of all keys that change in the receiver's store.
    Track(bool),
    /// The answer to `Track`: whether the sender reports changed keys now.
    Reporting(bool),
    /// Keys that have changed. An empty list means all keys.
    Changed(Vec<Bytes>),
    /// Keys of the receiver's store that clients have read in another rack or datacenter. The
    /// receiver touches them, so that they are not evicted.
    Used(Vec<QualifiedKey>),
    /// Keys that clients have read, which the receiver is to pass on to the home datacenter.
    UsedForHome(Vec<QualifiedKey>),
    /// From the home's leader, which asks for `Used` notices because its store evicts keys.
    Evicts(EvictionBasis),
    /// The home's acknowledgement of `Used`, with the size of those keys in bytes.
    Touched(u64),
    /// Asks for the receiver's lines of `CLIENT LIST`. The answer is `Clients` with the same
    /// number.
    ListClients(u64),
    /// A `CLIENT` request that acts on other clients. The answer is `Clients` with the same number,
    /// and has the lines of the affected clients.
    ControlClients(u64, Bytes),
    Clients(u64, Bytes),
    /// Changed keys for the receiver's client with this ID. An empty list means all keys.
    Invalidate(u64, Vec<Bytes>),
    /// Tells a node with tracking clients that the target of a `REDIRECT`, the client with this ID,
    /// has disconnected.
    Gone {
        number: u64,
        has_missed_keys: bool,
    },
    /// The answers of the sender's store to `INFO server` and `HELLO`.
    Store(Bytes, Bytes),
    /// A node may have failed. An idle receiver, which probes only a few peers, must now probe all
    /// of them.
    Alarm,
}

impl Notice {
    /// Builds the notice that lists this engine's optional features, in answer to a peer's
    /// handshake. Engines of older releases ignore it.
    pub(crate) fn abilities(settings: &Settings) -> Self {
        let flush = settings.may_flush(Database::ZERO).then_some(Ability::Flush);
        let abilities = [
            Ability::Tracking,
            Ability::Functions,
            Ability::ClientList,
            Ability::Effects,
            Ability::ClientControl,
            Ability::Alarms,
            Ability::OneServer,
        ]
        .into_iter()
        .chain(flush);
        Self::Able(abilities.fold(0, |bits, it| bits | it as u64))
    }

    pub(crate) fn into_message(self) -> OrderMessage {
        let (number, strings) = self.into_fields();
        OrderMessage::Notice(number, strings)
    }

    /// Encodes the notice as a number and a list of strings. The first string is the notice's name.
    pub(crate) fn into_fields(self) -> (u64, Vec<Bytes>) {
        let strings_of = |topic: Topic| vec![topic.kind.word(""), topic.name];
        let (name, number, rest) = match self {
            Self::Listen(topic, count) => ("listen", count, strings_of(topic)),
            Self::Sync(number) => ("sync", number, Vec::new()),
            Self::Synced(number) => ("synced", number, Vec::new()),
            Self::Message(it) => {
                let strings = [strings_of(it.topic), vec![it.channel, it.payload]];
                ("message", 0, strings.concat())
            }
            Self::Dropped(topic) => ("dropped", 0, strings_of(topic)),
            Self::Join { ticket, kind, keys } => {
                ("join", ticket, [vec![kind], encoded(keys)].concat())
            }
            Self::Track(wants) => ("track", wants.into(), Vec::new()),
            Self::Reporting(reports) => ("reporting", reports.into(), Vec::new()),
            Self::Changed(keys) => ("changed", 0, keys),
            Self::Used(keys) => ("used", 0, encoded(keys)),
            Self::UsedForHome(keys) => ("used-for-home", 0, encoded(keys)),
            Self::Evicts(EvictionBasis::Recency) => ("evicts-lru", 0, Vec::new()),
            Self::Evicts(EvictionBasis::Frequency) => ("evicts-lfu", 0, Vec::new()),
            Self::Touched(bytes) => ("touched", bytes, Vec::new()),
            Self::ListClients(number) => ("list-clients", number, Vec::new()),
            Self::ControlClients(number, request) => ("kill-clients", number, vec![request]),
            Self::Clients(number, lines) => ("clients", number, vec![lines]),
            Self::Invalidate(number, keys) => ("invalidate", number, keys),
            Self::Gone {
                number,
                has_missed_keys,
            } => (
                if has_missed_keys { "missed" } else { "gone" },
                number,
                Vec::new(),
            ),
            Self::Store(server, hello) => ("store", 0, vec![server, hello]),
            Self::Alarm => ("alarm", 0, Vec::new()),
            Self::Able(bits) => ("able", bits, Vec::new()),
            Self::Leave(ticket) => ("leave", ticket, Vec::new()),
            Self::Wake(ticket) => ("wake", ticket, Vec::new()),
        };
        let strings = std::iter::once(Bytes::from_static(name.as_bytes())).chain(rest);
        (number, strings.collect())
    }

    /// Decodes a notice. Returns `None` for an unknown notice of a newer release.
    pub(crate) fn read(number: u64, strings: &[Bytes]) -> Option<Self> {
        let (name, rest) = strings.split_first()?;
        let topic = || {
            let (prefix, name) = (rest.first()?, rest.get(1)?.clone());
            let kind = TopicKind::OF_STORE
                .into_iter()
                .chain([TopicKind::Monitor])
                .find(|it| it.word("") == prefix)?;
            Some(Topic { kind, name })
        };
        Some(match (&name[..], rest) {
            (b"listen", _) => Self::Listen(topic()?, number),
            (b"sync", _) => Self::Sync(number),
            (b"synced", _) => Self::Synced(number),
            (b"message", [_, _, channel, payload, ..]) => Self::Message(Publication {
                topic: topic()?,
                channel: channel.clone(),
                payload: payload.clone(),
            }),
            (b"dropped", _) => Self::Dropped(topic()?),
            (b"join", [kind, keys @ ..]) => Self::Join {
                ticket: number,
                kind: kind.clone(),
                keys: decoded(keys),
            },
            (b"track", _) => Self::Track(number != 0),
            (b"reporting", _) => Self::Reporting(number != 0),
            (b"changed", keys) => Self::Changed(keys.to_vec()),
            (b"used", keys) => Self::Used(decoded(keys)),
            (b"used-for-home", keys) => Self::UsedForHome(decoded(keys)),
            (b"evicts-lru", _) => Self::Evicts(EvictionBasis::Recency),
            (b"evicts-lfu", _) => Self::Evicts(EvictionBasis::Frequency),
            (b"touched", _) => Self::Touched(number),
            (b"list-clients", _) => Self::ListClients(number),
            (b"kill-clients", [request, ..]) => Self::ControlClients(number, request.clone()),
            (b"clients", [lines, ..]) => Self::Clients(number, lines.clone()),
            (b"invalidate", keys) => Self::Invalidate(number, keys.to_vec()),
            (b"gone" | b"missed", _) => Self::Gone {
                number,
                has_missed_keys: name == "missed",
            },
            (b"store", [server, hello, ..]) => Self::Store(server.clone(), hello.clone()),
            (b"alarm", _) => Self::Alarm,
            (b"able", _) => Self::Able(number),
            (b"leave", _) => Self::Leave(number),
            (b"wake", _) => Self::Wake(number),
            _ => return None,
        })
    }
}

fn encoded(keys: Vec<QualifiedKey>) -> Vec<Bytes> {
    keys.into_iter().map(QualifiedKey::encode).collect()
}

fn decoded(keys: &[Bytes]) -> Vec<QualifiedKey> {
    keys.iter().cloned().map(QualifiedKey::decode).collect()
}

/// Whether a store evicts the least recently used keys (LRU) or the least frequently used keys
/// (LFU).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvictionBasis {
    Recency,
    Frequency,
}

/// An optional feature of an engine. Each value is a bit in [`Notice::Able`].
///
/// Engines have different abilities during an upgrade, and while a new setting is rolled out. A
/// command that involves all nodes must be refused before the first node executes it, unless every
/// engine supports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ability {
    Flush = 1,
    Tracking = 2,
    Functions = 4,
    ClientList = 8,
    /// As a leader, the engine can return the commands that its store has replicated for a write,
    /// together with the write's answer.
    Effects = 16,
    /// The engine takes part in `MONITOR` and `CLIENT KILL`.
    ClientControl = 32,
    /// The engine sends [`Notice::Alarm`] when a peer that it watches seems to have failed.
    Alarms = 64,
    /// The engine sends its store's version to its peers, and looks up its clients by ID for other
    /// nodes. Both make the ring look like one server.
    OneServer = 128,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicKind {
    Channel,
    Pattern,
    /// A channel of `SSUBSCRIBE`. It works like any other channel, but has a separate namespace.
    Shard,
    /// A pseudo-channel with the commands of all clients, for `MONITOR`. Only the engines publish
    /// on it, and older releases ignore it.
    Monitor,
}

impl TopicKind {
    pub(crate) const OF_STORE: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];

    /// This kind's variant of a Redis protocol word, such as `pmessage` for `message`.
    pub(crate) fn word(self, plain: &str) -> Bytes {
        let prefix = match self {
            Self::Channel => "",
            Self::Pattern => "p",
            Self::Shard => "s",
            Self::Monitor => "monitor",
        };
        format!("{prefix}{plain}").into()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Topic {
    pub kind: TopicKind,
    pub name: Bytes,
}

impl Topic {
    pub(crate) const MONITOR: Self = Self {
        kind: TopicKind::Monitor,
        name: Bytes::new(),
    };

    /// Creates a topic with its own copy of `name`, because a slice would keep the whole receive
    /// buffer alive.
    pub(crate) fn new(kind: TopicKind, name: &[u8]) -> Self {
        let name = Bytes::copy_from_slice(name);
        Self { kind, name }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Publication {
    pub topic: Topic,
    pub channel: Bytes,
    pub payload: Bytes,
}
