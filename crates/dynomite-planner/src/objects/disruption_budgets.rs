//! The disruption budgets: for each token, one eviction at a time in the whole datacenter.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::metadata::{owned, selector};
use super::seal;
use crate::observed::pod_status::LABEL_ORDINAL;
use crate::ring::Ring;
use crate::spec::{Cluster, DeclaredRack};

/// The budgets. A ring of one rack has none: they would block every drain and protect nothing.
///
/// A budget per rack would let all replicas of a token go at once. A budget per datacenter could
/// block the drain of a machine with two nodes of a rack for ever. So each token has a budget,
/// selected by ordinal: all racks have the same tokens in the same order. Every token can spare a
/// replica, because a quorum needs three racks.
///
/// Budgets never overlap: Kubernetes does not evict a pod that two budgets select.
///
/// `leaving` racks count too, because the selector matches their pods.
pub(crate) fn disruption_budgets(
    cluster: &Cluster,
    ring: &Ring<'_>,
    leaving: usize,
) -> Vec<PodDisruptionBudget> {
    // A new rack that cannot start has no pod to spare: counting it would block every eviction.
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
            // Kubernetes counts ready pods. A ready pod without a vote has used the budget already.
            let mut replicas = ring
                .all()
                .filter(|it| it.ordinal == ordinal && ring.counts(it));
            let is_used = replicas.any(|it| it.pod_ready() && it.lacks_vote(cluster));
            budget(cluster, racks - usize::from(!is_used), ordinal)
        })
        .collect()
}

/// When a drain may take a pod that runs and is not ready.
fn unready_pods(cluster: &Cluster) -> &'static str {
    if cluster.persistent() {
        "AlwaysAllow"
    } else {
        // During an outage the memory of an unready pod may hold the last copy of the data.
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
            // Not `maxUnavailable: 1`: that counts the replicas of the whole StatefulSets,
            // of which these pods are a part, and would never allow any.
            min_available: Some(IntOrString::Int(spared)),
            selector: Some(super::matching(labels)),
            unhealthy_pod_eviction_policy: Some(unready_pods(cluster).to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    };
    seal(budget)
}
