//! Builds `status.plan`, which shows what has failed, what the operator is doing, and what it is
//! waiting for.

use std::collections::BTreeMap;

use dynomite_api::crd::PlanStatus;

use super::StatusInput;
use crate::plan::{Action, StepName, Waiting};

/// The maximum number of entries in `status.plan`. A large ring could otherwise have an entry for
/// each node.
const PLAN_LIMIT: usize = 32;

impl StatusInput<'_> {
    /// The entries of `status.plan`: failures, actions, and what the operator waits for. Sending a
    /// configuration to a sidecar is not listed, because it completes at once.
    pub(super) fn plan_entries(&self) -> Vec<PlanStatus> {
        let mut entries: BTreeMap<(StepName, u8, usize), PlanStatus> = BTreeMap::new();
        let mut add = |step: StepName, class, reason: &str, message: String| {
            let entry = PlanStatus {
                step: step.name().to_owned(),
                reason: reason.to_owned(),
                message,
            };
            let at = entries.len();
            entries.insert((step, class, at), entry);
        };
        for failure in &self.outcome.failures {
            let message = format!("{}: {}", failure.target, failure.message);
            add(failure.step, 0, &failure.reason, message);
        }
        for planned in self.changes() {
            if let Some(reason) = verb(&planned.action) {
                let message = format!("{}: {}", planned.action.target(), planned.why);
                add(planned.step, 1, reason, message);
            }
        }
        for Waiting { step, wait } in &self.waits {
            add(*step, 2, wait.reason(), wait.message());
        }
        entries.into_values().take(PLAN_LIMIT).collect()
    }
}

/// The reason that `status.plan` shows for an action; `None` if the action is not shown.
fn verb(action: &Action) -> Option<&'static str> {
    match action {
        Action::Apply(_) | Action::WriteAccess(_) => Some("Apply"),
        Action::Delete { .. } | Action::DeleteAtOnce { .. } | Action::Evict { .. } => {
            Some("Delete")
        }
        Action::Orphan { .. } => Some("Recreate"),
        Action::Resize { .. } => Some("Resize"),
        Action::IssueCertificates(_) => Some("IssueCertificates"),
        Action::SetFinalizer { .. } => Some("SetFinalizer"),
        Action::Assign { .. }
        | Action::Event { .. }
        | Action::TrySuccessor { .. }
        | Action::TryGrowth(_)
        | Action::HandCredentials { .. }
        | Action::RunBucketTask { .. }
        | Action::AnswerCall { .. }
        | Action::WriteBackup { .. }
        | Action::MakeBackup(_)
        | Action::TakeAnnotation { .. }
        | Action::TakePodAnnotation { .. }
        | Action::SetSecretOwners { .. }
        | Action::MakeRestore(_)
        | Action::WriteRestore { .. }
        | Action::SetRestoreFinalizer { .. }
        | Action::MakeScratch(_)
        | Action::EndScratch { .. }
        | Action::AnnotateBackup { .. }
        | Action::SetBackupFinalizer { .. } => None,
    }
}
