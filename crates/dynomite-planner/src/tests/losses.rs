//! Tests that the operator waits before it discards unreplicated `DC_ONE` writes, and that the
//! status records lost writes. Also tests the warning about replicas that share a machine or zone.

use dynomite_api::contract::OrderFacts;
use dynomite_api::crd::LossReason::{WritesConflicted, WritesDropped};
use dynomite_api::crd::{Afterwards, RackStatus, SharedPlace};
use dynomite_protocol::order::{LoneWrites, Loss, LossCause};

use crate::fake_cluster::FakeCluster;
use crate::ring::Ring;
use crate::safety;
use crate::wait::LeaveRefusal;

fn change(world: &mut FakeCluster, node: &str, edit: impl Fn(&mut OrderFacts)) {
    edit(&mut world.lives.get_mut(node).expect("a node").order);
    world.tick();
}

fn with_lone_writes(unheard_seconds: u64) -> FakeCluster {
    let mut world = FakeCluster::settled(3, 1);
    world.edit(|spec| spec.consistency = crate::fake_cluster::at_one());
    world.settle();
    change(&mut world, "ring-c-0", |it| {
        it.unheard_seconds = Some(unheard_seconds);
        it.lone_writes = Some(LoneWrites {
            count: 18,
            has_taker: true,
            hears_taker: false,
        });
    });
    world
}

#[test]
fn no_replica_leaves_or_hibernates_beside_lone_writes() {
    let mut world = with_lone_writes(5);
    let cluster = world.cluster();
    let ring = Ring::new(&cluster, &world.observed);
    for node in &ring.nodes {
        let holder = "ring-c-0".to_owned();
        let verdict = safety::may_leave(&cluster, &ring, node, world.now);
        assert_eq!(verdict, Err(LeaveRefusal::WritesUnmerged { holder }));
    }
    world.edit(|spec| spec.hibernated = true);
    assert_eq!(world.reasons(), ["HibernationWaits"]);
}

#[test]
fn a_rack_with_lone_writes_is_removed_after_the_wait_with_a_record() {
    for (seconds, racks, losses) in [(299, 3, vec![]), (300, 2, vec![(WritesDropped, 18)])] {
        let mut world = with_lone_writes(seconds);
        world.edit(|spec| drop(spec.racks.pop()));
        (0..12).for_each(|_| drop(world.pass()));
        assert_eq!(world.observed.stateful_sets.len(), racks);
        assert_eq!(world.losses(), losses);
    }
}

#[test]
fn a_ring_that_asks_waits_for_lone_writes_without_a_limit() {
    let mut world = with_lone_writes(100_000);
    world.edit(|spec| spec.recovery.afterwards = Some(Afterwards::Ask));
    world.edit(|spec| drop(spec.racks.pop()));
    (0..12).for_each(|_| drop(world.pass()));
    assert_eq!(world.observed.stateful_sets.len(), 3);
    assert_eq!(world.losses(), []);
}

#[test]
fn a_loss_counts_once_and_outlasts_the_engines_that_report_it() {
    let mut world = FakeCluster::settled(3, 1);
    let loss = |id, writes| Loss {
        id,
        cause: LossCause::Conflict,
        rack: "a".to_owned(),
        writes,
        at: 1_800_000_000_500 + id * 1000,
    };
    let mut report = |losses: Vec<Loss>| {
        for node in ["ring-a-0", "ring-b-0"] {
            change(&mut world, node, |it| it.losses = Some(losses.clone()));
        }
        (0..2).for_each(|_| drop(world.pass()));
        let status = world.resource.status.as_ref().expect("a status");
        (
            status.lost_writes.as_ref().map(|it| it.writes),
            world.losses(),
        )
    };
    assert_eq!(report(vec![]), (None, vec![]));
    assert_eq!(report(vec![loss(0, 300)]).0, Some(300));
    assert_eq!(report(vec![loss(0, 310)]).0, Some(310));
    assert_eq!(report(vec![]), (Some(310), vec![(WritesConflicted, 310)]));
    let (sum, last) = report((1..=40).map(|id| loss(id, 1)).collect());
    assert_eq!((sum, last.len()), (Some(350), 32));
}

#[test]
fn racks_on_one_machine_get_a_notice_and_stay_ready() {
    let mut world = FakeCluster::settled(3, 1);
    let racks = |world: &FakeCluster| -> Vec<RackStatus> {
        world.resource.status.clone().expect("a status").racks
    };
    assert_eq!(SharedPlace::find(&racks(&world)), None);
    for node in ["ring-a-0", "ring-c-0"] {
        let pod = world.observed.pods.get_mut(node).expect("a pod");
        pod.spec.get_or_insert_default().node_name = Some("one".to_owned());
    }
    world.publish(&world.plan());
    let status = world.resource.status.as_ref().expect("a status");
    let notice = status.plan.iter().find(|it| it.reason == "RacksTogether");
    let said = &notice.expect("a notice").message;
    assert!(
        said.starts_with("racks a, c") && said.contains("Kubernetes node one"),
        "{said}"
    );
    assert_eq!(status.phase, Some(dynomite_api::crd::ClusterPhase::Ready));
}
