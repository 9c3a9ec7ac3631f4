//! Does the leader's share of a rescale, which is either a *sweep* or a *move*. A sweep deletes the
//! keys that the leader's token does not own. A move copies a key range to another token. For each
//! epoch (version) of the ring map, a leader runs at most one move, and at most one sweep per term.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::hidden::Hidden;
use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::{MoveFailure, Progress};
use dynomite_protocol::ring_map::RingMap;

use super::Context;
use super::assignment::Assignment;
use super::source::{Source, Stage};
use super::sweep::Sweep;
use super::work::{Failure, Work as _};
use super::worker::Worker;
use crate::interface::{Attempt, LinkId, Now, Protection, Range};
use crate::link::Step;
use crate::store::{SideConnection, SideEvent};

const SWEEP_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum Activity {
    None,
    Sweep(Box<Worker<Sweep>>),
    Move(Box<Source>),
}

#[derive(Debug)]
pub(super) struct Duty {
    activity: Activity,
    store: SideConnection,
    /// The ring map's epoch and the leader's term in which this node last finished deleting the
    /// keys of other tokens. It must not do so twice, because that would delete the keys that a
    /// migration has since copied here.
    swept: Option<(u64, Term)>,
    sweep_at: Duration,
    /// The last epoch (version) of the ring map in which this leader started to copy a key range.
    /// It must not start again in that epoch, because the target would keep keys that clients have
    /// deleted since the first copy.
    copied: Option<u64>,
    failure: Option<MoveFailure>,
    /// The key, or the store's answer, that made the last key migration fail.
    obstacle: Option<Hidden<Bytes>>,
}

impl Duty {
    pub(super) fn new(store: Endpoint) -> Self {
        Self {
            activity: Activity::None,
            store: SideConnection::new(LinkId::MOVER, store),
            swept: None,
            sweep_at: Duration::ZERO,
            copied: None,
            failure: None,
            obstacle: None,
        }
    }

    pub(super) fn stop(&mut self, cx: &mut Context<'_>) {
        self.activity = Activity::None;
        self.store.close();
        cx.lower.links.flush(&mut self.store);
        cx.replication.moves().tap_effects(false);
    }

    pub(super) fn sweep(&mut self, cx: &mut Context<'_>, map: &RingMap) {
        let Some(term) = cx.term().filter(|term| !self.has_swept(map.epoch, *term)) else {
            return self.stop(cx);
        };
        if matches!(self.activity, Activity::None) && cx.time() >= self.sweep_at {
            let settings = cx.lower.settings;
            let foreign = Range::foreign_to(settings.placement, &map.owners, settings.token);
            let sweep = Sweep::new(cx.lower.now, foreign);
            self.activity =
                Activity::Sweep(Box::new(Worker::new(cx, sweep, map.epoch, term, None)));
            self.store.open();
        }
        let Activity::Sweep(worker) = &mut self.activity else {
            return;
        };
        match worker.advance(cx, &mut self.store) {
            Ok(()) if worker.work().is_done() => self.swept = Some((map.epoch, term)),
            Ok(()) => return cx.lower.links.flush(&mut self.store),
            Err(failure) => {
                tracing::warn!(
                    why = failure.message,
                    "restarting the deletion of keys that belong to other nodes"
                );
                self.sweep_at = cx.time() + SWEEP_BACKOFF;
            }
        }
        self.stop(cx);
    }

    /// Starts to copy a key range to its new owner, if this node is the leader of the current owner
    /// in the term that the operator has specified.
    pub(super) fn begin_move(&mut self, cx: &mut Context<'_>, of: &Assignment) {
        let is_named =
            |term: &Term| *term == of.source_term || !cx.protections.has(Protection::SourceTerm);
        if let Some(term) = cx.term().filter(is_named)
            && cx.lower.settings.token == of.source
            && self.copied.replace(of.epoch) != Some(of.epoch)
        {
            tracing::info!(epoch = of.epoch, target = %of.target, "copying a range");
            self.stop(cx);
            self.store.open();
            cx.replication.moves().tap_effects(true);
            self.activity = Activity::Move(Box::new(Source::new(cx, of, term)));
        }
    }

    pub(super) fn advance_move(
        &mut self,
        cx: &mut Context<'_>,
        of: &Assignment,
        rate: Option<u64>,
        reached: Step,
    ) {
        let Activity::Move(source) = &mut self.activity else {
            return self.stop(cx);
        };
        source.set_rate(rate);
        match source.advance(cx, &mut self.store, of, reached) {
            Ok(()) => cx.lower.links.flush(&mut self.store),
            Err(failure) => self.fail(cx, of.epoch, failure),
        }
    }

    pub(super) fn fail(&mut self, cx: &mut Context<'_>, epoch: u64, failure: Failure) {
        self.obstacle = failure.quote;
        tracing::warn!(epoch, why = failure.message, "a move has failed");
        self.failure = Some(MoveFailure {
            epoch,
            cause: failure.cause,
            message: failure.message,
        });
        self.stop(cx);
    }

    pub(super) fn take_answer(&mut self, number: u64, answer: &Bytes) {
        match &mut self.activity {
            Activity::None => {}
            Activity::Sweep(worker) => worker.take_answer(number, answer),
            Activity::Move(source) => source.take_answer(number, answer),
        }
    }

    pub(super) fn handle_store(&mut self, attempt: Attempt, event: SideEvent) -> bool {
        self.store.handle(attempt, event)
    }

    pub(super) fn has_swept(&self, epoch: u64, term: Term) -> bool {
        self.swept == Some((epoch, term))
    }

    /// The stage of the key migration that this node is sending; `None` if it is not sending one.
    pub(super) fn stage(&self) -> Option<Stage> {
        match &self.activity {
            Activity::Move(source) => Some(source.stage()),
            _ => None,
        }
    }

    pub(super) fn progress(&self, now: Now) -> Option<Progress> {
        match &self.activity {
            Activity::None => None,
            Activity::Sweep(worker) => Some(worker.work().progress(now)),
            Activity::Move(source) => Some(source.progress(now)),
        }
    }

    pub(super) fn obstacle(&self) -> Option<&Hidden<Bytes>> {
        self.obstacle.as_ref()
    }

    pub(super) fn failure(&self) -> Option<&MoveFailure> {
        self.failure.as_ref()
    }
}
