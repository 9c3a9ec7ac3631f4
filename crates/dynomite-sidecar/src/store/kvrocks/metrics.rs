//! Converts Kvrocks' `INFO` into Prometheus metrics.

use dynomite_protocol::store::Info;

use crate::store::figures::{self, Figure};
use crate::store::redis;

/// The metrics that only Kvrocks has. Each metric is the sum of its `INFO` fields over all column
/// families.
const FIGURES: [Figure; 12] = [
    (
        "used_db_size",
        "disk_bytes",
        "Size of the store's data files, without its logs",
    ),
    (
        "block_cache_usage",
        "block_cache_bytes",
        "Memory that caches blocks of the data files",
    ),
    (
        "block_cache_hit",
        "block_cache_lookups_total{found=\"true\"}",
        "Lookups in the block cache",
    ),
    (
        "block_cache_miss",
        "block_cache_lookups_total{found=\"false\"}",
        "",
    ),
    (
        "all_mem_tables",
        "write_buffer_bytes",
        "Memory of the writes that are in no data file yet",
    ),
    (
        "flush_count",
        "flushes_total",
        "Write buffers that became data files",
    ),
    (
        "compaction_count",
        "compactions_total",
        "Finished compactions",
    ),
    (
        "num_running_compactions",
        "compactions_running",
        "Compactions in progress",
    ),
    (
        "estimate_pending_compaction_bytes",
        "compaction_pending_bytes",
        "Estimated data that waits for a compaction",
    ),
    (
        "level0_file_limit_slowdown pending_compaction_bytes_slowdown memtable_count_limit_slowdown",
        "write_stalls_total{kind=\"slowdown\"}",
        "Times that writes had to wait for flushes or compactions",
    ),
    (
        "level0_file_limit_stop pending_compaction_bytes_stop memtable_count_limit_stop",
        "write_stalls_total{kind=\"stop\"}",
        "",
    ),
    (
        "num_background_errors",
        "background_errors_total",
        "Failed flushes and compactions",
    ),
];

pub(super) fn text(info: &str) -> String {
    // Hide the key counts, because Kvrocks updates them only in a scan of the whole store.
    let current = info.replace("\ndb0:", "\nstale:");
    redis::metrics::text(&Info::parse(&current))
        + &figures::text(&FIGURES, |fields| sum(info, fields))
}

fn sum(info: &str, fields: &str) -> Option<f64> {
    let values = info.lines().filter_map(|line| {
        let (name, value) = line.split_once(':')?;
        let name = name.split('[').next()?;
        fields.split(' ').find(|field| *field == name)?;
        value.parse::<f64>().ok()
    });
    values.reduce(|sum, value| sum + value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kvrocks_metrics_are_documented() {
        dynomite_rig::metrics_page::check("Kvrocks", &figures::text(&FIGURES, |_| Some(1.0)));
    }

    #[test]
    fn column_families_are_added_and_stale_counts_are_left_out() {
        let page = text(
            "level0_file_limit_stop[a]:1\r\nmemtable_count_limit_stop[b]:2\r\ndb0:expires=0\r\n",
        );
        let samples: Vec<_> = page.lines().filter(|it| !it.starts_with('#')).collect();
        assert_eq!(
            samples,
            ["dynomite_store_write_stalls_total{kind=\"stop\"} 3"]
        );
    }
}
