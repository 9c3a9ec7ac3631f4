//! Checks required pod affinity and anti-affinity. Terms that refer to other namespaces are
//! ignored.

use k8s_openapi::api::core::v1::{Node, Pod, PodAffinityTerm};
use kube::ResourceExt;

use super::room::{label, selects};
use crate::observed::pod_status::has_ended;

/// The required terms of a pod, each with `true` for affinity and `false` for anti-affinity.
fn terms(pod: &Pod) -> impl Iterator<Item = (&PodAffinityTerm, bool)> {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref());
    let near = affinity.and_then(|all| {
        all.pod_affinity
            .as_ref()?
            .required_during_scheduling_ignored_during_execution
            .as_ref()
    });
    let apart = affinity.and_then(|all| {
        all.pod_anti_affinity
            .as_ref()?
            .required_during_scheduling_ignored_during_execution
            .as_ref()
    });
    let near = near.into_iter().flatten().map(|term| (term, true));
    near.chain(apart.into_iter().flatten().map(|term| (term, false)))
        .filter(|(term, _)| {
            term.namespaces.as_ref().is_none_or(Vec::is_empty) && term.namespace_selector.is_none()
        })
}

/// Whether the scheduling of a pod depends on other pods in its namespace.
pub fn requires_neighbours(pod: &Pod) -> bool {
    terms(pod).next().is_some()
}

/// Whether a pod may run on `host`, given all nodes and the other pods of its namespace.
pub fn has_right_neighbours(comes: &Pod, host: &str, nodes: &[Node], others: &[Pod]) -> bool {
    terms(comes).all(|(term, attracts)| {
        let domain = |host: &str| {
            let node = nodes
                .iter()
                .find(|node| node.metadata.name.as_deref() == Some(host))?;
            label(node, &term.topology_key)
        };
        let Some(own) = domain(host) else {
            return !attracts;
        };
        let meant = others
            .iter()
            .filter(|pod| !has_ended(pod) && is_meant(term, comes, pod));
        let taken: Vec<&str> = meant
            .filter_map(|pod| domain(pod.spec.as_ref()?.node_name.as_ref()?))
            .collect();
        // As in the scheduler, a pod with an affinity to its own labels may go anywhere if no other
        // pod matches yet.
        let is_first = taken.is_empty() && is_meant(term, comes, comes);
        taken.contains(&own) == attracts || is_first
    })
}

fn is_meant(term: &PodAffinityTerm, comes: &Pod, other: &Pod) -> bool {
    let agrees = |key: &String| {
        let [own, theirs] = [comes, other].map(|pod| pod.labels().get(key));
        own.map(|own| Some(own) == theirs)
    };
    let selector = term.label_selector.as_ref();
    let mut same = term.match_label_keys.iter().flatten();
    let mut different = term.mismatch_label_keys.iter().flatten();
    selector.is_some_and(|selector| selects(selector, other))
        && same.all(|key| agrees(key) != Some(false))
        && different.all(|key| agrees(key) != Some(true))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn terms_hold_for_a_whole_topology_domain() {
        let node = |(name, zone)| {
            from_value(json!({"metadata": {"name": name, "labels": {"zone": zone, "host": name}}}))
                .expect("a node")
        };
        let nodes: [Node; 3] = [("n1", "a"), ("n2", "a"), ("n3", "b")].map(node);
        let web = json!([{"metadata": {"labels": {"app": "web"}}, "spec": {"nodeName": "n1"}}]);
        let others: Vec<Pod> = from_value(web).expect("pods");
        for (kind, app, key, expected) in [
            ("podAffinity", "web", "zone", [true, true, false]),
            ("podAffinity", "wbe", "zone", [false; 3]),
            ("podAffinity", "web", "zoen", [false; 3]),
            ("podAffinity", "ring", "zone", [true; 3]),
            ("podAntiAffinity", "web", "zone", [false, false, true]),
            ("podAntiAffinity", "web", "host", [false, true, true]),
        ] {
            let term = json!({"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}});
            let comes = json!({
                "metadata": {"labels": {"app": "ring"}},
                "spec": {"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}},
            });
            let comes = from_value(comes).expect("a pod");
            let found =
                ["n1", "n2", "n3"].map(|host| has_right_neighbours(&comes, host, &nodes, &others));
            assert_eq!(found, expected, "{kind} {app} {key}");
        }
    }
}
