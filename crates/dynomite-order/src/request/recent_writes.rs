//! Remembers the last log entry that has written each key, so that a follower can tell whether its
//! own store's answer is stale. Keys may collide in the hash table, so a lookup may give a later
//! entry than the true one.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use crate::interface::{Now, identify_bytes};
use crate::limits::RECENT_WRITE_WINDOW;
use crate::log::Log;
use crate::store::EffectFormat;

const PLACES: u16 = 1 << 14;

#[derive(Debug, Clone, Default)]
pub(super) struct RecentWrites {
    /// For each hash bucket, the last entry that has written one of its keys. Empty until the first
    /// write.
    by_place: Vec<LogIndex>,
    /// `all` is the last entry that may have changed every key, as a flush does. `any` is the last
    /// entry that has written anything.
    all: LogIndex,
    any: LogIndex,
    /// The last entry that was added to the table.
    examined: LogIndex,
    /// The entries after `old` count as recent. `next_old` has the next value of `old`, and when it
    /// takes effect.
    old: LogIndex,
    next_old: (LogIndex, Duration),
}

fn place_of(key: &[u8]) -> usize {
    let [low, high, ..] = identify_bytes(key).to_le_bytes();
    usize::from(u16::from_le_bytes([low, high]) % PLACES)
}

impl RecentWrites {
    /// Clears the table for another log, in which the same indexes may mean different entries.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Records the keys that the log's new entries write. After an idle time, it skips the entries
    /// that the store has already executed, unless a read from this store is in progress
    /// (`is_open`).
    pub(super) fn examine(
        &mut self,
        now: Now,
        log: &Log,
        applied: LogIndex,
        is_open: bool,
        format: &dyn EffectFormat,
    ) {
        let (next, due) = self.next_old;
        let has_paused = now.since_start >= due + RECENT_WRITE_WINDOW;
        if now.since_start >= due {
            self.old = if has_paused { applied } else { next };
            self.next_old = (applied, now.since_start + RECENT_WRITE_WINDOW);
        }
        if has_paused && !is_open && self.examined < applied || self.examined < log.first() {
            (self.all, self.old, self.examined) = (applied, applied, applied);
        }
        for entry in log.after(self.examined).filter(|it| !it.effects.is_empty()) {
            self.any = entry.id.number;
            self.by_place.resize(PLACES.into(), LogIndex::ZERO);
            let mut is_bounded = format.is_repairable(&entry.effects);
            let mut keys = entry.request_keys();
            for unit in format.units(&entry.effects) {
                is_bounded &= !unit.unbounded;
                keys.extend(unit.keys);
            }
            for key in keys {
                self.by_place[place_of(&key)] = self.any;
            }
            if !is_bounded {
                self.all = self.any;
            }
        }
        self.examined = log.last();
    }

    /// The last entry that is known to have written a key.
    pub(super) fn last(&self) -> LogIndex {
        self.any
    }

    /// Whether an entry after `number` may have written one of the keys.
    pub(super) fn has_after(&self, number: LogIndex, keys: impl FnOnce() -> Vec<Bytes>) -> bool {
        let is_written = |key: &Bytes| self.by_place[place_of(key)] > number;
        self.all > number || self.any > number && keys().iter().any(is_written)
    }

    /// Whether one of the keys may have been written in the last few milliseconds, or by an entry
    /// that the store has not executed.
    pub(super) fn has_recent(&self, applied: LogIndex, keys: impl FnOnce() -> Vec<Bytes>) -> bool {
        self.has_after(self.old.min(applied), keys)
    }
}
