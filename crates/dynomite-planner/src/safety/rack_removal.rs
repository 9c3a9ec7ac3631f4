//! Decides whether the declared racks can do without the racks that left the spec.

use super::LeaveRefusal;
use crate::ring::removed_rack_stays::{Gap, have_all};
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// Whether the declared racks can do without all others: they have all data, and no quorum counts
/// another rack.
///
/// A ring that never served has nothing to lose.
pub fn may_do_without(cluster: &Cluster, ring: &Ring<'_>) -> Result<(), LeaveRefusal> {
    if ring.served_since.is_none() {
        return Ok(());
    }
    have_all(cluster, ring).map_err(|gap| refusal(cluster, &gap))?;
    let mut racks = ring.leaving.iter().map(|node| &node.rack.name);
    match racks.find(|rack| ring.counted.counts(rack)) {
        Some(rack) => Err(LeaveRefusal::StillCounted { rack: rack.clone() }),
        None => Ok(()),
    }
}

fn refusal(cluster: &Cluster, gap: &Gap<'_>) -> LeaveRefusal {
    let name = |node: &Node<'_>| node.name.clone();
    match *gap {
        Gap::NotReady(node) => LeaveRefusal::down(node),
        Gap::InDoubt(node, why) => LeaveRefusal::OtherUnknown {
            other: name(node),
            why: why.to_owned(),
            command: do_without(cluster, node),
        },
        Gap::Behind(node) => LeaveRefusal::OtherBehind { other: name(node) },
        Gap::CutOff(node) => LeaveRefusal::OtherCutOff { other: name(node) },
        Gap::NotOnDisk(node) => LeaveRefusal::NotOnDisk { other: name(node) },
        Gap::TooFew { ready, required } => LeaveRefusal::NoHeadroom { ready, required },
    }
}

/// The command that deletes a leaving rack and gives up the writes that only it has. The volumes
/// stay.
pub(crate) fn do_without(cluster: &Cluster, node: &Node<'_>) -> String {
    let (set, namespace) = (cluster.rack_name(&node.rack.name), &cluster.id.namespace);
    format!("kubectl delete statefulset {set} --namespace {namespace}")
}
