//! Carries out a plan's actions in the fake cluster: on the fake nodes, as dry runs, or in the fake
//! Kubernetes.

use k8s_openapi::api::core::v1::Pod;

use super::FakeCluster;
use crate::capabilities::backup::tests::storage;
use crate::helpers::digest;
use crate::imitation::CallRefused;
use crate::observed::trial::{Growth, Obstacle};
use crate::observed::{GrowthTrial, Trial, TrialVerdict};
use crate::plan::Action;
use crate::spec::ObjectKind;

impl FakeCluster {
    pub(crate) fn act(&mut self, action: &Action) {
        let result = self.kubernetes(|it| it.act(action));
        // Require these actions to succeed. They fail only if they were planned from outdated
        // objects, and no test does that.
        let must_succeed = matches!(
            action,
            Action::WriteAccess(_) | Action::MakeScratch(_) | Action::EndScratch { .. }
        );
        assert!(
            result.is_ok() || !must_succeed && result != Err(CallRefused::Invalid),
            "{}: {result:?}",
            action.target()
        );
        match action {
            Action::Delete {
                kind: ObjectKind::PersistentVolumeClaim,
                ..
            } => self.kubernetes(|it| {
                it.collect_claims();
            }),
            Action::Assign { node, desired, .. } => self.assign(node, desired),
            Action::TrySuccessor { node, uid, pod } => self.try_successor(node, uid, pod),
            Action::TryGrowth(growth) => self.try_growth(growth),
            Action::AnswerCall { .. } if self.unheard => {}
            Action::AnswerCall { node, answer, .. } => {
                let life = self.lives.entry(node.clone()).or_default();
                let before = life.calls.len();
                life.calls.retain(|call| call.id != answer.id);
                if life.calls.len() < before {
                    life.answered.push(answer.outcome.clone());
                }
            }
            _ => storage::act(self, action),
        }
    }

    /// Imitates the API server's dry run of a replacement pod, and records the result.
    fn try_successor(&mut self, node: &str, uid: &str, pod: &Pod) {
        let verdict = (self.judge)(pod);
        let refused = matches!(verdict, TrialVerdict::Refused { .. });
        let trials = self.observed.replies.trials.get_or_insert_default();
        let since = trials.get(node).and_then(|trial| trial.refused_since);
        let trial = Trial {
            pod_uid: uid.to_owned(),
            tried: digest(pod),
            at: self.now,
            refused_since: refused.then(|| since.unwrap_or(self.now)),
            verdict,
        };
        trials.insert(node.to_owned(), trial);
    }

    fn try_growth(&mut self, growth: &Growth) {
        let obstacle = growth.pods.iter().find_map(|pod| match (self.judge)(pod) {
            TrialVerdict::Refused { why, remedy } => Some(Obstacle { why, remedy }),
            _ => None,
        });
        self.observed.replies.growth = Some(GrowthTrial {
            tried: digest(growth),
            at: self.now,
            obstacle,
        });
    }
}
