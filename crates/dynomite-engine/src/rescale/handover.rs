//! Runs a *handover* on each engine. That is the last phase of a key migration, in which the key
//! range passes from its old owner (the source) to its new owner. The engine holds back its
//! requests for the range until it knows whether the migration was completed or abandoned.

use std::time::Duration;

use bytes::Bytes;

use super::Context;
use super::assignment::Assignment;
use super::rules::{Sight, inherited_step, next_step};
use super::ticket::{Inquiry, Outcome};
use crate::interface::Protection;
use crate::limits::TRANSACTION_GRACE_PERIOD;
use crate::link::Step;
use crate::replicate::EarlierJobs;

/// How long an engine waits for the old owner's leader to tell all engines to hold back their
/// requests for the range. This is long because the operator sends the task to the nodes one after
/// the other.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long an engine holds back requests before it tries to abandon the key migration.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Handover {
    step: Step,
    earlier: Option<EarlierJobs>,
    gives_up_at: Duration,
    inquiry: Inquiry,
    /// Since when all engines have been at the step `Prepared`. From then on, new `WATCH` commands
    /// are delayed.
    all_prepared_at: Option<Duration>,
    has_awaited_watches: bool,
}

impl Handover {
    pub(super) fn prepared(now: Duration) -> Self {
        Self {
            step: Step::Prepared,
            earlier: None,
            gives_up_at: now + CALL_TIMEOUT,
            inquiry: Inquiry::default(),
            all_prepared_at: None,
            has_awaited_watches: false,
        }
    }

    /// The state of an engine that has restarted in the middle of a key range's handover. The
    /// previous process may already have held back requests for the range, so the migration may
    /// even be complete.
    pub(super) fn inherited(now: Duration, is_source: bool) -> Self {
        Self {
            step: inherited_step(is_source),
            gives_up_at: now,
            ..Self::prepared(now)
        }
    }

    pub(super) fn step(&self) -> Step {
        self.step
    }

    /// Whether this engine is still waiting for its clients' open `WATCH`es. Until they end, the
    /// leader that sends the keys must not tell the engines to hold back requests for the range.
    pub(super) fn awaits_watches(&self) -> bool {
        self.step == Step::Prepared && !self.has_awaited_watches
    }

    /// Whether new `WATCH` commands are delayed. The delay ends once this engine holds back all
    /// requests for the migrating range. It also ends if the signal to do so does not come in time,
    /// because the migration is then about to be abandoned.
    pub(super) fn holds_new_watches(&self, now: Duration) -> bool {
        self.step == Step::Prepared
            && (self.all_prepared_at)
                .is_some_and(|it| now < it + TRANSACTION_GRACE_PERIOD + HOLD_TIMEOUT)
    }

    pub(super) fn give_up(&mut self) {
        self.gives_up_at = Duration::ZERO;
    }

    pub(super) fn take_answer(&mut self, number: u64, answer: &Bytes) {
        self.inquiry.take_answer(number, answer);
    }

    /// Takes all steps of the key range's handover that are possible now, and returns the outcome
    /// once it is known. `others` is the lowest step that any other engine is at.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        of: &Assignment,
        others: Step,
        is_called: bool,
    ) -> Option<Outcome> {
        if self.awaits_watches() && others >= Step::Prepared {
            let since = *self.all_prepared_at.get_or_insert(cx.time());
            self.has_awaited_watches =
                cx.time() >= since + TRANSACTION_GRACE_PERIOD || !cx.lower.sessions.has_watches();
        }
        let is_in_sync = cx.lower.settings.token != of.source
            || cx.replication.moves().is_in_sync_during(of.source_term)
            || !cx.protections.has(Protection::SourceTerm);
        loop {
            let is_drained = self
                .earlier
                .as_mut()
                .is_some_and(|it| cx.replication.has_finished(cx.lower.jobs, it))
                || !cx.protections.has(Protection::Drain);
            let Some(next) = next_step(
                self.step,
                Sight {
                    is_called,
                    is_drained,
                    others,
                    is_in_sync,
                },
            ) else {
                break;
            };
            self.step = next;
            self.earlier = (next == Step::Holding).then(|| cx.replication.earlier_jobs());
            self.gives_up_at = self.gives_up_at.min(cx.time() + HOLD_TIMEOUT);
        }
        if cx.time() < self.gives_up_at {
            None
        } else if cx.protections.has(Protection::Ticket) {
            self.inquiry.advance(cx, of)
        } else {
            Some(Outcome::Abandoned)
        }
    }
}
