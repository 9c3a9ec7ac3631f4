//! Extracts from Kvrocks' `INFO` the facts that the node's state machine needs. `RocksDB` sequence
//! numbers serve as the replication offsets.

use dynomite_api::contract::{StoreFacts, StoreMake, StoreRole, StoredPosition};
use dynomite_lifecycle::{DonorObservation, ReplicaLink, StoreInfo};
use dynomite_protocol::store::volume::is_nearly_full;
use dynomite_protocol::store::{Info, Modules};

use super::HISTORY;

/// The sidecar checks whether the store is empty only up to this sequence number. After more
/// writes, a `SCAN` for one live key may have to skip too many deleted keys.
const FEW_WRITES: u64 = 50_000;

/// The key count as `RocksDB` estimates it. The estimate subtracts each deletion twice, so it can
/// be zero for a store with data.
fn estimated_keys(info: &Info<'_>) -> u64 {
    info.number("estimate_keys[metadata]")
}

fn sequence(info: &Info<'_>) -> Option<u64> {
    info.text("master_repl_offset").parse().ok()
}

/// Whether the store may be empty, and a quick `SCAN` can confirm that. Any other store counts as
/// having data.
pub(super) fn may_be_empty(info: &Info<'_>) -> bool {
    estimated_keys(info) == 0 && sequence(info).is_some_and(|it| it <= FEW_WRITES)
}

/// The approximate size of a checkpoint, and so of a full copy of the store.
pub(super) fn data_bytes(info: &Info<'_>) -> u64 {
    info.number("used_db_size")
        .saturating_add(info.number("all_mem_tables"))
}

pub(super) fn store(
    info: &Info<'_>,
    run_id: String,
    empty: bool,
    complaint: Option<String>,
) -> StoreInfo {
    let offset = sequence(info).unwrap_or_default();
    // Treat a missing role as loading too. Only a replica accepts connections while it is loading,
    // and it reports no role meanwhile.
    let loading = info.flag("loading") || info.text("role").is_empty();
    let link = (!info.is_primary()).then(|| ReplicaLink {
        up: info.text("master_link_status") == "up",
        copying: loading || info.flag("master_sync_in_progress"),
        offset,
        ..ReplicaLink::default()
    });
    let keys = estimated_keys(info).max(u64::from(!empty));
    let follows = link.is_some_and(|link| link.up);
    StoreInfo {
        applied_position: StoredPosition::Unread,
        facts: StoreFacts {
            run_id,
            version: info.version().to_owned(),
            make: Some(StoreMake::Kvrocks),
            modules: Modules::NONE,
            role: link.map_or(StoreRole::Primary, |_| StoreRole::Replica),
            loading,
            keys,
            other_keys: 0,
            used_memory_bytes: info.number("used_memory_rss"),
            max_memory_bytes: 0,
            replication_offset: offset,
            complaint: complaint.or_else(|| full_volume(info)),
        },
        empty,
        all_keys: keys,
        durable: true,
        changes: offset,
        saving: info.flag("bgsave_in_progress"),
        // Report a replication id only while the link to the primary is up. Without that link,
        // nothing shows whose data the store has.
        replication_id: if follows { HISTORY } else { "" }.to_owned(),
        link,
        ..StoreInfo::default()
    }
}

/// The error to report if the volume is nearly full. In that state the engine rejects the writes,
/// not the store, so the store's reply to `PING` does not show the problem.
fn full_volume(info: &Info<'_>) -> Option<String> {
    is_nearly_full(info)
        .then(|| "OOM No space left on the data volume for writes other than deletions".to_owned())
}

/// Describes a donor's store from its `INFO`. `refuses` is the donor's error reply to `PING`, if
/// any.
pub(super) fn donor(info: &Info<'_>, refuses: Option<String>) -> Option<DonorObservation> {
    Some(DonorObservation {
        run_id: String::new(),
        replication_id: HISTORY.to_owned(),
        offset: sequence(info)?,
        keys: estimated_keys(info),
        primary: info.is_primary(),
        // Leave the size at zero. A Kvrocks copy need not fit into memory, and the sidecar asks the
        // donor for its size on disk when the copy begins.
        data_bytes: 0,
        refuses,
        accepted: None,
        order: None,
        reports: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loading_store_is_a_replica_with_data() {
        let info = Info::parse("loading:1\r\n");
        assert!(!may_be_empty(&info));
        let sight = store(&info, String::new(), false, None);
        assert!(sight.link.is_some_and(|link| link.copying && !link.up));
        assert_eq!((sight.facts.keys, sight.facts.complaint), (1, None));
    }

    #[test]
    fn a_nearly_full_volume_is_a_complaint() {
        for (used, is_full) in [(900, false), (901, true)] {
            let text = format!("disk_capacity:1000\r\nused_disk_size:{used}\r\n");
            assert_eq!(full_volume(&Info::parse(&text)).is_some(), is_full);
        }
    }
}
