//! Finds the Kubernetes nodes on which a pod could be scheduled, by the scheduler's main rules.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, Pod, PodSpec,
    Taint, Toleration,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use kube::ResourceExt;

use super::Obstacle;
use super::amounts::{AmountKind, Amounts, amounts, parsed};
use crate::helpers::quantity::NANO;
use crate::observed::KubernetesNode;
use crate::observed::pod_status::has_ended;

const ZONE: &str = "topology.kubernetes.io/zone";

/// A Kubernetes node that could run a pod, if it has enough free resources.
#[derive(Clone, Debug)]
pub struct CandidateNode<'a> {
    pub name: &'a str,
    allocatable: Amounts,
}

/// The Kubernetes nodes that accept a pod and are large enough for it. The error says why there is
/// no such node.
pub fn candidates<'a>(
    nodes: &'a [Node],
    pod: &PodSpec,
    volumes: &[PersistentVolume],
) -> Result<Vec<CandidateNode<'a>>, Obstacle> {
    let mut left: Vec<&Node> = nodes.iter().collect();
    let mut keep = |fits: &dyn Fn(&Node) -> bool, obstacle: &dyn Fn() -> Obstacle| {
        left.retain(|node| fits(node));
        if left.is_empty() {
            Err(obstacle())
        } else {
            Ok(())
        }
    };
    let wanted = pod.node_selector.clone().unwrap_or_default();
    keep(&|node| carries(node, &wanted), &|| {
        let pairs: Vec<String> = wanted.iter().map(|(k, v)| format!("{k}={v}")).collect();
        let field = if wanted.len() == 1 && wanted.contains_key(ZONE) {
            "zone"
        } else {
            "zone and nodeSelector"
        };
        Obstacle::new(
            format!("no Kubernetes node has the labels {}", pairs.join(", ")),
            format!("Correct {field} of the rack in spec.racks, or label a node"),
        )
    })?;
    let affinity = pod.affinity.as_ref();
    let required = affinity
        .and_then(|affinity| affinity.node_affinity.as_ref())
        .and_then(|nodes| {
            nodes
                .required_during_scheduling_ignored_during_execution
                .as_ref()
        });
    keep(&|node| is_selected(node, required), &|| {
        Obstacle::new(
            "no Kubernetes node has what spec.pod.affinity requires",
            "Correct spec.pod.affinity.nodeAffinity, or label a node",
        )
    })?;
    let spreads = pod.topology_spread_constraints.iter().flatten();
    for spread in spreads.filter(|spread| spread.when_unsatisfiable == "DoNotSchedule") {
        keep(&|node| label(node, &spread.topology_key).is_some(), &|| {
            Obstacle::new(
                format!("no Kubernetes node has the label {}", spread.topology_key),
                "Correct spec.pod.topologySpreadConstraints",
            )
        })?;
    }
    for volume in volumes {
        let spec = volume.spec.as_ref();
        let required = spec.and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
        keep(&|node| is_selected(node, required), &|| {
            Obstacle::new(
                "its volume can be used only where it is, and not where the spec wants the pod",
                "Put zone and nodeSelector of the rack back in spec.racks, or add a rack with \
                     another name there and take this one out when the new one is ready",
            )
        })?;
    }
    let tolerations = pod.tolerations.as_deref().unwrap_or_default();
    keep(&|node| takes_pods(node, tolerations), &|| {
        Obstacle::new(
            "all Kubernetes nodes that it may run on are cordoned or have taints that it does not tolerate",
            "Uncordon a node, or add tolerations to the rack in spec.racks",
        )
    })?;
    let asks = amounts(pod, AmountKind::Requests);
    let large = |node: &Node| lacking(&asks, &allocatable(node), &Amounts::new()).is_none();
    keep(&large, &|| {
        let lacks = |node: &Node| lacking(&asks, &allocatable(node), &Amounts::new());
        let what = nodes.iter().find_map(lacks).unwrap_or_default();
        Obstacle::new(
            format!("no Kubernetes node that it may run on has as much {what} as it requests"),
            format!(
                "Ask for less {what} in spec.store.resources.requests, where a limit without a request counts too"
            ),
        )
    })?;
    Ok(left
        .into_iter()
        .map(|node| CandidateNode {
            name: node.metadata.name.as_deref().unwrap_or_default(),
            allocatable: allocatable(node),
        })
        .collect())
}

/// The resource, such as memory, that a Kubernetes node is short of for the new pod `comes`; `None`
/// if the pod fits. The resources of the replaced pod (UID `goes`) and of pods that can be
/// preempted count as free.
pub fn lacks_room(
    place: &CandidateNode<'_>,
    there: &[Pod],
    goes: &str,
    comes: &Pod,
) -> Option<String> {
    let none = PodSpec::default();
    let spec = comes.spec.as_ref().unwrap_or(&none);
    let rank = |spec: &PodSpec| spec.priority.unwrap_or(0);
    let preempts = spec.preemption_policy.as_deref() != Some("Never");
    let stays = |pod: &&Pod| {
        let weaker = pod
            .spec
            .as_ref()
            .is_some_and(|there| rank(there) < rank(spec));
        pod.metadata.uid.as_deref() != Some(goes) && !has_ended(pod) && !(weaker && preempts)
    };
    let mut used = Amounts::new();
    let mut count = 0;
    for pod in there.iter().filter(stays) {
        count += 1;
        for (name, amount) in pod
            .spec
            .iter()
            .flat_map(|spec| amounts(spec, AmountKind::Requests))
        {
            *used.entry(name).or_default() += amount;
        }
    }
    used.insert("pods".to_owned(), count * NANO);
    let mut asks = amounts(spec, AmountKind::Requests);
    asks.insert("pods".to_owned(), NANO);
    lacking(&asks, &place.allocatable, &used)
}

/// The first resource of which there is not enough.
fn lacking(asks: &Amounts, allocatable: &Amounts, used: &Amounts) -> Option<String> {
    let left = |name: &String| {
        let all = allocatable.get(name).copied().unwrap_or(0);
        all - used.get(name).copied().unwrap_or(0)
    };
    let mut asks = asks.iter().filter(|(_, amount)| **amount > 0);
    let lacks = asks.find(|(name, amount)| left(name) < **amount);
    lacks.map(|(name, _)| name.clone())
}

fn allocatable(node: &Node) -> Amounts {
    parsed(
        node.status
            .as_ref()
            .and_then(|status| status.allocatable.as_ref()),
    )
}

pub(super) fn label<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.metadata.labels.as_ref()?.get(key).map(String::as_str)
}

fn carries(node: &Node, wanted: &BTreeMap<String, String>) -> bool {
    wanted
        .iter()
        .all(|(key, value)| label(node, key) == Some(value))
}

fn takes_pods(node: &Node, tolerations: &[Toleration]) -> bool {
    let spec = node.spec.as_ref();
    let cordoned = spec.and_then(|spec| spec.unschedulable).unwrap_or(false);
    let mut taints = spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    let keeps_off = |taint: &Taint| {
        taint.effect != "PreferNoSchedule" && !tolerations.iter().any(|t| tolerates(t, taint))
    };
    !cordoned && !taints.any(keeps_off)
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let covers = |given: Option<&str>, own: &str| given.is_none_or(|it| it.is_empty() || it == own);
    let of_effect = covers(toleration.effect.as_deref(), &taint.effect);
    let of_key = covers(toleration.key.as_deref(), &taint.key);
    let exists = toleration.operator.as_deref() == Some("Exists");
    let wanted = toleration.value.as_deref().unwrap_or_default();
    let same = wanted == taint.value.as_deref().unwrap_or_default();
    of_effect && of_key && (exists || same)
}

/// Whether a node meets a required node affinity, if there is such an affinity.
fn is_selected(node: &Node, required: Option<&NodeSelector>) -> bool {
    let terms = required.map(|it| &it.node_selector_terms);
    terms.is_none_or(|terms| terms.iter().any(|term| matches_term(node, term)))
}

fn matches_term(node: &Node, term: &NodeSelectorTerm) -> bool {
    let holds = |r: &NodeSelectorRequirement, value: Option<&str>| {
        says(&r.operator, r.values.as_deref().unwrap_or_default(), value)
    };
    let mut labels = term.match_expressions.iter().flatten();
    let mut fields = term.match_fields.iter().flatten();
    let empty = term.match_expressions.is_none() && term.match_fields.is_none();
    !empty
        && labels.all(|r| holds(r, label(node, &r.key)))
        && fields.all(|r| holds(r, node.metadata.name.as_deref()))
}

/// Whether a value satisfies a selector's expression.
fn says(operator: &str, values: &[String], value: Option<&str>) -> bool {
    let listed = value.is_some_and(|value| values.iter().any(|known| known == value));
    let number = |text: &str| text.parse::<i64>().ok();
    let order = || Some(number(value?)?.cmp(&number(values.first()?)?));
    match operator {
        "In" => listed,
        "NotIn" => !listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => order().is_some_and(Ordering::is_gt),
        "Lt" => order().is_some_and(Ordering::is_lt),
        _ => false,
    }
}

pub(super) fn selects(selector: &LabelSelector, pod: &Pod) -> bool {
    let value = |key: &str| pod.labels().get(key).map(String::as_str);
    let mut pairs = selector.match_labels.iter().flatten();
    let mut expressions = selector.match_expressions.iter().flatten();
    let holds = |r: &LabelSelectorRequirement| {
        let values = r.values.as_deref().unwrap_or_default();
        says(&r.operator, values, value(&r.key))
    };
    pairs.all(|(key, wanted)| value(key) == Some(wanted)) && expressions.all(holds)
}

/// If a rack's zone has no Kubernetes nodes, returns a description of that problem and its fix.
pub(crate) fn zone_without_nodes(
    rack: &str,
    zone: &str,
    nodes: &BTreeMap<String, KubernetesNode>,
) -> Option<(String, String)> {
    let zones: BTreeSet<&str> = nodes
        .values()
        .filter_map(|host| host.zone.as_deref())
        .collect();
    // Report nothing if no Kubernetes node has a zone label at all, because the dry run reports
    // that case.
    let misses = !zones.is_empty() && !zones.contains(zone);
    misses.then(|| {
        let there = zones.into_iter().collect::<Vec<_>>().join(", ");
        (
            format!("zone {zone} has no Kubernetes nodes"),
            format!(
                "Correct the zone of rack {rack} in spec.racks, or add a node there; zones with nodes: {there}"
            ),
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(name: &str, zone: &str, memory: &str, spec: &Value) -> Node {
        serde_json::from_value(json!({
            "metadata": {"name": name, "labels": {ZONE: zone, "kubernetes.io/hostname": name}}, "spec": spec,
            "status": {"allocatable": {"cpu": "4", "memory": memory, "pods": "10"}},
        }))
        .expect("a node")
    }

    fn pod(uid: &str, memory: &str, more: &Value) -> Pod {
        let mut spec = json!({"containers": [
            {"name": "store", "resources": {"requests": {"memory": memory}}}]});
        let fields = spec.as_object_mut().expect("a map");
        fields.extend(more.as_object().expect("a map").clone());
        serde_json::from_value(json!({
            "metadata": {"uid": uid, "namespace": "db", "labels": {"app": "ring"}}, "spec": spec,
        }))
        .expect("a pod")
    }

    #[test]
    fn a_pod_that_no_node_can_take_is_refused_with_the_field() {
        let nodes = [
            node("n1", "zone-a", "8Gi", &json!({})),
            node("n2", "zone-b", "8Gi", &json!({"unschedulable": true})),
            node(
                "n3",
                "zone-c",
                "8Gi",
                &json!({"taints": [
                {"key": "db", "value": "yes", "effect": "NoSchedule"}]}),
            ),
        ];
        let zone = |zone: &str| json!({"nodeSelector": {ZONE: zone}});
        let affinity = json!({"affinity": {"nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": "disk", "operator": "In", "values": ["nvme"]}]}]}}}});
        let spread = json!({"topologySpreadConstraints": [
            {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}]});
        let mut tolerant = zone("zone-c");
        tolerant["tolerations"] = json!([{"key": "db", "operator": "Exists"}]);
        for (more, memory, refused) in [
            (zone("zone-a"), "4Gi", None),
            (zone("zone-x"), "4Gi", Some("Correct zone of the rack")),
            (zone("zone-b"), "4Gi", Some("Uncordon")),
            (zone("zone-c"), "4Gi", Some("tolerations")),
            (tolerant, "4Gi", None),
            (affinity, "4Gi", Some("spec.pod.affinity")),
            (spread, "4Gi", Some("topologySpreadConstraints")),
            (json!({}), "4Ti", Some("Ask for less memory")),
        ] {
            let spec = pod("new", memory, &more).spec.expect("a spec");
            let found = candidates(&nodes, &spec, &[]);
            match refused {
                None => assert_eq!(found.expect("a place").len(), 1, "{more}"),
                Some(words) => {
                    let remedy = found.expect_err("it is refused").remedy;
                    assert!(remedy.contains(words), "{more}: {remedy}");
                }
            }
        }
    }

    #[test]
    fn a_volume_keeps_its_pod_where_it_is() {
        let nodes = [
            node("n1", "zone-a", "8Gi", &json!({})),
            node("n2", "zone-b", "8Gi", &json!({})),
        ];
        let volume: PersistentVolume = serde_json::from_value(json!({"spec": {"nodeAffinity": {
            "required": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["zone-a"]}]}]}}}}))
        .expect("a volume");
        for (zone, comes) in [("zone-a", true), ("zone-b", false)] {
            let spec = pod("new", "1Gi", &json!({"nodeSelector": {ZONE: zone}})).spec;
            let found = candidates(
                &nodes,
                &spec.expect("a spec"),
                std::slice::from_ref(&volume),
            );
            assert_eq!(found.is_ok(), comes, "{zone}: {found:?}");
        }
    }

    #[test]
    fn room_is_what_the_other_pods_leave() {
        let nodes = [node("n1", "zone-a", "8Gi", &json!({}))];
        let comes = pod("new", "4Gi", &json!({"priority": 10}));
        let places = candidates(&nodes, comes.spec.as_ref().expect("a spec"), &[]);
        let place = &places.expect("a place")[0];
        let other = |uid: &str, memory: &str, priority: i32| {
            pod(uid, memory, &json!({"priority": priority}))
        };
        let lacks = |there: &[Pod]| lacks_room(place, there, "old", &comes);
        assert_eq!(lacks(&[other("a", "4Gi", 10)]), None);
        assert_eq!(lacks(&[other("a", "5Gi", 10)]).as_deref(), Some("memory"));
        // The replaced pod and pods of lower priority count as gone.
        assert_eq!(
            lacks(&[other("a", "4Gi", 10), other("old", "4Gi", 10)]),
            None
        );
        assert_eq!(lacks(&[other("a", "8Gi", 9)]), None);
        let many: Vec<Pod> = (0..10).map(|i| other(&i.to_string(), "0", 10)).collect();
        assert_eq!(lacks(&many).as_deref(), Some("pods"));
    }
}
