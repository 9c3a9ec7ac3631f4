//! Whether the data volume has room for a restore, or for a saved snapshot.

use std::fs::DirEntry;
use std::path::Path;

use dynomite_api::contract::{RestoreOrder, RestorePart};
use dynomite_protocol::order::{BACKLOG_FOLDER, JOURNAL_PREFIX, LOG_FOLDER};
use dynomite_snapshot::archive;
use dynomite_snapshot::token_ranges::Ownership;
use rustix::fs::statvfs;

use super::failure::{JobFailure, unwritable};
use super::staging::ownership;
use crate::site::Site;
use crate::store::StoreBackups;

/// Bytes of the volume that the store may need meanwhile.
const SPARE: u64 = 64 << 20;

/// The largest size of an empty store's files, bytes.
const EMPTY: u64 = 64 << 10;

/// Checks that the volume has room for the whole restore of `data` bytes, including `staged` bytes.
/// Once the ring is held, it is too late to find out.
pub(super) fn for_restore(
    site: &Site,
    order: &RestoreOrder,
    data: u64,
    staged: u64,
) -> Result<(), JobFailure> {
    let own = bytes_below(&site.store_dir());
    let saved = if order.save_previous { own } else { 0 };
    let needed = load_bytes(data, own)
        .saturating_add(staged)
        .saturating_add(saved);
    for_staging(site, staged, needed)
}

/// Checks that the volume has room for the restore of an archive. The load and the rollback link
/// the tables, so the data needs its room only once.
pub(super) fn for_archive(
    site: &Site,
    store: &dyn StoreBackups,
    data: u64,
) -> Result<(), JobFailure> {
    let volume = statvfs(&site.data_dir).map_err(|error| unwritable(error.into()))?;
    let reserve = store.reserve(volume.f_blocks.saturating_mul(volume.f_frsize));
    for_staging(
        site,
        data,
        archive::room_to_load(data).saturating_add(reserve),
    )
}

fn for_staging(site: &Site, staged: u64, needed: u64) -> Result<(), JobFailure> {
    let free = make_room(site, needed.saturating_add(SPARE)).map_err(unwritable)?;
    if needed.saturating_add(SPARE) <= free {
        return Ok(());
    }
    let message = format!(
        "{staged} bytes are to be staged beside the data, which takes {needed} until they are \
         loaded, and the volume has {free} free: make it larger"
    );
    Err(JobFailure::retryable("NoRoom", message))
}

/// The bytes that the data may take. The engine's backlog only saves time, so it counts as free, and is
/// deleted if that makes room for `needed` bytes.
pub(crate) fn make_room(site: &Site, needed: u64) -> std::io::Result<u64> {
    // The store's folder is missing until the store has started.
    let facts = statvfs(site.store_dir()).or_else(|_| statvfs(&site.data_dir))?;
    let free = facts.f_bavail.saturating_mul(facts.f_frsize);
    let backlog = backlog_files(&site.data_dir);
    let sizes = backlog
        .iter()
        .flat_map(DirEntry::metadata)
        .map(|it| it.len());
    let room = sizes.fold(free, u64::saturating_add);
    if free < needed && needed <= room {
        tracing::info!(needed, free, "deleting the backlog to make room");
        for file in backlog {
            // The engine may have removed it meanwhile.
            let _ = std::fs::remove_file(file.path());
        }
    }
    Ok(room)
}

/// The journal shares the backlog's folder, but holds acknowledged writes.
fn backlog_files(data_dir: &Path) -> Vec<DirEntry> {
    let folder = data_dir.join(LOG_FOLDER).join(BACKLOG_FOLDER);
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    files
        .filter(|it| !it.file_name().to_string_lossy().starts_with(JOURNAL_PREFIX))
        .collect()
}

/// Extra bytes that a load needs on the volume: the rewritten append-only file, and the store's RDB
/// copy unless the store was empty.
fn load_bytes(data: u64, own: u64) -> u64 {
    data.saturating_mul(if own > EMPTY { 2 } else { 1 })
}

pub(crate) fn bytes_below(directory: &Path) -> u64 {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes = files.map(|file| match file.metadata() {
        Ok(facts) if facts.is_dir() => bytes_below(&file.path()),
        Ok(facts) => facts.len(),
        // It went away meanwhile.
        Err(_) => 0,
    });
    bytes.fold(0, u64::saturating_add)
}

/// Checks that the volume has room for `bytes` more. With a full volume the node
/// accepts no writes.
pub(crate) fn for_save(site: &Site, bytes: u64, advice: &str) -> Result<(), JobFailure> {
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

/// Estimates the bytes of a part in this node's range. Adds a margin, because keys are not spread
/// quite evenly.
pub(super) fn in_range(order: &RestoreOrder, part: &RestorePart, bytes: u64) -> u64 {
    let Some(keep) = &order.keep else {
        return bytes;
    };

    let owned = part
        .owned
        .as_ref()
        .map_or_else(Ownership::everything, ownership);
    let (shared, all) = (owned.shared(&ownership(keep)), owned.shared(&owned).max(1));
    let kept = u128::from(bytes) * u128::from(shared) / u128::from(all) * 5 / 4;
    u64::try_from(kept).unwrap_or(bytes).min(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs::{File, create_dir_all};

    use super::*;

    #[test]
    fn the_backlog_makes_room_and_the_journal_does_not() {
        /// The files are sparse, and so large that other users of the volume do not matter.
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
