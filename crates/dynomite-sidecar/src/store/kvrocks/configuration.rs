//! Renders `kvrocks.conf`, with cache, buffer and file sizes that fit the memory limit and the
//! volume.

use std::collections::BTreeMap;
use std::path::PathBuf;

use dynomite_api::contract::StoreSettings;
use dynomite_api::settings::{SettingError, check_listed};
use dynomite_protocol::store::StoreKind;
use dynomite_protocol::store::volume::reserve;

use crate::site::Site;
use crate::volume::measure;

pub(super) const NO_COMPACTION: &str = "rocksdb.disable_auto_compactions";
pub(super) const EMPTY_BEFORE_COPY: &str = "slave-empty-db-before-fullsync";

/// The memory that is divided between the cache and the write buffers if the store has no memory
/// limit.
const DEFAULT_MIB: u64 = 512;
/// The memory that an empty store and its running compactions use.
const OVERHEAD_MIB: u64 = 32;

const DEFAULTS: [(&str, &str); 20] = [
    // Set no `bind`, so that the store opens no TCP port. Use one worker, because only the first
    // worker serves the Unix socket.
    ("unixsocketperm", "700"),
    ("workers", "1"),
    ("log-dir", "stdout"),
    ("log-level", "warning"),
    ("rocksdb.dump_malloc_stats", "no"),
    // Start with compactions off, because a compaction drops expired keys by the local clock. The
    // engine turns them on while the store keeps up with the replicated writes.
    (NO_COMPACTION, "yes"),
    // Set the thresholds for write stalls high. Level-0 files pile up while compactions are off,
    // and a write stall would also block reads and health checks.
    ("rocksdb.level0_slowdown_writes_trigger", "256"),
    ("rocksdb.level0_stop_writes_trigger", "1024"),
    // Keep these two settings small to save memory. Each subcompaction has one readahead buffer for
    // each of its input files.
    ("rocksdb.compaction_readahead_size", "131072"),
    ("rocksdb.max_subcompactions", "1"),
    ("rocksdb.max_write_buffer_number", "4"),
    ("rocksdb.cache_index_and_filter_blocks", "yes"),
    ("rocksdb.compression", "lz4"),
    // Set these limits high, and let the sidecar trim the old write-ahead logs. `RocksDB` would
    // check the limits only every ten minutes.
    ("rocksdb.wal_ttl_seconds", "86400"),
    ("rocksdb.wal_size_limit_mb", "1048576"),
    // Turn this option off. With it, each start would write a new replication id, and so change the
    // store's sequence number.
    ("use-rsid-psync", "no"),
    // Turn this option off. With it, a replica that is copying its donor drops the replication
    // stream whenever its write buffers are full.
    ("replication-no-slowdown", "no"),
    (EMPTY_BEFORE_COPY, "no"),
    ("max-backup-to-keep", "1"),
    ("max-db-size", "0"),
];

/// Renders `kvrocks.conf`. An error says what to change in the DynomiteCluster.
pub(crate) fn text(store: &StoreSettings, site: &Site) -> Result<String, SettingError> {
    let mut lines = BTreeMap::from(DEFAULTS.map(|(name, value)| (name, value.to_owned())));
    let paths: [(_, PathBuf); 3] = [
        ("unixsocket", site.store_private_socket()),
        ("dir", site.store_dir()),
        ("pidfile", site.store_private_socket().with_extension("pid")),
    ];
    lines.extend(paths.map(|(name, path)| (name, path.display().to_string())));
    let capacity = measure(&site.data_dir).map_or(u64::MAX, |it| it.capacity_bytes);
    let sizes = sizes(store.max_memory_bytes, capacity);
    lines.extend(sizes.map(|(name, size)| (name, size.to_string())));
    for (name, value) in &store.settings {
        check_listed(StoreKind::Kvrocks, name, value)?;
        lines.insert(name, value.clone());
    }
    let line = |(name, value): (&str, String)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"");
        format!("{name} \"{value}\"\n")
    };
    Ok(lines.into_iter().map(line).collect())
}

/// Divides `budget_bytes` of memory between the block cache and the write buffers, and chooses the
/// file sizes. The rest of the container's memory is for requests and the page cache.
///
/// A compaction that runs out of disk space is retried, and fills the volume again every second. So
/// the file sizes let each compaction fit into the reserve, the space that the node keeps free on
/// the volume. A compaction rewrites either four write buffers and the base level, or one file and
/// about ten files of the next level.
fn sizes(budget_bytes: u64, capacity_bytes: u64) -> [(&'static str, u64); 5] {
    let budget = match budget_bytes >> 20 {
        0 => DEFAULT_MIB,
        budget => budget,
    };
    let usable = budget.saturating_sub(OVERHEAD_MIB);
    let room = reserve(capacity_bytes) >> 20;
    let buffer = (usable / 24).min(room / 8).clamp(4, 64);
    // Limit the write buffers of all column families together through the size of the write-ahead
    // log. Kvrocks has no direct limit for them, but a full log flushes them all. The buffers can
    // use four times the log's size: small records take twice their logged size in memory, and a
    // running flush still holds its buffers.
    let log = 2 * buffer;
    let cache = usable.saturating_sub(4 * log).max(8);
    [
        ("rocksdb.block_cache_size", cache),
        ("rocksdb.write_buffer_size", buffer),
        ("rocksdb.max_total_wal_size", log),
        (
            "rocksdb.target_file_size_base",
            (4 * buffer).min(room / 12).clamp(1, 128),
        ),
        (
            "rocksdb.max_bytes_for_level_base",
            (16 * buffer).min(room / 2).clamp(16, 256) << 20,
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_gets_what_the_buffers_leave_of_the_budget() {
        for (budget, cache, buffer) in [(12, 8, 4), (83, 19, 4), (0, 320, 20), (10_000, 9456, 64)] {
            let [(_, has_cache), (_, has_buffer), ..] = sizes(budget << 20, u64::MAX);
            assert_eq!((has_cache, has_buffer), (cache, buffer), "{budget}");
        }
    }

    #[test]
    fn a_compaction_fits_into_the_reserve() {
        for capacity in [400 << 20, 1 << 30, 4 << 30, 1 << 40] {
            for budget in [83 << 20, 0, 10 << 30] {
                let [_, (_, buffer), _, (_, file), (_, base)] = sizes(budget, capacity);
                let largest = ((4 * buffer) << 20) + base;
                let largest = largest.max((11 * file) << 20);
                assert!(largest <= reserve(capacity), "{budget} on {capacity}");
            }
        }
    }

    #[test]
    fn a_setting_replaces_a_default_but_no_rule() {
        let with = |name: &str, value: &str| {
            let settings = [(name.to_owned(), value.to_owned())].into();
            text(
                &StoreSettings {
                    settings,
                    ..StoreSettings::default()
                },
                &crate::fixture::site(),
            )
        };
        let text = with("rocksdb.compression", "zstd").unwrap();
        assert!(text.contains("rocksdb.compression \"zstd\"\n") && !text.contains("lz4"));
        for (name, value) in [
            (NO_COMPACTION, "no"),
            ("bind", "::"),
            ("log-level", "info\nbind ::"),
        ] {
            assert!(with(name, value).is_err(), "{name}");
        }
    }
}
