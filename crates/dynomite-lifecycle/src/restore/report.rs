//! Builds the part of the node's status report that describes a restore.

use dynomite_api::contract::{Awaiting, NodePhase, RestoreGoal, RestoreReport, RestoreState};

use super::Restore;
use super::load::{Load, LoadStep};
use crate::context::Context;
use crate::effect::Why;
use crate::reason;
use crate::record::{LoadRecord, LoadStage, ProofRecord};

impl Load {
    pub(crate) fn report(&self) -> RestoreReport {
        RestoreReport {
            restore: self.restore.clone(),
            attempt: self.attempt,
            started_at: self.began,
            bytes: self.bytes.0,
            bytes_total: self.bytes.1,
            state: match self.step {
                LoadStep::Save { .. } => RestoreState::Saving,
                _ => RestoreState::Loading,
            },
            expired: None,
        }
    }

    pub(crate) fn why(&self) -> Why {
        let message = match self.step {
            LoadStep::Save { .. } => "saves its own data before it loads a backup",
            LoadStep::Mark | LoadStep::Provide | LoadStep::Attach => "begins to load a backup",
            LoadStep::Copy | LoadStep::Detach if self.goal == RestoreGoal::Revert => {
                "rolls back to the data it had before"
            }
            LoadStep::Copy | LoadStep::Detach => "its store loads a backup",
        };
        let message = format!("{message}; restore {}", self.restore);
        (reason::LOADING, message)
    }
}

impl Restore {
    /// The status report for a load of a backup that has ended. It is `None` before the load,
    /// because the download is reported separately. `is_recording` is true while a new proof is
    /// being written to disk.
    pub(crate) fn report(
        &self,
        cx: &Context,
        proof: Option<&ProofRecord>,
        is_recording: bool,
    ) -> Option<RestoreReport> {
        let order = cx.desired.get()?.restore.as_ref()?;
        let same = |restore: &str, attempt| (restore, attempt) == (&order.restore, order.attempt);
        let refused = self.refused.as_ref();
        if let Some(report) = refused.filter(|report| same(&report.restore, report.attempt)) {
            return Some(report.clone());
        }
        let record = cx.record.load.as_ref();
        let record = record.filter(|record| same(&record.restore, record.attempt))?;
        if order.goal == RestoreGoal::Revert && record.goal != RestoreGoal::Revert {
            return None;
        }
        Some(RestoreReport {
            restore: record.restore.clone(),
            attempt: record.attempt,
            started_at: record.began,
            bytes: 0,
            bytes_total: None,
            state: match record.stage {
                LoadStage::Done { .. } if is_recording => RestoreState::Loading,
                _ => loaded_state(cx, proof, record),
            },
            expired: None,
        })
    }

    /// The phase and reason to report for a node that has no proof, and that the operator has told
    /// to load a backup.
    pub(crate) fn phase(&self, cx: &Context) -> Option<(NodePhase, Why, Option<Awaiting>)> {
        let order = cx.desired.load_order()?;
        let report = self.report(cx, None, false);
        if let Some(RestoreState::Failed { message, .. }) = report.map(|report| report.state) {
            let message = format!("{message}; the operator decides how to continue");
            return Some((NodePhase::Failed, (reason::LOAD_FAILED, message), None));
        }
        let message = format!("waits until restore {} is staged", order.restore);
        Some((NodePhase::Restoring, (reason::STAGING, message), None))
    }
}

/// The state to report for the load of a backup. A finished load counts as successful only as long
/// as its proof is valid.
fn loaded_state(cx: &Context, proof: Option<&ProofRecord>, record: &LoadRecord) -> RestoreState {
    let of_load = |proof: &ProofRecord| proof.restore.as_ref() == Some(&record.restore);
    let proven = proof.is_some_and(of_load);
    let remembered = proof.is_none() && cx.record.proof.as_ref().is_some_and(of_load);
    let failed = |reason: &str, message: &str, retry| RestoreState::Failed {
        reason: reason.to_owned(),
        message: message.to_owned(),
        retry,
        touched: true,
    };
    match &record.stage {
        LoadStage::Done { keys } if proven && record.goal == RestoreGoal::Load => {
            RestoreState::Loaded { keys: *keys }
        }
        LoadStage::Done { .. }
            if proven || cx.record.reverts_unproven(&record.restore, record.goal) =>
        {
            RestoreState::Reverted
        }
        // The proof is on disk, but a restarted sidecar has not checked it yet. So report neither
        // success nor failure.
        LoadStage::Done { .. } if remembered => RestoreState::Loading,
        LoadStage::Done { .. } => failed(
            reason::PROOF_LOST,
            "the data was loaded, and its proof was lost since",
            true,
        ),
        LoadStage::Begun => failed(
            reason::LOAD_INTERRUPTED,
            "the node started again in the middle of the load",
            true,
        ),
        LoadStage::Failed {
            reason,
            message,
            retry,
        } => failed(reason, message, *retry),
    }
}
