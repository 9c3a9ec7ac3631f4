//! Tests of backup verification in the fake cluster.

use dynomite_api::crd::{CONDITION_VERIFIED, VerificationPhase};

use super::*;
use crate::capabilities::backup::damaged_backups::is_refuted;

fn verifying(rule: serde_json::Value) -> FakeCluster {
    let mut world = with_backups(3, 2);
    world.edit(|spec| {
        let backup = spec.backup.as_mut().expect("it has one");
        backup.verify = serde_json::from_value(rule).expect("a rule");
    });
    world.settle();
    world
}

fn verification(world: &FakeCluster, name: &str) -> Option<(VerificationPhase, String)> {
    let verification = said(world, name).verification?;
    Some((verification.phase, verification.reason))
}

/// Reconciles until the verification has finished and its temporary pod is gone.
fn until_verified(world: &mut FakeCluster, name: &str) -> DynomiteBackupStatus {
    for _ in 0..300 {
        world.pass();
        let ended = verification(world, name);
        let ended = ended.is_some_and(|(phase, _)| phase != VerificationPhase::Running);
        if ended && world.observed.scratch.is_none() {
            return said(world, name);
        }
    }
    panic!("it does not end: {:#?}", said(world, name));
}

fn condition_of(status: &DynomiteBackupStatus) -> (&str, &str) {
    let found = status
        .conditions
        .iter()
        .find(|c| c.type_ == CONDITION_VERIFIED);
    let found = found.expect("it has one");
    (&found.status, &found.reason)
}

#[test]
fn each_token_of_a_completed_backup_is_loaded_and_the_pod_is_gone() {
    let mut world = verifying(json!({}));
    ask_for(&mut world, "nightly");
    let status = until_verified(&mut world, "nightly");
    let verification = status.verification.clone().expect("it has one");
    assert_eq!(verification.phase, VerificationPhase::Verified);
    assert_eq!((verification.tokens.len(), verification.keys), (2, 18));
    assert_eq!(condition_of(&status), ("True", "Loaded"));
    assert!(status.verified_at.is_some());
    world.settle();
    assert!(world.plan().actions.is_empty());
    let backup = world
        .resource
        .status
        .clone()
        .and_then(|status| status.backup);
    assert_eq!(backup.expect("it has one").last_verified, "nightly");
    assert_eq!(
        healthy(&world),
        ("True".to_owned(), "LastCompleted".to_owned())
    );
    assert_eq!(world.storage.scratches, 1);
}

#[test]
fn without_a_rule_only_those_that_ask_for_it_are_loaded() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "a");
    until_ended(&mut world, "a");
    world.settle();
    assert_eq!(verification(&world, "a"), None);
    let ask = |world: &mut FakeCluster, verify| {
        let backup = world.observed.backups.get_mut("a").expect("it is there");
        backup.spec.verify = verify;
    };
    ask(&mut world, Some(true));
    until_verified(&mut world, "a");
    // `false` clears the result, and `true` verifies again.
    ask(&mut world, Some(false));
    world.settle();
    assert_eq!(verification(&world, "a"), None);
    ask(&mut world, Some(true));
    until_verified(&mut world, "a");
    assert_eq!(world.storage.scratches, 2);
}

#[test]
fn a_backup_that_differs_from_its_manifest_fails_its_verification() {
    let mut world = verifying(json!({}));
    world.storage.damaged = Some("DigestDiffers");
    ask_for(&mut world, "bad");
    let status = until_verified(&mut world, "bad");
    assert_eq!(status.phase, Some(BackupPhase::Completed));
    assert_eq!(condition_of(&status), ("False", "DigestDiffers"));
    assert_eq!(status.verified_at, None);
    world.settle();
    let expected = ("False".to_owned(), "VerificationFailed".to_owned());
    assert_eq!(healthy(&world), expected);
    // The next backup that passes verification makes `BackupHealthy` true again.
    world.storage.damaged = None;
    ask_for(&mut world, "good");
    until_verified(&mut world, "good");
    world.settle();
    assert_eq!(healthy(&world).0, "True");
}

#[test]
fn a_manifest_that_was_changed_is_found() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "a");
    let status = until_ended(&mut world, "a");
    let key = format!("{}manifest.json", status.directory);
    world
        .storage
        .objects
        .get_mut(&key)
        .expect("it is there")
        .push(' ');
    world
        .observed
        .backups
        .get_mut("a")
        .expect("it is there")
        .spec
        .verify = Some(true);
    let status = until_verified(&mut world, "a");
    assert_eq!(condition_of(&status), ("False", "ManifestChanged"));
}

#[test]
fn a_scratch_store_that_never_starts_is_given_up_and_said() {
    let mut world = verifying(json!({}));
    world.storage.no_scratch = true;
    ask_for(&mut world, "a");
    until_ended(&mut world, "a");
    for _ in 0..5 {
        world.pass();
    }
    assert_eq!(condition_of(&said(&world, "a")), ("Unknown", "Going"));
    world.now = world
        .now
        .checked_add(SignedDuration::from_hours(1))
        .expect("in range");
    let status = until_verified(&mut world, "a");
    assert_eq!(condition_of(&status), ("False", "ScratchStarts"));
}

/// Credentials may be rotated during a verification. That does not make the backup damaged.
#[test]
fn a_storage_that_refuses_for_some_minutes_refutes_no_backup() {
    // Deny access either before the backup's manifest is read, or between the first token and the
    // second.
    for (loaded, minutes, comes) in [
        (0, 10, ("True", "Loaded")),
        (1, 10, ("True", "Loaded")),
        (0, 35, ("False", "Forbidden")),
        (1, 35, ("False", "Forbidden")),
    ] {
        let mut world = verifying(json!({}));
        ask_for(&mut world, "a");
        let done = |world: &FakeCluster| said(world, "a").verification.map(|it| it.tokens.len());
        while done(&world) != Some(loaded) || world.observed.scratch.is_none() {
            world.pass();
        }
        world.storage.refuses = Some(("Forbidden", false));
        let until = world.now + SignedDuration::from_mins(minutes);
        while world.now < until {
            world.pass();
        }
        world.storage.refuses = None;
        let status = until_verified(&mut world, "a");
        assert_eq!(condition_of(&status), comes, "{loaded} {minutes}");
    }
}

#[test]
fn an_unneeded_scratch_pod_is_deleted_and_a_lost_pod_is_created_again() {
    let mut world = verifying(json!({}));
    ask_for(&mut world, "a");
    while world.observed.scratch.is_none() {
        world.pass();
    }
    // The pod that verifies the backup disappears with its Kubernetes node.
    world.observed.scratch = None;
    while world.observed.scratch.is_none() {
        world.pass();
    }
    // The backup is deleted while it is loaded.
    world.observed.backups.clear();
    world.pass();
    assert!(world.observed.scratch.is_none());
    assert_eq!(world.storage.scratches, 2);
}

#[test]
fn within_the_interval_none_is_loaded() {
    let mut world = verifying(json!({"interval": "1d"}));
    ask_for(&mut world, "first");
    until_verified(&mut world, "first");
    ask_for(&mut world, "second");
    until_ended(&mut world, "second");
    world.settle();
    assert_eq!(verification(&world, "second"), None);
    world.now = world
        .now
        .checked_add(SignedDuration::from_hours(25))
        .expect("in range");
    until_verified(&mut world, "second");
}

#[test]
fn a_report_that_is_missed_once_ends_nothing() {
    let mut world = verifying(json!({}));
    ask_for(&mut world, "a");
    while world.observed.scratch.is_none() {
        world.pass();
    }
    let scratch = world.observed.scratch.as_mut().expect("it is there");
    let report = std::mem::replace(&mut scratch.report, Seen::Unknown("mute".to_owned()));
    world.pass();
    assert!(
        said(&world, "a")
            .verification
            .expect("it goes on")
            .missing_since
            .is_some()
    );
    world.observed.scratch.as_mut().expect("it stays").report = report;
    let status = until_verified(&mut world, "a");
    assert_eq!(condition_of(&status).0, "True");
}

/// With `retention.count: 2`, the older, good backup must be kept, and a restore of `latest` must
/// choose it.
#[test]
fn a_damaged_backup_counts_neither_for_retention_nor_as_the_latest() {
    let mut world = with_backups(3, 1);
    world.edit(|spec| {
        let backup = spec.backup.as_mut().expect("there is one");
        backup.retention = serde_json::from_value(json!({"count": 2})).expect("rules");
    });
    world.settle();
    for name in ["good", "refuted"] {
        ask_for(&mut world, name);
        until_ended(&mut world, name);
        world.settle();
    }
    world.storage.damaged = Some("DigestDiffers");
    let backup = world.observed.backups.get_mut("refuted");
    backup.expect("it is there").spec.verify = Some(true);
    until_verified(&mut world, "refuted");
    ask_for(&mut world, "new");
    until_ended(&mut world, "new");
    world.settle();
    let left: Vec<&String> = world.observed.backups.keys().collect();
    assert_eq!(left, ["good", "new", "refuted"]);
    // Without the backup `new`, the backup `good` is the latest.
    delete(&mut world, "new");
    world
        .storage
        .objects
        .retain(|key, _| !key.contains("-new/"));
    for object in world.storage.objects.values_mut() {
        *object = object.replace("REDIS0010", "REDIS0009");
    }
    let restore: DynomiteRestore = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"name": "back", "namespace": "data", "uid": "restore-uid"},
        "spec": {"cluster": "ring", "from": {"latest": true}},
    }))
    .expect("a restore");
    world.observed.restores.insert("back".to_owned(), restore);
    world.observed.bucket_tasks.clear();
    for _ in 0..20 {
        world.pass();
    }
    let status = world.observed.restores["back"].status.clone();
    let status = status.expect("it has one");
    assert!(status.backup.ends_with("-good"), "{status:?}");
}

/// A failed decryption must not mark a backup as damaged, because only the key in the Secret may be
/// wrong.
#[test]
fn a_backup_that_cannot_be_decrypted_is_not_taken_for_damaged() {
    for (encrypted, reason) in [(true, "NotDecrypted"), (false, "Damaged")] {
        let mut world = verifying(json!({}));
        let key = json!({"keySecret": "keys", "keyId": "one"});
        let key = serde_json::from_value(key).expect("a key");
        world.edit(|spec| {
            spec.backup.as_mut().expect("stores").encryption = encrypted.then_some(key);
        });
        let credentials = &mut world.observed.store_credentials;
        credentials.insert("s3".to_owned(), Seen::Known("version-1".to_owned()));
        world.storage.damaged = Some("Damaged");
        ask_for(&mut world, "a");
        let status = until_verified(&mut world, "a");
        assert_eq!(condition_of(&status), ("False", reason));
        assert_eq!(is_refuted(&world.observed.backups["a"]), !encrypted);
    }
}
