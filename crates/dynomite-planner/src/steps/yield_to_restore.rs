//! Decides which steps wait while a restore runs.

use dynomite_api::crd::RestorePhase;

use crate::plan::StepName;

/// Whether a step waits for a restore. While the ring's data is exchanged, no other step takes
/// nodes out or decides which data counts. Until the ring is held, lost nodes are still replaced:
/// the restore may wait for that.
pub(super) fn yields_to_restore(step: StepName, phase: RestorePhase) -> bool {
    match step {
        StepName::WarmUp | StepName::Replace => phase >= RestorePhase::Holding,
        StepName::Renew
        | StepName::Retire
        | StepName::Resize
        | StepName::Roll
        | StepName::Snapshot => phase >= RestorePhase::Staging,
        _ => false,
    }
}
