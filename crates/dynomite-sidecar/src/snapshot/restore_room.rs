//! Checks whether the data volume has enough free space for a restore.

use dynomite_api::contract::{RestoreOrder, RestorePart};
use dynomite_snapshot::tar_stream;
use dynomite_snapshot::token_ranges::Ownership;

use super::staging::ownership;
use crate::job_failure::{JobFailure, unwritable};
use crate::site::Site;
use crate::store::StoreBackups;
use crate::volume::{SPARE, bytes_below, make_room, measure};

/// A store whose files have at most this many bytes counts as empty.
const EMPTY: u64 = 64 << 10;

/// Checks that the volume has enough free space for all steps of a restore. `data` is the size of
/// the restored data, and `staged` the size of the file to download. This is checked up front,
/// because the ring is already out of service when the store loads the data.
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

/// Checks that the volume has enough free space for the restore of a Kvrocks backup (a tar stream).
/// The load and the rollback hard-link the SST files, so the data needs its space only once.
pub(super) fn for_tar(site: &Site, store: &dyn StoreBackups, data: u64) -> Result<(), JobFailure> {
    let volume = measure(&site.data_dir).map_err(unwritable)?;
    let reserve = store.reserve(volume.capacity_bytes);
    for_staging(
        site,
        data,
        tar_stream::room_to_load(data).saturating_add(reserve),
    )
}

fn for_staging(site: &Site, staged: u64, needed: u64) -> Result<(), JobFailure> {
    let free = make_room(site, needed.saturating_add(SPARE)).map_err(unwritable)?;
    if needed.saturating_add(SPARE) <= free {
        return Ok(());
    }
    let message = format!(
        "{staged} bytes are to be staged beside the data, the restore needs {needed} bytes until they are \
         loaded, and the volume has {free} free: make it larger"
    );
    Err(JobFailure::retryable("NoRoom", message))
}

/// The extra bytes on the volume that a store needs to load `data` bytes. It rewrites its
/// append-only file. Unless its `own` files are empty, it also needs space for an RDB copy.
fn load_bytes(data: u64, own: u64) -> u64 {
    data.saturating_mul(if own > EMPTY { 2 } else { 1 })
}

/// Estimates how many bytes of one backup object (a part) belong to this node's token range. Adds a
/// margin, because keys are not spread quite evenly.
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
