//! Tests that backups, verifications and imports never wait for ever.

use dynomite_api::annotations::ANNOTATION_CATALOG;
use dynomite_api::crd::{CONDITION_FINISHED, VerificationPhase};

use super::*;
use crate::capabilities::backup::damaged_backups::is_refuted;
use crate::objects::{self, Images};

/// Advances the clock by this many minutes, with one reconcile per minute.
fn wait(world: &mut FakeCluster, minutes: u32) {
    for _ in 0..minutes {
        world.pass();
        world.now += SignedDuration::from_secs(55);
    }
}

fn lose_secret(world: &mut FakeCluster) {
    let backup = world.resource.spec.backup.as_mut().expect("it has stores");
    backup.stores[0].credentials_secret = Some("keys".to_owned());
    let gone = Seen::Unknown("Secret keys does not exist".to_owned());
    world
        .observed
        .store_credentials
        .insert("s3".to_owned(), gone);
}

fn lose_bucket(world: &mut FakeCluster) {
    world.storage.refuses = Some(("Unavailable", true));
}

fn is_finished(world: &FakeCluster) -> bool {
    let conditions = said(world, "b").conditions;
    conditions
        .iter()
        .any(|c| c.type_ == CONDITION_FINISHED && c.status == "True")
}

type Fault = fn(&mut FakeCluster);

#[test]
fn a_blocked_backup_fails_in_every_phase_and_names_the_cause() {
    use BackupPhase::{Running, Writing};
    let no_stores: Fault = |world| world.resource.spec.backup = None;
    let silent: Fault = |world| {
        world.mute = world.lives.keys().cloned().collect();
        world.observed.bucket_tasks.clear();
        world.tick();
    };
    let table = [
        (None, no_stores, 5, "spec.backup.stores"),
        (None, lose_secret, 5, "Secret keys"),
        (Some(Running), lose_secret, 5, "Secret keys"),
        (Some(Running), silent, 60, "ring-a-0"),
        (Some(Writing), lose_secret, 30, "Secret keys"),
        (Some(Writing), silent, 30, "no node"),
    ];
    for (phase, fault, limit, cause) in table {
        let mut world = with_backups(3, 1);
        ask_for(&mut world, "b");
        while said(&world, "b").phase != phase {
            world.pass();
        }
        fault(&mut world);
        wait(&mut world, limit);
        assert!(!is_finished(&world), "{phase:?} {cause}: too early");
        wait(&mut world, 4);
        let status = said(&world, "b");
        assert_eq!(status.phase, Some(BackupPhase::Failed), "{status:#?}");
        assert!(
            is_finished(&world) && status.message.contains(cause),
            "{status:#?}"
        );
    }
}

#[test]
fn a_snapshot_or_a_copy_that_never_ends_does_not_block_the_backup() {
    let snapshot: Fault = |world| world.storage.endless.push("ring-b-0".to_owned());
    let copy: Fault = |world| {
        world.crash_store("ring-a-0");
        while !world.lives["ring-a-0"].warming {
            world.pass();
        }
        world.slow.push("ring-a-0".to_owned());
    };
    for fault in [snapshot, copy] {
        let mut world = with_backups(3, 1);
        fault(&mut world);
        ask_for(&mut world, "b");
        wait(&mut world, 80);
        assert_eq!(said(&world, "b").phase, Some(BackupPhase::Completed));
    }
}

#[test]
fn a_backup_that_an_older_operator_completed_gets_the_condition_finished() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "b");
    until_ended(&mut world, "b");
    world.settle();
    assert!(is_finished(&world));
    let before = said(&world, "b");
    let backup = world.observed.backups.get_mut("b").expect("it is there");
    backup
        .status
        .as_mut()
        .expect("a status")
        .conditions
        .retain(|c| c.type_ != CONDITION_FINISHED);
    world.settle();
    assert_eq!(said(&world, "b"), before);
}

#[test]
fn a_verification_without_its_key_or_bucket_fails_and_the_next_goes_on() {
    for (reason, limit) in [("EncryptionKeyMissing", 5), ("Unavailable", 30)] {
        let mut world = with_backups(3, 1);
        for name in ["b", "next"] {
            ask_for(&mut world, name);
            until_ended(&mut world, name);
        }
        for backup in world.observed.backups.values_mut() {
            backup.spec.verify = Some(true);
        }
        wait(&mut world, 3);
        world.storage.refuses = Some((reason, true));
        wait(&mut world, limit + 4);
        let ended = said(&world, "b").verification.expect("it began");
        assert_eq!(
            (ended.phase, &*ended.reason),
            (VerificationPhase::Failed, reason)
        );
        assert!(!is_refuted(&world.observed.backups["b"]));
        world.storage.refuses = None;
        wait(&mut world, 12);
        assert!(said(&world, "next").verified_at.is_some());
    }
}

#[test]
fn a_catalog_is_answered_without_secret_or_bucket_and_after_a_slow_listing() {
    let slow: Fault = |world| {
        world.storage.page = Some(1);
        let objects = (0..30).map(|n| (format!("team/data/ring/{n}"), String::new()));
        world.storage.objects.extend(objects);
    };
    for (fault, expected) in [
        (slow, "CatalogRebuilt"),
        (lose_secret, "CatalogRefused"),
        (lose_bucket, "CatalogRefused"),
    ] {
        let mut world = with_backups(1, 1);
        fault(&mut world);
        let annotations = world.resource.metadata.annotations.get_or_insert_default();
        annotations.insert(ANNOTATION_CATALOG.to_owned(), "rebuild".to_owned());
        let mut actions = (0..70).flat_map(|_| world.pass().actions);
        let told = actions.any(
            |planned| matches!(planned.action, Action::Event { reason, .. } if reason == expected),
        );
        assert!(told, "{expected}");
    }
}

#[test]
fn a_proxy_may_change_during_a_backup_and_no_old_sidecar_bypasses_it() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "b");
    wait(&mut world, 3);
    let proxy = serde_json::from_value(json!({"url": "proxy:3128"})).expect("a proxy");
    world.edit(|spec| spec.backup.as_mut().expect("stores").stores[0].proxy = proxy);
    assert_eq!(
        until_ended(&mut world, "b").phase,
        Some(BackupPhase::Completed)
    );
    if let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") {
        report.features.clear();
    }
    let refusal = place(&world.cluster(), &world.observed, "s3").expect_err("no place");
    assert!(
        refusal
            .message()
            .contains("ring-b-0 is too old for a proxy")
    );
}

#[test]
fn the_scratch_pod_has_the_label_of_a_workload_identity() {
    const LABEL: &str = "azure.workload.identity/use";
    let mut world = with_backups(1, 1);
    ask_for(&mut world, "b");
    world.edit(|spec| spec.pod.labels = pairs([(LABEL, "true")]));
    let cluster = world.cluster();
    let images = Images::of_installation(&cluster);
    let pod = objects::scratch(&cluster, &images, &[], &world.observed.backups["b"], 1);
    assert_eq!(pod.metadata.labels.expect("labels")[LABEL], "true");
}

#[test]
fn a_secret_that_is_missing_for_a_moment_does_not_end_a_long_wait() {
    let blink = |world: &mut FakeCluster| {
        lose_secret(world);
        wait(world, 2);
        let known = Seen::Known("version-1".to_owned());
        let credentials = &mut world.observed.store_credentials;
        credentials.insert("s3".to_owned(), known);
    };
    let mut world = with_backups(3, 1);
    world.mute = world.lives.keys().cloned().collect();
    world.tick();
    ask_for(&mut world, "b");
    wait(&mut world, 12);
    blink(&mut world);
    world.mute.clear();
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");

    world.storage.no_scratch = true;
    let backup = world.observed.backups.get_mut("b").expect("it is there");
    backup.spec.verify = Some(true);
    wait(&mut world, 12);
    blink(&mut world);
    let verification = said(&world, "b").verification.expect("it began");
    assert_eq!(verification.phase, VerificationPhase::Running);
}

#[test]
fn a_backup_of_a_ring_that_the_operator_leaves_alone_says_why_and_ends() {
    for resumed in [false, true] {
        let mut world = with_backups(3, 1);
        world.edit(|spec| spec.paused = true);
        ask_for(&mut world, "b");
        wait(&mut world, 55);
        let status = said(&world, "b");
        assert_eq!(status.phase, Some(BackupPhase::Pending));
        assert!(status.message.contains("spec.paused"), "{status:?}");
        world.edit(|spec| spec.paused = !resumed);
        wait(&mut world, 15);
        assert!(is_finished(&world));
        let completed = said(&world, "b").phase == Some(BackupPhase::Completed);
        assert_eq!(completed, resumed);
    }
}
