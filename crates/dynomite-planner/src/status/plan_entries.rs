//! Decides which failures, actions and waits `status.plan` shows.

use std::collections::BTreeMap;

use dynomite_api::crd::PlanStatus;

use super::StatusInput;
use crate::plan::{Action, StepName, Waiting};

/// How many entries `status.plan` has at most; a ring of many nodes may wait for each.
const PLAN_LIMIT: usize = 32;

impl StatusInput<'_> {
    /// The failures, actions and waits. Sending a desired document is left out, because it
    /// completes at once.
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
