//! Tests linked datacenters whose stores have different versions.

use dynomite_api::annotations::ANNOTATION_SKIP_CHECKS;
use dynomite_protocol::store::Release;
use kube::ResourceExt;

use super::*;
use crate::objects;
use crate::reason::{AWAITING_HOME, STORES_DIFFER};
use crate::spec::ObjectKind;

fn with_valkeys(mut world: FakeCluster, own: &str, far: &str) -> FakeCluster {
    own.clone_into(&mut world.stores.version);
    world.far().store = Some(Release::new(None, far));
    world.tick();
    world.pass();
    world
}

/// Changes the store's image, and makes the pod that test-runs the new image report this version.
fn change_store(world: &mut FakeCluster, version: &str) {
    world.edit(|spec| spec.store.image = format!("store:{version}"));
    let mut pod = objects::image_check(&world.cluster(), &[]);
    let end = json!({"message": format!("1:C * Valkey version={version}, bits=64")});
    let status = json!({"containerStatuses": [{"name": "store", "state": {"terminated": end}}]});
    pod.status = serde_json::from_value(status).expect("a status");
    world.observed.image_checks = Some([(pod.name_any(), pod)].into());
}

fn rolls(mut world: FakeCluster) -> bool {
    world.tick();
    let mut actions = world.plan().actions.into_iter();
    actions.any(|it| matches!(it.action, Action::Apply(it) if it.kind() == ObjectKind::StatefulSet))
}

#[test]
fn a_newer_follower_names_the_risk_before_and_during_its_promotion() {
    for is_forced in [false, true] {
        let mut world = with_valkeys(follower(3, 1), "9.1.0", "8.1.1");
        let risk = status(&world).promotion_risk.expect("a risk");
        assert!(risk.starts_with(HomeStatus::STORE_RISK));
        assert!(risk.contains("Valkey 9.1.0, datacenter far on Valkey 8.1.1 may stop serving"));
        assert_eq!(world.says(STORES_DIFFER), "");
        world.name_home("dc1", 2, is_forced);
        assert_eq!(world.says(STORES_DIFFER), risk);
        let is_told = |it: &NodeDesired| it.log.home.is_some_and(|it| it.name() == "dc1");
        assert!(run(&mut world).iter().any(is_told));
        assert_eq!(world.says(STORES_DIFFER), risk);
        assert_eq!(
            with_valkeys(world, "9.1.0", "9.1.0").says(STORES_DIFFER),
            ""
        );
    }
}

#[test]
fn a_newer_patch_or_an_older_store_is_no_risk_for_a_promotion() {
    for far in ["8.1.1", "9.1.0"] {
        let world = with_valkeys(follower(3, 1), "8.1.4", far);
        assert_eq!(status(&world).promotion_risk, None);
    }
}

#[test]
fn the_homes_store_waits_for_its_followers_or_for_a_person() {
    let mut world = with_valkeys(home(3, 1), "8.1.1", "8.1.1");
    change_store(&mut world, "8.1.4");
    assert!(rolls(world.clone()));
    change_store(&mut world, "9.1.0");
    assert!(!rolls(world.clone()));
    assert!(
        world
            .says(STORES_DIFFER)
            .contains("Give far the same release")
    );

    let mut upgraded = world.clone();
    upgraded.far().store = Release::parse("Valkey 9.1.0");
    assert!(rolls(upgraded));

    let generation = world.cluster().generation.to_string();
    let annotations = world.resource.annotations_mut();
    annotations.insert(ANNOTATION_SKIP_CHECKS.to_owned(), generation);
    assert!(rolls(world));
}

#[test]
fn a_followers_store_may_go_up_but_not_down_below_the_homes() {
    for (own, far, next, goes) in [
        ("8.1.1", "8.1.1", "9.1.0", true),
        ("8.1.1", "9.1.0", "9.0.3", true),
        ("9.1.0", "9.1.0", "9.0.3", false),
    ] {
        let mut world = with_valkeys(follower(3, 1), own, far);
        change_store(&mut world, next);
        assert_eq!(rolls(world), goes, "{own} to {next}");
    }
}

#[test]
fn a_ring_that_joins_with_an_older_store_says_why_it_cannot_copy() {
    let mut world = FakeCluster::new(resource(3, 1));
    world.follow_far();
    "8.1.1".clone_into(&mut world.stores.version);
    world.far().store = Release::parse("Valkey 9.1.0");
    let why = "cannot copy the home's data. Give dc1 the same release";
    assert!((0..20).any(|_| {
        world.pass();
        world.says(AWAITING_HOME).contains(why) && world.says(STORES_DIFFER).contains(why)
    }));
}
