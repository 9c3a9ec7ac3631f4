//! Decides what a rolling restart does with an outdated pod: replace it when that is safe, delete
//! it at once, or skip it.
//!
//! In a ring of one rack, a pod is not replaced if the new pod would lose the data, or would ignore
//! the files on the volume.

use dynomite_api::annotations::ANNOTATION_PERSISTENCE;
use dynomite_api::contract::{NodePhase, NodeReport, Persistence, ProofKind};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, Pod};

use super::may_leave;
use super::older_store::{awaits_upgrade, may_upgrade};
use super::writes::{Change, Verdict, may_give_up};
use crate::observed::pod_status;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::LeaveRefusal;

/// Whether an outdated pod may be replaced by a pod of the current spec.
pub(crate) fn may_roll(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
    now: Timestamp,
) -> Verdict {
    if refuses_a_setting(cluster, ring) {
        return Err(LeaveRefusal::SettingRefused);
    }
    if awaits_upgrade(cluster, ring, node) {
        may_upgrade(cluster, ring, node)?;
        return may_give_up(cluster, ring, node.token, Change::Upgrade(&node.name), now);
    }
    // Wait while another pod has a container that has restarted recently. A crashing container is
    // briefly ready, so the rolling restart could otherwise spread the fault to all pods.
    let is_unsteady =
        |other: &&Node<'_>| other.name != node.name && other.has_unsteady_container(now);
    if let Some(other) = ring.nodes.iter().find(is_unsteady).filter(|_| node.ready()) {
        return Err(LeaveRefusal::OtherNodeDown {
            other: other.name.clone(),
            message: "an added container has restarted within the last minute".to_owned(),
        });
    }
    may_leave(cluster, ring, node, now)
}

/// Whether the spec has a setting that is invalid or that a store rejects, so that new pods would
/// start without it. Only stores that run the spec's image count, because that image may accept a
/// setting that another image rejects.
fn refuses_a_setting(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let declared = cluster.spec.store.image.as_str();
    let refuses = |node: &Node<'_>| {
        let containers = node.pod_spec().map_or(&[][..], |spec| &spec.containers);
        let of_image = |c: &Container| c.name == "store" && c.image.as_deref() == Some(declared);
        node.refused_setting().is_some() && containers.iter().any(of_image)
    };
    !cluster.faults.is_empty() || ring.nodes.iter().any(refuses)
}

/// Whether a pod can be deleted without waiting for the other replicas. The pod must be unready and
/// hold no needed data. It must also be unable to run, have failed, or belong to a ring that has
/// never served.
pub(crate) fn may_delete_at_once(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    if node.passes_own_probes() || would_lose(cluster, ring, node) {
        return false;
    }
    let has_failed = node.heard().is_some_and(|it| it.phase == NodePhase::Failed);
    node.blocker.is_some() || ring.served_since.is_none() || has_failed
}

/// Whether deleting the pod could lose data that the ring needs. Data with a proof is always
/// needed. In a ring without persistence, even data without a proof is needed, because it may be
/// the best that is left. If the operator cannot reach a node whose store is running, it assumes
/// that the store has data.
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

/// Whether a rolling restart skips a node. It skips a node that was told to stay out of service
/// ("held"), because a new pod would start serving.
pub(crate) fn is_exempt_from_roll(cluster: &Cluster, node: &Node<'_>) -> bool {
    node.held() || node.is_held_unheard(cluster)
}

/// Checks that the data of a node without replicas survives the deletion of its pod, either on its
/// volume or in the home datacenter.
pub(crate) fn survives_restart(cluster: &Cluster, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    if cluster.persistent() && !changes_persistence(cluster, node) || node.reaches_home() {
        Ok(())
    } else {
        Err(LeaveRefusal::WouldLoseData)
    }
}

/// Whether the store would restart with a different persistence mode, and so ignore its current
/// files.
fn changes_persistence(cluster: &Cluster, node: &Node<'_>) -> bool {
    let made_with = node.pod_annotation(ANNOTATION_PERSISTENCE);
    if made_with.is_some_and(|made_with| made_with != cluster.store.persistence.name()) {
        return true;
    }
    node.heard().is_some_and(needs_other_persistence)
}

/// Whether the node's store last ran with a different persistence mode from the one that the
/// operator has sent to the sidecar.
fn needs_other_persistence(report: &NodeReport) -> bool {
    let mut waiting = report.restart_required.iter();
    waiting.any(|name| name == "store.persistence")
}

/// Whether replacing the pod would lose the only copy of the data in a ring of one rack. That
/// happens if the persistence mode changes, because the new store then ignores the existing files.
fn would_ignore_only_files(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let made_with = node.pod_annotation(ANNOTATION_PERSISTENCE);
    let has_files = made_with.is_none_or(|it| it != Persistence::None.name());
    // If the store has never run in this pod, trust the sidecar's report instead of the pod's
    // annotation. The files were written in an earlier pod, so this pod's annotation says nothing
    // about them.
    let is_current = node
        .document()
        .is_some_and(|it| it.cluster_generation == cluster.generation);
    let files_fit = node.heard().is_some_and(|report| {
        is_current && report.store_process.starts == 0 && !needs_other_persistence(report)
    });
    let is_lone = cluster.racks.len() == 1 && ring.served_since.is_some();
    is_lone && has_files && !files_fit && changes_persistence(cluster, node)
}
