//! A ring of one rack keeps its pods if a new pod would lose the data, or ignore its files.

use dynomite_api::annotations::ANNOTATION_PERSISTENCE;
use dynomite_api::contract::{NodeReport, Persistence};

use super::LeaveRefusal;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// Whether the data of a node without replicas outlasts its pod.
pub(super) fn survives_restart(cluster: &Cluster, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    if cluster.persistent() && !changes_persistence(cluster, node) {
        Ok(())
    } else {
        Err(LeaveRefusal::WouldLoseData)
    }
}

/// Whether the store would restart with another persistence, and so ignore its present files.
fn changes_persistence(cluster: &Cluster, node: &Node<'_>) -> bool {
    let made_with = node.pod_annotation(ANNOTATION_PERSISTENCE);
    if made_with.is_some_and(|made_with| made_with != cluster.store.persistence.name()) {
        return true;
    }
    node.heard().is_some_and(needs_other_persistence)
}

/// Whether the node's last store had another persistence than its document names.
fn needs_other_persistence(report: &NodeReport) -> bool {
    let mut waiting = report.restart_required.iter();
    waiting.any(|name| name == "store.persistence")
}

/// With one rack, a store of another persistence would ignore the only files.
pub(super) fn would_ignore_only_files(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let made_with = node.pod_annotation(ANNOTATION_PERSISTENCE);
    let has_files = made_with.is_none_or(|it| it != Persistence::None.name());
    // If the store never ran in this pod, the files are those of the node's last store.
    let is_current = node
        .document()
        .is_some_and(|it| it.cluster_generation == cluster.generation);
    let files_fit = node.heard().is_some_and(|report| {
        is_current && report.store_process.starts == 0 && !needs_other_persistence(report)
    });
    let is_lone = cluster.racks.len() == 1 && ring.served_since.is_some();
    is_lone && has_files && !files_fit && changes_persistence(cluster, node)
}
