use jiff::SignedDuration;
use proptest::prelude::*;

use super::*;
use crate::layout::{BackupId, Place};
use crate::manifest::tests::{at, manifest};
use crate::retention::{Policy, RetentionDecision};

const HOUR: i64 = 3600;
const BEGIN: i64 = 1_795_132_800;

fn directory(uid: &str, started: i64, name: &str) -> Directory {
    Directory {
        place: Place::new("p", "shop", "ring", uid).expect("fine"),
        id: BackupId::new(at(started), 7, name).expect("fine"),
    }
}

/// Puts a backup into the bucket.
fn add(facts: &mut BucketFacts, directory: &Directory) {
    let mut manifest = manifest(&[1, 2]);
    manifest.backup.id = directory.id.to_string();
    manifest.backup.started_at = directory.id.started();
    manifest.backup.finished_at = directory.id.started() + SignedDuration::from_mins(1);
    manifest.ring.uid = directory.place.uid().to_owned();
    let modified = manifest.backup.finished_at;
    for snapshot in &manifest.snapshots {
        facts.listing.push(ObjectFacts {
            key: format!("{directory}{}", snapshot.object),
            bytes: snapshot.stored.bytes,
            modified,
        });
    }
    facts.listing.push(ObjectFacts {
        key: directory.key(BackupObject::Manifest),
        bytes: 1,
        modified,
    });
    let asked = ManifestLookup::Read(Box::new(manifest));
    facts.manifests.insert(directory.clone(), asked);
}

/// Adds a failed backup, which has a data object but no backup manifest.
fn add_failed(facts: &mut BucketFacts, directory: &Directory) {
    facts.listing.push(ObjectFacts {
        key: format!("{directory}1-0.rdb"),
        bytes: 5,
        modified: directory.id.started(),
    });
    facts
        .manifests
        .insert(directory.clone(), ManifestLookup::Absent);
}

fn keep(count: u32) -> Policy {
    Policy {
        count: Some(count),
        age: None,
    }
}

fn state<'a>(catalog: &'a Catalog, directory: &Directory) -> &'a BackupState {
    let mut entries = catalog.entries().iter();
    let found = entries.find(|entry| entry.directory == *directory);
    &found.expect("known").state
}

#[test]
fn a_backup_that_cannot_be_restored_says_why() {
    let mut facts = BucketFacts::default();
    let directories: Vec<Directory> = (0..7)
        .map(|hour| directory("u", BEGIN + hour * HOUR, "a"))
        .collect();
    for directory in &directories {
        add(&mut facts, directory);
    }
    let object = |number: usize| format!("{}1-0.rdb.zst.enc", directories[number]);
    facts.listing.retain(|listed| listed.key != object(0));
    for listed in &mut facts.listing {
        listed.bytes += u64::from(listed.key == object(1));
    }
    facts.refuted.insert(directories[2].clone());
    let other = facts.manifests[&directories[0]].clone();
    facts.manifests.insert(directories[3].clone(), other);
    let unreadable = ManifestLookup::Unreadable("it is not JSON".to_owned());
    facts.manifests.insert(directories[4].clone(), unreadable);
    facts.manifests.remove(&directories[5]);
    let catalog = Catalog::new("p", &facts);
    for (directory, why) in directories.iter().zip([
        "1-0.rdb.zst.enc is missing",
        "1-0.rdb.zst.enc has 400001 bytes, and 400000 were written",
        "it did not load when it was verified",
        "its manifest belongs to another backup",
        "it is not JSON",
    ]) {
        assert_eq!(
            *state(&catalog, directory),
            BackupState::Bad(why.to_owned())
        );
    }
    assert_eq!(*state(&catalog, &directories[5]), BackupState::Unread);
    assert!(matches!(
        state(&catalog, &directories[6]),
        BackupState::Good(_)
    ));
}

#[test]
fn retention_keeps_what_any_rule_wants() {
    let mut facts = BucketFacts::default();
    let directories: Vec<Directory> = (0..5)
        .map(|hour| directory("u", BEGIN + hour * HOUR, "a"))
        .collect();
    for directory in &directories {
        add(&mut facts, directory);
    }
    add(
        &mut facts,
        &directory("v", BEGIN - 99 * HOUR, "of-another-ring"),
    );
    let catalog = Catalog::new("p", &facts);
    let now = at(BEGIN + 5 * HOUR);
    let deleted = |count, hours: Option<i64>| {
        let age = hours.map(SignedDuration::from_hours);
        match catalog.retention("u", Policy { count, age }, None, now) {
            RetentionDecision::Delete(deleted) => deleted.len(),
            wait @ RetentionDecision::Wait { .. } => panic!("{wait:?}"),
        }
    };
    assert_eq!(deleted(None, None), 0);
    assert_eq!(deleted(Some(2), None), 3);
    assert_eq!(deleted(None, Some(3)), 2);
    assert_eq!(deleted(Some(1), Some(3)), 2);
    assert_eq!(deleted(Some(4), Some(3)), 1);
    // The newest backup is kept, whatever the rules say.
    assert_eq!(deleted(Some(0), Some(0)), 4);
    let oldest_first = catalog.retention("u", keep(3), None, now);
    assert_eq!(
        oldest_first,
        RetentionDecision::Delete(directories[..2].to_vec())
    );
    // Retention must skip a backup that is still running, even if its manifest is already written.
    facts.running.insert(directories[0].clone());
    let waits = Catalog::new("p", &facts).retention("u", keep(3), None, now);
    assert_eq!(waits, RetentionDecision::Delete(directories[1..2].to_vec()));
}

/// Tests that empty backups do not push out the last backup with data. A ring that has lost its
/// data keeps taking backups, which are valid but empty.
#[test]
fn retention_keeps_the_newest_backup_that_has_keys_beside_newer_empty_ones() {
    let mut facts = BucketFacts::default();
    let directories: Vec<Directory> = (0..4)
        .map(|hour| directory("u", BEGIN + hour * HOUR, "a"))
        .collect();
    for directory in &directories {
        add(&mut facts, directory);
    }
    let [older, _, empty, newest] = directories.as_slice() else {
        panic!("four");
    };
    for directory in [empty, newest] {
        let Some(ManifestLookup::Read(manifest)) = facts.manifests.get_mut(directory) else {
            panic!("it was read");
        };
        for snapshot in &mut manifest.snapshots {
            snapshot.keys.clear();
        }
    }
    let retention = |facts: &BucketFacts| {
        let catalog = Catalog::new("p", facts);
        catalog.retention("u", keep(1), None, at(BEGIN + 9 * HOUR))
    };
    let expired = RetentionDecision::Delete(vec![older.clone(), empty.clone()]);
    assert_eq!(retention(&facts), expired);
    // Once a newer backup has keys, retention may delete the old backup with keys.
    add(&mut facts, newest);
    let expired = RetentionDecision::Delete(directories[..3].to_vec());
    assert_eq!(retention(&facts), expired);
}

#[test]
fn unread_backups_count_towards_the_retention_count() {
    let mut facts = BucketFacts::default();
    let directories: Vec<Directory> = (0..10)
        .map(|hour| directory("u", BEGIN + hour * HOUR, "a"))
        .collect();
    for directory in &directories {
        add(&mut facts, directory);
    }
    // Leave the manifests of all but the three oldest and the two newest backups unread.
    for directory in &directories[3..8] {
        facts.manifests.remove(directory);
    }
    let catalog = Catalog::new("p", &facts);
    for (count, gone) in [(1, 4), (6, 3), (8, 2), (10, 0)] {
        let RetentionDecision::Delete(expired) =
            catalog.retention("u", keep(count), None, at(BEGIN + 9000 * HOUR))
        else {
            panic!("the newest is good");
        };
        assert_eq!(expired.len(), gone, "{count}: {expired:?}");
        assert!(
            expired
                .iter()
                .take(3)
                .eq(directories.iter().take(gone.min(3)))
        );
    }
}

#[test]
fn retention_waits_beside_a_newest_one_that_is_not_good() {
    let mut whole = BucketFacts::default();
    for hour in 0..3 {
        add(&mut whole, &directory("u", BEGIN + hour * HOUR, "a"));
    }
    let newest = directory("u", BEGIN + 4 * HOUR, "a");
    let retention = |facts: &BucketFacts| {
        let catalog = Catalog::new("p", facts);
        catalog.retention("u", keep(1), None, at(BEGIN + 9 * HOUR))
    };
    let mut failed = whole.clone();
    add_failed(&mut failed, &newest);
    let mut refuted = whole.clone();
    add(&mut refuted, &newest);
    refuted.refuted.insert(newest.clone());
    let mut unknown = refuted.clone();
    let asked = ManifestLookup::Unknown("503".to_owned());
    unknown.manifests.insert(newest.clone(), asked);
    for facts in [failed, refuted, unknown] {
        assert!(
            matches!(retention(&facts), RetentionDecision::Wait { newest: found, .. } if found == newest)
        );
    }
    let mut running = whole.clone();
    add_failed(&mut running, &newest);
    running.running.insert(newest);
    assert_eq!(retention(&running), retention(&whole));
    assert!(matches!(retention(&whole), RetentionDecision::Delete(deleted) if deleted.len() == 2));
}

#[test]
fn deletion_begins_with_the_manifest() {
    let mut facts = BucketFacts::default();
    let directory = directory("u", BEGIN, "a");
    add(&mut facts, &directory);
    let catalog = Catalog::new("p", &facts);
    let keys = catalog.entries()[0].deletion();
    assert_eq!(keys.len(), 3);
    assert_eq!(keys[0], directory.key(BackupObject::Manifest));
}

#[test]
fn orphans_are_old_and_proven_to_belong_to_no_backup() {
    let directory = directory("u", BEGIN, "a");
    let mut failed = BucketFacts::default();
    add_failed(&mut failed, &directory);
    let orphans = |facts: &BucketFacts, now: i64| {
        Catalog::new("p", facts).orphans(SignedDuration::from_hours(24), at(now))
    };
    let late = BEGIN + 25 * HOUR;
    assert_eq!(orphans(&failed, late).len(), 1);
    assert_eq!(orphans(&failed, BEGIN + 24 * HOUR).len(), 0);
    // Nothing counts as orphaned if the clock has gone back.
    assert_eq!(orphans(&failed, BEGIN - HOUR).len(), 0);
    let mut running = failed.clone();
    running.running.insert(directory.clone());
    assert_eq!(orphans(&running, late).len(), 0);
    // Nothing counts as orphaned if only the listing, and no direct request, shows that the backup
    // manifest is missing.
    let mut stale = failed.clone();
    stale.manifests.clear();
    assert_eq!(orphans(&stale, late).len(), 0);
    let mut unknown = failed.clone();
    let asked = ManifestLookup::Unknown("503".to_owned());
    unknown.manifests.insert(directory.clone(), asked);
    assert_eq!(orphans(&unknown, late).len(), 0);
    // Nothing counts as orphaned while one object is recent, because another operator may be
    // uploading.
    let mut young = failed.clone();
    young.listing.push(ObjectFacts {
        key: format!("{directory}2-0.rdb"),
        bytes: 1,
        modified: at(late - HOUR),
    });
    assert_eq!(orphans(&young, late).len(), 0);
    // An object from an abandoned upload attempt is orphaned, because the backup manifest lists
    // another object.
    let mut attempts = BucketFacts::default();
    add(&mut attempts, &directory);
    let given_up = format!("{directory}1-1.rdb.zst.enc");
    attempts.listing.push(ObjectFacts {
        key: given_up.clone(),
        bytes: 1,
        modified: at(BEGIN),
    });
    assert_eq!(orphans(&attempts, late), [given_up]);
    // Nothing counts as orphaned while the backup runs, because the operator that takes it may not
    // have seen the backup's manifest yet.
    attempts.running.insert(directory);
    assert_eq!(orphans(&attempts, late).len(), 0);
}

#[test]
fn days_of_the_old_manager_are_listed() {
    let mut facts = BucketFacts::default();
    for (day, token) in [(1_u64, 7), (1, 8), (2, 7)] {
        facts.listing.push(ObjectFacts {
            key: format!("p/dc/r/{token}/{}", day * 86_400_000),
            bytes: 1,
            modified: at(0),
        });
    }
    let catalog = Catalog::new("p", &facts);
    let [newest, older] = catalog.manager_days() else {
        panic!("two days");
    };
    assert_eq!((newest.files.len(), older.files.len()), (1, 2));
    assert_eq!(newest.day, at(2 * 86_400));
    assert_eq!(older.files[&Token(8)], "p/dc/r/8/86400000");
    assert!(catalog.entries().is_empty());
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Good,
    Failed,
    Refuted,
    Unreadable,
    NotAsked,
    Running,
    InUse,
    Truncated,
}

/// Builds a bucket with backups of two rings. Each tuple has three parts: whether the backup
/// belongs to the second ring, the hour of its start, and its state.
fn bucket(backups: &[(bool, i64, Kind)]) -> (BucketFacts, Vec<(Directory, Kind)>) {
    let mut facts = BucketFacts::default();
    let mut all = Vec::new();
    for (number, (other, hour, kind)) in backups.iter().enumerate() {
        let uid = if *other { "v" } else { "u" };
        let directory = directory(uid, BEGIN + hour * HOUR, &format!("b{number}"));
        match kind {
            Kind::Failed | Kind::Running => add_failed(&mut facts, &directory),
            _ => add(&mut facts, &directory),
        }
        match kind {
            Kind::Good | Kind::Failed => {}
            Kind::Refuted => drop(facts.refuted.insert(directory.clone())),
            Kind::Unreadable => {
                let asked = ManifestLookup::Unreadable("broken".to_owned());
                facts.manifests.insert(directory.clone(), asked);
            }
            Kind::NotAsked => drop(facts.manifests.remove(&directory)),
            Kind::Running => drop(facts.running.insert(directory.clone())),
            Kind::InUse => drop(facts.in_use.insert(directory.clone())),
            Kind::Truncated => {
                let at = facts.listing.len() - 2;
                facts.listing[at].bytes -= 1;
            }
        }
        all.push((directory, *kind));
    }
    (facts, all)
}

fn some_backups() -> impl Strategy<Value = Vec<(bool, i64, Kind)>> {
    let kind = prop_oneof![
        6 => Just(Kind::Good),
        1 => Just(Kind::Failed),
        1 => Just(Kind::Refuted),
        1 => Just(Kind::Unreadable),
        1 => Just(Kind::NotAsked),
        1 => Just(Kind::Running),
        1 => Just(Kind::InUse),
        1 => Just(Kind::Truncated),
    ];
    prop::collection::vec((prop::bool::weighted(0.2), 0_i64..100, kind), 0..12)
}

fn some_policy() -> impl Strategy<Value = Policy> {
    let age = (0_i64..120).prop_map(SignedDuration::from_hours);
    let rules = (prop::option::of(0_u32..6), prop::option::of(age));
    rules.prop_map(|(count, age)| Policy { count, age })
}

proptest! {
    #[test]
    fn order_of_the_listing_does_not_matter(
        (backups, seed) in (some_backups(), any::<u64>()),
    ) {
        let (facts, _) = bucket(&backups);
        let mut shuffled = facts.clone();
        shuffled.listing.sort_by_key(|listed| {
            listed.key.bytes().fold(seed, |hash, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
            })
        });
        prop_assert_eq!(Catalog::new("p", &facts), Catalog::new("p", &shuffled));
    }

    #[test]
    fn retention_takes_only_good_backups_that_nobody_needs(
        backups in some_backups(),
        policy in some_policy(),
        later in 0_i64..50,
    ) {
        let (facts, all) = bucket(&backups);
        let now = at(BEGIN + (100 + later) * HOUR);
        let catalog = Catalog::new("p", &facts);
        let newest = catalog.of("u").find(|entry| entry.manifest().is_some()).cloned();
        match catalog.retention("u", policy, None, now) {
            RetentionDecision::Wait { newest, .. } => {
                let kind = all.iter().find(|(directory, _)| *directory == newest);
                prop_assert!(!matches!(kind, Some((_, Kind::Good | Kind::InUse | Kind::Running))));
            }
            RetentionDecision::Delete(deleted) => {
                for directory in &deleted {
                    let kind = all.iter().find(|(one, _)| one == directory);
                    prop_assert!(matches!(kind, Some((_, Kind::Good))));
                    prop_assert_eq!(directory.place.uid(), "u");
                }
                // Check that a second run of the retention deletes nothing more, and finds the same
                // newest backup.
                let mut after = facts.clone();
                for entry in catalog.entries() {
                    if deleted.contains(&entry.directory) {
                        let keys = entry.deletion();
                        after.listing.retain(|listed| !keys.contains(&listed.key));
                        after.manifests.insert(entry.directory.clone(), ManifestLookup::Absent);
                    }
                }
                let catalog = Catalog::new("p", &after);
                let still = catalog.of("u").find(|entry| entry.manifest().is_some());
                prop_assert_eq!(still, newest.as_ref());
                prop_assert_eq!(catalog.retention("u", policy, None, now), RetentionDecision::Delete(Vec::new()));
            }
        }
    }

    #[test]
    fn orphans_are_of_failed_uploads_only(backups in some_backups(), hours in 0_i64..200) {
        let (facts, all) = bucket(&backups);
        let catalog = Catalog::new("p", &facts);
        let now = at(BEGIN + hours * HOUR);
        let orphans = catalog.orphans(SignedDuration::from_hours(24), now);
        for (directory, kind) in all {
            let begin = directory.to_string();
            let found = orphans.iter().any(|key| key.starts_with(&begin));
            let old = now.duration_since(directory.id.started()) > SignedDuration::from_hours(24);
            prop_assert_eq!(found, old && matches!(kind, Kind::Failed));
        }
    }
}

#[test]
fn backups_that_are_dated_in_the_future_push_no_backup_out() {
    let mut facts = BucketFacts::default();
    let directories = [0, 1, 9000, 9001].map(|hour| directory("u", BEGIN + hour * HOUR, "a"));
    for directory in &directories {
        add(&mut facts, directory);
    }
    assert_eq!(
        Catalog::new("p", &facts).retention("u", keep(1), None, at(BEGIN + 2 * HOUR)),
        RetentionDecision::Delete(directories[..1].to_vec())
    );
}
