//! Simulates an object storage, and nodes that upload their snapshots to it instantly.

use std::collections::BTreeMap;
use std::task::{Context, Poll, Waker};

use dynomite_api::contract::{
    BucketAction, BucketAnswer, ObjectFacts, ReplayOrder, SnapshotOrder, SnapshotReport,
    SnapshotState, StoreKind,
};
use dynomite_snapshot::task::{NoAnswer, TaskBucket};
use serde_json::{Value, json};

use crate::fake_cluster::{FakeCluster, Life};
use crate::observed::Seen;
use crate::plan::Action;
use crate::ring::backup_store::url;

/// A fake object storage: its objects, and the faults to simulate.
#[derive(Clone, Default)]
pub(crate) struct Storage {
    pub(crate) objects: BTreeMap<String, String>,
    /// If set, every request fails with this reason. The flag says whether the failure is worth a
    /// retry.
    pub(crate) refuses: Option<(&'static str, bool)>,
    /// How many objects a page of a listing has. `None` lists all objects in one page.
    pub(crate) page: Option<usize>,
    /// The keys of objects that are locked against deletion.
    pub(crate) locked: Vec<String>,
    /// Whether deleted objects stay as old versions.
    pub(crate) versions_kept: bool,
    /// Nodes that the storage rejects.
    pub(crate) denied: std::collections::BTreeSet<String>,
    /// Nodes whose snapshots fail, each with whether the failure is worth a retry.
    pub(crate) failing: BTreeMap<String, bool>,
    /// Nodes that download damaged objects.
    pub(crate) damaged_objects: std::collections::BTreeSet<String>,
    /// Nodes that fail to load a backup into their store.
    pub(crate) failing_loads: std::collections::BTreeSet<String>,
    /// Nodes that never finish loading a backup.
    pub(crate) slow_loads: std::collections::BTreeSet<String>,
    /// Nodes whose snapshots never finish.
    pub(crate) endless: Vec<String>,
    /// How many temporary pods were created to load backups. With `no_scratch`, they never start.
    pub(crate) scratches: usize,
    pub(crate) no_scratch: bool,
    /// If set, the temporary pod rejects a backup's data with this reason.
    pub(crate) damaged: Option<&'static str>,
    /// The URLs of the backup stores that got requests.
    pub(crate) places: std::collections::BTreeSet<String>,
    /// A description of each request that was received.
    pub(crate) asked: Vec<String>,
}

/// The storage as seen from one node.
struct Through<'a>(&'a str, &'a mut Storage);

impl TaskBucket for Through<'_> {
    async fn call(&mut self, action: BucketAction) -> Result<BucketAnswer, NoAnswer> {
        let Self(node, storage) = self;
        if storage.denied.contains(*node) {
            return Ok(failed("Forbidden", false));
        }
        let loads = matches!(
            action,
            BucketAction::Load { .. } | BucketAction::Replay { .. }
        );
        if loads && storage.slow_loads.contains(*node) {
            return Err(NoAnswer("it takes longer".to_owned()));
        }
        Ok(answer(storage, &action))
    }
}

/// Simulates what the nodes and the temporary backup pod do in response to a planned action.
pub(crate) fn act(world: &mut FakeCluster, action: &Action) {
    match action {
        Action::HandCredentials { node, .. } => {
            if let Some(scratch) = world.observed.scratch.as_mut()
                && scratch.pod.metadata.name.as_ref() == Some(node)
            {
                let ids = world.observed.store_credentials.values();
                let ids = ids.filter_map(|id| id.known().cloned());
                if let Seen::Known(report) = &mut scratch.report {
                    report.credentials = ids.collect();
                }
                return;
            }
            let ids = world.observed.store_credentials.values();
            let ids: Vec<String> = ids.filter_map(|id| id.known().cloned()).collect();
            world.lives.entry(node.clone()).or_default().credentials = ids;
        }
        Action::RunBucketTask {
            id,
            node,
            place,
            task,
            ..
        } => {
            world.storage.places.insert(url(place, ""));
            let mut bucket = Through(node, &mut world.storage);
            let mut context = Context::from_waker(Waker::noop());
            let known = dynomite_snapshot::log::SegmentIndexes::default();
            let Poll::Ready(result) =
                std::pin::pin!(task.run(&mut bucket, &known)).poll(&mut context)
            else {
                panic!("a bucket in memory never waits");
            };
            let state = world.observed.bucket_tasks.entry(id.clone()).or_default();
            state.end(result, world.now);
        }
        Action::MakeScratch(_) => {
            world.storage.scratches += 1;
            let report = world.observed.reports.values().find_map(Seen::known);
            if let (Some(scratch), Some(report), false) = (
                &mut world.observed.scratch,
                report,
                world.storage.no_scratch,
            ) {
                scratch.pod.status.get_or_insert_default().pod_ip = Some("10.9.9.9".to_owned());
                scratch.report = Seen::Known(report.clone());
            }
        }
        _ => {}
    }
}

fn failed(reason: &str, retry: bool) -> BucketAnswer {
    BucketAnswer::Failed {
        reason: reason.to_owned(),
        message: "the storage says no".to_owned(),
        retry,
    }
}

fn answer(storage: &mut Storage, action: &BucketAction) -> BucketAnswer {
    let words = match action {
        BucketAction::List { under, .. } => format!("list {under}"),
        BucketAction::Put { key, .. } => format!("put {key}"),
        BucketAction::Delete { keys } | BucketAction::Expire { keys } => {
            format!("delete {}", keys.join(" "))
        }
        other => format!("{other:?}"),
    };
    storage.asked.push(words);
    if let Some((reason, retry)) = storage.refuses {
        return failed(reason, retry);
    }
    match action {
        BucketAction::List { under, after } => {
            let keys = storage.objects.keys().filter(|key| key.starts_with(under));
            let keys = keys.filter(|key| after.as_ref().is_none_or(|after| *key > after));
            let mut objects = keys.map(|key| ObjectFacts {
                key: key.clone(),
                bytes: 400,
                modified: jiff::Timestamp::UNIX_EPOCH,
            });
            BucketAnswer::Listed {
                objects: objects
                    .by_ref()
                    .take(storage.page.unwrap_or(usize::MAX))
                    .collect(),
                more: objects.next().is_some(),
            }
        }
        BucketAction::Put { key, text } => {
            storage.objects.insert(key.clone(), text.clone());
            BucketAnswer::Done
        }
        BucketAction::Get { key } => match storage.objects.get(key) {
            Some(text) => BucketAnswer::Text { text: text.clone() },
            None => BucketAnswer::Missing,
        },
        BucketAction::Expire { keys } => {
            let (locked, free): (Vec<_>, Vec<_>) = keys
                .iter()
                .cloned()
                .partition(|key| storage.locked.contains(key));
            storage.objects.retain(|key, _| !free.contains(key));
            BucketAnswer::Expired {
                locked,
                versions_kept: storage.versions_kept,
            }
        }
        BucketAction::Delete { keys } => {
            for key in keys {
                storage.objects.remove(key);
            }
            BucketAnswer::Done
        }
        BucketAction::Load { part, .. } => match storage.damaged {
            None => BucketAnswer::Loaded { keys: 9 },
            Some(reason) => BucketAnswer::Failed {
                reason: reason.to_owned(),
                message: format!("{} was changed", part.key),
                retry: false,
            },
        },
        BucketAction::Replay { order } => replay(storage, order),
        BucketAction::Inspect { key } => match storage.objects.get(key) {
            // A fake RDB file consists only of its header.
            Some(text) if text.starts_with("REDIS") => BucketAnswer::Inspected {
                bytes: 400,
                rdb: text.clone(),
                saved_at: Some(jiff::Timestamp::UNIX_EPOCH),
                memory_bytes: Some(1000),
            },
            Some(_) => BucketAnswer::Failed {
                reason: "NotRdb".to_owned(),
                message: format!("{key} is no RDB file"),
                retry: false,
            },
            None => BucketAnswer::Missing,
        },
        other @ BucketAction::Head { .. } => panic!("nobody asks {other:?}"),
    }
}

/// Simulates a replay. The fake log has no writes, so the result is a copy of the base backup.
fn replay(storage: &mut Storage, order: &ReplayOrder) -> BucketAnswer {
    if let Some(reason) = storage.damaged {
        return failed(reason, false);
    }
    let mut entry = order.base.entry.clone().expect("a base has one");
    assert!(entry["log"].take().is_object() && storage.objects.contains_key(&order.head));
    let object = format!("{}-{}.rdb.zst", entry["token"], order.attempt);
    let key = format!(
        "team/data/ring/{}/{}/{object}",
        order.cluster.uid, order.backup
    );
    storage.objects.insert(key, "data".to_owned());
    entry["object"] = json!(object);
    BucketAnswer::Replayed { entry }
}

/// Simulates a node that takes the requested snapshot: it runs for one tick, and completes or fails
/// in the next.
pub(crate) fn live(world: &mut FakeCluster, name: &str) {
    let now = world.now;
    let uid = world.pod_uid(name);
    let position = world.log_position(name);
    let life = world.lives.entry(name.to_owned()).or_default();
    let order = life.desired.as_ref().and_then(|d| d.snapshot.clone());
    let Some(order) = order.filter(|order| order.pod_uid == uid) else {
        return;
    };
    let held = life.snapshot.as_ref();
    let begun = held.is_some_and(|held| {
        held.backup == order.backup
            && held.attempt == order.attempt
            && matches!(held.state, SnapshotState::Running)
    });
    let known = held
        .is_some_and(|held| held.backup == order.backup && held.attempt == order.attempt && !begun);
    if known || (begun && world.storage.endless.iter().any(|node| node == name)) {
        return;
    }
    let kind = world.resource.spec.store.kind;
    let failing = world.storage.failing.get(name).copied();
    let state = match failing {
        _ if !begun => SnapshotState::Running,
        Some(retry) => SnapshotState::Failed {
            reason: "UploadFailed".to_owned(),
            message: "the upload broke".to_owned(),
            retry,
        },
        None => {
            let mut entry = entry(&order, range_end(life), name, kind);
            entry["log"] = json!(position);
            SnapshotState::Done { entry }
        }
    };
    if begun && failing.is_none() {
        let directory = directory(&world.cluster().id.uid, &order);
        let token = range_end(&world.lives[name]);
        let key = format!("{directory}{}", object_name(&order, token, kind));
        world.storage.objects.insert(key, "data".to_owned());
    }
    let report = SnapshotReport {
        backup: order.backup.clone(),
        attempt: order.attempt,
        started_at: now,
        bytes: 1000,
        // Report no stored bytes for a permanent failure, because such a refusal comes before any
        // data is stored.
        stored_bytes: if failing == Some(false) { 0 } else { 400 },
        state,
    };
    world.lives.entry(name.to_owned()).or_default().snapshot = Some(report);
}

fn directory(uid: &str, order: &SnapshotOrder) -> String {
    let prefix = &order.place.prefix;
    let prefix = if prefix.is_empty() {
        String::new()
    } else {
        format!("{prefix}/")
    };
    format!("{prefix}data/ring/{uid}/{}/", order.backup)
}

fn range_end(life: &Life) -> u32 {
    let desired = life.desired.as_ref().expect("it has one");
    let group = dynomite_protocol::token::Token(desired.node.token.0);
    let end = desired
        .rescale
        .as_ref()
        .and_then(|it| it.map.owners.token_of(group));
    end.unwrap_or(group).0
}

fn object_name(order: &SnapshotOrder, token: u32, kind: StoreKind) -> String {
    let format = if kind == StoreKind::Kvrocks {
        "tar"
    } else {
        "rdb"
    };
    let sealed = order.encryption_key.as_ref().map_or("", |_| ".enc");
    format!("{token}-{}.{format}.zst{sealed}", order.attempt)
}

fn entry(order: &SnapshotOrder, token: u32, node: &str, kind: StoreKind) -> Value {
    let digest = "ab".repeat(32);
    let key = order.encryption_key.as_ref();
    let mut entry = json!({
        "token": token, "object": object_name(order, token, kind),
        "encryption": key.map(|id| json!({"keyId": id, "cipher": "AES-256-GCM-STREAM"})),
        "stored": {"bytes": 400, "sha256": digest}, "raw": {"bytes": 1000, "sha256": digest},
        "checksum": "right", "rdb": "REDIS0010",
        "keys": {"0": {"keys": {"string": 9}, "expiring": 0, "expired": 0}}, "functions": 0,
        "source": {"node": node, "rack": "a", "replicationId": "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb",
                   "offset": 1, "storeVersion": "7.0.15"},
        "compression": "zstd",
        "startedAt": "2026-01-01T00:10:01Z", "finishedAt": "2026-01-01T00:10:40Z",
    });
    if kind == StoreKind::Kvrocks {
        entry["archive"] = json!({"storeKind": kind, "empty": false});
        entry["source"]["storeVersion"] = json!("2.14.0");
        for (field, value) in [
            ("rdb", Value::Null),
            ("checksum", Value::Null),
            ("keys", json!({})),
        ] {
            entry[field] = value;
        }
    }
    entry
}
