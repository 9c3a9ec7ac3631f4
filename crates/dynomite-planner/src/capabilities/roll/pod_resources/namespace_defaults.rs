//! Estimates the CPU and memory that a new pod would get, including the namespace's defaults. The
//! estimate is needed when the dry run of the pod fails on an exhausted quota, and so returns no
//! resources.

use k8s_openapi::api::core::v1::Pod;

use super::{List, amounts, given};
use crate::observed::Resources;
use crate::observed::pod_status::annotation;

/// The annotation that lists the defaults that a pod got from a `LimitRange`:
/// `LimitRanger plugin set: cpu, memory limit for container store; cpu request for init container sidecar`.
const LIMIT_RANGER: &str = "kubernetes.io/limit-ranger";

/// Returns `wanted` with two kinds of default added: a missing request equals the limit, as in
/// Kubernetes, and the defaults that a `LimitRange` gave to the present `pod` apply again.
pub(super) fn added_to(wanted: &Resources, pod: &Pod) -> Resources {
    let present = Resources::of(pod.spec.as_ref());
    let noted = annotation(Some(&pod.metadata), LIMIT_RANGER).map_or("", String::as_str);
    let mut all = wanted.clone();
    for (container, resources) in all.init.iter_mut().chain(&mut all.main) {
        for (name, limit) in resources.limits.clone().into_iter().flatten() {
            let requests = resources.requests.get_or_insert_default();
            requests.entry(name).or_insert(limit);
        }
        let has = given(&present.main, container).or(given(&present.init, container));
        for (list, name, amount) in has.into_iter().flat_map(amounts) {
            let (words, list) = match list {
                List::Requests => (" request for ", &mut resources.requests),
                List::Limits => (" limit for ", &mut resources.limits),
            };
            let mut clauses = noted
                .split(';')
                .filter_map(|clause| clause.split_once(words));
            if clauses
                .any(|(names, of)| names.contains(name) && of.rsplit(' ').next() == Some(container))
            {
                let list = list.get_or_insert_default();
                list.entry(name.clone()).or_insert_with(|| amount.clone());
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_default_of_the_namespace_stays_and_a_limit_that_left_the_spec_goes() {
        let pod = |resources: Value| -> Pod {
            let pod = json!({
                "metadata": {"annotations": {LIMIT_RANGER: "LimitRanger plugin set: cpu limit for container store"}},
                "spec": {"containers": [{"name": "store", "resources": resources}]},
            });
            serde_json::from_value(pod).expect("a pod")
        };
        let of = |resources| Resources::of(pod(resources).spec.as_ref());
        let present = pod(json!({"limits": {"cpu": "1", "memory": "1Gi"}}));
        assert_eq!(
            added_to(&of(json!({"requests": {"memory": "2Gi"}})), &present),
            of(json!({"requests": {"memory": "2Gi"}, "limits": {"cpu": "1"}}))
        );
    }
}
