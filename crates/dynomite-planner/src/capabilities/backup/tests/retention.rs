//! Tests which backups retention deletes, and which it keeps.

use dynomite_api::annotations::LABEL_SCHEDULE;

use super::*;

fn keep(world: &mut FakeCluster, count: u32) {
    world.edit(|spec| {
        let backup = spec.backup.as_mut().expect("there is one");
        backup.retention = serde_json::from_value(json!({"count": count})).expect("rules");
    });
}

#[test]
fn retention_deletes_the_oldest_with_their_objects_and_never_the_last_or_a_kept_one() {
    let mut world = with_backups(3, 1);
    keep(&mut world, 2);
    world.settle();
    for name in ["b0", "b1", "b2", "b3", "b4"] {
        ask_for(&mut world, name);
        let backup = world.observed.backups.get_mut(name).expect("it is there");
        backup.spec.keep = name == "b1";
        told(&mut world);
    }
    let names: Vec<&String> = world.observed.backups.keys().collect();
    assert_eq!(names, ["b1", "b3", "b4"]);
    let manifests = world
        .storage
        .objects
        .keys()
        .filter(|key| key.ends_with("manifest.json"));
    assert_eq!(manifests.count(), 3);
    assert_eq!(world.storage.objects.len(), 6);
    world.settle();
    assert!(world.plan().actions.is_empty());
}

#[test]
fn a_lowered_count_takes_effect_with_the_next_backup() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "first");
    let id = until_ended(&mut world, "first").id;
    let objects = world.storage.objects.clone();
    for year in 2000..2025 {
        let year = year.to_string();
        let older = |text: &str| {
            let text = text.replace(&id, &id.replacen("2026", &year, 1));
            text.replace("\"2026-", &format!("\"{year}-"))
        };
        let copies = objects.iter().map(|(key, text)| (older(key), older(text)));
        world.storage.objects.extend(copies);
    }
    assert_eq!(world.storage.objects.len(), 2 * 26);
    keep(&mut world, 2);
    ask_for(&mut world, "last");
    until_ended(&mut world, "last");
    for _ in 0..30 {
        world.pass();
    }
    let left: Vec<&String> = world.observed.backups.keys().collect();
    assert_eq!(left, ["first", "last"]);
    assert_eq!(world.storage.objects.len(), 2 * 2);
    world.settle();
    assert!(world.plan().actions.is_empty());
}

#[test]
fn retention_deletes_nothing_while_the_newest_backup_is_bad() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "good");
    until_ended(&mut world, "good");
    keep(&mut world, 1);
    // Simulate a newer backup from another operator, of which only the manifest file is left.
    let directory = said(&world, "good").directory;
    let id = said(&world, "good").id;
    let manifest = world.storage.objects[&format!("{directory}manifest.json")].clone();
    let newer = id.replace("2026", "2027");
    let key = format!("{}manifest.json", directory.replace(&id, &newer));
    world
        .storage
        .objects
        .insert(key, manifest.replace(&id, &newer));
    ask_for(&mut world, "next");
    let told = told(&mut world);
    assert!(
        told.contains(&"Event RetentionWaits".to_owned()),
        "{told:?}"
    );
    assert_eq!(world.observed.backups.len(), 2);
}

#[test]
fn retention_waits_while_a_backup_is_restored() {
    let mut world = with_backups(3, 1);
    keep(&mut world, 1);
    ask_for(&mut world, "old");
    told(&mut world);
    ask_for(&mut world, "new");
    until_ended(&mut world, "new");
    let restore = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"name": "back", "uid": "restore-uid"},
        "spec": {"cluster": "ring", "from": {"backup": "nothing-of-that-name"}},
    });
    let restore: DynomiteRestore = serde_json::from_value(restore).expect("a restore");
    for _ in 0..20 {
        let again = restore.clone();
        world.observed.restores.insert("back".to_owned(), again);
        world.pass();
    }
    assert_eq!(world.observed.backups.len(), 2);
    world.observed.restores.clear();
    told(&mut world);
    let left: Vec<&String> = world.observed.backups.keys().collect();
    assert_eq!(left, ["new"]);
}

/// For example, a test ring may be refreshed from this ring's backups. The backup must not be
/// deleted during that download.
#[test]
fn retention_keeps_a_backup_that_another_ring_restores() {
    let mut world = with_backups(3, 1);
    keep(&mut world, 1);
    ask_for(&mut world, "old");
    until_ended(&mut world, "old");
    let directory = said(&world, "old").directory;
    world.observed.being_restored = Seen::Known([directory].into());
    ask_for(&mut world, "new");
    told(&mut world);
    world.settle();
    assert_eq!(world.observed.backups.len(), 2);
    world.observed.being_restored = Seen::Known([].into());
    ask_for(&mut world, "newest");
    told(&mut world);
    world.settle();
    let left: Vec<&String> = world.observed.backups.keys().collect();
    assert_eq!(left, ["newest"]);
}

#[test]
fn retention_ends_in_each_of_two_full_stores() {
    let mut world = with_backups(3, 1);
    world.edit(|spec| {
        let stores = &mut spec.backup.as_mut().expect("there is one").stores;
        let mut other = stores[0].clone();
        other.name = "other".to_owned();
        other.prefix = "elsewhere".to_owned();
        stores.push(other);
    });
    let take = |world: &mut FakeCluster, day: &str| {
        for store in ["s3", "other"] {
            let name = format!("{day}-{store}");
            ask_for(world, &name);
            let backup = world.observed.backups.get_mut(&name);
            backup.expect("it is there").spec.store = Some(store.to_owned());
            let id = until_ended(world, &name).id;
            let of_day = world.storage.objects.iter();
            let of_day = of_day.filter(|(key, _)| key.contains(&id) && day == "first");
            let of_day: Vec<_> = of_day.map(|(k, text)| (k.clone(), text.clone())).collect();
            for year in 1850..2025 {
                let older = |text: &String| {
                    let text = text.replace(&id, &id.replacen("2026", &year.to_string(), 1));
                    text.replace("\"2026-", &format!("\"{year}-"))
                };
                let copies = of_day.iter().map(|(key, text)| (older(key), older(text)));
                world.storage.objects.extend(copies);
            }
        }
    };
    take(&mut world, "first");
    world.settle();
    assert_eq!(world.storage.objects.len(), 2 * 2 * 176);
    keep(&mut world, 1);
    take(&mut world, "last");
    let until = world.now + SignedDuration::from_mins(50);
    while world.now < until {
        world.pass();
    }
    let left: Vec<&String> = world.observed.backups.keys().collect();
    assert_eq!(left, ["last-other", "last-s3"]);
    assert_eq!(world.storage.objects.len(), 2 * 2);
}

/// Failed backups have no objects in the bucket, so retention has to find them in Kubernetes.
#[test]
fn scheduled_backups_that_have_failed_go_but_for_the_last_three() {
    let mut world = with_backups(3, 1);
    world.storage.failing.insert("ring-b-0".to_owned(), false);
    for name in ["by-hand", "s0", "s1", "s2", "s3", "s4"] {
        ask_for(&mut world, name);
        let backup = world.observed.backups.get_mut(name).expect("it is there");
        if name != "by-hand" {
            let labels = backup.metadata.labels.get_or_insert_default();
            labels.insert(LABEL_SCHEDULE.to_owned(), "nightly".to_owned());
        }
        let status = until_ended(&mut world, name);
        assert_eq!(status.phase, Some(BackupPhase::Failed));
    }
    world.settle();
    assert_eq!(world.observed.backups.len(), 6, "none is completed");
    world.storage.failing.clear();
    ask_for(&mut world, "good");
    until_ended(&mut world, "good");
    world.settle();
    let left: Vec<&String> = world.observed.backups.keys().collect();
    assert_eq!(left, ["by-hand", "good", "s2", "s3", "s4"]);
}

#[test]
fn objects_of_a_failed_upload_are_deleted_without_a_policy() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "first");
    until_ended(&mut world, "first");
    world.settle();
    let good = world.storage.objects.clone();
    let directory = said(&world, "first").directory;
    let left = format!("{}1-0.rdb", directory.replace("-first/", "-lost/"));
    world
        .storage
        .objects
        .insert(left.clone(), "data".to_owned());
    ask_for(&mut world, "second");
    until_ended(&mut world, "second");
    world.settle();
    let objects = &world.storage.objects;
    assert!(!objects.contains_key(&left));
    assert!(good.keys().all(|key| objects.contains_key(key)));
    assert_eq!(objects.len(), good.len() * 2);
}

/// Takes a backup, and returns the Events until its retention has ended.
fn take(world: &mut FakeCluster, name: &str) -> Vec<String> {
    ask_for(world, name);
    let done = told(world);
    world.settle();
    assert!(said(world, name).retention_done);
    done
}

fn names(world: &FakeCluster) -> Vec<&String> {
    world.observed.backups.keys().collect()
}

#[test]
fn an_age_in_words_keeps_backups_for_that_long() {
    let mut world = with_backups(1, 1);
    let rules = serde_json::from_value(json!({"count": 1, "age": "30 days"})).expect("rules");
    world.edit(|spec| spec.backup.as_mut().expect("stores").retention = rules);
    for name in ["b0", "b1", "b2"] {
        take(&mut world, name);
        world.now += SignedDuration::from_hours(20 * 24);
    }
    assert_eq!(names(&world), ["b1", "b2"]);
}

#[test]
fn a_locked_backup_stays_whole_and_what_the_bucket_keeps_is_told() {
    let mut world = with_backups(1, 1);
    keep(&mut world, 1);
    take(&mut world, "b0");
    world.storage.locked = vec![format!("{}manifest.json", said(&world, "b0").directory)];
    assert!(take(&mut world, "b1").contains(&"Event RetentionIncomplete".to_owned()));
    take(&mut world, "b2");
    assert_eq!(names(&world), ["b0", "b2"]);
    assert_eq!(world.storage.objects.len(), 4);
    assert_eq!(
        said(&world, "b2").retention.expect("a notice").reason,
        "ObjectLocked"
    );
    (world.storage.locked, world.storage.versions_kept) = (Vec::new(), true);
    take(&mut world, "b3");
    assert_eq!(names(&world), ["b3"]);
    assert_eq!(
        said(&world, "b3").retention.expect("a notice").reason,
        "VersionsKept"
    );
}

#[test]
fn the_next_retention_finishes_an_interrupted_deletion() {
    let mut world = with_backups(1, 1);
    keep(&mut world, 1);
    take(&mut world, "b0");
    world
        .storage
        .objects
        .retain(|key, _| !key.ends_with("manifest.json"));
    take(&mut world, "b1");
    assert_eq!(names(&world), ["b1"]);
}

/// If a backup becomes protected while retention runs, the planner must stop asking for that
/// retention task. The operator then cancels the task before it deletes anything more.
#[test]
fn the_order_of_retention_is_withdrawn_when_a_backup_gets_protection() {
    let changes: [fn(&mut FakeCluster); 4] = [
        |world| world.observed.backups.get_mut("b0").expect("b0").spec.keep = true,
        |world| world.observed.being_restored = Seen::Known([said(world, "b0").directory].into()),
        |world| keep(world, 2),
        |world| world.resource.spec.paused = true,
    ];
    let mut world = with_backups(1, 1);
    keep(&mut world, 1);
    take(&mut world, "b0");
    ask_for(&mut world, "b1");
    until_ended(&mut world, "b1");
    let ordered = world.plan().bucket_tasks;
    assert_eq!(ordered.len(), 1);
    world.tick();
    assert_eq!(world.plan().bucket_tasks, ordered);
    for change in changes {
        let mut protected = world.clone();
        change(&mut protected);
        assert!(protected.plan().bucket_tasks.is_disjoint(&ordered));
    }
}

#[test]
fn the_object_of_a_backup_in_an_earlier_bucket_stays() {
    for (bucket, left) in [("backups", &["b1"][..]), ("another", &["b0", "b1"])] {
        let mut world = with_backups(1, 1);
        keep(&mut world, 1);
        take(&mut world, "b0");
        world.storage.objects.clear();
        let store = &mut world.resource.spec.backup.as_mut().expect("stores").stores[0];
        bucket.clone_into(&mut store.s3.get_or_insert_default().bucket);
        take(&mut world, "b1");
        assert_eq!(names(&world), left);
    }
}

#[test]
fn retention_spares_another_store_with_the_same_bucket_name() {
    let mut world = with_backups(1, 1);
    keep(&mut world, 1);
    world.edit(|spec| {
        let stores = &mut spec.backup.as_mut().expect("stores").stores;
        let mut offsite = stores[0].clone();
        offsite.name = "offsite".to_owned();
        stores.push(offsite);
    });
    ask_for(&mut world, "b0");
    let backup = world.observed.backups.get_mut("b0").expect("b0");
    backup.spec.store = Some("offsite".to_owned());
    until_ended(&mut world, "b0");
    world.settle();
    // The first backup store is now on another server, which has none of these objects.
    world.storage.objects.clear();
    take(&mut world, "b1");
    assert_eq!(names(&world), ["b0", "b1"]);
}

#[test]
fn retention_waits_while_a_restore_cannot_be_read() {
    let mut world = with_backups(1, 1);
    keep(&mut world, 1);
    take(&mut world, "b0");
    world.observed.being_restored = Seen::Unknown("a restore cannot be read".to_owned());
    ask_for(&mut world, "b1");
    assert!(told(&mut world).contains(&"Event RetentionIncomplete".to_owned()));
    assert_eq!(names(&world), ["b0", "b1"]);
    world.observed.being_restored = Seen::Known([].into());
    told(&mut world);
    assert_eq!(names(&world), ["b1"]);
}
