//! Log catch-up instead of a copy: the store goes on from its own files, and its engine fetches the
//! writes that it has missed.
//!
//! The engine judges the position in those files. The sidecar vouches that nothing else has changed them:
//! [`Record::resumable`](crate::Record::resumable) ends whenever the store could have taken other writes.
//! For example, files at entry 100 need only the entries from 101 on. But a store that ran as a
//! primary may also hold a write that never committed. No later entry undoes it, so that node copies.

use dynomite_api::contract::{AppliedPosition, Bound, Donor, EngineState, OrderRole};
use dynomite_protocol::order::Resumption;
use dynomite_protocol::store::Ability;

use super::Outcome;
use super::attempt::{WarmUp, ask};
use crate::context::Context;
use crate::effect::{Command, Why};
use crate::event::{DonorObservation, StoreInfo};
use crate::proof::{Next, Prover, RESUME_LIMIT};
use crate::reason;
use crate::time::elapsed;

/// Engines that have just started need a moment to hear each other.
const AWAY_SECONDS: u64 = 5;

impl WarmUp {
    pub(super) fn advance_resumption(&mut self, cx: &mut Context, is_asked: bool) -> Outcome {
        if cx.engine_state() != Some(EngineState::Standby) || !cx.engine_process.is_up() {
            if cx.engine.last().is_none() {
                self.progress.at = cx.now;
            }
            return Outcome::Stay;
        }
        // On standby, the engine lets no client reach the store.
        if !cx.outbox.is_exposed() {
            return ask(cx, Command::Expose);
        }
        let facts = cx.order_facts().filter(|_| is_asked);
        match facts.and_then(|it| it.resumption.clone()) {
            Some(Resumption::Running { .. }) => Outcome::Stay,
            Some(Resumption::CaughtUp { done }) => Outcome::Resumed(done),
            Some(Resumption::Refused { why }) => Outcome::NotResumed(why),
            None if elapsed(cx.now, self.progress.at) < RESUME_LIMIT => ask(cx, Command::Resume),
            None => Outcome::NotResumed("its engine has not begun to resume".to_owned()),
        }
    }
}

/// Records that the store of an open node keeps its position with its data.
pub(crate) fn track_resumable(cx: &mut Context) {
    let is_news = !cx.record.resumable && cx.order_facts().is_some_and(|it| it.resumable);
    // A command in flight may be writing the old record.
    if is_news && !cx.outbox.is_busy() {
        cx.record.allow_resumption(&mut cx.outbox);
    }
}

/// Rules out a resumption if the unproven store runs as a primary.
pub(crate) fn check_resumable(cx: &mut Context, store: &StoreInfo) {
    // A store that is always a primary loses its applied position before it leads.
    let has_led = !store.is_fed && cx.desired.store_has(Ability::RedisReplication);
    if cx.record.resumable && has_led && cx.durable_files().is_none() {
        let why = "its store was a primary, and may hold writes that never committed";
        cx.record.require_copy(&mut cx.outbox, why);
    }
}

/// Whether the files of a durable ring and the donor have one history. Such a donor has given up no write.
pub(super) fn shares_history(cx: &Context, donor: &DonorObservation) -> bool {
    let theirs = donor.order.as_ref().and_then(|it| it.position);
    let is_same =
        |own: &AppliedPosition| theirs.is_some_and(|it| it.history == own.position.history);
    cx.desired.is_durable() && cx.bookmark().found().is_some_and(is_same)
}

/// How a donor stands to the own files of a durable ring.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// A copy of it destroys no acknowledged write.
    Sufficient,
    /// It lacks some of their entries, and gets them from its leader.
    CatchingUp,
    /// These files may be the last holder of a write. For example, A and B have entry 9 on their disks and lose
    /// their power, and B never returns. C ends at entry 8, and serves. So A must resume and be elected,
    /// whatever else has told it to copy.
    Behind,
}

pub(super) fn standing(cx: &Context, donor: &DonorObservation) -> Standing {
    let order = donor
        .order
        .as_ref()
        .filter(|it| it.role != OrderRole::Classical);
    let (Some(own), Some(order)) = (cx.durable_files(), order) else {
        return Standing::Sufficient;
    };
    let is_behind = order
        .position
        .is_none_or(|it| it.history == own.position.history && it.elected < own.rank());
    let is_replaced = cx.follows_home() || cx.desired.get().is_some_and(|it| it.hold.is_some());
    match (is_behind && !is_replaced, order.majority) {
        (false, _) => Standing::Sufficient,
        (true, true) => Standing::CatchingUp,
        (true, false) => Standing::Behind,
    }
}

/// Whether this node has led, and a recovery has chosen one of its followers, which hears all other replicas.
pub(super) fn followers_elect(cx: &Context, prover: &Prover, donor: &DonorObservation) -> bool {
    cx.durable_files()
        .is_some_and(|it| it.bound() == Bound::Term)
        && donor
            .accepted
            .is_some_and(|at| prover.was_unproven_before(at))
        && donor.order.as_ref().is_some_and(|it| {
            it.unheard_seconds
                .is_none_or(|seconds| seconds < AWAY_SECONDS)
        })
}

/// Ends the proof of a durable node whose engine has lost track of its store. The files still have a position,
/// and the other replicas may need them.
pub(crate) fn leave_for_files(cx: &Context) -> Option<Next> {
    let order = cx.engine.fresh()?.facts.order.as_ref()?;
    let has_rejected = order.rejections.as_ref().is_some_and(|it| it.awaits_copy);
    let is_lost = order.needs_copy && order.position.is_none() && !has_rejected;
    let message = "the engine has lost its connection to the store";
    (is_lost && cx.desired.is_durable())
        .then(|| Next::Unproven(reason::WRITES_MISSED, message.to_owned()))
}

/// The source of a following node that resumes. It is never asked: the files hold only entries that the
/// home has committed, and the engine notices if the home has another history.
pub(super) fn source_of_resumption(cx: &Context) -> Option<Donor> {
    let home = cx.desired.get()?.log.home?;
    (cx.follows_home() && cx.record.why_copy(&cx.desired).is_none())
        .then(|| Donor::in_datacenter(home.name(), 0))
}

/// The state of a node that tries to resume.
pub(super) fn resuming_why(cx: &Context) -> Why {
    let progress = match cx.order_facts().and_then(|it| it.resumption.as_ref()) {
        Some(Resumption::Running {
            done,
            left: left @ 1..,
        }) => format!(": {done} entries are done, {left} are left"),
        _ => String::new(),
    };
    let message = format!("it resumes from its own files{progress}");
    (reason::RESUMING, message)
}
