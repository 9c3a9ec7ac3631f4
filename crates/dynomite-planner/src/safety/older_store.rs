//! Decides when to upgrade a store whose release is too old to apply its leader's writes. Such a
//! store is upgraded next, because copying a replica's data would not help it.

use super::disruption::{has_headroom, no_peer_copies};
use super::refusal;
use crate::observed::pod_status::same_shape;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::LeaveRefusal;

/// Whether a node needs a store upgrade to catch up. That is so if the node has missed writes, its
/// store is too old, and its next pod would have another store image or other modules.
pub(crate) fn awaits_upgrade(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let is_too_old = || {
        node.order()
            .is_some_and(|it| it.cannot_repeat || unreadable(ring, node).is_some())
    };
    ring.sync.behind(&node.name).is_some() && gets_other_store(cluster, ring, node) && is_too_old()
}

fn gets_other_store(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let mut containers = node
        .pod_spec()
        .into_iter()
        .flat_map(|spec| &spec.containers);
    let store = containers.find(|it| it.name == "store");
    // Compare the pod with its StatefulSet's template, and not only its image with the spec. An
    // admission policy may rewrite images, so even an up-to-date pod may have a different image.
    let is_outdated = node
        .set
        .zip(node.pod)
        .is_some_and(|(set, pod)| !same_shape(set, pod));
    let has_other_image =
        store.is_some_and(|it| it.image.as_ref() != Some(&cluster.spec.store.image));
    is_outdated && (has_other_image || node.modules() != Some(ring.modules.set()))
}

/// Why a node's store is too old to load the data of any up-to-date replica. `None` unless that is
/// known to be so.
fn unreadable(ring: &Ring<'_>, node: &Node<'_>) -> Option<String> {
    let own = node.store()?.release();
    let is_donor = |it: &&Node<'_>| {
        it.name != node.name && it.proven() && ring.sync.behind(&it.name).is_none()
    };
    let mut why = None;
    for donor in ring.holders(node.token).filter(is_donor) {
        why = Some(own.reads(donor.store()?.release()).err()?.to_string());
    }
    why
}

/// Checks that a node would be repaired by copying a replica's data. Fails if the node's store is
/// too old to load that data, or would reject the leader's writes again afterwards.
pub(super) fn copy_helps(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
) -> Result<(), LeaveRefusal> {
    if awaits_upgrade(cluster, ring, node) {
        return Err(LeaveRefusal::UpgradedFirst);
    }
    match node.order().and_then(|_| unreadable(ring, node)) {
        Some(why) => Err(LeaveRefusal::StoreTooOld { why }),
        None => Ok(()),
    }
}

/// Whether the operator may now replace the pod of a node whose store is too old to follow its
/// leader.
///
/// The usual rule, which needs a majority of up-to-date replicas, could block for ever. Other old
/// stores may be behind too, and then only upgrades restore the majority. So it is enough that the
/// leader has every write.
pub(super) fn may_upgrade(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
) -> Result<(), LeaveRefusal> {
    no_peer_copies(ring, node)?;
    if node.follows_home() {
        // Allow the upgrade, because the home has every write. The exception is writes that this
        // datacenter has not yet sent to the home, and the module `writes` checks for those.
        return Ok(());
    }
    let peers = || ring.holders(node.token).filter(|it| it.name != node.name);
    let reference = ring.sync.behind(&node.name).map(|it| &it.reference);
    let leader = peers().find(|it| Some(&it.name) == reference);
    let leader = leader.ok_or(LeaveRefusal::OnlyCopy)?;
    let has_majority = leader.order().is_some_and(|it| it.majority);
    let elected = |it: &Node<'_>| Some(it.order()?.position?.elected);
    // Ignore a replica that is down only if the leader has a majority or this node's position is
    // known. Otherwise that replica may have led meanwhile, and this node may have the only other
    // copy of its last writes.
    let is_covered = has_majority || elected(node).is_some();
    let matters = |peer: &&Node<'_>| {
        let stays_away = peer.host_is_down || peer.blocker.is_some();
        let is_excused = is_covered && stays_away && peer.name != leader.name
            || ring.counted.is_dispensable(peer)
            || awaits_upgrade(cluster, ring, peer);
        !peer.ready() && !is_excused
    };
    if let Some(peer) = peers().find(matters) {
        return Err(refusal::node_down(peer));
    }
    if !has_majority
        && ring
            .holders(node.token)
            .any(|it| elected(it) > elected(leader))
    {
        return Err(LeaveRefusal::OnlyCopy);
    }
    if node.takes_part(cluster) {
        return has_headroom(cluster, ring, node);
    }
    Ok(())
}
