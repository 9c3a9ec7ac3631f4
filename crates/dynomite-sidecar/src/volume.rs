//! Measures the space on the data volume, and frees space when it is needed.

use std::fs::DirEntry;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use dynomite_lifecycle::VolumeUse;
use dynomite_protocol::order::{BACKLOG_FOLDER, JOURNAL_PREFIX, LOG_FOLDER};
use dynomite_protocol::store::volume::{GROWING_FOLDERS, STORE_FOLDER, XFS, preallocated};
use rustix::fs::{StatVfs, statfs, statvfs};

use crate::job_failure::{JobFailure, unwritable};
use crate::site::Site;

/// The free bytes that a backup or restore leaves for the store's own writes.
pub(crate) const SPARE: u64 = 64 << 20;

/// How full the volume of `path` is.
pub(crate) fn measure(path: &Path) -> io::Result<VolumeUse> {
    let mut volume = statvfs(path)?;
    if u32::try_from(statfs(path)?.f_type) == Ok(XFS) {
        let blocks = set_aside(path) / volume.f_frsize.max(1);
        volume.f_bavail += blocks;
        volume.f_bfree += blocks;
    }
    Ok(VolumeUse {
        percent: used_percent(&volume),
        free_bytes: volume.f_bavail.saturating_mul(volume.f_frsize),
        capacity_bytes: volume.f_blocks.saturating_mul(volume.f_frsize),
        own_bytes: None,
    })
}

/// Like [`measure`], but also adds up the node's own files once the volume is half full.
pub(crate) fn measure_share(data_dir: &Path) -> io::Result<VolumeUse> {
    let used = measure(data_dir)?;
    let own_bytes = (used.percent >= 50).then(|| bytes_below(data_dir));
    Ok(VolumeUse { own_bytes, ..used })
}

fn set_aside(path: &Path) -> u64 {
    let volume = path.ancestors().find(|it| it.join(STORE_FOLDER).is_dir());
    let folders = GROWING_FOLDERS
        .iter()
        .filter_map(|it| std::fs::read_dir(volume?.join(it)).ok());
    let files = folders.flatten().flatten().flat_map(|it| it.metadata());
    files.map(|it| preallocated(it.len(), it.blocks())).sum()
}

/// The percentage of the space or of the inodes that is used, whichever is higher. As in `df`, the
/// reserve for root counts as neither used nor available.
fn used_percent(volume: &StatVfs) -> u64 {
    let share = |all: u64, free: u64, available: u64| {
        let used = all.saturating_sub(free);
        // Avoid a division by zero: some file systems report no inodes.
        used.saturating_mul(100) / used.saturating_add(available).max(1)
    };
    let space = share(volume.f_blocks, volume.f_bfree, volume.f_bavail);
    space.max(share(volume.f_files, volume.f_ffree, volume.f_favail))
}

/// Returns the bytes that are available for data. The files of the engine's replication backlog
/// count as free space, because they only speed up a replica's catch-up. Deletes these files if
/// `needed` bytes are free only without them.
pub(crate) fn make_room(site: &Site, needed: u64) -> io::Result<u64> {
    // Fall back to the data directory, because the store's folder is missing until the store has
    // started.
    let volume = measure(&site.store_dir()).or_else(|_| measure(&site.data_dir))?;
    let free = volume.free_bytes;
    let backlog = backlog_files(&site.data_dir);
    let sizes = backlog
        .iter()
        .flat_map(DirEntry::metadata)
        .map(|it| it.len());
    let room = sizes.fold(free, u64::saturating_add);
    if free < needed && needed <= room {
        tracing::info!(needed, free, "deleting the backlog to free disk space");
        for file in backlog {
            // Ignore errors, because the engine may have removed the file meanwhile.
            let _ = std::fs::remove_file(file.path());
        }
    }
    Ok(room)
}

/// The files of the engine's replication backlog. Excludes the journal in the same directory, which
/// holds acknowledged writes that the home has not confirmed yet.
fn backlog_files(data_dir: &Path) -> Vec<DirEntry> {
    let folder = data_dir.join(LOG_FOLDER).join(BACKLOG_FOLDER);
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    files
        .filter(|it| !it.file_name().to_string_lossy().starts_with(JOURNAL_PREFIX))
        .collect()
}

pub fn bytes_below(directory: &Path) -> u64 {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes = files.map(|file| match file.metadata() {
        Ok(facts) if facts.is_dir() => bytes_below(&file.path()),
        Ok(facts) => facts.len(),
        // The file was deleted meanwhile.
        Err(_) => 0,
    });
    bytes.fold(0, u64::saturating_add)
}

/// Checks that the volume has free space for `bytes` more, because a node with a full volume
/// accepts no writes.
pub(crate) fn check_room_to_save(site: &Site, bytes: u64, advice: &str) -> Result<(), JobFailure> {
    let free = make_room(site, bytes.saturating_add(SPARE)).map_err(unwritable)?;
    if bytes.saturating_add(SPARE) <= free {
        return Ok(());
    }
    let message = format!(
        "the store is to save up to {bytes} bytes beside its data, and the volume has {free} free: \
         {advice}"
    );
    Err(JobFailure::retryable("NoRoom", message))
}

/// Removes a file or a whole directory, if it exists.
pub(crate) fn remove_data(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(facts) if facts.is_dir() => std::fs::remove_dir_all(path),
        _ => std::fs::remove_file(path),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{File, create_dir_all};

    use super::*;

    #[test]
    fn the_scarcer_of_space_and_inodes_counts() {
        let mut volume = statvfs(".").expect("a file system");
        (volume.f_blocks, volume.f_bfree, volume.f_bavail) = (105, 25, 20);
        for (inodes, free, expected) in [(0, 0, 80), (100, 90, 80), (100, 3, 97)] {
            (volume.f_files, volume.f_ffree, volume.f_favail) = (inodes, free, free);
            assert_eq!(used_percent(&volume), expected);
        }
    }

    #[test]
    fn nodes_on_one_disk_each_count_their_own_files_as_root() {
        let directory = tempfile::tempdir().expect("a directory");
        let Some(disk) = dynomite_rig::SmallVolume::mount(directory.path(), 20) else {
            return;
        };
        let nodes = [1, 2, 3].map(|size| (disk.path().join(size.to_string()), size << 20));
        for (node, size) in &nodes {
            create_dir_all(node).expect("can be made");
            std::fs::write(node.join("data"), vec![1; *size]).expect("has room");
        }
        disk.fill(1 << 20);
        for (node, size) in nodes {
            let used = measure_share(&node).expect("has a volume");
            assert_eq!((used.percent, used.own_bytes), (95, Some(size as u64)));
        }
    }

    #[test]
    fn the_backlog_makes_room_and_the_journal_does_not() {
        /// The size of each test file. The files are sparse, and so large that other users of the
        /// volume do not affect the result.
        const SIZE: u64 = 64 << 30;
        let directory = tempfile::tempdir().expect("a directory");
        let mut site = crate::fixture::site();
        site.data_dir = directory.path().to_owned();
        let free = make_room(&site, 0).expect("has a volume");
        let folder = site.data_dir.join("log/backlog");
        create_dir_all(&folder).expect("can be made");
        let files = ["0000000001-1-0.log", "pending-0000000001"].map(|it| folder.join(it));
        for path in &files {
            File::create(path)
                .and_then(|it| it.set_len(SIZE))
                .expect("can be written");
        }
        let room = make_room(&site, free + SIZE / 2).expect("has a volume");
        assert!(room.abs_diff(free + SIZE) < SIZE / 2);
        assert_eq!(files.map(|it| it.exists()), [false, true]);
    }
}
