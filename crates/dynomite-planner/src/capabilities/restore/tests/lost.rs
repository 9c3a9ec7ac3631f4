//! Tests restores of tokens that have lost all their data.

use dynomite_api::contract::{FINDING_FILES_SPOILT, FINDING_STORE_CRASHING};
use dynomite_api::crd::StorageMedium;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;

/// Makes all nodes of a token lose their pods and volumes at once.
pub(super) fn lose(world: &mut FakeCluster, ordinal: &str) {
    let names: Vec<String> = world.lives.keys().cloned().collect();
    for name in names.iter().filter(|name| name.ends_with(ordinal)) {
        world.kill(name);
        let life = world.lives.get_mut(name).expect("it lived");
        (life.before, life.keys, life.data) = (false, 0, String::new());
        life.previous = None;
    }
}

/// Reconciles until the restore has ended and the ring is in a steady state.
fn end(world: &mut FakeCluster) -> RestorePhase {
    for _ in 0..120 {
        world.pass();
        if phase(world).is_final() {
            world.settle();
            return phase(world);
        }
    }
    panic!("never at the end: {:?} {}", phase(world), message(world));
}

#[test]
fn a_token_that_was_lost_everywhere_comes_back() {
    for racks in [3, 1] {
        let mut world = asked(racks, 2);
        lose(&mut world, "-1");
        let restore = world.observed.restores.get_mut(NAME).expect("it is there");
        restore.spec.nodes = vec!["ring-a-1".to_owned()];
        assert_eq!(end(&mut world), RestorePhase::Completed, "{racks} racks");
        for (name, life) in &world.lives {
            let expected = if name.ends_with("-1") { "new" } else { "old" };
            assert_eq!(life.data, expected, "{name} of {racks} racks");
        }
    }
}

#[test]
fn a_ring_that_has_lost_everything_or_a_part_comes_back_whole() {
    for lost in ["-1", ""] {
        let mut world = asked(3, 2);
        lose(&mut world, lost);
        until(&mut world, RestorePhase::Completed);
        world.settle();
        assert_eq!(data(&world), only("new"), "lost were those of {lost:?}");
    }
}

/// Without a volume, the old data and its saved copy are lost with the pod. The new pod has loaded
/// nothing, but the restore must not conclude that it still has the old data.
#[test]
fn a_lone_rack_in_memory_that_loses_its_pod_while_it_loads_says_that_its_data_is_lost() {
    for passes in 0..3 {
        let mut resource = resource(1, 1);
        resource.spec.storage.medium = StorageMedium::None;
        let mut world = asked_of(resource);
        until(&mut world, RestorePhase::Loading);
        for _ in 0..passes {
            world.pass();
        }
        lose(&mut world, "");
        until(&mut world, RestorePhase::RolledBack);
        let told = message(&world);
        assert!(told.starts_with("DataLost"), "after {passes}: {told}");
        assert!(told.contains("ring-a-0"), "after {passes}: {told}");
        assert!(world.lives["ring-a-0"].proof.is_none(), "after {passes}");
    }
}

#[test]
fn files_that_no_store_can_load_are_replaced_by_the_backup() {
    for (racks, missing) in [(3, None), (1, None), (3, Some("ring-c-0"))] {
        let mut world = asked(racks, 1);
        if let Some(name) = missing {
            world.kill(name);
            world.blocked.push(name.to_owned());
            world.lives.remove(name);
        }
        let names: Vec<String> = world.lives.keys().cloned().collect();
        for name in &names {
            world.crash_store(name);
            world.broken.insert(name.clone(), FINDING_FILES_SPOILT);
        }
        until(&mut world, RestorePhase::Completed);
        for name in names {
            assert_eq!(world.lives[&name].data, "new", "{name} of {racks} racks");
        }
    }
}

/// The restore must roll back instead of waiting, because the ring serves no clients meanwhile and
/// the other replicas still have the old data.
#[test]
fn a_store_that_does_not_come_up_for_its_load_is_not_waited_for_without_end() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Loading);
    let status = world.observed.restores[NAME].status.clone();
    let node = status.expect("it has one").tokens[0].node.clone();
    world.crash_store(&node);
    world.broken.insert(node.clone(), FINDING_STORE_CRASHING);
    until(&mut world, RestorePhase::RolledBack);
    let told = message(&world);
    assert!(
        told.contains(&format!("node {node} did not begin to load")),
        "{told}"
    );
    for (name, life) in &world.lives {
        assert_eq!(life.data, "old", "{name}");
    }
}

/// An unreachable node may have the data. The restore waits for it, and the status says so.
#[test]
fn a_node_that_may_have_the_data_is_waited_for() {
    let mut world = asked(3, 1);
    for name in ["ring-a-0", "ring-b-0"] {
        world.kill(name);
        world.slow.push(name.to_owned());
    }
    world.mute.push("ring-c-0".to_owned());
    for _ in 0..20 {
        world.pass();
    }
    assert_eq!(phase(&world), RestorePhase::Staging);
    let told = message(&world);
    assert!(
        told.starts_with("NoNode") && told.contains("ring-c-0"),
        "{told}"
    );
    (world.mute, world.slow) = (Vec::new(), Vec::new());
    assert_eq!(end(&mut world), RestorePhase::Completed);
}

/// Volumes without a proof may have the newest data. So the backup is loaded on the node with the
/// fewest keys. If that load fails, an administrator can still accept the best volume.
#[test]
fn of_nodes_without_a_proof_the_one_with_least_loads() {
    let mut world = asked(3, 1);
    for (name, keys) in [("ring-a-0", 9), ("ring-b-0", 3), ("ring-c-0", 5)] {
        world.kill(name);
        world.lives.get_mut(name).expect("it lived").keys = keys;
    }
    world.storage.failing_loads.insert("ring-b-0".to_owned());
    until(&mut world, RestorePhase::RolledBack);
    let told = message(&world);
    assert!(told.starts_with("DataLost"), "{told}");
    assert_eq!(world.lives["ring-b-0"].data, "half");
    for name in ["ring-a-0", "ring-c-0"] {
        assert_eq!(world.lives[name].data, "old", "{name}");
    }
}

/// Recreates the ring with the same name and namespace. The ConfigMap with its tokens is kept, and
/// with `volumes` so are the volumes.
pub(super) fn again(world: &FakeCluster, volumes: bool) -> FakeCluster {
    let mut resource = world.resource.clone();
    let meta = &mut resource.metadata;
    meta.uid = Some("cluster-uid-2".to_owned());
    meta.creation_timestamp = Some(Time(world.now));
    resource.status = None;
    let from = json!({"restoreFrom": {"from": {"latest": true}}});
    resource.spec.bootstrap = serde_json::from_value(from).expect("a source");
    let mut next = FakeCluster::new(resource);
    next.now = world.now;
    next.storage.objects = world.storage.objects.clone();
    next.observed.config_maps = world.observed.config_maps.clone();
    if volumes {
        next.observed.claims = world.observed.claims.clone();
        for (name, life) in &world.lives {
            let kept = Life {
                before: true,
                keys: life.keys,
                data: life.data.clone(),
                ..Life::default()
            };
            next.lives.insert(name.clone(), kept);
        }
    }
    next
}

#[test]
fn a_ring_made_again_without_its_volumes_begins_with_the_backup() {
    let lost = asked(3, 2);
    let mut world = again(&lost, false);
    world.settle();
    assert_eq!(data(&world), only("new"));
    assert!(world.observed.restores.contains_key("ring-bootstrap"));
    // The ring has served since, so a later loss of data must not silently trigger the bootstrap
    // restore again.
    lose(&mut world, "");
    world.observed.restores.clear();
    for _ in 0..20 {
        world.pass();
    }
    assert!(world.observed.restores.is_empty());
}

/// The restore does not wait for nodes whose pods start late. The ring has its data before they
/// run, so they copy a replica instead of reading the bucket.
#[test]
fn nodes_that_come_late_to_a_ring_that_begins_with_a_backup_copy_it() {
    let lost = asked(3, 2);
    let mut next = again(&lost, false);
    let late = ["ring-a-1", "ring-b-0", "ring-b-1"];
    next.blocked = late.map(str::to_owned).to_vec();
    for _ in 0..30 {
        next.pass();
    }
    next.blocked.clear();
    for name in late {
        next.kill(name);
    }
    next.settle();
    assert_eq!(data(&next), only("new"));
}

#[test]
fn a_new_ring_outlasts_a_bucket_that_is_away_and_has_lost_nothing_where_that_does_not_come_back() {
    for comes_back in [true, false] {
        let mut world = again(&asked(3, 2), false);
        let away = ["ring-a-0", "ring-b-0", "ring-c-0"].map(str::to_owned);
        world.storage.failing_loads.extend(away);
        let began = world.now;
        let ended = loop {
            world.pass();
            let minutes = world.now.duration_since(began).as_mins();
            if comes_back && minutes >= 1 {
                world.storage.failing_loads.clear();
            }
            assert!(minutes < 30, "it comes to an end");
            let restore = world.observed.restores.get("ring-bootstrap");
            let status = restore.and_then(|restore| restore.status.clone());
            if let Some(status) = status
                && status.phase.is_some_and(RestorePhase::is_final)
            {
                break status;
            }
        };
        if comes_back {
            assert_eq!(
                ended.phase,
                Some(RestorePhase::Completed),
                "{}",
                ended.message
            );
            assert_eq!(data(&world), only("new"));
            continue;
        }
        assert_eq!(ended.phase, Some(RestorePhase::RolledBack));
        assert_eq!(ended.reason, "NotLoaded");
        assert!(
            ended.message.contains("had no data before"),
            "{}",
            ended.message
        );
        let serving =
            |life: &Life| life.proof.is_some() && life.desired.as_ref().is_some_and(|d| d.serve);
        assert!(
            !world.lives.values().any(serving),
            "it does not begin empty"
        );
        // An administrator fixes the cause and deletes the failed restore.
        world.storage.failing_loads.clear();
        world.observed.restores.remove("ring-bootstrap");
        world.settle();
        assert_eq!(data(&world), only("new"));
    }
}

#[test]
fn a_ring_made_again_keeps_the_data_of_its_volumes() {
    let mut world = again(&asked(3, 2), true);
    for _ in 0..20 {
        world.pass();
    }
    assert!(world.observed.restores.is_empty());
    assert_eq!(data(&world), only("old"));
}

/// With a schedule, a new backup may be created while an older backup still waits for a lost token.
/// The restore must not have to wait for the new backup too.
#[test]
fn a_backup_that_was_asked_for_later_waits() {
    let mut world = asked(3, 1);
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    restore.metadata.creation_timestamp = Some(Time(world.now));
    let later = world.now + jiff::SignedDuration::from_secs(1);
    let backup: DynomiteBackup = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"name": "later", "namespace": "data", "uid": "later-uid",
                     "creationTimestamp": later.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()},
        "spec": {"cluster": "ring"},
    }))
    .expect("a backup");
    world.observed.backups.insert("later".to_owned(), backup);
    world.storage.endless = world.lives.keys().cloned().collect();
    until(&mut world, RestorePhase::Holding);
    let status = world.observed.backups["later"].status.clone();
    let status = status.expect("it says why it waits");
    assert_eq!(status.phase, Some(BackupPhase::Pending));
    assert!(status.message.contains(NAME), "{}", status.message);
    until(&mut world, RestorePhase::Completed);
    world.storage.endless.clear();
    world.settle();
    let status = world.observed.backups["later"].status.clone();
    let phase = status.and_then(|status| status.phase);
    assert_eq!(phase, Some(BackupPhase::Completed));
}

#[test]
fn the_last_copy_is_saved_first_although_it_has_no_proof() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Staging);
    for name in ["ring-b-0", "ring-c-0"] {
        world.kill(name);
        world.blocked.push(name.to_owned());
        world.lives.remove(name);
    }
    world.kill("ring-a-0");
    world.storage.failing_loads.insert("ring-a-0".to_owned());
    until(&mut world, RestorePhase::RolledBack);
    assert!(
        message(&world).starts_with("NotLoaded"),
        "{}",
        message(&world)
    );
    assert_eq!(world.lives["ring-a-0"].data, "old");
}

#[test]
fn the_last_copy_is_saved_although_its_store_was_in_a_crash_loop() {
    let mut world = asked(1, 1);
    world.crash_store("ring-a-0");
    world
        .broken
        .insert("ring-a-0".to_owned(), FINDING_STORE_CRASHING);
    until(&mut world, RestorePhase::Loading);
    world.broken.clear();
    world.storage.failing_loads.insert("ring-a-0".to_owned());
    until(&mut world, RestorePhase::RolledBack);
    assert_eq!(world.lives["ring-a-0"].data, "old");
}

#[test]
fn a_restore_waits_for_the_roll_that_mounts_its_store() {
    let mut world = asked(3, 1);
    let old = world.uids();
    world.edit(|spec| {
        let store = &mut spec.backup.as_mut().expect("there is one").stores[0];
        store.s3 = None;
        store.local = serde_json::from_value(json!({"claimName": "backups"})).expect("a store");
    });
    until(&mut world, RestorePhase::Staging);
    assert!(!world.uids().iter().any(|uid| old.contains(uid)));
    until(&mut world, RestorePhase::Completed);
}
