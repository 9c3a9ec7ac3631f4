//! Tests that backups which already exist in a backup store can be imported as `DynomiteBackup`
//! objects.

use super::*;
use crate::spec;

/// A ring that has lost its `DynomiteBackup`s. Its backup store has two of its backups, and one
/// from an earlier ring of the same name.
fn lost() -> (FakeCluster, String) {
    let mut world = with_backups(3, 2);
    for name in ["monday", "tuesday"] {
        ask_for(&mut world, name);
        until_ended(&mut world, name);
    }
    // Give the earlier ring's backup another id suffix, because real suffixes are unique even
    // across rings.
    let id = said(&world, "monday").id;
    let suffix = id.split('-').nth(1).expect("it has one").to_owned();
    let text = |text: &str| {
        let text = text.replace("cluster-uid", "earlier-uid");
        text.replace(&suffix, "00000000000000aa")
    };
    let status = said(&world, "monday");
    let manifest = format!("{}manifest.json", status.directory);
    let content = text(&world.storage.objects[&manifest]);
    world.storage.objects.insert(text(&manifest), content);
    // Rewrite the backups to the oldest RDB format. The fake stores report no version, so the
    // planner assumes that they read only that format.
    for object in world.storage.objects.values_mut() {
        *object = object.replace("REDIS0010", "REDIS0009");
    }
    world.observed.backups.clear();
    world.settle();
    (world, text(&status.directory))
}

fn annotate(world: &mut FakeCluster, value: &str) {
    let annotation = dynomite_api::annotations::ANNOTATION_CATALOG.to_owned();
    let annotations = world.resource.metadata.annotations.get_or_insert_default();
    annotations.insert(annotation, value.to_owned());
}

/// Reconciles until the annotation is removed, and returns the Event that reports the result.
fn answered(world: &mut FakeCluster) -> (String, String) {
    for _ in 0..60 {
        let plan = world.pass();
        let event = plan
            .actions
            .iter()
            .find_map(|planned| match &planned.action {
                Action::Event {
                    reason, message, ..
                } if reason.starts_with("Catalog") => Some(((*reason).to_owned(), message.clone())),
                _ => None,
            });
        if let Some(event) = event {
            let annotations = world.resource.metadata.annotations.as_ref();
            assert!(
                annotations.is_none_or(std::collections::BTreeMap::is_empty),
                "it is off"
            );
            return event;
        }
    }
    panic!("nobody answers");
}

#[test]
fn objects_are_made_for_what_lies_in_the_store_and_take_nothing() {
    let (mut world, earlier) = lost();
    let before = world.storage.objects.clone();
    annotate(&mut world, "rebuild");
    let (reason, message) = answered(&mut world);
    assert_eq!(reason, "CatalogRebuilt");
    assert!(message.starts_with("3 backups"), "{message}");
    world.settle();
    assert_eq!(world.observed.backups.len(), 3);
    for (name, backup) in &world.observed.backups {
        let status = status_of(backup);
        assert_eq!(
            status.phase,
            Some(BackupPhase::Completed),
            "{name}: {}",
            status.message
        );
        assert_eq!((status.keys, status.progress.as_str()), (Some(18), "2/2"));
        let labels = backup.metadata.labels.as_ref().expect("some");
        assert_eq!(labels["dynomite.io/found"], "true");
        assert!(
            name.ends_with("day") && *name == name.to_lowercase(),
            "{name}"
        );
    }
    let of_earlier = world.observed.backups.values().filter(|backup| {
        let status = status_of(backup);
        status.directory == earlier && status.cluster_uid == "earlier-uid"
    });
    assert_eq!(of_earlier.count(), 1);
    // A repeated request creates nothing, even for a backup that has an object under another name.
    annotate(&mut world, "rebuild");
    assert_eq!(answered(&mut world).0, "CatalogRebuilt");
    assert_eq!(world.observed.backups.len(), 3);
    // Deleting the imported `DynomiteBackup`s changes nothing in the backup store.
    let names: Vec<String> = world.observed.backups.keys().cloned().collect();
    for name in names {
        set_policy(&mut world, &name, "Delete");
        world.settle();
        delete(&mut world, &name);
    }
    world.settle();
    assert!(world.observed.backups.is_empty());
    assert_eq!(world.storage.objects, before);
}

#[test]
fn a_restore_takes_one_that_was_found_by_its_object() {
    let (mut world, _) = lost();
    annotate(&mut world, "data/ring");
    assert_eq!(answered(&mut world).0, "CatalogRebuilt");
    world.settle();
    let name = world.observed.backups.keys().next().expect("one").clone();
    let restore: DynomiteRestore = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"name": "back", "namespace": "data", "uid": "restore-uid"},
        "spec": {"cluster": "ring", "from": {"backup": name}},
    }))
    .expect("a restore");
    world.observed.restores.insert("back".to_owned(), restore);
    for _ in 0..20 {
        world.pass();
    }
    let status = world.observed.restores["back"]
        .status
        .clone()
        .expect("it has one");
    assert!(status.backup.contains("day"), "{status:?}");
}

#[test]
fn the_scratch_store_has_room_for_one_that_was_found() {
    let (mut world, _) = lost();
    annotate(&mut world, "rebuild");
    answered(&mut world);
    world.settle();
    for backup in world.observed.backups.values_mut() {
        backup.spec.verify = Some(true);
    }
    while world.observed.scratch.is_none() {
        world.pass();
    }
    let pod = world.observed.scratch.as_ref().map(|scratch| &scratch.pod);
    let spec = pod.and_then(|pod| pod.spec.as_ref()).expect("it has one");
    let mut volumes = spec.volumes.iter().flatten();
    let limit = volumes.find_map(|v| {
        v.empty_dir
            .as_ref()?
            .size_limit
            .clone()
            .filter(|_| v.name == spec::CLAIM)
    });
    // The size limit covers the backup's 2000 bytes of data, plus 128 MiB of spare space.
    assert_eq!(
        limit.expect("it has one").0,
        (2000 + (128 << 20)).to_string()
    );
}

#[test]
fn a_request_that_cannot_be_is_refused_with_the_reason() {
    for (value, words) in [("all", "NAMESPACE/CLUSTER"), ("a/b/c", "NAMESPACE/CLUSTER")] {
        let (mut world, _) = lost();
        annotate(&mut world, value);
        let (reason, message) = answered(&mut world);
        assert_eq!(reason, "CatalogRefused");
        assert!(message.contains(words), "{message}");
    }
    let (mut world, _) = lost();
    world.edit(|spec| spec.backup = None);
    annotate(&mut world, "rebuild");
    assert!(answered(&mut world).1.contains("spec.backup.stores"));
}

#[test]
fn an_object_of_what_is_not_there_fails_and_removes_nothing() {
    for (directory, reason) in [
        (
            "team/data/ring/cluster-uid/20260101T000500Z-00000000000000aa-gone/",
            "NoSuchBackup",
        ),
        ("somewhere/else", "NoSuchDirectory"),
    ] {
        let (mut world, _) = lost();
        let before = world.storage.objects.clone();
        ask_for(&mut world, "shown");
        let backup = world
            .observed
            .backups
            .get_mut("shown")
            .expect("it is there");
        backup.spec.directory = Some(directory.to_owned());
        let status = until_ended(&mut world, "shown");
        assert_eq!(
            (status.phase, &*status.reason),
            (Some(BackupPhase::Failed), reason)
        );
        world.settle();
        assert_eq!(world.storage.objects, before);
        // A failed import does not affect the health of the ring's backups.
        let health = health(&world.cluster(), &world.observed, world.now).expect("stores");
        assert_ne!(health.0, Some(false), "{health:?}");
    }
}

/// A `DynomiteBackup` loses its status when a namespace backup tool restores it, or when somebody
/// applies its printed YAML.
#[test]
fn a_backup_object_without_its_status_imports_its_earlier_backup() {
    let mut world = with_backups(3, 1);
    // Advance the clock first, because the fake snapshots have a fixed time, which must not be in
    // the future.
    later(&mut world, SignedDuration::from_mins(10));
    ask_for(&mut world, "good");
    until_ended(&mut world, "good");
    world.storage.failing.insert("ring-b-0".to_owned(), false);
    ask_for(&mut world, "bad");
    until_ended(&mut world, "bad");
    world.storage.failing.clear();
    world.settle();
    let (good, before) = (said(&world, "good"), world.storage.objects.clone());
    let put_back = |world: &mut FakeCluster, from: &str, name: &str| {
        let mut backup = world.observed.backups[from].clone();
        backup.status = None;
        let meta = &mut backup.metadata;
        (meta.name, meta.uid) = (Some(name.to_owned()), Some(format!("another-{name}")));
        (meta.finalizers, meta.creation_timestamp) = (None, Some(Time(world.now)));
        world.observed.backups.insert(name.to_owned(), backup);
    };
    for (name, phase) in [
        ("good", BackupPhase::Completed),
        ("bad", BackupPhase::Failed),
    ] {
        put_back(&mut world, name, name);
        let status = until_ended(&mut world, name);
        assert_eq!(status.phase, Some(phase), "{status:#?}");
        set_policy(&mut world, name, "Delete");
    }
    let shown = said(&world, "good");
    assert_eq!(
        (shown.directory, shown.manifest_digest),
        (good.directory, good.manifest_digest)
    );
    assert_eq!(healthy(&world).0, "True");
    // Deleting an imported backup must leave its data in the bucket.
    world.settle();
    delete(&mut world, "bad");
    // A copy of the object under another name takes a new backup instead of importing the old one.
    put_back(&mut world, "good", "tuesday");
    until_ended(&mut world, "tuesday");
    assert_ne!(
        said(&world, "tuesday").directory,
        said(&world, "good").directory
    );
    delete(&mut world, "good");
    world.settle();
    let objects = &world.storage.objects;
    assert!(before.keys().all(|key| objects.contains_key(key)));
    assert_eq!(objects.len(), before.len() * 2);
}
