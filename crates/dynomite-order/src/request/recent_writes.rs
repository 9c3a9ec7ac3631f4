//! The last entry that has written each key. Keys share places, so an answer may name a later entry.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use crate::interface::{Now, identify_bytes};
use crate::limits::RECENT_WRITE;
use crate::log::Log;
use crate::store::EffectFormat;

const PLACES: u16 = 1 << 14;

#[derive(Debug, Clone, Default)]
pub(super) struct RecentWrites {
    /// The first write allocates the table.
    by_place: Vec<LogIndex>,
    /// The last entry that may have written any key, and the last that has written a key.
    all: LogIndex,
    any: LogIndex,
    /// The last entry that the table has.
    examined: LogIndex,
    /// The entries after `old` are recent. `next_old` takes its place at that time.
    old: LogIndex,
    next_old: (LogIndex, Duration),
}

fn place_of(key: &[u8]) -> usize {
    let [low, high, ..] = identify_bytes(key).to_le_bytes();
    usize::from(u16::from_le_bytes([low, high]) % PLACES)
}

impl RecentWrites {
    /// For another log, in which the same numbers may mean other entries.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Takes in the new entries of the log. After a pause in which no read `is_open`, only those that the store
    /// lacks are read.
    pub(super) fn examine(
        &mut self,
        now: Now,
        log: &Log,
        applied: LogIndex,
        is_open: bool,
        format: &dyn EffectFormat,
    ) {
        let (next, due) = self.next_old;
        let has_paused = now.since_start >= due + RECENT_WRITE;
        if now.since_start >= due {
            self.old = if has_paused { applied } else { next };
            self.next_old = (applied, now.since_start + RECENT_WRITE);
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

    /// The same for the entries of the last moments, and all that the store lacks.
    pub(super) fn has_recent(&self, applied: LogIndex, keys: impl FnOnce() -> Vec<Bytes>) -> bool {
        self.has_after(self.old.min(applied), keys)
    }
}
