//! Tests which backup a restore chooses, and its final message.

use super::limits::{reports, run, says};
use super::*;

const MONDAY: &str = "20260101T000500Z-00000000000000aa-monday";

/// Stores a backup that is some days newer than Monday's; returns its id.
fn lay_newer(world: &mut FakeCluster, days: i64, change: impl Fn(String) -> String) -> String {
    let day = jiff::civil::date(2026, 1, 1) + jiff::Span::new().days(days);
    let id = MONDAY.replace("20260101", &day.strftime("%Y%m%d").to_string());
    let text = manifest(world)
        .replace(MONDAY, &id)
        .replace("2026-01-01", &day.to_string());
    lay(world, &DIRECTORY.replace(MONDAY, &id), change(text));
    id
}

fn lay_empty(world: &mut FakeCluster, days: i64) {
    lay_newer(world, days, |text| text.replace(r#""string":9"#, ""));
}

#[test]
fn a_restore_reads_each_page_and_manifest_of_a_long_search_once() {
    let mut world = asked(1, 1);
    world.observed.backups.clear();
    for days in 1..=190 {
        lay_empty(&mut world, days);
    }
    world.storage.page = Some(4);
    ask(&mut world, &json!({"latest": true}));
    says(&run(&mut world, 320, |_| ()), "Completed", MONDAY);
    assert_eq!(world.storage.asked.len(), 96 + 191);
}

#[test]
fn expired_keys_are_counted_where_the_sidecars_report_them() {
    for expired in [Some(7), Some(0), None] {
        let mut world = asked(3, 2);
        let told = run(&mut world, 40, |world| {
            reports(world, |r| r.expired = expired);
        });
        says(&told, "Completed", "");
        assert_eq!(
            told.contains("14 of 18 had expired"),
            expired == Some(7),
            "{told}"
        );
        let status = world.observed.restores[NAME]
            .status
            .clone()
            .expect("a status");
        assert_eq!(
            (status.keys, status.expired_keys),
            (Some(18), expired.map(|keys| 2 * keys))
        );
    }
}

#[test]
fn a_sidecar_that_ignores_remove_expiry_fails_the_restore_before_the_ring_is_held() {
    let mut world = asked(3, 1);
    world
        .observed
        .restores
        .get_mut(NAME)
        .expect("it is there")
        .spec
        .remove_expiry = true;
    let staged = RestoreState::Staged {
        keys: 9,
        expiring: 7,
        elsewhere: 0,
    };
    let told = run(&mut world, 20, |world| {
        reports(world, |r| r.state = staged.clone());
    });
    says(&told, "Failed NotStaged", "too old for removeExpiry");
    let mut desired = world.lives["ring-a-0"].desired.clone().expect("a document");
    let digest = desired.digest();
    assert!(std::mem::take(
        &mut desired.restore.as_mut().expect("an order").remove_expiry
    ));
    assert_eq!(
        desired.digest(),
        digest,
        "an older sidecar would get it again and again"
    );
}

/// The donor would refuse the copy while it returns to service, which would cause a needless
/// `NodeFailed` Event.
#[test]
fn no_node_is_sent_to_a_donor_that_is_about_to_leave_the_hold() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Leveling);
    for donors in [0, 1] {
        world.pass();
        let desired = world.lives["ring-b-0"]
            .desired
            .as_ref()
            .expect("a document");
        assert_eq!(desired.donors.len(), donors);
    }
}

#[test]
fn a_damaged_newest_backup_is_named_and_the_next_try_takes_the_one_before() {
    let mut world = asked(1, 1);
    let newest = lay_newer(&mut world, 1, |text| text);
    ask(&mut world, &json!({"latest": true}));
    world.storage.damaged_objects.insert("ring-a-0".to_owned());
    let told = run(&mut world, 60, |_| ());
    says(&told, "Failed", &format!("Backup {newest} is damaged"));
    says(&told, "Failed", &format!("from: {{id: {MONDAY}}}"));
    let mut failed = world.observed.restores.remove(NAME).expect("it is there");
    (failed.metadata.name, failed.metadata.uid) = (Some("first".into()), Some("first".into()));
    world.observed.restores.insert("first".to_owned(), failed);
    world.storage.damaged_objects.clear();
    world.settle();
    ask(&mut world, &json!({"latest": true}));
    says(
        &run(&mut world, 60, |_| ()),
        "Completed",
        &format!("damaged or incomplete: {newest}"),
    );
}

#[test]
fn every_node_learns_the_outcome_and_keeps_it_without_the_object() {
    use dynomite_api::contract::RunStatus;
    let all_say = |world: &FakeCluster, status| {
        let mut documents = world.lives.values().flat_map(|life| &life.desired);
        documents.all(|it| it.history.restore.map(|run| run.status) == Some(status))
    };
    for (aborts, end, outcome) in [
        (false, RestorePhase::Completed, RunStatus::Completed),
        (true, RestorePhase::Aborted, RunStatus::Unsuccessful),
    ] {
        let mut world = asked(3, 2);
        let restore = world.observed.restores.get_mut(NAME);
        restore.expect("it is there").metadata.creation_timestamp = Some(
            k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now),
        );
        until(&mut world, RestorePhase::Staging);
        assert!(all_say(&world, RunStatus::Pending));
        let restore = world.observed.restores.get_mut(NAME);
        restore.expect("it is there").spec.abort = aborts;
        until(&mut world, end);
        world.settle();
        world.observed.restores.clear();
        world.settle();
        assert!(all_say(&world, outcome), "{outcome:?}");
    }
}
