//! Implements the consensus' [`Store`] trait for the local store.

use bytes::Bytes;
use dynomite_order::{
    CutId, DumpLimit, EffectFormat, LocalFormat, LocalStore, Marking, Now, Operation, ReadTicket,
    Requester, Store, StoreEvent, StoreHealth, StorePhase, Ticket, Transaction, Unit,
};
use dynomite_protocol::order::{LogIndex, OrderPosition};

use super::backlog_read::BacklogRead;
use super::deletion::Deletion;
use super::dialect::Resp;
use super::limits::SECOND;
use super::replies::Expected;
use super::{OwnStore, Strays};
use crate::command::split_database;
use crate::error_text;
use crate::store::block::is_deferrable;
use crate::store::effect_request::write_in;
use crate::store::stamp::Stamp;

impl Store for OwnStore {
    type Dialect = Resp;

    fn effect_format(&self) -> &'static dyn EffectFormat {
        self.backend.effect_format()
    }

    fn health(&self) -> StoreHealth {
        StoreHealth {
            rank: self.backend.rank(),
            unresponsive_ticks: self.pace.silent_ticks(),
            is_stuck: self.pace.silent_ticks() >= self.backend.stuck_after_ticks(),
            has_heavy_work: self.has_heavy_work(),
            is_endless: self.pace.is_endless(),
            cannot_save: self.cannot_save,
            is_nearly_full: self.backend.is_nearly_full(),
            declines: self.declines,
            is_copied: self.backend.is_copied(),
            syncing: self.backend.syncing(),
        }
    }

    fn has_events(&self) -> bool {
        self.links.has_events()
    }

    fn poll_event(&mut self) -> Option<StoreEvent> {
        let event = self.links.poll_event()?;
        // Pass dumped values on to a running rescale too. A store bug may leave a key out of the
        // replicated commands. The rescale then learns of that key only when its value is dumped to
        // correct the followers.
        if let StoreEvent::Executed(effects, _) | StoreEvent::Dumped(_, Some(effects)) = &event {
            self.moves.note_effects(effects);
        }
        Some(event)
    }

    fn phase(&self) -> StorePhase {
        self.backend.phase()
    }

    fn is_idle(&self) -> bool {
        self.batches.is_empty() && self.backend.is_idle()
    }

    fn awaited_answer(&self) -> Option<u64> {
        (self.links.awaits_reply() || !self.is_idle()).then_some(self.arrivals)
    }

    fn tick(&mut self, is_in_sync: bool) {
        self.window.tick();
        self.links.tick();
        self.side_reads.tick();
        // Do not resend the end markers of batches while a large `XREADGROUP` runs in pieces. Some
        // of its changes would end up in a log entry without their request.
        if self.backlog_read.is_none() {
            self.links.repeat_markers();
        }
        let changes_role = matches!(self.phase(), StorePhase::Attaching | StorePhase::Promoting);
        self.pace
            .tick(changes_role || self.awaited_answer().is_some());
        self.ticks = self.ticks.wrapping_add(1);
        self.backend.tick(&mut self.links, self.ticks, is_in_sync);
    }

    fn attach(&mut self, LogIndex(applied): LogIndex) {
        self.reset();
        self.links.connect();
        self.backend.attach(&mut self.links, applied);
    }

    fn promote(&mut self) {
        self.declines = false;
        // A leader's store is demoted for a moment when it takes a new log position, so run its
        // unfinished search queries again. After a longer demotion, their coordinators have sent
        // them to another leader.
        if self.ticks.wrapping_sub(self.demoted_at) <= SECOND {
            self.side_reads.restart();
        } else {
            self.side_reads.abandon();
        }
        self.backend.promote(&mut self.links);
    }

    fn demote(&mut self) {
        self.demoted_at = self.ticks;
        // Wait until a split `XREADGROUP` has finished, because a demoted store would not execute
        // its next piece.
        if self.backlog_read.is_none() {
            self.end_batch();
            self.backend.demote(&mut self.links);
        }
    }

    fn finish_demotion(&mut self, now: Now, LogIndex(last): LogIndex) {
        if self.phase() == StorePhase::Demoting && self.batches.is_empty() && !self.has_events() {
            self.backend.finish_demotion(&mut self.links, now, last);
        }
    }

    fn release(&mut self) {
        self.links.connect();
        self.links.close_stream();
        self.backend.release(&mut self.links);
    }

    fn reset(&mut self) {
        self.links.reset();
        self.backend.reset(&mut self.links);
        self.side_reads.abandon();
        (
            self.batches,
            self.window,
            self.backlog_read,
            self.pace,
            self.databases,
            self.is_restating,
        ) = Default::default();
        (self.ticks, self.cannot_save, self.declines) = (0, false, false);
        self.rewinds += 1;
    }

    fn feed(&mut self, effects: Vec<Bytes>, LogIndex(number): LogIndex, marking: Marking) {
        self.backend.feed(&mut self.links, effects, number, marking);
    }

    fn applied(&self) -> Option<LogIndex> {
        (self.phase() == StorePhase::Following).then(|| LogIndex(self.backend.applied()))
    }

    fn read_applied_position(&mut self) {
        self.reset();
        self.links.connect();
        self.backend.read_position(&mut self.links);
    }

    fn rewind_to(&mut self, LogIndex(number): LogIndex) {
        self.rewinds += 1;
        self.backend.rewind_to(number);
    }

    fn may_read(&self, payload: &[u8]) -> bool {
        self.backend
            .reading_rules()
            .is_some_and(|it| it.allow(payload))
    }

    fn read(&mut self, ticket: ReadTicket, payload: &Bytes) -> bool {
        self.begin_read(ticket, payload)
    }

    fn take_uses(&mut self) -> Bytes {
        self.touch_of_used_keys()
    }

    fn has_capacity(&self) -> bool {
        self.phase() == StorePhase::Leading
            && self.batches.has_room()
            && self.window.has_room()
            && self.backlog_read.is_none()
            && !self.declines
            && !self.holds_batches()
    }

    fn prepare_for(&mut self, next: Option<&Operation>) -> bool {
        self.join_side_reads();
        let is_due = || {
            self.links.has_databases()
                || next.is_some_and(|it| !split_database(&it.payload).0.is_zero())
        };
        match self.backend.strays() {
            Strays::Possible if is_due() => self.backend.settle_strays(&mut self.links),
            Strays::Found => {
                // Move the user keys out of the engine's reserved databases in a batch of their
                // own. A batch with writes at `DC_ONE` could be replayed after a partition, which
                // would move the keys twice.
                self.end_batch();
                self.batches.add(b"strays", Some(true), true);
                self.backend.settle_strays(&mut self.links);
                self.end_batch();
            }
            Strays::Asked | Strays::Postponed => {}
            Strays::Unseen | Strays::Possible | Strays::Settled => return true,
        }
        false
    }

    fn execute(&mut self, operation: &Operation, requester: Requester) {
        let payload = &operation.payload;
        if operation.hints.runs_aside {
            self.side_reads
                .push(requester, payload.clone(), requester.takes_resp3);
            return self.join_side_reads();
        }
        // End the batch if the consistency level changes, because a log entry must not mix levels.
        // After a partition, entries with `DC_ONE` writes are replayed in full, while quorum writes
        // are resent by the nodes that received them.
        if operation.write && self.batches.open_level() == Some(!operation.quorum) {
            self.end_batch();
        }
        let level = operation.write.then_some(operation.quorum);
        let may_have_effects = operation.write || self.backend.reads_have_effects();
        self.batches.add(payload, level, may_have_effects);
        self.window.note_request();
        if operation.write
            && let Some(error) = self.refusal_of(payload)
        {
            return self.refuse(requester, error);
        }
        if self.defers_watches && is_deferrable(split_database(payload).1) {
            return self.refuse(requester, error_text::WATCH_LATER);
        }
        if operation.write {
            self.backend.note_write(payload);
        }
        if let Some(write) = write_in(payload) {
            return self.execute_alone(&payload.slice_ref(write), operation.quorum, requester);
        }
        if operation.write
            && let Some(read) = BacklogRead::of(payload)
        {
            return self.ask_for_piece(read, requester);
        }
        if self.links.has_home()
            && operation.write
            && self.local_format().is_some()
            && let Some(deletion) = Deletion::of(payload)
        {
            return self
                .links
                .send(payload, Expected::Deletion(requester, deletion));
        }
        match Stamp::take_off(payload) {
            None => self.links.send(payload, Expected::Answer(requester)),
            Some((stamp, write)) if self.moves.accepts(stamp) => {
                match self.backend.recipient().adapt_move(write) {
                    Ok(write) => self.links.send(&write, Expected::Answer(requester)),
                    Err(unfit) => self
                        .links
                        .ping(Expected::Substitute(requester, unfit.reply())),
                }
            }
            Some(_) => self.refuse(requester, error_text::OLD_STAMP),
        }
    }

    fn repeat(&mut self, units: &[Unit]) {
        self.batches.add(b"merge", None, true);
        for unit in units {
            let (commands, is_transaction) = match &unit.commands[..] {
                [_multi, commands @ .., _exec] => (commands, true),
                commands => (commands, false),
            };
            let mut effects = Bytes::from(commands.concat());
            self.batches.add(&effects, None, true);
            self.backend.prepare_repeat(&mut self.links, &effects);
            self.backend.recipient().adapt_effects(&mut effects);
            if is_transaction {
                self.links
                    .send_transaction(&effects, commands.len() as u64, Expected::Repeated);
            } else {
                self.links.send_as_it_is(&effects, Expected::Repeated);
            }
        }
        self.end_batch();
    }

    fn end_batch(&mut self) {
        if self.backlog_read.is_none()
            && let Some(has_effects) = self.batches.end()
        {
            self.links.send_echo();
            if has_effects {
                self.links.send_marker();
            } else {
                self.links.ping(Expected::Marker);
            }
        }
    }

    fn dump(&mut self, ticket: u64, keys: impl Iterator<Item = Bytes>, limit: DumpLimit) {
        self.backend
            .dump(&mut self.links, ticket, keys.collect(), limit);
    }

    fn cut(&mut self, id: CutId, position: OrderPosition) {
        self.backend.cut(&mut self.links, id, position);
    }

    fn hides_expired_data(&self) -> bool {
        self.backend.hides_expired_data()
    }

    fn set_substitute(&mut self, exists: bool) {
        self.has_substitute = exists;
    }

    fn has_watches(&self) -> bool {
        self.links.has_watches()
    }

    fn defer_watches(&mut self, defers: bool) {
        self.defers_watches = defers;
    }

    fn refuse_growth(&mut self, refuses: bool) {
        self.refuses_growth = refuses;
    }
}

impl LocalStore for OwnStore {
    fn local_format(&self) -> Option<&'static dyn LocalFormat> {
        self.backend.local_format()
    }

    fn transact(&mut self, ticket: Ticket, transaction: Transaction) {
        self.begin_transaction(ticket, transaction);
    }
}
