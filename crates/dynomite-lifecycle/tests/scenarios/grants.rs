//! Tests that a node serves without a donor only if the operator has given its pod a permission (a
//! *grant*).

use dynomite_api::contract::{Awaiting, NodePhase, Permission, ProofKind};
use dynomite_lifecycle::{Beginning, Lifecycle, ProcessName, Record, reason};

use crate::kind;
use crate::world::{World, accept_local, bootstrap, desired, one_rack};

#[test]
fn a_node_without_a_document_says_in_plain_words_what_it_waits_for() {
    let life = Lifecycle::new(Beginning {
        pod_uid: "pod-1".to_owned(),
        desired: None,
        record: Record::default(),
        exposed: false,
    });
    let outline = life.outline(jiff::Timestamp::UNIX_EPOCH);
    assert_eq!(outline.reason, reason::AWAITING_DESIRED);
    assert_eq!(
        outline.message,
        "it waits for its configuration from the operator"
    );
}

#[test]
fn a_new_ring_begins_with_a_grant_and_waits_for_the_order_to_serve() {
    let mut world = World::unborn({
        let mut desired = desired();
        desired.grant = Some(bootstrap());
        desired.serve = false;
        desired
    });
    world.until("held", |world| world.phase() == NodePhase::Held);
    assert_eq!(world.outline().awaiting, Some(Awaiting::Serve));
    assert_eq!(kind(&world), ProofKind::Bootstrap);
    assert!(!world.life.is_ready());
    assert!(world.exposed);
    world.desire(|desired| desired.serve = true);
    assert!(!world.life.is_ready(), "the disk must know first");
    world.until_ready();
    assert_eq!(world.record.used, [bootstrap()]);
}

#[test]
fn without_a_grant_and_without_donors_it_waits_and_says_what_helps() {
    let mut world = World::unborn({
        let mut desired = desired();
        desired.donors.clear();
        desired
    });
    world.steps(100);
    let outline = world.outline();
    assert_eq!(outline.phase, NodePhase::Starting);
    assert_eq!(outline.awaiting, Some(Awaiting::DonorOrGrant));
    assert_eq!(outline.reason, reason::AWAITING_DONOR);
    assert!(outline.message.ends_with("bring one back"), "{outline:?}");
    assert!(!world.exposed);
}

#[test]
fn a_grant_for_another_pod_opens_nothing() {
    let mut world = World::unborn({
        let mut desired = desired();
        desired.donors.clear();
        desired.grant = Some(dynomite_api::contract::Grant::Bootstrap {
            pod_uid: "pod-0".to_owned(),
        });
        desired
    });
    world.steps(100);
    assert_eq!(kind(&world), ProofKind::Unproven);
}

#[test]
fn a_bootstrap_is_refused_where_there_is_data() {
    let mut world = World::unborn({
        let mut desired = desired();
        desired.donors.clear();
        desired.grant = Some(bootstrap());
        desired
    });
    if let Some(store) = &mut world.store {
        store.has.insert(0);
    }
    world.steps(40);
    let outline = world.outline();
    assert_eq!(outline.reason, reason::BOOTSTRAP_NOT_EMPTY);
    assert_eq!(outline.awaiting, Some(Awaiting::DonorOrGrant));
    assert_eq!(outline.phase, NodePhase::Failed);
    world.desire(|desired| desired.grant = Some(accept_local()));
    world.steps(40);
    assert_eq!(kind(&world), ProofKind::AcceptedLocal);
}

#[test]
fn a_grant_that_comes_during_a_failing_warm_up_does_not_wait_for_its_pause() {
    let mut one_donor = desired();
    one_donor.donors.truncate(1);
    let mut world = World::unborn(one_donor);
    world.ring.reachable = false;
    // Let the backoff between warm-up attempts grow to its limit.
    world.steps(1200);
    world.until("a pause", |it| it.phase() == NodePhase::Failed);
    world.until("an attempt", |it| it.phase() == NodePhase::WarmingUp);
    world.desire(|desired| desired.grant = Some(accept_local()));
    world.steps(40);
    assert_eq!(kind(&world), ProofKind::AcceptedLocal);
}

#[test]
fn a_bootstrapped_store_that_is_killed_never_begins_empty_again() {
    let mut world = World::unborn({
        let mut desired = desired();
        desired.grant = Some(bootstrap());
        desired
    });
    world.until_ready();
    world.steps(10);
    world.kill(ProcessName::Store);
    world.steps(3);
    assert_ne!(kind(&world), ProofKind::Bootstrap);
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::WarmUp, "the grant is used up");
}

#[test]
fn a_permission_to_begin_empty_that_comes_back_opens_nothing() {
    let mut world = World::unborn({
        let mut desired = desired();
        desired.grant = Some(bootstrap());
        desired.serve = false;
        desired
    });
    world.until("held", |world| world.phase() == NodePhase::Held);
    world.desire(|desired| desired.grant = None);
    world.desire(|desired| desired.serve = true);
    world.until_ready();
    // An operator with a stale view withdraws `serve`.
    world.desire(|desired| {
        desired.grant = Some(bootstrap());
        desired.serve = false;
    });
    world.kill(ProcessName::Store);
    world.until("whole", |world| kind(world) != ProofKind::Unproven);
    assert_eq!(kind(&world), ProofKind::WarmUp);
}

#[test]
fn before_the_ring_serves_a_bootstrap_can_be_used_again() {
    let mut world = World::unborn({
        let mut desired = desired();
        desired.grant = Some(bootstrap());
        desired.serve = false;
        desired.donors.clear();
        desired
    });
    world.until("held", |world| world.phase() == NodePhase::Held);
    world.kill(ProcessName::Store);
    world.until("held again", |world| world.phase() == NodePhase::Held);
    world.kill(ProcessName::Engine);
    world.until("held once more", |world| world.phase() == NodePhase::Held);
    assert_eq!(kind(&world), ProofKind::Bootstrap);
}

#[test]
fn in_one_rack_a_store_with_files_comes_back_by_a_standing_grant() {
    let mut world = World::unborn({
        let mut desired = one_rack();
        desired.grant = Some(accept_local());
        desired
    });
    world.files = Some([].into());
    world.until_ready();
    world.ring.writes = false;
    world.kill(ProcessName::Store);
    assert!(!world.life.is_ready());
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::AcceptedLocal);
}

#[test]
fn with_replicas_a_grant_to_accept_local_data_counts_once() {
    let mut world = World::new({
        let mut desired = desired();
        desired.grant = Some(accept_local());
        desired
    });
    // An administrator has accepted that the writes so far are lost.
    world.ring.writes = false;
    world.files = Some([0].into());
    world.ring = {
        let mut other = World::unborn(desired());
        std::mem::replace(&mut other.ring, World::unborn(desired()).ring)
    };
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::AcceptedLocal);
    world.kill(ProcessName::Store);
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::WarmUp);
    world.desire(|desired| desired.grant = None);
    assert_eq!(world.record.used, [bootstrap()], "it can be given again");
}

#[test]
fn a_grant_to_accept_local_data_stays_open_until_its_proof_is_on_disk() {
    let mut desired = desired();
    desired.grant = Some(accept_local());
    desired.donors.clear();
    let mut world = World::unborn(desired);
    world.disk_full = true;
    for _ in 0..60 {
        world.steps(1);
        let unproven = world.outline().unproven.expect("it has no proof");
        assert_eq!(unproven.permission, Some(Permission::Open));
    }
    world.disk_full = false;
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::AcceptedLocal);
    assert_eq!(world.record.used, [accept_local(), bootstrap()]);
}
