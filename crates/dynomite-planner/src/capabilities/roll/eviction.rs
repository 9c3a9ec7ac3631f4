//! Decides whether a pod is evicted, subject to its PodDisruptionBudget, or deleted directly.
//! Rolling restarts and node replacements both remove pods this way.

use jiff::SignedDuration;

use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::ring::Node;
use crate::wait::Notice;

/// The backoff before retrying an eviction that a PodDisruptionBudget has refused.
const EVICTION_BACKOFF: SignedDuration = SignedDuration::from_secs(2);

/// Evicts a node's pod, provided that it has not changed since it was observed.
///
/// Two kinds of pod are deleted directly, because their PodDisruptionBudget could block the
/// eviction for ever:
///
/// - A pod that is not ready. In a ring without volumes, the budget protects even such pods from
///   drains.
/// - A replica that cannot vote for a leader yet. Its budget allows no disruption.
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

/// Whether the eviction may be tried now. After a PodDisruptionBudget has refused it, this is false
/// until the backoff has passed.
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
    match refused.at.checked_add(EVICTION_BACKOFF) {
        Ok(at) if at > pass.now => {
            step.wake(at);
            false
        }
        _ => true,
    }
}
