//! Tests of rings with each kind of store: how they start, and which changes they refuse.

use dynomite_api::contract::StoreKind::{Kvrocks, Memcached, Redis};
use dynomite_api::contract::{DesiredWriteOrder, NodeDesired, Persistence, StoreMake};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::*;
use crate::fake_cluster::{FakeCluster, summary, targets};
use crate::objects;
use crate::observed::Seen;
use crate::plan::{Action, StepName};
use crate::spec::ObjectKind;

const NODE: &str = "ring-a-0";

fn settled(kind: StoreKind, racks: usize) -> FakeCluster {
    let mut world = FakeCluster::of_kind(kind, racks);
    world.settle();
    world
}

fn set(world: &mut FakeCluster, path: &str, value: Value) {
    world.edit(|spec| {
        let mut fields = json!(spec);
        *path.split('.').fold(&mut fields, |it, key| &mut it[key]) = value;
        *spec = serde_json::from_value(fields).unwrap();
    });
}

fn document(world: &FakeCluster) -> &NodeDesired {
    world.lives[NODE].desired.as_ref().unwrap()
}

#[track_caller]
fn assert_says(world: &FakeCluster, words: &str) {
    let said = summary(&world.plan());
    assert!(said.concat().contains(words), "{words}: {said:?}");
}

/// Asserts that the operator refuses a change with a message that contains `words`, and replaces no
/// pod.
#[track_caller]
fn assert_refuses(world: &mut FakeCluster, words: &str) {
    let pods = world.uids();
    for _ in 0..4 {
        world.pass();
    }
    assert_says(world, words);
    assert_eq!(world.uids(), pods);
}

#[test]
fn a_spec_with_only_the_kind_gets_the_defaults_of_that_kind() {
    for (kind, image, command, persistence) in [
        (
            Kvrocks,
            "apache/kvrocks",
            "-- kvrocks -c /run",
            Persistence::Aof,
        ),
        (
            Memcached,
            "library/memcached",
            "-- memcached @/run",
            Persistence::None,
        ),
    ] {
        for racks in [1, 3] {
            let world = settled(kind, racks);
            assert_eq!(summary(&world.plan()), [""; 0]);
            let store = &world.observed.pods[NODE].spec.as_ref().unwrap().containers[0];
            assert!(store.image.as_ref().unwrap().contains(image));
            assert!(store.command.as_ref().unwrap().join(" ").contains(command));
            assert_eq!(document(&world).store.persistence, persistence);
            let is_cache = kind == Memcached;
            assert_eq!(
                document(&world).order == DesiredWriteOrder::Classical,
                is_cache
            );
            assert_eq!(world.observed.claims.is_empty(), is_cache);
            assert_eq!(
                world.cluster().spec.compare.enabled,
                kind.has(Ability::Comparison)
            );
        }
    }
}

#[test]
fn a_field_that_needs_a_missing_ability_makes_the_spec_invalid() {
    for (kind, field, value, ability) in [
        (
            Kvrocks,
            "storage.medium",
            json!("None"),
            Ability::MemoryOnly,
        ),
        (
            Memcached,
            "consistency.order",
            json!("One"),
            Ability::OneOrder,
        ),
        (Memcached, "access", json!({}), Ability::Passwords),
    ] {
        let mut world = FakeCluster::of_kind(kind, 3);
        set(&mut world, field, value);
        let said = Cluster::new(&world.resource, &world.defaults)
            .unwrap_err()
            .to_string();
        assert!(
            said.contains(field) && said.contains(ability.name()),
            "{said}"
        );
    }
}

#[test]
fn a_change_of_size_is_refused_and_the_ring_still_heals() {
    for kind in [Kvrocks, Memcached] {
        let mut world = settled(kind, 3);
        set(&mut world, "nodesPerRack", json!(2));
        world.kill(NODE);
        world.pass();
        assert_refuses(&mut world, Ability::Resharding.name());
        assert!(world.lives[NODE].proof.is_some());
        assert_eq!(world.uids().len(), 3);
    }
}

#[test]
fn an_annotation_that_needs_a_missing_ability_starts_nothing() {
    let mut world = settled(Memcached, 3);
    for key in [ANNOTATION_BACKUP, ANNOTATION_RESTORE, ANNOTATION_CATALOG] {
        *world.resource.annotations_mut() = [(key.to_owned(), "latest".to_owned())].into();
        assert_says(&world, "lacks the ability \"backups\"");
        assert!(world.plan().actions.is_empty());
    }
}

#[test]
fn a_foreign_owned_or_invalid_setting_reaches_no_node() {
    for (kind, settings, words) in [
        (
            Kvrocks,
            json!({"maxmemory-policy": "allkeys-lru"}),
            "of kind redis",
        ),
        (Memcached, json!({"max-io-mb": 5}), "of kind kvrocks"),
        (Redis, json!({"threads": 2}), "of kind memcached"),
        (
            Kvrocks,
            json!({"rocksdb.disable_auto_compactions": "no"}),
            "belongs to the operator",
        ),
        (Kvrocks, json!({"max-io-mb": "1\nport 1"}), "a whole number"),
        (
            Memcached,
            json!({"max-item-size": "2Mi"}),
            "whole mebibytes",
        ),
        (Memcached, json!({"max-item-size": "84m"}), "needs 168 MiB"),
        (Memcached, json!({"slab-growth-factor": 1.01}), "from 1.15"),
    ] {
        let mut world = FakeCluster::of_kind(kind, 3);
        set(&mut world, "store.resources.limits.memory", json!("256Mi"));
        world.settle();
        set(&mut world, "store.settings", settings);
        assert_refuses(&mut world, words);
        assert!(document(&world).store.settings.is_empty());
    }
}

#[test]
fn settings_and_less_memory_roll_the_pods_however_much_data_they_have() {
    for (kind, settings) in [
        (Kvrocks, json!({"rocksdb.compression": "zstd"})),
        (Memcached, json!({"threads": "2"})),
    ] {
        let mut world = FakeCluster::of_kind(kind, 3);
        set(&mut world, "store.resources.limits.memory", json!("1000Mi"));
        world.stores.used_memory_bytes = 600 << 20;
        world.settle();
        for (field, value) in [
            ("store.settings", settings.clone()),
            ("store.resources.limits.memory", json!("200Mi")),
        ] {
            let pods = world.uids();
            set(&mut world, field, value);
            world.settle();
            assert!(
                world.uids().iter().all(|uid| !pods.contains(uid)),
                "{field}"
            );
        }
        assert_eq!(document(&world).store.max_memory_bytes, 130 << 20);
        assert_eq!(json!(document(&world).store.settings), settings);
    }
}

#[test]
fn volumes_grow_without_a_restart() {
    let mut world = settled(Kvrocks, 3);
    let pods = world.uids();
    set(&mut world, "storage.size", json!("2Ti"));
    world.settle();
    for claim in world.observed.claims.values() {
        assert_eq!(json!(claim.spec)["resources"]["requests"]["storage"], "2Ti");
    }
    assert_eq!(world.uids(), pods);
}

#[test]
fn another_kind_changes_nothing_while_any_trace_of_the_data_is_left() {
    let stages: [fn(&mut FakeCluster); 3] = [
        |_| {},
        |world| {
            world.observed.pods.clear();
            world.observed.config_maps.clear();
        },
        |world| {
            world.observed.pods.clear();
            world.resource.metadata.creation_timestamp = Some(Time(world.now));
            for claim in world.observed.claims.values_mut() {
                claim.annotations_mut().clear();
            }
        },
    ];
    for (old, new, stages) in [
        (Redis, Kvrocks, &stages[..]),
        (Kvrocks, Redis, &stages),
        (Kvrocks, Memcached, &stages),
        (Memcached, Redis, &stages[..1]),
    ] {
        for lose in stages {
            let mut world = settled(old, 3);
            lose(&mut world);
            assert!(!world.reasons().contains(&reason::STORE_KIND_MISMATCH));
            set(&mut world, "store.kind", json!(new));
            assert_says(&world, &format!("has data of kind {old}"));
            assert!(world.plan().actions.is_empty());
        }
    }
}

#[test]
fn an_old_sidecar_gets_no_document() {
    let mut world = settled(Kvrocks, 3);
    set(&mut world, "consistency.read", json!("DC_ONE"));
    if let Some(Seen::Known(report)) = world.observed.reports.get_mut(NODE) {
        report.features.retain(|it| it != "kvrocks");
    }
    assert_says(&world, "ring-a-0 is too old for a store of kind kvrocks");
    assert_eq!(targets(&world.plan(), StepName::Configure).len(), 2);
}

/// Whether the `StatefulSet`s get new images after the pod that test-runs those images has
/// finished. `store` and `engine_code` say how the pod's two containers exited.
fn accepts_images(world: &mut FakeCluster, store: &Value, engine_code: i32) -> bool {
    set(world, "store.image", json!("store:2"));
    set(world, "dynomite.image", json!("engine:2"));
    let mut pod = objects::image_check(&world.cluster(), &[]);
    pod.status = serde_json::from_value(json!({"containerStatuses": [
        {"name": "store", "state": {"terminated": store}},
        {"name": "dynomite", "state": {"terminated": {"exitCode": engine_code}}},
    ]}))
    .unwrap();
    world.observed.image_checks = Some([(pod.name_any(), pod)].into());
    let mut actions = world.plan().actions.into_iter();
    actions.any(
        |it| matches!(it.action, Action::Apply(object) if object.kind() == ObjectKind::StatefulSet),
    )
}

fn logged(version: &str) -> Value {
    json!({"exitCode": 1, "message": format!("[I] kvrocks version {version} (commit 1)")})
}

#[test]
fn wrong_images_reach_neither_a_new_nor_a_running_ring() {
    let mut running = settled(Kvrocks, 3);
    (running.stores.make, running.stores.version) = (Some(StoreMake::Kvrocks), "2.15.0".to_owned());
    running.tick();
    assert!(!accepts_images(&mut running, &logged("2.14.0"), 0));
    assert_says(&running, "use Kvrocks 2.15.0 or later");
    for world in [&mut FakeCluster::of_kind(Kvrocks, 3), &mut running] {
        for (store, engine_code, words) in [
            (
                json!({"reason": "StartError"}),
                0,
                "correct spec.store.image",
            ),
            (logged("2.10.1"), 0, "use Kvrocks 2.14 or later"),
            (
                logged("2.15.0"),
                2,
                "does not support a store of kind kvrocks",
            ),
        ] {
            assert!(!accepts_images(world, &store, engine_code), "{words}");
            assert_says(world, words);
        }
        assert!(accepts_images(world, &logged("2.16.0"), 0));
    }
    assert!(accepts_images(
        &mut settled(Memcached, 1),
        &json!({"exitCode": 0}),
        0
    ));
}

#[test]
fn a_cache_that_has_lost_every_proof_starts_again_by_itself() {
    let mut world = settled(Memcached, 3);
    for life in world.lives.values_mut() {
        (life.proof, life.keys) = (None, 7);
    }
    world.tick();
    assert!(format!("{:?}", world.plan().actions).contains(reason::BEGAN_EMPTY));
    world.settle();
}
