//! Decides whether a roll may replace an outdated pod, deletes it at once, or passes over it.

use dynomite_api::contract::{NodePhase, ProofKind};
use k8s_openapi::api::core::v1::{Container, Pod};

use super::older_store::{awaits_upgrade, may_upgrade};
use super::one_rack_data_loss::would_ignore_only_files;
use super::{LeaveRefusal, may_leave};
use crate::pod_status;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// Whether an outdated pod may be replaced by a pod of the current spec.
pub(crate) fn may_roll(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
) -> Result<(), LeaveRefusal> {
    if refuses_a_setting(cluster, ring) {
        return Err(LeaveRefusal::SettingRefused);
    }
    if awaits_upgrade(cluster, ring, node) {
        return may_upgrade(cluster, ring, node);
    }
    may_leave(cluster, ring, node)
}

/// Whether new pods would start without a setting of the spec. Refusals by stores of another image
/// do not count: the declared image may accept the setting.
fn refuses_a_setting(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let declared = cluster.spec.store.image.as_str();
    let refuses = |node: &Node<'_>| {
        let containers = node.pod_spec().map_or(&[][..], |spec| &spec.containers);
        let of_image = |c: &Container| c.name == "store" && c.image.as_deref() == Some(declared);
        node.refused_setting().is_some() && containers.iter().any(of_image)
    };
    !cluster.faults.is_empty() || ring.nodes.iter().any(refuses)
}

/// Whether a pod can be deleted at once. It is not ready and holds no needed data, and it is
/// blocked, has failed, or belongs to a ring that never served.
pub(crate) fn may_delete_at_once(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    if node.pod_ready() || would_lose(cluster, ring, node) {
        return false;
    }
    let has_failed = node.heard().is_some_and(|it| it.phase == NodePhase::Failed);
    node.blocker.is_some() || ring.served_since.is_none() || has_failed
}

/// Whether deleting the pod could lose data. Proven data always counts. In a memory-only ring any
/// data counts, because it may be the best that is left; a silent store may hold some.
fn would_lose(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let volatile = !cluster.persistent() && ring.served_since.is_some();
    match &node.report {
        _ if would_ignore_only_files(cluster, ring, node) => true,
        Ok(report) if report.proof.kind != ProofKind::Unproven => true,
        _ if !volatile => false,
        Ok(report) => node
            .store()
            .map_or(report.store_process.running, |store| store.keys > 0),
        Err(_) => node.pod.is_some_and(store_runs),
    }
}

fn store_runs(pod: &Pod) -> bool {
    pod_status::state(pod, "store").is_some_and(|state| state.running.is_some())
}

/// Whether a roll passes over a node. A held node must stay out of service, and a new pod would
/// serve.
pub(crate) fn is_exempt_from_roll(node: &Node<'_>) -> bool {
    node.held()
}
