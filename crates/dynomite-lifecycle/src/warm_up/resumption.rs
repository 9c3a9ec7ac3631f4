//! A warm-up without a copy: the store goes on from its own files, and its engine fetches the writes that
//! it has missed.
//!
//! The engine judges the position in those files. The sidecar vouches that nothing else has changed them:
//! [`Record::resumable`](crate::Record::resumable) ends whenever the store could have taken other writes.

use std::time::Duration;

use dynomite_api::contract::{
    EngineState, Grant, OrderFacts, REASON_COPIED, REASON_RESUMED, Remedy,
};
use dynomite_protocol::order::Resumption;
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use crate::effect::Command;
use crate::health::readiness::Why;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::{OpeningCause, State};
use crate::time::{after, elapsed};
use crate::warm_up::Turn;
use crate::warm_up::attempt::WarmUp;

/// How long a running engine may take to begin. It needs its peers first.
const BEGIN_LIMIT: Duration = Duration::from_secs(10);

impl Lifecycle {
    pub(crate) fn order_facts(&self) -> Option<&OrderFacts> {
        self.engine.last()?.facts.order.as_ref()
    }

    /// Records that the proven store keeps its position with its data.
    pub(crate) fn note_resumable(&mut self) {
        let is_news = !self.record.resumable && self.order_facts().is_some_and(|it| it.resumable);
        // A command in flight may be writing the old record.
        if is_news && matches!(self.state, State::Open { .. }) && !self.commands.is_busy() {
            self.record.resumable = true;
            self.save();
        }
    }

    /// The next warm-up copies. `why` completes "it has copied a replica, because".
    pub(crate) fn rule_out_resumption(&mut self, why: &str) {
        self.warm_ups.why_copy.get_or_insert_with(|| why.to_owned());
        if std::mem::take(&mut self.record.resumable) {
            self.save();
        }
    }

    /// Why the node must copy; `None` if it may try to resume.
    pub(crate) fn why_copy(&self) -> Option<&str> {
        let desired = self.desired()?;
        Some(if let Some(why) = &self.warm_ups.why_copy {
            why
        } else if self.writes_no_files() {
            "its store keeps no files"
        } else if desired.order.is_classical() {
            "a ring without leaders has no log"
        } else if desired.hold.is_some() {
            "the ring is held"
        } else if self.record.resumable {
            return None;
        } else {
            "its volume is new, or its files have no position yet"
        })
    }

    pub(super) fn resume_turn(
        &mut self,
        now: Timestamp,
        attempt: &mut WarmUp,
        is_asked: bool,
    ) -> Turn {
        if self.engine_state() != Some(EngineState::Standby) || !self.engine_process.is_up() {
            if self.engine.last().is_none() {
                attempt.progress.at = now;
            }
            return Turn::Stay;
        }
        // On standby, the engine lets no client reach the store.
        if !self.exposed {
            return self.ask(now, Command::Expose);
        }
        match self
            .order_facts()
            .and_then(|it| it.resumption.clone())
            .filter(|_| is_asked)
        {
            Some(Resumption::Running { .. }) => Turn::Stay,
            Some(Resumption::CaughtUp { done }) => Turn::Resumed(done),
            Some(Resumption::Refused { why }) => Turn::NotResumed(why),
            None if elapsed(now, attempt.progress.at) < BEGIN_LIMIT => {
                self.ask(now, Command::Resume)
            }
            None => Turn::NotResumed("its engine has not begun to resume".to_owned()),
        }
    }

    /// A new history would make every other datacenter copy the home. So a home that has stopped in good order
    /// goes on with its log. After a crash, the others may have later writes, and a new history keeps their files.
    pub(crate) fn continuation(&self, now: Timestamp, grant: &Grant) -> Option<OpeningCause> {
        let has_stopped = self.record.account.as_ref().is_some_and(|it| it.complete);
        let continues = matches!(grant, Grant::AcceptLocal { .. })
            && self.home_facts().is_some()
            && self.record.resumable
            && has_stopped;
        continues.then(|| OpeningCause::Continuation {
            until: after(now, BEGIN_LIMIT),
        })
    }

    /// Takes the next step of a continuation. Returns how the node opens, once that is known.
    pub(crate) fn continue_log(
        &mut self,
        now: Timestamp,
        until: Timestamp,
    ) -> Option<OpeningCause> {
        let has_feed = self.store_has(Ability::RedisReplication);
        if !self.store.fresh()?.is_fed && has_feed {
            return Some(OpeningCause::Grant);
        }
        let facts = self.order_facts();
        if facts.is_some_and(|it| it.position.is_some()) {
            return Some(OpeningCause::Resumption);
        }
        match facts.and_then(|it| it.resumption.as_ref()) {
            None if now < until => self.command(now, Command::Resume),
            Some(Resumption::Running { .. }) if now < until => {}
            _ if has_feed => self.command(now, Command::Detach),
            _ => return Some(OpeningCause::Grant),
        }
        None
    }

    pub(super) fn give_up_resumption(&mut self, now: Timestamp, why: &str) {
        self.rule_out_resumption(why);
        // No donor has refused, so the node has not failed.
        self.warm_ups.failed = 0;
        self.unprove(
            now,
            reason::COPYING,
            format!("the node copies a replica, because {why}"),
        );
    }

    pub(super) fn prove_resumed(&mut self, now: Timestamp, entries: u64) -> Option<State> {
        let proof = self.warm_up_proof(now, true)?;
        let message = format!(
            "has resumed from its own files, which lacked only {entries} entries of the log"
        );
        self.note_warm_up(now, REASON_RESUMED, message);
        self.prove(now, proof, OpeningCause::Resumption)
    }

    pub(super) fn note_copied(&mut self, now: Timestamp) {
        if let Some((donor, why)) = self.donor().zip(self.why_copy()) {
            self.note_warm_up(
                now,
                REASON_COPIED,
                format!("has copied {}, because {why}", donor.name),
            );
        }
    }

    fn note_warm_up(&mut self, at: Timestamp, reason: &'static str, message: String) {
        self.note(false, reason, format!("the node {message}"));
        self.warm_ups.last = Some(Remedy {
            reason: reason.to_owned(),
            message,
            at,
        });
    }

    /// The state of a node that tries to resume.
    pub(crate) fn resuming_why(&self) -> Why {
        let progress = match self.order_facts().and_then(|it| it.resumption.as_ref()) {
            Some(Resumption::Running {
                done,
                left: left @ 1..,
            }) => format!(": {done} entries are done, {left} are left"),
            _ => String::new(),
        };
        (
            reason::RESUMING,
            format!("it resumes from its own files{progress}"),
        )
    }
}
