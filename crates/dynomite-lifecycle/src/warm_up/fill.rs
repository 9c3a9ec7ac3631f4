//! Warms up a store that has no replication stream, by dual writes and a backfill. The cut-over to
//! live writes comes first, and the copy second.
//!
//! ```text
//!   Connect -> Hold -> ReadCut -> Check -> LetThrough -> Fill
//!   STANDBY   `----------- WRITES_ONLY -------------'   RESUMING
//! ```
//!
//! From the cut-over on, the engine applies every write and answers no read. The donor has all
//! earlier writes. The sidecar then empties the store and copies the donor's items into it, key by
//! key. That copy is called the *fill*.

use dynomite_api::contract::EngineState;
use dynomite_protocol::store::Ability;

use super::Outcome;
use super::attempt::{Step, WarmUp, ask};
use super::copy::STALL_TIMEOUT;
use crate::context::Context;
use crate::effect::Command;
use crate::event::{CommandId, FillProgress};
use crate::proof::OpeningCause;
use crate::reason;
use crate::time::elapsed;

/// A warning is reported if a key-by-key copy loses more than this percentage of the donor's items.
/// A smaller loss is normal for a full cache.
const LOSS_LIMIT_PERCENT: u64 = 50;

/// The steps of the key-by-key copy, which starts once the engine applies live writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FillStep {
    AwaitStore,
    Running(CommandId, FillProgress),
    Complete,
}

impl WarmUp {
    /// Advances the warm-up of a store without a replication stream. It takes the usual steps of
    /// the cut-over to live writes, but skips the steps that handle a stream.
    pub(super) fn advance_without_stream(&mut self, cx: &mut Context) -> Outcome {
        match self.step.clone() {
            Step::Connect => ask(cx, Command::ReadDonor),
            Step::Attach
                if cx.engine_process.is_up() && cx.engine_state() == Some(EngineState::Standby) =>
            {
                Outcome::Advance(self.begin_cut(cx))
            }
            // Connect to the donor again, because the cut-over has failed and the donor may be
            // gone.
            Step::Follow { read_at, .. } if read_at <= cx.now => Outcome::Advance(Step::Connect),
            Step::Introduce { .. } => {
                let why = "an engine does not number its writes: remove spec.dynomite.image";
                Outcome::Fail(reason::CUT_NOT_EXACT, why.to_owned())
            }
            Step::Pause { until } => Outcome::Advance(Step::ReadCut { until }),
            Step::LetThrough { cut, .. } => ask(cx, Command::CommitCapture(Box::new(cut.received))),
            _ => self.advance_cut(cx),
        }
    }

    pub(super) fn advance_fill(&self, cx: &mut Context, step: FillStep) -> Outcome {
        if elapsed(cx.now, self.progress.at) >= STALL_TIMEOUT {
            let why = format!("no progress for {} s", STALL_TIMEOUT.as_secs());
            return Outcome::Fail(reason::COPY_STALLED, why);
        }
        let Some(engine) = cx.engine.fresh().map(|info| &info.facts) else {
            return Outcome::Stay;
        };
        if engine.state != EngineState::Resuming {
            return missed_writes();
        }
        match step {
            FillStep::AwaitStore if engine.store_connected == Some(true) => {
                let id = cx.outbox.issue(Command::Fill { began: self.began });
                let step = FillStep::Running(id, FillProgress::default());
                Outcome::Advance(Step::Fill(step))
            }
            FillStep::Complete => {
                let (resume_by, commit) = (cx.now, None);
                Outcome::Copied(OpeningCause::Copy { resume_by, commit }, true)
            }
            _ => Outcome::Stay,
        }
    }

    /// Whether `id` is the command that runs the key-by-key copy. That command has no time limit
    /// while it makes progress.
    pub(crate) fn awaits_fill(&self, id: CommandId) -> bool {
        matches!(self.step, Step::Fill(FillStep::Running(own, _)) if own == id)
    }

    pub(crate) fn handle_fill(&mut self, cx: &mut Context, step: FillStep) -> Outcome {
        if let FillStep::Running(_, progress) = step
            && let Some(lost) = progress.lost_percent
            && lost > LOSS_LIMIT_PERCENT
        {
            let message = format!(
                "the store had no memory for {lost} % of its donor's items: raise \
                 spec.store.resources.limits.memory, or correct the sizes in spec.store.settings"
            );
            cx.outbox.remedied(cx.now, reason::COPY_EVICTED, message);
        }
        self.progress.at = cx.now;
        Outcome::Advance(Step::Fill(step))
    }
}

pub(crate) fn fills_by_key(cx: &Context) -> bool {
    !cx.desired.store_has(Ability::ReplicationStream)
}

pub(super) fn missed_writes() -> Outcome {
    let why = "this node's engine stopped applying writes".to_owned();
    Outcome::Fail(reason::CAPTURE_LOST, why)
}
