//! Tests restores of a simulated ring: the instructions to the nodes, their sequence, and the final
//! data of every node.

mod annotation;
mod applied_again;
mod commit_point;
mod databases;
mod every_step;
mod files;
mod hash_tag;
mod limits;
mod lost;
mod node_data;
mod outcome;
mod random;
mod refresh;
mod rescaled;
mod rest_call;
mod run_once;
mod scope;
mod staging;
mod store_kinds;
mod store_upgrade;
mod time;
mod trouble;

use std::collections::BTreeSet;

use dynomite_api::annotations::ANNOTATION_BEGUN;
use dynomite_api::contract::{
    NodeDesired, Persistence, ProofKind, RestoreGoal, RestoreReport, RestoreState,
};
use dynomite_api::crd::{
    BackupPhase, DynomiteBackup, DynomiteCluster, DynomiteRestore, RestorePhase,
};
use jiff::Timestamp;
use serde_json::json;

use crate::fake_cluster::{FakeCluster, Life, resource};
use crate::plan::{Action, Plan};
use crate::turns::restores;

const NAME: &str = "back-to-monday";
const DIRECTORY: &str = "data/ring/cluster-uid/20260101T000500Z-00000000000000aa-monday/";

/// Simulates that a node's store exits, which fails a running load of the backup.
pub(crate) fn store_ended(life: &mut Life) {
    let Some(report) = &mut life.restore else {
        return;
    };
    let touched = match report.state {
        RestoreState::Saving => false,
        RestoreState::Loading | RestoreState::Loaded { .. } | RestoreState::Reverted => true,
        _ => return,
    };
    report.state = failed("StoreEnded", "the store ended", true, touched);
}

fn failed(reason: &str, message: &str, retry: bool, touched: bool) -> RestoreState {
    RestoreState::Failed {
        reason: reason.to_owned(),
        message: message.to_owned(),
        retry,
        touched,
    }
}

/// The outcome to simulate when a node downloads and loads a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goes {
    Well,
    /// The download is damaged.
    Unstaged,
    /// The load fails.
    Unloaded,
    /// The load never ends.
    Slowly,
}

/// Simulates a node that carries out its part of a restore, one step per tick. Returns whether that
/// takes up the node's whole tick.
pub(crate) fn live(life: &mut Life, desired: &NodeDesired, goes: Goes, now: Timestamp) -> bool {
    let Some(order) = &desired.restore else {
        life.restore = None;
        return false;
    };
    let report = |state| {
        Some(RestoreReport {
            restore: order.restore.clone(),
            attempt: order.attempt,
            started_at: now,
            bytes: 1,
            bytes_total: Some(1),
            state,
            expired: None,
        })
    };
    let held = life.restore.clone();
    let same = held.filter(|held| held.attempt == order.attempt && held.restore == order.restore);
    let state = same.map(|held| held.state);
    let is_on_standby = desired.hold.as_ref().is_some_and(|hold| hold.ring) || !desired.serve;
    match (order.goal, state) {
        (_, None) => {
            life.restore = report(RestoreState::Downloading);
            false
        }
        (_, Some(RestoreState::Downloading)) if goes == Goes::Unstaged => {
            let state = failed("DigestDiffers", "the object was changed", false, false);
            life.restore = report(state);
            false
        }
        (_, Some(RestoreState::Downloading)) => {
            let (keys, expiring) = (9, 0);
            let elsewhere = 0;
            life.restore = report(RestoreState::Staged {
                keys,
                expiring,
                elsewhere,
            });
            false
        }
        (RestoreGoal::Load, Some(RestoreState::Staged { .. })) if is_on_standby => {
            if order.save_previous && life.previous.is_none() {
                life.restore = report(RestoreState::Saving);
                return life.proof.is_none();
            }
            begin(life);
            life.restore = report(RestoreState::Loading);
            true
        }
        (RestoreGoal::Load, Some(RestoreState::Saving)) if is_on_standby => {
            life.previous = Some(life.data.clone());
            begin(life);
            life.restore = report(RestoreState::Loading);
            true
        }
        (RestoreGoal::Load, Some(RestoreState::Loading)) if goes == Goes::Unloaded => {
            let state = failed("LoadFailed", "the store ended", true, true);
            life.restore = report(state);
            true
        }
        (RestoreGoal::Load, Some(RestoreState::Loading)) if goes == Goes::Slowly => true,
        (RestoreGoal::Load, Some(RestoreState::Loading)) => {
            life.proof = Some(ProofKind::Restored);
            (life.since, life.data, life.keys) = (now, "new".to_owned(), 9);
            life.before = true;
            life.restore = report(RestoreState::Loaded { keys: 9 });
            true
        }
        (RestoreGoal::Revert, Some(state)) if state != RestoreState::Reverted && is_on_standby => {
            let Some(previous) = life.previous.clone() else {
                let touched = !has_own_data(life, desired);
                let state = failed("NothingSaved", "nothing was saved", false, touched);
                life.restore = report(state);
                return true;
            };
            (life.data, life.before) = (previous, true);
            life.proof = Some(ProofKind::Restored);
            life.since = now;
            life.restore = report(RestoreState::Reverted);
            true
        }
        // After a failed load, the node has no proof until it gets its next instruction.
        (RestoreGoal::Load, Some(RestoreState::Failed { .. })) => true,
        _ => false,
    }
}

/// Whether a node can be sure that it has its old data: it has begun no load, and its files or its
/// memory have the data.
fn has_own_data(life: &Life, desired: &NodeDesired) -> bool {
    let kept = match desired.store.persistence {
        Persistence::None => life.keys > 0,
        Persistence::Rdb | Persistence::Aof => life.before,
    };
    let loads = matches!(life.data.as_str(), "half" | "new");
    (life.proof.is_some() || kept) && !loads
}

/// Simulates the start of loading a backup. Until the load ends, the node's data is neither old nor
/// new.
fn begin(life: &mut Life) {
    life.proof = None;
    life.before = false;
    life.data = "half".to_owned();
}

fn manifest(world: &FakeCluster) -> String {
    let tokens: Vec<u32> = {
        let life = world.lives.values();
        let tokens = life.filter_map(|life| Some(life.desired.as_ref()?.node.token.0));
        tokens.collect::<BTreeSet<u32>>().into_iter().collect()
    };
    let digest = "ab".repeat(32);
    let entry = |token: &u32| {
        json!({
            "token": token, "object": format!("{token}-0.rdb"),
            "stored": {"bytes": 400, "sha256": digest}, "raw": {"bytes": 400, "sha256": digest},
            "checksum": "right", "rdb": "REDIS0009",
            "keys": {"0": {"keys": {"string": 9}, "expiring": 0, "expired": 0}}, "functions": 0,
            "source": {"node": "ring-a-0", "rack": "a", "offset": 1, "storeVersion": "7.0.15",
                       "replicationId": "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb"},
            "compression": "none",
            "startedAt": "2026-01-01T00:05:01Z", "finishedAt": "2026-01-01T00:05:40Z",
        })
    };
    let manifest = json!({
        "formatVersion": 1,
        "backup": {"id": "20260101T000500Z-00000000000000aa-monday",
                   "startedAt": "2026-01-01T00:05:00Z", "finishedAt": "2026-01-01T00:05:40Z",
                   "operatorVersion": "1"},
        "ring": {"cluster": "ring", "namespace": "data", "uid": "cluster-uid", "datacenter": "dc1",
                 "racks": ["a"], "nodesPerRack": tokens.len(), "tokens": tokens, "hash": "murmur",
                 "hashTag": "{}"},
        "snapshots": tokens.iter().map(entry).collect::<Vec<_>>(),
    });
    manifest.to_string()
}

/// Puts a backup into the fake bucket: its manifest, and the snapshots that the manifest lists.
fn lay(world: &mut FakeCluster, directory: &str, text: String) {
    let manifest: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let objects = &mut world.storage.objects;
    for snapshot in manifest["snapshots"].as_array().expect("a list") {
        let object = snapshot["object"].as_str().expect("a name");
        objects.insert(format!("{directory}{object}"), "data".to_owned());
    }
    objects.insert(format!("{directory}manifest.json"), text);
}

/// Creates a ring that serves old data, with a backup and a new restore of that backup.
fn asked(racks: usize, nodes: u32) -> FakeCluster {
    asked_of(resource(racks, nodes))
}

fn asked_of(mut resource: DynomiteCluster) -> FakeCluster {
    let stores = json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}}]});
    resource.spec.backup = serde_json::from_value(stores).expect("stores");
    let mut world = FakeCluster::new(resource);
    world.now += jiff::SignedDuration::from_millis(437);
    world.settle();
    for life in world.lives.values_mut() {
        life.data = "old".to_owned();
        life.keys = 5;
    }
    let text = manifest(&world);
    lay(&mut world, DIRECTORY, text);
    let backup: DynomiteBackup = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"name": "monday", "namespace": "data", "uid": "backup-uid"},
        "spec": {"cluster": "ring"},
        "status": {"phase": BackupPhase::Completed, "store": "main", "directory": DIRECTORY,
                   "clusterUid": "cluster-uid"},
    }))
    .expect("a backup");
    world.observed.backups.insert("monday".to_owned(), backup);
    ask(&mut world, &json!({"backup": "monday"}));
    world
}

fn ask(world: &mut FakeCluster, from: &serde_json::Value) {
    let restore: DynomiteRestore = serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"name": NAME, "namespace": "data", "uid": "restore-uid"},
        "spec": {"cluster": "ring", "from": from},
    }))
    .expect("a restore");
    world.observed.restores.insert(NAME.to_owned(), restore);
}

fn phase(world: &FakeCluster) -> RestorePhase {
    restores::phase(&world.observed.restores[NAME])
}

fn message(world: &FakeCluster) -> String {
    let status = world.observed.restores[NAME].status.clone();
    // A new restore has no status yet.
    let status = status.unwrap_or_default();
    format!("{}: {}", status.reason, status.message)
}

fn until(world: &mut FakeCluster, wanted: RestorePhase) -> Vec<RestorePhase> {
    let mut seen = vec![phase(world)];
    for _ in 0..120 {
        if phase(world) == wanted {
            return seen;
        }
        let plan = world.pass();
        check(world, &plan);
        if seen.last() != Some(&phase(world)) {
            seen.push(phase(world));
        }
    }
    panic!("never {wanted:?}: {:?} {}", phase(world), message(world));
}

/// Checks that no node serves partly loaded data, and that old and new data are never served
/// together.
fn check(world: &FakeCluster, plan: &Plan) {
    let serves = |life: &&Life| {
        let desired = life.desired.as_ref();
        life.proof.is_some() && desired.is_some_and(|d| d.serve && d.hold.is_none())
    };
    let given: BTreeSet<&str> = world
        .lives
        .values()
        .filter(serves)
        .map(|l| l.data.as_str())
        .collect();
    assert!(!given.contains("half"), "a half is served");
    assert!(given.len() <= 1, "{given:?} are served at once: {plan:?}");
    let status = world.observed.restores[NAME].status.as_ref();
    let committed = status.is_some_and(|status| status.committed_at.is_some());
    let counts = if committed { "new" } else { "old" };
    for (name, life) in world.lives.iter().filter(|(_, life)| life.warming) {
        let given = &world.lives[&life.donor].data;
        assert_eq!(given, counts, "{name} copies {}", life.donor);
    }
    for life in world.lives.values() {
        let desired = life.desired.as_ref();
        let loads = desired
            .and_then(|d| d.restore.as_ref())
            .map(|order| order.goal);
        let settled = matches!(phase(world), RestorePhase::Loading | RestorePhase::Leveling);
        assert!(
            loads != Some(RestoreGoal::Load)
                || settled
                || phase(world).is_final()
                || phase(world) == RestorePhase::RollingBack
        );
    }
}

fn data(world: &FakeCluster) -> BTreeSet<String> {
    world.lives.values().map(|life| life.data.clone()).collect()
}

fn only(data: &str) -> BTreeSet<String> {
    [data.to_owned()].into()
}

#[test]
fn a_ring_gets_the_data_of_a_backup_and_goes_through_every_phase() {
    for (racks, nodes) in [(3, 2), (2, 1), (1, 2)] {
        let mut world = asked(racks, nodes);
        let seen = until(&mut world, RestorePhase::Completed);
        let expected = [
            RestorePhase::Pending,
            RestorePhase::Checking,
            RestorePhase::Staging,
            RestorePhase::Holding,
            RestorePhase::Loading,
            RestorePhase::Leveling,
            RestorePhase::Completed,
        ];
        assert_eq!(seen, expected, "{racks} racks");
        assert_eq!(data(&world), only("new"), "{racks} racks");
        world.settle();
        assert_eq!(data(&world), only("new"), "{racks} racks");
        let restore = &world.observed.restores[NAME];
        assert_eq!(restore.metadata.finalizers, None, "it may be deleted");
        for life in world.lives.values() {
            let desired = life.desired.as_ref().expect("it has one");
            assert!(desired.hold.is_none() && desired.restore.is_none());
            assert!(desired.distrust.is_none());
        }
    }
}

#[test]
fn an_operator_that_forgets_everything_goes_on_where_it_was() {
    let mut world = asked(3, 2);
    for _ in 0..120 {
        // The operator restarts, and loses its in-memory state.
        world.observed.bucket_tasks.clear();
        world.observed.documents_refused.clear();
        let plan = world.pass();
        check(&world, &plan);
        world.pass();
        if phase(&world).is_final() {
            break;
        }
    }
    assert_eq!(
        phase(&world),
        RestorePhase::Completed,
        "{}",
        message(&world)
    );
    assert_eq!(data(&world), only("new"));
}

#[test]
fn a_load_that_fails_takes_the_ring_back() {
    for racks in [3, 1] {
        let mut world = asked(racks, 2);
        world.storage.failing_loads.insert("ring-a-1".to_owned());
        let seen = until(&mut world, RestorePhase::RolledBack);
        assert!(seen.contains(&RestorePhase::RollingBack), "{seen:?}");
        assert!(!seen.contains(&RestorePhase::Leveling), "{seen:?}");
        world.settle();
        assert_eq!(
            data(&world),
            only("old"),
            "{racks} racks: {}",
            message(&world)
        );
        assert!(
            message(&world).contains("the store ended"),
            "{}",
            message(&world)
        );
    }
}

#[test]
fn an_abort_ends_a_restore_before_the_load_and_rolls_it_back_during_the_load() {
    for (at, end) in [
        (RestorePhase::Staging, RestorePhase::Aborted),
        (RestorePhase::Holding, RestorePhase::Aborted),
        (RestorePhase::Loading, RestorePhase::RolledBack),
        (RestorePhase::Leveling, RestorePhase::Completed),
    ] {
        let mut world = asked(3, 1);
        until(&mut world, at);
        let restore = world.observed.restores.get_mut(NAME).expect("it is there");
        restore.spec.abort = true;
        until(&mut world, end);
        world.settle();
        let expected = if end == RestorePhase::Completed {
            "new"
        } else {
            "old"
        };
        assert_eq!(data(&world), only(expected), "given up while {at:?}");
    }
}

#[test]
fn a_node_that_cannot_be_asked_keeps_the_ring_from_being_held_for_long() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Holding);
    world.mute.push("ring-c-0".to_owned());
    until(&mut world, RestorePhase::Failed);
    assert!(message(&world).contains("ring-c-0"), "{}", message(&world));
    world.mute.clear();
    world.settle();
    assert_eq!(data(&world), only("old"));
}

#[test]
fn a_backup_that_does_not_fit_is_refused_with_all_reasons() {
    let mut world = asked(3, 2);
    let text = world.storage.objects[&format!("{DIRECTORY}manifest.json")].clone();
    let text = text
        .replace("REDIS0009", "REDIS0012")
        .replace("murmur", "fnv1a_64");
    let key = format!("{DIRECTORY}manifest.json");
    world.storage.objects.insert(key, text);
    until(&mut world, RestorePhase::Failed);
    let message = message(&world);
    assert!(message.starts_with("DoesNotFit"), "{message}");
    assert!(
        message.contains("REDIS0012") && message.contains("hash"),
        "{message}"
    );
    assert!(
        world.lives.values().all(|life| life.restore.is_none()),
        "nobody was told anything"
    );
    for (from, reason) in [
        (json!({"backup": "tuesday"}), "NoSuchBackup"),
        (json!({"file": "dump.rdb"}), "NoSuchObject"),
        (json!({"id": "nothing"}), "NoSuchBackup"),
    ] {
        let mut world = asked(3, 1);
        ask(&mut world, &from);
        until(&mut world, RestorePhase::Failed);
        let message = self::message(&world);
        assert!(message.starts_with(reason), "{message}");
    }
}

#[test]
fn a_backup_is_found_by_its_name_by_the_time_and_as_the_newest() {
    for (from, end) in [
        (json!({"id": "monday"}), RestorePhase::Completed),
        (json!({"latest": true}), RestorePhase::Completed),
        (
            json!({"asOf": "2026-01-01T00:06:00Z"}),
            RestorePhase::Completed,
        ),
        // At this time the backup was still running, so `asOf` finds no backup.
        (
            json!({"asOf": "2026-01-01T00:05:20Z"}),
            RestorePhase::Failed,
        ),
    ] {
        let mut world = asked(3, 1);
        ask(&mut world, &from);
        until(&mut world, end);
        let expected = if end == RestorePhase::Completed {
            "new"
        } else {
            "old"
        };
        assert_eq!(data(&world), only(expected), "{from}");
    }
}

#[test]
fn a_node_that_loses_its_data_on_the_way_never_serves_the_old_again() {
    for at in [RestorePhase::Loading, RestorePhase::Leveling] {
        for victim in ["ring-a-0", "ring-b-0"] {
            let mut world = asked(3, 1);
            until(&mut world, at);
            world.kill(victim);
            for _ in 0..120 {
                let plan = world.pass();
                check(&world, &plan);
                if message(&world).starts_with("DataLost") {
                    trouble::load_again(&mut world);
                }
            }
            assert!(
                phase(&world).is_final(),
                "{at:?} {victim}: {}",
                message(&world)
            );
            world.settle();
            let expected = match phase(&world) {
                RestorePhase::Completed => "new",
                _ => "old",
            };
            assert_eq!(data(&world), only(expected), "{at:?} {victim}");
        }
    }
}

#[test]
fn one_at_a_time() {
    let mut world = asked(3, 1);
    let mut second = world.observed.restores[NAME].clone();
    second.metadata.name = Some("zzz".to_owned());
    second.metadata.uid = Some("second-uid".to_owned());
    world.observed.restores.insert("zzz".to_owned(), second);
    until(&mut world, RestorePhase::Loading);
    assert_eq!(
        restores::phase(&world.observed.restores["zzz"]),
        RestorePhase::Pending
    );
    let waits = world.observed.restores["zzz"].status.clone();
    let said = waits.expect("it says why it waits").message;
    assert!(said.contains(NAME), "{said}");
}

#[test]
fn a_new_ring_begins_with_the_data_of_a_backup_of_another() {
    let text = {
        let world = asked(3, 2);
        world.storage.objects[&format!("{DIRECTORY}manifest.json")].clone()
    };
    let mut resource = resource(3, 2);
    let stores = json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}}]});
    resource.spec.backup = serde_json::from_value(stores).expect("stores");
    let from = json!({"restoreFrom": {"from": {"latest": true},
        "sourceCluster": {"name": "ring", "namespace": "data"}}});
    resource.spec.bootstrap = serde_json::from_value(from).expect("a source");
    let mut world = FakeCluster::new(resource);
    lay(&mut world, DIRECTORY, text);
    world.settle();
    assert_eq!(data(&world), only("new"));
    let made = &world.observed.restores["ring-bootstrap"];
    assert_eq!(restores::phase(made), RestorePhase::Completed);
    let kinds: BTreeSet<String> = world
        .lives
        .values()
        .map(|life| format!("{:?}", life.proof))
        .collect();
    assert!(!kinds.contains("Some(Bootstrap)"), "{kinds:?}");
}
