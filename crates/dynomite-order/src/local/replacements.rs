//! Keeps tombstones at the home: the times at which keys were last replaced or deleted. A replica
//! in another datacenter that has made a full copy of the home has not seen those log entries.
//! Without tombstones, its older local writes would recreate a deleted key.

use std::collections::BTreeMap;

use dynomite_protocol::order::LogIndex;

use super::concurrent::{ConcurrentWrites, DeliveryRecord, written_at};
use super::store::{Effect, Expiry, LocalFormat, WriteKind};
use super::versions::VersionVector;
use super::write::{LocalWrite, WriteId};
use crate::interface::identify_bytes;
use crate::log::Log;

/// The table remembers at least this many recent keys, and at most twice as many.
const KEYS: usize = 100_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Replacements {
    /// Whether local writes are in use. The table is filled only then, so that other rings do not
    /// pay for it.
    is_needed: bool,
    read: LogIndex,
    /// For each key hash, when the key was last replaced. If a local write has replaced the key,
    /// the value also has that write's id.
    newer: BTreeMap<u64, (u64, WriteId)>,
    older: BTreeMap<u64, (u64, WriteId)>,
    flushed_at: u64,
}

impl Replacements {
    /// Reads the entries that have committed since the last call.
    pub(super) fn read(&mut self, log: &Log, format: &dyn LocalFormat, is_desired: bool) {
        let after = std::mem::replace(&mut self.read, log.committed());
        for entry in log.between(after, log.committed()) {
            let record = entry.attachment::<DeliveryRecord>();
            self.is_needed |= is_desired || record.is_some();
            let Some(time) = self
                .is_needed
                .then(|| written_at(log, entry.id.number))
                .flatten()
            else {
                continue;
            };
            if let Some(record) = record {
                for row in record
                    .rows
                    .iter()
                    .filter(|it| it.is_executed && it.kind == WriteKind::Replace)
                {
                    self.note(&row.key, row.id.unix_millis().min(time), row.id);
                }
                continue;
            }
            for effect in format.effects(&entry.effects) {
                match effect {
                    // Ignore a removal, because it may be an expiry. A client's deletion is logged
                    // with a second command, which does count as a replacement.
                    Effect::Write(write, expiry)
                        if write.kind == WriteKind::Replace && expiry != Some(Expiry::ABSENT) =>
                    {
                        self.note(&write.key, time, WriteId::default());
                    }
                    Effect::Write(..) | Effect::VersionsLost => {}
                    Effect::Flush => self.flushed_at = time,
                }
            }
        }
    }

    /// Makes the next `read` start at the beginning of the log, because a replaced log may have
    /// different entries at the same indexes.
    pub(super) fn rewind(&mut self) {
        self.read = LogIndex::ZERO;
    }

    fn note(&mut self, key: &[u8], time: u64, id: WriteId) {
        if self.newer.len() >= KEYS {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(identify_bytes(key), (time, id));
    }

    fn last_of(&self, key: &[u8]) -> Option<(u64, WriteId)> {
        let hash = identify_bytes(key);
        self.newer
            .get(&hash)
            .or_else(|| self.older.get(&hash))
            .copied()
    }

    /// Whether a later write from the same datacenter as `write` has replaced the key. At `DC_ONE`,
    /// a rack that was cut off can deliver such stale writes.
    pub(super) fn have_overtaken(
        &self,
        key: &[u8],
        write: WriteId,
        executed: &VersionVector,
    ) -> bool {
        self.last_of(key).is_some_and(|(_, id)| {
            id.author.datacenter() == write.author.datacenter() && id > write && executed.has(id)
        })
    }

    /// Updates `concurrent` with the last replacement of the key and the last flush, because the
    /// sender of `write` may have missed them.
    pub(super) fn complete(&self, write: &LocalWrite, concurrent: &mut ConcurrentWrites) {
        let mut latest = self.flushed_at;
        match self.last_of(&write.key) {
            Some((_, id)) if id.author.datacenter() == write.id.author.datacenter() => {
                concurrent.note_own_end(id);
            }
            Some((time, _)) => latest = latest.max(time),
            None => {}
        }
        if latest > write.id.unix_millis() {
            concurrent.note(WriteKind::Replace, latest);
        }
    }
}

#[cfg(test)]
mod tests {

    use dynomite_protocol::home::DatacenterId;

    use super::*;
    use crate::interface::NodeId;
    use crate::local::write::Author;

    #[test]
    fn a_replacement_overtakes_the_older_writes_of_other_racks_unless_the_home_has_lost_it() {
        let id = |start, timestamp| WriteId {
            timestamp,
            author: Author::new(DatacenterId::of("west"), NodeId(start)),
        };
        let (mut table, executed) = (
            Replacements::default(),
            std::iter::once(id(1, 50)).collect(),
        );
        table.note(b"key", 0, id(1, 50));
        assert!(table.have_overtaken(b"key", id(2, 49), &executed));
        assert!(!table.have_overtaken(b"key", id(2, 51), &executed));
        assert!(!table.have_overtaken(b"other", id(2, 49), &executed));
        assert!(!table.have_overtaken(b"key", id(2, 49), &VersionVector::default()));
    }
}
