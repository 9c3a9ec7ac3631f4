//! The waiting lines of blocked clients. For each key, one replica, the *keeper*, queues the
//! blocked clients of all nodes, oldest first.
//!
//! When a key has *n* elements, the first *n* clients of its line are woken. A client stays in line
//! until it is unblocked, so it keeps its position if its attempt finds nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::{Database, QualifiedKey};

use super::attempt::{LIST, SORTED_SET, group_of};
use super::sensor::{Sensed, Sensor};
use crate::interface::Attempt;
use crate::limits::{BOOKKEEPING_BYTES, MAX_LINES_BYTES, TICK};
use crate::link::{Asker, Links};
use crate::store::SideEvent;

/// How often the store is polled for claimable entries within the minimum idle time of `CLAIM`, but
/// at least once a second. Polls are limited because each one scans all pending entries.
const POLLS_IN_IDLE_TIME: u32 = 16;

/// A blocked client: its coordinator, and the ticket number that the coordinator has given it.
type LineMember = (Asker, u64);

/// Identifies a waiting line. Clients that wait for the same key with the same `kind` compete for
/// its elements.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineId {
    /// The key is the first field, so that lines can be looked up by key alone. A store reports a
    /// changed key without its database.
    pub(super) key: Bytes,
    pub(super) database: Database,
    pub(super) kind: Bytes,
}

#[derive(Debug, Default)]
struct Line {
    by_place: BTreeMap<u64, LineMember>,
    /// A query about the key has been sent to the store, and is not yet answered.
    is_asked: bool,
    /// The key or the line has changed since that query was sent, so the query must be repeated.
    is_stale: bool,
    /// The key is a stream that existed at the last answer.
    has_stream: bool,
    /// When to poll next for an entry that the line's clients may claim.
    poll_at: Duration,
}

impl Line {
    /// The first `count` clients whose coordinators are reachable (`heard`). The other clients keep
    /// their positions, but are skipped.
    fn first(&self, count: usize, heard: impl Fn(Asker) -> bool) -> Vec<LineMember> {
        let clients = self.by_place.values().copied();
        clients
            .filter(|(asker, _)| heard(*asker))
            .take(count)
            .collect()
    }
}

#[derive(Debug)]
pub(crate) struct WaitingLines {
    by_id: BTreeMap<LineId, Line>,
    /// Each client's position in the order of arrival, and the lines that it is in.
    clients: BTreeMap<LineMember, (u64, Vec<LineId>)>,
    last_place: u64,
    bytes: usize,
    sensor: Sensor,
}

fn bytes_of(lines: &[LineId]) -> usize {
    let bytes = |line: &LineId| line.key.len() + line.kind.len() + BOOKKEEPING_BYTES;
    lines.iter().map(bytes).sum()
}

impl WaitingLines {
    pub(crate) fn new(store: Endpoint, has_tracking: bool) -> Self {
        Self {
            by_id: BTreeMap::new(),
            clients: BTreeMap::new(),
            last_place: 0,
            bytes: 0,
            sensor: Sensor::new(store, has_tracking),
        }
    }

    /// Adds a client to the lines of its keys. If that would exceed the memory limit, the client is
    /// not added, and relies on the periodic retries of its coordinator.
    pub(crate) fn join(&mut self, client: LineMember, kind: &[u8], keys: &[QualifiedKey]) {
        self.leave(client);
        // Copy the bytes, because a slice would keep the whole receive buffer alive.
        let kind = Bytes::copy_from_slice(kind);
        let line = |qualified: &QualifiedKey| {
            let (database, key) = qualified.split();
            LineId {
                key: Bytes::copy_from_slice(key),
                database,
                kind: kind.clone(),
            }
        };
        let lines: Vec<LineId> = keys.iter().map(line).collect();
        if self.bytes + bytes_of(&lines) > MAX_LINES_BYTES {
            return;
        }
        self.bytes += bytes_of(&lines);
        self.last_place += 1;
        for id in &lines {
            let line = self.by_id.entry(id.clone()).or_default();
            line.by_place.insert(self.last_place, client);
            self.review(id);
        }
        self.clients.insert(client, (self.last_place, lines));
        self.connect_if_needed();
    }

    pub(crate) fn leave(&mut self, client: LineMember) {
        let Some((place, lines)) = self.clients.remove(&client) else {
            return;
        };
        self.bytes -= bytes_of(&lines);
        for id in &lines {
            if let Some(line) = self.by_id.get_mut(id) {
                line.by_place.remove(&place);
            }
            // The client may have been woken for an element and not have taken it, so the next
            // client may need to be woken.
            self.review(id);
        }
    }

    pub(super) fn leave_all(&mut self, asker: Asker) {
        while let Some((&client, _)) = self.clients.range((asker, 0)..=(asker, u64::MAX)).next() {
            self.leave(client);
        }
    }

    /// Asks the store how many elements the line's key has, or removes the line if it is empty.
    fn review(&mut self, id: &LineId) {
        let Some(line) = self.by_id.get_mut(id) else {
            return;
        };
        if line.is_asked && self.sensor.store.is_open() {
            line.is_stale = true;
        } else if line.by_place.is_empty() {
            self.by_id.remove(id);
        } else if self.sensor.store.is_open() {
            (line.is_asked, line.is_stale) = (true, false);
            self.sensor.ask(id.clone());
        }
    }

    pub(super) fn review_key(&mut self, key: &Bytes) {
        let first = LineId {
            key: key.clone(),
            database: Database::ZERO,
            kind: Bytes::new(),
        };
        let ids = self.by_id.range(first..).map(|(id, _)| id.clone());
        for id in ids.take_while(|id| id.key == key).collect::<Vec<_>>() {
            self.review(&id);
        }
    }

    pub(super) fn review_all(&mut self) {
        for id in self.by_id.keys().cloned().collect::<Vec<_>>() {
            self.review(&id);
        }
    }

    pub(super) fn connect_if_needed(&mut self) {
        if !self.sensor.store.is_open() && !self.by_id.is_empty() {
            self.sensor.open();
            self.by_id.values_mut().for_each(|it| it.is_asked = false);
            self.review_all();
        }
    }

    /// Polls for changes of consumer groups, which the store does not report through tracking.
    pub(super) fn poll_groups(&mut self, now: Duration) {
        if !self.sensor.may_poll() {
            return;
        }
        let mut has_group = false;
        for (id, line) in &mut self.by_id {
            let Some((_, idle)) = group_of(&id.kind) else {
                continue;
            };
            has_group = true;
            if let Some(idle) = idle.filter(|_| line.poll_at <= now + TICK / 2) {
                line.poll_at = now + (idle / POLLS_IN_IDLE_TIME).min(Duration::from_secs(1));
                self.sensor.ask_about_group(id);
            }
        }
        if has_group {
            self.sensor.ask_for_statistics();
        }
    }

    pub(super) fn flush(&mut self, links: &mut Links) {
        links.flush(&mut self.sensor.store);
    }

    /// Returns the clients to wake; `None` for an event of an earlier connection.
    pub(super) fn handle(
        &mut self,
        attempt: Attempt,
        event: SideEvent,
        heard: impl Fn(Asker) -> bool,
    ) -> Option<Vec<LineMember>> {
        let sensed = self.sensor.handle(attempt, event)?.into_iter();
        Some(sensed.flat_map(|it| self.take(it, &heard)).collect())
    }

    /// Returns the clients to wake.
    fn take(&mut self, sensed: Sensed, heard: impl Fn(Asker) -> bool) -> Vec<LineMember> {
        match sensed {
            Sensed::AllChanged => self.review_all(),
            Sensed::Changed(key) => self.review_key(&key),
            Sensed::GroupsChanged => self
                .by_id
                .keys()
                .for_each(|id| self.sensor.ask_about_group(id)),
            Sensed::GroupReady(id, count) => {
                let line = self.by_id.get(&id);
                return line.map_or_default(|it| it.first(count, heard));
            }
            Sensed::Ready(id, count) => {
                let Some(line) = self.by_id.get_mut(&id) else {
                    return Vec::new();
                };
                line.is_asked = false;
                let is_stream = !matches!(&id.kind[..], LIST | SORTED_SET);
                let had_stream = std::mem::replace(&mut line.has_stream, is_stream && count > 0);
                // All readers of a group get an error when their stream is deleted.
                let count = if had_stream && count == 0 {
                    usize::MAX
                } else {
                    count
                };
                let woken = line.first(count, heard);
                if line.is_stale || line.by_place.is_empty() {
                    self.review(&id);
                }
                return woken;
            }
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use slotmap::KeyData;

    use super::*;
    use crate::interface::SessionId;

    #[test]
    fn all_readers_of_a_deleted_stream_are_woken_once() {
        let mut lines = WaitingLines::new(Endpoint::Unix("/store".to_owned()), true);
        let id = LineId {
            database: Database::ZERO,
            key: "k".into(),
            kind: "a group".into(),
        };
        for ticket in 0..3 {
            lines.join((None, ticket), &id.kind, &[Database::ZERO.qualify(b"k")]);
        }
        let woken = |count| lines.take(Sensed::Ready(id.clone(), count), |_| true).len();
        assert_eq!([1, 0, 0].map(woken), [1, 3, 0]);
    }

    #[test]
    fn the_oldest_clients_of_living_coordinators_are_woken_and_nothing_stays() {
        let mut lines = WaitingLines::new(Endpoint::Unix("/store".to_owned()), true);
        let peer = Some(SessionId::from(KeyData::from_ffi(1)));
        let id = LineId {
            database: Database::ZERO,
            key: "k".into(),
            kind: "l".into(),
        };
        let clients = [(peer, 9), (None, 1), (peer, 3), (None, 2)];
        for client in clients {
            lines.join(client, b"l", &[Database::ZERO.qualify(b"k")]);
        }
        let ready = |count| Sensed::Ready(id.clone(), count);
        assert_eq!(lines.take(ready(0), |_| true), []);
        assert_eq!(lines.take(ready(2), |_| true), clients[..2]);
        assert_eq!(lines.take(ready(1), |asker| asker != peer), [(None, 1)]);
        lines.leave_all(peer);
        assert_eq!(lines.take(ready(9), |_| true), [(None, 1), (None, 2)]);
        lines.leave_all(None);
        lines.join(
            (None, 4),
            b"l",
            &[Database::ZERO.qualify(&vec![0; MAX_LINES_BYTES])],
        );
        assert_eq!(lines.take(ready(9), |_| true), []);
        assert_eq!(
            (lines.by_id.len(), lines.clients.len(), lines.bytes),
            (0, 0, 0)
        );
    }
}
