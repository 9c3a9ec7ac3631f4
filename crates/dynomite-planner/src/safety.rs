//! Decides whether a pod may be deleted, a node renewed or a rack retired. A datacenter has one disruption at a time.

use std::fmt;

use dynomite_api::annotations::ANNOTATION_PERSISTENCE;
use dynomite_api::contract::{NodePhase, ProofKind};
use k8s_openapi::api::core::v1::{Container, Pod};

use crate::pod_status;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// Why a node may not leave.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variant explains its fields")]
pub enum LeaveRefusal {
    /// Another node is not ready: one at a time.
    OtherNodeDown {
        other: String,
        /// Why it is not ready.
        message: String,
    },
    /// A node of the same token is copying its data.
    PeerWarmingUp { peer: String },
    /// A node has missed writes and is to be renewed first.
    OtherBehind { other: String },
    /// A store has used its memory: a copy would miss the next writes as well.
    StoreFull { other: String },
    /// No replica of its token has all writes: their keys are compared first.
    ComparedFirst,
    /// A partition lasts: a ready replica may be unreachable for the nodes that need it.
    OtherCutOff { other: String },
    /// Too few replicas of its token would stay.
    NoHeadroom {
        /// Ready replicas without this one.
        ready: usize,
        /// How many the consistency levels need.
        required: usize,
    },
    /// Its data would not survive the restart, and there is no replica.
    WouldLoseData,
    /// A node's copied data is not on its disk yet.
    NotOnDisk { other: String },
    /// No replica of its token is known to hold its data.
    OnlyCopy,
    /// Engines still count its rack for a quorum.
    StillCounted { rack: String },
    /// A setting of the spec is refused: its new pod would come up without it.
    SettingRefused,
    /// A silent node of a leaving rack may have writes that no other node has.
    OtherUnknown {
        other: String,
        why: String,
        /// The command that gives up these writes.
        command: String,
    },
}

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
    let told = others().find(|other| other.is_to_renew());
    let behind = behind.find(|other| **other != node.name);
    if let Some(other) = behind.or(told.map(|other| &other.name)) {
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
/// A node that serves leaves only as any other does. One that does not takes
/// nothing from the ring, but what it has may be missed later: so every replica
/// must be there, with the data, except those that are lost for good themselves.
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
        // What serves is there to be copied, and a replica is about to.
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

impl LeaveRefusal {
    fn down(other: &Node<'_>) -> Self {
        Self::OtherNodeDown {
            other: other.name.clone(),
            message: other.lacks(),
        }
    }
}

impl fmt::Display for LeaveRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherNodeDown { other, message } => {
                write!(f, "node {other} is not ready ({message}), and one at a time may leave")
            }
            Self::PeerWarmingUp { peer } => {
                write!(f, "node {peer} of the same token is copying its data")
            }
            Self::OtherBehind { other } => {
                write!(f, "node {other} has missed writes and copies them first")
            }
            Self::StoreFull { other } => write!(
                f,
                "the store of node {other} is full, so a copy would miss the next writes as well: give it more memory, let keys expire, or set maxmemory-policy"
            ),
            Self::ComparedFirst => f.write_str(
                "no replica of its token has all writes, so their keys are compared first, as soon as all of them serve and take writes",
            ),
            Self::OtherCutOff { other } => write!(
                f,
                "node {other} does not hear every coordinator: a partition lasts"
            ),
            Self::NoHeadroom { ready, required } => write!(
                f,
                "{ready} ready replicas of its token would stay and the consistency needs {required}"
            ),
            Self::SettingRefused => f.write_str(
                "a setting of the spec is refused, and nodes are not restarted into it: correct it first",
            ),
            Self::NotOnDisk { other } => write!(
                f,
                "node {other} has what it copied in memory only: its store still writes its files"
            ),
            Self::OtherUnknown {
                other,
                why,
                command,
            } => write!(
                f,
                "node {other} may have writes that no other node has, and cannot be asked ({why}): bring it back. If it is gone for good, do without them: {command}"
            ),
            Self::StillCounted { rack } => {
                write!(f, "not every engine has taken rack {rack} off the racks that count for a quorum")
            }
            Self::OnlyCopy => f.write_str("no other node is known to hold its data"),
            Self::WouldLoseData => f.write_str(
                "its data would not survive the restart and no other rack holds it: delete the pod yourself to accept the loss",
            ),
        }
    }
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
