//! Tests point-in-time restores and the backups that are computed for them. Also tests the *undo
//! time*: the point in time to restore in order to undo a restore.

use dynomite_api::contract::{SnapshotReport, SnapshotState};
use dynomite_api::crd::{ConditionType, DynomiteBackupStatus, DynomiteRestoreStatus, condition};
use dynomite_snapshot::log::Head;
use dynomite_snapshot::manifest::Manifest;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;
use crate::capabilities::backup::{new_backup, status_of};
use crate::observed::Seen;

const SCRATCH: &str = "ring-scratch";

#[track_caller]
fn pass_until(world: &mut FakeCluster, holds: impl Fn(&FakeCluster) -> bool) {
    for _ in 0..200 {
        if holds(world) {
            return;
        }
        world.pass();
    }
    let status = derived(world);
    panic!(
        "it never happens: {} {:?}",
        status.message,
        world.plan().waits
    );
}

/// A ring with old data that archives its writes, and a time to which it can be restored.
fn archiving(nodes: u32) -> (FakeCluster, Timestamp) {
    let mut world = FakeCluster::with_log(2, nodes);
    world.stores.version = "7.0.15".to_owned();
    world.now += SignedDuration::from_millis(437);
    world.archive.is_unknown = true;
    world.settle();
    for life in world.lives.values_mut() {
        (life.data, life.keys) = ("old".to_owned(), 5);
    }
    world.archive.is_unknown = false;
    pass_until(&mut world, |it| !it.cluster().status_windows.is_empty());
    let time = world.now;
    world.settle();
    (world, time)
}

/// The status of the only backup that was computed for a point in time.
fn derived(world: &FakeCluster) -> DynomiteBackupStatus {
    let mut all = world.observed.backups.values();
    all.find(|it| it.spec.time.is_some())
        .map_or_default(status_of)
}

fn restored(world: &FakeCluster) -> DynomiteRestoreStatus {
    world.observed.restores[NAME]
        .status
        .clone()
        .unwrap_or_default()
}

fn make_backup(world: &mut FakeCluster, name: &str, time: Option<String>) {
    let mut backup = new_backup(&world.cluster(), name);
    backup.spec.time = time;
    world.act(&Action::MakeBackup(Box::new(backup)));
}

fn manifest_in(world: &FakeCluster, directory: &str) -> Manifest {
    let text = &world.storage.objects[&format!("{directory}manifest.json")];
    Manifest::read(text.as_bytes()).expect("it can be read")
}

fn until_slow_replay(world: &mut FakeCluster) {
    world.storage.slow_loads.insert(SCRATCH.to_owned());
    pass_until(world, |it| {
        derived(it).tokens.iter().any(|it| it.node == SCRATCH)
    });
}

#[test]
fn a_time_is_restored_through_a_derived_backup_also_after_a_loss_of_all_data() {
    let (whole, time) = archiving(2);
    let mut lost = whole.clone();
    lost::lose(&mut lost, "");
    for mut world in [Box::new(whole), Box::new(lost)] {
        ask(&mut world, &json!({"time": time}));
        until(&mut world, RestorePhase::Completed);
        let backup = derived(&world);
        assert_eq!(
            (backup.time, backup.replay),
            (time.to_string(), String::new())
        );
        assert_eq!(
            manifest_in(&world, &backup.directory).backup.time,
            Some(time)
        );
        assert_eq!(manifest_in(&world, &backup.base).format_version, 3);
        let status = restored(&world);
        assert_eq!(status.directory, backup.directory);
        assert_eq!(
            status.as_of.map(|it| it.0.as_second()),
            Some(time.as_second())
        );
        assert_eq!(data(&world), only("new"));
        assert!(world.observed.scratch.is_none());

        world.observed.backups.clear();
        let mut import = new_backup(&world.cluster(), "found");
        import.spec.directory = Some(backup.directory);
        world.act(&Action::MakeBackup(Box::new(import)));
        pass_until(&mut world, |it| {
            status_of(&it.observed.backups["found"]).time == time.to_string()
        });
    }
}

#[test]
fn a_restore_to_a_time_ends_the_same_after_a_crash_at_any_action() {
    let (mut world, time) = archiving(1);
    ask(&mut world, &json!({"time": time}));
    while phase(&world) < RestorePhase::Loading {
        let plan = world.plan();
        for planned in &plan.actions {
            world.act(&planned.action);
            let mut other = world.clone();
            other.observed.bucket_tasks.clear();
            other.tick();
            until(&mut other, RestorePhase::Loading);
            let status = restored(&other);
            assert_eq!(
                manifest_in(&other, &status.directory).backup.time,
                Some(time)
            );
            assert!(!status.undo_incomplete, "after {}", planned.why);
            assert_eq!(
                (other.observed.backups.len(), other.storage.scratches),
                (2, 1)
            );
        }
        world.publish(&plan);
        world.tick();
    }
    assert_eq!(phase(&world), RestorePhase::Loading, "{}", message(&world));
}

#[test]
fn an_impossible_time_or_a_damaged_segment_fails_before_any_node_gets_an_order() {
    let (world, time) = archiving(1);
    for (text, reason, hint) in [
        ("2020-01-01T00:00:00", "Invalid", "2026-01-01T"),
        (
            "2020-01-01T00:00:00+01:00",
            "TimeNotArchived",
            "2026-01-01T",
        ),
        ("2030-01-01T00:00:00Z", "TimeNotArchived", "2026-01-01T"),
        (
            &time.to_string(),
            "Damaged",
            "Nothing was changed. If the ring serves, wait for its new base",
        ),
    ] {
        let mut world = world.clone();
        world.storage.damaged = Some("Damaged");
        ask(&mut world, &json!({"time": text}));
        assert!(!until(&mut world, RestorePhase::Failed).contains(&RestorePhase::Staging));
        let said = message(&world);
        assert!(said.starts_with(reason) && said.contains(hint), "{said}");
    }
}

#[test]
fn an_unknown_token_fails_before_the_replay() {
    let (mut world, time) = archiving(1);
    ask(&mut world, &json!({"time": time}));
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    restore.spec.tokens = vec![dynomite_api::Token(42)];
    until(&mut world, RestorePhase::Failed);
    assert!(message(&world).contains("no token 42"));
    assert_eq!(derived(&world).phase, None);
}

#[test]
fn after_a_failed_replay_only_a_new_base_allows_an_undo() {
    let says = |world: &FakeCluster, value: &str, words: &str| {
        let status = world.resource.status.as_ref().expect("a status");
        condition(&status.conditions, ConditionType::LogArchived)
            .is_some_and(|it| it.status == value && it.message.contains(words))
    };
    let (mut world, time) = archiving(1);
    world.storage.damaged = Some("Damaged");
    make_backup(&mut world, "broken", Some(time.to_string()));
    pass_until(&mut world, |it| derived(it).reason == "Damaged");
    world.storage.damaged = None;

    let mut hasty = world.clone();
    ask(&mut hasty, &json!({"time": time}));
    until(&mut hasty, RestorePhase::Completed);
    let status = restored(&hasty);
    assert!(status.undo_incomplete && status.undo_time.is_empty());
    assert!(status.message.contains("Do not count on an undo"));

    pass_until(&mut world, |it| {
        says(it, "False", "broken could not replay")
    });
    pass_until(&mut world, |it| says(it, "True", "Earlier times may fail"));
    world.settle();
    assert_eq!(world.observed.backups.len(), 3);
    ask(&mut world, &json!({"time": time}));
    until(&mut world, RestorePhase::Completed);
    let status = restored(&world);
    assert!(!status.undo_incomplete);
    make_backup(&mut world, "undo", Some(status.undo_time));
    let backup = |world: &FakeCluster, name: &str| status_of(&world.observed.backups[name]);
    pass_until(&mut world, |it| backup(it, "undo").reason == "Completed");
    assert_ne!(backup(&world, "undo").base, backup(&world, "broken").base);
}

#[test]
fn a_time_just_after_the_archive_waits_for_the_next_upload_but_not_for_ever() {
    let (mut world, _) = archiving(1);
    world.archive.is_unknown = true;
    world.pass();
    let time = world.now.to_string();
    make_backup(&mut world, "now", Some(time));
    pass_until(&mut world, |it| derived(it).reason == "AwaitsUpload");
    pass_until(&mut world.clone(), |it| {
        derived(it).reason == "TimeNotArchived"
    });
    world.archive.is_unknown = false;
    pass_until(&mut world, |it| derived(it).reason == "Completed");
}

#[test]
fn a_replay_may_last_while_it_makes_progress_and_gets_a_new_pod_otherwise() {
    let (mut world, time) = archiving(1);
    ask(&mut world, &json!({"time": time}));
    until_slow_replay(&mut world);
    for bytes in 1..20 {
        let backup = derived(&world).id;
        if let Some(Seen::Known(report)) = world.observed.scratch.as_mut().map(|it| &mut it.report)
        {
            report.snapshot = Some(SnapshotReport {
                backup,
                attempt: 0,
                started_at: time,
                bytes: bytes << 30,
                stored_bytes: 0,
                state: SnapshotState::Running,
            });
        }
        world.now += SignedDuration::from_mins(50);
        world.pass();
    }
    assert!(message(&world).contains("18.0Gi"), "{}", message(&world));
    world.now += SignedDuration::from_mins(61);
    let first = derived(&world).tokens[0].pod_uid.clone();
    pass_until(&mut world, |it| derived(it).tokens[0].pod_uid != first);
    world.observed.scratch = None;
    world.storage.slow_loads.clear();

    let mut unscheduled = world.clone();
    unscheduled.storage.no_scratch = true;
    pass_until(&mut unscheduled, |it| derived(it).reason == "ScratchStarts");
    unscheduled.now += SignedDuration::from_mins(61);
    until(&mut unscheduled, RestorePhase::Failed);

    until(&mut world, RestorePhase::Completed);
    assert_eq!(derived(&world).tokens[0].attempt, 2);
}

#[test]
fn an_abort_or_a_deletion_cancels_the_replay() {
    let (mut world, time) = archiving(2);
    ask(&mut world, &json!({"time": time}));
    pass_until(&mut world, |it| derived(it).progress == "1/2");
    until_slow_replay(&mut world);
    let is_gone = |it: &FakeCluster| derived(it).phase.is_none() && it.observed.scratch.is_none();

    let mut aborted = world.clone();
    aborted
        .observed
        .restores
        .get_mut(NAME)
        .expect("it is there")
        .spec
        .abort = true;
    pass_until(&mut aborted, is_gone);

    let directory = derived(&world).directory;
    let has_objects = |it: &FakeCluster| {
        it.storage
            .objects
            .keys()
            .any(|it| it.starts_with(&directory))
    };
    assert!(has_objects(&world));
    for backup in world
        .observed
        .backups
        .values_mut()
        .filter(|it| it.spec.time.is_some())
    {
        backup.metadata.deletion_timestamp = Some(Time(world.now));
    }
    pass_until(&mut world, is_gone);
    assert!(message(&world).starts_with("BackupGone") && !has_objects(&world));
}

#[test]
fn a_derivation_takes_the_pod_of_a_verification_and_runs_beside_backups_and_restores() {
    let (mut world, time) = archiving(1);
    world
        .storage
        .slow_loads
        .extend([SCRATCH, "ring-a-0"].map(str::to_owned));
    for base in world.observed.backups.values_mut() {
        base.spec.verify = Some(true);
    }
    pass_until(&mut world, |it| it.observed.scratch.is_some());
    make_backup(&mut world, "then", Some(time.to_string()));
    until_slow_replay(&mut world);
    make_backup(&mut world, "today", None);
    pass_until(&mut world, |it| {
        status_of(&it.observed.backups["today"]).reason == "Completed"
    });
    ask(&mut world, &json!({"backup": "today"}));
    until(&mut world, RestorePhase::Loading);
    world.storage.slow_loads.remove(SCRATCH);
    pass_until(&mut world, |it| derived(it).reason == "Completed");
    world.storage.slow_loads.clear();
    until(&mut world, RestorePhase::Completed);
    pass_until(&mut world, |it| {
        it.observed
            .backups
            .values()
            .any(|it| status_of(it).verified_at.is_some())
    });

    // The nodes must not be sent the snapshots' log positions, because sidecars of older releases
    // reject unknown fields.
    let status = restored(&world);
    let loads = world
        .storage
        .asked
        .iter()
        .filter(|it| it.starts_with("Load"));
    assert!(
        loads
            .chain([&status.tokens[0].load])
            .all(|it| !it.contains("\"log\""))
    );
}

#[test]
fn a_new_ring_of_the_same_name_begins_with_a_time_also_after_a_failed_attempt() {
    const FIRST: &str = "ring-bootstrap";
    let (old, _) = archiving(2);
    let mut world = FakeCluster::with_log(2, 1);
    world.stores.version = "7.0.15".to_owned();
    (world.now, world.storage) = (old.now, old.storage);
    world.resource.metadata.uid = Some("new-uid".to_owned());
    let spec = &mut world.resource.spec;
    spec.backup.as_mut().expect("it has stores").log = None;
    let from = json!({"restoreFrom": {"from": {"time": "latest"}}});
    spec.bootstrap = serde_json::from_value(from).expect("a source");
    let phase = |it: &FakeCluster| it.observed.restores.get(FIRST).map(restores::phase);
    world.storage.damaged_objects.insert("ring-a-0".to_owned());
    pass_until(&mut world, |it| phase(it) == Some(RestorePhase::Failed));
    let ring = manifest_in(&world, &derived(&world).directory).ring;
    assert_eq!((ring.uid.as_str(), ring.tokens.len()), ("new-uid", 2));

    world.storage.damaged_objects.clear();
    world.observed.restores.clear();
    pass_until(&mut world, |it| phase(it).is_some());
    let again = world.observed.restores.get_mut(FIRST).expect("it is there");
    again.metadata.uid = Some("second-uid".to_owned());
    pass_until(&mut world, |it| phase(it) == Some(RestorePhase::Completed));
    assert_eq!((data(&world), world.storage.scratches), (only("new"), 2));
}

#[test]
fn the_undo_time_has_the_last_write_of_every_token() {
    let (mut world, _) = archiving(2);
    ask(&mut world, &json!({"latest": true}));
    until(&mut world, RestorePhase::Holding);
    // One token serves a little longer than the other.
    let (chain, head, _) = world.archive.chains.values_mut().next().expect("a chain");
    head.until += SignedDuration::from_millis(700);
    let last_write = head.until + SignedDuration::from_millis(1);
    world
        .storage
        .objects
        .insert(chain.head_key(), head.write(chain));
    until(&mut world, RestorePhase::Completed);
    assert!(
        message(&world).ends_with(&format!("{{time: \"{last_write}\"}}")),
        "{}",
        message(&world)
    );
    make_backup(&mut world, "undo", Some(last_write.to_string()));
    pass_until(&mut world, |it| derived(it).reason == "Completed");
}

#[test]
fn a_restore_goes_on_without_the_last_upload_and_extends_no_chain_then() {
    let (mut away, _) = archiving(2);
    ask(&mut away, &json!({"latest": true}));
    until(&mut away, RestorePhase::Holding);
    let mut broken = away.clone();
    away.storage.refuses = Some(("Unavailable", true));
    let (chain, head, _) = broken.archive.chains.values_mut().next().expect("a chain");
    head.until -= SignedDuration::from_secs(20);
    broken
        .storage
        .objects
        .insert(chain.head_key(), head.write(chain));
    for mut world in [Box::new(away), Box::new(broken)] {
        let since = world.now;
        until(&mut world, RestorePhase::Loading);
        assert!(world.now.duration_since(since) < SignedDuration::from_secs(40));
        for (chain, head, _) in world.archive.chains.values() {
            let stored = Head::read(chain, world.storage.objects[&chain.head_key()].as_bytes());
            assert_eq!(stored.expect("a head").until, head.until);
        }
        until(&mut world, RestorePhase::Completed);
        assert!(
            message(&world).contains("do not come back"),
            "{}",
            message(&world)
        );
    }
}
