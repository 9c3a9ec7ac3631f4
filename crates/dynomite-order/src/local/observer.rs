//! Reads the log entries that this replica's store has executed. From them it learns which local
//! writes the home has confirmed, and which overlays (temporary key copies) are out of date.

use std::collections::BTreeMap;

use dynomite_protocol::order::LogIndex;

use super::concurrent::{DeliveryRecord, ForeignEntry, written_at};
use super::journal::Journal;
use super::overlays::Overlays;
use super::store::{Effect, LocalFormat, WriteKind};
use super::versions::VersionVector;
use super::write::{Author, LocalWrite};
use crate::interface::Now;
use crate::log::Log;
use crate::store::Outcomes;
use crate::view::View;

/// The most log entries that are read again to find the changes that a *rescue* (a saved copy of a
/// key's value) has missed. Few are needed, because a rescue arrives after just one store request
/// and one message.
const MOST_READ_AGAIN: u64 = 4096;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// It is not known which local writes the store has.
    #[default]
    Unknown,
    /// The store has the entries up to this index, and was asked for its version vector.
    Asking(LogIndex),
    At(LogIndex),
}

#[derive(Debug, Clone, Default)]
pub(super) struct Observer {
    stage: Stage,
    /// The journal offset up to which `complete_rescues` has handled the rescues.
    place: u64,
    lacks_versions: bool,
    overwritten: u64,
}

impl Observer {
    /// The last log entry that the observer has read.
    pub(super) fn position(&self) -> Option<LogIndex> {
        match self.stage {
            Stage::At(number) => Some(number),
            Stage::Unknown | Stage::Asking(_) => None,
        }
    }

    /// The log must not compact the entries after this index.
    pub(super) fn needed(&self) -> LogIndex {
        match self.stage {
            Stage::Asking(number) | Stage::At(number) => number,
            Stage::Unknown => LogIndex::MAX,
        }
    }

    pub(super) fn lacks_versions(&self) -> bool {
        self.lacks_versions
    }

    pub(super) fn overwritten(&self) -> u64 {
        self.overwritten
    }

    pub(super) fn stop(&mut self) {
        self.stage = Stage::Unknown;
    }

    /// Starts to observe at the entry `applied`, unless already started. Returns whether the caller
    /// must now read the store's version vector, which says which local writes the store has.
    pub(super) fn start(&mut self, applied: LogIndex) -> bool {
        let starts = self.stage == Stage::Unknown;
        if starts {
            self.stage = Stage::Asking(applied);
        }
        starts
    }

    pub(super) fn handle_versions(&mut self, outcomes: &Outcomes, journal: &mut Journal) {
        let (Stage::Asking(number), Ok([text])) = (self.stage, outcomes.as_deref()) else {
            return self.stop();
        };
        let stored = VersionVector::parse(&text.bytes());
        (self.stage, self.lacks_versions) = (Stage::At(number), stored.is_none());
        self.place = journal.end();
        // A flush or a restore deletes the store's version vector. Use the remembered vector then,
        // so that delivered writes are not sent again.
        journal.start_from(&stored.unwrap_or_else(|| journal.remembered().clone()));
    }

    pub(super) fn read(
        &mut self,
        view: &View,
        format: &dyn LocalFormat,
        journal: &mut Journal,
        overlays: &mut Overlays,
    ) {
        let (Stage::At(number), Some(log)) = (self.stage, view.life.log()) else {
            return;
        };
        let own = super::author(view);
        self.complete_rescues((log, number), format, own, journal);
        for entry in log.between(number, view.applied) {
            let (number, entry) = (entry.id.number, ForeignEntry::read(entry, format, own));
            for write in entry.new_writes() {
                journal.keep_change(number, write);
            }
            self.read_effects(view.now, &entry, written_at(log, number), journal, overlays);
            if let Some(record) = entry.record {
                self.read_record(view.now, own, &record, journal, overlays);
            }
        }
        self.stage = Stage::At(view.applied);
    }

    /// Finds the changes that each new *rescue* has missed, and keeps them for replay. A rescue is
    /// a saved copy of a key's value. It has missed the log entries between the read of that value
    /// and its arrival in this journal.
    fn complete_rescues(
        &mut self,
        (log, position): (&Log, LogIndex),
        format: &dyn LocalFormat,
        own: Author,
        journal: &mut Journal,
    ) {
        let recent = log.first().max(position.back(MOST_READ_AGAIN))..position;
        let mut starts = BTreeMap::new();
        for rescue in journal.rescues_from(std::mem::replace(&mut self.place, journal.end())) {
            let seen = rescue.last_seen_entry();
            if recent.contains(&seen) {
                let start = starts.entry(rescue.key.clone()).or_insert(seen);
                *start = seen.min(*start);
            }
        }
        starts.retain(|key, start| journal.rewind_changes(key, *start));
        let first = starts.values().copied().min().unwrap_or(position);
        for entry in log.between(first, position) {
            let number = entry.id.number;
            for write in ForeignEntry::read(entry, format, own).new_writes() {
                if starts.get(&write.key).is_some_and(|start| *start < number) {
                    journal.keep_change(number, write);
                }
            }
        }
    }

    /// Updates the conflicts and the overlays (temporary key copies) from the commands of an entry.
    /// If the entry holds delivered local writes, `read_record` finds the conflicts instead,
    /// because only the `DeliveryRecord` has the times of the original writes.
    fn read_effects(
        &mut self,
        now: Now,
        entry: &ForeignEntry,
        time: Option<u64>,
        journal: &mut Journal,
        overlays: &mut Overlays,
    ) {
        for effect in &entry.effects {
            match *effect {
                Effect::Write(ref write, expiry) => {
                    let concurrent = journal
                        .concurrent_mut(&write.key)
                        .filter(|_| entry.record.is_none());
                    // Do not apply an expiry or eviction at the home to the overlay. An overlay
                    // with pending writes has its own expiry time, and may hold the only value from
                    // which the home can restore the key.
                    if concurrent.is_none_or(|it| it.note_effect(write.kind, expiry, time)) {
                        let step = super::step_for(&write.key, write.kind, &write.command, expiry);
                        overlays.note_missing(now, &write.key, journal.chain(&write.key), step);
                    }
                }
                Effect::Flush => {
                    journal.note_flush(time);
                    overlays.make_all_stale();
                    self.lacks_versions = true;
                }
                Effect::VersionsLost => self.lacks_versions = true,
            }
        }
    }

    fn read_record(
        &mut self,
        now: Now,
        own: Author,
        record: &DeliveryRecord,
        journal: &mut Journal,
        overlays: &mut Overlays,
    ) {
        for row in &record.rows {
            let mut is_recreated = false;
            if let Some(concurrent) = journal.concurrent_mut(&row.key) {
                // Detect that the key was emptied at the home, and that this change has recreated
                // it. The key's overlay (local copy) must then be rebuilt, because it may still
                // have the old expiry time.
                is_recreated = row.kind == WriteKind::Change
                    && concurrent.touched_at > 0
                    && concurrent.expiry != row.expiry;
                concurrent.note_row(row, own);
            }
            if row.id.author.datacenter() == own.datacenter() {
                self.overwritten += u64::from(row.is_loss());
                let may_differ =
                    |it: &LocalWrite| it.kind == WriteKind::Rescue || it.keeps_expiry();
                if row.is_overwritten
                    || is_recreated
                    || journal.pending(row.id).is_none_or(may_differ)
                {
                    overlays.note_missing(now, &row.key, None, None);
                }
            }
        }
        journal.settle(&record.versions);
        self.lacks_versions = false;
    }
}
