//! Imitates what an administrator does: editing the spec, setting annotations and making REST
//! calls.

use dynomite_api::contract::{Call, CallOutcome, CallRequest};

use super::FakeCluster;
use crate::plan::Plan;
use crate::wait::Wait;

impl FakeCluster {
    /// Follows the operator's advice for each token that has no proven node left: sets the
    /// annotation `accept-loss` on the pod that the operator proposes.
    pub(crate) fn accept_proposals(&mut self, plan: &Plan) {
        for waiting in &plan.waits {
            if let Wait::NoProvenReplica(lost) = &waiting.wait
                && let Some((pod, uid)) = &lost.proposal
            {
                let mark = (
                    dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS.to_owned(),
                    uid.clone(),
                );
                let pod = self.observed.pods.get_mut(pod).expect("it is there");
                pod.metadata
                    .annotations
                    .get_or_insert_default()
                    .extend([mark]);
            }
        }
    }

    /// Sends a REST call to a node, as an administrator would.
    pub(crate) fn call(&mut self, node: &str, request: CallRequest) {
        let call = Call {
            id: self.fresh("call"),
            request,
            by: "dynomite-admin".to_owned(),
            at: self.now,
        };
        self.lives
            .entry(node.to_owned())
            .or_default()
            .calls
            .push(call);
    }

    /// Reconciles until the operator has answered every REST call. Returns, for each call, the name
    /// of the created object or the reason for the refusal.
    pub(crate) fn answers(&mut self) -> Vec<Result<String, String>> {
        for _ in 0..10 {
            if self.lives.values().all(|life| life.calls.is_empty()) {
                break;
            }
            self.pass();
        }
        let lives = self.lives.values_mut();
        let said = lives.flat_map(|life| {
            assert!(life.calls.is_empty(), "nobody answers {:?}", life.calls);
            std::mem::take(&mut life.answered)
        });
        said.map(|outcome| match outcome {
            CallOutcome::Made { name, .. } => Ok(name),
            CallOutcome::Refused { why } => Err(why),
        })
        .collect()
    }

    /// Edits the spec and increments the generation.
    pub(crate) fn edit(
        &mut self,
        change: impl FnOnce(&mut dynomite_api::crd::DynomiteClusterSpec),
    ) {
        change(&mut self.resource.spec);
        let generation = self.resource.metadata.generation.get_or_insert(1);
        *generation += 1;
    }
}
