//! A connection on which the local store says when a key changes (`CLIENT TRACKING`).
//!
//! The store reports the first change after each question about a key, whatever made the change: a
//! client, a script, or the leader's entry. So the engine looks at no write itself.
//!
//! A store without tracking only answers the questions. The order then names the changed keys.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::Request;

use super::attempt::{LIST, SORTED_SET};
use super::lines::LineId;
use crate::answer::is_wrong_type;
use crate::interface::{Attempt, LinkId};
use crate::limits::TRACKED_KEYS;
use crate::store::{SideConnection, SideEvent, StoreValue};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Sensed {
    /// So many clients of this line may find something.
    Ready(LineId, usize),
    Changed(Bytes),
    AllChanged,
}

#[derive(Debug)]
enum Asked {
    Anything,
    /// Any answer but an error.
    Success,
    Line(LineId),
}

#[derive(Debug)]
pub(super) struct Sensor {
    pub(super) store: SideConnection,
    asked: VecDeque<Asked>,
    database: Database,
    has_tracking: bool,
}

impl Sensor {
    pub(super) fn new(endpoint: Endpoint, has_tracking: bool) -> Self {
        Self {
            store: SideConnection::new(LinkId::SENSOR, endpoint),
            asked: VecDeque::new(),
            database: Database::ZERO,
            has_tracking,
        }
    }

    pub(super) fn open(&mut self) {
        self.store.open();
        self.asked.clear();
        self.database = Database::ZERO;
        if !self.has_tracking {
            return;
        }
        self.send(&["HELLO", "3"], Asked::Success);
        self.send(&["CLIENT", "TRACKING", "ON"], Asked::Success);
        // A key that never changes would stay in the store's table, of a million keys by default.
        let limit = TRACKED_KEYS.to_string();
        let setting = ["CONFIG", "SET", "tracking-table-max-keys", &limit];
        self.send(&setting, Asked::Anything);
    }

    fn send<A: AsRef<[u8]>>(&mut self, words: &[A], asked: Asked) {
        self.store.send(Request::from_args(words).raw());
        self.asked.push_back(asked);
    }

    pub(super) fn ask(&mut self, line: LineId) {
        // A stream does not say how much is unread: one client tries, and the next after a success.
        let command: &[u8] = match &line.kind[..] {
            LIST => b"LLEN",
            SORTED_SET => b"ZCARD",
            _ => b"EXISTS",
        };
        if std::mem::replace(&mut self.database, line.database) != line.database {
            self.send(
                &["SELECT", &line.database.in_store().to_string()],
                Asked::Success,
            );
        }
        self.send(&[command, &line.key.clone()], Asked::Line(line));
    }

    /// Returns `None` for an event of an earlier connection.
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
            // A store that loads or is busy tracks nothing. The next tick begins again.
            (Some(Asked::Success), StoreValue::Error(_)) | (Some(Asked::Line(_)) | None, _) => {
                self.store.close();
            }
            (Some(Asked::Success | Asked::Anything), _) => {}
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
