//! Lets a datacenter that follows the home answer simple writes itself, and deliver them to the
//! home afterwards (optimistic replication). These *local writes* change only *overlays*, which are
//! temporary copies of their keys. So the replicated data still changes only through the home's
//! log. The consensus knows this layer only as its [`Extension`].
//!
//! ```text
//!   queues ─▶ executor ─▶ journal ─▶ dispatcher ─ Delivery ─▶ reception, at the home's leader
//!                │         ▲ │ ▲                                 │
//!           overlays  sharing files └── observer ◀─── the log ◀──┘
//! ```
//!
//! | files | contents |
//! |---|---|
//! | `mod`, `outbound` | the owners of the parts below |
//! | `store`, `message` | this layer's interface to the store, and its messages to other replicas |
//! | `write`, `versions`, `rescued_writes` | a local write, and which writes the home has |
//! | `journal`, `sharing`, `files` | the writes that a replica has: in memory, replicated to its peers, and on its volume |
//! | `chain`, `concurrent`, `replacements`, `delivery` | the rules for one key: TTLs and conflicts |
//! | `request`, `queues`, `executor`, `overlays` | from a coordinator's operation to its answer |
//! | `dispatcher`, `reception`, `observer` | sending writes to the home, executing them there, and reading them back from the log |
//!
//! `docs/internals/local-writes.md` explains why this is correct.

mod chain;
mod concurrent;
mod delivery;
mod dispatcher;
mod executor;
mod files;
mod journal;
mod message;
mod observer;
mod outbound;
mod overlays;
mod queues;
mod reception;
mod replacements;
mod request;
mod rescued_writes;
mod sharing;
mod store;
mod versions;
mod write;

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::home::HomeFacts;
use dynomite_protocol::order::LogIndex;

use self::message::LocalMessage;
pub use self::message::read_message;
use self::outbound::Outbound;
use self::reception::Reception;
pub use self::store::{
    Effect, Expiry, KeyWrite, LocalFormat, LocalStore, PlainWrite, Step, Transaction, WriteKind,
};
use self::write::Author;
use crate::driver::Feed;
use crate::extension::{Context, Event, Extension};
use crate::interface::{AnyValue, Recipient};
use crate::log::Entry;
use crate::replica::Replica;
use crate::request::Submission;
use crate::store::{StorePhase, Ticket};
use crate::view::View;

/// Identify the part of this layer that has sent a store transaction, and so gets its replies. See
/// [`Ticket::owner`].
const OBSERVER: u8 = 0;
const EXECUTOR: u8 = 1;
const RECEPTION: u8 = 2;

/// The layer on top of a [`Replica`] that handles local writes: writes that a datacenter
/// acknowledges before the home has them.
#[derive(Debug, Clone, Default)]
pub struct LocalWrites {
    /// The side that answers local writes and sends them to the home. `None` until a home
    /// datacenter is configured.
    outbound: Option<Outbound>,
    reception: Reception,
    /// Increases each time the store's data is replaced. Replies to transactions of an earlier
    /// generation are dropped.
    generation: u64,
}

impl<S: LocalStore> Replica<S, LocalWrites> {
    /// Whether engines should mark their clients' simple writes as
    /// [local](crate::Operation::local), so that this datacenter answers them without the home.
    pub fn writes_locally(&self) -> bool {
        self.extension().is_some()
            && self.store().local_format().is_some()
            && outbound::is_on(&self.view())
    }

    /// Whether engines should mark their clients' reads of keys as local. Without that mark, a read
    /// may miss local writes that the home does not have yet.
    pub fn reads_locally(&self) -> bool {
        let outbound = self.extension().and_then(|it| it.outbound.as_ref());
        self.writes_locally() || outbound.is_some_and(Outbound::has_pending)
    }
}

impl<S: LocalStore> Extension<S> for LocalWrites {
    fn handle(&mut self, cx: &mut Context<S>, event: Event) {
        match (event, &mut self.outbound, cx.store.local_format()) {
            (Event::HomeNamed, None, _) => self.outbound = Some(Outbound::default()),
            (Event::Tick, Some(outbound), Some(_)) => outbound.tick(&cx.view),
            (Event::Turn(feed), ..) => self.advance(cx, feed),
            (Event::Message(from, shift, message), _, Some(_)) => {
                self.receive(&cx.view, from, shift, open(message));
            }
            (Event::Reconnected, Some(outbound), _) => outbound.note_lost_messages(cx.view.group),
            (Event::FileJobDone(event), Some(outbound), _) => {
                outbound.handle_journal_event(open(event), cx.view.group);
            }
            (Event::Transacted(ticket, _), ..) if ticket.generation != self.generation => {}
            (Event::Transacted(ticket, outcomes), ..) if ticket.owner == RECEPTION => {
                if let Some((sender, error)) = self.reception.finish(outcomes) {
                    self.send(cx, sender, LocalMessage::Undelivered(error));
                }
            }
            (Event::Transacted(ticket, outcomes), Some(outbound), Some(_)) => {
                outbound.handle_outcomes(&cx.view, ticket.owner, &outcomes);
            }
            (Event::StoreRewound, outbound, format) => {
                self.generation += 1;
                self.reception.forget_store();
                if let (Some(outbound), Some(_)) = (outbound, format) {
                    outbound.forget_store();
                }
            }
            // Ignore the event, because no home is configured or the store does not support local
            // writes.
            _ => {}
        }
    }

    fn intercept(&mut self, cx: &Context<S>, new: Submission) -> Option<Submission> {
        match (&mut self.outbound, cx.store.local_format()) {
            (Some(outbound), Some(format)) => outbound.submit(&cx.view, format, new),
            _ => Some(new),
        }
    }

    fn holds_store(&self, cx: &Context<S>) -> bool {
        let outbound = cx.store.local_format().and(self.outbound.as_ref());
        cx.view.phase == StorePhase::Following
            && outbound.is_some_and(|it| it.holds_store(&cx.view))
    }

    fn precede_batch(&mut self, cx: &mut Context<S>) -> bool {
        if !self.reception.is_idle()
            && cx.store.is_idle()
            && !cx.store.has_events()
            && let Some((format, log)) = cx.store.local_format().zip(cx.view.life.log())
            && let Some(transaction) = self.reception.next(&cx.view, log, format)
        {
            let (generation, owner) = (self.generation, RECEPTION);
            cx.store.transact(Ticket { generation, owner }, transaction);
        }
        !self.reception.needs_store()
    }

    fn complete_entry(&mut self, entry: &mut Entry) -> usize {
        self.reception.take_record().map_or(0, |record| {
            entry.set_attachment(&record);
            record.rows.iter().filter(|it| it.is_executed).count()
        })
    }

    fn needed_entry(&self) -> Option<LogIndex> {
        self.outbound.as_ref().map(Outbound::needed_entry)
    }

    fn is_at_rest(&self) -> bool {
        self.outbound.as_ref().is_none_or(Outbound::is_at_rest)
    }

    fn report(&self, view: &View, store: &S, facts: &mut HomeFacts) {
        let outbound = store.local_format().and(self.outbound.as_ref());
        facts.local_writes = outbound.map(|it| it.facts(view));
    }
}

impl LocalWrites {
    fn advance<S: LocalStore>(&mut self, cx: &mut Context<S>, feed: Feed) {
        if let (Some(outbound), Some(format)) = (&mut self.outbound, cx.store.local_format()) {
            let deliveries = outbound.advance(cx, format, feed, self.generation);
            if let Some(log) = cx.view.life.log() {
                let is_desired = journal_limit(&cx.view).is_some();
                self.reception.read_log(log, format, is_desired);
            }
            for (recipient, delivery) in deliveries {
                self.send(cx, recipient, LocalMessage::Deliver(delivery));
            }
        }
        if cx.store.phase() != StorePhase::Leading {
            self.reception.close();
        }
    }

    /// Sends a message, possibly to this replica itself. After its datacenter has become the home,
    /// a leader may still have local writes that it must deliver to itself.
    fn send<S>(&mut self, cx: &mut Context<S>, to: Recipient, message: LocalMessage) {
        match to {
            Recipient::Own => self.receive(&cx.view, to, 0, message),
            _ => cx.out.send_to(to, message.into()),
        }
    }

    fn receive(&mut self, view: &View, from: Recipient, clock_shift: i64, message: LocalMessage) {
        match (message, from, &mut self.outbound) {
            (LocalMessage::Share(share), Recipient::Peer(peer), Some(outbound)) => {
                outbound.handle_share(view, peer, share);
            }
            (LocalMessage::Deliver(delivery), ..) if view.role.elected_leader().is_some() => {
                self.reception.push(from, delivery, clock_shift);
            }
            (LocalMessage::Undelivered(error), _, Some(outbound)) => outbound.note_refusal(error),
            _ => {}
        }
    }
}

/// Downcasts a value that the consensus has carried for this layer.
fn open<T: Any + Clone + Send + Sync>(value: Arc<AnyValue>) -> T {
    Arc::unwrap_or_clone(value.downcast().expect("only this layer makes such values"))
}

/// Returns the size limit of the journal, which queues local writes for the home. `None` if local
/// writes are switched off.
fn journal_limit(view: &View) -> Option<u64> {
    view.config.desired?.local_writes
}

fn author(view: &View) -> Author {
    Author::new(view.remotes.own(), view.id)
}

/// Returns the command that applies a write to the key's overlay (its temporary local copy). `None`
/// if the overlay must be rebuilt instead.
fn step_for(key: &Bytes, kind: WriteKind, command: &Bytes, expiry: Option<Expiry>) -> Option<Step> {
    match kind {
        WriteKind::Change if !command.is_empty() => Some(Step::Run(command.clone())),
        WriteKind::Expire => Some(Step::SetExpiry(key.clone(), expiry?)),
        _ => None,
    }
}
