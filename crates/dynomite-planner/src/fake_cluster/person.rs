//! The things that a person does: edits, annotations and REST calls.

use dynomite_api::contract::{Call, CallOutcome, CallRequest};

use super::FakeCluster;
use crate::plan::Plan;
use crate::wait::Wait;

impl FakeCluster {
    /// Does what the operator proposes when no proven node of a token is left.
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

    /// A person calls a node by REST.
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

    /// Passes until nobody waits for an answer, and the objects that were named to
    /// callers; an error is why one was refused.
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

    /// A change of the spec.
    pub(crate) fn edit(
        &mut self,
        change: impl FnOnce(&mut dynomite_api::crd::DynomiteClusterSpec),
    ) {
        change(&mut self.resource.spec);
        let generation = self.resource.metadata.generation.get_or_insert(1);
        *generation += 1;
    }
}
