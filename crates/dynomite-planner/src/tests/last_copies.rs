//! Tests that the operator does not destroy the last copy of a write by a full resync, a rolling
//! restart or the removal of a rack. The tests run complete reconciles.

use dynomite_api::annotations::ANNOTATION_REPLACE;
use dynomite_api::contract::{
    CompareReport, CompareTally, ConsistencyLevel, NodeReport, OrderFacts, OrderPosition,
    OrderRole, Persistence, Source,
};
use dynomite_api::crd::Afterwards;
use dynomite_api::crd::LossReason::{WritesDropped, WritesPossiblyLost};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::fake_cluster::FakeCluster;
use crate::observed::Seen;
use crate::plan::Action;

const A: &str = "ring-a-0";
const B: &str = "ring-b-0";
const C: &str = "ring-c-0";
const RECOVERY_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

fn source(last: u64, missing: &[(u64, u64)], closed_seconds: Option<u64>) -> Source {
    Source {
        last,
        missing: missing.to_vec(),
        closed_seconds,
    }
}

fn receives(world: &mut FakeCluster, node: &str, coordinator: &str, source: Source) {
    let life = world.lives.get_mut(node).expect("a node");
    *life
        .received
        .get_or_insert_default()
        .source_mut(coordinator) = source;
}

/// A leaderless ring at quorum consistency, with one rack for each entry of `gaps`. Each node has
/// received 20 writes, except for the range of sequence numbers in its gap.
fn with_gaps(gaps: &[(u64, u64)]) -> FakeCluster {
    let mut world = FakeCluster::settled(gaps.len(), 1);
    for (node, gap) in world.lives.clone().keys().zip(gaps) {
        receives(&mut world, node, "client", source(20, &[*gap], None));
    }
    world.tick();
    world
}

fn comparing(mut world: FakeCluster) -> FakeCluster {
    for life in world.lives.values_mut() {
        life.compare = Some(CompareReport::default());
    }
    world.tick();
    world
}

fn scattered() -> FakeCluster {
    comparing(with_gaps(&[(1, 1), (2, 2), (3, 3)]))
}

fn gaps(world: &FakeCluster, node: &str) -> Vec<(u64, u64)> {
    let received = world.lives[node].received.as_ref().expect("numbers");
    received.sources()["client"].missing.clone()
}

/// The nodes that are currently told to compare their keys with each other.
fn compared(world: &FakeCluster) -> Vec<&str> {
    let lives = world.lives.values();
    let mut orders = lives.filter_map(|it| it.desired.as_ref()?.compare.as_ref());
    let replicas = orders.next().into_iter().flat_map(|it| &it.replicas);
    replicas.map(|it| it.name.as_str()).collect()
}

fn report<'w>(world: &'w mut FakeCluster, node: &str) -> &'w mut NodeReport {
    match world.observed.reports.get_mut(node) {
        Some(Seen::Known(report)) => report,
        _ => panic!("{node} is not heard"),
    }
}

/// Whether the operator takes any node down within a few reconciles. `each` edits the observed
/// state before every reconcile.
fn disrupts(world: &mut FakeCluster, each: impl Fn(&mut FakeCluster)) -> bool {
    (0..8).any(|_| {
        each(world);
        world.pass().actions.iter().any(|it| it.action.disrupts())
    })
}

fn keep_only_a(world: &mut FakeCluster) {
    world.edit(|spec| {
        spec.racks.truncate(1);
        spec.consistency = crate::fake_cluster::at_one();
    });
}

fn outdate_pods(world: &mut FakeCluster) {
    let setting = ("max_msgs".to_owned(), "300000".to_owned());
    world.edit(|spec| spec.dynomite.settings.extend([setting]));
}

/// Removes the list of quorum racks from the reports, as if a node ran Netflix's engine, which has
/// no such list.
fn forget_lists(world: &mut FakeCluster) {
    for seen in world.observed.reports.values_mut() {
        if let Seen::Known(report) = seen {
            report.engine.as_mut().expect("an engine").quorum_racks = None;
        }
    }
}

fn count_only_three(world: &mut FakeCluster) {
    for life in world.lives.values_mut() {
        let desired = life.desired.as_mut().expect("a document");
        desired.quorum_racks.truncate(3);
    }
    world.tick();
}

/// Rack b was partitioned. It has reconnected to the other racks, but they have not yet reconnected
/// to it, so b does not know which writes it missed. Tests that the other racks do not copy b's
/// data.
#[test]
fn the_majority_does_not_copy_a_rack_that_has_yet_to_learn_what_it_missed() {
    let mut world = FakeCluster::settled(3, 1);
    let [of_a, of_b] = [A, B].map(|it| format!("{}-engine", world.pod_uid(it)));
    for node in [A, C] {
        receives(&mut world, node, &of_a, source(47, &[], None));
        receives(&mut world, node, &of_b, source(49, &[(40, 49)], None));
    }
    receives(&mut world, B, &of_a, source(28, &[], Some(0)));
    receives(&mut world, B, &of_b, source(49, &[], None));
    world.tick();
    let before = world.lives[A].received.clone();
    (0..12).for_each(|_| drop(world.pass()));
    for node in [A, B, C] {
        assert_eq!(world.lives[node].received, before, "{node}");
    }
}

#[test]
fn a_renewal_names_only_donors_like_the_reference_and_the_writes_that_it_drops() {
    let mut world = with_gaps(&[(4, 7), (9, 9), (4, 7)]);
    for (node, last) in [(A, 9), (B, 9), (C, 7)] {
        receives(&mut world, node, "ended", source(last, &[], Some(1)));
    }
    world.tick();
    let assigned = world
        .plan()
        .actions
        .into_iter()
        .find_map(|it| match it.action {
            Action::Assign { node, desired, .. } if node == B => Some(desired),
            _ => None,
        });
    let desired = assigned.expect("a document");
    let donors: Vec<_> = desired.donors.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(donors, [A]);
    assert_eq!(desired.distrust.as_ref().and_then(|it| it.drops), Some(4));
}

#[test]
fn a_node_does_not_roll_while_a_donor_may_lack_its_writes() {
    let mut world = FakeCluster::settled(3, 1);
    for (node, last) in [(A, 9), (B, 7), (C, 9)] {
        receives(&mut world, node, "ended", source(last, &[], Some(1)));
    }
    world.tick();
    outdate_pods(&mut world);
    assert!(!disrupts(&mut world, |_| ()));
    assert!(world.reasons().contains(&"OtherNodeCutOff"));
    receives(&mut world, B, "ended", source(9, &[], Some(1)));
    assert!(disrupts(&mut world, |_| ()));
}

/// A ring of two racks. Rack b leads without a majority, and the operator cannot reach it. The pod
/// of rack a has just been replaced.
fn beside_a_silent_leader(edit: impl Fn(&mut OrderFacts)) -> FakeCluster {
    let mut world = FakeCluster::settled(2, 1);
    let facts = &mut world.lives.get_mut(A).expect("a node").order;
    facts.role = OrderRole::Waiting;
    facts.position = Some(OrderPosition {
        in_sync: true,
        ..OrderPosition::default()
    });
    edit(facts);
    world.mute.push(B.to_owned());
    world.tick();
    outdate_pods(&mut world);
    world
}

#[test]
fn a_silent_node_rolls_at_dc_one_only_while_a_replica_is_in_step_with_it() {
    let mut world = beside_a_silent_leader(|_| ());
    assert!(!disrupts(&mut world, |_| ()));
    assert!(world.reasons().contains(&"OtherNodeUnknown"));
    let mut world =
        beside_a_silent_leader(|it| (it.role, it.majority) = (OrderRole::Follower, true));
    assert!(disrupts(&mut world, |_| ()));
    assert_eq!(world.losses(), []);
}

#[test]
fn the_wait_for_a_silent_node_ends_with_a_record_unless_a_person_decides() {
    for (afterwards, losses) in [
        (Afterwards::Serve, vec![(WritesPossiblyLost, 0)]),
        (Afterwards::Ask, vec![]),
    ] {
        let mut world = beside_a_silent_leader(|it| it.unheard_seconds = Some(300));
        world.edit(|spec| spec.recovery.afterwards = Some(afterwards));
        assert_eq!(disrupts(&mut world, |_| ()), !losses.is_empty());
        assert_eq!(world.losses(), losses);
    }
}

#[test]
fn a_person_replaces_a_silent_node_at_once_and_with_a_record() {
    let mut world = beside_a_silent_leader(|_| ());
    let name = world.mute[0].clone();
    let pod = world.observed.pods.get_mut(&name).expect("a pod");
    let uid = pod.metadata.uid.clone().unwrap_or_default();
    let annotations = pod.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_REPLACE.to_owned(), uid);
    assert!(disrupts(&mut world, |_| ()));
    assert_eq!(world.losses(), [(WritesPossiblyLost, 0)]);
}

#[test]
fn a_leaving_node_that_is_away_for_a_moment_does_not_skip_the_comparison() {
    let troubles: [fn(&mut FakeCluster); 2] = [
        |world| report(world, B).ready = false,
        |world| {
            world.observed.pods.remove(B);
        },
    ];
    for trouble in troubles {
        let mut world = scattered();
        keep_only_a(&mut world);
        assert!(!disrupts(&mut world, |_| ()));
        assert!(!disrupts(&mut world, trouble));
        assert!(!disrupts(&mut world, |_| ()));
        assert_eq!(compared(&world), [A, B, C]);
    }
}

#[test]
fn the_others_are_compared_without_a_leaving_node_that_stays_away() {
    for (afterwards, expected) in [(Afterwards::Serve, &[A, C][..]), (Afterwards::Ask, &[])] {
        let mut world = scattered();
        world.slow.push(B.to_owned());
        world.kill(B);
        world.tick();
        world.edit(|spec| spec.recovery.afterwards = Some(afterwards));
        keep_only_a(&mut world);
        assert!(!disrupts(&mut world, |_| ()));
        assert_eq!(compared(&world), [""; 0]);
        world.now += RECOVERY_TIMEOUT;
        assert!(!disrupts(&mut world, |_| ()));
        assert_eq!(compared(&world), expected);
    }
}

#[test]
fn racks_that_do_not_count_do_not_make_a_majority() {
    let (majority, minority) = ((4, 7), (9, 9));
    let mut world = with_gaps(&[majority, majority, minority, minority, minority]);
    count_only_three(&mut world);
    world.settle();
    for node in world.lives.keys() {
        assert_eq!(gaps(&world, node), [majority], "{node}");
    }
}

#[test]
fn racks_that_do_not_count_outvote_no_key_and_copy_the_repaired_keys() {
    let mut world = comparing(with_gaps(&[(1, 1), (2, 2), (3, 3), (1, 1), (1, 1)]));
    world.has_running_clocks = true;
    count_only_three(&mut world);
    assert!(!disrupts(&mut world, |_| ()));
    assert_eq!(compared(&world), [A, B, C]);
    world.lives.get_mut(A).expect("a node").data = "repaired".to_owned();
    world.ends_comparison(A, CompareTally::default(), None);
    (0..40).for_each(|_| drop(world.pass()));
    assert!(world.lives.values().all(|it| it.data == "repaired"));
    assert_eq!(world.losses(), []);
}

#[test]
fn the_minority_does_not_win_while_racks_go_one_by_one() {
    let (majority, minority) = ((4, 7), (9, 9));
    let with_lists: fn(&mut FakeCluster) = |_| ();
    for each in [with_lists, forget_lists] {
        for before in [
            &[majority, majority, minority][..],
            &[majority, majority, majority, minority, minority],
        ] {
            let mut world = with_gaps(before);
            keep_only_a(&mut world);
            for _ in 0..40 {
                each(&mut world);
                world.pass();
            }
            assert_eq!(world.uids().len(), 1);
            assert_eq!(gaps(&world, A), [majority], "{before:?}");
        }
    }
}

#[test]
fn a_replica_without_numbers_may_complete_a_quorum() {
    let mut world = comparing(with_gaps(&[(1, 1), (2, 2), (3, 3)]));
    world.lives.get_mut(C).expect("a node").received = None;
    world.tick();
    assert!(!disrupts(&mut world, |_| ()));
    assert_eq!(compared(&world), [A, B, C]);
}

/// Tests the repair of nodes that have crashed and serve from their own files. The sequence numbers
/// of such nodes are approximate: they may not match the writes in the files.
#[test]
fn nodes_with_approximate_numbers_copy_a_replica_and_are_compared_if_they_may_hold_a_quorums_write()
{
    for (gaps, crashed, is_compared) in [
        ([(1, 1); 3], &[A][..], false),
        ([(1, 1); 3], &[A, B], true),
        ([(1, 1); 3], &[A, B, C], true),
        ([(1, 1), (1, 1), (2, 2)], &[A], true),
    ] {
        let mut world = comparing(with_gaps(&gaps));
        for node in crashed {
            world.lives.get_mut(*node).expect("a node").is_approximate = true;
        }
        world.tick();
        assert_eq!(disrupts(&mut world, |_| ()), !is_compared, "{crashed:?}");
        for _ in 0..30 {
            if compared(&world).len() == 3 && world.lives.values().any(|it| it.is_approximate) {
                world.ends_comparison(A, CompareTally::default(), None);
            }
            world.pass();
        }
        assert!(world.lives.values().all(|it| !it.is_approximate));
    }
}

/// Tests that a node with only part of its data is never chosen as the replica that others copy,
/// even if the other nodes have crashed. Comparing and repairing keys does not add the missing keys
/// to such a node.
#[test]
fn a_partial_copy_is_compared_with_a_record_and_then_renewed() {
    for have_others_crashed in [false, true] {
        let mut world = comparing(with_gaps(&[(1, 1), (1, 1), (2, 2)]));
        for (name, life) in &mut world.lives {
            life.is_partial = name == A;
            life.is_approximate = !life.is_partial && have_others_crashed;
        }
        world.tick();
        assert!(!disrupts(&mut world, |_| ()));
        assert_eq!(compared(&world), [A, B, C]);
        assert_eq!(world.losses(), [(WritesPossiblyLost, 0)]);
        world.ends_comparison(A, CompareTally::default(), None);
        assert!(disrupts(&mut world, |_| ()));
        let order = world.lives[A].desired.as_ref().expect("a document");
        assert!(order.distrust.is_some());
    }
}

#[test]
fn a_ring_that_asks_gives_up_no_write_of_a_majority() {
    let mut world = scattered();
    world.edit(|spec| spec.recovery.afterwards = Some(Afterwards::Ask));
    for _ in 0..10 {
        assert!(!disrupts(&mut world, |_| ()));
        world.ends_comparison(A, CompareTally::default(), Some("ReplicaAway"));
        world.now += RECOVERY_TIMEOUT;
    }
    world.edit(|spec| spec.compare.repair = false);
    assert!(!disrupts(&mut world, |_| ()));
    world.edit(|spec| spec.recovery.afterwards = Some(Afterwards::Serve));
    assert!(disrupts(&mut world, |_| ()));
    assert_eq!(world.losses(), [(WritesDropped, 1)]);
}

#[test]
fn a_comparison_that_outvotes_writes_at_dc_one_leaves_a_record() {
    for (level, losses) in [
        (ConsistencyLevel::DcOne, vec![(WritesDropped, 5)]),
        (ConsistencyLevel::DcQuorum, vec![]),
    ] {
        let mut world = scattered();
        world.edit(|spec| spec.consistency.write = Some(level));
        for (node, missing) in [(A, &[(1, 5)][..]), (B, &[(1, 5)]), (C, &[])] {
            receives(&mut world, node, "alone", source(5, missing, None));
        }
        world.tick();
        assert!(!disrupts(&mut world, |_| ()));
        world.ends_comparison(A, CompareTally::default(), None);
        (0..20).for_each(|_| drop(world.pass()));
        assert_eq!(gaps(&world, A), gaps(&world, B));
        assert_eq!(gaps(&world, A), gaps(&world, C));
        assert_eq!(world.losses(), losses);
    }
}

#[test]
fn a_pod_without_files_that_a_person_deletes_leaves_a_record_of_the_writes_that_only_it_has() {
    for (persistence, own_gap, losses) in [
        (Persistence::None, (9, 9), vec![(WritesPossiblyLost, 4)]),
        (Persistence::None, (4, 7), vec![]),
        (Persistence::Aof, (9, 9), vec![]),
    ] {
        let mut world = with_gaps(&[own_gap, (4, 7)]);
        world.edit(|spec| spec.store.persistence = Some(persistence));
        let pod = world.observed.pods.get_mut(A).expect("a pod");
        pod.metadata.deletion_timestamp = Some(Time(world.now));
        world.publish(&world.plan());
        assert_eq!(world.losses(), losses);
    }
}

#[test]
fn the_renewal_of_a_node_that_is_not_ready_yet_leaves_a_record_too() {
    let mut world = with_gaps(&[(9, 9), (4, 7), (4, 7)]);
    assert!(disrupts(&mut world, |it| report(it, A).ready = false));
    assert_eq!(world.losses(), [(WritesDropped, 4)]);
}

#[test]
fn a_roll_of_a_node_that_is_behind_records_the_writes_that_only_it_has() {
    let mut world = with_gaps(&[(9, 9), (4, 7), (4, 7)]);
    world.full.push(A.to_owned());
    world.tick();
    outdate_pods(&mut world);
    let evicts = |action: &Action| matches!(action, Action::Evict { name, .. } if name == A);
    assert!((0..4).any(|_| world.pass().actions.iter().any(|it| evicts(&it.action))));
    assert_eq!(world.losses(), [(WritesDropped, 4)]);
}
