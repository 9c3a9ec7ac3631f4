//! The reserve on a data volume. A store needs room even to delete, and stops without it.

use super::Info;

/// The folder of the store's files on that volume.
pub const STORE_FOLDER: &str = "store";

/// With fewer free bytes, the engine refuses writes: a tenth, but no more than a large compaction needs.
pub fn reserve(capacity: u64) -> u64 {
    (capacity / 10).min(4 << 30)
}

pub fn is_nearly_full(info: &Info<'_>) -> bool {
    let capacity = info.number("disk_capacity");
    capacity.saturating_sub(info.number("used_disk_size")) < reserve(capacity)
}

/// The type of XFS in `statfs`.
pub const XFS: u32 = 0x5846_5342;

/// The folders with files that grow by appending.
pub const GROWING_FOLDERS: [&str; 2] = [STORE_FOLDER, "store/appendonlydir"];

/// The room that XFS has set aside behind the end of a growing file, up to the file's size. It counts
/// that as used, but gives it back before any write fails.
pub fn preallocated(length: u64, blocks: u64) -> u64 {
    blocks.saturating_mul(512).saturating_sub(length)
}
