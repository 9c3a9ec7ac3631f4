//! Decides which steps wait: all in a paused ring, and some while a restore runs.

use dynomite_api::crd::RestorePhase;

use crate::plan_types::StepName;
use crate::spec_validation::Cluster;

/// Whether no step runs. A paused ring is neither changed nor healed, but it can be deleted.
pub(super) fn is_left_alone(cluster: &Cluster) -> bool {
    cluster.paused() && !cluster.deleting
}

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
