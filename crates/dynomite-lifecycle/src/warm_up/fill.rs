//! The warm-up of a store without a replication stream. The cut comes first, and the copy follows.
//!
//! ```text
//!   Connect -> Hold -> ReadCut -> Check -> LetThrough -> Fill
//!   STANDBY   `----------- WRITES_ONLY -------------'   RESUMING
//! ```
//!
//! From the cut on, the engine applies every write and answers no read. The donor has all earlier
//! writes. The sidecar then empties the store and *fills* it with the donor's items, key by key.

use std::time::Duration;

use dynomite_api::contract::EngineState;
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use crate::effect::Command;
use crate::event::{CommandId, FillProgress};
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::{OpeningCause, State};
use crate::time::elapsed;
use crate::warm_up::Turn;
use crate::warm_up::attempt::{WarmUp, WarmUpStep};
use crate::warm_up::copy::STALL_LIMIT;

/// The pause after a store has failed to remove its items.
const EMPTY_PAUSE: Duration = Duration::from_secs(1);

/// A full cache loses some items in every fill. A greater loss than this causes a warning.
const LOSS_LIMIT_PERCENT: u64 = 50;

/// The steps of a warm-up after its engine has begun to apply writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FillStep {
    AwaitStore,
    Running(CommandId, FillProgress),
    Complete,
}

impl Lifecycle {
    pub(crate) fn fills_by_key(&self) -> bool {
        !self.store_has(Ability::ReplicationStream)
    }

    /// Takes the steps of the exact cut, and skips those that handle a stream.
    pub(super) fn turn_without_stream(&mut self, now: Timestamp, copy: &mut WarmUp) -> Turn {
        match copy.step.clone() {
            WarmUpStep::Connect => self.ask(now, Command::ReadDonor),
            WarmUpStep::Attach
                if self.engine_process.is_up()
                    && self.engine_state() == Some(EngineState::Standby) =>
            {
                Turn::Advance(self.begin_cut(now, copy))
            }
            // A cut has failed, perhaps because the donor is gone.
            WarmUpStep::Follow { read_at, .. } if read_at <= now => {
                Turn::Advance(WarmUpStep::Connect)
            }
            WarmUpStep::Introduce { .. } => {
                let why = "an engine does not number its writes: remove spec.dynomite.image";
                Turn::Fail(reason::CUT_NOT_EXACT, why.to_owned())
            }
            WarmUpStep::Pause { until } => Turn::Advance(WarmUpStep::ReadCut { until }),
            WarmUpStep::LetThrough { cut, .. } => {
                self.ask(now, Command::CommitCapture(Box::new(cut.received)))
            }
            _ => self.cut_turn(now, copy),
        }
    }

    /// The engine has adopted the donor's received writes.
    pub(crate) fn begin_fill(&mut self, now: Timestamp) {
        self.turn_copy(now, |copy| {
            copy.trouble = None;
            copy.progress.at = now;
            copy.copies_since = Some(now);
            Turn::Advance(WarmUpStep::Fill(FillStep::AwaitStore))
        });
    }

    pub(super) fn fill_turn(&mut self, now: Timestamp, copy: &WarmUp, step: FillStep) -> Turn {
        if elapsed(now, copy.progress.at) >= STALL_LIMIT {
            let why = format!("no progress for {} s", STALL_LIMIT.as_secs());
            return Turn::Fail(reason::COPY_STALLED, why);
        }
        let Some(engine) = self.engine.fresh().map(|sight| &sight.facts) else {
            return Turn::Stay;
        };
        if engine.state != EngineState::Resuming {
            return missed_writes();
        }
        match step {
            FillStep::AwaitStore if engine.store_connected == Some(true) => {
                let id = self.issue(Command::Fill { began: copy.began });
                Turn::Advance(WarmUpStep::Fill(FillStep::Running(
                    id,
                    FillProgress::default(),
                )))
            }
            FillStep::Complete => Turn::Filled,
            _ => Turn::Stay,
        }
    }

    /// Whether `id` names the running fill. That command has no time limit while it makes progress.
    pub(crate) fn awaits_fill(&self, id: CommandId) -> bool {
        matches!(&self.state, State::WarmUp(copy)
            if matches!(copy.step, WarmUpStep::Fill(FillStep::Running(own, _)) if own == id))
    }

    pub(crate) fn fill_advanced(&mut self, now: Timestamp, id: CommandId, step: FillStep) {
        if self.awaits_fill(id) {
            if let FillStep::Running(_, progress) = step
                && let Some(lost) = progress.lost_percent
                && lost > LOSS_LIMIT_PERCENT
            {
                let message = format!(
                    "the store had no room for {lost} % of its donor's items: raise \
                     spec.store.resources.limits.memory, or correct the sizes in spec.store.settings"
                );
                self.remedied(now, reason::COPY_EVICTED, message);
            }
            self.turn_copy(now, |copy| {
                copy.progress.at = now;
                Turn::Advance(WarmUpStep::Fill(step))
            });
        }
    }

    pub(super) fn prove_fill(&mut self, now: Timestamp) -> Option<State> {
        let proof = self.warm_up_proof(now, true)?;
        let entry = OpeningCause::Copy {
            resume_by: now,
            commit: None,
        };
        let next = self.prove(now, proof, entry)?;
        self.note_copied(now);
        Some(next)
    }

    /// Empties a cache that is about to serve without a copy, and returns whether it may serve now.
    /// Its items may have been deleted elsewhere, and a miss does less harm than such an item.
    pub(crate) fn empty_cache(&mut self, now: Timestamp) -> bool {
        let is_cache = self.desired().is_some_and(|it| it.store.kind.is_cache());
        if !is_cache || self.warm_ups.is_emptied {
            return true;
        }
        self.command(now, Command::EmptyStore);
        false
    }

    pub(crate) fn cache_not_emptied(&mut self, now: Timestamp, why: &str) {
        if let State::Unproven = self.state {
            let message = format!("the store's old items could not be removed: {why}");
            self.unprove_for(now, EMPTY_PAUSE, reason::STORE_UNRESPONSIVE, message);
        }
    }
}

pub(super) fn missed_writes() -> Turn {
    let why = "this node's engine stopped applying writes".to_owned();
    Turn::Fail(reason::CAPTURE_LOST, why)
}
