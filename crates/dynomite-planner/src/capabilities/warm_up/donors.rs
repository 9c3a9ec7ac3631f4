//! Ranks the donors of each node: the replicas that it may copy its data from.

use std::collections::BTreeMap;

use dynomite_api::contract::Donor;

use crate::ring::{Node, Ring};

/// Returns the replicas that `node` may copy, best first: proven nodes, then other reachable nodes,
/// then unreachable nodes.
///
/// The node may have to use this list while the operator is down. So unproven replicas stay in
/// the list, which is safe because they refuse to be copied until they are proven. A replica that
/// has missed writes does not know that, and would not refuse. So it is left out while another
/// replica has those writes. A replica comes after the other proven replicas if it is
/// partitioned off, differs from its leader, or is in a removed rack that no longer votes. Among
/// equals, the least busy donor comes first, and then the donor in the rack that follows the node's
/// own rack.
///
/// In a classical (leaderless) ring, a node that has missed writes discards its data and copies
/// a donor. The operator has checked that this is safe against one replica, the *reference*. So
/// the node may copy only the reference, or a replica with the same writes.
pub(crate) fn donors(ring: &Ring<'_>, node: &Node<'_>) -> Vec<Donor> {
    let mut giving: BTreeMap<&str, usize> = BTreeMap::new();
    let mut replicas: Vec<&Node<'_>> = ring.holders(node.token).collect();
    replicas.sort_by_key(|replica| &replica.rack.name);
    if !node.may_be_proven() {
        // To spread the load, count how many nodes in the racks before this node's rack copy, or
        // will copy, from each donor.
        for earlier in &replicas {
            if earlier.name == node.name {
                break;
            }
            if earlier.may_be_proven() || earlier.pod.is_none() {
                continue;
            }
            let copy = earlier.warm_up();
            let chosen = copy
                .and_then(|copy| replicas.iter().find(|it| it.name == copy.donor))
                .copied()
                .or_else(|| ranked(&replicas, ring, earlier, &giving).first().copied());
            if let Some(chosen) = chosen {
                *giving.entry(&chosen.name).or_default() += 1;
            }
        }
    }
    let ranked = ranked(&replicas, ring, node, &giving);
    ranked.into_iter().map(Node::as_donor).collect()
}

fn ranked<'r, 'a>(
    replicas: &[&'r Node<'a>],
    ring: &Ring<'_>,
    node: &Node<'_>,
    giving: &BTreeMap<&str, usize>,
) -> Vec<&'r Node<'a>> {
    let others = replicas.iter().filter(|other| other.name != node.name);
    let proven = |other: &Node<'_>| other.proven() && !other.terminating();
    let behind = |other: &Node<'_>| ring.sync.behind(&other.name).is_some();
    let whole = others.clone().any(|other| proven(other) && !behind(other));
    let is_renewed = behind(node) && !ring.sync.is_ordered(&node.name);
    let holdings = ring.sync.holdings(node.token);
    let is_reference = |other: &Node<'_>| {
        proven(other) && holdings.is_some_and(|it| it.is_like_reference(&other.name))
    };
    let mut donors: Vec<&'r Node<'a>> = others
        .filter(|other| !(whole && behind(other)))
        .filter(|other| !is_renewed || is_reference(other))
        .copied()
        .collect();
    let mut racks: Vec<&str> = ring.all().map(|n| n.rack.name.as_str()).collect();
    racks.sort_unstable();
    racks.dedup();
    let place = |name: &str| racks.partition_point(|rack| *rack < name);
    let own = place(&node.rack.name);
    donors.sort_by_key(|other| {
        let is_poor = ring.sync.is_poor_donor(&other.name)
            || holdings.is_some_and(|it| it.is_dismissed(&other.name));
        let class = match &other.report {
            Ok(_) if proven(other) => u8::from(is_poor),
            Ok(_) => 2,
            Err(_) => 3,
        };
        let load = giving.get(other.name.as_str()).copied().unwrap_or(0);
        let distance = (place(&other.rack.name) + racks.len() - own) % racks.len();
        (class, load, distance)
    });
    donors
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{FINDING_STORE_HANGS, Finding, ProofKind, Source};

    use super::*;
    use crate::capabilities::warm_up::queue::QUEUE_WINDOW_SECONDS;
    use crate::fake_cluster::{FakeCluster, Life, resource};
    use crate::observed::Seen;

    fn donors_of(world: &FakeCluster, name: &str) -> Vec<String> {
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        let node = ring.nodes.iter().find(|node| node.name == name);
        let list = donors(&ring, node.expect("it is there"));
        list.into_iter().map(|donor| donor.name).collect()
    }

    #[test]
    fn donors_are_of_the_same_token_and_the_unknown_come_last() {
        let mut world = FakeCluster::settled(3, 2);
        assert_eq!(donors_of(&world, "ring-a-1"), ["ring-b-1", "ring-c-1"]);
        // Each rack prefers the next rack as its donor.
        assert_eq!(donors_of(&world, "ring-b-1"), ["ring-c-1", "ring-a-1"]);
        let unknown = Seen::Unknown("it does not answer".to_owned());
        world
            .observed
            .reports
            .insert("ring-b-1".to_owned(), unknown);
        assert_eq!(donors_of(&world, "ring-a-1"), ["ring-c-1", "ring-b-1"]);
        let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-c-1") else {
            panic!("it was heard");
        };
        report.proof.kind = ProofKind::Unproven;
        assert_eq!(donors_of(&world, "ring-a-1"), ["ring-c-1", "ring-b-1"]);
    }

    #[test]
    fn a_replica_that_missed_writes_is_no_donor_while_another_has_them() {
        let mut world = FakeCluster::settled(3, 1);
        for (name, life) in &mut world.lives {
            let missing = if name == "ring-b-0" {
                vec![(2, 3)]
            } else {
                vec![]
            };
            let source = Source {
                last: 9,
                missing,
                closed_seconds: None,
            };
            life.received = Some([("of-a-client".to_owned(), source)].into_iter().collect());
        }
        world.tick();
        assert_eq!(donors_of(&world, "ring-a-0"), ["ring-c-0"]);
        // Once the up-to-date replica is gone, the stale replica is listed, because it is better
        // than no donor.
        world.kill("ring-c-0");
        assert_eq!(donors_of(&world, "ring-a-0"), ["ring-b-0", "ring-c-0"]);
    }

    #[test]
    fn a_replica_that_does_not_hear_a_coordinator_is_the_last_donor() {
        let mut world = FakeCluster::settled(3, 1);
        let of = format!("{}-engine", world.pod_uid("ring-a-0"));
        for (name, life) in &mut world.lives {
            let (last, closed_seconds) = match name.as_str() {
                "ring-c-0" => (7, Some(60)),
                _ => (9, None),
            };
            let source = Source {
                last,
                missing: Vec::new(),
                closed_seconds,
            };
            life.received = Some([(of.clone(), source)].into_iter().collect());
        }
        world.tick();
        assert_eq!(donors_of(&world, "ring-b-0"), ["ring-a-0", "ring-c-0"]);
    }

    #[test]
    fn a_store_that_hangs_keeps_nobody_from_copying() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.resource.spec.warm_up.max_parallel = 1;
        world.settle();
        for name in ["ring-a-0", "ring-b-0"] {
            world.kill(name);
            world.slow.push(name.to_owned());
        }
        world.pass();
        world.pass();
        let waits = |world: &FakeCluster| {
            let desired = world.lives["ring-b-0"].desired.as_ref();
            desired.is_some_and(|desired| desired.copy_not_before.is_some())
        };
        assert!(waits(&world));
        let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
            panic!("it was heard");
        };
        report.findings.push(Finding {
            reason: FINDING_STORE_HANGS.to_owned(),
            message: "it answers nothing".to_owned(),
            since: report.at,
            remedies: 0,
        });
        let plan = world.plan();
        for planned in &plan.actions {
            world.act(&planned.action);
        }
        assert!(!waits(&world));
    }

    #[test]
    fn several_that_copy_at_once_take_several_donors() {
        let mut world = FakeCluster::new(resource(5, 1));
        world.settle();
        for name in ["ring-a-0", "ring-b-0", "ring-c-0"] {
            world.kill(name);
            world.slow.push(name.to_owned());
        }
        world.pass();
        let firsts =
            ["ring-a-0", "ring-b-0", "ring-c-0"].map(|name| donors_of(&world, name)[0].clone());
        assert_eq!(firsts, ["ring-d-0", "ring-e-0", "ring-d-0"]);
        // For a node that already has its data, the ranking ignores the donors' load. Otherwise the
        // configuration that the operator sends to the node would keep changing.
        assert_eq!(donors_of(&world, "ring-d-0")[0], "ring-e-0");
    }

    #[test]
    fn copies_are_limited_and_queued_nodes_are_reported() {
        let mut world = FakeCluster::new(resource(3, 4));
        world.resource.spec.warm_up.max_parallel = 2;
        world.settle();
        for ordinal in 0..4 {
            world.kill(&format!("ring-b-{ordinal}"));
        }
        let mut most = 0;
        let mut queued = false;
        for _ in 0..20 {
            world.pass();
            most = most.max(world.lives.values().filter(|life| life.warming).count());
            queued |= world.reasons().contains(&"WarmUpQueued");
        }
        assert_eq!((most, queued), (2, true));
        world.settle();
        let held = |life: &Life| {
            let desired = life.desired.as_ref();
            desired.is_some_and(|d| d.copy_not_before.is_some())
        };
        assert!(!world.lives.values().any(held));
    }

    #[test]
    fn a_turn_comes_without_the_operator() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.resource.spec.warm_up.max_parallel = 1;
        world.settle();
        for name in ["ring-b-0", "ring-b-1"] {
            world.kill(name);
        }
        world.pass();
        world.pass();
        let waits = &world.lives["ring-b-1"];
        let desired = waits.desired.as_ref().expect("it has one");
        let turn = desired.copy_not_before.expect("it waits");
        let ahead = turn.duration_since(world.now).as_secs();
        assert!(
            (QUEUE_WINDOW_SECONDS - 60..=2 * QUEUE_WINDOW_SECONDS).contains(&ahead),
            "{ahead}"
        );
        assert!(!desired.donors.is_empty());
        world.now = turn;
        world.tick();
        world.tick();
        assert!(world.lives["ring-b-1"].proof.is_some());
    }
}
