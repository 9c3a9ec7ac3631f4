//! Builds the `PodDisruptionBudget`s, which allow one eviction at a time among the replicas of each
//! token.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::metadata::{owned, selector};
use super::seal;
use crate::observed::pod_status::LABEL_ORDINAL;
use crate::ring::Ring;
use crate::spec::{Cluster, DeclaredRack};

/// Builds one PodDisruptionBudget for each token. A ring of one rack gets none, because a budget
/// would block every drain and protect nothing.
///
/// A budget per rack would let all replicas of a token be evicted at once. A single budget for the
/// datacenter could block for ever the drain of a machine that runs two nodes of one rack. So each
/// token has its own budget. It selects pods by ordinal, because all racks have the same tokens in
/// the same order. One eviction never breaks a quorum, because a ring that uses quorums must have
/// at least three racks.
///
/// Budgets never overlap: Kubernetes does not evict a pod that two budgets select.
///
/// `leaving` is the number of racks that are being removed. These racks count too, because the
/// budget's selector matches their pods.
pub(crate) fn disruption_budgets(
    cluster: &Cluster,
    ring: &Ring<'_>,
    leaving: usize,
) -> Vec<PodDisruptionBudget> {
    // Leave out a new rack that has not started. Its pods are not ready, so counting it would block
    // every eviction.
    let has_begun = |rack: &&DeclaredRack| {
        !ring
            .of_rack(&rack.name)
            .all(|node| ring.counted.is_dispensable(node))
    };
    let racks = cluster.racks.iter().filter(has_begun).count() + leaving;
    if racks < 2 {
        return Vec::new();
    }
    let ordinals = 0..ring.tokens.by_ordinal.len();
    ordinals
        .map(|ordinal| {
            // Allow no eviction while some replica is ready but cannot vote. That replica is as
            // useless for a quorum as an evicted one, but Kubernetes would count it as available.
            let mut replicas = ring
                .all()
                .filter(|it| it.ordinal == ordinal && ring.counts(it));
            let is_used = replicas.any(|it| it.pod_ready() && it.lacks_vote(cluster));
            budget(cluster, racks - usize::from(!is_used), ordinal)
        })
        .collect()
}

/// The `unhealthyPodEvictionPolicy`, which says when a drain may evict a pod that is running but
/// not ready.
fn unready_pods(cluster: &Cluster) -> &'static str {
    if cluster.persistent() {
        "AlwaysAllow"
    } else {
        // Protect unready pods of a ring without volumes, because during an outage their memory may
        // hold the last copy of the data.
        "IfHealthyBudget"
    }
}

fn budget(cluster: &Cluster, staying: usize, ordinal: usize) -> PodDisruptionBudget {
    let name = cluster.budget_name(ordinal);
    let mut labels = selector(cluster, None);
    labels.insert(LABEL_ORDINAL.to_owned(), ordinal.to_string());
    let spared = i32::try_from(staying).unwrap_or(i32::MAX);
    let budget = PodDisruptionBudget {
        metadata: owned(cluster, name, None),
        spec: Some(PodDisruptionBudgetSpec {
            // Use `minAvailable`, because `maxUnavailable: 1` would never allow an eviction.
            // Kubernetes would subtract the 1 from the total size of the StatefulSets, but this
            // PodDisruptionBudget selects only one pod of each StatefulSet.
            min_available: Some(IntOrString::Int(spared)),
            selector: Some(super::matching(labels)),
            unhealthy_pod_eviction_policy: Some(unready_pods(cluster).to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    };
    seal(budget)
}
