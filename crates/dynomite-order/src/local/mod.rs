//! Local writes: a following datacenter answers plain writes itself, and delivers them to the home afterwards.
//! They change only *drafts* of their keys, so the replicated data still changes by the home's log alone.
//!
//! ```text
//!   queues ─▶ executor ─▶ journal ─▶ courier ── Delivery ──▶ reception, at the home's leader
//!                │         ▲ │ ▲                                 │
//!             drafts  sharing files └── observer ◀─── the log ◀──┘
//! ```
//!
//! | files | contents |
//! |---|---|
//! | `write`, `ledger`, `rescued_writes` | a local write, and which writes the home has |
//! | `journal`, `sharing`, `files` | the writes that a replica has, for its peers and on its volume |
//! | `chain`, `rivals`, `replacements`, `delivery` | the rules for one key: lifetimes and conflicts |
//! | `request`, `queues`, `executor`, `drafts` | from a coordinator's operation to its answer |
//! | `courier`, `reception`, `observer` | the way to the home, and back |
//!
//! `docs/internals/local-writes.md` has the argument.

mod chain;
mod courier;
mod delivery;
mod drafts;
mod executor;
mod files;
mod journal;
mod ledger;
mod observer;
mod queues;
mod reception;
mod replacements;
mod request;
mod rescued_writes;
mod rivals;
mod sharing;
mod write;

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::home::LocalWriteFacts;
use dynomite_protocol::order::LEDGER_KEY;

use self::courier::Courier;
pub(crate) use self::delivery::{Delivery, Item};
use self::executor::Executor;
pub(crate) use self::executor::Feed;
use self::files::JournalFiles;
pub(crate) use self::files::{JournalEvent, JournalJob, Record};
use self::journal::Journal;
pub(crate) use self::ledger::Ledger;
use self::observer::Observer;
use self::queues::Queues;
pub(crate) use self::reception::Reception;
use self::request::Request;
pub(crate) use self::request::Submission;
pub(crate) use self::rivals::{Receipt, Rivals, Row};
pub(crate) use self::sharing::Share;
use self::sharing::Sharing;
pub(crate) use self::write::{Author, LocalWrite, WriteId};
use crate::group::Group;
use crate::limits::{DELIVERED_KEPT_SECONDS, REDELIVERY, RESCUE_AHEAD_MS, SECOND};
use crate::output::Outbox;
use crate::remote::epoch;
use crate::store::Owner;
use crate::view::View;
use crate::volume::Recipient;
use crate::{
    Dialect, Expiry, LocalFormat, Outcomes, PeerId, Protection, Step, StorePhase, Transaction,
    WriteKind,
};

/// What a replica must carry out after a turn.
#[derive(Debug, Default)]
pub(crate) struct Work {
    pub(crate) transactions: Vec<(Owner, Transaction)>,
    pub(crate) deliveries: Vec<(Recipient, Delivery)>,
    /// Operations that take the usual way now.
    pub(crate) released: Vec<Submission>,
}

/// The local writes of one replica. They outlast its log and its role.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalWrites {
    journal: Journal,
    files: JournalFiles,
    sharing: Sharing,
    queues: Queues,
    executor: Executor,
    observer: Observer,
    courier: Courier,
    ticks: u32,
    has_ticked: bool,
    /// The journal has own writes that neither the volume nor the peers have.
    has_written: bool,
    /// The journal came from files, which may have gaps. Peers fill those until this tick.
    first_delivery: u32,
}

fn author(view: &View) -> Author {
    Author::new(view.remotes.own(), view.id)
}

fn follows(view: &View) -> bool {
    epoch::mandate(view).is_none()
}

/// Whether this datacenter has become the home, and only other racks know it. Their writes are in no journal.
fn has_missed_promotion(view: &View) -> bool {
    let mut terms = view
        .group
        .stances()
        .filter_map(|it| it.leads.or(it.follows));
    terms.any(|it| it.epoch().home == view.remotes.own() && it.epoch() >= epoch::in_force(view))
        && follows(view)
}

/// Whether plain writes are to be answered locally.
pub(crate) fn is_on(view: &View) -> bool {
    view.config.wish.is_some_and(|it| it.local_writes.is_some()) && follows(view)
}

/// The step that adds a write to a draft; `None` if the draft must be built again.
fn step_for(key: &Bytes, kind: WriteKind, command: &Bytes, expiry: Option<Expiry>) -> Option<Step> {
    match kind {
        WriteKind::Change if !command.is_empty() => Some(Step::Run(command.clone())),
        WriteKind::Expire => Some(Step::SetExpiry(key.clone(), expiry?)),
        _ => None,
    }
}

impl LocalWrites {
    pub(crate) fn has_pending(&self) -> bool {
        self.journal.key_count() > 0
    }

    /// Whether all requests that it has taken are answered.
    pub(crate) fn is_at_rest(&self) -> bool {
        !self.queues.has_requests() && self.executor.is_idle()
    }

    fn is_loaded(&self, view: &View) -> bool {
        view.volume.is_none() || self.files.is_loaded()
    }

    fn is_in_use(&self, view: &View) -> bool {
        is_on(view) || !self.journal.is_empty() || self.queues.has_requests()
    }

    /// Whether a following store must get neither entries nor another role now.
    pub(crate) fn holds_store(&self, view: &View) -> bool {
        let is_blind = !self.is_loaded(view) && follows(view)
            || self.is_in_use(view) && self.observer.position().is_none();
        is_blind || self.executor.holds_feed() || self.executor.is_open() && !follows(view)
    }

    pub(crate) fn needed_entry(&self) -> u64 {
        self.observer.needed()
    }

    /// Gives the operation back if it takes the usual way at once.
    pub(crate) fn submit(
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

    /// The store's data is unknown or has gone back, and its open transactions do not count.
    pub(crate) fn forget_store(&mut self) {
        self.queues.take_back(&mut self.executor);
        self.observer.stop();
        self.courier = Courier::default();
    }

    pub(crate) fn take_outcomes(&mut self, view: &View, owner: Owner, outcomes: &Outcomes) {
        if owner == Owner::Ledger {
            return self.observer.take_ledger(outcomes, &mut self.journal);
        }
        // A write is later than all that it has seen, whatever the clocks say.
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

    pub(crate) fn take_share(&mut self, view: &View, peer: PeerId, share: Share) {
        let from = share.from;
        let Some(record) = self
            .is_loaded(view)
            .then(|| self.sharing.take(peer, share, view.id))
            .flatten()
        else {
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
                && view.protections.has(Protection::Drafts)
            {
                // Around an expiry, only a new draft puts the write into the right life.
                let is_settled = !write
                    .before
                    .has_passed(view.now.unix_millis + RESCUE_AHEAD_MS / 10);
                let step = step_for(&write.key, write.kind, &write.command, Some(write.after))
                    .filter(|_| is_settled);
                self.executor.drafts_mut().note_missing(
                    view.now,
                    &write.key,
                    self.journal.chain(&write.key),
                    step,
                );
            }
        }
    }

    pub(crate) fn take_journal_event(&mut self, event: JournalEvent, group: &Group) {
        if matches!(&event, JournalEvent::Loaded(files) if !files.is_empty()) {
            self.first_delivery = self.ticks.saturating_add(REDELIVERY);
        }
        self.files.take_event(event, &mut self.journal);
        self.sharing.repeat(group);
    }

    pub(crate) fn note_refusal(&mut self, error: Bytes) {
        self.courier.note_refusal(error);
    }

    pub(crate) fn note_lost_messages(&mut self, group: &Group) {
        self.sharing.repeat(group);
    }

    pub(crate) fn tick(&mut self, view: &View) {
        (self.ticks, self.has_ticked) = (self.ticks.wrapping_add(1), true);
        self.queues.tick(
            view.group,
            view.workload
                .timed_out_before(view.now, view.config.timeout),
        );
        self.sharing.spare_nobody();
        self.courier.tick(view, &self.journal);
        let hears_home = courier::leader(view).is_some();
        if self.executor.is_open() {
            self.executor.add_rescues(self.journal.take_due_rescues(
                author(view),
                view.now.unix_millis,
                hears_home,
            ));
        }
        if !view.protections.has(Protection::Keeping) {
            self.journal.age(0);
        }
        if self.ticks.is_multiple_of(SECOND / 4) {
            self.executor
                .drafts_mut()
                .drop_unused(view.now, &self.journal);
        }
        if self.ticks.is_multiple_of(SECOND) && self.is_in_use(view) {
            self.sharing.repeat(view.group);
            self.files.note_second();
            if hears_home && self.observer.position().is_some() {
                self.journal.age(DELIVERED_KEPT_SECONDS);
            }
        }
    }

    /// Does all that the last inputs have made possible.
    pub(crate) fn advance<D: Dialect>(
        &mut self,
        view: &View,
        format: &dyn LocalFormat,
        feed: Feed,
        out: &mut Outbox,
    ) -> Work {
        let mut work = Work::default();
        self.journal
            .set_limit(view.config.wish.and_then(|it| it.local_writes));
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
            work.transactions.push((
                Owner::Ledger,
                Transaction::Read(vec![Step::ReadRecord(LEDGER_KEY)]),
            ));
        }
        let has_entries = self.observer.position() != Some(view.applied);
        self.observer
            .read(view, format, &mut self.journal, self.executor.drafts_mut());
        // The writes of peers alone do not wake the store. They wait until a draft is used.
        if has_entries || self.has_ticked {
            self.executor.send_upkeep();
        }
        self.execute::<D>(view, feed);
        work.transactions.extend(
            self.executor
                .take_transactions()
                .into_iter()
                .map(|it| (Owner::Requests, it)),
        );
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
            .send_answers::<D>(view.group, &self.sharing, out);
        work.released = self
            .queues
            .release(view, format, &self.sharing, &self.journal);
        if std::mem::take(&mut self.has_ticked) {
            work.deliveries = self.deliveries(view);
        }
        work
    }

    fn execute<D: Dialect>(&mut self, view: &View, feed: Feed) {
        let is_ready = view.phase == StorePhase::Following && self.observer.position().is_some();
        let needs_drafts =
            follows(view) && (is_on(view) || self.has_pending() || self.queues.has_requests());
        // A store that refuses drafts is asked again with each tick, and for each request.
        if is_ready
            && (self.executor.obstacle().is_none() || self.has_ticked || self.queues.has_requests())
        {
            self.executor.set_open(needs_drafts);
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
        } else if is_ready && needs_drafts {
            self.queues
                .execute::<D>(view, &mut self.executor, &self.sharing, &self.journal);
            if view.protections.has(Protection::Rescue) {
                self.executor.rescue(view.now, view.applied, &self.journal);
            }
        }
    }

    fn deliveries(&mut self, view: &View) -> Vec<(Recipient, Delivery)> {
        let recipient = self
            .courier
            .recipient(view, self.queues.has_held())
            .filter(|_| self.ticks >= self.first_delivery);
        let (Some(recipient), Some(number), Some(log)) =
            (recipient, self.observer.position(), view.life.log())
        else {
            return Vec::new();
        };
        let next = || {
            self.courier.next(
                &self.journal,
                self.queues.first_unconfirmed(),
                view.now.unix_millis,
            )
        };
        let mut contents: Vec<_> = std::iter::from_fn(next).collect();
        // With a ledger in its files, the home shows after a power cut which writes it has lost.
        if contents.is_empty()
            && self.observer.lacks_ledger()
            && self.ticks.is_multiple_of(SECOND / 4)
        {
            contents.push(Default::default());
        }
        let (sender, seen, ledger) = (
            author(view),
            log.position_at(number).into(),
            self.journal.ledger(),
        );
        let delivery = |(after, items)| {
            (
                recipient,
                Delivery {
                    sender,
                    seen,
                    ledger: ledger.clone(),
                    after,
                    items,
                },
            )
        };
        contents.into_iter().map(delivery).collect()
    }

    pub(crate) fn facts(&self, view: &View) -> LocalWriteFacts {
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
                .or_else(|| self.courier.obstacle())
                .unwrap_or_default(),
        }
    }
}
