//! Applies the log to the store, and switches the store between leading and following as the
//! replica's role changes.

mod applied_position;
mod damage;
mod receipts;
mod recovery;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::order::{LogIndex, OrderPosition, Term};

pub(crate) use self::applied_position::Label;
use self::applied_position::PositionWriter;
pub(crate) use self::damage::{Damage, Stage};
use self::receipts::Receipts;
use self::recovery::Recovery;
use crate::interface::{Attempt, CutId, Now, Operation, Protection, Protections};
use crate::log::{KeyHash, Log, RequestId, Span, Writes};
use crate::merge::{Merge, Repetition};
use crate::output::{Outbox, Output};
use crate::rejection::shortcut;
use crate::store::{Dialect as _, Requester, Store, StoreCut, StorePhase};

/// Drives the store, which is Raft's state machine, and tracks its unfinished work. That work can
/// outlast a term.
#[derive(Debug, Clone)]
pub(crate) struct Driver<S> {
    store: S,
    /// The last entry that was sent to the store, and the last entry that the store has executed
    /// (Raft's `lastApplied`).
    fed: LogIndex,
    applied: LogIndex,
    receipts: Receipts,
    confirmed_on_receipt: u64,

    applied_position: PositionWriter,
    /// For each coordinator (an engine that submits clients' requests), the last request id that
    /// was sent to the store and is not yet in the log.
    taken: BTreeMap<u64, u64>,
    /// Requests for a *cut*, the log position at which a snapshot for another node's warm-up is
    /// taken. `waiting_cuts` wait for the store to be idle, and `asked_cuts` wait for its reply.
    waiting_cuts: Vec<CutId>,
    asked_cuts: Vec<CutId>,
    /// The batches of `DC_ONE` writes from the other side of a healed partition that the store is
    /// replaying.
    repetitions: VecDeque<Repetition>,
    /// How many of the first `repetitions` may be incomplete, because the store has refused one of
    /// the replayed commands.
    doubted_repetitions: usize,
    /// Losses from replaying the other side's writes after a partition. `conflicts` counts the keys
    /// that have lost a write. `unmerged_writes` counts the lost writes that are not yet reported.
    conflicts: u64,
    unmerged_writes: u64,
    /// Whether the store's data may differ from that of other stores with the same entries.
    deviates: bool,
    recovery: Recovery,
    /// The keys of the writes that the store is executing, by sending engine and request id. Only
    /// writes whose replicated commands may not mention every key are listed.
    request_keys: BTreeMap<(u64, u64), Vec<Bytes>>,
    /// The key hashes of the `DC_ONE` writes that the store is executing, in request order.
    named_keys: VecDeque<(RequestId, KeyHash)>,
}

impl<S: Store> Driver<S> {
    pub(crate) fn new(store: S) -> Self {
        Self {
            store,
            fed: LogIndex::ZERO,
            applied: LogIndex::ZERO,
            receipts: Receipts::default(),
            confirmed_on_receipt: 0,

            applied_position: PositionWriter::default(),
            taken: BTreeMap::new(),
            waiting_cuts: Vec::new(),
            asked_cuts: Vec::new(),
            repetitions: VecDeque::new(),
            doubted_repetitions: 0,
            conflicts: 0,
            unmerged_writes: 0,
            deviates: false,
            recovery: Recovery::default(),
            request_keys: BTreeMap::new(),
            named_keys: VecDeque::new(),
        }
    }

    pub(crate) fn store(&self) -> &S {
        &self.store
    }

    pub(crate) fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The last entry that this replica confirms to the leader (Raft's `matchIndex`). The store may
    /// not have executed it yet.
    pub(crate) fn confirmed(&self) -> LogIndex {
        self.receipts.confirmed().unwrap_or(self.applied)
    }

    /// Confirms to the leader the entries of `term` that cannot fail, even before the store has
    /// executed them. Call this before each [`steer`](Self::steer).
    pub(crate) fn take_receipts(&mut self, now: Now, log: &Log, term: Option<Term>) {
        let Some(term) = term else {
            return self.interrupt_receipts(log.last());
        };
        let before = self.confirmed();
        self.receipts.examine(self.store.effect_format(), log, term);
        self.receipts
            .confirm(now.since_start, log, self.applied, self.fed);
        self.confirmed_on_receipt += self.confirmed().since(before);
    }

    pub(crate) fn confirmed_on_receipt(&self) -> u64 {
        self.confirmed_on_receipt
    }

    pub(crate) fn interrupt_receipts(&mut self, last: LogIndex) {
        self.receipts.interrupt(last);
    }

    pub(crate) fn collects_until(&self) -> Option<Duration> {
        self.receipts.collects_until()
    }

    pub(crate) fn feed_state(&self, last: LogIndex) -> Feed {
        if self.applied < self.fed {
            Feed::Busy
        } else if self.fed < last {
            Feed::Due
        } else {
            Feed::InSync
        }
    }

    pub(crate) fn read_progress(&mut self) {
        if self.damage().is_none() {
            self.applied = self.store.applied().unwrap_or(self.applied);
            if self.store.is_idle() {
                self.recovery.note_idle();
            }
            self.receipts.note_applied(self.applied);
            self.applied_position
                .note_progress(self.applied, self.store.is_idle());
        }
    }

    pub(crate) fn attach(&mut self, applied: LogIndex) {
        (self.fed, self.applied) = (applied, applied);
        self.receipts = Receipts::after(applied);
        self.deviates = false;
        self.applied_position.forget();
        self.recovery.note_copy();
        self.store.attach(applied);
    }

    /// Records that the store continues from the log position marker that was found in its data.
    pub(crate) fn note_position(&mut self, found: &AppliedPosition) {
        self.applied_position.note_found(found);
    }

    pub(crate) fn note_erased_position(&mut self) {
        self.applied_position.forget();
    }

    /// Lets the store's log position marker advance over entries that change no data. That happens
    /// only on this call, so that reads cause few writes to the store.
    pub(crate) fn refresh_position(&mut self) {
        self.applied_position.refresh();
    }

    pub(crate) fn has_saved_position(&self) -> bool {
        self.applied_position.is_at(self.fed) && self.store.is_idle()
    }

    pub(crate) fn has_label(&self, label: Label) -> bool {
        self.applied_position.is_stored(label)
    }

    /// Sends a follower's store its next entries, together with a log position marker that has the
    /// fields in `label`. If `label` is `None`, the marker is removed.
    fn feed(&mut self, log: &Log, label: Option<Label>) {
        let (effects, last) = self.next_effects(log);
        let after = std::mem::replace(&mut self.fed, last);
        let has_effects = effects.iter().any(|it| !it.is_empty());
        let marking = self
            .applied_position
            .advance(label, log, Span { after, last }, has_effects);
        self.store.feed(effects, last, marking);
    }

    /// The next commands for the store to apply, and the index of their last entry. Entries that
    /// another store has rejected are skipped if a later *repair entry* has the leader's values of
    /// their keys. This store would probably reject them too.
    fn next_effects(&self, log: &Log) -> (Vec<Bytes>, LogIndex) {
        let here = Span {
            after: self.fed,
            last: self.fed,
        };
        let barrier = self.receipts.barrier();
        if let Some(number) = log.repair_of(here).filter(|_| barrier.is_none()) {
            let effects = shortcut(self.store.effect_format(), log, here, number);
            return (effects.into(), number);
        }
        let stop = barrier.or_else(|| log.repairs_after(self.fed).map(|it| it.after).min());
        let effects: Vec<Bytes> = log
            .piece_after(self.fed)
            .take_while(|entry| stop.is_none_or(|it| entry.id.number <= it))
            .map(|entry| entry.effects.clone())
            .collect();
        let last = self.fed + effects.len() as u64;
        (effects, last)
    }

    /// Records that the store has become a follower, and so has no unfinished batch of requests.
    pub(crate) fn note_attached(&mut self) {
        self.taken.clear();
        self.request_keys.clear();
        self.named_keys.clear();
        self.repetitions.clear();
        self.doubted_repetitions = 0;
    }

    pub(crate) fn detach(&mut self, out: &mut Outbox) {
        self.store.reset();
        self.recovery.abandon();
        self.receipts = Receipts::default();
        for cut in self.waiting_cuts.drain(..).chain(self.asked_cuts.drain(..)) {
            out.push(Output::Cut(cut, None));
        }
    }

    /// Promotes or demotes the store as needed, and sends a follower's store its entries. Returns
    /// true once the log has its final entry, because leader-based replication is being switched
    /// off, and the store was sent the whole log.
    pub(crate) fn steer(&mut self, now: Now, log: &Log, leads: bool, label: Option<Label>) -> bool {
        let owes =
            |own: &Self| own.fed < log.last() || own.applied_position.is_owed(label, own.fed);
        let awaits_cut = !self.waiting_cuts.is_empty() || !self.asked_cuts.is_empty();
        match self.store.phase() {
            StorePhase::Following if awaits_cut || self.recovery.withholds_entries() => {}
            StorePhase::Following if self.collects_until().is_some() => {}
            StorePhase::Following if owes(self) => {
                while owes(self) && self.receipts.barrier().is_none_or(|it| self.fed < it) {
                    self.feed(log, label);
                    self.read_progress();
                }
            }
            StorePhase::Following | StorePhase::Leading if log.has_ended() => return true,
            StorePhase::Following if leads && self.store.is_idle() => self.store.promote(),
            // Also demote the store to change its log position marker, because a leading store
            // would replicate that write to the followers.
            StorePhase::Leading if !leads || self.applied_position.differs_from(label) => {
                self.store.demote();
            }
            StorePhase::Demoting => self.store.finish_demotion(now, log.last()),
            _ => {}
        }
        false
    }

    /// Executes an operation, unless it is a duplicate. It is a duplicate if its id is already in
    /// the log, or was already sent to the store.
    pub(crate) fn execute_once(
        &mut self,
        operation: &Operation,
        from: Option<Attempt>,
        log: &Log,
        protections: Protections,
    ) {
        if !operation.repeatable {
            let taken = self.taken.entry(operation.origin).or_default();
            let is_known = operation.id <= log.last_id(operation.origin).max(*taken);
            if is_known && protections.has(Protection::Duplicates) {
                return;
            }
            *taken = operation.id;
        }
        if operation.write
            && self.store.effect_format().may_lose_keys(&operation.payload)
            && protections.has(Protection::RequestKeys)
        {
            let keys = S::Dialect::keys(&operation.payload);
            self.request_keys
                .insert((operation.origin, operation.id), keys);
        }
        if operation.is_write_at_one() {
            let (request, named) = ((operation.origin, operation.id), &mut self.named_keys);
            let before = named.len();
            S::Dialect::visit_keys(&operation.payload, |key| {
                named.push_back((request, KeyHash::of(key)));
            });
            named.extend((named.len() == before).then_some((request, KeyHash::NONE)));
        }
        self.store
            .execute(operation, Requester::new(operation, from));
    }

    /// The keys and retry counts of the `DC_ONE` writes in the batch that has these answers.
    pub(crate) fn take_writes(&mut self, answers: &[(Requester, Bytes)]) -> Option<Writes> {
        let writes = answers.iter().filter_map(|(it, _)| {
            it.retries_at_one()
                .map(|retries| ((it.origin, it.id), retries))
        });
        // Take all keys up to the last answered write. Batches finish in order, so any earlier keys
        // belong to requests that the store has left unanswered.
        let (last, _) = writes.clone().next_back()?;
        let named = &mut self.named_keys;
        let first = named.iter().position(|it| it.0 == last)?;
        let count = named.range(first..).take_while(|it| it.0 == last).count();
        let retries = writes.filter(|it| it.1 > 0).collect();
        Writes::new(named.drain(..first + count), retries)
    }

    /// The keys of the answered writes whose replicated commands may not mention every key. See
    /// [`Entry::request_keys`](crate::log::Entry::request_keys).
    pub(crate) fn take_request_keys(&mut self, answers: &[(Requester, Bytes)]) -> Vec<Bytes> {
        let take = |(it, _): &(Requester, _)| self.request_keys.remove(&(it.origin, it.id));
        let mut keys: Vec<_> = answers.iter().filter_map(take).flatten().collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    pub(crate) fn end_batch(&mut self) {
        self.store.end_batch();
        if self.store.is_idle() {
            self.taken.clear();
        }
    }

    /// Records that this replica has appended an entry as leader. If the store has not been
    /// promoted yet, it must still apply that entry.
    pub(crate) fn note_own_entry(&mut self, number: LogIndex) {
        if !matches!(
            self.store.phase(),
            StorePhase::Following | StorePhase::Attaching
        ) {
            (self.fed, self.applied) = (number, number);
        }
    }

    /// Undoes the uncommitted entries after `common` that a follower's store has executed, by
    /// giving their keys the leader's values. This also brings the store to the end of the log.
    pub(crate) fn repair(&mut self, log: &Log, common: LogIndex, commands: Bytes, values: Bytes) {
        let last = log.last();
        self.store.rewind_to(common);
        (self.applied, self.fed) = (common, last);
        self.receipts = Receipts::after(last);
        let marking = self.applied_position.lower(log, common);
        self.recovery.note_suffix_repair(&values);
        self.store.feed(vec![commands, values], last, marking);
    }

    /// Executes the writes from the other side of a partition, in the same batches as on that side.
    pub(crate) fn merge(&mut self, merge: Merge) {
        if merge.lost_writes > 0 {
            tracing::warn!(
                keys = merge.lost_keys,
                writes = merge.lost_writes,
                "WritesConflicted: both sides of a partition wrote these keys: the leader's values stay"
            );
        }
        self.conflicts += merge.lost_keys;
        self.unmerged_writes += merge.lost_writes;
        for (units, repetition) in merge.batches {
            for (origin, id) in repetition.requests() {
                let taken = self.taken.entry(origin).or_default();
                *taken = id.max(*taken);
            }
            self.store.repeat(&units);
            self.repetitions.push_back(repetition);
        }
    }

    /// If the batch that has just finished replayed writes from the other side of a partition,
    /// returns the details of that replay.
    pub(crate) fn take_repetition(&mut self) -> Option<Repetition> {
        let mut repetition = self.repetitions.pop_front()?;
        if self.doubted_repetitions > 0 {
            self.doubted_repetitions -= 1;
            repetition.doubt_answers();
        }
        Some(repetition)
    }

    pub(crate) fn take_unmerged_writes(&mut self) -> u64 {
        std::mem::take(&mut self.unmerged_writes)
    }

    pub(crate) fn note_not_repeated(&mut self, why: &str) {
        self.doubted_repetitions = self.repetitions.len();
        self.conflicts += 1;
        self.unmerged_writes += 1;
        if self.conflicts.is_power_of_two() {
            tracing::warn!(why, "a write from the other side of a partition is lost");
        }
    }

    pub(crate) fn conflicts(&self) -> u64 {
        self.conflicts
    }

    pub(crate) fn note_deviation(&mut self) {
        self.deviates = true;
    }

    pub(crate) fn deviates(&self) -> bool {
        self.deviates
    }

    pub(crate) fn request_cut(&mut self, id: CutId) {
        self.waiting_cuts.push(id);
    }

    pub(crate) fn waiting_cuts(&self) -> usize {
        self.waiting_cuts.len()
    }

    /// Passes the waiting requests for a snapshot point to the store, if the store is idle.
    /// `position` is the log position that its data then has.
    pub(crate) fn ask_for_cuts(&mut self, position: OrderPosition) {
        let is_settled = matches!(
            self.store.phase(),
            StorePhase::Following | StorePhase::Leading
        );
        if is_settled && self.store.is_idle() && self.damage().is_none() {
            for cut in self.waiting_cuts.drain(..) {
                self.store.cut(cut, position);
                self.asked_cuts.push(cut);
            }
        }
    }

    pub(crate) fn finish_cut(&mut self, id: CutId, cut: Option<StoreCut>, out: &mut Outbox) {
        self.asked_cuts.retain(|asked| *asked != id);
        out.push(Output::Cut(id, cut));
    }
}

/// How far the store has caught up with the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Feed {
    #[default]
    InSync,
    /// The store has executed all entries that it was sent, and further entries wait.
    Due,
    Busy,
}
