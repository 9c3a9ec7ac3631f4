//! Translates the database numbers in the channel names of keyspace events.
//!
//! The store keeps the clients' databases 1 and 2 under the numbers 16 and 17. A client's glob
//! pattern cannot be rewritten to these numbers. So while any subscription may match an event of
//! these two databases, the engine subscribes to all their events, and finds the matching
//! subscribers itself.

use bytes::Bytes;
use dynomite_protocol::database::{Database, StoreDatabase};

use crate::command::glob;
use crate::link::{Topic, TopicKind};

/// The patterns that match all keyspace events of the clients' databases 1 and 2, which are 16 and
/// 17 in the store. No channel matches two of these patterns.
pub(super) const RENUMBERED: [&[u8]; 4] = [
    b"__key?????@1[67]__:*",
    b"__subkey?????@1[67]__:*",
    b"__subkeyspaceitem@1[67]__:*",
    b"__subkeyspaceevent@1[67]__:*",
];

/// The patterns that match all keyspace events of a store, except those of the engine's internal
/// databases. No channel matches two of these patterns.
pub(super) const OF_CLIENTS: [&[u8]; 8] = [
    b"__key?????@[03-9]__:*",
    b"__key?????@1[0-7]__:*",
    b"__subkey?????@[03-9]__:*",
    b"__subkey?????@1[0-7]__:*",
    b"__subkeyspaceitem@[03-9]__:*",
    b"__subkeyspaceitem@1[0-7]__:*",
    b"__subkeyspaceevent@[03-9]__:*",
    b"__subkeyspaceevent@1[0-7]__:*",
];

/// Where a keyspace event has the name of its key: in the channel name or in the payload.
#[derive(Clone, Copy)]
enum KeyPlace {
    Subject,
    Payload,
    /// The payload is `LENGTH:KEY|FIELDS`.
    CountedInPayload,
    /// The channel name ends in `KEY\nFIELD`. A store sends no such event for a key with a line
    /// feed.
    BeforeLineFeed,
    /// The channel name ends in `EVENT|KEY`.
    BehindBar,
}

const HEADS: [(&str, KeyPlace); 6] = [
    ("__keyspace@", KeyPlace::Subject),
    ("__keyevent@", KeyPlace::Payload),
    ("__subkeyspace@", KeyPlace::Subject),
    ("__subkeyevent@", KeyPlace::CountedInPayload),
    ("__subkeyspaceitem@", KeyPlace::BeforeLineFeed),
    ("__subkeyspaceevent@", KeyPlace::BehindBar),
];

/// The parsed channel name of a keyspace event, with the store's database number.
#[derive(Clone, Copy)]
pub(super) struct EventChannel<'a> {
    head: &'static str,
    key_place: KeyPlace,
    in_store: StoreDatabase,
    /// The end of the channel name, after the database number. It holds the key or the event's
    /// name.
    subject: &'a [u8],
}

fn split_at_byte(text: &[u8], byte: u8) -> Option<(&[u8], &[u8])> {
    let at = memchr::memchr(byte, text)?;
    Some((&text[..at], &text[at + 1..]))
}

impl<'a> EventChannel<'a> {
    pub(super) fn parse(channel: &'a [u8]) -> Option<Self> {
        let (head, key_place) = HEADS
            .into_iter()
            .find(|(head, _)| channel.starts_with(head.as_bytes()))?;
        let rest = &channel[head.len()..];
        let (number, rest) = rest.split_at(rest.iter().position(|it| !it.is_ascii_digit())?);
        Some(Self {
            head,
            key_place,
            in_store: StoreDatabase(str::from_utf8(number).ok()?.parse().ok()?),
            subject: rest.strip_prefix(b"__:")?,
        })
    }

    /// The event's database as clients number it. `None` for a database that no client can select.
    pub(super) fn database(self) -> Option<Database> {
        self.in_store.for_clients()
    }

    /// The key of the event. Returns `None` for a malformed event, which a script may have
    /// published itself.
    pub(super) fn key(self, payload: &'a [u8]) -> Option<&'a [u8]> {
        match self.key_place {
            KeyPlace::Subject => Some(self.subject),
            KeyPlace::Payload => Some(payload),
            KeyPlace::CountedInPayload => {
                let (length, rest) = split_at_byte(payload, b':')?;
                rest.get(..str::from_utf8(length).ok()?.parse().ok()?)
            }
            KeyPlace::BeforeLineFeed => Some(split_at_byte(self.subject, b'\n')?.0),
            KeyPlace::BehindBar => Some(split_at_byte(self.subject, b'|')?.1),
        }
    }

    pub(super) fn is_expiry(self, payload: &[u8]) -> bool {
        match self.key_place {
            KeyPlace::Subject => payload == b"expired",
            KeyPlace::Payload => self.subject == b"expired",
            _ => false,
        }
    }

    /// The clients' name for the channel, if it differs from the store's name.
    pub(super) fn renumbered(self) -> Option<Bytes> {
        let database = self.database().filter(|it| it.is_renumbered())?;
        let start = format!("{}{database}__:", self.head);
        Some([start.as_bytes(), self.subject].concat().into())
    }
}

/// Whether a subscribed channel or pattern may match keyspace events of the clients' databases 1
/// and 2. The engine must then subscribe to [`RENUMBERED`].
pub(super) fn needs_renumbered(topic: &Topic) -> bool {
    let mut starts = HEADS
        .iter()
        .flat_map(|(head, _)| [1, 2].map(|it| format!("{head}{it}__:")));
    // Check the first byte first, because that quickly rules out most subscriptions.
    may_begin_with(&topic.name, b"_")
        && starts.any(|start| match topic.kind {
            TopicKind::Channel => topic.name.starts_with(start.as_bytes()),
            TopicKind::Pattern => may_begin_with(&topic.name, start.as_bytes()),
            _ => false,
        })
}

fn may_begin_with(pattern: &[u8], start: &[u8]) -> bool {
    let rest = start.iter().try_fold(pattern, |rest, byte| match rest {
        [b'*', ..] => Some(rest),
        _ => glob::step(rest, *byte),
    });
    rest.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_patterns_agree_with_the_places_of_the_databases() {
        let numbers = |(head, _)| (0..200).map(move |it| (head, it));
        for (head, in_store) in HEADS.into_iter().flat_map(numbers) {
            let channel = format!("{head}{in_store}__:@0__:k");
            let event = EventChannel::parse(channel.as_bytes()).unwrap();
            let matches = |pattern: &[u8]| glob::matches(pattern, channel.as_bytes());
            let count = OF_CLIENTS.into_iter().filter(|it| matches(it)).count();
            assert_eq!(count, usize::from(event.database().is_some()));
            let topic = event
                .renumbered()
                .map(|it| Topic::new(TopicKind::Channel, &it));
            assert_eq!(
                topic.as_ref().map(needs_renumbered),
                RENUMBERED.into_iter().any(matches).then_some(true)
            );
        }
    }

    #[test]
    fn every_kind_of_event_names_its_key() {
        for (channel, payload) in [
            ("__keyspace@0__:a|:b", "hset"),
            ("__keyevent@0__:hset", "a|:b"),
            ("__subkeyspace@0__:a|:b", "hset|1:f"),
            ("__subkeyevent@0__:hset", "4:a|:b|1:f"),
            ("__subkeyspaceitem@0__:a|:b\nf\n", "hset"),
            ("__subkeyspaceevent@0__:hset|a|:b", "1:f"),
        ] {
            let event = EventChannel::parse(channel.as_bytes()).unwrap();
            assert_eq!(event.key(payload.as_bytes()), Some(&b"a|:b"[..]));
        }
    }

    #[test]
    fn other_patterns_cost_no_subscription() {
        let others: [&[u8]; 2] = [b"news.*", b"__keyevent@0__:*"];
        for pattern in [&RENUMBERED[..], &OF_CLIENTS, &others].concat() {
            assert!(!needs_renumbered(&Topic::new(TopicKind::Pattern, pattern)));
        }
    }
}
