//! Reads the entries that the own store has executed, for what they mean to the pending writes and the drafts.

use std::collections::BTreeSet;

use super::drafts::Drafts;
use super::journal::Journal;
use super::ledger::Ledger;
use super::rivals::{Receipt, written_at};
use super::write::{Author, LocalWrite};
use crate::log::{Entry, Log};
use crate::view::View;
use crate::{Effect, LocalFormat, Now, Outcomes, WriteKind};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// It is not known which local writes the store has.
    #[default]
    Unknown,
    /// The store, which has the entries up to this one, is asked for its ledger.
    Asking(u64),
    At(u64),
}

#[derive(Debug, Clone, Default)]
pub(super) struct Observer {
    stage: Stage,
    lacks_ledger: bool,
    overwritten: u64,
}

impl Observer {
    /// The entry up to which the journal knows the log.
    pub(super) fn position(&self) -> Option<u64> {
        match self.stage {
            Stage::At(number) => Some(number),
            Stage::Unknown | Stage::Asking(_) => None,
        }
    }

    /// The entry after which the log must keep its entries.
    pub(super) fn needed(&self) -> u64 {
        match self.stage {
            Stage::Asking(number) | Stage::At(number) => number,
            Stage::Unknown => u64::MAX,
        }
    }

    pub(super) fn lacks_ledger(&self) -> bool {
        self.lacks_ledger
    }

    pub(super) fn overwritten(&self) -> u64 {
        self.overwritten
    }

    pub(super) fn stop(&mut self) {
        self.stage = Stage::Unknown;
    }

    /// Returns whether the store must be asked for its ledger now.
    pub(super) fn start(&mut self, applied: u64) -> bool {
        let starts = self.stage == Stage::Unknown;
        if starts {
            self.stage = Stage::Asking(applied);
        }
        starts
    }

    pub(super) fn take_ledger(&mut self, outcomes: &Outcomes, journal: &mut Journal) {
        let (Stage::Asking(number), Ok([text])) = (self.stage, outcomes.as_deref()) else {
            return self.stop();
        };
        let stored = Ledger::parse(&text.bytes());
        (self.stage, self.lacks_ledger) = (Stage::At(number), stored.is_none());
        // After a flush or a restore, the delivered writes must not come back.
        journal.start_from(&stored.unwrap_or_else(|| journal.remembered().clone()));
    }

    pub(super) fn read(
        &mut self,
        view: &View,
        format: &dyn LocalFormat,
        journal: &mut Journal,
        drafts: &mut Drafts,
    ) {
        let (Stage::At(number), Some(log)) = (self.stage, view.life.log()) else {
            return;
        };
        let own = super::author(view);
        for entry in log
            .after(number)
            .take_while(|it| it.id.number <= view.applied)
        {
            let receipt = entry.receipt();
            let is_own = |it: &Receipt| {
                it.rows
                    .iter()
                    .all(|row| row.id.author.datacenter() == own.datacenter())
            };
            if !receipt.as_ref().is_some_and(is_own) {
                self.read_effects(
                    view.now,
                    (log, entry),
                    format,
                    receipt.as_ref(),
                    journal,
                    drafts,
                );
            }
            if let Some(receipt) = receipt {
                self.read_receipt(view.now, own, &receipt, journal, drafts);
            }
        }
        self.stage = Stage::At(view.applied);
    }

    /// The effects of a delivery are no rivals, because its receipt has their true times.
    fn read_effects(
        &mut self,
        now: Now,
        (log, entry): (&Log, &Entry),
        format: &dyn LocalFormat,
        receipt: Option<&Receipt>,
        journal: &mut Journal,
        drafts: &mut Drafts,
    ) {
        let time = written_at(log, entry.id.number);
        // The rescue of a third datacenter repeats changes that the log has shown before.
        let rows = receipt.iter().flat_map(|it| &it.rows);
        let rescued: BTreeSet<_> = rows
            .filter(|it| it.is_executed && it.kind == WriteKind::Rescue)
            .map(|it| &it.key)
            .collect();
        for effect in format.effects(&entry.effects) {
            match effect {
                Effect::Write(write, expiry) => {
                    if !rescued.contains(&write.key) {
                        journal.keep_change(entry.id.number, &write);
                    }
                    let rivals = journal.rivals_mut(&write.key).filter(|_| receipt.is_none());
                    // A draft with pending writes has its own expiry time, and may have the only value for a rescue.
                    if rivals.is_none_or(|it| it.note_effect(write.kind, expiry, time)) {
                        let step = super::step_for(&write.key, write.kind, &write.command, expiry);
                        drafts.note_missing(now, &write.key, journal.chain(&write.key), step);
                    }
                }
                Effect::Flush => {
                    journal.note_flush(time);
                    drafts.make_all_stale();
                    self.lacks_ledger = true;
                }
                Effect::LedgerLost => self.lacks_ledger = true,
            }
        }
    }

    fn read_receipt(
        &mut self,
        now: Now,
        own: Author,
        receipt: &Receipt,
        journal: &mut Journal,
        drafts: &mut Drafts,
    ) {
        for row in &receipt.rows {
            if let Some(rivals) = journal.rivals_mut(&row.key) {
                rivals.note_row(row, own);
            }
            if row.id.author.datacenter() == own.datacenter() {
                self.overwritten += u64::from(row.is_overwritten && row.kind != WriteKind::Rescue);
                let may_differ =
                    |it: &LocalWrite| it.kind == WriteKind::Rescue || it.keeps_expiry();
                if row.is_overwritten || journal.pending(row.id).is_none_or(may_differ) {
                    drafts.note_missing(now, &row.key, None, None);
                }
            }
        }
        journal.settle(&receipt.ledger);
        self.lacks_ledger = false;
    }
}
