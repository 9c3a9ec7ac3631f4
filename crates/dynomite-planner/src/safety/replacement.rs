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
    /// A person asked for it; `forced` accepts any loss.
    Asked {
        forced: bool,
    },
    /// Its pod was on a Kubernetes node that is gone; the volume may be anywhere.
    HostGone {
        host: String,
    },
    VolumeLost {
        how: String,
    },
    /// Its claim is terminating or gone. A new pod gets a new claim.
    ClaimGone,
}

/// Whether a node may be replaced now.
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

/// A serving node leaves by the rule of a roll. Any other node takes
/// nothing from the ring, but its data may be missed later. So every replica
/// must be ready, except replicas that are lost for good themselves. A durable ring
/// must also be sure that the others have every acknowledged write.
fn can_do_without(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
    cause: &Cause,
    cause_of: impl Fn(&Node<'_>) -> Option<Cause>,
) -> Result<(), LeaveRefusal> {
    let peers = || ring.replicas(node.token).filter(|o| o.name != node.name);
    // The pod of such a claim may go at any moment. If a person has deleted all claims, one node must begin.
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
        // The node still serves, and a replica is about to copy it.
        let comes = peers().find(|peer| node.may_serve() && is_coming(peer));
        return Err(comes.map_or(LeaveRefusal::OnlyCopy, refusal::node_down));
    }
    // That copy would have replaced its data, whatever the other replicas have.
    if node.cannot_take_copy() {
        return Ok(());
    }
    // No wait brings that data back, and the token may need this replica for its majority.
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
    // A deleted claim records a decision that was already made.
    if *cause == Cause::ClaimGone || !ring.counts(node) {
        return Ok(());
    }
    // The engines do not wait for a replica that returns empty.
    let racks = ring.counted.racks(cluster);
    match durability::shortfall(cluster, ring, node.token, racks, |it| ring.counts(it)) {
        None => Ok(()),
        Some(_) if peers().any(is_lost) => Err(LeaveRefusal::OnlyCopy),
        Some((ready, required)) => Err(LeaveRefusal::NoHeadroom { ready, required }),
    }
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
        cluster.racks.len() > 1 || survives_restart(cluster, node).is_ok()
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
