//! Simulates a power cut: all machines go off at once, and their disks keep only the data that was
//! fsynced.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};

use crate::harm::{self, NODES};
use crate::small_disk;

/// How often a store fsyncs its append-only file. Any older write is on the disk.
const FSYNC_INTERVAL: Duration = Duration::from_secs(1);
/// The directory in a pod in which Redis 7 and later keep their append-only files.
const APPEND_ONLY: &str = "data/store/appendonlydir";

/// The period in which a power cut may lose writes, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unsynced {
    /// The time of the last fsync.
    pub from: u64,
    /// The time of the power cut.
    pub to: u64,
}

/// Simulates a power cut. Powers all Kubernetes nodes off and on, and truncates the append-only
/// files of these pods to their length at the last fsync.
pub fn cut(pod_uids: &BTreeMap<String, String>) -> Result<Unsynced> {
    let from = now();
    let mut synced = Vec::new();
    for uid in pod_uids.values() {
        synced.extend(append_only_files(uid)?);
    }
    thread::sleep(FSYNC_INTERVAL);
    // Freeze all processes, so that nothing is written while the files are truncated.
    harm::signal_all(pod_uids.values(), "STOP")?;
    let to = now();
    for uid in pod_uids.values() {
        for (path, length) in append_only_files(uid)? {
            let before = synced.iter().find(|(known, _)| *known == path);
            let kept = before.map_or(0, |(_, length)| *length);
            if kept < length {
                let file = File::options().write(true).open(&path)?;
                file.set_len(kept)
                    .with_context(|| format!("cutting {}", path.display()))?;
            }
        }
    }
    for action in ["stop", "start"] {
        for node in NODES {
            harm::cluster(&["node", node, action])?;
        }
    }
    Ok(Unsynced { from, to })
}

/// The current time, in milliseconds since 1970.
pub(crate) fn now() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

/// The incremental append-only files of a pod's store, with their lengths. The base files of a
/// rewrite are left out, because a store fsyncs them before it uses them.
fn append_only_files(pod_uid: &str) -> Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    let directory = small_disk::root(pod_uid)?.join(APPEND_ONLY);
    let entries = fs::read_dir(&directory).with_context(|| directory.display().to_string())?;
    for entry in entries {
        let entry = entry?;
        if entry.file_name().to_string_lossy().ends_with(".incr.aof") {
            files.push((entry.path(), entry.metadata()?.len()));
        }
    }
    Ok(files)
}
