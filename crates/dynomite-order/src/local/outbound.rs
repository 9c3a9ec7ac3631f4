//! Implements the sending side of local writes: a replica answers the writes, keeps them, and
//! delivers them to the home.

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::home::LocalWriteFacts;
use dynomite_protocol::order::{LEDGER_KEY, LogIndex};

use super::delivery::Delivery;
use super::dispatcher::Dispatcher;
use super::executor::Executor;
use super::files::{JournalEvent, JournalFiles};
use super::journal::Journal;
use super::observer::Observer;
use super::queues::Queues;
use super::request::Request;
use super::sharing::{Share, Sharing};
use super::store::{LocalFormat, LocalStore, Step, Transaction, WriteKind};
use super::{EXECUTOR, OBSERVER, author, dispatcher, journal_limit, step_for};
use crate::driver::Feed;
use crate::extension::Context;
use crate::group::Group;
use crate::interface::{PeerId, Protection, Recipient};
use crate::limits::{
    DELIVERED_RETENTION_SECONDS, REDELIVERY_TIMEOUT_TICKS, RESCUE_MARGIN_MS, SECOND,
};
use crate::request::Submission;
use crate::rules::epoch;
use crate::store::{Dialect, Outcomes, StorePhase, Ticket};
use crate::view::View;

/// Holds the local writes of one replica, and the parts that process them. The writes survive when
/// the replica replaces its log or changes its role.
#[derive(Debug, Clone, Default)]
pub(super) struct Outbound {
    journal: Journal,
    files: JournalFiles,
    sharing: Sharing,
    queues: Queues,
    executor: Executor,
    observer: Observer,
    dispatcher: Dispatcher,
    ticks: u32,
    has_ticked: bool,
    /// Whether this replica has added writes to the journal that were not yet saved or sent to the
    /// peers.
    has_written: bool,
    /// The first tick at which writes may be sent to the home. A journal that was loaded from files
    /// may have gaps, and peers need time to fill them.
    first_delivery: u32,
}

fn follows(view: &View) -> bool {
    epoch::mandate(view).is_none()
}

/// Whether this datacenter has become the home, and only the other racks know it. Those racks then
/// write through the leader's log, and no longer make local writes.
fn has_missed_promotion(view: &View) -> bool {
    let mut terms = view
        .group
        .states()
        .filter_map(|it| it.leads().or(it.follows()));
    terms.any(|it| it.epoch().home == view.remotes.own() && it.epoch() >= epoch::in_force(view))
        && follows(view)
}

/// Whether this replica should answer simple writes itself, without waiting for the home.
pub(super) fn is_on(view: &View) -> bool {
    journal_limit(view).is_some() && follows(view)
}

impl Outbound {
    pub(super) fn has_pending(&self) -> bool {
        self.journal.key_count() > 0
    }

    /// Whether all accepted requests are answered.
    pub(super) fn is_at_rest(&self) -> bool {
        !self.queues.has_requests() && self.executor.is_idle()
    }

    fn is_loaded(&self, view: &View) -> bool {
        view.volume.is_none() || self.files.is_loaded()
    }

    fn is_in_use(&self, view: &View) -> bool {
        is_on(view) || !self.journal.is_empty() || self.queues.has_requests()
    }

    /// Whether local writes are using this follower's store, or have yet to read its state.
    /// Meanwhile the store must neither get log entries nor change its role.
    pub(super) fn holds_store(&self, view: &View) -> bool {
        let is_blind = !self.is_loaded(view) && follows(view)
            || self.is_in_use(view) && self.observer.position().is_none();
        is_blind || self.executor.holds_feed() || self.executor.is_open() && !follows(view)
    }

    pub(super) fn needed_entry(&self) -> LogIndex {
        self.observer.needed()
    }

    /// Returns the operation if it should go straight to the consensus. Otherwise queues it here.
    pub(super) fn submit(
        &mut self,
        view: &View,
        format: &dyn LocalFormat,
        submission: Submission,
    ) -> Option<Submission> {
        let may_be_local = submission.operation.local && follows(view);
        let request = may_be_local
            .then(|| Request::of(&submission, format))
            .flatten();
        if let Some(request) = request {
            self.queues.push(request, &mut self.sharing);
        } else if is_on(view) && submission.operation.quorum {
            self.queues
                .hold(submission, Some(self.sharing.next_round()));
        } else if self.has_pending() || self.queues.has_held() {
            self.queues.hold(submission, None);
        } else {
            return Some(submission);
        }
        None
    }

    /// Resets all state that depends on the store, because the store's data is unknown or was
    /// rolled back. The store's transactions in flight no longer count.
    pub(super) fn forget_store(&mut self) {
        self.queues.reclaim(&mut self.executor);
        self.observer.stop();
        self.dispatcher = Dispatcher::default();
    }

    pub(super) fn handle_outcomes(&mut self, view: &View, owner: u8, outcomes: &Outcomes) {
        if owner == OBSERVER {
            return self.observer.handle_versions(outcomes, &mut self.journal);
        }
        // Use at least the time of the last applied write. A new write's timestamp must be later
        // than all writes that it has seen, even if the clocks disagree.
        let seen = view
            .life
            .log()
            .map_or(0, |it| it.tally_at(view.applied).written_at);
        let next_id =
            |journal: &Journal| journal.next_id(author(view), view.now.unix_millis.max(seen));
        let end = self.journal.end();
        self.executor
            .finish(outcomes, &mut self.journal, next_id, |answered, first| {
                self.queues
                    .note_executed(view, answered, first, &mut self.sharing);
            });
        self.has_written |= self.journal.end() > end;
    }

    pub(super) fn handle_share(&mut self, view: &View, peer: PeerId, share: Share) {
        let from = share.from;
        if !self.is_loaded(view) {
            return;
        }
        let Some(record) = self.sharing.receive(peer, share, view.id) else {
            return;
        };
        if view.life.log().is_some() {
            self.journal.remember(&record.delivered);
        } else {
            self.journal.settle_without_receipts(&record.delivered);
        }
        for write in &record.writes {
            if self.journal.insert(write, from)
                && write.kind != WriteKind::Rescue
                && view.protections.has(Protection::Overlays)
            {
                // Near the key's expiry time, rebuild the key's overlay (local copy) instead of
                // patching it. Only a rebuild decides correctly whether the write came before or
                // after the expiry.
                let is_settled = !write
                    .before
                    .has_passed(view.now.unix_millis + RESCUE_MARGIN_MS / 10);
                let step = step_for(&write.key, write.kind, &write.command, Some(write.after))
                    .filter(|_| is_settled);
                let (overlays, chain) =
                    (self.executor.overlays_mut(), self.journal.chain(&write.key));
                overlays.note_missing(view.now, &write.key, chain, step);
            }
        }
    }

    pub(super) fn handle_journal_event(&mut self, event: JournalEvent, group: &Group) {
        if matches!(&event, JournalEvent::Loaded(files) if !files.is_empty()) {
            self.first_delivery = self.ticks.saturating_add(REDELIVERY_TIMEOUT_TICKS);
        }
        self.files.handle_event(event, &mut self.journal);
        self.sharing.repeat(group);
    }

    pub(super) fn note_refusal(&mut self, error: Bytes) {
        self.dispatcher.note_refusal(error);
    }

    pub(super) fn note_lost_messages(&mut self, group: &Group) {
        self.sharing.repeat(group);
    }

    pub(super) fn tick(&mut self, view: &View) {
        (self.ticks, self.has_ticked) = (self.ticks.wrapping_add(1), true);
        self.queues.tick(view.group, view.timed_out_before());
        self.sharing.spare_nobody();
        self.dispatcher.tick(view, &self.journal);
        let hears_home = dispatcher::leader(view).is_some();
        if self.executor.is_open() {
            let (own, now) = (author(view), view.now.unix_millis);
            let keys = self.journal.take_due_rescues(own, now, hears_home);
            self.executor.add_rescues(keys);
        }
        if !view.protections.has(Protection::Keeping) {
            self.journal.age(0);
        }
        if self.ticks.is_multiple_of(SECOND / 4) {
            self.executor
                .overlays_mut()
                .drop_unused(view.now, &self.journal);
        }
        if self.ticks.is_multiple_of(SECOND) && self.is_in_use(view) {
            self.sharing.repeat(view.group);
            self.files.note_second();
            if hears_home && self.observer.position().is_some() {
                self.journal.age(DELIVERED_RETENTION_SECONDS);
            }
        }
    }

    /// Does all work that the last inputs have made possible. Returns the batches of local writes
    /// to send to the home.
    pub(super) fn advance<S: LocalStore>(
        &mut self,
        cx: &mut Context<S>,
        format: &dyn LocalFormat,
        feed: Feed,
        generation: u64,
    ) -> Vec<(Recipient, Delivery)> {
        let (view, out) = (&cx.view, &mut *cx.out);
        let ticket = |owner| Ticket { generation, owner };
        self.journal.set_limit(journal_limit(view));
        if view.volume.is_some() {
            self.files.load(out);
        }
        let has_store = matches!(view.phase, StorePhase::Following | StorePhase::Leading)
            && view.life.based_log().is_some();
        if !self.is_in_use(view) && !self.executor.is_open() {
            self.observer.stop();
        } else if has_store
            && feed != Feed::Busy
            && self.is_loaded(view)
            && self.observer.start(view.applied)
        {
            let read = Transaction::Read(vec![Step::ReadRecord(LEDGER_KEY)]);
            cx.store.transact(ticket(OBSERVER), read);
        }
        let has_entries = self.observer.position() != Some(view.applied);
        self.observer.read(
            view,
            format,
            &mut self.journal,
            self.executor.overlays_mut(),
        );
        // Update the overlays (temporary key copies) only after new entries or a tick, because a
        // peer's write alone is not worth a request to the store. An overlay is also updated before
        // it is used.
        if has_entries || self.has_ticked {
            self.executor.send_upkeep();
        }
        self.execute::<S::Dialect>(view, feed);
        for transaction in self.executor.take_transactions() {
            cx.store.transact(ticket(EXECUTOR), transaction);
        }
        self.journal.make_room();
        let flushes =
            std::mem::take(&mut self.has_written) || self.has_ticked || view.config.leaves;
        if flushes && view.protections.has(Protection::Journal) {
            self.files.save(&self.journal, out);
        }
        if self.is_loaded(view) && (self.is_in_use(view) || self.sharing.is_asked()) {
            self.sharing
                .send(view.id, view.group, &self.journal, flushes, out);
        }
        self.queues
            .send_answers::<S::Dialect>(view.group, &self.sharing, out);
        let (sharing, journal) = (&self.sharing, &self.journal);
        for released in self.queues.release(view, format, sharing, journal) {
            cx.pending.accept(released, view.life);
        }
        if !std::mem::take(&mut self.has_ticked) {
            return Vec::new();
        }
        self.deliveries(view)
    }

    fn execute<D: Dialect>(&mut self, view: &View, feed: Feed) {
        let is_ready = view.phase == StorePhase::Following && self.observer.position().is_some();
        let needs_overlays =
            follows(view) && (is_on(view) || self.has_pending() || self.queues.has_requests());
        // If the store has refused to enable overlays (temporary key copies), try again only at
        // each tick and for each request.
        if is_ready
            && (self.executor.obstacle().is_none() || self.has_ticked || self.queues.has_requests())
        {
            self.executor.set_open(needs_overlays);
        }
        self.executor.begin_turn(feed);

        if !view.is_available()
            || view.health.is_stuck
            || view.life.log().is_none()
            || has_missed_promotion(view)
        {
            self.queues.return_all();
        } else if !follows(view) && self.executor.is_idle() {
            self.queues.hold_all();
        } else if is_ready && needs_overlays {
            self.queues
                .execute::<D>(view, &mut self.executor, &self.sharing, &self.journal);
            if view.protections.has(Protection::Rescue) {
                self.executor.rescue(view.now, view.applied, &self.journal);
            }
        }
    }

    fn deliveries(&mut self, view: &View) -> Vec<(Recipient, Delivery)> {
        let recipient = self
            .dispatcher
            .recipient(view, self.queues.has_held())
            .filter(|_| self.ticks >= self.first_delivery);
        let (Some(recipient), Some(number), Some(log)) =
            (recipient, self.observer.position(), view.life.log())
        else {
            return Vec::new();
        };
        let end = self.queues.first_unconfirmed();
        let next = || {
            self.dispatcher
                .next(&self.journal, end, view.now.unix_millis)
        };
        let mut contents: Vec<_> = std::iter::from_fn(next).collect();
        // If the store has no version vector of the local writes, send an empty batch, which makes
        // the home write that vector. After a power cut, the vector in the home's files shows which
        // writes it has lost.
        if contents.is_empty()
            && self.observer.lacks_versions()
            && self.ticks.is_multiple_of(SECOND / 4)
        {
            contents.push(Default::default());
        }
        let deliveries = contents.into_iter().map(|(after, items)| Delivery {
            sender: author(view),
            seen: log.position_at(number).into(),
            versions: self.journal.versions().clone(),
            after,
            items,
        });
        deliveries.map(|it| (recipient, it)).collect()
    }

    pub(super) fn facts(&self, view: &View) -> LocalWriteFacts {
        let of_store = self
            .executor
            .obstacle()
            .map(|it| format!("the store refuses local writes: {}", Gist::of_answer(it)));

        let oldest = self.journal.oldest_pending();
        LocalWriteFacts {
            is_on: is_on(view),
            pending: self.journal.pending_count() as u64,
            pending_bytes: self.journal.pending_bytes(),
            oldest_millis: oldest.map_or(0, |it| {
                view.now.unix_millis.saturating_sub(it.unix_millis())
            }),
            waiting_keys: self.journal.key_count() as u64,
            overwritten: self.observer.overwritten(),
            refused: self.queues.refused(),
            obstacle: of_store
                .or_else(|| self.files.obstacle())
                .or_else(|| self.dispatcher.obstacle())
                .unwrap_or_default(),
        }
    }
}
