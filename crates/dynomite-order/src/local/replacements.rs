//! When keys were last replaced or deleted. A sender that has copied the home has not read those entries,
//! and its older writes would otherwise bring a deleted key back.

use std::collections::BTreeMap;

use super::rivals::written_at;
use super::write::{Author, LocalWrite};
use crate::log::Log;
use crate::{Effect, Expiry, LocalFormat, WriteKind, identify_bytes};

/// The table has at least the last so many keys, and at most twice as many.
const KEYS: usize = 100_000;

#[derive(Debug, Clone, Default)]
pub(crate) struct Replacements {
    /// Rings without local writes do not pay for the table.
    is_needed: bool,
    read: u64,
    /// By the hash of the key: the time, and the datacenter of a delivered write.
    newer: BTreeMap<u64, (u64, Author)>,
    older: BTreeMap<u64, (u64, Author)>,
    flushed_at: u64,
}

impl Replacements {
    /// Reads the entries that have committed since the last call.
    pub(crate) fn read(&mut self, log: &Log, format: &dyn LocalFormat, is_wished: bool) {
        let after = std::mem::replace(&mut self.read, log.committed());
        for entry in log
            .after(after)
            .take_while(|it| it.id.number <= log.committed())
        {
            let receipt = entry.receipt();
            self.is_needed |= is_wished || receipt.is_some();
            let Some(time) = self
                .is_needed
                .then(|| written_at(log, entry.id.number))
                .flatten()
            else {
                continue;
            };
            if let Some(receipt) = receipt {
                for row in receipt
                    .rows
                    .iter()
                    .filter(|it| it.is_executed && it.kind == WriteKind::Replace)
                {
                    self.note(
                        &row.key,
                        row.id.unix_millis().min(time),
                        row.id.author.datacenter(),
                    );
                }
                continue;
            }
            for effect in format.effects(&entry.effects) {
                match effect {
                    // A removal may be an expiry. A client's deletion has a second effect.
                    Effect::Write(write, expiry)
                        if write.kind == WriteKind::Replace && expiry != Some(Expiry::ABSENT) =>
                    {
                        self.note(&write.key, time, Author::default());
                    }
                    Effect::Write(..) | Effect::LedgerLost => {}
                    Effect::Flush => self.flushed_at = time,
                }
            }
        }
    }

    fn note(&mut self, key: &[u8], time: u64, datacenter: Author) {
        if self.newer.len() >= KEYS {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(identify_bytes(key), (time, datacenter));
    }

    /// When another datacenter has replaced the key after this write; 0 if that is not known.
    pub(super) fn after(&self, write: &LocalWrite) -> u64 {
        let hash = identify_bytes(&write.key);
        let found = self.newer.get(&hash).or_else(|| self.older.get(&hash));
        let foreign = found.filter(|(_, datacenter)| *datacenter != write.id.author.datacenter());
        let time = foreign.map_or(0, |(time, _)| *time).max(self.flushed_at);
        if time > write.id.unix_millis() {
            time
        } else {
            0
        }
    }
}
