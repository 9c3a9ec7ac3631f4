//! Handles a follower's store that has rejected a replicated command, until the affected keys have
//! correct values again. See [`rejection`](crate::rejection) for the design.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::{LogIndex, Rejections};

use super::Driver;
use super::damage::{Damage, Stage};
use super::receipts::Receipts;
use crate::interface::Now;
use crate::log::{Log, Span};
use crate::rejection::shortcut;
use crate::store::{DumpLimit, EffectFormat, Marking, Store};

const REJECTION_WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the recovery after the store has rejected a replicated command.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recovery {
    /// The entries and keys that are in doubt. Until those keys have correct values, the store gets
    /// no further entries, and the replica confirms none.
    damage: Option<Damage>,
    /// The leader's values that undo this store's uncommitted entries. They are kept until the
    /// store is known to have them. The store gets no later entry meanwhile, so it is safe to send
    /// the values again.
    suffix_values: Option<Bytes>,
    counts: Rejections,
    /// Set if the store has rejected a replicated command while a peer runs a newer store version.
    /// This store may not know that version's commands.
    cannot_repeat: bool,
    /// Until this time, further rejections are counted but not logged.
    quiet_until: Duration,
}

impl Recovery {
    /// Marks the entries in `span` as being in doubt, because the store has rejected one of their
    /// commands. Returns `None` if the keys that they write are unknown.
    fn begin(&mut self, now: Now, format: &dyn EffectFormat, log: &Log, span: Span) -> Option<()> {
        self.counts.commands = Damage::commands(format, log, span);
        let damage = Damage::new(format, log, span)?;
        // Rate-limit the warning, because a client may send the same command thousands of times in
        // a second.
        if now.since_start >= self.quiet_until {
            self.quiet_until = now.since_start + REJECTION_WARNING_INTERVAL;
            tracing::warn!(
                commands = self.counts.commands.join(" "),
                keys = damage.keys().len(),
                count = self.counts.repaired + 1,
                "the store has rejected one of these commands: their keys get the leader's values"
            );
        }
        self.damage = Some(damage);
        Some(())
    }

    fn enter(&mut self, stage: Stage) {
        if let Some(damage) = &mut self.damage {
            damage.enter(stage);
        }
    }

    pub(super) fn note_suffix_repair(&mut self, values: &Bytes) {
        self.suffix_values = (!values.is_empty()).then(|| values.clone());
    }

    /// Records that the store has executed everything that it was sent, and has rejected nothing.
    pub(super) fn note_idle(&mut self) {
        self.suffix_values = None;
    }

    pub(super) fn withholds_entries(&self) -> bool {
        self.damage.is_some() || self.suffix_values.is_some()
    }

    pub(super) fn note_copy(&mut self) {
        (self.cannot_repeat, self.counts.awaits_copy) = (false, false);
    }

    pub(super) fn abandon(&mut self) {
        (self.damage, self.suffix_values) = (None, None);
    }

    pub(crate) fn cannot_repeat(&self) -> bool {
        self.cannot_repeat
    }

    pub(crate) fn rejections(&self) -> Option<Box<Rejections>> {
        let all = Rejections {
            repairing: self.damage.is_some(),
            ..self.counts.clone()
        };
        (all != Rejections::default()).then(|| Box::new(all))
    }
}

impl<S: Store> Driver<S> {
    pub(crate) fn damage(&self) -> Option<&Damage> {
        self.recovery.damage.as_ref()
    }

    pub(crate) fn tick(&mut self) {
        self.recovery.damage.iter_mut().for_each(Damage::tick);
    }

    /// Whether to ask the leader now for its values of the keys in doubt. See
    /// [`Damage::take_due_request`].
    pub(crate) fn take_due_request(&mut self) -> bool {
        let damage = self.recovery.damage.as_mut();
        damage.is_some_and(Damage::take_due_request)
    }

    pub(crate) fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// Handles the store's report that it has rejected a replicated command. An error says why the
    /// affected keys cannot be repaired with the leader's values.
    pub(crate) fn note_rejection(&mut self, now: Now, log: &Log) -> Result<(), &'static str> {
        match self.damage().map(Damage::stage) {
            Some(Stage::Undoing | Stage::Repairing) => {
                return Err("also the repaired values of its keys");
            }
            Some(_) => return Ok(()),
            None => {}
        }
        let (format, after, last) = (self.store.effect_format(), self.applied, self.fed);
        let span = Span { after, last };
        self.recovery
            .begin(now, format, log, span)
            .ok_or("the affected keys are unknown")?;
        // Lower or remove the store's log position marker at once. Saving the replica's persistent
        // Raft state would also invalidate the marker, but may take long on a slow volume.
        let marking = self.applied_position.lower(log, after);
        self.store.feed(Vec::new(), last, marking);
        Ok(())
    }

    /// Sends the store the repair entry `number`, in place of the entries before it. That entry has
    /// the leader's values of the keys in doubt.
    pub(crate) fn feed_repair(&mut self, log: &Log, number: LogIndex) {
        let Some(span) = self.damage().map(Damage::span) else {
            return;
        };
        // First resend any values that undo this store's uncommitted entries. They are in no log
        // entry, and may be what the store has rejected.
        let earlier = self.recovery.suffix_values.take();
        let effects = shortcut(self.store.effect_format(), log, span, number);
        let effects = earlier.into_iter().chain(effects).collect();
        self.feed_values(Stage::Repairing, effects, number);
    }

    /// Sends the rest of the log to a store that has rejected a command. The keys of those entries
    /// are then in doubt too. Returns whether any entries were left, or `None` if their keys are
    /// unknown.
    pub(crate) fn feed_rest(&mut self, log: &Log) -> Option<bool> {
        let span = self.damage()?.span();
        if span.last == log.last() {
            return Some(false);
        }
        let last = log.last();
        let damage = Damage::new(self.store.effect_format(), log, Span { last, ..span })?;
        let effects = log.after(span.last).map(|it| it.effects.clone());
        (self.recovery.damage, self.fed) = (Some(damage), last);
        self.store.feed(effects.collect(), last, Marking::Keep);
        Some(true)
    }

    /// Resends the leader's values that undo this store's uncommitted entries, if the store may
    /// have rejected them. Those entries are gone from the log, so a recovery that works from the
    /// log would miss their keys. Returns whether there were values to resend.
    pub(crate) fn begin_undo(&mut self) -> bool {
        let Some(values) = self.recovery.suffix_values.take() else {
            return false;
        };
        self.feed_values(Stage::Undoing, vec![values], self.fed);
        true
    }

    pub(crate) fn finish_undo(&mut self) {
        self.recovery.enter(Stage::Asking(0));
    }

    /// Asks the store for its own values of the keys in doubt, because the leader is gone. This is
    /// called a *salvage*. Returns false if other keys may have changed too.
    pub(crate) fn begin_salvage(&mut self, log: &Log, ticket: u64) -> bool {
        let Some(damage) = &mut self.recovery.damage else {
            return false;
        };
        let format = self.store.effect_format();
        let mut units = log
            .within(damage.span())
            .flat_map(|it| format.units(&it.effects));
        if units.any(|it| it.unbounded) {
            return false;
        }
        tracing::warn!(
            keys = damage.keys().len(),
            "the leader is gone before its repair: the affected keys will get the next leader's values"
        );
        damage.enter(Stage::Salvaging(ticket));
        self.store
            .dump(ticket, damage.keys().iter().cloned(), DumpLimit::Full);
        true
    }

    /// Sends the store the new entry after `checked`, which has the store's own `values` of the
    /// keys in doubt. This store must execute the entry like any other store, because the values
    /// omit data that had expired by its clock.
    pub(crate) fn feed_salvaged(&mut self, checked: LogIndex, values: Bytes) {
        self.store.rewind_to(checked);
        self.receipts = Receipts::after(checked + 1);
        self.feed_values(Stage::Repairing, vec![values], checked + 1);
    }

    fn feed_values(&mut self, stage: Stage, effects: Vec<Bytes>, number: LogIndex) {
        self.recovery.enter(stage);
        self.fed = number;
        self.store.feed(effects, number, Marking::Keep);
    }

    pub(crate) fn finish_repair(&mut self) {
        if let Some(damage) = self.recovery.damage.take() {
            self.recovery.counts.repaired += 1;
            self.recovery.counts.keys += damage.keys().len() as u64;
        }
        self.read_progress();
    }

    pub(crate) fn note_failed_repair(&mut self, newest_rank: Option<u64>) {
        self.recovery.cannot_repeat = newest_rank > Some(self.store.health().rank);
        self.recovery.counts.copied += 1;
        self.recovery.counts.awaits_copy = true;
    }
}
