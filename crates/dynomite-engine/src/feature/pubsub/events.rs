//! The numbers of databases in the channels of keyspace events.
//!
//! A store has other numbers for the clients' databases 1 and 2, and a client's pattern cannot be
//! rewritten for them. So the engine subscribes to all events of these two databases while a topic may
//! match one, and finds the subscribers itself.

use bytes::Bytes;
use dynomite_protocol::database::Database;

use crate::command::glob;
use crate::link::{Topic, TopicKind};

/// A store's events for the clients' databases 1 and 2.
pub(super) const RENUMBERED: &[u8] = b"__key?????@1[67]__:*";

/// A store's events without those of the engine's databases. No channel matches both patterns.
pub(super) const OF_CLIENTS: [&[u8]; 2] = [b"__key?????@[03-9]__:*", b"__key?????@1[0-7]__:*"];

const KEYSPACE: &str = "__keyspace@";
const KEYEVENT: &str = "__keyevent@";

/// The channel of an event, as a store names it.
#[derive(Clone, Copy)]
pub(super) struct EventChannel<'a> {
    head: &'static str,
    in_store: u32,
    /// The key, or the kind of the event.
    subject: &'a [u8],
}

impl<'a> EventChannel<'a> {
    pub(super) fn parse(channel: &'a [u8]) -> Option<Self> {
        let head = [KEYSPACE, KEYEVENT]
            .into_iter()
            .find(|it| channel.starts_with(it.as_bytes()))?;
        let rest = &channel[head.len()..];
        let (number, rest) = rest.split_at(rest.iter().position(|it| !it.is_ascii_digit())?);
        Some(Self {
            head,
            in_store: str::from_utf8(number).ok()?.parse().ok()?,
            subject: rest.strip_prefix(b"__:")?,
        })
    }

    /// `None` if no client can select the database.
    pub(super) fn database(self) -> Option<Database> {
        Database::of_store(self.in_store)
    }

    pub(super) fn key(self, payload: &'a [u8]) -> &'a [u8] {
        if self.head == KEYSPACE {
            self.subject
        } else {
            payload
        }
    }

    /// The clients' name for the channel, if it differs from the store's name.
    pub(super) fn renumbered(self) -> Option<Bytes> {
        let database = self
            .database()
            .filter(|it| u32::from(it.number()) != self.in_store)?;
        let start = format!("{}{database}__:", self.head);
        Some([start.as_bytes(), self.subject].concat().into())
    }
}

/// Whether the subscribers of a topic may want events that match [`RENUMBERED`].
pub(super) fn needs_renumbered(topic: &Topic) -> bool {
    let starts = [
        b"__keyspace@1__:",
        b"__keyspace@2__:",
        b"__keyevent@1__:",
        b"__keyevent@2__:",
    ];
    starts.into_iter().any(|start| match topic.kind {
        TopicKind::Channel => topic.name.starts_with(start),
        TopicKind::Pattern => may_begin_with(&topic.name, start),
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
        for in_store in 0..200 {
            let channel = format!("__keyspace@{in_store}__:__:k");
            let event = EventChannel::parse(channel.as_bytes()).unwrap();
            let matches = |pattern: &[u8]| glob::matches(pattern, channel.as_bytes());
            let count = OF_CLIENTS.into_iter().filter(|it| matches(it)).count();
            assert_eq!(count, usize::from(event.database().is_some()));
            let topic = event
                .renumbered()
                .map(|it| Topic::new(TopicKind::Channel, &it));
            assert_eq!(
                topic.as_ref().map(needs_renumbered),
                matches(RENUMBERED).then_some(true)
            );
        }
    }

    #[test]
    fn other_patterns_cost_no_subscription() {
        for pattern in [
            RENUMBERED,
            OF_CLIENTS[0],
            OF_CLIENTS[1],
            b"news.*",
            b"__keyevent@0__:*",
        ] {
            assert!(!needs_renumbered(&Topic::new(TopicKind::Pattern, pattern)));
        }
    }
}
