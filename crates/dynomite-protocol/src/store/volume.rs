//! Defines how much space must stay free on a data volume. A store needs free space even to delete
//! keys, and stops without it.

use super::Info;

/// The folder of the store's files on that volume.
pub const STORE_FOLDER: &str = "store";

/// The number of bytes that must stay free on a volume. The engine refuses writes when less is
/// free. It is a tenth of the volume, but at most 4 GiB, which is what a large compaction needs.
pub fn reserve(capacity: u64) -> u64 {
    (capacity / 10).min(4 << 30)
}

/// Whether a store's `INFO` shows less free disk space than `reserve`. Despite this function's
/// name, the status then reports `VolumeFull`, not `VolumeNearlyFull`. See
/// `dynomite-lifecycle/src/health/volume.rs`.
pub fn is_nearly_full(info: &Info<'_>) -> bool {
    let capacity = info.number("disk_capacity");
    capacity.saturating_sub(info.number("used_disk_size")) < reserve(capacity)
}

/// The magic number by which `statfs` identifies an XFS file system.
pub const XFS: u32 = 0x5846_5342;

/// The folders in which a store has files that grow by appending. XFS preallocates space for such
/// files.
pub const GROWING_FOLDERS: [&str; 2] = [STORE_FOLDER, "store/appendonlydir"];

/// The space that XFS has preallocated beyond the end of a growing file, which can be as large as
/// the file. XFS reports that space as used, but releases it before any write fails.
pub fn preallocated(length: u64, blocks: u64) -> u64 {
    blocks.saturating_mul(512).saturating_sub(length)
}
