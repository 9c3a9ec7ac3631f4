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
