//! Manages the *ballast*, a file that only reserves disk space. When the volume is full, the
//! sidecar deletes the ballast to free that space.
//!
//! The ring rejects writes that add data before the volume is full, but other programs may share
//! the volume and fill it. With the freed space, the store can save its last writes, and the node
//! can save its proof and serve reads.

use std::fs::{self, File};

use dynomite_lifecycle::VolumeUse;
use dynomite_protocol::store::volume::reserve;
use rustix::fs::{FallocateFlags, fallocate};

use crate::site::Site;

const MOST_BYTES: u64 = 4 << 20;

/// Deletes the ballast if the volume is full, and creates it if there is plenty of space. Errors
/// are ignored, because a node works without ballast.
pub(super) fn adjust(site: &Site, used: VolumeUse) {
    let (path, reserve) = (
        site.data_dir.join(".dynomite/ballast"),
        reserve(used.capacity_bytes),
    );
    let bytes = MOST_BYTES.min(reserve / 4);
    if used.free_bytes < bytes / 4 {
        if fs::remove_file(path).is_ok() {
            tracing::warn!(bytes, "the data volume is full, so its ballast was removed");
        }
    } else if used.free_bytes > 2 * reserve
        && let Ok(file) = File::create_new(path)
    {
        let _ = fallocate(file, FallocateFlags::empty(), 0, bytes);
    }
}
