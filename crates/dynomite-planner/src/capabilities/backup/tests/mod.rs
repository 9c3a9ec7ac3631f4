//! Tests of backups in the fake cluster, both successes and failures.

mod archive;
mod catalog;
mod history;
mod limits;
mod manifest;
mod rest_call;
mod retention;
mod schedule;
pub(crate) mod storage;
mod url_secrets;
mod verify;

use dynomite_api::crd::{
    BackupTokenStatus, CONDITION_COMPLETED, CONDITION_FAILED, ConditionType, DynomiteRestore,
    condition,
};
use dynomite_snapshot::manifest::Manifest;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

use super::progress::size;
use super::*;
use crate::capabilities::rescale::tests;
use crate::fake_cluster::FakeCluster;
use crate::observed::Seen;
use crate::plan::{Action, Plan, Planned};

fn with_backups(racks: usize, nodes: u32) -> FakeCluster {
    let mut world = FakeCluster::settled(racks, nodes);
    world.edit(|spec| {
        spec.backup = serde_json::from_value(json!({
            "stores": [{"name": "s3", "prefix": "team", "s3": {"bucket": "backups"}}],
            "preferredRack": "b",
        }))
        .expect("a spec");
    });
    world.settle();
    world
}

fn ask_for(world: &mut FakeCluster, name: &str) {
    let mut backup: DynomiteBackup = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"name": name, "namespace": "data", "uid": format!("uid-{name}")},
        "spec": {"cluster": "ring"},
    }))
    .expect("a backup");
    backup.metadata.creation_timestamp = Some(Time(world.now));
    world.observed.backups.insert(name.to_owned(), backup);
}

fn said(world: &FakeCluster, name: &str) -> DynomiteBackupStatus {
    status_of(&world.observed.backups[name])
}

/// Deletes a backup as the API server does: without a finalizer, the object disappears at once.
fn delete(world: &mut FakeCluster, name: &str) {
    let backup = world.observed.backups.get_mut(name).expect("it is there");
    if has_finalizer(backup) {
        backup.metadata.deletion_timestamp = Some(Time(world.now));
    } else {
        world.observed.backups.remove(name);
    }
}

fn set_policy(world: &mut FakeCluster, name: &str, policy: &str) {
    let backup = world.observed.backups.get_mut(name).expect("it is there");
    backup.spec.deletion_policy = serde_json::from_value(json!(policy)).expect("a policy");
}

/// Reconciles until the backup has finished.
fn until_ended(world: &mut FakeCluster, name: &str) -> DynomiteBackupStatus {
    for _ in 0..300 {
        world.pass();
        let status = said(world, name);
        if status.phase.is_some_and(BackupPhase::is_final) && !status.cleaning {
            return status;
        }
    }
    panic!("it does not end: {:#?}", said(world, name));
}

fn orders(plan: &Plan) -> Vec<String> {
    let orders = plan
        .actions
        .iter()
        .filter_map(|planned| match &planned.action {
            Action::Assign { node, desired, .. } => {
                let order = desired.snapshot.as_ref()?;
                Some(format!("{node} {}", order.attempt))
            }
            _ => None,
        });
    orders.collect()
}

#[test]
fn a_backup_takes_one_node_of_each_token_and_ends_with_its_manifest() {
    let mut world = with_backups(3, 2);
    ask_for(&mut world, "nightly");
    let status = until_ended(&mut world, "nightly");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
    let nodes: Vec<&str> = status
        .tokens
        .iter()
        .map(|token| token.node.as_str())
        .collect();
    assert_eq!(nodes, ["ring-b-0", "ring-b-1"]);
    assert_eq!((status.bytes, status.keys), (Some(2000), Some(18)));
    assert_eq!(status.progress, "2/2");
    assert!(
        status
            .location
            .starts_with("s3://backups/team/data/ring/cluster-uid/")
    );
    let key = format!("{}manifest.json", status.directory);
    let manifest = world.storage.objects[&key].as_bytes();
    let manifest = Manifest::read(manifest).expect("it can be read");
    assert_eq!(manifest.backup.id, status.id);
    assert_eq!(manifest.snapshots.len(), 2);
    let is = |of: &str| {
        status
            .conditions
            .iter()
            .any(|c| c.type_ == of && c.status == "True")
    };
    assert!(is(CONDITION_COMPLETED) && !is(CONDITION_FAILED));
    // No node is still told to take a snapshot, and nothing is left to do.
    world.settle();
    assert!(world.plan().actions.is_empty());
    let held = world
        .lives
        .values()
        .filter_map(|life| life.desired.as_ref());
    assert_eq!(held.filter(|desired| desired.snapshot.is_some()).count(), 0);
}

#[test]
fn a_backup_of_a_rescaled_ring_has_the_tokens_of_one_map() {
    let mut world = tests::with_an_emptied_group(with_backups(2, 3));
    ask_for(&mut world, "whole");
    let status = until_ended(&mut world, "whole");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
    let text = &world.storage.objects[&format!("{}manifest.json", status.directory)];
    let manifest = Manifest::read(text.as_bytes()).expect("it can be read");
    let owners = world.lives["ring-a-0"]
        .desired_rescale()
        .expect("a desired state")
        .map
        .owners
        .list();
    assert_eq!(manifest.ring.tokens, [owners[0].token, owners[1].token]);

    ask_for(&mut world, "torn");
    let mut begun = DynomiteBackupStatus {
        phase: Some(BackupPhase::Running),
        ..status
    };
    begun.tokens[0].token.0 += 1;
    world
        .observed
        .backups
        .get_mut("torn")
        .expect("it is there")
        .status = Some(begun);
    let status = until_ended(&mut world, "torn");
    assert!(status.message.contains("a range has moved"), "{status:#?}");
}

#[test]
fn no_order_goes_out_before_it_stands_in_the_status() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "b");
    for _ in 0..20 {
        let plan = world.plan();
        let running = |token: &BackupTokenStatus| token.phase == BackupTokenPhase::Running;
        let stands = said(&world, "b").tokens.iter().any(running);
        assert!(orders(&plan).is_empty() || stands, "{:?}", orders(&plan));
        world.pass();
    }
    assert_eq!(said(&world, "b").phase, Some(BackupPhase::Completed));
}

#[test]
fn the_ring_stays_ready_while_a_backup_is_taken() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "b");
    while said(&world, "b").phase != Some(BackupPhase::Completed) {
        world.pass();
        let status = world.resource.status.clone().expect("it has one");
        let phase = status.phase.expect("it has one");
        assert_eq!(format!("{phase:?}"), "Ready");
    }
}

#[test]
fn a_backup_waits_for_copies_and_for_changes_that_are_under_way() {
    for (said_then, copies) in [("is warming up", true), ("taken out", false)] {
        let mut world = with_backups(3, 1);
        if copies {
            world.crash_store("ring-a-0");
            while !world.lives["ring-a-0"].warming {
                world.pass();
            }
            world.slow.push("ring-a-0".to_owned());
        } else {
            world.edit(|spec| {
                let setting = ("mbuf_size".to_owned(), "16896".to_owned());
                spec.dynomite.settings.extend([setting]);
            });
        }
        world.pass();
        ask_for(&mut world, "b");
        let mut waited = false;
        for round in 0..300 {
            if round == 10 {
                world.slow.clear();
            }
            let plan = world.pass();
            let status = said(&world, "b");
            if status.phase.is_some_and(BackupPhase::is_final) {
                break;
            }
            let waits = status.tokens.iter().any(|t| t.message.contains(said_then));
            assert!(!waits || orders(&plan).is_empty(), "{status:#?}");
            waited |= waits;
        }
        assert!(waited, "never: {said_then}");
        assert_eq!(said(&world, "b").phase, Some(BackupPhase::Completed));
    }
}

#[test]
fn each_failed_attempt_goes_to_another_node_and_leaves_nothing_behind() {
    let mut world = with_backups(3, 1);
    world.storage.failing.insert("ring-b-0".to_owned(), true);
    world.storage.failing.insert("ring-c-0".to_owned(), true);
    ask_for(&mut world, "b");
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
    let token = &status.tokens[0];
    // The attempts ran in rack b, which is preferred, then in c, then in a.
    assert_eq!((token.failures, token.attempt), (2, 2));
    assert_eq!(token.node, "ring-a-0");
    let names: Vec<&String> = world.storage.objects.keys().collect();
    assert_eq!(names.len(), 2, "{names:?}");
}

#[test]
fn a_token_that_cannot_be_had_fails_the_backup_and_the_previous_one_stays() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "first");
    until_ended(&mut world, "first");
    let before = world.storage.objects.clone();
    for rack in ["a", "b", "c"] {
        world.storage.failing.insert(format!("ring-{rack}-0"), true);
    }
    ask_for(&mut world, "second");
    let status = until_ended(&mut world, "second");
    assert_eq!(status.phase, Some(BackupPhase::Failed));
    assert_eq!(status.reason, "UploadFailed");
    assert!(
        status.message.contains("attempts failed"),
        "{}",
        status.message
    );
    assert_eq!(world.storage.objects, before);
}

#[test]
fn a_permanent_failure_is_not_retried() {
    let mut world = with_backups(3, 1);
    world.storage.failing.insert("ring-b-0".to_owned(), false);
    ask_for(&mut world, "b");
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Failed));
    assert_eq!(status.tokens[0].attempt, 0);
}

#[test]
fn a_node_that_is_lost_is_followed_by_the_next_one() {
    let mut world = with_backups(3, 1);
    world.storage.endless.push("ring-b-0".to_owned());
    ask_for(&mut world, "b");
    while orders(&world.pass()).is_empty() {}
    world.pass();
    world.kill("ring-b-0");
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
    assert_eq!(
        (status.tokens[0].attempt, status.tokens[0].failures),
        (1, 1)
    );
}

#[test]
fn two_backups_of_one_second_lie_apart_and_one_waits_for_the_other() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "a");
    ask_for(&mut world, "b");
    for _ in 0..40 {
        world.pass();
        let running = |name: &str| {
            let tokens = said(&world, name).tokens;
            tokens
                .iter()
                .any(|token| token.phase == BackupTokenPhase::Running)
        };
        assert!(
            !(running("a") && running("b")),
            "one fork of a token at a time"
        );
    }
    let (a, b) = (said(&world, "a"), said(&world, "b"));
    assert_eq!(
        (a.phase, b.phase),
        (Some(BackupPhase::Completed), Some(BackupPhase::Completed))
    );
    assert_ne!(a.directory, b.directory);
}

/// A backup is deleted and created again under the same name. The two need separate directories,
/// because the first backup's data is deleted after the second has begun.
#[test]
fn a_backup_that_is_made_again_within_a_second_lies_apart() {
    let mut world = with_backups(3, 1);
    let begun = |world: &mut FakeCluster, uid: &str| {
        ask_for(world, "b");
        let backup = world.observed.backups.get_mut("b").expect("it is there");
        backup.metadata.uid = Some(uid.to_owned());
        let now = world.now;
        while said(world, "b").directory.is_empty() {
            world.pass();
            world.now = now;
        }
        said(world, "b").directory
    };
    let first = begun(&mut world, "one");
    world.observed.backups.remove("b");
    let second = begun(&mut world, "two");
    assert_ne!(first, second);
}

#[test]
fn parallelism_is_a_limit() {
    let mut world = with_backups(3, 4);
    world.edit(|spec| {
        if let Some(backup) = &mut spec.backup {
            backup.parallelism = 2;
        }
    });
    world.settle();
    ask_for(&mut world, "b");
    for _ in 0..60 {
        world.pass();
        let tokens = said(&world, "b").tokens;
        let running = tokens
            .iter()
            .filter(|t| t.phase == BackupTokenPhase::Running);
        assert!(running.count() <= 2);
        // The backup's manifest must not be written before all tokens have uploaded their
        // snapshots.
        let done = tokens.iter().all(|t| t.phase == BackupTokenPhase::Done);
        let written = |key: &String| key.ends_with("manifest.json");
        assert!(done || !world.storage.objects.keys().any(written));
    }
    assert_eq!(said(&world, "b").phase, Some(BackupPhase::Completed));
}

#[test]
fn a_backup_reports_and_awaits_a_missing_store_or_secret() {
    let mut world = FakeCluster::settled(3, 1);
    ask_for(&mut world, "b");
    for _ in 0..3 {
        world.pass();
    }
    assert_eq!(said(&world, "b").reason, "NoStores");
    world.edit(|spec| {
        spec.backup = serde_json::from_value(json!({
            "stores": [{"name": "s3", "s3": {"bucket": "backups"}, "credentialsSecret": "keys"}],
        }))
        .expect("a spec");
    });
    let unknown = Seen::Unknown("Secret keys does not exist".to_owned());
    world
        .observed
        .store_credentials
        .insert("s3".to_owned(), unknown);
    for _ in 0..10 {
        world.pass();
    }
    assert_eq!(said(&world, "b").reason, "CredentialsUnknown");
    assert!(said(&world, "b").message.contains("Secret keys"));
    let known = Seen::Known("version-1".to_owned());
    world
        .observed
        .store_credentials
        .insert("s3".to_owned(), known);
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
    let handed = world
        .lives
        .values()
        .filter(|life| !life.credentials.is_empty());
    assert!(
        handed.count() >= 1,
        "nodes were handed what opens the store"
    );
}

#[test]
fn deleting_cancels_a_backup_and_removes_a_completed_one_only_by_its_policy() {
    for (policy, complete, left) in [
        ("Retain", true, 2),
        ("Delete", true, 0),
        ("Retain", false, 0),
    ] {
        let mut world = with_backups(3, 1);
        if !complete {
            world.storage.endless.push("ring-b-0".to_owned());
            world.storage.objects.clear();
        }
        ask_for(&mut world, "b");
        if complete {
            until_ended(&mut world, "b");
        } else {
            while orders(&world.pass()).is_empty() {}
        }
        set_policy(&mut world, "b", policy);
        if complete {
            world.settle();
        }
        delete(&mut world, "b");
        world.settle();
        assert!(world.observed.backups.is_empty(), "its finalizer is gone");
        assert_eq!(world.storage.objects.len(), left, "{policy} {complete}");
        if left == 0 && complete {
            let deletes = world
                .storage
                .asked
                .iter()
                .filter(|asked| asked.starts_with("delete"));
            let first = deletes.min_by_key(|asked| !asked.ends_with("/manifest.json"));
            assert!(first.is_some_and(|first| first.ends_with("/manifest.json")));
        }
        let held = world
            .lives
            .values()
            .filter_map(|life| life.desired.as_ref());
        assert_eq!(held.filter(|desired| desired.snapshot.is_some()).count(), 0);
    }
}

#[test]
fn a_deletion_gives_up_a_storage_that_is_away() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "b");
    until_ended(&mut world, "b");
    set_policy(&mut world, "b", "Delete");
    world.settle();
    world.storage.refuses = Some(("Unavailable", true));
    delete(&mut world, "b");
    let (mut told, mut waited) = (false, false);
    for _ in 0..200 {
        waited |= said(&world, "b").message.contains("waits up to 5m");
        let plan = world.pass();
        let left = |p: &Planned| p.action.target() == "Event BackupObjectsLeft";
        told |= plan.actions.iter().any(left);
        if world.observed.backups.is_empty() {
            break;
        }
    }
    assert!(waited && told && world.observed.backups.is_empty());
}

/// Once a backup has finished, the operator may be uninstalled or its namespace deleted. A needless
/// finalizer would then block the backup's deletion.
#[test]
fn a_backup_that_has_ended_is_held_only_if_its_objects_go_with_it() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "good");
    until_ended(&mut world, "good");
    world.storage.failing.insert("ring-b-0".to_owned(), false);
    ask_for(&mut world, "bad");
    assert_eq!(
        until_ended(&mut world, "bad").phase,
        Some(BackupPhase::Failed)
    );
    for (policy, held) in [("Retain", false), ("Delete", true), ("Retain", false)] {
        for name in ["good", "bad"] {
            set_policy(&mut world, name, policy);
        }
        world.settle();
        let all = world.observed.backups.values();
        let needs_finalizer: Vec<bool> = all.map(has_finalizer).collect();
        assert_eq!(needs_finalizer, [held, held], "{policy}");
    }
}

#[test]
fn neither_a_pause_nor_a_restore_holds_a_deletion_up() {
    for paused in [true, false] {
        let mut world = with_backups(3, 1);
        world.storage.endless.push("ring-b-0".to_owned());
        ask_for(&mut world, "b");
        while orders(&world.pass()).is_empty() {}
        let key = format!("{}1-0.rdb", said(&world, "b").directory);
        world.storage.objects.insert(key, "a part of it".to_owned());
        if paused {
            world.edit(|spec| spec.paused = true);
        }
        let restore: DynomiteRestore = serde_json::from_value(json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
            "metadata": {"name": "back", "uid": "restore-uid"},
            "spec": {"cluster": "ring", "from": {"latest": true}},
            "status": {"phase": "Staging", "clusterUid": "cluster-uid"},
        }))
        .expect("a restore");
        delete(&mut world, "b");
        for _ in 0..10 {
            if !paused {
                let again = restore.clone();
                world.observed.restores.insert("back".to_owned(), again);
            }
            world.pass();
        }
        assert!(world.observed.backups.is_empty(), "paused: {paused}");
        assert!(world.storage.objects.is_empty(), "paused: {paused}");
    }
}

/// A backup must fail if its backup store is moved while it runs. Otherwise it would be split over
/// two locations.
#[test]
fn a_store_that_is_another_place_by_now_fails_the_backup_and_is_left_alone() {
    let changes: [fn(&mut dynomite_api::crd::BackupStore); 2] = [
        |store| store.s3.get_or_insert_default().bucket = "corrected".to_owned(),
        |store| store.prefix = "corrected".to_owned(),
    ];
    for change in changes {
        let mut world = with_backups(3, 2);
        world.edit(|spec| spec.backup.as_mut().expect("there is one").parallelism = 1);
        world.settle();
        ask_for(&mut world, "b");
        while !said(&world, "b").progress.starts_with('1') {
            world.pass();
        }
        let directory = said(&world, "b").directory;
        world.edit(|spec| change(&mut spec.backup.as_mut().expect("there is one").stores[0]));
        let status = until_ended(&mut world, "b");
        assert_eq!(status.phase, Some(BackupPhase::Failed));
        assert_eq!(status.reason, "StoreChanged", "{}", status.message);
        assert!(world.storage.objects.is_empty());
        let places: Vec<&String> = world.storage.places.iter().collect();
        assert_eq!(places, ["s3://backups/"]);
        assert!(world.storage.asked[0].contains(&directory));
        // The next backup goes to the backup store's new location.
        ask_for(&mut world, "next");
        let status = until_ended(&mut world, "next");
        assert_eq!(status.phase, Some(BackupPhase::Completed));
        assert!(status.location.contains("corrected"), "{}", status.location);
        assert_eq!(status.place, "", "nobody needs it any more");
    }
}

/// A backup must survive a rotation of the bucket's access keys, although the operator reads the
/// new keys some seconds after the old keys were revoked.
#[test]
fn keys_that_are_replaced_meanwhile_cost_attempts_and_not_the_backup() {
    let nodes = ["a", "b", "c"].map(|rack| [0, 1].map(|node| format!("ring-{rack}-{node}")));
    // Rotate the keys during the upload of the first token, and between the first token and the
    // second.
    for progress in ["0/2", "1/2"] {
        let mut world = with_backups(3, 2);
        world.edit(|spec| spec.backup.as_mut().expect("there is one").parallelism = 1);
        world.settle();
        world.storage.endless.push("ring-b-0".to_owned());
        ask_for(&mut world, "b");
        while said(&world, "b").stored_bytes != Some(400) {
            world.pass();
        }
        if progress == "1/2" {
            world.storage.endless.clear();
        }
        while said(&world, "b").progress != progress {
            world.pass();
        }
        let all = nodes.iter().flatten().map(|node| (node.clone(), false));
        world.storage.failing = all.collect();
        world.storage.endless.clear();
        let failures = |world: &FakeCluster| -> u32 {
            let tokens = said(world, "b").tokens;
            tokens.iter().map(|token| token.failures).sum()
        };
        while failures(&world) < 2 {
            world.pass();
            let status = said(&world, "b");
            assert_eq!(status.phase, Some(BackupPhase::Running), "{status:#?}");
        }
        world.storage.failing.clear();
        let status = until_ended(&mut world, "b");
        assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
    }
}

#[test]
fn a_restarted_operator_gives_the_same_snapshot_orders() {
    let mut world = with_backups(3, 2);
    ask_for(&mut world, "b");
    let mut seen = Vec::new();
    for _ in 0..40 {
        // Simulate that the operator restarts before each reconcile, and forgets its running
        // requests to the bucket.
        world.observed.bucket_tasks.clear();
        seen.extend(orders(&world.pass()));
    }
    // The operator never sees the result of a bucket request. All snapshots must still be taken,
    // and only the backup's manifest stays unwritten.
    seen.dedup();
    assert_eq!(seen.len(), 2, "{seen:?}");
    assert_eq!(said(&world, "b").phase, Some(BackupPhase::Writing));
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed));
}

/// The phase of a backup, if the backup exists and has a phase.
fn said_by(world: &FakeCluster, name: &str) -> Option<BackupPhase> {
    world.observed.backups.get(name)?.status.as_ref()?.phase
}

/// The status and the reason of the condition `BackupHealthy`.
fn healthy(world: &FakeCluster) -> (String, String) {
    let status = world.resource.status.clone().expect("it has one");
    let found = condition(&status.conditions, ConditionType::BackupHealthy);
    let found = found.expect("it has one");
    (found.status.clone(), found.reason.clone())
}

fn later(world: &mut FakeCluster, pause: SignedDuration) {
    world.now = world.now.checked_add(pause).expect("in range");
}

fn annotate(world: &mut FakeCluster, value: &str) {
    let annotations = world.resource.metadata.annotations.get_or_insert_default();
    annotations.insert("dynomite.io/backup".to_owned(), value.to_owned());
}

fn told(world: &mut FakeCluster) -> Vec<String> {
    let mut told = Vec::new();
    for _ in 0..20 {
        let plan = world.pass();
        let events = plan.actions.iter().map(|planned| planned.action.target());
        told.extend(events.filter(|target| target.starts_with("Event ")));
    }
    told
}

#[test]
fn an_annotation_asked_twice_makes_one_backup_and_is_taken_off() {
    let mut world = with_backups(3, 1);
    annotate(&mut world, "before-upgrade");
    while said_by(&world, "before-upgrade").is_none() {
        world.pass();
    }
    // The annotation must be removed before the backup finishes. Otherwise the request would be
    // refused, because a finished backup has that name.
    assert_eq!(world.cluster().backup_asked, None);
    annotate(&mut world, "before-upgrade");
    assert!(told(&mut world).contains(&"Event BackupRequested".to_owned()));
    assert_eq!(world.cluster().backup_asked, None);
    assert_eq!(world.observed.backups.len(), 1);
    let status = until_ended(&mut world, "before-upgrade");
    assert_eq!(status.phase, Some(BackupPhase::Completed));
    for wrong in ["Before Upgrade", "a..b", "a.-b", "a-.b", ".a", "a-"] {
        annotate(&mut world, wrong);
        assert_eq!(told(&mut world), ["Event BackupRefused"], "{wrong}");
    }
    assert_eq!(world.observed.backups.len(), 1);
}

/// A request such as "take a backup before we roll back" must not be satisfied by last month's
/// backup of the same name.
#[test]
fn an_ended_backup_does_not_fulfil_a_new_request() {
    for good in [true, false] {
        let mut world = with_backups(3, 1);
        if !good {
            world.storage.failing.insert("ring-b-0".to_owned(), false);
        }
        annotate(&mut world, "before-going-back");
        world.pass();
        until_ended(&mut world, "before-going-back");
        world.settle();
        annotate(&mut world, "before-going-back");
        assert_eq!(told(&mut world), ["Event BackupRefused"]);
        assert_eq!(world.cluster().backup_asked, None);
    }
}

#[test]
fn sizes_are_for_people() {
    for (bytes, text) in [
        (0, "0"),
        (999, "999"),
        (1536, "1.5Ki"),
        (5 << 30, "5.0Gi"),
        (200 << 20, "200Mi"),
    ] {
        assert_eq!(size(bytes), text);
    }
}

#[test]
fn a_ring_that_follows_takes_backups_without_its_home() {
    let mut world = with_backups(3, 1);
    world.follow_far();
    world.settle();
    world.far().is_away = true;
    ask_for(&mut world, "first");
    assert_eq!(
        until_ended(&mut world, "first").phase,
        Some(BackupPhase::Completed)
    );
}
