//! Tests that a restore runs once for each name and spec, although Argo CD deletes its object
//! and applies it again.

use dynomite_api::annotations::{ANNOTATION_PROVENANCE, ANNOTATION_RESTORE};
use dynomite_api::contract::CallRequest;
use dynomite_api::crd::StorageMedium;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::*;
use crate::ring::provenance::PROVENANCE_KEY;

const ID: &str = "20260101T000500Z-00000000000000aa-monday";

/// A ring whose restore names the backup by its directory, which outlives the ring.
fn ring(medium: StorageMedium) -> FakeCluster {
    let mut resource = resource(3, 1);
    resource.spec.storage.medium = medium;
    let mut world = asked_of(resource);
    ask(&mut world, &json!({"id": ID}));
    world
}

fn restored(medium: StorageMedium) -> FakeCluster {
    let mut world = ring(medium);
    until(&mut world, RestorePhase::Completed);
    world.settle();
    write(&mut world);
    world
}

fn write(world: &mut FakeCluster) {
    for life in world.lives.values_mut() {
        life.data = "newer".to_owned();
    }
}

/// Deletes all restores, and applies the manifest under this name. Returns the reason and the
/// message with which that restore ends.
fn apply(world: &mut FakeCluster, name: &str, from: &serde_json::Value) -> String {
    ask(world, from);
    let mut restore = world.observed.restores[NAME].clone();
    restore.metadata.name = Some(name.to_owned());
    restore.metadata.uid = Some(format!("uid-{}", world.now));
    world.observed.restores = [(name.to_owned(), restore)].into();
    for _ in 0..120 {
        world.pass();
        let restore = &world.observed.restores[name];
        if restores::phase(restore).is_final() && restore.finalizers().is_empty() {
            let status = restore.status.as_ref().expect("it has ended");
            return format!("{}: {}", status.reason, status.message);
        }
    }
    panic!("{name} does not end");
}

fn apply_again(world: &mut FakeCluster) -> String {
    apply(world, NAME, &json!({"id": ID}))
}

fn assert_refused(world: &mut FakeCluster, what: &str) {
    let said = apply_again(world);
    assert!(said.starts_with("DoneBefore"), "{what}: {said}");
    assert!(said.contains("with a new name"), "{what}: {said}");
    assert_eq!(data(world), only("newer"), "{what}");
}

fn recreate(world: &FakeCluster, keeps_volumes: bool) -> FakeCluster {
    let mut next = lost::again(world, keeps_volumes);
    next.resource.spec.bootstrap = None;
    next
}

#[test]
fn the_same_name_and_spec_runs_once() {
    for medium in [StorageMedium::Volume, StorageMedium::None] {
        let mut world = restored(medium);
        assert_refused(&mut world, "applied again");
        assert_refused(&mut world, "applied a third time");
    }
}

#[test]
fn a_new_name_or_another_spec_runs_and_the_first_stays_done() {
    for (name, from) in [
        ("again", json!({"id": ID})),
        (NAME, json!({"latest": true})),
    ] {
        let mut world = restored(StorageMedium::Volume);
        apply(&mut world, name, &from);
        assert_eq!(data(&world), only("new"), "{name}");
        write(&mut world);
        assert_refused(&mut world, name);
    }
}

#[test]
fn it_stays_done_in_a_ring_that_is_created_again_over_its_volumes() {
    for lost in ["nothing", "the token record", "the copies"] {
        let mut world = recreate(&restored(StorageMedium::Volume), true);
        if lost == "the token record" {
            world.observed.config_maps.clear();
        } else if lost == "the copies" {
            for claim in world.observed.claims.values_mut() {
                claim.annotations_mut().remove(ANNOTATION_PROVENANCE);
            }
        }
        assert_refused(&mut world, lost);
        assert_refused(&mut world, lost);
    }
}

#[test]
fn it_runs_in_a_ring_that_is_created_again_without_its_data() {
    for medium in [StorageMedium::Volume, StorageMedium::None] {
        let before = restored(medium);
        let mut world = recreate(&before, false);
        // The finished object has no owner, and outlives its ring.
        world.observed.restores = before.observed.restores;
        for _ in 0..10 {
            world.pass();
        }
        let said = apply_again(&mut world);
        assert_eq!(data(&world), only("new"), "{medium:?}: {said}");
    }
}

#[test]
fn a_restore_that_changed_nothing_runs_again() {
    for (at, end) in [
        (RestorePhase::Pending, RestorePhase::Failed),
        (RestorePhase::Holding, RestorePhase::Aborted),
        (RestorePhase::Loading, RestorePhase::RolledBack),
    ] {
        let mut world = ring(StorageMedium::Volume);
        until(&mut world, at);
        let objects = world.storage.objects.clone();
        if end == RestorePhase::Failed {
            world.storage.objects.clear();
        } else {
            let restore = world.observed.restores.get_mut(NAME).expect("it is there");
            restore.spec.abort = true;
        }
        until(&mut world, end);
        world.settle();
        world.storage.objects = objects;
        let said = apply_again(&mut world);
        assert_eq!(data(&world), only("new"), "{end:?}: {said}");
    }
}

/// The object is deleted after its commit. The operator dies after each action, and no write of the
/// token record succeeds for a long time.
#[test]
fn the_object_stays_until_the_restore_is_recorded() {
    let mut world = ring(StorageMedium::Volume);
    for _ in 0..200 {
        let plan = world.plan();
        let mut actions = plan.actions.iter().map(|it| &it.action);
        if let Some(action) = actions.find(|it| !matches!(it, Action::Apply(_))) {
            world.act(action);
        }
        world.tick();
        let now = world.now;
        let restore = world.observed.restores.get_mut(NAME).expect("it stays");
        if restores::phase(restore) == RestorePhase::Leveling {
            restore.metadata.deletion_timestamp = Some(Time(now));
        }
    }
    assert_eq!(phase(&world), RestorePhase::Completed);
    world.settle();
    assert!(world.observed.restores.is_empty());
    write(&mut world);
    assert_refused(&mut world, "after the crashes");
}

#[test]
fn a_restore_counts_if_its_finalizer_is_removed_by_force() {
    let mut world = ring(StorageMedium::Volume);
    until(&mut world, RestorePhase::Leveling);
    let said = apply_again(&mut world);
    assert!(said.starts_with("DoneBefore"), "{said}");
}

#[test]
fn a_restore_that_finished_under_an_earlier_operator_counts() {
    for is_recreated in [false, true] {
        let mut world = restored(StorageMedium::Volume);
        for record in world.observed.config_maps.values_mut() {
            record.data.get_or_insert_default().remove(PROVENANCE_KEY);
        }
        if is_recreated {
            let restores = world.observed.restores.clone();
            world = recreate(&world, true);
            world.observed.restores = restores;
        }
        world.pass();
        assert_refused(&mut world, "after the upgrade");
    }
}

/// Sets the annotation again and again, and returns the last refusal.
fn keep_annotated(world: &mut FakeCluster) -> Option<String> {
    let mut refusal = None;
    for pass in 0..40 {
        if pass % 4 == 0 {
            let annotations = world.resource.annotations_mut();
            annotations.insert(ANNOTATION_RESTORE.to_owned(), ID.to_owned());
        }
        for planned in world.pass().actions {
            if let Action::Event {
                reason: "RestoreRefused",
                message,
                ..
            } = planned.action
            {
                refusal = Some(message);
            }
        }
    }
    refusal
}

#[test]
fn an_annotation_that_is_set_again_restores_once() {
    let mut world = ring(StorageMedium::Volume);
    world.observed.restores.clear();
    keep_annotated(&mut world);
    assert_eq!(data(&world), only("new"));
    assert_eq!(world.observed.restores.len(), 1);
    write(&mut world);
    world.observed.restores.clear();
    for world in [&mut recreate(&world, true), &mut world] {
        let said = keep_annotated(world).expect("it is refused");
        assert!(said.contains("with a new name"), "{said}");
        assert!(world.observed.restores.is_empty());
        assert_eq!(data(world), only("newer"));
    }
}

#[test]
fn each_rest_call_runs_and_takes_no_room_in_the_record() {
    let mut world = ring(StorageMedium::Volume);
    for _ in 0..2 {
        world.observed.restores.clear();
        write(&mut world);
        let from = ID.to_owned();
        world.call("ring-a-0", CallRequest::Restore { from });
        assert!(world.answers()[0].is_ok());
        world.settle();
        assert_eq!(data(&world), only("new"));
    }
    assert_eq!(world.in_pass(|it| it.ring.tokens.provenance.clone()), None);
}
