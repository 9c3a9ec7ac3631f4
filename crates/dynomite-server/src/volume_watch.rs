//! Watches whether the data volume has free space and accepts writes, on a thread of its own.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dynomite_engine::VolumeCondition;
use dynomite_protocol::store::volume::{GROWING_FOLDERS, STORE_FOLDER, XFS, preallocated, reserve};

/// An upper bound on how fast a store fills the volume. The next check is scheduled before the
/// volume could become nearly full at this rate.
const BYTES_PER_MILLISECOND: u64 = 256 << 10;
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(25);
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The error of the last failed write to the volume, shared between threads. It is cleared when a
/// write succeeds again.
#[derive(Clone, Default)]
pub(crate) struct WriteFailure(Arc<Mutex<Option<String>>>);

impl WriteFailure {
    /// Records a write error. Running out of space does not count as a failure of the volume.
    pub(crate) fn note(&self, error: &io::Error) {
        let lacks_room = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded].contains(&error.kind());
        *self.text() = (!lacks_room).then(|| error.to_string());
    }

    fn text(&self) -> MutexGuard<'_, Option<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the recorded error if a test write to the volume still fails. The test write is
    /// needed because an idle ring writes nothing, and so would never notice that the volume works
    /// again.
    fn confirm(&self, dir: &Path) -> Option<String> {
        self.text().as_ref()?;
        match try_write(dir) {
            Ok(()) => *self.text() = None,
            Err(error) => self.note(&error),
        }
        self.text().clone()
    }
}

fn try_write(dir: &Path) -> io::Result<()> {
    let path = dir.join("trial");
    fs::create_dir_all(dir)?;
    let mut file = File::create(&path)?;
    file.write_all(b"trial")?;
    file.sync_data()?;
    fs::remove_file(path)
}

/// The free bytes and the capacity of the volume that contains `path`, which need not exist yet.
pub(crate) fn measure(path: &Path) -> Option<[u64; 2]> {
    let facts = path
        .ancestors()
        .find_map(|it| rustix::fs::statfs(it).ok())?;
    let unit = u64::try_from(facts.f_frsize).ok()?;
    let [free, capacity] = [facts.f_bavail, facts.f_blocks].map(|it| it.saturating_mul(unit));
    let volume = path.ancestors().find(|it| it.join(STORE_FOLDER).is_dir());
    let volume = volume.filter(|_| u32::try_from(facts.f_type) == Ok(XFS));
    Some([free + volume.map_or(0, set_aside), capacity])
}

fn set_aside(volume: &Path) -> u64 {
    let folders = GROWING_FOLDERS
        .iter()
        .flat_map(|it| fs::read_dir(volume.join(it)));
    let files = folders.flatten().flatten().flat_map(|it| it.metadata());
    files.map(|it| preallocated(it.len(), it.blocks())).sum()
}

/// Checks the volume periodically, and calls `report` whenever its condition changes: whether it is
/// nearly full, and whether writes fail. Returns when the sender of `closing` is dropped.
pub(crate) fn watch(
    dir: &Path,
    failure: &WriteFailure,
    closing: &Receiver<()>,
    report: impl Fn(VolumeCondition),
) {
    let mut last = VolumeCondition::default();
    loop {
        let [free, capacity] = measure(dir).unwrap_or([u64::MAX, 0]);
        let spare = free.checked_sub(reserve(capacity));
        let condition = VolumeCondition {
            is_nearly_full: spare.is_none(),
            failure: failure.confirm(dir),
        };
        if condition != last {
            last = condition;
            report(last.clone());
        }
        let interval = spare
            .filter(|_| last.failure.is_none())
            .map_or(MAX_CHECK_INTERVAL, |it| {
                Duration::from_millis(it / BYTES_PER_MILLISECOND)
                    .clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
            });
        if closing.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use dynomite_rig::{Dir, SmallVolume};

    use super::*;

    #[test]
    fn a_growing_file_takes_only_its_size_in_long_runs() {
        if test_tier::only_long().is_none() {
            return;
        }
        for kind in ["ext4", "xfs"] {
            let dir = Dir::fresh();
            let Some(volume) = SmallVolume::of_kind(kind, &dir.join("data"), 400) else {
                return;
            };
            let (folder, log) = (
                volume.path().join(GROWING_FOLDERS[1]),
                volume.path().join("log"),
            );
            fs::create_dir_all(&folder).unwrap();
            let [before, _] = measure(&log).unwrap();
            let mut file = File::create(folder.join("appendonly.aof")).unwrap();
            for written in 1..=200 {
                file.write_all(&vec![1; 1 << 20]).unwrap();
                let taken = (before - measure(&log).unwrap()[0]) >> 20;
                assert!(
                    taken.abs_diff(written) <= 4,
                    "{kind}: {written} MiB take {taken}"
                );
            }
        }
    }
}
