//! Converts a Redis store's `INFO` into Prometheus metrics.

use dynomite_protocol::database::Database;
use dynomite_protocol::store::Info;

use crate::store::figures::{self, Figure};

/// The fields of `INFO` that are exported as metrics. They cover the store metrics of Netflix's
/// sidecar (Dynomite-manager), except those that this sidecar derives from its status report.
const FIGURES: [Figure; 23] = [
    (
        "uptime_in_seconds",
        "uptime_seconds",
        "Time since the store started",
    ),
    (
        "connected_clients",
        "clients",
        "Connections of the engine and the sidecar to the store, not of applications",
    ),
    (
        "blocked_clients",
        "clients_blocked",
        "Connections that wait in a blocking command",
    ),
    (
        "client_recent_max_input_buffer",
        "client_input_buffer_max_bytes",
        "The largest input buffer of a connection lately",
    ),
    (
        "client_recent_max_output_buffer",
        "client_output_buffer_max_bytes",
        "The largest output buffer of a connection lately",
    ),
    (
        "used_memory_rss",
        "memory_resident_bytes",
        "Resident memory (RSS) of the store",
    ),
    (
        "used_memory_lua",
        "memory_scripts_bytes",
        "Memory of the store's Lua interpreter",
    ),
    (
        "rdb_changes_since_last_save",
        "changes_unsaved",
        "Changes since the store last saved a file",
    ),
    (
        "rdb_last_save_time",
        "last_save_seconds",
        "When the store last saved a file, Unix time",
    ),
    (
        "rdb_last_save_time",
        "last_save_timestamp_seconds",
        "When the store last saved a file",
    ),
    (
        "aof_enabled",
        "log_enabled",
        "Whether the store writes an append-only file",
    ),
    (
        "aof_rewrite_in_progress",
        "log_rewriting",
        "Whether the store is rewriting its append-only file",
    ),
    (
        "total_connections_received",
        "connections_total",
        "Connections the store has accepted",
    ),
    (
        "rejected_connections",
        "connections_rejected_total",
        "Connections rejected at the store's limit",
    ),
    (
        "total_commands_processed",
        "commands_total",
        "Commands the store has executed",
    ),
    ("expired_keys", "keys_expired_total", "Keys that expired"),
    (
        "evicted_keys",
        "keys_evicted_total",
        "Keys evicted because memory was full",
    ),
    (
        "keyspace_hits",
        "lookups_total{found=\"true\"}",
        "Lookups of keys",
    ),
    ("keyspace_misses", "lookups_total{found=\"false\"}", ""),
    (
        "used_cpu_sys",
        "processor_seconds_total{mode=\"system\"}",
        "CPU time of the store",
    ),
    (
        "used_cpu_user",
        "processor_seconds_total{mode=\"user\"}",
        "",
    ),
    ("db.expires", "keys_expiring", "Keys that have a TTL"),
    (
        "db.avg_ttl",
        "keys_time_to_live_seconds",
        "Mean TTL of the keys that have one",
    ),
];

pub(crate) fn text(info: &Info<'_>) -> String {
    figures::text(&FIGURES, |field| value(info, field)) + &keys_by_database(info)
}

fn keys_by_database(info: &Info<'_>) -> String {
    const NAME: &str = "dynomite_store_database_keys";
    let samples: Vec<_> = Database::all()
        .map(|database| (database, info.count_in(database, "keys")))
        .filter(|(_, keys)| *keys > 0)
        .map(|(database, keys)| format!("{NAME}{{database=\"{database}\"}} {keys}\n"))
        .collect();
    if samples.is_empty() {
        return String::new();
    }
    let help = "Keys of each database that is not empty";
    format!("# HELP {NAME} {help}.\n# TYPE {NAME} gauge\n") + &samples.concat()
}

fn value(info: &Info<'_>, field: &str) -> Option<f64> {
    let all = Database::all().filter_map(|database| expiring(info, database));
    let sums = || all.reduce(|sum, it| (sum.0 + it.0, sum.1 + it.1));
    match field {
        "db.expires" => sums().map(|(keys, _)| keys),
        "db.avg_ttl" => sums().map(|(keys, seconds)| seconds / keys.max(1.0)),
        _ => info.text(field).parse().ok(),
    }
}

/// How many keys of a database have a TTL, and the sum of their TTLs in seconds.
fn expiring(info: &Info<'_>, database: Database) -> Option<(f64, f64)> {
    let line = info.text(&format!("db{}", database.in_store()));
    let part = |name: &str| {
        line.split(',')
            .find_map(|pair| pair.strip_prefix(name)?.parse::<f64>().ok())
    };
    let keys = part("expires=")?;
    Some((keys, keys * part("avg_ttl=")? / 1000.0))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn store_metrics_use_base_units_and_are_documented() {
        let fields = FIGURES.map(|(field, ..)| field);
        let plain = fields.iter().filter(|field| !field.contains('.'));
        let lines: Vec<String> = plain.map(|field| format!("{field}:7\r\n")).collect();
        let mut info = lines.concat();
        info.push_str("db0:keys=3,expires=2,avg_ttl=1500\r\nused_cpu_children:x\r\n");
        info.push_str("db1:keys=1,expires=1,avg_ttl=9\r\ndb16:keys=8,expires=6,avg_ttl=3500\r\n");
        let page = text(&Info::parse(&info));
        for want in [
            "# TYPE dynomite_store_commands_total counter",
            "dynomite_store_commands_total 7",
            "dynomite_store_lookups_total{found=\"false\"} 7",
            "# TYPE dynomite_store_keys_expiring gauge",
            "dynomite_store_keys_expiring 8",
            "dynomite_store_keys_time_to_live_seconds 3",
            "dynomite_store_database_keys{database=\"1\"} 8",
        ] {
            assert!(page.lines().any(|line| line == want), "{want}: {page}");
        }
        let described = page.lines().filter(|line| line.starts_with("# TYPE "));
        let described: Vec<&str> = described.collect();
        let once: BTreeSet<&str> = described.iter().copied().collect();
        assert_eq!(described.len(), once.len(), "described twice: {page}");
        dynomite_rig::metrics_page::check("Store", &page);
        // An older store lacks some fields. Their metrics must be left out, and not reported as
        // zero.
        let page = text(&Info::parse("expired_keys:1\r\n"));
        assert_eq!(page.lines().count(), 3, "{page}");
    }
}
