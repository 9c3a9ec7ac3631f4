//! Tests that a node of linked datacenters copies the home, resumes from its files without the
//! home, and keeps its own unreplicated data.

use dynomite_api::Token;
use dynomite_api::contract::{
    DatacenterId, DesiredHome, DesiredWriteOrder, Donor, Epoch, Grant, HomeFacts, HomeRole,
    OrderFacts, OrderPosition, ProofKind,
};
use dynomite_lifecycle::CopyRefusal;
use dynomite_protocol::order::Resumption;

use crate::world::{World, bootstrap};
use crate::{copies, distrust, kind, numbered, ordered};

fn follow(world: &mut World) {
    let epoch = Epoch {
        number: 1,
        home: DatacenterId::of("far"),
    };
    let mut position = OrderPosition::default();
    position.elected.term = epoch.start();
    world.ring.position = Some(position);
    world.order_facts = Some(OrderFacts {
        majority: true,
        home: Some(HomeFacts {
            role: HomeRole::Following,
            epoch,
            ..HomeFacts::default()
        }),
        ..OrderFacts::default()
    });
    world.desire(|it| {
        it.order = DesiredWriteOrder::One { wait_seconds: None };
        it.log.home = DesiredHome::new("far", 1, false);
        it.donors = vec![Donor::in_datacenter("far", 0)];
    });
}

fn follower() -> World {
    let mut world = numbered();
    world.files.get_or_insert_default();
    follow(&mut world);
    world
}

fn facts(world: &mut World) -> &mut OrderFacts {
    world.order_facts.as_mut().expect("it has an order")
}

fn home(world: &mut World) -> &mut HomeFacts {
    facts(world).home.as_mut().expect("it has a home")
}

fn renew(world: &mut World) {
    world.until("saved data", |it| {
        it.record.before && it.record.account.is_some()
    });
    distrust(world);
    world.until("no proof", |it| kind(it) == ProofKind::Unproven);
    world.until_ready();
}

#[test]
fn a_follower_never_begins_empty() {
    let mut world = follower();
    let known = facts(&mut world).home.take();
    world.desire(|it| it.grant = Some(bootstrap()));
    world.steps(200);
    assert_eq!((kind(&world), copies(&world)), (ProofKind::Unproven, 0));
    facts(&mut world).home = known;
    world.until_ready();
    assert_eq!(world.outline().proof.exact, Some(true));
    assert!(world.is_whole());
}

#[test]
fn a_cut_outside_the_log_of_the_home_proves_nothing() {
    let mut world = follower();
    world.ring.position = None;
    world.until("a refusal", |it| {
        it.outline().message.contains("no position")
    });
    assert_eq!(kind(&world), ProofKind::Unproven);
}

/// A follower whose pod has just been replaced, and whose engine will report `resumption`.
fn restarted_follower(resumption: Resumption) -> World {
    let mut world = follower();
    facts(&mut world).resumable = true;
    world.until("a position in its files", |it| {
        it.record.resumable && it.record.before
    });
    (world.no_clients, world.ring.writes) = (true, false);
    world.steps(50);
    (world.is_fed, world.ring.reachable) = (true, false);
    facts(&mut world).position = world.ring.position;
    facts(&mut world).resumption = Some(resumption);
    world.desire(|it| it.donors.clear());
    world.leaves();
    world.pod_is_replaced();
    world
}

#[test]
fn a_follower_resumes_without_any_donor() {
    let mut world = restarted_follower(Resumption::CaughtUp { done: 0 });
    world.until_ready();
    assert_eq!(
        world.outline().last_warm_up.expect("it warmed up").reason,
        "Resumed"
    );
}

#[test]
fn a_grant_ends_a_resumption_that_waits_for_a_leader() {
    let mut world = restarted_follower(Resumption::Running { done: 0, left: 0 });
    world.until("a resumption", |it| ordered(it, "Resume") > 0);
    world.desire(|it| {
        it.log.home = DesiredHome::new(&it.node.datacenter, 2, true);
        let pod_uid = it.node.pod_uid.clone();
        it.grant = Some(Grant::AcceptLocal { pod_uid });
    });
    world.until("a proof", |it| kind(it) == ProofKind::AcceptedLocal);
}

#[test]
fn files_are_kept_only_with_data_that_the_home_may_lack() {
    for has_own_data in [false, true] {
        let mut world = follower();
        world.until_ready();
        home(&mut world).has_own_data = has_own_data;
        renew(&mut world);
        assert_eq!(ordered(&world, "KeepFiles"), usize::from(has_own_data));
    }
}

#[test]
fn data_from_before_the_home_is_kept_even_if_the_engine_has_forgotten_it() {
    let mut world = numbered();
    world.files.get_or_insert_default();
    world.until_ready();
    follow(&mut world);
    renew(&mut world);
    assert!(world.kept.is_some_and(|files| !files.is_empty()));
}

#[test]
fn a_donor_needs_no_copy_and_a_remote_donor_is_the_home() {
    use CopyRefusal::{BehindHome, NeedsCopy, NoMajority, NotHome};
    let mut world = follower();
    world.until_ready();
    for (role, majority, needs_copy, local, remote) in [
        (HomeRole::Following, true, false, Ok(()), Err(NotHome)),
        (
            HomeRole::Following,
            false,
            false,
            Err(BehindHome),
            Err(BehindHome),
        ),
        (
            HomeRole::Following,
            false,
            true,
            Err(NeedsCopy),
            Err(NeedsCopy),
        ),
        (HomeRole::Home, false, false, Ok(()), Err(NoMajority)),
        (HomeRole::Home, true, false, Ok(()), Ok(())),
    ] {
        home(&mut world).role = role;
        let facts = facts(&mut world);
        (facts.majority, facts.needs_copy) = (majority, needs_copy);
        world.steps(20);
        assert_eq!(
            world.life.may_be_copied(world.now(), "cluster-1", Token(7)),
            local
        );
        assert_eq!(
            world.life.may_be_copied_remotely(world.now(), Token(7)),
            remote
        );
    }
}

#[test]
fn keys_in_the_engines_databases_are_data_only_without_a_home() {
    let mut world = World::unborn(crate::world::desired());
    world.has_engine_keys = true;
    world.desire(|it| {
        it.donors.clear();
        it.grant = Some(bootstrap());
    });
    world.steps(40);
    assert_eq!(kind(&world), ProofKind::Unproven);
    follow(&mut world);
    home(&mut world).role = HomeRole::Home;
    world.desire(|it| it.donors.clear());
    world.until("a proof", |it| kind(it) != ProofKind::Unproven);
    assert_eq!(copies(&world), 0);
}
