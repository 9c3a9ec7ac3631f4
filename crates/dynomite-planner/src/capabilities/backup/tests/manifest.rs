//! Tests the last step of a backup, which writes its manifest (the file that lists its snapshots).

use super::*;

#[test]
fn a_manifest_that_cannot_be_written_is_no_backup() {
    for (refuses, phase) in [
        (Some(("Forbidden", false)), BackupPhase::Failed),
        (Some(("Unavailable", true)), BackupPhase::Failed),
        (None, BackupPhase::Completed),
    ] {
        let mut world = with_backups(3, 1);
        world.storage.refuses = refuses;
        ask_for(&mut world, "b");
        let mut status = said(&world, "b");
        for _ in 0..1000 {
            world.pass();
            status = said(&world, "b");
            if status.phase.is_some_and(BackupPhase::is_final) {
                break;
            }
        }
        assert_eq!(status.phase, Some(phase), "{status:#?}");
        if phase == BackupPhase::Failed {
            assert!(status.message.contains("manifest"), "{}", status.message);
            world.storage.refuses = None;
            until_ended(&mut world, "b");
            assert!(
                world.storage.objects.is_empty(),
                "{:?}",
                world.storage.objects
            );
        }
    }
}

/// The manifest of a failed backup may exist, if only the reply to its upload was lost. It must be
/// deleted before the snapshots that it lists.
#[test]
fn a_failed_backup_loses_its_manifest_before_what_that_names() {
    let mut world = with_backups(3, 1);
    world.storage.refuses = Some(("Forbidden", false));
    ask_for(&mut world, "b");
    for _ in 0..1000 {
        world.pass();
        if said(&world, "b").phase == Some(BackupPhase::Failed) {
            break;
        }
    }
    let key = format!("{}manifest.json", said(&world, "b").directory);
    world.storage.objects.insert(key.clone(), "{}".to_owned());
    world.storage.refuses = None;
    world.storage.asked.clear();
    until_ended(&mut world, "b");
    let asked = &world.storage.asked;
    assert_eq!(asked.first(), Some(&format!("delete {key}")), "{asked:?}");
    assert!(world.storage.objects.is_empty());
}

/// If the bucket refuses the backup's manifest, all data is already stored. So the operator retries
/// the write through every node for some minutes.
#[test]
fn a_refusal_of_the_manifest_costs_no_backup() {
    let refused = |world: &mut FakeCluster, denied: &[&str], minutes| {
        world.storage.denied = denied.iter().map(|name| (*name).to_owned()).collect();
        ask_for(world, "b");
        let until = world.now + SignedDuration::from_mins(minutes);
        while world.now < until {
            world.pass();
        }
        said(world, "b")
    };
    // Some nodes have newer credentials than the rest.
    let mut world = with_backups(3, 1);
    let status = refused(&mut world, &["ring-a-0", "ring-b-0"], 10);
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
    let mut world = with_backups(3, 1);
    let status = refused(&mut world, &["ring-a-0", "ring-b-0", "ring-c-0"], 10);
    assert_eq!(status.phase, Some(BackupPhase::Writing), "{status:#?}");
    assert!(status.message.contains("says no"), "{}", status.message);
    world.storage.denied.clear();
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
}

#[test]
fn an_operator_that_was_away_asks_before_it_gives_a_backup_up() {
    let mut world = with_backups(3, 1);
    world.storage.refuses = Some(("Unavailable", true));
    ask_for(&mut world, "b");
    while said_by(&world, "b") != Some(BackupPhase::Writing) {
        world.pass();
    }
    world.pass();
    later(&mut world, SignedDuration::from_hours(1));
    world.observed.bucket_tasks.clear();
    for _ in 0..12 {
        world.pass();
    }
    world.storage.refuses = None;
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
}

/// The backup waits instead of failing, because somebody may create the Secret again.
#[test]
fn a_secret_that_is_gone_when_the_manifest_is_written_is_waited_for() {
    let mut world = with_backups(3, 1);
    world.edit(|spec| {
        let backup = spec.backup.as_mut().expect("there is one");
        backup.stores[0].credentials_secret = Some("keys".to_owned());
    });
    let secret = |world: &mut FakeCluster, seen| {
        let all = &mut world.observed.store_credentials;
        all.insert("s3".to_owned(), seen);
    };
    secret(&mut world, Seen::Known("1".to_owned()));
    ask_for(&mut world, "b");
    while said_by(&world, "b") != Some(BackupPhase::Writing) {
        world.pass();
    }
    secret(&mut world, Seen::Unknown("it does not exist".to_owned()));
    for _ in 0..3 {
        later(&mut world, SignedDuration::from_mins(9));
        world.pass();
    }
    assert_eq!(said(&world, "b").reason, "CredentialsUnknown");
    assert_eq!(healthy(&world).1, "CredentialsUnknown");
    secret(&mut world, Seen::Known("2".to_owned()));
    let status = until_ended(&mut world, "b");
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:#?}");
}
