//! Tests the part of a restore before any node stops serving: choosing, checking and downloading
//! the backup.

use super::*;

/// One byte is flipped in one of a backup's snapshots. The restore must fail before any node stops
/// serving.
#[test]
fn one_damaged_object_of_several_is_refused_before_any_node_is_held() {
    let mut world = asked(3, 2);
    world.storage.damaged_objects.insert("ring-a-1".to_owned());
    let mut staged = false;
    for _ in 0..40 {
        if phase(&world).is_final() {
            break;
        }
        let plan = world.pass();
        check(&world, &plan);
        staged |= phase(&world) == RestorePhase::Staging;
        for (name, life) in &world.lives {
            let desired = life.desired.as_ref().expect("it has one");
            let serves = life.proof.is_some() && desired.serve && desired.hold.is_none();
            assert!(serves, "{name} serves on, whatever is staged: {desired:?}");
        }
    }
    assert!(staged);
    assert_eq!(phase(&world), RestorePhase::Failed);
    let told = message(&world);
    assert!(told.starts_with("NotStaged"), "{told}");
    assert!(
        told.contains("ring-a-1") && told.contains("was changed"),
        "{told}"
    );
    world.settle();
    assert_eq!(data(&world), only("old"));
}

/// Another ring keeps its backups in the same bucket, and has a newer one.
#[test]
fn the_newest_is_the_newest_of_the_ring_that_is_meant() {
    let mut world = asked(3, 1);
    let text = world.storage.objects[&format!("{DIRECTORY}manifest.json")].clone();
    let id = "20260101T000500Z-00000000000000aa-monday";
    let newer = id.replace("0500Z", "0600Z");
    for place in ["data/ring-2/other-uid", "test/ring/other-uid"] {
        let text = text.replace("cluster-uid", "other-uid").replace(id, &newer);
        let text = text.replace("T00:05:", "T00:06:");
        lay(&mut world, &format!("{place}/{newer}/"), text);
    }
    ask(&mut world, &json!({"latest": true}));
    until(&mut world, RestorePhase::Completed);
    let status = world.observed.restores[NAME].status.clone();
    assert_eq!(status.expect("it has one").directory, DIRECTORY);
    // With `sourceCluster` set to the other ring, that ring's backup is restored.
    let other = json!({"name": "ring-2", "namespace": "data"});
    ask(&mut world, &json!({"latest": true}));
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    restore.spec.source_cluster = serde_json::from_value(other).expect("a ring");
    until(&mut world, RestorePhase::Staging);
    let status = world.observed.restores[NAME].status.clone();
    let directory = status.expect("it has one").directory;
    assert_eq!(directory, format!("data/ring-2/other-uid/{newer}/"));
}

#[test]
fn the_latest_backup_is_none_of_those_that_a_ring_took_after_it_had_lost_everything() {
    let id = "20260101T000500Z-00000000000000aa-monday";
    for (from, expected) in [
        (json!({"latest": true}), DIRECTORY.to_owned()),
        (
            json!({"asOf": "2026-01-02T00:00:00Z"}),
            DIRECTORY.replace("0500Z", "0600Z"),
        ),
    ] {
        let mut world = asked(3, 1);
        ask(&mut world, &from);
        let text = world.storage.objects[&format!("{DIRECTORY}manifest.json")].clone();
        let text = text.replace(id, &id.replace("0500Z", "0600Z"));
        let text = text.replace("T00:05:", "T00:06:");
        let empty = text.replace(r#"{"string":9}"#, "{}");
        assert_ne!(empty, text);
        lay(&mut world, &DIRECTORY.replace("0500Z", "0600Z"), empty);
        until(&mut world, RestorePhase::Staging);
        let status = world.observed.restores[NAME].status.clone();
        assert_eq!(status.expect("it has one").directory, expected, "{from}");
    }
    // The empty backup is chosen if it is the only backup.
    let mut world = asked(3, 1);
    ask(&mut world, &json!({"latest": true}));
    let manifest = world
        .storage
        .objects
        .get_mut(&format!("{DIRECTORY}manifest.json"));
    let manifest = manifest.expect("it is there");
    *manifest = manifest.replace(r#"{"string":9}"#, "{}");
    until(&mut world, RestorePhase::Staging);
}

/// When a bucket is replicated to another region, a backup's small manifest arrives before the
/// snapshots that it lists. The search must skip such an incomplete backup.
#[test]
fn the_latest_backup_and_that_of_a_time_are_whole() {
    let later = DIRECTORY.replace("0500Z", "0600Z");
    for (from, end) in [
        (json!({"latest": true}), RestorePhase::Completed),
        (
            json!({"asOf": "2026-01-02T00:00:00Z"}),
            RestorePhase::Completed,
        ),
        // A named backup is tried even if it is incomplete.
        (json!({"id": "monday"}), RestorePhase::Completed),
    ] {
        let mut world = asked(3, 1);
        ask(&mut world, &from);
        let text = world.storage.objects[&format!("{DIRECTORY}manifest.json")].clone();
        let text = text.replace("T000500Z", "T000600Z");
        let text = text.replace("T00:05:", "T00:06:");
        let key = format!("{later}manifest.json");
        world.storage.objects.insert(key, text);
        until(&mut world, end);
        let status = world.observed.restores[NAME].status.clone();
        let named = from.get("id").is_some();
        let expected = if named { later.as_str() } else { DIRECTORY };
        assert_eq!(status.expect("it has one").directory, expected, "{from}");
    }
    // No backup is complete.
    let mut world = asked(3, 1);
    ask(&mut world, &json!({"latest": true}));
    let objects = &mut world.storage.objects;
    objects.retain(|key, _| key.ends_with("manifest.json"));
    until(&mut world, RestorePhase::Failed);
    let told = message(&world);
    assert!(told.starts_with("BackupIncomplete"), "{told}");
    assert!(told.contains("-0.rdb is missing"), "{told}");
}

/// Another ring with the same name and namespace has written to the bucket. It may be in another
/// Kubernetes cluster, or be a deleted predecessor.
#[test]
fn backups_of_another_ring_of_the_same_name_are_not_taken_for_this_ones() {
    let id = "20260101T000500Z-00000000000000aa-monday";
    let other = |world: &mut FakeCluster, uid: &str, minute: &str| {
        let own = world.storage.objects[&format!("{DIRECTORY}manifest.json")].clone();
        let id_now = id.replace("0500Z", &format!("{minute}00Z"));
        let text = own.replace("cluster-uid", uid).replace(id, &id_now);
        let text = text.replace("T00:05:", &format!("T00:{minute}:"));
        let directory = format!("data/ring/{uid}/{id_now}/");
        lay(world, &directory, text);
        directory
    };
    let directory = |world: &FakeCluster| {
        let status = world.observed.restores[NAME].status.clone();
        status.expect("it has one").directory
    };
    for from in [
        json!({"latest": true}),
        json!({"id": "monday"}),
        json!({"asOf": "2026-01-02T00:00:00Z"}),
    ] {
        let mut world = asked(3, 1);
        ask(&mut world, &from);
        other(&mut world, "region-b", "06");
        other(&mut world, "region-c", "07");
        until(&mut world, RestorePhase::Staging);
        assert_eq!(directory(&world), DIRECTORY, "{from}");
    }
    // This ring has no backup of its own.
    let mut world = asked(3, 1);
    ask(&mut world, &json!({"latest": true}));
    let only = other(&mut world, "region-b", "06");
    let own = world
        .storage
        .objects
        .remove(&format!("{DIRECTORY}manifest.json"));
    until(&mut world, RestorePhase::Staging);
    assert_eq!(directory(&world), only);
    // Two other rings have backups, and the spec does not say which is meant.
    let mut world = asked(3, 1);
    ask(&mut world, &json!({"latest": true}));
    other(&mut world, "region-b", "06");
    other(&mut world, "region-c", "07");
    world
        .storage
        .objects
        .remove(&format!("{DIRECTORY}manifest.json"));
    assert!(own.is_some());
    until(&mut world, RestorePhase::Failed);
    let told = message(&world);
    assert!(told.starts_with("AmbiguousSource"), "{told}");
    for words in ["region-b", "region-c", "sourceCluster.uid"] {
        assert!(told.contains(words), "{words}: {told}");
    }
}

/// Reconciles until the restore reaches the phase Holding or ends, while the volumes of the nodes
/// in `full` have no free space. Returns the node and time of each failed attempt.
fn without_room(world: &mut FakeCluster, full: &[&str]) -> Vec<(String, jiff::Timestamp)> {
    let mut tried = Vec::new();
    for _ in 0..120 {
        let plan = world.pass();
        check(world, &plan);
        if phase(world) >= RestorePhase::Holding {
            return tried;
        }
        let now = world.now;
        for (name, life) in &mut world.lives {
            let begun = |report: &&mut RestoreReport| report.state == RestoreState::Downloading;
            if let Some(report) = life.restore.as_mut().filter(begun)
                && full.contains(&name.as_str())
            {
                report.state = failed("NoRoom", "the volume has no room", true, false);
                tried.push((name.clone(), now));
            }
        }
        let asked = |life: &&Life| {
            let desired = life.desired.as_ref();
            desired.is_some_and(|desired| desired.restore.is_some())
        };
        assert!(
            world.lives.values().filter(asked).count() <= 1,
            "one each time"
        );
    }
    panic!("never held: {:?} {}", phase(world), message(world));
}

#[test]
fn a_node_that_cannot_stage_leaves_it_to_its_replicas() {
    let mut world = asked(3, 1);
    let tried = without_room(&mut world, &["ring-a-0", "ring-b-0"]);
    let names: Vec<&str> = tried.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["ring-a-0", "ring-b-0"]);
    until(&mut world, RestorePhase::Completed);
    let status = world.observed.restores[NAME].status.clone();
    assert_eq!(status.expect("it has one").tokens[0].node, "ring-c-0");
    assert_eq!(data(&world), only("new"));
}

#[test]
fn where_nobody_can_stage_it_is_tried_less_and_less_and_then_given_up() {
    let mut world = asked(3, 1);
    let tried = without_room(&mut world, &["ring-a-0", "ring-b-0", "ring-c-0"]);
    assert_eq!(phase(&world), RestorePhase::Failed);
    let told = message(&world);
    assert!(told.contains("ring-c-0: the volume has no room"), "{told}");
    let names: Vec<&str> = tried.iter().map(|(name, _)| name.as_str()).collect();
    let round = ["ring-a-0", "ring-b-0", "ring-c-0"];
    assert_eq!(names, [round, round].concat());
    let pauses = tried
        .windows(2)
        .map(|two| two[1].1.duration_since(two[0].1));
    let pauses: Vec<jiff::SignedDuration> = pauses.collect();
    assert!(pauses.is_sorted(), "{pauses:?}");
    assert!(
        pauses[4] >= jiff::SignedDuration::from_secs(80),
        "{pauses:?}"
    );
    assert_eq!(data(&world), only("old"));
}

/// No node has a proof, and only the node with the most keys has disk space for the backup. Its
/// data must still not be overwritten.
#[test]
fn the_freshest_of_a_lost_token_is_never_loaded_over() {
    let mut world = asked(3, 1);
    for (name, keys) in [("ring-a-0", 9), ("ring-b-0", 3), ("ring-c-0", 5)] {
        world.kill(name);
        world.lives.get_mut(name).expect("it lived").keys = keys;
    }
    let tried = without_room(&mut world, &["ring-b-0", "ring-c-0"]);
    assert_eq!(phase(&world), RestorePhase::Failed, "{}", message(&world));
    assert!(tried.iter().all(|(name, _)| name != "ring-a-0"));
}

#[test]
fn a_restore_heeds_the_bandwidth_limit() {
    let mut world = asked(3, 1);
    world.edit(|spec| {
        let backup = spec.backup.as_mut().expect("it has stores");
        backup.bandwidth_limit = serde_json::from_value(json!("1Mi")).ok();
    });
    until(&mut world, RestorePhase::Holding);
    let lives = world.lives.values();
    let orders = lives.filter_map(|life| life.desired.as_ref()?.restore.as_ref());
    let limits: Vec<Option<u64>> = orders.map(|order| order.bytes_per_second).collect();
    assert_eq!(limits, [Some(1 << 20)]);
}

#[test]
fn a_backup_that_is_larger_than_the_volume_is_refused() {
    // A size below 1Mi must not block the restore. It is a typo that some provisioners ignore.
    for (size, end) in [
        ("1Gi", RestorePhase::Failed),
        ("10Gi", RestorePhase::Staging),
        ("10", RestorePhase::Staging),
    ] {
        let mut resource = resource(3, 1);
        resource.spec.storage.size.0 = size.to_owned();
        let mut world = asked_of(resource);
        let text = manifest(&world).replace(r#""bytes":400"#, r#""bytes":4000000000"#);
        lay(&mut world, DIRECTORY, text);
        until(&mut world, end);
        let refused = message(&world).contains("bytes of disk and has 1073741824");
        assert_eq!(refused, end == RestorePhase::Failed, "{}", message(&world));
    }
}
