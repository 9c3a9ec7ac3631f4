//! Tests linked rings that are deleted and created again from a manifest without `spec.home`.

use dynomite_api::annotations::{ANNOTATION_APPLIED_HASH, ANNOTATION_PROVENANCE};
use dynomite_api::contract::{Account, Received};
use dynomite_api::crd::StorageMedium;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::*;
use crate::observed::Observed;
use crate::ring::provenance::PROVENANCE_KEY;
use crate::spec::SourceName;

/// Deletes the cluster, and creates it again without a home. The volumes and the token record stay.
fn recreate(world: &mut FakeCluster) {
    for node in NODES {
        if let Some(life) = world.lives.get_mut(node) {
            (life.served_until, life.desired) = (Some(world.now), None);
        }
        world.kill(node);
    }
    world.observed = Observed {
        claims: world.observed.claims.clone(),
        config_maps: world.observed.config_maps.clone(),
        ..Observed::default()
    };
    let meta = &mut world.resource.metadata;
    (meta.uid, meta.annotations) = (Some("cluster-uid-2".to_owned()), None);
    meta.creation_timestamp = Some(Time(world.now));
    world.resource.status = None;
    world.resource.spec.home = None;
    world.resource.spec.remote_datacenters.clear();
}

/// Leaves the objects as release 0.6 writes them.
fn forget_provenance(world: &mut FakeCluster) {
    for record in world.observed.config_maps.values_mut() {
        record.data.get_or_insert_default().remove(PROVENANCE_KEY);
        record.annotations_mut().remove(ANNOTATION_APPLIED_HASH);
    }
    for claim in world.observed.claims.values_mut() {
        claim.annotations_mut().remove(ANNOTATION_PROVENANCE);
    }
}

fn assert_held(world: &mut FakeCluster, what: &str) {
    assert_eq!(grants(world), [], "{what}");
    assert!(world.lives.values().all(|it| it.proof.is_none()), "{what}");
    assert_eq!(said(world, ConditionType::Stalled), "HomeMissing", "{what}");
    assert!(says(world, "kubectl dynomite join"), "{what}");
}

#[test]
fn a_follower_without_its_home_serves_nothing_until_the_spec_names_it() {
    for case in ["plain", "no record", "no volumes", "memory", "upgraded"] {
        let mut world = FakeCluster::new(resource(3, 1));
        if case == "memory" {
            world.edit(|spec| spec.storage.medium = StorageMedium::None);
        }
        world.follow_far();
        world.settle();
        let linked = world.resource.spec.clone();
        if case == "upgraded" {
            forget_provenance(&mut world);
            world.pass();
        }
        recreate(&mut world);
        match case {
            "no record" => world.observed.config_maps.clear(),
            "no volumes" => world.observed.claims.clear(),
            _ => {}
        }
        assert_held(&mut world, case);
        assert!(says(&world, "its home was far in epoch 1"), "{case}");
        assert!(world.observed.pods.is_empty(), "{case}");

        world.edit(|spec| *spec = linked);
        let documents = run(&mut world);
        let follows = |it: &NodeDesired| it.log.home.is_some() && it.grant.is_none();
        assert!(documents.iter().all(follows), "{case}");
        world.settle();
        assert_eq!(
            said(&world, ConditionType::Ready),
            "AllNodesReady",
            "{case}"
        );
        assert_eq!(status(&world).role, HomeRole::Following, "{case}");
    }
}

#[test]
fn the_logs_show_a_home_that_was_never_recorded() {
    let mut world = follower(3, 1);
    let linked = world.resource.spec.clone();
    for life in world.lives.values_mut() {
        let mut received = Received::default();
        received.position = life.order.position;
        let account = json!({"at": world.now, "complete": true, "received": received});
        life.account = Some(serde_json::from_value::<Account>(account).expect("an account"));
    }
    forget_provenance(&mut world);
    recreate(&mut world);
    assert_held(&mut world, "only the logs");
    world.edit(|spec| *spec = linked);
    assert_eq!(grants(&mut world), []);
    assert_eq!(status(&world).role, HomeRole::Following);
}

#[test]
fn pods_that_outlive_their_cluster_keep_their_home() {
    let mut world = follower(3, 1);
    let (observed, lives) = (world.observed.clone(), world.lives.clone());
    recreate(&mut world);
    (world.observed.pods, world.observed.reports) = (observed.pods, observed.reports);
    world.lives = lives;
    for pod in world.observed.pods.values_mut() {
        pod.metadata.owner_references = None;
    }
    assert_eq!(run(&mut world), []);
    assert_eq!(said(&world, ConditionType::Stalled), "HomeMissing");
}

#[test]
fn a_ring_that_lacks_its_home_publishes_the_link_secret_for_join() {
    let mut world = follower(3, 1);
    recreate(&mut world);
    let mut world = world.with_access();
    world.edit(|spec| spec.gateway = serde_json::from_value(json!({})).expect("a gateway"));
    assert_held(&mut world, "with a gateway");
    assert!(world.source(&SourceName::secret("ring-link")).is_some());
}

#[test]
fn a_follower_runs_alone_after_a_forced_promotion() {
    let mut world = follower(3, 1);
    world.far().is_away = true;
    recreate(&mut world);
    assert_held(&mut world, "before the promotion");
    world.name_home("dc1", 2, true);
    world.settle();
    assert_eq!(status(&world).role, HomeRole::Home);
    assert!(all_have(&world, "of far"));
}

/// Another datacenter may have been promoted while the home was deleted.
#[test]
fn a_home_waits_too_unless_it_was_alone() {
    for is_alone in [false, true] {
        let mut world = home(3, 1);
        world.lives.values_mut().for_each(|it| it.keys = 5);
        if is_alone {
            world.edit(|spec| spec.remote_datacenters.clear());
            run(&mut world);
        }
        recreate(&mut world);
        assert_eq!(grants(&mut world).is_empty(), !is_alone);
        assert_eq!(world.reasons().contains(&"HomeMissing"), !is_alone);
    }
}

#[test]
fn a_former_home_follows_although_its_manifest_names_itself() {
    let mut world = home(3, 1);
    let first = world.resource.spec.clone();
    world.far().epoch = epoch(2, "far");
    run(&mut world);
    recreate(&mut world);
    world.far().is_away = true;
    world.edit(|spec| *spec = first);
    assert_eq!(grants(&mut world), []);
    assert_eq!(status(&world).role, HomeRole::Following);
}
