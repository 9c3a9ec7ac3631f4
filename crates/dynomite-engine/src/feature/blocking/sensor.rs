//! Watches the keys that blocked clients wait for. The *sensor* is a separate connection, on which
//! the local store reports changed keys (`CLIENT TRACKING`).
//!
//! After each read of a key on this connection, the store reports the key's next change, whether it
//! comes from a client, a script or a replicated log entry. So the engine does not have to inspect
//! any writes itself.
//!
//! A store does not report changes of stream consumer groups, nor pending entries that have become
//! idle enough for `CLAIM`. So the sensor polls for such entries. It also polls the call counts of
//! the commands that can unblock a client without a report, such as `XGROUP DESTROY`.
//!
//! A store without `CLIENT TRACKING` only answers the sensor's reads. The engine then learns the
//! changed keys from the replicated log.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::Request;

use super::attempt::{LIST, SORTED_SET, group_of};
use super::lines::LineId;
use crate::answer::is_wrong_type;
use crate::interface::{Attempt, LinkId};
use crate::limits::TRACKED_KEYS;
use crate::store::{SideConnection, SideEvent, StoreValue};

/// The prefixes of the `INFO commandstats` lines for commands that can unblock a client without
/// `CLIENT TRACKING` reporting a key. Plain `xgroup` is listed because Redis 6.2 does not count
/// subcommands separately.
const SILENT_COMMANDS: [&[u8]; 3] = [
    b"cmdstat_xgroup|destroy:",
    b"cmdstat_xgroup:",
    b"cmdstat_xnack:",
];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Sensed {
    /// This many of the blocked clients in this queue may find an element.
    Ready(LineId, usize),
    Changed(Bytes),
    AllChanged,
    /// Any stream consumer group may have changed.
    GroupsChanged,
    /// Like `Ready`, but learned by polling a stream consumer group.
    GroupReady(LineId, usize),
}

#[derive(Debug)]
enum Asked {
    Anything,
    /// A command that sets up the connection, such as `SELECT`. It must not return an error.
    Success,
    Line(LineId),
    Group(LineId),
    Statistics,
}

#[derive(Debug)]
pub(super) struct Sensor {
    pub(super) store: SideConnection,
    asked: VecDeque<Asked>,
    database: Database,
    has_tracking: bool,
    /// The store's latest `INFO commandstats` lines for the [`SILENT_COMMANDS`]. A change shows
    /// that one of these commands has run.
    statistics: Option<Vec<u8>>,
}

impl Sensor {
    pub(super) fn new(endpoint: Endpoint, has_tracking: bool) -> Self {
        Self {
            store: SideConnection::new(LinkId::SENSOR, endpoint),
            asked: VecDeque::new(),
            database: Database::ZERO,
            has_tracking,
            statistics: None,
        }
    }

    pub(super) fn open(&mut self) {
        self.store.open();
        self.asked.clear();
        (self.database, self.statistics) = (Database::ZERO, None);
        if !self.has_tracking {
            return;
        }
        self.send(&["HELLO", "3"], Asked::Success);
        self.send(&["CLIENT", "TRACKING", "ON"], Asked::Success);
        // Limit the store's tracking table. A key that never changes stays in that table, which by
        // default holds a million keys.
        let limit = TRACKED_KEYS.to_string();
        let setting = ["CONFIG", "SET", "tracking-table-max-keys", &limit];
        self.send(&setting, Asked::Anything);
    }

    fn send<A: AsRef<[u8]>>(&mut self, words: &[A], asked: Asked) {
        self.store.send(Request::from_args(words).raw());
        self.asked.push_back(asked);
    }

    pub(super) fn ask(&mut self, line: LineId) {
        // For a stream, ask only `EXISTS`, because the number of unread entries is unknown. That
        // wakes one blocked client, and the next client is woken after the first has succeeded.
        let command: &[u8] = match &line.kind[..] {
            LIST => b"LLEN",
            SORTED_SET => b"ZCARD",
            _ => b"EXISTS",
        };
        self.select(line.database);
        self.send(&[command, &line.key.clone()], Asked::Line(line));
    }

    fn select(&mut self, database: Database) {
        if std::mem::replace(&mut self.database, database) != database {
            self.send(
                &["SELECT", &database.in_store().to_string()],
                Asked::Success,
            );
        }
    }

    /// Whether a new poll may be sent. The store must support tracking, be connected, and have
    /// answered the previous poll.
    pub(super) fn may_poll(&self) -> bool {
        let is_poll = |it: &Asked| matches!(it, Asked::Group(_) | Asked::Statistics);
        self.has_tracking && self.store.is_open() && !self.asked.iter().any(is_poll)
    }

    pub(super) fn ask_for_statistics(&mut self) {
        self.send(&["INFO", "commandstats"], Asked::Statistics);
    }

    /// Asks the store about the consumer group that the blocked clients in `line` read from. The
    /// answer shows whether the group exists, and whether it has a pending entry that they may
    /// claim.
    pub(super) fn ask_about_group(&mut self, line: &LineId) {
        let Some((group, idle)) = group_of(&line.kind) else {
            return;
        };
        let millis = idle.unwrap_or(Duration::ZERO).as_millis().to_string();
        let count: &[u8] = if idle.is_some() { b"1" } else { b"0" };
        let words: [&[u8]; 8] = [
            b"XPENDING",
            &line.key,
            group,
            b"IDLE",
            millis.as_bytes(),
            b"-",
            b"+",
            count,
        ];
        self.select(line.database);
        self.send(&words, Asked::Group(line.clone()));
    }

    /// Handles an event on the sensor's connection, and returns what the store has reported.
    /// Returns `None` if the event belongs to an earlier connection.
    pub(super) fn handle(&mut self, attempt: Attempt, event: SideEvent) -> Option<Vec<Sensed>> {
        if !self.store.handle(attempt, event) {
            return None;
        }
        let mut sensed = Vec::new();
        while let Some(value) = self.store.next_value() {
            self.take(value, &mut sensed);
        }
        Some(sensed)
    }

    fn take(&mut self, value: StoreValue, sensed: &mut Vec<Sensed>) {
        if let StoreValue::Push(mut parts) = value {
            match parts.pop() {
                Some(StoreValue::List(keys)) => {
                    sensed.extend(keys.into_iter().map(|key| match key {
                        StoreValue::Text(key) => Sensed::Changed(key),
                        _ => Sensed::AllChanged,
                    }));
                }
                _ => sensed.push(Sensed::AllChanged),
            }
            return;
        }
        match (self.asked.pop_front(), value) {
            (Some(Asked::Line(line)), StoreValue::Number(count)) => {
                sensed.push(Sensed::Ready(line, count));
            }
            (Some(Asked::Line(line)), StoreValue::Error(text)) if is_wrong_type(&text) => {
                sensed.push(Sensed::Ready(line, 0));
            }
            (Some(Asked::Group(line)), StoreValue::List(entries)) => {
                sensed.push(Sensed::GroupReady(line, entries.len()));
            }
            (Some(Asked::Group(line)), StoreValue::Error(text)) if text.starts_with(b"NOGROUP") => {
                sensed.push(Sensed::GroupReady(line, usize::MAX));
            }
            (Some(Asked::Statistics), StoreValue::Text(text)) => {
                let is_silent =
                    |line: &&[u8]| SILENT_COMMANDS.iter().any(|it| line.starts_with(it));
                let lines = text.split(|byte| *byte == b'\n').filter(is_silent);
                let statistics = Some(lines.flatten().copied().collect());
                if self.statistics != statistics {
                    self.statistics = statistics;
                    sensed.push(Sensed::GroupsChanged);
                }
            }
            // Close the connection, so that the next timer tick reconnects and asks again. A store
            // that is loading or busy rejects the command, and then does not track the key.
            (Some(Asked::Success), StoreValue::Error(_)) | (Some(Asked::Line(_)) | None, _) => {
                self.store.close();
            }
            (Some(Asked::Success | Asked::Anything | Asked::Group(_) | Asked::Statistics), _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_and_changes_are_read_byte_by_byte() {
        let mut sensor = Sensor::new(Endpoint::Unix("/store".to_owned()), true);
        let line = LineId {
            database: Database::ZERO,
            key: "k\n".into(),
            kind: LIST.into(),
        };
        sensor.open();
        sensor.ask(line.clone());
        let said = "%2\r\n$1\r\na\r\n:3\r\n$1\r\nb\r\n*0\r\n+OK\r\n-ERR no\r\n\
            >2\r\n$10\r\ninvalidate\r\n*1\r\n$2\r\nk\n\r\n:4\r\n>2\r\n$10\r\ninvalidate\r\n_\r\n";
        let take = |byte: u8| sensor.handle(Attempt(1), SideEvent::Bytes([byte][..].into()));
        let sensed: Vec<Sensed> = said.bytes().filter_map(take).flatten().collect();
        let changed = Sensed::Changed(line.key.clone());
        assert_eq!(
            sensed,
            [changed, Sensed::Ready(line, 4), Sensed::AllChanged]
        );
        assert!(sensor.store.is_open());
    }
}
