//! Reads what the taints and labels of a Kubernetes node mean.

use dynomite_planner::{HOST_LABELS, KubernetesNode};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;

/// The label of Kubernetes nodes that names their zone.
pub(crate) const LABEL_ZONE: &str = "topology.kubernetes.io/zone";
/// The taint with which an administrator declares a Kubernetes node permanently down.
const TAINT_OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The taints that Kubernetes gives a node that is not Ready.
const TAINTS_NOT_READY: [&str; 2] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
];

pub(crate) fn node_facts(node: &Node) -> KubernetesNode {
    let spec = node.spec.as_ref();
    let cordoned = spec.and_then(|spec| spec.unschedulable).unwrap_or(false);
    let taints = || spec.iter().flat_map(|spec| &spec.taints).flatten();
    let tainted = taints().any(|taint| taint.effect == "NoSchedule" || taint.effect == "NoExecute");
    let hosts = HOST_LABELS.iter().filter_map(|label| {
        let value = node.labels().get(*label)?;
        Some(((*label).to_owned(), value.clone()))
    });
    let not_ready = || taints().filter(|taint| TAINTS_NOT_READY.contains(&taint.key.as_str()));
    KubernetesNode {
        zone: node.labels().get(LABEL_ZONE).cloned(),
        schedulable: !cordoned && !tainted,
        not_ready: not_ready().next().is_some(),
        not_ready_since: not_ready()
            .filter_map(|taint| Some(taint.time_added.as_ref()?.0))
            .min(),
        out_of_service: taints().any(|taint| taint.key == TAINT_OUT_OF_SERVICE),
        host_labels: hosts.collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cordoned_or_tainted_node_takes_no_pods() {
        let mut node: Node = serde_json::from_value(serde_json::json!({
            "metadata": {"name": "n", "labels": {LABEL_ZONE: "a"}}, "spec": {},
        }))
        .expect("a node");
        assert_eq!(
            node_facts(&node),
            KubernetesNode {
                zone: Some("a".into()),
                schedulable: true,
                ..KubernetesNode::default()
            }
        );
        node.spec.get_or_insert_default().unschedulable = Some(true);
        assert!(!node_facts(&node).schedulable);
    }

    #[test]
    fn a_node_is_not_ready_since_its_first_such_taint() {
        let taint =
            |key: &str, day| json!({"key": key, "timeAdded": format!("2026-01-0{day}T00:00:00Z")});
        let taints = [
            taint("other", 1),
            taint(TAINTS_NOT_READY[1], 3),
            taint(TAINTS_NOT_READY[1], 2),
        ];
        let node = serde_json::from_value(json!({"spec": {"taints": taints}})).expect("a node");
        assert_eq!(
            node_facts(&node).not_ready_since,
            "2026-01-02T00:00:00Z".parse().ok()
        );
    }
}
