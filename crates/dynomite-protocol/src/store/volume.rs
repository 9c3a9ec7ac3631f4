//! The reserve on the volume of a store on disk. `RocksDB` needs room even to delete, and stops without it.

use super::Info;

/// With fewer free bytes, the engine refuses writes: a tenth, but no more than a large compaction needs.
pub fn reserve(capacity: u64) -> u64 {
    (capacity / 10).min(4 << 30)
}

pub fn is_nearly_full(info: &Info<'_>) -> bool {
    let capacity = info.number("disk_capacity");
    capacity.saturating_sub(info.number("used_disk_size")) < reserve(capacity)
}
