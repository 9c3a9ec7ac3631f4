//! Lists how a ring treats each store setting. The table has every key in `CONFIG GET *` of the
//! supported stores, and the hidden keys that are harmful. A test of the sidecar fails when a
//! tested store has a key that is missing from the table.

use Treatment::{Backlog, Databases, DisklessLoad, Engine, Except, Fixed, Passed, Pointless};

/// How a ring treats a store setting. If a variant's last field is a string, it is the reason that
/// users see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The store gets the setting as it is.
    Passed,
    /// The engine enforces this limit on its clients. The store gets a raised value, so that it does
    /// not enforce the limit itself.
    Engine,
    /// The store always gets the value in the first field, whatever the user has set.
    Fixed(&'static str, &'static str),
    /// If the user's number is in the inclusive range of the first field, the store gets the number
    /// in the second field instead.
    Except((u64, u64), u64, &'static str),
    /// `repl-backlog-size`: overridden if it is too small, or too large for the store's memory.
    Backlog,
    /// `repl-diskless-load`: overridden unless it suits the store's persistence mode.
    DisklessLoad,
    /// `databases`: the sidecar raises the number to what a ring needs. Clients never have more
    /// than 16 databases.
    Databases,
    /// The store gets the setting, but it changes nothing in a ring.
    Pointless(&'static str),
    /// A resource with this setting is rejected. Never add another setting to this variant, because
    /// existing resources that have it would become invalid.
    Refused(&'static str),
}

/// The treatment of a setting with this name in lower case. A key that is not in the table is
/// passed to the store: a newer store release may know it, and otherwise the store rejects it.
pub fn treatment(name: &str) -> Option<Treatment> {
    let owned = STORE_OWNED.iter().find(|(owned, _)| *owned == name);
    let family = STORE_OWNED_PREFIXES
        .iter()
        .find(|(prefix, _)| name.starts_with(prefix));
    let accepted = ACCEPTED.iter().find(|(_, names)| names.contains(&name));
    let refused = owned.or(family).map(|(_, why)| Treatment::Refused(why));
    refused.or(accepted.map(|(treatment, _)| *treatment))
}

#[rustfmt::skip]
const ACCEPTED: &[(Treatment, &[&str])] = &[
    (Engine, &[
        "client-output-buffer-limit", "client-query-buffer-limit", "maxclients",
        "proto-max-bulk-len", "timeout",
    ]),
    (Backlog, &["repl-backlog-size"]),
    (DisklessLoad, &["repl-diskless-load"]),
    (Fixed("0", "the store would evict the connection that all clients share"), &[
        "maxmemory-clients",
    ]),
    (Fixed("yes", "a follower would evict keys that its leader keeps"), &[
        "replica-ignore-maxmemory", "slave-ignore-maxmemory",
    ]),
    (Fixed("yes", "a follower would refuse requests while its leader changes"), &[
        "replica-serve-stale-data", "slave-serve-stale-data",
    ]),
    (Fixed("yes", "a follower with a full disk would exit"), &[
        "replica-ignore-disk-write-errors",
    ]),
    (Fixed("ignore", "one failed command would crash all followers"), &[
        "propagation-error-behavior",
    ]),
    (Fixed("yes", "followers must get the effects of a script, and not the script"), &[
        "lua-replicate-commands",
    ]),
    (Fixed("no", "a script could get around the checks of its keys and permissions"), &[
        "lua-enable-deprecated-api", "lua-enable-insecure-api",
    ]),
    (Fixed("no", "the store would neither expire nor evict keys"), &["import-mode"]),
    (Fixed("yes", "the file of a copy would later be loaded as stale data"), &[
        "rdb-del-sync-files",
    ]),
    (Fixed("strict", "a store could begin to load data that it cannot read"), &[
        "rdb-version-check",
    ]),
    (Fixed("default", "spec.store.persistence decides what a stopping store saves"), &[
        "shutdown-on-sigint", "shutdown-on-sigterm",
    ]),
    (Fixed("100", "a ring has no Sentinel, and keeps its maxclients in this setting"), &[
        "replica-priority", "slave-priority",
    ]),
    (Fixed("", REPLICATION), &["slave-announce-ip"]),
    (Fixed("0", REPLICATION), &["slave-announce-port"]),
    (Fixed("no", REPLICATION), &["dual-channel-replication-enabled", "repl-mptcp"]),
    (Fixed("", ONLY_SOCKET), &["unixsocketgroup"]),
    (Fixed("0", ONLY_SOCKET), &["rdma-port"]),
    (Fixed("no", ONLY_SOCKET), &["gopher-enabled", "mptcp"]),
    (Fixed("0", FOR_TESTS), &["key-load-delay", "rdb-key-save-delay", "watchdog-period"]),
    (Fixed("no", FOR_TESTS), &["aof-disable-auto-gc", "enable-debug-assert"]),
    (Fixed("2097152", "a loading store must keep answering the sidecar"), &[
        "loading-process-events-interval-bytes",
    ]),
    (Fixed("1000000", "the store tracks keys for blocked clients, and the engine tracks the keys of caches"), &[
        "tracking-table-max-keys",
    ]),
    (Except((0, 0), 5000, "SCRIPT KILL could never stop a script"), &[
        "busy-reply-threshold", "lua-time-limit",
    ]),
    (Except((1, 59), 60, "less than 60 seconds cut off followers and copies during a slow request"), &[
        "repl-timeout",
    ]),
    (Except((31, u64::MAX), 10, "more than 30 seconds let an idle copy time out"), &[
        "repl-ping-replica-period", "repl-ping-slave-period",
    ]),
    (Except((1, 59), 600, "less than 60 seconds make an interrupted copy start over"), &[
        "repl-backlog-ttl",
    ]),
    (Except((11, u64::MAX), 10, "a stopping store that waits more than 10 seconds may be killed before it saves"), &[
        "shutdown-timeout",
    ]),
    (Pointless("clients connect to the engine, and the store listens only on a Unix socket"), &[
        "max-new-connections-per-cycle", "max-new-tls-connections-per-cycle", "rdma-bind",
        "rdma-completion-vector", "rdma-rx-size", "socket-mark-id", "tcp-backlog", "tcp-keepalive",
    ]),
    (Pointless("the engine checks users, and the store has none"), &[
        "acl-pubsub-default", "acllog-max-len",
    ]),
    (Pointless("the log goes to the container's output"), &["syslog-facility", "syslog-ident"]),
    (Pointless(REPLICATION), &[
        "repl-disable-tcp-nodelay", "repl-diskless-sync-max-replicas", "repl-rdb-channel",
        "replica-announced", "replica-full-sync-buffer-limit",
        "slot-migration-max-failover-repl-bytes",
    ]),
    (Databases, &["databases"]),
    (Passed, &[
        "active-defrag-cycle-max", "active-defrag-cycle-min", "active-defrag-cycle-us",
        "active-defrag-ignore-bytes", "active-defrag-max-scan-fields",
        "active-defrag-threshold-lower", "active-defrag-threshold-upper", "active-expire-effort",
        "activedefrag", "activerehashing", "always-show-logo", "aof-load-corrupt-tail-max-size",
        "aof-load-truncated", "aof-rewrite-cpulist", "aof-rewrite-incremental-fsync",
        "aof-timestamp-enabled", "aof-use-rdb-preamble", "aof_rewrite_cpulist", "appendfsync",
        "array-slice-size", "array-sparse-kmax", "array-sparse-kmin", "auto-aof-rewrite-min-size",
        "auto-aof-rewrite-percentage", "availability-zone", "bgsave-cpulist", "bgsave_cpulist",
        "bio-cpulist", "bio_cpulist", "commandlog-execution-slower-than",
        "commandlog-large-reply-max-len", "commandlog-large-request-max-len",
        "commandlog-reply-larger-than", "commandlog-request-larger-than",
        "commandlog-slow-execution-max-len", "crash-log-enabled", "crash-memcheck-enabled",
        "debug-context", "disable-thp", "dynamic-hz", "events-per-io-thread",
        "extended-redis-compatibility", "hash-max-listpack-entries", "hash-max-listpack-value",
        "hash-max-ziplist-entries", "hash-max-ziplist-value", "hash-seed",
        "hide-user-data-from-log", "hll-sparse-max-bytes", "hz", "ignore-warnings", "io-threads",
        "io-threads-always-active", "io-threads-do-reads", "jemalloc-bg-thread",
        "key-memory-histograms", "latency-monitor-threshold", "latency-tracking",
        "latency-tracking-info-percentiles", "lazyexpire-nested-arbitrary-keys",
        "lazyfree-lazy-eviction", "lazyfree-lazy-expire", "lazyfree-lazy-server-del",
        "lazyfree-lazy-user-del", "lazyfree-lazy-user-flush", "lfu-decay-time", "lfu-log-factor",
        "list-compress-depth", "list-max-listpack-size", "list-max-ziplist-size", "locale-collate",
        "log-format", "log-timestamp-format", "loglevel", "lookahead",
        "maxmemory-eviction-tenacity", "maxmemory-policy", "maxmemory-samples",
        "min-io-threads-avoid-copy-reply", "min-string-size-avoid-copy-reply",
        "min-string-size-avoid-copy-reply-threaded", "no-appendfsync-on-rewrite",
        "notify-keyspace-events", "oom-score-adj", "oom-score-adj-values",
        "prefetch-batch-max-size", "proc-title-template", "rdb-save-incremental-fsync",
        "rdbchecksum", "rdbcompression", "replica-lazy-flush", "sanitize-dump-payload", "save",
        "server-cpulist", "server_cpulist", "set-max-intset-entries", "set-max-listpack-entries",
        "set-max-listpack-value", "set-proc-title", "slave-lazy-flush", "slowlog-entry-max-argc",
        "slowlog-entry-max-string-len", "slowlog-log-slower-than", "slowlog-max-len",
        "stop-writes-on-bgsave-error", "stream-idmp-duration", "stream-idmp-maxsize",
        "stream-node-max-bytes", "stream-node-max-entries", "use-exit-on-panic",
        "vset-force-single-threaded-execution", "zset-max-listpack-entries",
        "zset-max-listpack-value", "zset-max-ziplist-entries", "zset-max-ziplist-value",
    ]),
];

/// The store settings that users may not set, each with the reason. The sidecar or another field of
/// the resource decides them. The names are in lower case; stores ignore case.
pub const STORE_OWNED: &[(&str, &str)] = &[
    ("aclfile", NO_USERS),
    ("appenddirname", FILES),
    ("appendfilename", FILES),
    ("appendonly", "spec.store.persistence decides it"),
    ("bind", ONLY_SOCKET),
    ("bind-source-addr", ONLY_SOCKET),
    ("daemonize", PROCESS),
    ("dbfilename", FILES),
    ("dir", FILES),
    ("enable-debug-command", DANGEROUS),
    ("enable-module-command", DANGEROUS),
    ("enable-protected-configs", DANGEROUS),
    ("include", "every setting must be in the resource"),
    ("loadmodule", "spec.store.modules decides it"),
    ("logfile", "the log goes to the container's output"),
    ("masterauth", REPLICATION),
    ("masteruser", REPLICATION),
    ("maxmemory", "spec.store.memoryPercent decides it"),
    ("min-replicas-max-lag", NO_STANDING_REPLICAS),
    ("min-replicas-to-write", NO_STANDING_REPLICAS),
    ("min-slaves-max-lag", NO_STANDING_REPLICAS),
    ("min-slaves-to-write", NO_STANDING_REPLICAS),
    ("pidfile", PROCESS),
    ("port", ONLY_SOCKET),
    ("primaryauth", REPLICATION),
    ("primaryuser", REPLICATION),
    ("protected-mode", ONLY_SOCKET),
    (
        "rename-command",
        "the sidecar and the engine need the commands",
    ),
    ("repl-diskless-sync", REPLICATION),
    ("repl-diskless-sync-delay", REPLICATION),
    ("repl-diskless-sync-period", REPLICATION),
    ("replica-announce-ip", REPLICATION),
    ("replica-announce-port", REPLICATION),
    ("replica-read-only", REPLICATION),
    ("replicaof", REPLICATION),
    ("requirepass", NO_USERS),
    ("slave-read-only", REPLICATION),
    ("slaveof", REPLICATION),
    ("supervised", PROCESS),
    ("syslog-enabled", "the log goes to the container's output"),
    (
        "ts-compaction-policy",
        "a ring cannot repair or move the rules of time series",
    ),
    ("unixsocket", ONLY_SOCKET),
    ("unixsocketperm", ONLY_SOCKET),
    ("user", NO_USERS),
];

/// Like [`STORE_OWNED`], for all settings that start with one of these prefixes.
pub const STORE_OWNED_PREFIXES: &[(&str, &str)] = &[
    ("cluster-", "the ring is Dynomite's, not the store's"),
    ("sentinel", "the ring is Dynomite's, not the store's"),
    ("tls-", ONLY_SOCKET),
];

const DANGEROUS: &str = "it lets clients run code in the store or switch its safeguards off";
const FILES: &str = "the sidecar manages the data directory";
const FOR_TESTS: &str =
    "it is for the store's own tests, and stalls or crashes a store, or fills its disk";
const NO_STANDING_REPLICAS: &str = "a store has a replica only while a peer copies it";
const NO_USERS: &str = "only the engine and the sidecar can reach the store's socket";
const ONLY_SOCKET: &str = "the store listens on a Unix socket inside the pod and nowhere else";
const PROCESS: &str = "the launcher manages the process";
const REPLICATION: &str = "the sidecar controls replication";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_has_two_treatments() {
        for (expected, names) in ACCEPTED {
            for name in *names {
                assert_eq!(treatment(name), Some(*expected), "{name}");
            }
        }
    }
}
