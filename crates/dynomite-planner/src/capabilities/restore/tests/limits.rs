//! Tests that a restore never waits for ever, so that the next restore can run.

use jiff::SignedDuration;

use super::*;
use crate::capabilities::backup;
use crate::observed::Seen;
use crate::wait::Wait;

/// Runs one reconcile per minute until the restore has ended, and injects `fault` before each.
pub(super) fn run(
    world: &mut FakeCluster,
    minutes: u32,
    fault: impl Fn(&mut FakeCluster),
) -> String {
    for _ in 0..minutes {
        fault(world);
        let plan = world.pass();
        check(world, &plan);
        if phase(world).is_final() {
            break;
        }
        world.now += SignedDuration::from_secs(55);
    }
    format!("{:?} {}", phase(world), message(world))
}

/// Changes what nodes report of the restore.
pub(super) fn reports(world: &mut FakeCluster, change: impl Fn(&mut RestoreReport)) {
    for report in world.observed.reports.values_mut() {
        if let Seen::Known(report) = report
            && let Some(restore) = &mut report.restore
        {
            change(restore);
        }
    }
}

#[track_caller]
pub(super) fn says(told: &str, beginning: &str, words: &str) {
    assert!(
        told.starts_with(beginning) && told.contains(words),
        "{told}"
    );
}

fn lose_secret(world: &mut FakeCluster, store: usize) {
    let backup = world.resource.spec.backup.as_mut().expect("it has stores");
    let store = &mut backup.stores[store];
    store.credentials_secret = Some("keys".to_owned());
    let gone = Seen::Unknown("Secret keys does not exist".to_owned());
    world
        .observed
        .store_credentials
        .insert(store.name.clone(), gone);
}

fn queue_another(world: &mut FakeCluster) -> &mut DynomiteRestore {
    let mut next = DynomiteRestore::new("next", world.observed.restores[NAME].spec.clone());
    next.metadata.uid = Some("next-uid".to_owned());
    world
        .observed
        .restores
        .entry("next".to_owned())
        .or_insert(next)
}

fn next_phase(world: &FakeCluster) -> RestorePhase {
    restores::phase(&world.observed.restores["next"])
}

#[test]
fn a_bucket_that_is_gone_fails_the_restore_and_the_next_goes_on() {
    let mut world = asked(3, 1);
    queue_another(&mut world);
    world.storage.refuses = Some(("Unavailable", true));
    says(
        &run(&mut world, 12, |_| ()),
        "Failed StoreUnavailable",
        "the storage says no",
    );
    world.storage.refuses = None;
    world.settle();
    assert_eq!(next_phase(&world), RestorePhase::Completed);
}

#[test]
fn a_secret_that_is_gone_is_named_in_every_phase_that_needs_it() {
    for (from, end) in [
        (RestorePhase::Checking, "Failed StoreUnavailable"),
        (RestorePhase::Staging, "Failed NotStaged"),
    ] {
        let mut world = asked(3, 1);
        until(&mut world, from);
        lose_secret(&mut world, 0);
        let waits = RestoreState::Waiting {
            reason: "CredentialsMissing".to_owned(),
            message: "no credentials".to_owned(),
        };
        let told = run(&mut world, 12, |world| {
            reports(world, |r| r.state = waits.clone());
        });
        says(&told, end, "Secret keys");
    }
}

#[test]
fn a_blocked_backup_gives_way_to_the_restore() {
    for reason in ["CredentialsUnknown", "NoNode"] {
        let mut world = asked(3, 1);
        let stores = &mut world.resource.spec.backup.as_mut().expect("stores").stores;
        stores.push(stores[0].clone());
        stores[1].name = "second".to_owned();
        if reason == "NoNode" {
            lost::lose(&mut world, "");
        } else {
            lose_secret(&mut world, 1);
        }
        let backup = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
            "metadata": {"name": "blocked", "namespace": "data", "uid": "blocked-uid"},
            "spec": {"cluster": "ring", "store": "second"},
        });
        let backup = serde_json::from_value(backup).expect("a backup");
        world.observed.backups.insert("blocked".to_owned(), backup);
        says(&run(&mut world, 35, |_| ()), "Completed", "monday");
        let status = backup::status_of(&world.observed.backups["blocked"]);
        assert_eq!(
            (status.phase, &*status.reason),
            (Some(BackupPhase::Failed), reason)
        );
    }
}

#[test]
fn a_download_that_stands_still_fails_and_a_slow_download_goes_on() {
    for (rate, end, words) in [(0, "Failed NotStaged", "no progress"), (1, "Staging", "")] {
        let mut world = asked(3, 1);
        let told = run(&mut world, 120, |world| {
            let bytes = world.now.as_second().unsigned_abs() * rate;
            reports(world, |report| {
                report.state = RestoreState::Downloading;
                (report.bytes, report.bytes_total) = (bytes, Some(u64::MAX));
            });
        });
        says(&told, end, words);
    }
}

#[test]
fn a_node_that_falls_silent_while_it_stages_ends_the_restore() {
    for (racks, end) in [(3, "Failed NotAtRest"), (1, "Failed NoNode")] {
        let mut world = asked(racks, 1);
        until(&mut world, RestorePhase::Staging);
        world.pass();
        world.mute.push("ring-a-0".to_owned());
        says(&run(&mut world, 45, |_| ()), end, "ring-a-0");
        assert_eq!(data(&world), only("old"));
    }
}

#[test]
fn a_load_that_stands_still_is_rolled_back() {
    let mut world = asked(3, 1);
    world.storage.slow_loads.insert("ring-a-0".to_owned());
    until(&mut world, RestorePhase::Loading);
    says(
        &run(&mut world, 75, |_| ()),
        "RolledBack",
        "ring-a-0: no progress",
    );
    world.settle();
    assert_eq!(data(&world), only("old"));
}

#[test]
fn a_node_that_cannot_copy_does_not_keep_the_restore_open() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Leveling);
    world.crash_store("ring-c-0");
    let crashing = dynomite_api::contract::FINDING_STORE_CRASHING;
    world.broken.insert("ring-c-0".to_owned(), crashing);
    says(
        &run(&mut world, 45, |_| ()),
        "Completed CopiesPending",
        "ring-c-0",
    );
    world.broken.clear();
    world.settle();
    assert_eq!(data(&world), only("new"));
}

#[test]
fn a_person_is_asked_about_a_silent_node_that_may_have_the_wrong_data() {
    for (from, node, stays) in [
        (RestorePhase::Leveling, "ring-c-0", "Leveling"),
        (RestorePhase::Loading, "ring-a-0", "RollingBack"),
    ] {
        let mut world = asked(3, 1);
        until(&mut world, from);
        world.mute.push(node.to_owned());
        world.tick();
        let told = run(&mut world, 45, |_| ());
        says(&told, stays, node);
        says(&told, stays, "kubectl delete pod");
        let asks = |wait: &Wait| {
            matches!(
                wait,
                Wait::Restoring {
                    for_person: true,
                    ..
                }
            )
        };
        assert!(world.waits().iter().any(asks));
        world.kill(node);
        world.mute.clear();
        world.settle();
        assert!(phase(&world).is_final());
    }
}

#[test]
fn a_queued_restore_is_aborted_without_waiting_for_its_turn() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Staging);
    queue_another(&mut world).spec.abort = true;
    world.pass();
    assert_eq!(next_phase(&world), RestorePhase::Aborted);
}

#[test]
fn a_restore_of_an_earlier_cluster_fails_and_loses_its_finalizer() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Staging);
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    restore.status.as_mut().expect("it has one").cluster_uid = "earlier".to_owned();
    says(&run(&mut world, 2, |_| ()), "Failed ClusterReplaced", "");
    world.settle();
    assert_eq!(world.observed.restores[NAME].metadata.finalizers, None);
}

#[test]
fn a_download_that_starts_over_every_time_fails_the_restore() {
    let evicted: fn(&mut FakeCluster) = |world| {
        let downloads = |(_, life): &(&String, &Life)| life.restore.is_some();
        if let Some((name, _)) = world.lives.iter().find(downloads) {
            world.kill(&name.clone());
        }
    };
    let forgets: fn(&mut FakeCluster) = |world| {
        reports(world, |report| report.state = RestoreState::Downloading);
        if world.now.as_second() / 60 % 2 == 0 {
            reports(world, |report| report.restore.clear());
        }
    };
    let fewer_bytes: fn(&mut FakeCluster) = |world| {
        let bytes = world.now.as_second().unsigned_abs() / 60 % 2 * 50;
        reports(world, |report| {
            report.state = RestoreState::Downloading;
            (report.bytes, report.bytes_total) = (bytes, Some(100));
        });
    };
    for (fault, cause) in [
        (evicted, "lost its pod"),
        (forgets, "started over"),
        (fewer_bytes, "started over"),
    ] {
        let mut world = asked(3, 1);
        says(&run(&mut world, 90, fault), "Failed NotStaged", cause);
    }
    // A download can also start over in the phase Loading, because a new ring downloads while it
    // loads.
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Loading);
    world.storage.slow_loads.insert("ring-a-0".to_owned());
    says(
        &run(&mut world, 30, fewer_bytes),
        "RolledBack",
        "started over",
    );
}

#[test]
fn a_load_without_a_proof_and_without_a_way_back_ends() {
    let mut world = asked(3, 1);
    lost::lose(&mut world, "");
    until(&mut world, RestorePhase::Loading);
    let unproven = |world: &mut FakeCluster| {
        for life in world.lives.values_mut() {
            let state = life.restore.as_ref().map(|report| &report.state);
            if matches!(state, Some(RestoreState::Loading)) {
                life.restore.as_mut().expect("it loads").state = RestoreState::Loaded { keys: 9 };
            }
        }
    };
    says(
        &run(&mut world, 15, unproven),
        "Loading NotProven",
        "spec.abort",
    );
    says(&run(&mut world, 25, unproven), "RolledBack", "the proof of");
}

#[test]
fn a_restore_of_a_paused_ring_says_why_it_waits_and_ends() {
    let mut world = asked(3, 1);
    world.edit(|spec| spec.paused = true);
    says(
        &run(&mut world, 55, |_| ()),
        "Pending RingBlocked",
        "spec.paused",
    );
    says(
        &run(&mut world, 10, |_| ()),
        "Failed RingBlocked",
        "spec.paused",
    );
}

#[test]
fn a_scheduled_backup_fails_behind_a_restore_that_needs_a_person() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Leveling);
    world.mute.push("ring-c-0".to_owned());
    world.tick();
    let hourly = json!([{"name": "hourly", "cron": "0 * * * *"}]);
    let backup = world.resource.spec.backup.as_mut().expect("it has stores");
    backup.schedules = serde_json::from_value(hourly).expect("a schedule");
    says(&run(&mut world, 130, |_| ()), "Leveling", "ring-c-0");
    let mut backups = world.observed.backups.values().map(backup::status_of);
    let failed = backups.find(|status| status.phase == Some(BackupPhase::Failed));
    says(&failed.expect("a failed backup").message, "gave up", NAME);
}
