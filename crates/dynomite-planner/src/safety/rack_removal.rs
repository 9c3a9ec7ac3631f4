//! Decides whether the declared racks can do without the racks that left the spec.

use super::LeaveRefusal;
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
    have_all(cluster, ring)?;
    let mut racks = ring.leaving.iter().map(|node| &node.rack.name);
    match racks.find(|rack| ring.counted.counts(rack)) {
        Some(rack) => Err(LeaveRefusal::StillCounted { rack: rack.clone() }),
        None => Ok(()),
    }
}

/// Whether every declared node is ready, has all writes of the leaving racks, and has them on disk.
pub(crate) fn have_all(cluster: &Cluster, ring: &Ring<'_>) -> Result<(), LeaveRefusal> {
    if let Some(other) = ring.nodes.iter().find(|node| !node.ready()) {
        return Err(LeaveRefusal::down(other));
    }
    // A silent node would look as if it had no further writes.
    let mut leaving = ring.leaving.iter();
    if let Some((other, why)) = leaving.find_map(|node| Some((node, node.in_doubt()?))) {
        return Err(LeaveRefusal::OtherUnknown {
            other: other.name.clone(),
            why: why.to_owned(),
            command: do_without(cluster, other),
        });
    }
    for node in &ring.nodes {
        let other = node.name.clone();
        if ring.levels.behind(&other).is_some() || node.is_to_renew() {
            return Err(LeaveRefusal::OtherBehind { other });
        }
        let mut leaving = ring.leaving.iter().filter(|o| o.token == node.token);
        let may_lack = leaving.any(|leaving| ring.levels.may_lack(&other, &leaving.name));
        if may_lack || ring.levels.cut_off_from(&other).is_some() {
            return Err(LeaveRefusal::OtherCutOff { other });
        }
        let kept = node.report.as_ref().is_ok_and(|report| report.proof.before);
        if cluster.persistent() && !kept {
            return Err(LeaveRefusal::NotOnDisk { other });
        }
    }
    let required = cluster.required();
    for token in &ring.tokens.by_ordinal {
        let ready = ring.replicas(*token).filter(|node| node.ready()).count();
        if ready < required {
            return Err(LeaveRefusal::NoHeadroom { ready, required });
        }
    }
    Ok(())
}

/// The command that deletes a leaving rack and gives up the writes that only it has. The volumes
/// stay.
pub(crate) fn do_without(cluster: &Cluster, node: &Node<'_>) -> String {
    let (set, namespace) = (cluster.rack_name(&node.rack.name), &cluster.id.namespace);
    format!("kubectl delete statefulset {set} --namespace {namespace}")
}
