//! Tracks the kubelet's progress with the in-place resize of a running pod.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, PodCondition, PodStatus};

use super::{Fit, amounts, given, list_of};
use crate::helpers::quantity;
use crate::observed::Resources;
use crate::ring::Node;

/// How long the kubelet may take to resize a pod before the operator replaces the pod instead.
const RESIZE_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
/// The shorter timeout for lowering a memory limit below the current usage. Waiting rarely helps,
/// because the kubelet counts the page cache as usage and the cache does not shrink. The wait only
/// gives a store time to evict keys.
const SHRINK_BELOW_USAGE_TIMEOUT: SignedDuration = SignedDuration::from_secs(15);

/// Whether a resize is done, under way, or will not happen.
pub(super) fn of(node: &Node<'_>, pod: &Pod, now: Timestamp) -> Fit {
    let (Some(status), name) = (&pod.status, &node.name) else {
        return Fit::Same;
    };
    let holds = |kind: &str| {
        let mut list = status.conditions.iter().flatten();
        list.find(|c| c.type_ == kind && c.status == "True")
    };
    if let Some(condition) = holds("PodResizePending").or_else(|| holds("PodResizeInProgress")) {
        return by_condition(name, condition, now);
    }
    let unseen = match status.observed_generation {
        Some(seen) => Some(seen) < pod.metadata.generation,
        // Kubernetes 1.33 does not report `observedGeneration`, so compare the resources. If the
        // kubelet is dead, the pod becomes unready, which ends this wait.
        None => node.pod_ready() && runs_with_other_resources(pod, status),
    };
    if unseen {
        let message = format!("the kubelet has not seen the new resources of {name} yet");
        return Fit::Underway(None, message);
    }
    Fit::Same
}

fn by_condition(name: &str, condition: &PodCondition, now: Timestamp) -> Fit {
    let reason = condition.reason.as_deref().unwrap_or_default();
    if reason == "Infeasible" {
        return Fit::Replace("its Kubernetes node is too small for the new resources".to_owned());
    }
    let said = condition.message.as_deref().unwrap_or_default();
    let (timeout, state, why) = if said.contains("below current usage") {
        let why = "its memory usage, file cache included, is above the new limit";
        (SHRINK_BELOW_USAGE_TIMEOUT, why, why)
    } else {
        let state = if reason.is_empty() {
            "in progress"
        } else {
            reason
        };
        (
            RESIZE_TIMEOUT,
            state,
            "the kubelet did not resize it in time",
        )
    };
    let since = condition.last_transition_time.as_ref();
    let until = since.and_then(|since| since.0.checked_add(timeout).ok());
    if until.is_some_and(|until| until <= now) {
        return Fit::Replace(why.to_owned());
    }
    Fit::Underway(until, format!("the kubelet is resizing {name} ({state})"))
}

/// Whether the kubelet reports other CPU or memory for a container than the pod's spec has.
fn runs_with_other_resources(pod: &Pod, status: &PodStatus) -> bool {
    let asked = Resources::of(pod.spec.as_ref());
    let init = status.init_container_statuses.iter().flatten();
    let mut containers = init.chain(status.container_statuses.iter().flatten());
    containers.any(|container| {
        let name = &container.name;
        let asked = given(&asked.main, name).or_else(|| given(&asked.init, name));
        let Some((asked, enforced)) = asked.zip(container.resources.as_ref()) else {
            return false;
        };
        amounts(asked).any(|(list, resource, amount)| {
            let enforced = list_of(enforced, list).and_then(|list| list.get(resource));
            let enforced = enforced
                .and_then(|amount| quantity::parse(&amount.0))
                .unwrap_or(0);
            let asked = quantity::parse(&amount.0).unwrap_or(0);
            // Allow a small difference, because container runtimes round to whole bytes or pages.
            (asked - enforced).abs() > asked / 1000
        })
    })
}
