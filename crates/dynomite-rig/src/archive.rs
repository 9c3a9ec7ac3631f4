//! Does the operator's work for a [`SidecarRing`] that archives its writes for point-in-time
//! recovery. The bucket is a directory, and all objects are compressed and encrypted.
//!
//! A *group* is the replicas of one token. It is identified by the index of its node in the first
//! rack.

use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;

use dynomite_api::contract::{
    ArchiveOrder, BackupPlace, BucketAction, BucketAnswer, BucketRequest, ChainEnd, Distrust, Hold,
    HoldStore, NodePhase, PATH_BUCKET, PATH_CREDENTIALS, Provider, ReplayOrder, RestoreGoal,
    RestoreOrder, RestorePart, RestoreState, RestoredDatabases, SnapshotOrder, SnapshotSource,
    SnapshotState,
};
use jiff::Timestamp;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::{Value, json};

use crate::secure_port::call;
use crate::{Dir, Scratch, SidecarRing};

const KEY_ID: &str = "zeros";

pub struct Archive(Dir);

/// A base backup of one token, on top of which archived writes can be replayed. `part` is the
/// snapshot. `head` is the key of the object that describes the archived writes after that
/// snapshot.
pub struct Base {
    part: RestorePart,
    head: String,
}

impl Archive {
    pub const KEY: [u8; 32] = [0; 32];

    /// Turns archiving on, and returns when each token's writes have begun to reach the archive.
    /// The sidecars keep updating the archive even without writes, until
    /// [`let_idle`](Self::let_idle) is called.
    pub fn start(ring: &mut SidecarRing, interval_seconds: u32) -> Self {
        Self::start_in(Dir::fresh(), ring, interval_seconds)
    }

    pub fn start_in(dir: Dir, ring: &mut SidecarRing, interval_seconds: u32) -> Self {
        let archive = Self(dir);
        fs::create_dir(archive.file("")).unwrap();
        fs::write(archive.0.join("away"), "").unwrap();
        let order = ArchiveOrder {
            place: archive.place(),
            interval_seconds,
            compress: true,
            encryption_key: Some(KEY_ID.to_owned()),
            may_idle: false,
        };
        for node in ring.nodes() {
            ring.change(node, |it| it.archive = Some(order.clone()));
        }
        Self::wait_for(ring, Timestamp::now());
        archive
    }

    pub fn let_idle(ring: &mut SidecarRing) {
        for node in ring.nodes() {
            ring.change(node, |it| it.archive.as_mut().unwrap().may_idle = true);
        }
    }

    fn place(&self) -> BackupPlace {
        let path = self.0.join("bucket").display().to_string();
        BackupPlace {
            store: "main".to_owned(),
            provider: Provider::Local { path, volume: None },
            prefix: String::new(),
            credentials: String::new(),
            proxy: None,
        }
    }

    pub fn file(&self, key: &str) -> PathBuf {
        self.0.join("bucket").join(key)
    }

    /// Makes the bucket unavailable, or available again. The directory is swapped atomically with a
    /// plain file. Removing it would not work, because an upload recreates a missing directory.
    pub fn switch_bucket(&self) {
        let [bucket, away] = ["bucket", "away"].map(|it| self.0.join(it));
        renameat_with(CWD, bucket, CWD, away, RenameFlags::EXCHANGE).unwrap();
    }

    /// The keys of all *head* objects. Each head describes one chain, a gapless run of one token's
    /// archived writes.
    pub fn heads(&self) -> Vec<String> {
        let list = |under: String| {
            let found = fs::read_dir(self.file(&under)).unwrap();
            found.map(move |it| format!("{under}/{}", it.unwrap().file_name().display()))
        };
        let all = list("rig/ring_log/ring/heads".to_owned()).flat_map(list);
        // Skip unfinished uploads, whose names end with `#` and a number.
        all.filter(|it| !it.contains('#')).collect()
    }

    /// Where the archived writes of one token (`group`) end. It uses the node reports that the last
    /// call of `wait_until` has fetched.
    pub fn end(ring: &SidecarRing, group: usize) -> Option<&ChainEnd> {
        let ends = ring
            .replicas(group)
            .filter_map(|it| ring.report(it)?.archive.as_ref()?.chain.as_ref());
        ends.max_by_key(|it| (&it.name, it.reach()))
    }

    /// Waits until the writes of all tokens are archived up to `time`. Meanwhile, sends the
    /// encryption key again to sidecars that have restarted.
    pub fn wait_for(ring: &mut SidecarRing, time: Timestamp) {
        ring.wait_until("the archive reaches the time", |ring| {
            for node in ring.nodes() {
                if ring
                    .report(node)
                    .is_some_and(|it| it.credentials.is_empty())
                {
                    hand_key(ring.node(node).site().clients().ip());
                }
            }
            ring.groups()
                .all(|group| Self::end(ring, group).is_some_and(|it| it.until >= time))
        });
    }

    /// Takes a snapshot of one follower for each token. Also returns the earliest time to which
    /// these snapshots can be restored.
    pub fn back_up(&self, ring: &mut SidecarRing) -> (Vec<Base>, Timestamp) {
        let backup = new_backup();
        let follower = |group| ring.replicas(group).rfind(|it| !ring.leads(*it)).unwrap();
        let followers: Vec<_> = ring.groups().map(follower).collect();
        for &node in &followers {
            let order = SnapshotOrder {
                pod_uid: ring.report(node).unwrap().pod_uid.clone(),
                backup: backup.clone(),
                attempt: 0,
                place: self.place(),
                source: SnapshotSource::Replication,
                compress: true,
                encryption_key: Some(KEY_ID.to_owned()),
                bytes_per_second: None,
            };
            ring.change(node, |it| it.snapshot = Some(order));
        }
        let (mut bases, mut from) = (Vec::new(), Timestamp::MIN);
        for (group, node) in followers.into_iter().enumerate() {
            let entry = |ring: &SidecarRing| {
                let own = ring.report(node)?.snapshot.clone();
                match own.filter(|it| it.backup == backup)?.state {
                    SnapshotState::Done { entry } => Some(entry),
                    SnapshotState::Failed { message, .. } => panic!("no snapshot: {message}"),
                    _ => None,
                }
            };
            ring.wait_until("the snapshot is stored", |it| entry(it).is_some());
            let entry = entry(ring).unwrap();
            let time = entry["log"]["time"]
                .as_str()
                .expect("the snapshot has a position");
            from = from.max(time.parse().unwrap());
            let chain = &Self::end(ring, group).unwrap().name;
            bases.push(Base {
                part: part(&backup, entry),
                head: self
                    .heads()
                    .into_iter()
                    .find(|it| it.contains(chain))
                    .unwrap(),
            });
            ring.change(node, |it| it.snapshot = None);
        }
        (bases, from)
    }

    /// Replays the archive on top of the backup `base`, in the temporary pod `scratch`. Returns a
    /// snapshot of that token's data at `time`.
    pub fn derive(
        &self,
        ring: &SidecarRing,
        scratch: &Scratch,
        base: &Base,
        time: Timestamp,
    ) -> RestorePart {
        self.try_derive(ring, scratch, base, time).unwrap()
    }

    /// Like [`Self::derive`], but returns an error instead of panicking if the replay fails.
    pub fn try_derive(
        &self,
        ring: &SidecarRing,
        scratch: &Scratch,
        base: &Base,
        time: Timestamp,
    ) -> Result<RestorePart, String> {
        let backup = new_backup();
        let order = Box::new(ReplayOrder {
            pod_uid: Scratch::POD.to_owned(),
            base: base.part.clone(),
            head: base.head.clone(),
            time,
            cluster: ring.node(0).desired().cluster.clone(),
            backup: backup.clone(),
            attempt: 0,
            compress: true,
            encryption_key: Some(KEY_ID.to_owned()),
            bytes_per_second: None,
        });
        let request = BucketRequest {
            place: self.place(),
            action: BucketAction::Replay { order },
        };
        let answer = call(scratch.host, "POST", PATH_BUCKET, &json!(request));
        match serde_json::from_slice(&answer.expect("the replay ends")).unwrap() {
            BucketAnswer::Replayed { entry } => Ok(part(&backup, entry)),
            other => Err(format!("no replay to {time}: {other:?}")),
        }
    }

    /// Restores the ring from `parts`, one snapshot for each token. It takes the ring out of
    /// service, loads the snapshots into the first rack, and makes the other racks copy from that
    /// rack.
    pub fn restore(&self, ring: &mut SidecarRing, parts: &[RestorePart]) {
        let restore = new_backup();
        let hold = Hold {
            why: restore.clone(),
            store: HoldStore::Running,
            ring: true,
        };
        for node in ring.nodes() {
            ring.change(node, |it| it.hold = Some(hold.clone()));
        }
        ring.wait_for_each("is held and drained", ring.nodes(), |_, it| {
            it.phase == NodePhase::Held && it.archive.as_ref().is_some_and(|it| it.is_drained)
        });
        let old: Vec<_> = ring
            .nodes()
            .map(|it| ring.report(it).unwrap().clone())
            .collect();
        for (node, part) in parts.iter().enumerate() {
            let order = RestoreOrder {
                pod_uid: old[node].pod_uid.clone(),
                restore: restore.clone(),
                attempt: 0,
                goal: RestoreGoal::Load,
                place: self.place(),
                parts: vec![part.clone()],
                keep: None,
                bytes_per_second: None,
                save_previous: false,
                direct: false,
                remove_expiry: false,
                databases: Some(if node == 0 {
                    RestoredDatabases::All
                } else {
                    RestoredDatabases::Zero
                }),
            };
            ring.change(node, |it| it.restore = Some(order));
        }
        ring.wait_for_each("has loaded", ring.groups(), |_, it| {
            let own = it.restore.as_ref().filter(|it| it.restore == restore);
            own.is_some_and(|it| matches!(it.state, RestoreState::Loaded { .. }))
        });
        for (node, old) in old.iter().enumerate() {
            let distrust = old.proof.since.map(|proof_since| Distrust {
                pod_uid: old.pod_uid.clone(),
                proof_since,
                why: restore.clone(),
                drops: None,
            });
            ring.change(node, |it| {
                (it.hold, it.restore, it.distrust) = (None, None, distrust);
                // Keep only the first donor, which is in the restored rack. The other donor may
                // still have the old data.
                if node >= parts.len() {
                    it.donors.truncate(1);
                }
            });
        }
        ring.wait_for_each("has the new data", ring.nodes(), |node, it| {
            it.ready && it.proof.since != old[node].proof.since
        });
        for node in ring.nodes() {
            ring.change(node, |it| {
                it.donors.clone_from(&ring.node(node).desired().donors);
            });
        }
        ring.wait_until_all_serve();
    }
}

/// Sends the encryption key to a sidecar. Returns whether the sidecar has answered.
pub(crate) fn hand_key(host: IpAddr) -> bool {
    // Also send empty credentials for a backup store, so that the sidecar's report shows whether
    // this request has arrived. The report lists such credentials, but no encryption keys.
    let credentials = json!({
        "stores": {"main": {"id": "empty", "entries": {}}},
        "encryptionKeys": {KEY_ID: "A".repeat(43) + "="},
    });
    call(host, "PUT", PATH_CREDENTIALS, &credentials).is_some()
}

fn new_backup() -> String {
    let now = Timestamp::now();
    format!(
        "{}-{:016x}-rig",
        now.strftime("%Y%m%dT%H%M%SZ"),
        now.as_microsecond()
    )
}

fn part(backup: &str, entry: Value) -> RestorePart {
    RestorePart {
        key: format!(
            "rig/ring/ring/{backup}/{}",
            entry["object"].as_str().unwrap()
        ),
        entry: Some(entry),
        context: format!("ring/{backup}"),
        owned: None,
        untagged: false,
    }
}
