//! Decides whether a node may leave the ring now. A datacenter has one disruption at a time.
//!
//! `pod_deletion` and `rack_removal` apply this to pods and racks. No other module answers it.
//!
//! Two checks in `roll/successor_check` can delay a deletion that is allowed here: the next pod
//! must pass its trial, and the disruption budgets must allow the eviction.

mod leave_refusal;
mod pod_deletion;
mod rack_removal;

use dynomite_api::annotations::ANNOTATION_PERSISTENCE;

use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

pub use leave_refusal::LeaveRefusal;
pub(crate) use pod_deletion::{
    Cause, is_coming, is_exempt_from_roll, may_delete_at_once, may_replace, may_roll,
    risk_of_reviving,
};
pub use rack_removal::may_do_without;
pub(crate) use rack_removal::{do_without, have_all};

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
        return if cluster.persistent() && !changes_persistence(cluster, node) {
            Ok(())
        } else {
            Err(LeaveRefusal::WouldLoseData)
        };
    }
    has_headroom(cluster, ring, node)
}

/// Whether enough replicas of a node's token stay that count for a quorum.
fn has_headroom(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let left = ring.headroom(cluster, node.token, Some(&node.name));
    let (ready, required) = (left.ready, left.required);
    if ready < required {
        return Err(LeaveRefusal::NoHeadroom { ready, required });
    }
    Ok(())
}

/// Whether a node that missed writes may leave the endpoints now to copy them.
///
/// The node serves stale data, so the rule is weaker than [`may_leave`]. A stopped node of another
/// token does not block it; a node of another rack that copies or terminates does. Nodes of one
/// rack are renewed together, because each token loses only one replica.
///
/// Every running replica must be ready. Between two attempts to copy, a renewed node looks like any
/// other node that is down, and a silent node may be under renewal.
pub fn may_renew(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let others = || ring.nodes.iter().filter(|other| other.name != node.name);
    let peers = || others().filter(|other| other.token == node.token);
    no_peer_copies(ring, node)?;
    // That peer leaves once it has a donor, even if its order was withdrawn: documents may be late.
    if let Some(peer) = peers().find(|peer| peer.is_to_renew()) {
        let other = peer.name.clone();
        return Err(LeaveRefusal::OtherBehind { other });
    }
    if let Some(peer) = peers().find(|peer| peer.address().is_some() && !peer.ready()) {
        return Err(LeaveRefusal::down(peer));
    }
    no_partition(ring, node)?;
    has_room(ring, node)?;
    let moves = |other: &&Node<'_>| other.warming_up() || other.terminating();
    let mut elsewhere = others().filter(|other| other.rack.name != node.rack.name);
    if let Some(other) = elsewhere.find(moves) {
        return Err(LeaveRefusal::down(other));
    }
    // Leaving racks serve until this node has their data, even if the engines have no list of
    // quorum racks.
    let serves = |holder: &&Node<'_>| holder.name != node.name && holder.ready();
    let ready = ring.holders(node.token).filter(serves).count();
    if ring.counted.in_use.is_empty() && ready >= cluster.required() {
        return Ok(());
    }
    has_headroom(cluster, ring, node)
}

/// Refuses if the node or its reference is full. Replicas fill up together, so a full store misses
/// writes again after each copy.
fn has_room(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let behind = ring.levels.behind(&node.name);
    let copied = |other: &Node<'_>| behind.is_some_and(|b| b.reference == other.name);
    let mut holders = ring.holders(node.token);
    match holders.find(|o| (o.name == node.name || copied(o)) && o.is_full()) {
        Some(full) => Err(LeaveRefusal::StoreFull {
            other: full.name.clone(),
        }),
        None => Ok(()),
    }
}

fn no_peer_copies(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let mut replicas = ring.replicas(node.token);
    let copying = replicas.find(|peer| peer.name != node.name && peer.warming_up());
    let peer = copying.map(|peer| peer.name.clone());
    peer.map_or(Ok(()), |peer| Err(LeaveRefusal::PeerWarmingUp { peer }))
}

/// During a partition, a replica on the other side is of no use, and it is unknown which side has
/// which writes.
fn no_partition(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let mut cut_off = ring.levels.all_cut_off();
    match cut_off.find(|(other, _)| **other != node.name) {
        Some((other, _)) => Err(LeaveRefusal::OtherCutOff {
            other: other.clone(),
        }),
        None => Ok(()),
    }
}

/// Whether the store would restart with another persistence, and so ignore its present files.
fn changes_persistence(cluster: &Cluster, node: &Node<'_>) -> bool {
    let made_with = node.pod_annotation(ANNOTATION_PERSISTENCE);
    if made_with.is_some_and(|made_with| made_with != cluster.store.persistence.name()) {
        return true;
    }
    let waiting = node.report.as_ref().map(|report| &report.restart_required);
    waiting.is_ok_and(|names| names.iter().any(|name| name == "store.persistence"))
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::ConsistencyLevel;

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::observed::Seen;

    fn verdict(world: &FakeCluster, name: &str) -> Result<(), LeaveRefusal> {
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        let node = ring.nodes.iter().find(|node| node.name == name);
        may_leave(&cluster, &ring, node.expect("it is declared"))
    }

    #[test]
    fn a_whole_ring_can_spare_a_node_if_the_consistency_allows() {
        for (racks, level, expected) in [
            (3, ConsistencyLevel::DcQuorum, Ok(())),
            (3, ConsistencyLevel::DcSafeQuorum, Ok(())),
            (2, ConsistencyLevel::DcOne, Ok(())),
            (1, ConsistencyLevel::DcOne, Ok(())),
        ] {
            let mut world = FakeCluster::settled(racks, 1);
            world.edit(|spec| spec.consistency.write = level);
            assert_eq!(
                verdict(&world, "ring-a-0"),
                expected,
                "{racks} racks at {level:?}"
            );
        }
        // The schema refuses a quorum of two racks, but such a ring is still judged.
        let world = FakeCluster::settled(2, 1);
        let mut cluster = world.cluster();
        cluster.consistency.write = ConsistencyLevel::DcQuorum;
        let ring = Ring::new(&cluster, &world.observed);
        let refused = may_leave(&cluster, &ring, &ring.nodes[0]);
        assert_eq!(
            refused,
            Err(LeaveRefusal::NoHeadroom {
                ready: 1,
                required: 2
            })
        );
    }

    #[test]
    fn nobody_leaves_while_a_peer_copies() {
        let mut world = FakeCluster::settled(3, 1);
        world.kill("ring-b-0");
        for _ in 0..3 {
            let plan = world.plan();
            for planned in &plan.actions {
                world.act(&planned.action);
            }
            world.tick();
            if world.lives["ring-b-0"].warming {
                break;
            }
        }
        let peer = "ring-b-0".to_owned();
        assert_eq!(
            verdict(&world, "ring-a-0"),
            Err(LeaveRefusal::PeerWarmingUp { peer })
        );
    }

    #[test]
    fn no_node_leaves_while_another_holds_an_old_renewal_order() {
        let mut world = FakeCluster::settled(3, 2);
        world.misses_writes("ring-b-1");
        let other = "ring-b-1".to_owned();
        assert_eq!(
            verdict(&world, "ring-a-0"),
            Err(LeaveRefusal::OtherBehind { other })
        );
        assert_eq!(verdict(&world, "ring-b-1"), Ok(()));
    }

    #[test]
    fn a_lone_rack_leaves_only_with_data_that_it_will_read_again() {
        let mut world = FakeCluster::settled(1, 1);
        let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
            panic!("it was heard");
        };
        report.restart_required = vec!["store.persistence".to_owned()];
        assert_eq!(
            verdict(&world, "ring-a-0"),
            Err(LeaveRefusal::WouldLoseData)
        );
    }
}
