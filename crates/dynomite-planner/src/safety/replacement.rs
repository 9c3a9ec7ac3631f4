//! Decides whether a node may be replaced, and whether a pod with a dead container may be deleted.

use jiff::Timestamp;

use super::disruption::{can_spare, no_peer_copies};
use super::refusal;
use super::roll::survives_restart;
use super::writes::{Change, Verdict, may_give_up};
use crate::ring::{Node, Ring, durability};
use crate::spec::Cluster;
use crate::wait::LeaveRefusal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// An administrator asked for the replacement. With `forced`, the administrator accepts any
    /// loss of data.
    Asked {
        forced: bool,
    },
    /// The pod was on a Kubernetes node that is gone. Its volume may still be usable elsewhere.
    HostGone {
        host: String,
    },
    VolumeLost {
        how: String,
    },
    /// The node's PersistentVolumeClaim is terminating or deleted. A new pod gets a new claim.
    ClaimGone,
}

/// Whether the operator may now replace a node, which normally discards its pod and its volume.
pub(crate) fn may_replace(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
    cause: &Cause,
    cause_of: impl Fn(&Node<'_>) -> Option<Cause>,
    now: Timestamp,
) -> Verdict {
    let forced = matches!(cause, Cause::Asked { forced: true });
    let keeps_volume = matches!(cause, Cause::HostGone { .. }) && cluster.has_volumes();
    if forced || keeps_volume || ring.served_since.is_none() {
        return Ok(Vec::new());
    }
    can_do_without(cluster, ring, node, cause, cause_of)?;
    let has_data = node.ready() || matches!(cause, Cause::Asked { .. });
    if !has_data || node.cannot_take_copy() {
        return Ok(Vec::new());
    }
    may_give_up(
        cluster,
        ring,
        node.token,
        Change::Replacement(&node.name),
        now,
    )
}

/// Checks that the ring can do without a node's data.
///
/// A serving node is checked as in a rolling restart. Replacing any other node does not reduce
/// availability, but its data may be needed later. So every other replica must be ready, unless it
/// has lost its data for good. With `durability: Disk`, the other replicas must also be sure to
/// have every acknowledged write.
fn can_do_without(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
    cause: &Cause,
    cause_of: impl Fn(&Node<'_>) -> Option<Cause>,
) -> Result<(), LeaveRefusal> {
    let peers = || ring.replicas(node.token).filter(|o| o.name != node.name);
    // Do not count a replica whose volume claim is terminating, because it may lose its volume at
    // any moment. Make an exception if this node's claim is terminating too: when all claims were
    // deleted, one node must be replaced first.
    let loses_volume =
        |it: &Node<'_>| (it.claim).is_some_and(|it| it.metadata.deletion_timestamp.is_some());
    let whole = |peer: &Node<'_>| {
        peer.ready()
            && (!loses_volume(peer) || loses_volume(node))
            && ring.sync.behind(&peer.name).is_none()
            && !peer.order().is_some_and(|it| it.needs_copy)
    };
    no_peer_copies(ring, node)?;
    if !ring.peers_of(node).any(whole) {
        // No other replica has all the data, so refuse. If this node still serves and a replica is
        // starting, give that replica as the reason, because it is about to copy this node.
        let comes = peers().find(|peer| node.may_serve() && is_coming(peer));
        return Err(comes.map_or(LeaveRefusal::OnlyCopy, refusal::node_down));
    }
    // Allow the replacement if the node keeps failing to load a copy from a donor. That copy would
    // have overwritten the node's data anyway, whatever the other replicas have.
    if node.cannot_take_copy() {
        return Ok(());
    }
    // Replace a node with a lost volume at once. Waiting does not bring the volume back, and the
    // token may need this replica for its majority.
    if matches!(cause, Cause::VolumeLost { .. }) && !node.ready() && !cluster.is_durable() {
        return Ok(());
    }
    let is_lost = |peer: &Node<'_>| match cause_of(peer) {
        Some(Cause::VolumeLost { .. }) => true,
        Some(Cause::HostGone { .. }) => !cluster.has_volumes(),
        _ => false,
    };
    if let Some(peer) =
        peers().find(|peer| !peer.ready() && !is_lost(peer) && !ring.counted.is_dispensable(peer))
    {
        return Err(refusal::node_down(peer));
    }
    if node.ready() {
        return can_spare(cluster, ring, node);
    }
    // Skip the durability check if the volume claim is already deleted, because whoever deleted it
    // has decided to discard the data.
    if *cause == Cause::ClaimGone || !ring.counts(node) {
        return Ok(());
    }
    // Check here that enough other replicas have the writes on disk. The engines do not protect
    // those writes, because they do not wait for a replica that returns with an empty volume.
    let racks = ring.counted.racks(cluster);
    match durability::shortfall(cluster, ring, node.token, racks, |it| ring.counts(it)) {
        None => Ok(()),
        Some(_) if peers().any(is_lost) => Err(LeaveRefusal::OnlyCopy),
        Some((ready, required)) => Err(LeaveRefusal::NoHeadroom { ready, required }),
    }
}

/// Whether a node that is not ready can be expected to become ready: its pod is being created, or
/// it is reachable.
pub(crate) fn is_coming(node: &Node<'_>) -> bool {
    let moves = node.terminating() || node.address().is_none() || node.report.is_ok();
    node.blocker.is_none() && moves
}

/// Why it would be harmful to delete a node's pod in order to restart its dead `container`; `None`
/// if that is safe.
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
        cluster.racks.len() > 1 || survives_restart(cluster, node).is_ok()
    } else {
        // Without persistence, a new pod is safe if all other replicas are ready. It is also safe
        // if the dead container is the store, because the data in memory is then already gone.
        let mut others = ring
            .holders(node.token)
            .filter(|other| other.name != node.name)
            .peekable();
        container == "store" || (others.peek().is_some() && others.all(Node::ready))
    };
    (!safe).then_some("a new pod would lose data that no replica may have")
}
