//! Decides whether a node or a removed rack may leave now. A datacenter has one disruption at a time.

use super::LeaveRefusal;
use super::leave_refusal::of_gap;
use super::one_rack_data_loss::survives_restart;
use crate::ring::quorum_racks::Headroom;
use crate::ring::removed_rack_stays::have_all;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// Whether a node may leave now.
///
/// Every other node of the datacenter must be ready, and enough replicas of the token must stay.
/// Silent, terminating and unproven nodes count as down. In a ring of one rack every roll is a
/// partial outage. It is allowed if the volume keeps the data, because there is no other way to
/// apply a change.
pub fn may_leave(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let others = || ring.nodes.iter().filter(|other| other.name != node.name);
    no_peer_copies(ring, node)?;
    let matters = |other: &&Node<'_>| !other.ready() && !ring.counted.is_dispensable(other);
    if let Some(other) = others().find(matters) {
        return Err(LeaveRefusal::down(other));
    }
    no_partition(ring, node)?;
    let mut behind = ring.levels.all_behind().map(|(other, _)| other);
    let to_renew = others().find(|other| other.is_to_renew());
    let behind = behind.find(|other| **other != node.name);
    if let Some(other) = behind.or(to_renew.map(|other| &other.name)) {
        let other = other.clone();
        return Err(LeaveRefusal::OtherBehind { other });
    }
    if cluster.racks.len() == 1 {
        return survives_restart(cluster, node);
    }
    has_headroom(cluster, ring, node)
}

/// Whether enough replicas of a node's token stay that count for a quorum.
pub(super) fn has_headroom(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
) -> Result<(), LeaveRefusal> {
    is_enough(ring.headroom(cluster, node.token, Some(&node.name)))
}

pub(super) fn is_enough(left: Headroom) -> Result<(), LeaveRefusal> {
    let (ready, required) = (left.ready, left.required);
    if ready < required {
        return Err(LeaveRefusal::NoHeadroom { ready, required });
    }
    Ok(())
}

pub(super) fn no_peer_copies(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let mut replicas = ring.replicas(node.token);
    let copying = replicas.find(|peer| peer.name != node.name && peer.warming_up());
    let peer = copying.map(|peer| peer.name.clone());
    peer.map_or(Ok(()), |peer| Err(LeaveRefusal::PeerWarmingUp { peer }))
}

/// During a partition, a replica on the other side is of no use, and it is unknown which side has
/// which writes.
pub(super) fn no_partition(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let mut cut_off = ring.levels.all_cut_off();
    match cut_off.find(|(other, _)| **other != node.name) {
        Some((other, _)) => Err(LeaveRefusal::OtherCutOff {
            other: other.clone(),
        }),
        None => Ok(()),
    }
}

/// Whether the declared racks can do without all others: they have all data, and no quorum counts
/// another rack.
///
/// A ring that never served has nothing to lose.
pub fn may_do_without(cluster: &Cluster, ring: &Ring<'_>) -> Result<(), LeaveRefusal> {
    if ring.served_since.is_none() {
        return Ok(());
    }
    have_all(cluster, ring).map_err(|gap| of_gap(cluster, &gap))?;
    let mut racks = ring.leaving.iter().map(|node| &node.rack.name);
    match racks.find(|rack| ring.counted.counts(rack)) {
        Some(rack) => Err(LeaveRefusal::StillCounted { rack: rack.clone() }),
        None => Ok(()),
    }
}
