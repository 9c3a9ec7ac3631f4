//! Decides whether the ring stays available if a node is taken down now, either for a restart or to
//! copy writes that it has missed. The operator causes only one such disruption at a time in a
//! datacenter. The module `writes` then checks whether data would be lost.

use jiff::{SignedDuration, Timestamp};

use super::older_store::copy_helps;
use super::refusal;
use super::roll::survives_restart;
use super::writes::{Change, Verdict, may_give_up};
use crate::ring::quorum_racks::Headroom;
use crate::ring::write_order::leads;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::LeaveRefusal;

/// How long a token without a majority waits for a terminating or starting pod, before another
/// replica may leave service to copy the leader.
const POD_RESTART_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);
/// The shorter wait that applies instead if the awaited pod is unreachable and has left the
/// Services, or if its node finds no donor.
const ABSENT_REPLICA_TIMEOUT: SignedDuration = SignedDuration::from_secs(10);

/// Whether a node may be taken down now.
///
/// Every other node of the datacenter must be ready, and enough replicas of the token must remain.
/// Unreachable, terminating and unproven nodes count as down. In a ring of one rack, every restart
/// is a partial outage. It is still allowed if the volume keeps the data, because there is no other
/// way to apply a change.
pub fn may_leave(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>, now: Timestamp) -> Verdict {
    can_spare(cluster, ring, node)?;
    may_give_up(cluster, ring, node.token, Change::Restart(&node.name), now)
}

pub(super) fn can_spare(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
) -> Result<(), LeaveRefusal> {
    let others = || ring.nodes.iter().filter(|other| other.name != node.name);
    no_peer_copies(ring, node)?;
    let matters =
        |other: &&Node<'_>| !counts_for(node, other) && !ring.counted.is_dispensable(other);
    if let Some(other) = others().find(matters) {
        return Err(refusal::node_down(other));
    }
    no_partition(ring, node)?;
    let mut behind = ring.sync.all_behind().map(|(other, _)| other);
    let to_renew = others().find(|other| other.is_to_renew());
    let behind = behind.find(|other| **other != node.name);
    if let Some(other) = behind.or(to_renew.map(|other| &other.name)) {
        let other = other.clone();
        return Err(LeaveRefusal::OtherBehind { other });
    }
    // Check the files of the other replicas, but not the node's own, because the node can copy a
    // replica when it returns. In a ring of one rack it cannot, so check its own files there.
    let is_relied_on = |it: &&Node<'_>| it.name != node.name || cluster.racks.len() == 1;
    let mut holders = ring.holders(node.token).filter(is_relied_on);
    if let Some(other) = holders.find(|it| it.ready() && it.has_unreliable_files()) {
        let other = other.name.clone();
        return Err(LeaveRefusal::FilesUnreliable { other });
    }
    if cluster.racks.len() == 1 {
        return survives_restart(cluster, node);
    }
    has_headroom(cluster, ring, node)
}

/// Whether `other` counts as ready when `node` is to be taken down. Besides a ready node, one case
/// counts: both pods are unready only because of a failing container that a user or a mesh has
/// added. Taking `node` down then removes no endpoint, and only a restart can deploy a corrected
/// container.
fn counts_for(node: &Node<'_>, other: &Node<'_>) -> bool {
    other.ready() || node.kept_out_by().is_some() && other.kept_out_by().is_some()
}

/// Whether enough voting replicas of a node's token would remain for a quorum.
pub(super) fn has_headroom(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
) -> Result<(), LeaveRefusal> {
    let counts = |other: &Node<'_>| Some(counts_for(node, other) && other.takes_part(cluster));
    is_enough(ring.headroom_where(cluster, node.token, Some(&node.name), &counts))
}

fn is_enough(left: Headroom) -> Result<(), LeaveRefusal> {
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

/// Refuses to take `node` down while another node is partitioned off, because that node is of no
/// use to the ring even if it is ready.
fn no_partition(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let mut cut_off = ring.sync.all_cut_off();
    match cut_off.find(|(other, _)| **other != node.name) {
        Some((other, _)) => Err(LeaveRefusal::OtherCutOff {
            other: other.clone(),
        }),
        None => Ok(()),
    }
}

/// Whether a node that missed writes may leave the Services now to copy a replica. This is called a
/// *renewal*.
///
/// The node serves stale data, so the rule is less strict than `may_leave`. A stopped node of
/// another token does not block the renewal. A node of another rack that is copying or terminating
/// does. Nodes of one rack are renewed together, because each token loses only one replica.
///
/// Every running replica of the token must be ready, because an unready replica may be in a renewal
/// itself. The operator cannot rule that out: between two attempts to copy, such a replica looks
/// like any other node that is down. The renewal also waits for a replica whose pod is being
/// created, because a rolling restart may just have deleted that pod.
pub fn may_renew(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>, now: Timestamp) -> Verdict {
    can_spare_for_copy(cluster, ring, node, now)?;
    may_give_up(cluster, ring, node.token, Change::Renewal(&node.name), now)
}

fn can_spare_for_copy(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
    now: Timestamp,
) -> Result<(), LeaveRefusal> {
    let others = || ring.nodes.iter().filter(|other| other.name != node.name);
    let peers = || others().filter(|other| other.token == node.token);
    copy_helps(cluster, ring, node)?;
    no_peer_copies(ring, node)?;
    // Wait for a replica that has already been told to copy. It leaves service as soon as it has a
    // donor, and withdrawing the instruction may come too late to prevent that.
    if let Some(peer) = peers().find(|peer| peer.is_to_renew()) {
        let other = peer.name.clone();
        return Err(LeaveRefusal::OtherBehind { other });
    }
    // Let a replica that reaches all voters go first, because this node may reach no donor.
    let misses_voter = |it: &Node<'_>| it.order().map(|it| it.unheard_seconds.is_some());
    let is_better = |peer: &&Node<'_>| {
        peer.ready() && ring.sync.behind(&peer.name).is_some() && misses_voter(peer) == Some(false)
    };
    if node.ready()
        && misses_voter(node) == Some(true)
        && let Some(peer) = peers().find(is_better)
    {
        let other = peer.name.clone();
        return Err(LeaveRefusal::OtherBehind { other });
    }
    if is_needed_for_majority(ring, node) {
        // Wait for a restarting replica, because it copies the leader on its own. With two replicas
        // copying at once, the writes would be on only one volume.
        let is_opening = |peer: &Node<'_>| !peer.ready() && peer.heard().is_some_and(|it| it.ready);
        let may_copy = |peer: &&Node<'_>| {
            is_restarting(peer, now) || is_opening(peer) || may_have_order(peer, now)
        };
        return match peers().find(may_copy) {
            Some(peer) => Err(refusal::node_down(peer)),
            None => has_room(ring, node),
        };
    }
    let is_awaited = |peer: &Node<'_>| peer.address().is_some() || peer.is_on_its_way();
    if let Some(peer) = peers().find(|peer| is_awaited(peer) && !peer.ready()) {
        return Err(refusal::node_down(peer));
    }
    no_partition(ring, node)?;
    has_room(ring, node)?;
    let moves = |other: &&Node<'_>| other.warming_up() || other.terminating();
    let mut elsewhere = others().filter(|other| other.rack.name != node.rack.name);
    if let Some(other) = elsewhere.find(moves) {
        return Err(refusal::node_down(other));
    }
    // Skip the count of remaining replicas if this node replicates a home and needs a full copy. It
    // answers no requests anyway, and its donor may be in another datacenter.
    if node.follows_home() && node.lacks_vote(cluster) {
        return Ok(());
    }
    // If only this node's rack votes, or the engines have no list of voting racks, count the
    // replicas in racks that are being removed. They serve until this node has their data. Without
    // counting them, this node's copy and the removal of those racks would wait for each other.
    let serves = |holder: &&Node<'_>| holder.name != node.name && holder.ready();
    let ready = ring.holders(node.token).filter(serves).count();
    let counts_alone = |list: &Vec<String>| *list == [node.rack.name.as_str()];
    if ring.counted.in_use.iter().all(counts_alone) && ready >= cluster.required() {
        return Ok(());
    }
    if node.takes_part(cluster) {
        return has_headroom(cluster, ring, node);
    }
    // Count ready replicas and not voters. This node is not part of a majority, so taking it down
    // costs no vote, and its copy may even be the only way to regain a majority.
    let is_ready = |other: &Node<'_>| Some(other.ready());
    is_enough(ring.headroom_where(cluster, node.token, Some(&node.name), &is_ready))
}

/// Whether this node must copy its leader for the token to regain a majority. For example, this
/// node cannot catch up from the new leader's log, and the third replica is permanently cut off.
/// The copy is safe, because that leader has every committed write.
fn is_needed_for_majority(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let position = |it: &Node<'_>| it.order()?.position;
    let is_ahead = |it: &Node<'_>| {
        // The leader is ahead if it has a later term in the same log (`history`). It is also ahead
        // if this node has history 0, because it missed the first election, or no position, because
        // it lost its store.
        position(it).is_some_and(|its| {
            position(node).is_none_or(|own| {
                [its.history, 0].contains(&own.history) && its.elected > own.elected
            })
        })
    };
    let holders = || ring.holders(node.token);
    node.order().is_some_and(|it| it.needs_copy || it.apart)
        && !holders().any(|it| it.order().is_some_and(|it| it.majority))
        && holders().any(|it| it.ready() && leads(it) && is_ahead(it))
}

/// Whether a node's pod is being replaced, and can be expected back soon.
fn is_restarting(node: &Node<'_>, now: Timestamp) -> bool {
    let is_recent = node.pod.is_none_or(|pod| {
        let meta = &pod.metadata;
        let since = meta
            .deletion_timestamp
            .as_ref()
            .or(meta.creation_timestamp.as_ref());
        since.is_some_and(|it| now.duration_since(it.0) < POD_RESTART_TIMEOUT)
    });
    let is_long = |since| now.duration_since(since) >= ABSENT_REPLICA_TIMEOUT;
    let finds_no_donor = node.awaits_donor_since().is_some_and(is_long);
    let starts = node.address().is_none()
        || node.report.is_ok() && !node.has_proof() && !finds_no_donor && !node.store_is_stuck();
    let is_frozen = node.report.is_err() && node.unready_since().is_some_and(is_long);
    is_recent && node.is_on_its_way() && (node.terminating() && !is_frozen || starts)
}

/// Whether an unreachable node may just have been told to copy a replica. Such a node leaves the
/// Services at once, so this is true if its pod is still ready or has only just become unready.
fn may_have_order(node: &Node<'_>, now: Timestamp) -> bool {
    let has_just_left = |since| now.duration_since(since) < ABSENT_REPLICA_TIMEOUT;
    node.report.is_err() && (node.pod_ready() || node.unready_since().is_some_and(has_just_left))
}

/// Refuses to let the node copy a replica if either of their stores is full. Replicas fill up
/// together, so the node would miss writes again after each copy.
fn has_room(ring: &Ring<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    let behind = ring.sync.behind(&node.name);
    let copied = |other: &Node<'_>| behind.is_some_and(|b| b.reference == other.name);
    let mut holders = ring.holders(node.token);
    match holders.find(|o| (o.name == node.name || copied(o)) && o.is_full()) {
        Some(full) => Err(LeaveRefusal::StoreFull {
            other: full.name.clone(),
        }),
        None => Ok(()),
    }
}
