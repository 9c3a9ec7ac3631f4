//! Decides whether a pod may be deleted: for a roll, a replacement, or a dead container.

use dynomite_api::contract::{NodePhase, ProofKind};
use k8s_openapi::api::core::v1::{Container, Pod};

use super::may_node_leave::no_peer_copies;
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
        Ok(report) if report.proof.kind != ProofKind::Unproven => true,
        _ if !volatile => false,
        Ok(report) => report.store.as_ref().is_some_and(|store| store.keys > 0),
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

/// Why a node is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A person asked for it; `forced` accepts any loss.
    Asked { forced: bool },
    /// Its pod was on a Kubernetes node that is gone; the volume may be anywhere.
    HostGone { host: String },
    /// Its volume is lost, and how.
    VolumeLost { how: String },
    /// Its claim is terminating or gone. A new pod gets a new claim.
    ClaimGone,
}

/// Whether a node may be replaced now.
///
/// A serving node leaves by the rule of [`may_leave`]. Any other node takes
/// nothing from the ring, but its data may be missed later. So every replica
/// must be ready, except replicas that are lost for good themselves.
pub(crate) fn may_replace(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
    cause: &Cause,
    cause_of: impl Fn(&Node<'_>) -> Option<Cause>,
) -> Result<(), LeaveRefusal> {
    let forced = matches!(cause, Cause::Asked { forced: true });
    let keeps_volume = matches!(cause, Cause::HostGone { .. }) && cluster.has_volumes();
    if forced || keeps_volume || ring.served_since.is_none() {
        return Ok(());
    }
    let peers = || ring.replicas(node.token).filter(|o| o.name != node.name);
    let whole = |peer: &Node<'_>| peer.ready() && ring.levels.behind(&peer.name).is_none();
    no_peer_copies(ring, node)?;
    if !peers().any(whole) {
        // The node still serves, and a replica is about to copy it.
        let comes = peers().find(|peer| node.may_serve() && is_coming(peer));
        return Err(comes.map_or(LeaveRefusal::OnlyCopy, LeaveRefusal::down));
    }
    let is_lost = |peer: &Node<'_>| match cause_of(peer) {
        Some(Cause::VolumeLost { .. }) => true,
        Some(Cause::HostGone { .. }) => !cluster.has_volumes(),
        _ => false,
    };
    if let Some(peer) =
        peers().find(|peer| !peer.ready() && !is_lost(peer) && !ring.counted.is_dispensable(peer))
    {
        return Err(LeaveRefusal::down(peer));
    }
    if node.ready() {
        return may_leave(cluster, ring, node);
    }
    Ok(())
}

/// Whether a node that is not ready is on its way: its pod is being made, or it is heard.
pub(crate) fn is_coming(node: &Node<'_>) -> bool {
    let moves = node.terminating() || node.address().is_none() || node.report.is_ok();
    node.blocker.is_none() && moves
}

/// Why a new pod would be harmful, if it would.
pub(crate) fn risk_of_reviving(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
    container: &str,
) -> Option<&'static str> {
    if node.held() {
        return Some("the node was told to stay out of service, and a new pod would serve");
    }
    let safe = if cluster.persistent() {
        may_leave(cluster, ring, node) != Err(LeaveRefusal::WouldLoseData)
    } else {
        // A dead store has nothing in memory any more.
        let mut others = ring
            .holders(node.token)
            .filter(|other| other.name != node.name)
            .peekable();
        container == "store" || (others.peek().is_some() && others.all(Node::ready))
    };
    (!safe).then_some("a new pod would lose data that no replica may have")
}
