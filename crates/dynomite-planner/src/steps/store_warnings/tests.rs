//! Tests the warnings about stores, both as Events and in the status.

use dynomite_api::contract::StoreMake;
use dynomite_protocol::order::Rejections;

use crate::fake_cluster::{self, FakeCluster};
use crate::observed::Seen;
use crate::plan::{Action, Plan};
use crate::reason::{EFFECT_REJECTED, NODE_BEHIND, NODE_RENEWED, STORE_UNTESTED};

const NODE: &str = "ring-b-0";

fn warns(plan: &Plan, reason: &'static str, message: &str) -> bool {
    let event = Action::warning(reason, message.to_owned());
    plan.actions.iter().any(|it| it.action == event)
}

fn rejecting(mut world: FakeCluster, rejections: &Rejections) -> FakeCluster {
    "9.0.3".clone_into(&mut world.stores.version);
    world.tick();
    let Some(Seen::Known(report)) = world.observed.reports.get_mut(NODE) else {
        panic!("it was heard");
    };
    let facts = report.engine.as_mut().unwrap().order.as_mut().unwrap();
    facts.needs_copy = rejections.awaits_copy;
    facts.rejections = Some(Box::new(Rejections {
        commands: ["set", "hsetex", "SET secret"].map(str::to_owned).into(),
        ..*rejections
    }));
    *world.order_of(NODE) = facts.clone();
    world
}

fn repaired() -> FakeCluster {
    let rejections = Rejections {
        repaired: 1,
        ..Rejections::default()
    };
    rejecting(FakeCluster::in_one_order(3, 1), &rejections)
}

#[test]
fn an_untested_release_gets_one_event_and_a_lasting_notice() {
    let mut world = FakeCluster::settled(3, 1);
    world.stores.make = Some(StoreMake::Redis);
    "8.10.0".clone_into(&mut world.stores.version);
    world.tick();
    let said = world.says(STORE_UNTESTED);
    assert!(said.starts_with("Redis 8.10.0 is not tested") && said.contains("backups fail"));
    assert!(warns(&world.pass(), STORE_UNTESTED, &said));
    assert!(world.pass().actions.is_empty());
    assert_eq!(world.says(STORE_UNTESTED), said);
    let release = world.resource.status.unwrap().store_release;
    assert_eq!(release.as_deref(), Some("Redis 8.10.0"));
}

#[test]
fn a_repaired_rejection_names_release_and_commands_once_and_costs_no_copy() {
    let mut world = repaired();
    let said = world.says(EFFECT_REJECTED);
    assert!(said.starts_with("the store of node ring-b-0 (Valkey 9.0.3) has rejected a write of its leader, caused by one of HSETEX, SET. Only the keys"), "{said}");
    assert!(warns(&world.pass(), EFFECT_REJECTED, &said));
    world.order_of(NODE).rejections.as_mut().unwrap().repaired += 1;
    world.tick();
    assert!(world.pass().actions.is_empty());
    let status = world.resource.status.unwrap();
    assert_eq!(status.racks[1].nodes[0].findings[0].message, said);
}

#[test]
fn a_newer_leader_is_named_and_the_remedy_is_an_upgrade() {
    let mut world = repaired();
    if let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") {
        "9.1.0".clone_into(&mut report.store.as_mut().unwrap().version);
    }
    let said = world.says(EFFECT_REJECTED);
    assert!(said.contains("its leader (Valkey 9.1.0)") && said.contains("Upgrade this store"));
}

#[test]
fn a_copy_after_a_rejection_blames_the_rejection() {
    let mut follower = FakeCluster::new(fake_cluster::resource(3, 1));
    follower.follow_far();
    follower.settle();
    for world in [
        Box::new(FakeCluster::in_one_order(3, 1)),
        Box::new(follower),
    ] {
        let rejections = Rejections {
            copied: 1,
            awaits_copy: true,
            ..Rejections::default()
        };
        let mut world = rejecting(*world, &rejections);
        let cause = "the store of node ring-b-0 (Valkey 9.0.3) has rejected a write of its leader, caused by one of HSETEX, SET, so the node needs a copy";
        assert!(world.says(NODE_BEHIND).starts_with(cause));
        let plan = world.plan();
        assert!(warns(&plan, NODE_RENEWED, cause));
        let order = plan.actions.iter().find_map(|it| match &it.action {
            Action::Assign { desired, .. } => desired.distrust.clone(),
            _ => None,
        });
        world.misses_writes(NODE);
        if let Some(Seen::Known(report)) = world.observed.reports.get_mut(NODE) {
            report.findings[0].message = order.expect("it is told to copy").why;
        }
        world.publish(&plan);
        let status = world.resource.status.unwrap();
        let shown = format!("{:?}", (status.racks, status.conditions, status.plan));
        assert!(!shown.to_lowercase().contains("missed"), "{shown}");
    }
}
