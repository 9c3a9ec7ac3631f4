//! Lists the default values with which the sidecar undoes a removed setting in a running store.
//!
//! A store cannot be asked for a default, so removing any other setting needs a restart.

/// The values that Redis and Valkey have if the spec does not set them. A test of the sidecar
/// compares them with every supported release.
///
/// Do not add a setting whose default differs between releases. Nor add a setting that users know
/// by two names, such as `slowlog-max-len`: its default would overwrite the other name's value.
pub const STORE_DEFAULTS: &[(&str, &str)] = &[
    ("active-defrag-cycle-max", "25"),
    ("active-defrag-cycle-min", "1"),
    ("active-defrag-ignore-bytes", "104857600"),
    ("active-defrag-threshold-lower", "10"),
    ("active-defrag-threshold-upper", "100"),
    ("active-expire-effort", "1"),
    ("activedefrag", "no"),
    ("activerehashing", "yes"),
    ("aof-load-truncated", "yes"),
    ("appendfsync", "everysec"),
    ("auto-aof-rewrite-min-size", "67108864"),
    ("auto-aof-rewrite-percentage", "100"),
    ("client-query-buffer-limit", "1073741824"),
    ("crash-log-enabled", "no"),
    ("hz", "10"),
    ("latency-monitor-threshold", "0"),
    ("lfu-decay-time", "1"),
    ("lfu-log-factor", "10"),
    ("list-compress-depth", "0"),
    ("loglevel", "notice"),
    ("maxclients", "10000"),
    ("maxmemory-eviction-tenacity", "10"),
    ("maxmemory-policy", "noeviction"),
    ("maxmemory-samples", "5"),
    ("no-appendfsync-on-rewrite", "no"),
    ("notify-keyspace-events", ""),
    ("proto-max-bulk-len", "536870912"),
    ("rdbcompression", "yes"),
    ("repl-backlog-ttl", "600"),
    ("repl-timeout", "60"),
    ("replica-priority", "100"),
    ("set-max-intset-entries", "512"),
    ("stop-writes-on-bgsave-error", "yes"),
    ("stream-node-max-bytes", "4096"),
    ("stream-node-max-entries", "100"),
    ("tcp-keepalive", "300"),
    ("timeout", "0"),
];

pub(crate) fn store_default(name: &str) -> Option<&'static str> {
    let mut all = STORE_DEFAULTS.iter();
    all.find_map(|(known, value)| known.eq_ignore_ascii_case(name).then_some(*value))
}
