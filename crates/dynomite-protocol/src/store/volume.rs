//! The reserve of free space on a data volume. A store needs free space even to delete keys, and
//! stops without it.

use super::Info;

/// The folder of the store's files on that volume.
pub const STORE_FOLDER: &str = "store";

/// The engine refuses writes when fewer bytes than this are free: a tenth of the volume, but no
/// more than a large compaction needs.
pub fn reserve(capacity: u64) -> u64 {
    (capacity / 10).min(4 << 30)
}

/// Leads to `VolumeFull`, not `VolumeNearlyFull`: see `dynomite-lifecycle/src/health/volume.rs`.
pub fn is_nearly_full(info: &Info<'_>) -> bool {
    let capacity = info.number("disk_capacity");
    capacity.saturating_sub(info.number("used_disk_size")) < reserve(capacity)
}

/// The type of XFS in `statfs`.
pub const XFS: u32 = 0x5846_5342;

/// The folders with files that grow by appending.
pub const GROWING_FOLDERS: [&str; 2] = [STORE_FOLDER, "store/appendonlydir"];

/// The space that XFS has preallocated beyond the end of a growing file, which can be as large as
/// the file. XFS reports that space as used, but releases it before any write fails.
pub fn preallocated(length: u64, blocks: u64) -> u64 {
    blocks.saturating_mul(512).saturating_sub(length)
}
