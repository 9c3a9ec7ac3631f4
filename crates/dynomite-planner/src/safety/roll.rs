//! Decides whether a roll may replace an outdated pod, deletes it at once, or skips it.
//!
//! A ring of one rack keeps its pods if a new pod would lose the data, or ignore its files.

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
    // Wait for restarted containers to become stable. A crashing container is briefly ready, and
    // the roll could otherwise spread it to all pods.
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
    if node.passes_own_probes() || would_lose(cluster, ring, node) {
        return false;
    }
    let has_failed = node.heard().is_some_and(|it| it.phase == NodePhase::Failed);
    node.blocker.is_some() || ring.served_since.is_none() || has_failed
}

/// Whether deleting the pod could lose data. Proven data always counts. In a memory-only ring even
/// unproven data counts, because it may be the best that is left. A running store that is
/// unreachable is assumed to have data.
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

/// Whether a roll skips a node. A held node must stay out of service, but a new pod would serve.
pub(crate) fn is_exempt_from_roll(cluster: &Cluster, node: &Node<'_>) -> bool {
    node.held() || node.is_held_unheard(cluster)
}

/// Whether the data of a node without replicas survives the deletion of its pod, on its volume or
/// in the home datacenter.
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

/// Whether the node's store last ran with a different persistence mode from the one in its desired
/// document.
fn needs_other_persistence(report: &NodeReport) -> bool {
    let mut waiting = report.restart_required.iter();
    waiting.any(|name| name == "store.persistence")
}

/// Whether a ring of one rack would lose its only copy, because a store with a different
/// persistence mode ignores the existing files.
fn would_ignore_only_files(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let made_with = node.pod_annotation(ANNOTATION_PERSISTENCE);
    let has_files = made_with.is_none_or(|it| it != Persistence::None.name());
    // If the store never ran in this pod, the pod's annotation says nothing about the files. They
    // were written by the store of an earlier pod.
    let is_current = node
        .document()
        .is_some_and(|it| it.cluster_generation == cluster.generation);
    let files_fit = node.heard().is_some_and(|report| {
        is_current && report.store_process.starts == 0 && !needs_other_persistence(report)
    });
    let is_lone = cluster.racks.len() == 1 && ring.served_since.is_some();
    is_lone && has_files && !files_fit && changes_persistence(cluster, node)
}
