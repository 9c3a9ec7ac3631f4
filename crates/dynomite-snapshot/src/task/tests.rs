//! Tests the tasks that find and delete backups, against a bucket in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Poll, Waker};

use dynomite_api::contract::ObjectFacts;
use jiff::SignedDuration;
use serde_json::json;

use super::*;
use crate::layout::{BackupId, Place};
use crate::retention::Policy;

const DATA: &str = "1-0.rdb";

#[derive(Clone, Default)]
pub(crate) struct MemoryBucket {
    pub(crate) objects: BTreeMap<String, String>,
    /// The number of objects on one page of a listing; unlimited if absent.
    pub(crate) page: Option<usize>,
    pub(crate) written_at: Option<Timestamp>,
    pub(crate) known: SegmentIndexes,
    pub(crate) listings: usize,
    /// The keys of the objects that are in cold storage, and so cannot be read.
    pub(crate) cold: BTreeSet<String>,
    calls: usize,
    /// Injects a lost answer. Holds the number of the request that gets no answer, and whether that
    /// request still takes effect.
    cut: Option<(usize, bool)>,
}

impl TaskBucket for MemoryBucket {
    async fn call(&mut self, action: BucketAction) -> Result<BucketAnswer, NoAnswer> {
        self.calls += 1;
        let cut = self.cut.filter(|(at, _)| *at == self.calls);
        let answer = cut
            .is_none_or(|(_, arrives)| arrives)
            .then(|| self.answer(action));
        answer
            .filter(|_| cut.is_none())
            .ok_or_else(|| NoAnswer("cut off".to_owned()))
    }
}

impl MemoryBucket {
    fn answer(&mut self, action: BucketAction) -> BucketAnswer {
        match action {
            BucketAction::List { under, after } => {
                self.listings += 1;
                let first = after.map(|it| it + "\0").max(Some(under.clone()));
                let keys = self
                    .objects
                    .range(first.unwrap_or_default()..)
                    .map(|it| it.0);
                let keys = keys.take_while(|key| key.starts_with(&under));
                let mut objects = keys.map(|key| ObjectFacts {
                    key: key.clone(),
                    bytes: 400,
                    modified: self.written_at.unwrap_or_default(),
                });
                let page = objects.by_ref().take(self.page.unwrap_or(usize::MAX));
                BucketAnswer::Listed {
                    objects: page.collect(),
                    more: objects.next().is_some(),
                }
            }
            BucketAction::Get { key } if self.cold.contains(&key) => BucketAnswer::Failed {
                reason: dynomite_api::contract::FAILURE_OBJECT_ARCHIVED.to_owned(),
                message: String::new(),
                retry: false,
            },
            BucketAction::Get { key } => {
                let text = self.objects.get(&key).cloned();
                text.map_or(BucketAnswer::Missing, |text| BucketAnswer::Text { text })
            }
            BucketAction::Delete { keys } => {
                // Delete the objects one by one, as a real bucket may. Check each time that the
                // backup's manifest was deleted first.
                for key in keys {
                    self.objects.remove(&key);
                    let manifest = key.replace(DATA, "manifest.json");
                    assert!(
                        !self.objects.contains_key(&manifest),
                        "{key} goes before its manifest"
                    );
                }
                BucketAnswer::Done
            }
            other => panic!("unexpected request {other:?}"),
        }
    }

    /// Builds a bucket with one backup for each number in `keys`, oldest first. The number says how
    /// many Redis keys that backup has.
    fn with_backups(keys: impl IntoIterator<Item = u64>) -> Self {
        let mut bucket = Self::default();
        for (number, keys) in (0..).zip(keys) {
            let directory = directory(number);
            let at = directory.id.started();
            let size = json!({"bytes": 400, "sha256": "ab".repeat(32)});
            let counts = if keys == 0 {
                json!({})
            } else {
                json!({"string": keys})
            };
            let manifest = json!({
                "formatVersion": 1,
                "backup": {"id": directory.id.to_string(), "startedAt": at, "finishedAt": at,
                           "operatorVersion": "1"},
                "ring": {"cluster": "ring", "namespace": "data", "uid": "uid", "datacenter": "dc1",
                         "racks": ["a"], "nodesPerRack": 1, "tokens": [1], "hash": "murmur"},
                "snapshots": [{
                    "token": 1, "object": DATA, "stored": size, "raw": size,
                    "checksum": "right", "rdb": "REDIS0009", "functions": 0, "compression": "none",
                    "keys": {"0": {"keys": counts, "expiring": 0, "expired": 0}},
                    "source": {"node": "ring-a-0", "rack": "a", "offset": 1, "storeVersion": "7.0.15",
                               "replicationId": "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb"},
                    "startedAt": at, "finishedAt": at,
                }],
            });
            bucket
                .objects
                .insert(directory.key(BackupObject::Manifest), manifest.to_string());
            bucket
                .objects
                .insert(format!("{directory}{DATA}"), String::new());
        }
        bucket
    }

    pub(crate) fn run(&mut self, task: &BucketTask) -> Result<TaskOutput, TaskError> {
        let (mut context, known) = (Context::from_waker(Waker::noop()), self.known.clone());
        match std::pin::pin!(task.run(self, &known)).poll(&mut context) {
            Poll::Ready(result) => result,
            Poll::Pending => panic!("a bucket in memory never waits"),
        }
    }
}

fn day(number: i64) -> Timestamp {
    let first: Timestamp = "2026-01-01T00:00:00Z".parse().expect("a time");
    first + SignedDuration::from_hours(24 * number)
}

fn directory(number: i64) -> Directory {
    Directory {
        place: Place::new("", "data", "ring", "uid").expect("a place"),
        id: BackupId::new(day(number), 1, "nightly").expect("an id"),
    }
}

fn latest() -> BucketTask {
    BucketTask::Search(BackupSearch {
        prefix: String::new(),
        under: "data/ring/".to_owned(),
        own_uid: "uid".to_owned(),
        selector: BackupChoice::Latest,
        damaged: BTreeSet::new(),
    })
}

/// A retention task that keeps the two newest backups. It also keeps the oldest backup, which is
/// marked as in use.
fn retention(backups: i64) -> BucketTask {
    BucketTask::Retain(Box::new(RetentionOrder {
        ring: directory(0).place,
        policy: Some(Policy {
            count: Some(2),
            age: None,
        }),
        now: day(backups),
        in_use: [directory(0)].into(),
        running: BTreeSet::new(),
        refuted: BTreeSet::new(),
        recorded: (0..backups).map(directory).collect(),
        can_expire: false,
        log: None,
    }))
}

#[test]
fn a_search_reads_100_pages_and_200_manifests_once_each() {
    let mut bucket = MemoryBucket::with_backups([9].into_iter().chain([0; 199]));
    bucket.page = Some(4);
    let Ok(TaskOutput::Chosen(choice)) = bucket.run(&latest()) else {
        panic!("no backup was chosen");
    };
    assert_eq!(choice.directory, directory(0).to_string());
    assert_eq!(bucket.calls, 100 + 200);
    bucket.page = Some(3);
    let error = bucket.run(&latest()).expect_err("too many pages");
    assert_eq!(
        (error.origin, &*error.reason),
        (FailureOrigin::Content, "TooMany")
    );
}

#[test]
fn retention_deletes_more_backups_than_one_round_reads() {
    let mut bucket = MemoryBucket::with_backups([9; 220]);
    let Ok(TaskOutput::Retained(report)) = bucket.run(&retention(220)) else {
        panic!("retention failed");
    };
    assert_eq!(report.gone, (1..218).map(directory).collect());
    assert_eq!(bucket.objects.len(), 3 * 2);
}

#[test]
fn a_task_that_is_cut_off_at_any_call_begins_again_and_ends_the_same() {
    let remove = BucketTask::Remove {
        directory: directory(1).to_string(),
        keep: Vec::new(),
    };
    let listing = BucketTask::ListBackups {
        prefix: String::new(),
        under: "data/ring/".to_owned(),
    };
    let mut before = MemoryBucket::with_backups([9, 9, 9, 9, 9, 0]);
    before.page = Some(3);
    for task in [remove, listing, latest(), retention(6)] {
        let mut uncut = before.clone();
        let expected = uncut.run(&task).expect("it succeeds");
        assert!(uncut.calls >= 3, "{task:?}");
        for cut in (1..=uncut.calls).flat_map(|call| [(call, false), (call, true)]) {
            let mut bucket = before.clone();
            bucket.cut = Some(cut);
            let error = bucket.run(&task).expect_err("it is cut off");
            assert!(error.is_transient() && bucket.calls == cut.0, "{cut:?}");
            assert_eq!(bucket.run(&task).as_ref(), Ok(&expected), "{cut:?}");
            assert_eq!(bucket.objects, uncut.objects, "{cut:?}");
        }
    }
}

#[test]
fn a_removal_spares_the_keys_to_keep() {
    let mut bucket = MemoryBucket::with_backups([9, 9]);
    let before = bucket.objects.clone();
    let directory = directory(0).to_string();
    bucket
        .objects
        .insert(format!("{directory}1-1.rdb"), String::new());
    let keep = vec![
        format!("{directory}manifest.json"),
        format!("{directory}{DATA}"),
    ];
    assert_eq!(
        bucket.run(&BucketTask::Remove { directory, keep }),
        Ok(TaskOutput::Removed)
    );
    assert_eq!(bucket.objects, before);
}

#[test]
fn a_backup_that_is_dated_after_its_manifest_was_stored_is_not_the_newest() {
    let listed = |dated, stored| ObjectFacts {
        key: directory(dated).key(BackupObject::Manifest),
        bytes: 1,
        modified: directory(stored).id.started(),
    };
    // The oldest backup was copied into the bucket last, and must still sort as the oldest.
    let objects = [listed(0, 30), listed(20, 20), listed(200, 10)];
    let found = backups(directory(0).place.prefix(), &objects);
    assert_eq!(found, [20, 200, 0].map(directory));
}
