//! The serve gate keeps the nodes of a new ring from serving until enough of them are ready. This
//! module decides when the gate opens, and which nodes the ring does not wait for.
//!
//! ```text
//! all nodes are ready -----------------------------------+
//! enough racks are ready, the others are blocked or late +
//!   v
//! withdraw all permissions to start empty --> save the annotation served-since --> serve: true
//! ```

use dynomite_api::annotations::ANNOTATION_SERVED_SINCE;
use dynomite_api::contract::ProofKind;
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::accepted_by_person;
use crate::plan::Pass;
use crate::ring::Node;

/// How long the racks whose nodes are all ready wait for the other racks, before the ring begins to
/// serve without them.
const GATE_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(60);

/// Whether a new ring should begin to serve because it already has data. That is so if every token
/// has a node that is ready to serve, and some node has data from a backup, from the home, or
/// accepted by an administrator. The ring must not wait for the other nodes, because they can copy
/// that data only once the ring serves.
fn has_data(pass: &Pass<'_>) -> bool {
    let ring = pass.ring;
    let has = |node: &Node<'_>| match node.report.as_ref().map(|report| report.proof.kind) {
        Ok(ProofKind::Restored) => true,
        Ok(ProofKind::WarmUp) => ring.home.desired().is_some(),
        Ok(ProofKind::AcceptedLocal) => accepted_by_person(node),
        _ => false,
    };
    let mut tokens = ring.tokens.by_ordinal.iter();
    ring.nodes.iter().any(has)
        && tokens.all(|token| ring.replicas(*token).any(Node::waits_for_gate))
}

/// Whether a ring that has never served could begin to serve.
pub(crate) enum Readiness {
    /// Every node is ready, and waits only for the operator's signal to serve.
    All,
    /// The ring can begin without the missing nodes. Either enough racks are ready and the others
    /// are blocked or late, or the ring has data that the missing nodes can only get by copying.
    WithoutMissing,
    /// The ring cannot begin yet. If enough racks are ready, this holds the time at which they stop
    /// waiting for the other racks.
    NotBefore(Option<Timestamp>),
}

pub(crate) fn readiness(pass: &Pass<'_>) -> Readiness {
    let ring = pass.ring;
    let mut missing = ring
        .nodes
        .iter()
        .filter(|node| !node.waits_for_gate())
        .peekable();
    if missing.peek().is_none() {
        return Readiness::All;
    }
    if has_data(pass) {
        return Readiness::WithoutMissing;
    }
    let complete = complete_racks(pass);
    if complete.len() < pass.cluster.required().max(1) {
        return Readiness::NotBefore(None);
    }
    let since = complete
        .iter()
        .flat_map(|rack| ring.of_rack(rack))
        .filter_map(at_gate_since)
        .max();
    let open_at = since.and_then(|since| since.checked_add(GATE_GRACE_PERIOD).ok());
    let waited = open_at.is_some_and(|at| at <= pass.now);
    if waited || missing.all(|node| node.blocker.is_some()) {
        return Readiness::WithoutMissing;
    }
    Readiness::NotBefore(open_at)
}

fn complete_racks<'r>(pass: &Pass<'r>) -> Vec<&'r str> {
    let racks = pass.cluster.racks.iter().map(|rack| rack.name.as_str());
    let is_complete = |rack: &&str| pass.ring.of_rack(rack).all(Node::waits_for_gate);
    racks.filter(is_complete).collect()
}

fn at_gate_since(node: &Node<'_>) -> Option<Timestamp> {
    let report = node.heard()?;
    Some(report.proof.since.unwrap_or(report.since))
}

/// Whether the ring may serve. An annotation of the token record (the ring's ConfigMap of tokens)
/// decides this, and not the status, because the operator writes the ConfigMap first. So a crash
/// between the two writes cannot leave a serving ring that still counts as empty. If a node already
/// serves, the answer is yes even if the operator's cached ConfigMap is stale.
pub(crate) fn gate_is_open(pass: &Pass<'_>) -> bool {
    if pass.ring.serves() {
        return true;
    }
    let record = pass.observed.token_record(pass.cluster);
    record.is_some_and(|map| map.annotations().contains_key(ANNOTATION_SERVED_SINCE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::ring::recreated_ring;

    fn tokens_served(world: &FakeCluster) -> bool {
        recreated_ring::served_since(&world.cluster(), &world.observed).is_some()
    }

    #[test]
    fn a_new_ring_opens_only_when_all_wait_for_the_gate() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.mute.push("ring-b-1".to_owned());
        for _ in 0..6 {
            world.pass();
        }
        assert!(world.reasons().contains(&"ServeGate"));
        assert!(
            world
                .lives
                .values()
                .all(|life| life.desired.as_ref().is_none_or(|d| !d.serve))
        );
        world.mute.clear();
        world.settle();
        assert!(
            world
                .lives
                .values()
                .all(|life| life.proof == Some(ProofKind::Bootstrap))
        );
    }

    #[test]
    fn nobody_holds_a_permission_when_the_ring_begins() {
        let mut world = FakeCluster::new(resource(3, 2));
        let granted = |world: &FakeCluster| {
            let lives = world.lives.values();
            let documents = lives.filter_map(|life| life.desired.as_ref());
            documents.filter(|desired| desired.grant.is_some()).count()
        };
        let mut most = 0;
        while !tokens_served(&world) {
            world.pass();
            most = most.max(granted(&world));
        }
        // All permissions to start empty are withdrawn, because a store that restarts now must not
        // start empty a second time.
        assert_eq!((most, granted(&world)), (6, 0));
    }

    #[test]
    fn complete_racks_begin_without_a_blocked_one() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.blocked.push("ring-c-0".to_owned());
        for _ in 0..8 {
            world.pass();
        }
        let (began, waits) = (tokens_served(&world), world.reasons());
        assert!(began && waits.contains(&"ImageNotPulled"), "{waits:?}");
        // The blocked node can start at last. It must copy a replica and not start empty, because
        // the other nodes may have received writes meanwhile.
        world.blocked.clear();
        world.kill("ring-c-0");
        world.settle();
        assert_eq!(world.lives["ring-c-0"].proof, Some(ProofKind::WarmUp));
    }

    #[test]
    fn a_silent_node_may_hold_the_permission_to_begin_empty() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.mute.push("ring-b-1".to_owned());
        for _ in 0..60 {
            world.pass();
        }
        assert!(!tokens_served(&world));
        assert!(world.reasons().contains(&"ServeGate"));
        // The pod is deleted. Its replacement has another UID, so it cannot use the old pod's
        // permission to start empty.
        let pod = world
            .observed
            .pods
            .get_mut("ring-b-1")
            .expect("it is there");
        let now = k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now);
        pod.metadata.deletion_timestamp = Some(now);
        world.pass();
        assert!(tokens_served(&world));
    }

    #[test]
    fn complete_racks_begin_after_a_while_and_a_late_node_gives_its_permission_back_first() {
        let mut world = FakeCluster::new(resource(3, 2));
        // This node receives its desired state, but does not become ready.
        world.slow.push("ring-b-1".to_owned());
        let grant = |world: &FakeCluster| {
            let life = world.lives.get("ring-b-1");
            life.and_then(|life| life.desired.as_ref()?.grant.clone())
        };
        for _ in 0..10 {
            world.pass();
        }
        assert!(grant(&world).is_some() && !tokens_served(&world));
        for _ in 0..60 {
            world.pass();
            assert!(grant(&world).is_none() || !tokens_served(&world));
        }
        assert!(tokens_served(&world));
        world.slow.clear();
        world.settle();
        assert_eq!(world.lives["ring-b-1"].proof, Some(ProofKind::WarmUp));
    }

    #[test]
    fn too_few_complete_racks_do_not_begin() {
        let mut world = FakeCluster::new(resource(3, 1));
        world.blocked = vec!["ring-b-0".to_owned(), "ring-c-0".to_owned()];
        for _ in 0..60 {
            world.pass();
        }
        assert!(!tokens_served(&world));
    }
}
