//! Decides whether a pod that goes is evicted, as its disruption budget allows, or deleted outright.
//! The roll and `replacement` both remove pods this way.

use jiff::SignedDuration;

use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::ring::Node;
use crate::wait::Notice;

/// When disruption budgets are asked again.
const BUDGET: SignedDuration = SignedDuration::from_secs(2);

/// The eviction of a node's pod, exactly as it was seen. A pod that is not ready is deleted: the
/// budget of a memory-only ring protects such a pod from drains, and must not block its repair.
/// So is a pod without a vote in one order, for which the budget is closed.
pub(crate) fn evict_or_delete(node: &Node<'_>) -> Action {
    let metadata = node.pod.map(|pod| &pod.metadata);
    let eviction = Action::Evict {
        name: node.name.clone(),
        uid: node.pod_uid().to_owned(),
        resource_version: metadata.and_then(|metadata| metadata.resource_version.clone()),
    };
    let votes = node.order().is_none_or(|it| it.admitted && !it.needs_copy);
    if node.pod_ready() && votes {
        eviction
    } else {
        eviction.without_budgets()
    }
}

/// Whether the last reply of the disruption budgets allows another attempt to evict the pod.
pub(crate) fn budgets_allow_attempt(pass: &Pass<'_>, step: &mut Step, node: &Node<'_>) -> bool {
    let refused = pass.observed.replies.evictions.get(&node.name);
    let Some(refused) = refused.filter(|refused| refused.pod_uid == node.pod_uid()) else {
        return true;
    };
    let message = format!(
        "node {} is to be replaced and may not leave yet: {}",
        node.name, refused.why
    );
    step.wait(Notice::waits(reason::DISRUPTION_BUDGET, message));
    match refused.at.checked_add(BUDGET) {
        Ok(at) if at > pass.now => {
            step.wake(at);
            false
        }
        _ => true,
    }
}
