//! Sets the phase in a restore's status. `advance` in `mod.rs` chooses the next phase.

use dynomite_api::crd::{DynomiteRestoreStatus, RestorePhase, set_outcome};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub(crate) trait Phases {
    /// Sets phase, reason, message and the conditions. A new phase restarts all time limits.
    fn set_phase(&mut self, phase: RestorePhase, reason: &str, message: &str, now: Timestamp);

    fn end(&mut self, phase: RestorePhase, reason: &str, message: &str, now: Timestamp);

    fn fail(&mut self, reason: &str, message: &str, now: Timestamp) {
        self.end(RestorePhase::Failed, reason, message, now);
    }

    fn complete(&mut self, reason: &str, message: &str, now: Timestamp) {
        self.end(RestorePhase::Completed, reason, message, now);
    }
}

impl Phases for DynomiteRestoreStatus {
    fn set_phase(&mut self, phase: RestorePhase, reason: &str, message: &str, now: Timestamp) {
        if self.phase != Some(phase) {
            self.waiting_since = None;
            for token in &mut self.tokens {
                token.waiting_since = None;
            }
        }
        self.phase = Some(phase);
        reason.clone_into(&mut self.reason);
        message.clone_into(&mut self.message);
        let completed = phase == RestorePhase::Completed;
        let failed = phase.is_final() && !completed;
        let conditions = &mut self.conditions;
        set_outcome(conditions, completed, failed, (reason, message), now);
    }

    fn end(&mut self, phase: RestorePhase, reason: &str, message: &str, now: Timestamp) {
        self.completed_at = Some(Time(now));
        self.set_phase(phase, reason, message, now);
    }
}
