//! Tests which replicas count as behind in leaderless replication. Each coordinator (the node that
//! received a write from the client) numbers its writes, and the replicas report the numbers that
//! they have.

use dynomite_api::contract::{Received, Source};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use proptest::prelude::*;

use super::*;
use crate::fake_cluster::FakeCluster;
use crate::observed::Seen;
use crate::plan::Action;
use crate::ring::Ring;

const NODES: [&str; 3] = ["ring-a-0", "ring-b-0", "ring-c-0"];

/// A replica's record of one coordinator: it has the numbers up to `last` except `missing`, and the
/// connection closed `closed` seconds ago.
fn source(last: u64, missing: &[(u64, u64)], closed: Option<u64>) -> Source {
    Source {
        last,
        missing: missing.to_vec(),
        closed_seconds: closed,
    }
}

/// A fully reconciled ring of one token. `sources` says which writes of one coordinator each node
/// has. That coordinator runs on the node `of`, or has exited if `of` is `None`.
fn world(of: Option<&str>, sources: [Option<Source>; 3]) -> FakeCluster {
    let mut world = FakeCluster::settled(3, 1);
    let incarnation = of.map_or("gone".to_owned(), |node| {
        format!("{}-engine", world.pod_uid(node))
    });
    for (node, source) in NODES.iter().zip(sources) {
        let list = source.map(|source| (incarnation.clone(), source));
        let life = world.lives.get_mut(*node).expect("it lives");
        life.received = Some(list.into_iter().collect());
    }
    world.tick();
    world
}

fn sync(world: &FakeCluster) -> SyncState {
    let cluster = world.cluster();
    Ring::new(&cluster, &world.observed).sync
}

fn behind(world: &FakeCluster) -> Vec<(String, String)> {
    let sync = sync(world);
    let all = sync.all_behind();
    all.map(|(node, behind)| (node.clone(), behind.reference.clone()))
        .collect()
}

#[test]
fn received_writes_decide_which_replica_is_behind() {
    let whole = || Some(source(9, &[], None));
    let shut = |last, seconds| Some(source(last, &[], Some(seconds)));
    let (a, b) = ("ring-a-0", "ring-b-0");
    let nobody: &[&str] = &[];
    for (what, of, sources, expected) in [
        ("level", Some(a), [whole(), whole(), whole()], nobody),
        (
            "a gap of one that lives",
            Some(a),
            [whole(), Some(source(9, &[(4, 5)], None)), whole()],
            &[b],
        ),
        (
            "a gap that all have separates nobody",
            Some(a),
            [(); 3].map(|()| Some(source(9, &[(4, 5)], None))),
            nobody,
        ),
        (
            "what is on its way",
            Some(a),
            [whole(), Some(source(7, &[], None)), whole()],
            nobody,
        ),
        (
            "the rest of one that is gone",
            None,
            [shut(9, 8), shut(7, 8), shut(9, 8)],
            &[b],
        ),
        (
            "the rest of one that has just gone",
            None,
            [shut(9, 4), shut(7, 4), shut(9, 4)],
            nobody,
        ),
        (
            "the rest of one that another still hears",
            None,
            [whole(), shut(7, 8), shut(9, 8)],
            &[b],
        ),
        (
            "the rest of one that lives and is not heard",
            Some(a),
            [whole(), shut(7, 8), whole()],
            nobody,
        ),
        (
            "one that is gone and that the node never heard",
            None,
            [shut(9, 8), None, shut(9, 8)],
            &[b],
        ),
        (
            "one that the node has forgotten by now",
            None,
            [shut(9, 100_000), None, shut(9, 100_000)],
            nobody,
        ),
    ] {
        let found = behind(&world(of, sources));
        let names: Vec<&str> = found.iter().map(|(node, _)| node.as_str()).collect();
        assert_eq!(names, expected, "{what}");
    }
}

#[test]
fn copied_write_numbers_do_not_make_another_node_behind() {
    let shut = || Some(source(9, &[], Some(3598)));
    // The second node reports none of these writes, but must not count as behind. It got its proof
    // 3600 s ago. The sender may have stopped before that, so the node may have copied the writes
    // from its donor.
    let copied = world(None, [shut(), None, shut()]);
    assert!(behind(&copied).is_empty());
}

#[test]
fn a_coordinator_that_may_live_is_not_gone() {
    let shut = |last| Some(source(last, &[], Some(30)));
    let mut world = world(None, [shut(9), shut(7), shut(9)]);
    assert_eq!(behind(&world).len(), 1);
    let seen = Seen::Unknown("it does not answer".to_owned());
    world.observed.reports.insert(NODES[2].to_owned(), seen);
    assert!(behind(&world).is_empty());
}

#[test]
fn a_pod_that_hangs_after_its_rack_was_removed_keeps_nobody_from_being_judged() {
    let shut = |last| Some(source(last, &[], Some(30)));
    let mut world = world(None, [shut(9), shut(7), shut(9)]);
    world.edit(|spec| {
        spec.racks.pop();
        spec.consistency = crate::fake_cluster::at_one();
    });
    world.observed.stateful_sets.remove("ring-c");
    let unknown = Seen::Unknown("it does not answer".to_owned());
    world.observed.reports.insert(NODES[2].to_owned(), unknown);
    let now = Some(Time(world.now));
    let pod = world.observed.pods.get_mut(NODES[2]).expect("it is there");
    pod.metadata.deletion_timestamp = now;
    let expected = [("ring-b-0".to_owned(), "ring-a-0".to_owned())];
    assert_eq!(behind(&world), expected);
}

#[test]
fn a_node_that_does_not_hear_a_coordinator_is_told_of() {
    let whole = || Some(source(9, &[], None));
    let world = world(
        Some("ring-a-0"),
        [whole(), Some(source(7, &[], Some(8))), whole()],
    );
    assert_eq!(sync(&world).cut_off_from("ring-b-0"), Some("ring-a-0"));
    assert_eq!(world.reasons(), ["NodeCutOff"]);
    // The status reports the partition, but the operator takes nothing down. It only sends the
    // nodes a new ranking of donors.
    let mut actions = world.plan().actions.into_iter();
    assert!(actions.all(|planned| matches!(planned.action, Action::Assign { .. })));
}

#[test]
fn without_a_complete_replica_the_largest_equal_group_is_the_reference() {
    let gap = |at| Some(source(9, &[(at, at)], None));
    let a = Some("ring-a-0");
    for (sources, expected) in [
        // b and c are equal, a differs.
        ([gap(1), gap(5), gap(5)], vec![("ring-a-0", "ring-b-0")]),
        // All replicas differ, and c misses the fewest writes.
        (
            [
                Some(source(9, &[(1, 3)], None)),
                Some(source(9, &[(5, 6)], None)),
                gap(8),
            ],
            vec![("ring-a-0", "ring-c-0"), ("ring-b-0", "ring-c-0")],
        ),
        // All replicas miss equally many writes, so the others copy the first replica.
        (
            [gap(1), gap(2), gap(3)],
            vec![("ring-b-0", "ring-a-0"), ("ring-c-0", "ring-a-0")],
        ),
    ] {
        let found = behind(&world(a, sources));
        let found: Vec<(&str, &str)> = found
            .iter()
            .map(|(x, y)| (x.as_str(), y.as_str()))
            .collect();
        assert_eq!(found, expected);
    }
}

#[test]
fn writes_are_scattered_when_no_copy_would_bring_what_half_of_the_replicas_have() {
    let gap = |at| Some(source(9, &[(at, at)], None));
    let whole = || Some(source(9, &[], None));
    for (sources, expected) in [
        ([gap(1), gap(2), gap(3)], true),
        // The others would copy the first replica. Only one other replica has the write that the
        // first replica misses, so no quorum has acknowledged that write.
        ([gap(5), gap(5), gap(1)], false),
        ([gap(1), gap(2), whole()], false),
        ([gap(1), gap(1), gap(1)], false),
    ] {
        let world = world(Some("ring-a-0"), sources);
        let sync = sync(&world);
        let found = sync.holdings.values().any(Holdings::is_scattered);
        assert_eq!(found, expected);
    }
}

#[test]
fn writes_of_a_majority_count_more_than_the_number_of_missed_writes() {
    let mut world = FakeCluster::settled(3, 1);
    let of = |gaps: &[(&str, (u64, u64))]| {
        let sources = ["side-c", "side-ab"].map(|incarnation| {
            let found = gaps.iter().filter(|(of, _)| *of == incarnation);
            let missing: Vec<(u64, u64)> = found.map(|(_, gap)| *gap).collect();
            (incarnation.to_owned(), source(2000, &missing, None))
        });
        Some(sources.into_iter().collect::<Received>())
    };
    // During a partition, c accepted twice as many writes as a and b together. Also, a and b have
    // each missed different writes from their own side of the partition.
    let received = [
        of(&[("side-c", (1, 2000)), ("side-ab", (5, 5))]),
        of(&[("side-c", (1, 2000)), ("side-ab", (7, 8))]),
        of(&[("side-ab", (1, 1000))]),
    ];
    for (node, received) in NODES.iter().zip(received) {
        world.lives.get_mut(*node).expect("it lives").received = received;
    }
    world.tick();
    let found = behind(&world);
    let names: Vec<(&str, &str)> = found
        .iter()
        .map(|(x, y)| (x.as_str(), y.as_str()))
        .collect();
    assert_eq!(names, [("ring-b-0", "ring-a-0"), ("ring-c-0", "ring-a-0")]);
}

#[test]
fn an_engine_that_does_not_number_is_not_judged() {
    let mut world = world(
        Some("ring-a-0"),
        [
            Some(source(9, &[], None)),
            Some(source(9, &[(1, 9)], None)),
            None,
        ],
    );
    world.lives.get_mut("ring-a-0").expect("it lives").received = None;
    world.tick();
    assert!(behind(&world).is_empty());
    assert_eq!(sync(&world).unnumbered(), Some("ring-a-0"));
}

fn sources() -> impl Strategy<Value = [Source; 3]> {
    let one = (
        1_u64..12,
        prop::collection::btree_set(1_u64..12, 0..5),
        prop::option::of(0_u64..20),
    );
    let one = one.prop_map(|(last, missing, closed)| {
        let gaps: Vec<(u64, u64)> = missing
            .into_iter()
            .filter(|at| *at <= last)
            .map(|at| (at, at))
            .collect();
        source(last, &gaps, closed)
    });
    [one.clone(), one.clone(), one]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn somebody_is_never_behind_and_renewal_makes_all_in_sync(sources in sources(), lives in any::<bool>()) {
        let mut world = world(lives.then_some("ring-a-0"), sources.map(Some));
        for _ in 0..8 {
            let found = behind(&world);
            prop_assert!(found.len() < 3, "{found:?}");
            let Some((node, reference)) = found.first() else { break };
            prop_assert!(found.iter().all(|(node, _)| node != reference));
            let whole = world.lives[reference].received.clone();
            world.lives.get_mut(node).expect("it lives").received = whole;
            world.tick();
        }
        prop_assert!(behind(&world).is_empty(), "{:?}", behind(&world));
    }
}
