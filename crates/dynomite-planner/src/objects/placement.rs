//! Builds the scheduling rules for a ring's pods. Above all, they keep the replicas of a token on
//! different Kubernetes nodes, and in different zones.

use dynomite_api::crd::RackSpec;
use k8s_openapi::api::core::v1::{
    Affinity, PodAffinityTerm, PodAntiAffinity, Toleration, WeightedPodAffinityTerm,
};

use super::Pairs;
use super::metadata::selector;
use crate::observed::pod_status::LABEL_ORDINAL;
use crate::spec::{Cluster, DeclaredRack};

const ZONE: &str = "topology.kubernetes.io/zone";

const HOSTNAME: &str = "kubernetes.io/hostname";
/// The weight of the anti-affinity between replicas. It is the maximum, because a token loses its
/// quorum if a Kubernetes node with two of its replicas fails.
const WEIGHT_OF_REPLICA: i32 = 100;
/// The weight of the anti-affinity between the zones of replicas. It adds to the weight above, so a
/// replica's own Kubernetes node stays the last choice.
const WEIGHT_OF_ZONE: i32 = 100;
/// The weight of the anti-affinity to all other pods of the ring, which only pods of release 0.5 or
/// earlier have. Later releases leave it out, because Karpenter treats a preferred anti-affinity as
/// required, and provisions a machine for each pod.
const WEIGHT_OF_OTHER_POD: i32 = 5;

/// The pod's affinity. `spec.pod.affinity` replaces the default anti-affinity, unless it contains
/// only a `nodeAffinity`. With `spreads`, the pod prefers a zone without a replica of its token.
pub(super) fn affinity(cluster: &Cluster, repels_replicas_only: bool, spreads: bool) -> Affinity {
    let node_affinity = match &cluster.spec.pod.affinity {
        None => None,
        Some(Affinity {
            node_affinity: Some(nodes),
            pod_affinity: None,
            pod_anti_affinity: None,
        }) => Some(nodes.clone()),
        Some(declared) => return declared.clone(),
    };
    let apart = |weight, topology: &str, match_label_keys| WeightedPodAffinityTerm {
        weight,
        pod_affinity_term: PodAffinityTerm {
            topology_key: topology.to_owned(),
            label_selector: Some(super::matching(selector(cluster, None))),
            match_label_keys,
            ..PodAffinityTerm::default()
        },
    };
    let replicas = || Some(vec![LABEL_ORDINAL.to_owned()]);
    let mut terms = vec![apart(WEIGHT_OF_REPLICA, HOSTNAME, replicas())];
    terms.extend(spreads.then(|| apart(WEIGHT_OF_ZONE, ZONE, replicas())));
    terms.extend((!repels_replicas_only).then(|| apart(WEIGHT_OF_OTHER_POD, HOSTNAME, None)));
    Affinity {
        node_affinity,
        pod_affinity: None,
        pod_anti_affinity: Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(terms),
            ..PodAntiAffinity::default()
        }),
    }
}

pub(super) fn node_selector(rack: &DeclaredRack, declared: Option<&RackSpec>) -> Pairs {
    let mut labels = declared.map_or_default(|r| r.node_selector.clone());
    if let Some(zone) = &rack.zone {
        labels.insert(ZONE.to_owned(), zone.clone());
    }
    labels
}

/// The tolerations of a rack's pods. A ring without volumes also tolerates Kubernetes nodes that
/// are unreachable or not ready, because an eviction would wipe the data in its pods.
pub(super) fn tolerations(cluster: &Cluster, declared: Option<&RackSpec>) -> Vec<Toleration> {
    let mut list = declared.map_or_default(|r| r.tolerations.clone());
    if !cluster.has_volumes() {
        for taint in ["not-ready", "unreachable"] {
            list.push(Toleration {
                key: Some(format!("node.kubernetes.io/{taint}")),
                operator: Some("Exists".to_owned()),
                effect: Some("NoExecute".to_owned()),
                ..Toleration::default()
            });
        }
    }
    list
}
