//! Tests restores in which something goes wrong at the worst moment.

use dynomite_api::annotations::{ANNOTATION_ACCEPT_LOSS, ANNOTATION_LOAD_AGAIN};
use dynomite_api::contract::HoldStore;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;
use crate::observed::Seen;

/// Reconciles until the restore has ended and the ring is in a steady state. Checks that every node
/// then has the same data: old or new, depending on the outcome.
pub(super) fn ends(world: &mut FakeCluster, what: &str) -> RestorePhase {
    for _ in 0..150 {
        let plan = world.pass();
        check(world, &plan);
        if phase(world).is_final() {
            break;
        }
    }
    assert!(phase(world).is_final(), "{what}: {}", message(world));
    world.settle();
    let expected = if phase(world) == RestorePhase::Completed {
        "new"
    } else {
        "old"
    };
    assert_eq!(data(world), only(expected), "{what}: {}", message(world));
    phase(world)
}

fn pass(world: &mut FakeCluster) {
    let plan = world.pass();
    check(world, &plan);
}

fn pod_of(world: &FakeCluster, name: &str) -> String {
    world.pod_uid(name)
}

/// Sets the annotation that the restore's message suggests for loading the backup again.
pub(super) fn load_again(world: &mut FakeCluster) {
    let message = message(world);
    let words: Vec<&str> = message.split("load-again=").skip(1).collect();
    let words: Vec<&str> = words.iter().filter_map(|w| w.split(')').next()).collect();
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    let annotations = restore.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_LOAD_AGAIN.to_owned(), words.join(","));
}

fn accept(world: &mut FakeCluster, name: &str) {
    let uid = pod_of(world, name);
    let pod = world.observed.pods.get_mut(name).expect("it is there");
    let annotations = pod.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_ACCEPT_LOSS.to_owned(), uid);
}

#[test]
fn a_lone_rack_gets_its_data_back_after_losing_its_pod_during_the_load() {
    for fails in [false, true] {
        for passes in 0..5 {
            let mut world = asked(1, 2);
            if fails {
                world.storage.failing_loads.insert("ring-a-1".to_owned());
            }
            until(&mut world, RestorePhase::Loading);
            for _ in 0..passes {
                pass(&mut world);
            }
            world.kill("ring-a-0");
            ends(&mut world, &format!("after {passes}, fails: {fails}"));
        }
    }
}

#[test]
fn a_lone_rack_that_loses_all_of_its_pods_has_its_data_again() {
    for passes in 0..5 {
        let mut world = asked(1, 2);
        until(&mut world, RestorePhase::Loading);
        for _ in 0..passes {
            pass(&mut world);
        }
        world.kill("ring-a-0");
        world.kill("ring-a-1");
        ends(&mut world, &format!("after {passes}"));
    }
}

#[test]
fn a_store_that_ends_while_its_data_is_saved_loses_nothing() {
    for fails in [false, true] {
        let mut world = asked(1, 1);
        let saves = |world: &FakeCluster| {
            let report = world.lives["ring-a-0"].restore.as_ref();
            report.is_some_and(|report| report.state == RestoreState::Saving)
        };
        for _ in 0..60 {
            if saves(&world) {
                break;
            }
            pass(&mut world);
        }
        assert!(saves(&world), "{}", message(&world));
        world.crash_store("ring-a-0");
        if fails {
            world.storage.failing_loads.insert("ring-a-0".to_owned());
        }
        let end = ends(&mut world, &format!("fails: {fails}"));
        let expected = if fails {
            RestorePhase::RolledBack
        } else {
            RestorePhase::Completed
        };
        assert_eq!(end, expected, "{}", message(&world));
    }
}

#[test]
fn lost_saved_data_is_reported_and_the_ring_is_released() {
    let mut world = asked(1, 2);
    world.storage.failing_loads.insert("ring-a-1".to_owned());
    until(&mut world, RestorePhase::RollingBack);
    let life = world.lives.get_mut("ring-a-1").expect("it lives");
    life.previous = None;
    until(&mut world, RestorePhase::RolledBack);
    let message = message(&world);
    assert!(message.starts_with("DataLost"), "{message}");
    assert!(message.contains("ring-a-1"), "{message}");
    for _ in 0..10 {
        world.pass();
    }
    assert_eq!(world.lives["ring-a-0"].data, "old");
    let held = |life: &Life| life.desired.as_ref().is_some_and(|d| d.hold.is_some());
    assert!(!world.lives.values().any(held));
    assert!(
        world.lives["ring-a-1"].proof.is_none(),
        "a half serves nobody"
    );
}

/// One status report of a node is lost, at any moment after the restore has become final or begun
/// to roll back.
#[test]
fn one_silent_report_changes_nothing() {
    for (racks, fails) in [(3, false), (3, true), (1, false), (1, true)] {
        for victim in ["ring-a-0", "ring-b-0"] {
            if racks == 1 && victim != "ring-a-0" {
                continue;
            }
            for passes in 0..4 {
                let mut world = asked(racks, 1);
                if fails {
                    world.storage.failing_loads.insert("ring-a-0".to_owned());
                }
                until(&mut world, RestorePhase::Loading);
                // Run until the restore commits or begins to roll back.
                while phase(&world) == RestorePhase::Loading {
                    pass(&mut world);
                }
                let expected = if fails {
                    RestorePhase::RolledBack
                } else {
                    RestorePhase::Completed
                };
                for _ in 0..passes {
                    pass(&mut world);
                }
                world.mute.push(victim.to_owned());
                world.tick();
                pass(&mut world);
                world.mute.clear();
                let what = format!("{racks} racks, {victim} after {passes}");
                assert_eq!(ends(&mut world, &what), expected, "{what}");
            }
        }
    }
}

#[test]
fn a_node_that_is_silent_when_the_ring_commits_keeps_it_from_that() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Loading);
    world.mute.push("ring-b-0".to_owned());
    world.tick();
    for _ in 0..20 {
        pass(&mut world);
    }
    assert_eq!(phase(&world), RestorePhase::Loading);
    assert!(message(&world).contains("ring-b-0"), "{}", message(&world));
    world.mute.clear();
    assert_eq!(ends(&mut world, "heard again"), RestorePhase::Completed);
}

/// All tokens are loaded, and then another node is unreachable for `minutes`.
fn silent_at_the_commit(racks: usize, minutes: i64) -> FakeCluster {
    let mut world = asked(racks, 1);
    until(&mut world, RestorePhase::Loading);
    world.mute.push("ring-b-0".to_owned());
    world.tick();
    let end = world.now + SignedDuration::from_mins(minutes);
    while world.now < end {
        pass(&mut world);
    }
    world
}

/// The restore must roll back, because the unreachable node's machine may never come back and the
/// ring serves no clients meanwhile.
#[test]
fn a_ring_that_waits_in_vain_for_a_silent_node_serves_its_old_data_again() {
    let mut world = silent_at_the_commit(3, 10);
    assert_eq!(phase(&world), RestorePhase::RolledBack);
    let told = message(&world);
    assert!(
        told.starts_with("NotAtRest") && told.contains("ring-b-0"),
        "{told}"
    );
    for name in ["ring-a-0", "ring-c-0"] {
        let life = &world.lives[name];
        let desired = life.desired.as_ref().expect("it has one");
        assert!(
            life.proof.is_some() && desired.hold.is_none(),
            "{name} serves"
        );
        assert_eq!(life.data, "old", "{name}");
    }
    world.mute.clear();
    world.settle();
    assert_eq!(data(&world), only("old"));
}

/// The unreachable node has the only copy of the old data, so a rollback without it would lose that
/// data.
#[test]
fn a_silent_node_that_alone_has_the_old_data_is_asked_for_and_not_given_up() {
    let stalled = || {
        let world = silent_at_the_commit(2, 10);
        assert_eq!(phase(&world), RestorePhase::Loading);
        let waits = world.waits();
        let asks = waits.iter().find(|wait| wait.stalls()).expect("it asks");
        assert_eq!(asks.reason(), "Restoring");
        let command = "kubectl delete pod ring-b-0 --namespace data";
        assert!(asks.message().contains(command), "{}", asks.message());
        world
    };
    let mut world = stalled();
    world.mute.clear();
    assert_eq!(ends(&mut world, "heard again"), RestorePhase::Completed);
    // The pod is deleted but its machine is gone, so it never finishes terminating.
    let mut world = stalled();
    let now = Time(world.now);
    let pod = world
        .observed
        .pods
        .get_mut("ring-b-0")
        .expect("it is there");
    pod.metadata.deletion_timestamp = Some(now);
    for _ in 0..20 {
        pass(&mut world);
    }
    assert_eq!(
        phase(&world),
        RestorePhase::Completed,
        "{}",
        message(&world)
    );
    assert_eq!(world.lives["ring-a-0"].data, "new");
    // The pod reports once more before it terminates, and is then replaced.
    world.mute.clear();
    world.tick();
    pass(&mut world);
    world.kill("ring-b-0");
    world.settle();
    assert_eq!(data(&world), only("new"));
}

/// The terminating pod has not been told to stop serving, so it may still serve clients.
#[test]
fn a_pod_that_leaves_unheard_keeps_the_ring_from_being_held() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Staging);
    let now = Time(world.now);
    let pod = world
        .observed
        .pods
        .get_mut("ring-b-0")
        .expect("it is there");
    pod.metadata.deletion_timestamp = Some(now);
    world.mute.push("ring-b-0".to_owned());
    world.tick();
    until(&mut world, RestorePhase::Failed);
    let told = message(&world);
    for words in ["ring-b-0 (it does not answer", "--force"] {
        assert!(told.contains(words), "{words}: {told}");
    }
}

/// A restarted sidecar finds its old proof again later. That proof must not be mistaken for a proof
/// of new data.
#[test]
fn a_restarted_sidecar_brings_no_old_data_back() {
    for victim in ["ring-a-0", "ring-b-0"] {
        for passes in 0..6 {
            let mut world = asked(3, 1);
            until(&mut world, RestorePhase::Holding);
            for _ in 0..passes {
                pass(&mut world);
            }
            world.starting.push(victim.to_owned());
            world.tick();
            pass(&mut world);
            pass(&mut world);
            world.starting.clear();
            let what = format!("{victim} after {passes}");
            assert_eq!(ends(&mut world, &what), RestorePhase::Completed, "{what}");
        }
    }
}

#[test]
fn a_sidecar_that_starts_while_the_ring_comes_to_rest_is_waited_for() {
    let mut world = asked(3, 1);
    world.starting.push("ring-b-0".to_owned());
    until(&mut world, RestorePhase::Holding);
    for _ in 0..10 {
        pass(&mut world);
    }
    assert_eq!(phase(&world), RestorePhase::Holding);
    let told = message(&world);
    assert!(told.contains("ring-b-0 (it has just started"), "{told}");
    world.starting.clear();
    assert_eq!(ends(&mut world, "found again"), RestorePhase::Completed);
}

#[test]
fn a_rack_that_leaves_meanwhile_serves_no_old_data_beside_the_new() {
    for at in [RestorePhase::Staging, RestorePhase::Loading] {
        for fails in [false, true] {
            let mut world = asked(3, 1);
            if fails {
                world.storage.failing_loads.insert("ring-a-0".to_owned());
            }
            until(&mut world, at);
            world.edit(|spec| {
                spec.racks.pop();
                spec.consistency = crate::fake_cluster::at_one();
            });
            // The removed rack's pod still runs, so its old data is discarded like that of the
            // other nodes.
            while !phase(&world).is_final() {
                pass(&mut world);
                if phase(&world) == RestorePhase::Loading {
                    let left = world.lives["ring-c-0"].desired.as_ref();
                    let hold = left.and_then(|d| d.hold.as_ref());
                    assert_eq!(hold.map(|hold| hold.store), Some(HoldStore::Running));
                }
            }
            let what = format!("at {at:?}, fails: {fails}");
            for _ in 0..40 {
                world.pass();
            }
            let expected = if fails { "old" } else { "new" };
            for name in ["ring-a-0", "ring-b-0"] {
                assert_eq!(world.lives[name].data, expected, "{what}");
            }
        }
    }
}

#[test]
fn a_node_that_was_not_told_to_stop_keeps_the_way_back_open() {
    let mut world = asked(3, 1);
    let loads = |world: &FakeCluster| {
        let desired = world.lives["ring-a-0"].desired.as_ref();
        let order = desired.and_then(|desired| desired.restore.as_ref());
        order.is_some_and(|order| order.goal == RestoreGoal::Load)
    };
    until(&mut world, RestorePhase::Loading);
    world.pass();
    assert!(loads(&world));
    // The node has been told to load the backup, and no new configuration reaches it.
    world.deaf.push("ring-a-0".to_owned());
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    restore.spec.abort = true;
    for _ in 0..10 {
        world.pass();
    }
    assert_eq!(world.lives["ring-a-0"].data, "new");
    assert_eq!(phase(&world), RestorePhase::RollingBack);
    world.deaf.clear();
    assert_eq!(ends(&mut world, "told"), RestorePhase::RolledBack);
}

#[test]
fn a_backup_that_was_asked_for_before_is_taken_before() {
    let mut world = asked(3, 1);
    let backup: DynomiteBackup = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"name": "before", "namespace": "data", "uid": "before-uid"},
        "spec": {"cluster": "ring"},
    }))
    .expect("a backup");
    world.observed.backups.insert("before".to_owned(), backup);
    until(&mut world, RestorePhase::Staging);
    let status = world.observed.backups["before"].status.clone();
    let phase = status.and_then(|status| status.phase);
    assert_eq!(phase, Some(BackupPhase::Completed));
    assert_eq!(ends(&mut world, "after it"), RestorePhase::Completed);
}

/// The backup cannot begin at once, because the credentials of its backup store are unknown.
#[test]
fn a_backup_that_was_asked_for_before_and_waits_is_waited_for() {
    let mut world = asked(3, 1);
    world.edit(|spec| {
        let stores = json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}},
            {"name": "other", "s3": {"bucket": "others"}, "credentialsSecret": "keys"}]});
        spec.backup = serde_json::from_value(stores).expect("stores");
    });
    let secret = |world: &mut FakeCluster, seen| {
        let known = &mut world.observed.store_credentials;
        known.insert("other".to_owned(), seen);
    };
    let unknown = Seen::Unknown("Secret keys does not exist".to_owned());
    secret(&mut world, unknown);
    let backup: DynomiteBackup = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"name": "before", "namespace": "data", "uid": "before-uid"},
        "spec": {"cluster": "ring", "store": "other"},
    }))
    .expect("a backup");
    world.observed.backups.insert("before".to_owned(), backup);
    for _ in 0..30 {
        pass(&mut world);
    }
    assert_eq!(phase(&world), RestorePhase::Checking);
    let told = message(&world);
    assert!(
        told.starts_with("BackupRuns") && told.contains("before"),
        "{told}"
    );
    assert_eq!(data(&world), only("old"));
    secret(&mut world, Seen::Known("version-1".to_owned()));
    until(&mut world, RestorePhase::Staging);
    let status = world.observed.backups["before"].status.clone();
    let taken = status.and_then(|status| status.phase);
    assert_eq!(taken, Some(BackupPhase::Completed));
    assert_eq!(ends(&mut world, "after it"), RestorePhase::Completed);
}

#[test]
fn a_bucket_that_is_away_keeps_no_held_ring_held() {
    for fails in [false, true] {
        let mut world = asked(3, 1);
        if fails {
            world.storage.failing_loads.insert("ring-a-0".to_owned());
        }
        until(&mut world, RestorePhase::Holding);
        world.storage.refuses = Some(("Unreachable", true));
        for _ in 0..60 {
            // Simulate a restart of the operator before every reconcile.
            world.observed.bucket_tasks.clear();
            pass(&mut world);
        }
        let expected = if fails {
            RestorePhase::RolledBack
        } else {
            RestorePhase::Completed
        };
        assert_eq!(phase(&world), expected, "{}", message(&world));
        world.storage.refuses = None;
        world.settle();
    }
}

#[test]
fn keys_that_are_being_replaced_cost_time_and_not_the_restore() {
    for replaced in [true, false] {
        let mut world = asked(3, 1);
        world.storage.refuses = Some(("Forbidden", false));
        for _ in 0..5 {
            pass(&mut world);
        }
        assert_ne!(phase(&world), RestorePhase::Failed, "{}", message(&world));
        if replaced {
            world.storage.refuses = None;
            until(&mut world, RestorePhase::Completed);
        } else {
            until(&mut world, RestorePhase::Failed);
            assert!(message(&world).starts_with("StoreRefuses"));
        }
    }
}

#[test]
fn a_manifest_that_is_not_the_one_that_was_written_is_refused() {
    let spoil = |world: &mut FakeCluster| {
        let backup = world.observed.backups.get_mut("monday").expect("a backup");
        let status = backup.status.as_mut().expect("it has one");
        status.manifest_digest = "00".repeat(32);
    };
    let mut world = asked(3, 1);
    spoil(&mut world);
    until(&mut world, RestorePhase::Failed);
    let told = message(&world);
    assert!(told.starts_with("ManifestDiffers"), "{told}");
    assert_eq!(data(&world), only("old"));
    // A user can still restore that backup by giving its id.
    let mut world = asked(3, 1);
    spoil(&mut world);
    ask(&mut world, &json!({"id": "monday"}));
    until(&mut world, RestorePhase::Completed);
}

#[test]
fn a_late_write_of_a_deposed_operator_undoes_no_commit() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Loading);
    let mut late = Vec::new();
    while phase(&world) == RestorePhase::Loading {
        let plan = world.pass();
        let writes = plan.actions.into_iter().map(|planned| planned.action);
        late.extend(writes.filter(|action| matches!(action, Action::WriteRestore { .. })));
    }
    assert_eq!(phase(&world), RestorePhase::Leveling);
    assert!(!late.is_empty());
    let before = world.observed.restores[NAME].clone();
    for action in &late {
        world.act(action);
        assert_eq!(world.observed.restores[NAME], before);
    }
}

#[test]
fn new_data_that_was_served_and_lost_is_loaded_again_only_on_approval() {
    let lose = || {
        let mut world = asked(3, 1);
        until(&mut world, RestorePhase::Leveling);
        world.kill("ring-a-0");
        for _ in 0..20 {
            pass(&mut world);
        }
        assert_eq!(phase(&world), RestorePhase::Leveling);
        let told = message(&world);
        assert!(told.starts_with("DataLost"), "{told}");
        assert!(told.contains(&pod_of(&world, "ring-a-0")), "{told}");
        let life = &world.lives["ring-a-0"];
        assert!(life.restore.is_none(), "nothing is loaded");
        assert!(world.lives.values().all(|life| life.proof.is_none()));
        world
    };
    let mut world = lose();
    load_again(&mut world);
    assert_eq!(ends(&mut world, "loaded again"), RestorePhase::Completed);
    let mut world = lose();
    accept(&mut world, "ring-a-0");
    assert_eq!(ends(&mut world, "accepted"), RestorePhase::Completed);
    // The restore must keep waiting if an administrator approves a different load attempt, or
    // accepts the volume of a different node.
    let mut world = lose();
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    let annotations = restore.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_LOAD_AGAIN.to_owned(), "1383429731-0".to_owned());
    accept(&mut world, "ring-b-0");
    for _ in 0..20 {
        pass(&mut world);
    }
    assert!(
        message(&world).starts_with("DataLost"),
        "{}",
        message(&world)
    );
}

#[test]
fn a_lone_rack_that_starts_again_after_the_commit_keeps_what_was_written_since() {
    let mut world = asked(1, 1);
    until(&mut world, RestorePhase::Leveling);
    world.kill("ring-a-0");
    world.lives.get_mut("ring-a-0").expect("it lives").data = "newer".to_owned();
    for _ in 0..40 {
        world.pass();
    }
    assert_eq!(
        phase(&world),
        RestorePhase::Completed,
        "{}",
        message(&world)
    );
    assert_eq!(data(&world), only("newer"));
}
