//! Sums the requests and limits of a pod as Kubernetes does.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, PodSpec, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use crate::helpers::quantity;

/// Amounts by resource, in billionths of their units.
pub(super) type Amounts = BTreeMap<String, i128>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AmountKind {
    Requests,
    Limits,
}

/// The requests or limits of a pod. A limit without a request counts as the request.
pub(super) fn amounts(spec: &PodSpec, of: AmountKind) -> Amounts {
    let mut total = Amounts::new();
    for container in &spec.containers {
        add(&mut total, &amounts_of(container, of));
    }
    // Native sidecars run with the main containers; other init containers run before them.
    let mut sidecars = Amounts::new();
    let mut most = Amounts::new();
    for container in spec.init_containers.iter().flatten() {
        let asks = amounts_of(container, of);
        if container.restart_policy.as_deref() == Some("Always") {
            add(&mut sidecars, &asks);
            raise(&mut most, &sidecars);
        } else {
            let mut moment = sidecars.clone();
            add(&mut moment, &asks);
            raise(&mut most, &moment);
        }
    }
    add(&mut total, &sidecars);
    raise(&mut total, &most);
    let overhead = parsed(spec.overhead.as_ref());
    add(&mut total, &overhead);
    total
}

/// The pod's ephemeral storage limit in bytes, above which the kubelet evicts the pod.
pub(crate) fn disk_limit(spec: &PodSpec) -> Option<u64> {
    let limit = *amounts(spec, AmountKind::Limits).get("ephemeral-storage")?;
    u64::try_from(limit / 1_000_000_000)
        .ok()
        .filter(|it| *it > 0)
}

fn amounts_of(container: &Container, of: AmountKind) -> Amounts {
    let none = ResourceRequirements::default();
    let given = container.resources.as_ref().unwrap_or(&none);
    let limits = parsed(given.limits.as_ref());
    match of {
        AmountKind::Limits => limits,
        AmountKind::Requests => {
            let mut all = limits;
            all.extend(parsed(given.requests.as_ref()));
            all
        }
    }
}

pub(super) fn parsed(list: Option<&BTreeMap<String, Quantity>>) -> Amounts {
    let list = list.into_iter().flatten();
    list.filter_map(|(name, amount)| Some((name.clone(), quantity::parse(&amount.0)?)))
        .collect()
}

fn add(into: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        let total = into.entry(name.clone()).or_default();
        *total = total.saturating_add(*amount);
    }
}

fn raise(into: &mut Amounts, least: &Amounts) {
    for (name, amount) in least {
        let most = into.entry(name.clone()).or_default();
        *most = (*most).max(*amount);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sidecars_count_beside_the_others_and_preparation_counts_alone() {
        let asks = |memory: &str| json!({"requests": {"memory": memory}});
        let spec: PodSpec = serde_json::from_value(json!({
            "initContainers": [
                {"name": "sidecar", "restartPolicy": "Always", "resources": asks("10")},
                {"name": "prepares", "resources": asks("200")},
            ],
            "containers": [
                {"name": "store", "resources": {"limits": {"memory": "100", "cpu": "1"}}},
                {"name": "dynomite", "resources": asks("20")},
            ],
        }))
        .expect("a spec");
        let memory = |of| amounts(&spec, of)["memory"] / 1_000_000_000;
        assert_eq!(memory(AmountKind::Requests), 210);
        assert_eq!(memory(AmountKind::Limits), 100);
        assert!(!amounts(&spec, AmountKind::Limits).contains_key("storage"));
    }
}
