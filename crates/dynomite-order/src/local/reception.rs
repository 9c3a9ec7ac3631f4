//! Receives *deliveries*, which are batches of local writes from other datacenters. The home's
//! leader executes them one at a time. It skips the writes that it has already executed, so a
//! repeated delivery is harmless.
//!
//! ```text
//!   Idle ─ the store is idle ─▶ Asking ─ the version vector and the keys' expiry times ─▶ Ready ─▶ Writing ─ its entry ─▶ Idle
//! ```
//!
//! The store gets no other write between the read in `Asking` and the transaction in `Writing`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::order::LEDGER_KEY;

use super::concurrent::{ConcurrentWrites, DeliveryRecord, ForeignEntry, Row, written_at};
use super::delivery::{Delivery, Item};
use super::replacements::Replacements;
use super::rescued_writes::RescuedWrites;
use super::store::{Effect, Expiry, LocalFormat, Step, Transaction, WriteKind};
use super::versions::VersionVector;
use super::write::WriteId;
use crate::interface::{Protection, Recipient};
use crate::log::Log;
use crate::store::{Outcome, Outcomes};
use crate::view::View;

/// The most deliveries in the queue. Further deliveries are dropped, and their senders retry them.
const MOST_WAITING: usize = 64;

#[derive(Debug, Clone, Default)]
enum Stage {
    #[default]
    Idle,
    Asking(Recipient, Delivery),
    Ready(Recipient, Delivery, Vec<Outcome>),
    /// The store is executing the delivery. The record has one row for each write, and each range
    /// says which commands belong to that write.
    Writing(Recipient, DeliveryRecord, Vec<Range<usize>>),
    /// The store has executed the delivery. This record of the results will be attached to the next
    /// log entry.
    Written(DeliveryRecord),
}

#[derive(Debug, Clone, Default)]
pub(super) struct Reception {
    waiting: VecDeque<(Recipient, Delivery)>,
    stage: Stage,
    replacements: Replacements,
    rescued: RescuedWrites,
}

impl Reception {
    pub(super) fn push(&mut self, from: Recipient, mut delivery: Delivery, clock_shift: i64) {
        for item in &mut delivery.items {
            item.shift(clock_shift);
            self.replacements
                .complete(&item.write, &mut item.concurrent);
        }
        if self.waiting.len() < MOST_WAITING {
            self.waiting.push_back((from, delivery));
        }
    }

    /// Updates the tombstones (when each key was last replaced or deleted) from the log. Every
    /// replica does this, because it may become the next leader.
    pub(super) fn read_log(&mut self, log: &Log, format: &dyn LocalFormat, is_desired: bool) {
        self.replacements.read(log, format, is_desired);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && matches!(self.stage, Stage::Idle)
    }

    /// Whether a batch of local writes needs the store for itself, so that the leader must send the
    /// store no other request. Other requests continue once the batch's transaction is sent.
    pub(super) fn needs_store(&self) -> bool {
        !self.is_idle() && !matches!(self.stage, Stage::Writing(..) | Stage::Written(_))
    }

    /// Drops the waiting batches of local writes, because this replica is not the leader. A
    /// transaction that the store already has still becomes a log entry.
    pub(super) fn close(&mut self) {
        (self.waiting, self.rescued) = Default::default();
        if matches!(self.stage, Stage::Ready(..)) {
            self.stage = Stage::Idle;
        }
    }

    /// Forgets the waiting batches and the transaction in flight, because the store's data was
    /// replaced or rolled back. The times at which keys were replaced or deleted (tombstones) stay
    /// valid.
    pub(super) fn forget_store(&mut self) {
        (self.waiting, self.stage, self.rescued) = Default::default();
        self.replacements.rewind();
    }

    /// Returns the next transaction for the store, if any. The store must be idle, and all its
    /// changes must be in the log.
    pub(super) fn next(
        &mut self,
        view: &View,
        log: &Log,
        format: &dyn LocalFormat,
    ) -> Option<Transaction> {
        match std::mem::take(&mut self.stage) {
            Stage::Idle => {
                let (from, delivery) = self.waiting.pop_front()?;
                let keys = delivery
                    .items
                    .iter()
                    .map(|it| Step::ReadExpiry(it.write.key.clone()));
                let steps = keys
                    .chain([Step::ReadRecord(LEDGER_KEY), self.rescued.question()])
                    .collect();
                self.stage = Stage::Asking(from, delivery);
                Some(Transaction::Read(steps))
            }
            Stage::Ready(from, mut delivery, mut outcomes) => {
                if !self.rescued.handle_answer(&outcomes.pop()?) {
                    self.waiting.push_front((from, delivery));
                    return self.next(view, log, format);
                }
                self.decide(view, log, format, from, &mut delivery, &outcomes)
                    .or_else(|| self.next(view, log, format))
            }
            stage => {
                self.stage = stage;
                None
            }
        }
    }

    fn decide(
        &mut self,
        view: &View,
        log: &Log,
        format: &dyn LocalFormat,
        from: Recipient,
        delivery: &mut Delivery,
        outcomes: &[Outcome],
    ) -> Option<Transaction> {
        let (now, has) = (view.now.unix_millis, |rule| view.protections.has(rule));
        let stored = VersionVector::parse(&outcomes.last()?.bytes());
        let (mut versions, concurrent) = catch_up(delivery, log, format)?;
        // Log a `DeliveryRecord` even without new writes if the store has delivered writes that the
        // log does not report. That happens after a repair that has kept a store's own values (a
        // salvage).
        let lacks_record = |it: &Item| {
            !versions.has(it.write.id) && stored.as_ref().is_some_and(|all| all.has(it.write.id))
        };
        let owes_record = stored.is_none() || delivery.items.iter().any(lacks_record);
        if let Some(stored) = &stored {
            versions.merge(stored);
        }
        if !versions.has_all(&delivery.after) && has(Protection::Sequence) {
            return None;
        }
        let executed = versions.clone();
        let (mut steps, mut rows, mut ranges) = (Vec::new(), Vec::new(), Vec::new());
        let (mut expiries, mut emptied) = (BTreeMap::new(), BTreeSet::new());
        for (item, found) in delivery.items.iter().zip(outcomes) {
            let write = &*item.write;
            if versions.has(write.id) && has(Protection::VersionVector) {
                continue;
            }
            if item.is_late(now) {
                break;
            }
            let (concurrent, start) = (&concurrent[&write.key], steps.len());
            let expiry = expiries.entry(&write.key).or_insert(Expiry(found.number()));
            let is_outdated = concurrent.overwrite(write)
                || self
                    .replacements
                    .have_overtaken(&write.key, write.id, &executed);
            let is_overwritten = is_outdated && has(Protection::ConcurrentWrites)
                || item.is_lost_extension(*expiry, now);
            let is_restored =
                write.kind != WriteKind::Expire && self.rescued.has(&write.key, write.id);
            if write.kind == WriteKind::Change && !is_overwritten && !has(Protection::Ttl) {
                steps.push(Step::Run(write.command.clone()));
            } else if !is_overwritten && !is_restored {
                steps.extend(item.steps(concurrent, &executed, expiry, now));
            }
            let is_executed = steps.len() > start;
            if write.kind == WriteKind::Rescue && is_executed {
                self.rescued.insert(&write.key, &write.includes, &versions);
            }
            if write.kind == WriteKind::Change && write.after == Expiry::ABSENT {
                emptied.insert(&write.key);
            }
            // If a change has emptied the key at the sender, read the key's expiry time afterwards.
            // Only the store knows whether the key is empty here too.
            if *expiry == Expiry::NEVER && emptied.contains(&write.key) {
                steps.push(Step::ReadExpiry(write.key.clone()));
            }
            versions.add(write.id);
            ranges.push(start..steps.len());
            let (id, key, kind) = (write.id, write.key.clone(), write.kind);
            rows.push(Row {
                id,
                key,
                kind,
                expiry: *expiry,
                is_executed,
                is_overwritten,
            });
        }
        if rows.is_empty() && !owes_record {
            return None;
        }
        versions.fold_old_authors(delivery.sender.datacenter());
        steps.push(Step::WriteRecord(LEDGER_KEY, versions.text()));
        steps.extend(self.rescued.save(&versions));
        self.stage = Stage::Writing(from, DeliveryRecord { versions, rows }, ranges);
        Some(Transaction::Batch(steps))
    }

    /// Handles the store's replies to a transaction. If the store has refused the batch of local
    /// writes, returns the batch's sender and the error.
    pub(super) fn finish(&mut self, outcomes: Outcomes) -> Option<(Recipient, Bytes)> {
        self.stage = match (std::mem::take(&mut self.stage), outcomes) {
            (Stage::Asking(from, _) | Stage::Writing(from, ..), Err(error)) => {
                self.rescued = RescuedWrites::default();
                return Some((from, error));
            }
            (Stage::Asking(from, delivery), Ok(outcomes)) => Stage::Ready(from, delivery, outcomes),
            (Stage::Writing(_, mut record, ranges), Ok(outcomes)) => {
                log_rejections(&outcomes);
                for (row, range) in record.rows.iter_mut().zip(ranges) {
                    row.handle_outcomes(&outcomes[range]);
                }
                Stage::Written(record)
            }
            (stage, _) => stage,
        };
        None
    }

    pub(super) fn take_record(&mut self) -> Option<DeliveryRecord> {
        match std::mem::take(&mut self.stage) {
            Stage::Written(record) => return Some(record),
            stage => self.stage = stage,
        }
        None
    }
}

/// Logs the writes that the store has rejected. It logs one line for each distinct error, because a
/// batch may have thousands of writes.
fn log_rejections(outcomes: &[Outcome]) {
    let mut counts = BTreeMap::<_, u64>::new();
    for error in outcomes.iter().filter_map(Outcome::error) {
        *counts
            .entry(Gist::of_answer(error).to_string())
            .or_default() += 1;
    }
    for (error, count) in counts {
        tracing::warn!(
            count,
            error,
            "the store has rejected delivered writes of another datacenter"
        );
    }
}

/// Brings a batch of local writes up to date with the log entries that its sender has not seen.
/// Returns the updated version vector, and the conflicting writes for each key. Also adds the
/// changes in those entries to the batch's rescues (saved key values). Returns `None` if the log
/// does not have all those entries.
fn catch_up(
    delivery: &mut Delivery,
    log: &Log,
    format: &dyn LocalFormat,
) -> Option<(VersionVector, BTreeMap<Bytes, ConcurrentWrites>)> {
    if delivery.seen.history != log.history() || !log.reaches(delivery.seen.entry) {
        return None;
    }
    let mut versions = delivery.versions.clone();
    // Iterate in reverse, so that each key keeps the conflicts of its oldest write. That write has
    // the most conflicts.
    let mut concurrent: BTreeMap<_, _> = delivery
        .items
        .iter()
        .rev()
        .map(|it| (it.write.key.clone(), it.concurrent))
        .collect();
    let mut rescues: Vec<_> = delivery
        .items
        .iter_mut()
        .filter(|it| it.write.kind == WriteKind::Rescue)
        .collect();
    for entry in log.after(delivery.seen.entry.number) {
        let id = WriteId::of_entry(entry.id.number);
        // If the entry holds another datacenter's local writes, its `DeliveryRecord` is enough to
        // find conflicts. Decode its commands only if a rescue needs them.
        let seen = ForeignEntry::read_unless(entry, format, |it| {
            rescues.is_empty() || it.is_for(delivery.sender)
        });
        for write in seen
            .new_writes()
            .filter(|it| concurrent.contains_key(&it.key))
        {
            for rescue in rescues
                .iter_mut()
                .filter(|it| it.write.key == write.key && !it.write.has_seen(id))
            {
                rescue.missed.extend(write.change().cloned());
            }
        }
        if let Some(record) = seen.record {
            versions.merge(&record.versions);
            for row in &record.rows {
                if let Some(concurrent) = concurrent.get_mut(&row.key) {
                    concurrent.note_row(row, delivery.sender);
                }
            }
            continue;
        }
        let time = written_at(log, entry.id.number);
        for effect in seen.effects {
            match effect {
                Effect::Write(write, expiry) => {
                    if let Some(concurrent) = concurrent.get_mut(&write.key) {
                        concurrent.note_effect(write.kind, expiry, time);
                    }
                }
                Effect::Flush => concurrent.values_mut().for_each(|it| it.note_flush(time)),
                Effect::VersionsLost => {}
            }
        }
    }
    Some((versions, concurrent))
}
