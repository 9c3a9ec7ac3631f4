//! Keeps blocked clients in queues, called *lines*. For each key, one replica (the *keeper*) queues
//! the blocked clients of all nodes, oldest first.
//!
//! When a key has *n* elements, the first *n* clients of its line are woken, and try to pop them. A
//! client stays in line until it is unblocked, so it keeps its position if it finds nothing.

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

/// For `XREADGROUP ... CLAIM`, how many times per minimum idle time the store is polled for
/// claimable entries. It is polled at least once a second. The number is low because each poll
/// scans all pending entries.
const POLLS_IN_IDLE_TIME: u32 = 16;

/// Identifies a blocked client by the node that it is connected to, and by the number that this
/// node has given it.
type LineMember = (Asker, u64);

/// Identifies a queue of blocked clients. Clients that wait for the same key with the same `kind`
/// compete for the key's elements.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineId {
    /// The key is the first field, so that queues can be looked up by key alone. This is needed
    /// because a store reports a changed key without its database.
    pub(super) key: Bytes,
    pub(super) database: Database,
    pub(super) kind: Bytes,
}

#[derive(Debug, Default)]
struct Line {
    by_place: BTreeMap<u64, LineMember>,
    /// Whether the store has been asked how many elements the key has, and has not answered yet.
    is_asked: bool,
    /// Whether the key or the queue has changed since the store was asked, so that it must be asked
    /// again.
    is_stale: bool,
    /// Whether the key was an existing stream when the store last answered.
    has_stream: bool,
    /// When to poll the store next for a pending stream entry that these clients may claim.
    poll_at: Duration,
}

impl Line {
    /// The first `count` clients in the queue whose nodes are reachable, according to `heard`.
    /// Clients of unreachable nodes are skipped, but keep their positions.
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
    /// For each blocked client, its position in the order of arrival, and the queues that it is in.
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

    /// Adds a blocked client to the queue of each of its keys. If that would exceed the memory
    /// limit, the client is not added. It then depends on its own node, which retries the command
    /// periodically.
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
            // Check the key again, because the next client may need to be woken. The leaving client
            // may have been woken for an element that it did not take.
            self.review(id);
        }
    }

    pub(super) fn leave_all(&mut self, asker: Asker) {
        while let Some((&client, _)) = self.clients.range((asker, 0)..=(asker, u64::MAX)).next() {
            self.leave(client);
        }
    }

    /// Asks the store how many elements the queue's key has. If no client is left in the queue,
    /// removes the queue instead.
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

    /// Polls the store for changes of stream consumer groups, because `CLIENT TRACKING` does not
    /// report them.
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

    /// Handles an event on the store connection that watches the keys. Returns the clients to wake,
    /// or `None` if the event belongs to an earlier connection.
    pub(super) fn handle(
        &mut self,
        attempt: Attempt,
        event: SideEvent,
        heard: impl Fn(Asker) -> bool,
    ) -> Option<Vec<LineMember>> {
        let sensed = self.sensor.handle(attempt, event)?.into_iter();
        Some(sensed.flat_map(|it| self.take(it, &heard)).collect())
    }

    /// Handles one thing that the store has reported about the watched keys. Returns the clients to
    /// wake.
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
                // Wake all clients if their stream was deleted, because every reader of a consumer
                // group must then get an error.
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
