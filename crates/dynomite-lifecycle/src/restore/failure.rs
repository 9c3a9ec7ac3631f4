//! Handles a failed load of a backup, and decides which data the node is left with.

use dynomite_api::contract::{RestoreGoal, RestoreReport, RestoreState};
use jiff::Timestamp;

use super::Restore;
use super::load::{Load, LoadStep};
use crate::context::Context;
use crate::effect::NodeEffect;
use crate::proof::{Next, OpeningCause, breach};
use crate::reason;
use crate::record::LoadStage;

pub(super) struct Fault {
    pub(super) reason: &'static str,
    pub(super) message: String,
    pub(super) retry: bool,
}

impl Fault {
    pub(super) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            retry: true,
        }
    }

    pub(super) fn report(
        &self,
        restore: &str,
        attempt: u32,
        began: Timestamp,
        touched: bool,
    ) -> RestoreReport {
        RestoreReport {
            restore: restore.to_owned(),
            attempt,
            started_at: began,
            bytes: 0,
            bytes_total: None,
            state: RestoreState::Failed {
                reason: self.reason.to_owned(),
                message: self.message.clone(),
                retry: self.retry,
                touched,
            },
            expired: None,
        }
    }

    /// Creates a failure that is not retried, because nobody can fix its cause while the ring is
    /// out of service. There are two exceptions. A rollback is always retried, because there is no
    /// alternative. A direct load from a bucket is retried, because it may have been too slow, and
    /// the next attempt downloads the data to disk first.
    pub(super) fn lasting(load: &Load, message: impl Into<String>) -> Self {
        Self {
            retry: load.goal == RestoreGoal::Revert || load.direct,
            ..Self::new(reason::LOAD_FAILED, message)
        }
    }
}

impl Restore {
    /// Ends a failed load of a backup. The node's data is unchanged if the node has not yet saved
    /// that the load has begun (the step `Mark`).
    pub(super) fn fail(&mut self, cx: &mut Context, load: &Load, fault: Fault) -> Next {
        cx.outbox.abandon();
        cx.outbox.push(NodeEffect::EndProviding);
        if let LoadStep::Save { .. } | LoadStep::Mark = load.step {
            // Save the old node record again. The write that marks the load as begun, and drops the
            // proof, may have reached the disk after all.
            cx.record.undo_load(&load.earlier, load.had.clone());
            cx.record.save(&mut cx.outbox);
            self.refused = Some(fault.report(&load.restore, load.attempt, load.began, false));
            let (reason, message) = (fault.reason, fault.message);
            return match &load.had {
                Some(proof) if breach(cx, proof).is_none() => {
                    cx.warn(reason, message);
                    Next::Opening(proof.clone(), OpeningCause::InSync)
                }
                _ => Next::Unproven(reason, message),
            };
        }
        cx.record.end_load(LoadStage::Failed {
            reason: fault.reason.to_owned(),
            message: fault.message.clone(),
            retry: fault.retry,
        });
        cx.record.save(&mut cx.outbox);
        let message = format!("the load failed: {}", fault.message);
        Next::Unproven(fault.reason, message)
    }

    /// Fails the load, because a command has failed or the sidecar can no longer read the data that
    /// it serves to the store.
    pub(crate) fn handle_failure(&mut self, cx: &mut Context, load: &Load, why: &str) -> Next {
        self.fail(cx, load, Fault::new(reason::LOAD_FAILED, why))
    }

    pub(crate) fn handle_store_exit(&mut self, cx: &mut Context, load: &Load) -> Next {
        let ended = format!("the store exited ({})", cx.store_process.last_exit());
        let fault = Fault::new(reason::STORE_ENDED, format!("{ended} while it loaded"));
        match self.fail(cx, load, fault) {
            // Do not return to the old data's proof, because it ended with the store's exit.
            Next::Opening(..) => Next::Unproven(reason::STORE_ENDED, ended),
            next => next,
        }
    }
}
