//! Tests scheduled backups, and backups that cannot begin.

use super::*;

const DAY: SignedDuration = SignedDuration::from_hours(24);

fn schedule(world: &mut FakeCluster, name: &str, cron: &str) {
    world.edit(|spec| {
        let schedules = json!([{"name": name, "cron": cron, "timeZone": "UTC"}]);
        let backup = spec.backup.as_mut().expect("there is one");
        backup.schedules = serde_json::from_value(schedules).expect("schedules");
    });
    world.settle();
}

#[test]
fn a_schedule_makes_one_backup_for_each_time_also_when_it_was_deleted() {
    let mut world = with_backups(3, 1);
    schedule(&mut world, "often", "*/30 * * * *");
    assert!(
        world.observed.backups.is_empty(),
        "only times after it was made count"
    );
    assert_eq!(healthy(&world).0, "Unknown");
    for count in 1..=2 {
        later(&mut world, SignedDuration::from_mins(30));
        told(&mut world);
        assert_eq!(world.observed.backups.len(), count);
    }
    assert_eq!(healthy(&world).0, "True");
    let name = world
        .observed
        .backups
        .keys()
        .next_back()
        .expect("two")
        .clone();
    assert!(name.starts_with("ring.often-2026"), "{name}");
    world.observed.backups.clear();
    told(&mut world);
    assert!(world.observed.backups.is_empty(), "it is not taken again");
}

/// Blocked nightly backups must not pile up. They would all run at the same moment, and retention
/// would then delete all earlier backups.
#[test]
fn nights_without_the_secret_fail_and_leave_no_queue_of_backups() {
    let mut world = with_backups(3, 1);
    let secret = |world: &mut FakeCluster, seen| {
        let all = &mut world.observed.store_credentials;
        all.insert("s3".to_owned(), seen);
    };
    world.edit(|spec| {
        let backup = spec.backup.as_mut().expect("there is one");
        backup.stores[0].credentials_secret = Some("keys".to_owned());
    });
    secret(&mut world, Seen::Known("1".to_owned()));
    schedule(&mut world, "nightly", "30 2 * * *");
    let gone = "Secret keys does not exist".to_owned();
    secret(&mut world, Seen::Unknown(gone.clone()));
    for _ in 0..10 {
        later(&mut world, DAY);
        told(&mut world);
        assert_eq!(
            world
                .observed
                .backups
                .values()
                .filter(|b| is_active(b))
                .count(),
            1
        );
    }
    assert_eq!(
        healthy(&world),
        ("False".to_owned(), "CredentialsUnknown".to_owned())
    );
    let (_, _, message) = health(&world.cluster(), &world.observed, world.now).expect("stores");
    assert!(message.contains(&gone), "{message}");
    secret(&mut world, Seen::Known("2".to_owned()));
    told(&mut world);
    world.settle();
    let completed = |world: &FakeCluster| {
        let all = world.observed.backups.values().map(status_of);
        all.filter(|status| status.phase == Some(BackupPhase::Completed))
            .count()
    };
    assert_eq!(completed(&world), 1, "it has made up for all of them");
    assert_eq!(healthy(&world).0, "True");
    later(&mut world, DAY);
    told(&mut world);
    world.settle();
    assert_eq!(completed(&world), 2);
}

#[test]
fn a_backup_that_has_begun_and_stands_still_is_told_too() {
    let mut world = with_backups(3, 1);
    world.storage.endless.push("ring-b-0".to_owned());
    ask_for(&mut world, "b");
    while orders(&world.pass()).is_empty() {}
    told(&mut world);
    // Pause the ring, or the next node would take over the snapshot after an hour.
    world.edit(|spec| spec.paused = true);
    for (minutes, said) in [(50, "NoBackupYet"), (15, "BackupWaits")] {
        later(&mut world, SignedDuration::from_mins(minutes));
        world.pass();
        assert_eq!(healthy(&world).1, said);
    }
}

#[test]
fn while_all_schedules_are_suspended_people_get_their_backups() {
    let mut world = with_backups(3, 1);
    schedule(&mut world, "nightly", "30 2 * * *");
    let suspend = |world: &mut FakeCluster, suspend| {
        world.edit(|spec| spec.backup.as_mut().expect("there is one").suspend = suspend);
        told(world);
    };
    suspend(&mut world, true);
    later(&mut world, DAY);
    told(&mut world);
    assert!(world.observed.backups.is_empty());
    ask_for(&mut world, "asked-for");
    let status = until_ended(&mut world, "asked-for");
    assert_eq!(status.phase, Some(BackupPhase::Completed));
    suspend(&mut world, false);
    assert_eq!(world.observed.backups.len(), 2);
}

#[test]
fn a_store_that_cannot_be_opened_is_told_before_the_first_backup() {
    let mut world = with_backups(3, 1);
    schedule(&mut world, "nightly", "30 2 * * *");
    let gone = "Secret keys does not exist: make it".to_owned();
    let seen = &mut world.observed.store_credentials;
    seen.insert("s3".to_owned(), Seen::Unknown(gone.clone()));
    let (is, reason, message) =
        health(&world.cluster(), &world.observed, world.now).expect("stores");
    assert_eq!((is, reason), (Some(false), "CredentialsUnknown"));
    assert!(message.contains(&gone), "{message}");
}

#[test]
fn argo_cd_may_not_prune_the_backups_that_the_operator_makes() {
    const OPTIONS: &str = "argocd.argoproj.io/sync-options";
    let mut world = with_backups(3, 1);
    schedule(&mut world, "often", "*/30 * * * *");
    later(&mut world, SignedDuration::from_mins(30));
    // The first iteration removes the annotation, as if an older operator had created the backup.
    for _ in 0..2 {
        told(&mut world);
        let backup = world
            .observed
            .backups
            .values_mut()
            .next()
            .expect("a backup");
        let options = backup
            .metadata
            .annotations
            .get_or_insert_default()
            .remove(OPTIONS);
        assert_eq!(options.as_deref(), Some("Prune=false,Delete=false"));
    }
    ask_for(&mut world, "from-git");
    until_ended(&mut world, "from-git");
    assert!(json!(world.observed.backups["from-git"].metadata.annotations)[OPTIONS].is_null());
}

#[test]
fn backups_go_on_after_a_clock_that_was_ahead() {
    let mut world = with_backups(3, 1);
    schedule(&mut world, "nightly", "30 2 * * *");
    later(&mut world, DAY * 100);
    told(&mut world);
    later(&mut world, DAY * -100);
    assert_eq!(told(&mut world), ["Event ScheduleReset"]);
    assert_eq!(healthy(&world).1, "NoBackupYet");
    later(&mut world, DAY);
    assert!(told(&mut world).contains(&"Event BackupCompleted".to_owned()));
    let (_, _, message) = health(&world.cluster(), &world.observed, world.now).expect("stores");
    assert!(message.contains("nightly-202601"), "{message}");
}

#[test]
fn a_backup_waits_for_the_roll_that_opens_its_store() {
    let role = json!({"roleArn": "arn:aws:iam::1:role/backups"});
    for backup in [
        json!({"stores": [{"name": "new", "local": {"claimName": "backups"}}]}),
        json!({"stores": [{"name": "new", "s3": {"bucket": "b", "identity": role}}]}),
        json!({"stores": [{"name": "new", "s3": {"bucket": "b"}}], "serviceAccountName": "mine"}),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        let old = world.uids();
        world.edit(|spec| spec.backup = serde_json::from_value(backup).expect("a spec"));
        ask_for(&mut world, "b");
        world.pass();
        for _ in 0..60 {
            world.pass();
            if world.uids().iter().any(|uid| old.contains(uid)) {
                let status = said(&world, "b");
                assert_eq!(
                    (status.phase, status.reason.as_str()),
                    (Some(BackupPhase::Pending), "RingMoving")
                );
            }
        }
        assert_eq!(
            until_ended(&mut world, "b").phase,
            Some(BackupPhase::Completed)
        );
    }
}
