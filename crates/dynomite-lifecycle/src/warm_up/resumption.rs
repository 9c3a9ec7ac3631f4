//! Lets a node *resume* instead of copying a donor: the store starts from its own files, and the
//! engine fetches the missed writes from the log.
//!
//! The engine checks the log position in those files. The sidecar guarantees that nothing else has
//! changed them: [`Record::resumable`](crate::Record::resumable) is cleared whenever the store
//! could have accepted other writes. For example, files at entry 100 need only the entries from 101
//! on. But a store that ran as a primary may also hold a write that never committed. No later entry
//! undoes that write, so that node copies a donor.

use dynomite_api::contract::{Donor, EngineState};
use dynomite_protocol::order::Resumption;
use dynomite_protocol::store::Ability;

use super::Outcome;
use super::attempt::{Step, WarmUp, ask};
use crate::context::Context;
use crate::copy_refusal::CopyRefusal;
use crate::durability;
use crate::effect::{Command, Why};
use crate::event::StoreInfo;
use crate::proof::{RESUME_TIMEOUT, usable_grant};
use crate::reason;
use crate::time::elapsed;

impl WarmUp {
    /// Gives up the donor, unless the node can resume without it. A donor that refuses only because
    /// it needs a copy itself still shows that the token serves, and this node's files may have the
    /// only log. The other donors are tried first, because their reports say more.
    pub(super) fn handle_unavailable_donor(&mut self, cx: &Context, why: String) -> Outcome {
        let is_last_resort = why.contains(&CopyRefusal::NeedsCopy.to_string())
            && self.attempt >= cx.desired.donors_in_round();
        let is_ahead = durability::may_have_last_copy(cx);
        let may_resume = is_ahead
            || cx.record.why_copy(&cx.desired).is_none() && !cx.desired.recovers_from_disk();
        match self.step {
            Step::Connect if is_last_resort && may_resume => {
                self.is_ahead = is_ahead;
                Outcome::Advance(Step::Resume { is_asked: false })
            }
            // The refused request fails afterwards too.
            Step::Resume { .. } => Outcome::Stay,
            _ => Outcome::Fail(reason::DONOR_UNAVAILABLE, why),
        }
    }

    pub(super) fn advance_resumption(&mut self, cx: &mut Context, is_asked: bool) -> Outcome {
        if cx.engine_state() != Some(EngineState::Standby) || !cx.engine_process.is_up() {
            if cx.engine.last().is_none() {
                self.progress.at = cx.now;
            }
            return Outcome::Stay;
        }
        // It is safe to move the store's socket to the path that the engine connects to, because an
        // engine on standby lets no client reach the store.
        if !cx.outbox.is_exposed() {
            return ask(cx, Command::Expose);
        }
        let has_grant = (cx.store.last()).is_some_and(|it| usable_grant(cx, it).is_some());
        let facts = cx.order_facts().filter(|_| is_asked);
        match facts.and_then(|it| it.resumption.clone()) {
            Some(Resumption::CaughtUp { done }) => Outcome::Resumed(done),
            Some(Resumption::Refused { why }) => Outcome::NotResumed(why),
            _ if cx.desired.is_classical() => {
                Outcome::NotResumed("its ring no longer has leaders".to_owned())
            }
            // A grant means that no replica serves, so waiting for a leader only prolongs the outage.
            // Another replica could also finish its own resumption meanwhile, and both would serve.
            Some(Resumption::Running { .. }) if has_grant => {
                let message = "the node stops resuming, because it may serve its own data";
                Outcome::Abort(reason::RESUMING, message.to_owned())
            }
            Some(Resumption::Running { .. }) => Outcome::Stay,
            None if elapsed(cx.now, self.progress.at) < RESUME_TIMEOUT => ask(cx, Command::Resume),
            None => Outcome::NotResumed("its engine has not begun to resume".to_owned()),
        }
    }
}

/// Records that the store of a serving node saves its log position together with its data, so that
/// it can resume later.
pub(crate) fn track_resumable(cx: &mut Context) {
    let is_news = !cx.record.resumable && cx.order_facts().is_some_and(|it| it.resumable);
    // Wait until no command is in flight, because such a command may be saving the previous node
    // record.
    if is_news && !cx.outbox.is_busy() {
        cx.record.allow_resumption(&mut cx.outbox);
    }
}

/// Makes the node copy a donor instead of resuming from its files, if its store runs as a primary
/// without a proof.
pub(crate) fn check_resumable(cx: &mut Context, store: &StoreInfo) {
    // Skip a store that lacks Redis replication. Such a store is always a primary, and it drops its
    // log position before its node becomes the leader.
    let has_led = !store.is_fed && cx.desired.store_has(Ability::RedisReplication);
    if cx.record.resumable && has_led && durability::files(cx).is_none() {
        let why = "its store was a primary, and may hold writes that never committed";
        cx.record.require_copy(&mut cx.outbox, why);
    }
}

/// A placeholder donor for a node outside the home datacenter that resumes from its own files. The
/// node never queries that donor. Its files hold only log entries that the home has committed, and
/// the engine notices if the home's log has diverged from them.
pub(super) fn source_of_resumption(cx: &Context) -> Option<Donor> {
    let home = cx.desired.get()?.log.home?;
    (cx.follows_home() && cx.record.why_copy(&cx.desired).is_none())
        .then(|| Donor::in_datacenter(home.name(), 0))
}

/// The status reason and message for a node that is trying to resume from its own files.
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
