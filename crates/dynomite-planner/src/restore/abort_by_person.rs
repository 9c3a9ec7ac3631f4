//! Decides what an abort or a deletion does to a restore: ends it, rolls it back, or nothing.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase};
use jiff::Timestamp;

use super::phases::{Phases, phase};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AbortEffect {
    /// No data was touched.
    EndsAtOnce,
    RollsBack,
}

/// The effect of an abort or a deletion, if there is any. From the commit on, both come too late.
pub(super) fn abort_effect(restore: &DynomiteRestore) -> Option<AbortEffect> {
    match phase(restore) {
        _ if !is_given_up(restore) => None,
        phase if phase <= RestorePhase::Holding => Some(AbortEffect::EndsAtOnce),
        RestorePhase::Loading => Some(AbortEffect::RollsBack),
        _ => None,
    }
}

/// Whether a person has aborted or deleted a restore.
pub(super) fn is_given_up(restore: &DynomiteRestore) -> bool {
    restore.spec.abort || restore.metadata.deletion_timestamp.is_some()
}

/// Ends a restore that has not changed any data.
pub(crate) fn abort(status: &mut DynomiteRestoreStatus, now: Timestamp) {
    let message = "it was given up; nothing was changed";
    status.end(RestorePhase::Aborted, "Aborted", message, now);
}
