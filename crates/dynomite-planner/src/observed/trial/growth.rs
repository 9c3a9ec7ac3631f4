//! Checks that all the new pods of a growing ring fit into the resource quotas and onto the
//! Kubernetes nodes.

use std::collections::BTreeMap;
use std::ops::Range;

use dynomite_api::annotations::LABEL_RACK;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use serde::Serialize;

use super::quota::{usage, words};
use super::{Obstacle, QuotaSeen, candidates, has_right_neighbours, lacks_room};
use crate::helpers::quantity::{self, NANO};
use crate::observed::pod_status::LABEL_ORDINAL;

/// The pods and volume claims that a larger ring needs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Growth {
    /// The first new pod of each rack.
    pub pods: Vec<Pod>,
    /// The ordinals that each rack gains.
    pub(crate) ordinals: Range<usize>,
    /// The number of claims that do not exist yet.
    pub(crate) claims: usize,
    pub(crate) claim_bytes: u64,
    pub(crate) storage_class: Option<String>,
}

impl Growth {
    fn pod_count(&self) -> usize {
        self.pods.len() * self.ordinals.len()
    }

    /// The first quota that the new pods and claims together would exceed.
    pub fn exceeds(&self, quotas: &[QuotaSeen]) -> Option<Obstacle> {
        let mut limits = quotas
            .iter()
            .flat_map(|quota| quota.hard.iter().map(move |limit| (quota, limit)));
        limits.find_map(|(quota, (resource, hard))| {
            let used = quota.used.get(resource).and_then(|it| quantity::parse(&it.0)).unwrap_or(0);
            let needed = self.usage(resource);
            let total = used.saturating_add(needed);
            (needed > 0 && total > quantity::parse(&hard.0)?).then(|| {
                let [used, needed, total] = [used, needed, total].map(|it| words(resource, it));
                Obstacle::new(
                    format!("ResourceQuota {} limits {resource} to {}, with {used} in use, and the new nodes need {needed}", quota.name, hard.0),
                    format!("Raise that limit to {total}"),
                )
            })
        })
    }

    fn usage(&self, resource: &str) -> i128 {
        let resource = match resource.split_once(".storageclass.storage.k8s.io/") {
            Some((class, resource)) if self.storage_class.as_deref() == Some(class) => resource,
            _ => resource,
        };
        let (each, count) = match resource {
            "persistentvolumeclaims" | "count/persistentvolumeclaims" => (NANO, self.claims),
            "requests.storage" => (i128::from(self.claim_bytes) * NANO, self.claims),
            _ => {
                let specs = self.pods.iter().flat_map(|pod| &pod.spec);
                (
                    specs
                        .map(|it| usage(it, resource))
                        .fold(0, i128::saturating_add),
                    self.ordinals.len(),
                )
            }
        };
        each.saturating_mul(count as i128)
    }
}

/// Simulates scheduling: puts each new pod on the first Kubernetes node with enough free resources.
/// It asks for a node's pods only when it considers that node, because a large cluster has too many
/// pods to list.
pub struct Packing<'a> {
    growth: &'a Growth,
    nodes: &'a [Node],
    /// The other pods in the ring's namespace, against which pod affinity and anti-affinity are
    /// checked.
    neighbours: Vec<Pod>,
    pods_by_node: BTreeMap<&'a str, Vec<Pod>>,
    placed: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub enum PackingStep<'a> {
    Fits,
    Refused(Obstacle),
    /// The simulation needs the pods of this Kubernetes node. Pass them to
    /// [`Packing::add_pods_of`], and call `advance` again.
    NeedsPodsOf(&'a str),
}

impl<'a> Packing<'a> {
    pub fn new(growth: &'a Growth, nodes: &'a [Node], neighbours: Vec<Pod>) -> Self {
        Self {
            growth,
            nodes,
            neighbours,
            pods_by_node: BTreeMap::new(),
            placed: 0,
        }
    }

    pub fn add_pods_of(&mut self, node: &'a str, pods: Vec<Pod>) {
        self.pods_by_node.insert(node, pods);
    }

    pub fn advance(&mut self) -> PackingStep<'a> {
        let Growth { pods, ordinals, .. } = self.growth;
        while self.placed < self.growth.pod_count() {
            let mut pod = pods[self.placed % pods.len()].clone();
            let ordinal = ordinals.start + self.placed / pods.len();
            pod.labels_mut()
                .insert(LABEL_ORDINAL.to_owned(), ordinal.to_string());
            let host = match self.host_for(&pod) {
                Ok(host) => host,
                Err(step) => return step,
            };
            pod.spec.get_or_insert_default().node_name = Some(host.to_owned());
            self.neighbours.push(pod.clone());
            self.pods_by_node.entry(host).or_default().push(pod);
            self.placed += 1;
        }
        PackingStep::Fits
    }

    fn host_for(&self, pod: &Pod) -> Result<&'a str, PackingStep<'a>> {
        let refused = |obstacle: Obstacle| {
            let rack = pod.labels().get(LABEL_RACK).map_or("", String::as_str);
            let why = format!(
                "after {} of the {} new pods, a pod of rack {rack} cannot be scheduled, because {}",
                self.placed,
                self.growth.pod_count(),
                obstacle.why
            );
            PackingStep::Refused(Obstacle { why, ..obstacle })
        };
        let mut obstacle = Obstacle::new(
            "no Kubernetes node meets its required podAffinity and podAntiAffinity",
            "Add Kubernetes nodes, or relax spec.pod.affinity",
        );
        let spec = pod.spec.clone().unwrap_or_default();
        for place in candidates(self.nodes, &spec, &[]).map_err(refused)? {
            if !has_right_neighbours(pod, place.name, self.nodes, &self.neighbours) {
                continue;
            }
            let there = self
                .pods_by_node
                .get(place.name)
                .ok_or(PackingStep::NeedsPodsOf(place.name))?;
            let Some(resource) = lacks_room(&place, there, "", pod) else {
                return Ok(place.name);
            };
            let amount = words(&resource, usage(&spec, &resource));
            obstacle = Obstacle::new(
                format!("no Kubernetes node that it may run on has {amount} of {resource} left"),
                "Add Kubernetes nodes, or free up resources on them",
            );
        }
        Err(refused(obstacle))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// A rescale in which two racks gain two pods each. Each pod has 1 GiB of memory and a volume
    /// of 10 GiB.
    fn growth() -> Growth {
        let store = json!({"name": "store", "resources": {"limits": {"memory": "1Gi"}}});
        let pod = from_value(json!({"spec": {"containers": [store]}})).expect("a pod");
        Growth {
            pods: vec![pod; 2],
            ordinals: 1..3,
            claims: 4,
            claim_bytes: 10 << 30,
            storage_class: Some("fast".to_owned()),
        }
    }

    #[test]
    fn a_quota_must_hold_all_new_pods_and_claims() {
        for (resource, hard, used, needed) in [
            ("pods", "6", "2", None),
            ("pods", "5", "2", Some("6")),
            ("limits.memory", "5Gi", "2Gi", Some("6Gi")),
            ("persistentvolumeclaims", "5", "2", Some("6")),
            (
                "fast.storageclass.storage.k8s.io/requests.storage",
                "50Gi",
                "20Gi",
                Some("60Gi"),
            ),
            (
                "slow.storageclass.storage.k8s.io/requests.storage",
                "50Gi",
                "20Gi",
                None,
            ),
            ("services", "1", "5", None),
        ] {
            let [hard, used] =
                [hard, used].map(|it| from_value(json!({resource: it})).expect("amounts"));
            let found = growth().exceeds(&[QuotaSeen {
                name: "q".to_owned(),
                hard,
                used,
            }]);
            assert_eq!(
                found.map(|it| it.remedy),
                needed.map(|it| format!("Raise that limit to {it}")),
                "{resource}"
            );
        }
    }

    /// Simulates scheduling on three Kubernetes nodes that each run one pod already. Returns the
    /// obstacle, and the number of nodes whose pods were listed.
    fn pack(growth: &Growth, memory: &str) -> (Option<String>, usize) {
        let nodes: [Node; 3] = ["n1", "n2", "n3"].map(|name| {
            let status = json!({"allocatable": {"memory": memory, "pods": "9"}});
            from_value(
                json!({"metadata": {"name": name, "labels": {"host": name}}, "status": status}),
            )
            .expect("a node")
        });
        let mut packing = Packing::new(growth, &nodes, Vec::new());
        loop {
            match packing.advance() {
                PackingStep::NeedsPodsOf(node) => {
                    packing.add_pods_of(node, growth.pods[..1].to_vec());
                }
                PackingStep::Fits => return (None, packing.pods_by_node.len()),
                PackingStep::Refused(it) => return (Some(it.why), packing.pods_by_node.len()),
            }
        }
    }

    #[test]
    fn new_pods_take_room_from_each_other() {
        assert_eq!(pack(&growth(), "3Gi"), (None, 2));
        let why = pack(&growth(), "2Gi").0.expect("a refusal");
        assert!(
            why.contains("3 of the 4") && why.contains("1Gi of memory"),
            "{why}"
        );
    }

    #[test]
    fn new_pods_repel_each_other() {
        let mut growth = growth();
        let terms = json!([{"topologyKey": "host", "labelSelector": {}}]);
        for spec in growth.pods.iter_mut().flat_map(|pod| &mut pod.spec) {
            spec.affinity = from_value(json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}})).expect("an affinity");
        }
        let why = pack(&growth, "9Gi").0.expect("a refusal");
        assert!(
            why.contains("3 of the 4") && why.contains("podAntiAffinity"),
            "{why}"
        );
    }
}
