//! Computes the sizes of a store's replication buffers. A `max_memory` of 0 means no memory limit.

/// A donor's store may use 1/`WAITING` of its memory to buffer the writes that arrive while it
/// sends a snapshot to a replica. If that buffer overflows, the replica is disconnected. So a full
/// copy succeeds as long as clients write at less than a fifth of the copy's speed.
const WAITING: u64 = 5;
/// The smallest size of that buffer, in bytes.
pub(super) const WAITING_LEAST: u64 = 16 << 20;
/// The size of that buffer in a store without a memory limit, in bytes.
const WAITING_UNLIMITED: u64 = 1 << 30;

/// Redis' replication backlog gets 1/`BACKLOG_SHARE` of `maxmemory`. It must hold the writes of the
/// few seconds that a replica needs to reconnect. Redis' default of 1 MiB lasts only milliseconds
/// on a busy store, so an interrupted copy would start over. The store allocates the backlog only
/// during a copy and for some minutes after.
const BACKLOG_SHARE: u64 = 32;
/// The smallest backlog, bytes.
const BACKLOG_LEAST: u64 = 4 << 20;
/// The largest backlog, bytes.
const BACKLOG_MOST: u64 = 256 << 20;
/// The backlog of a store without `maxmemory`, bytes.
const BACKLOG_UNLIMITED: u64 = 64 << 20;

/// Users may set a replication backlog of at most 1/`BACKLOG_CHOSEN_SHARE` of `maxmemory`. The
/// limit matters because in a ring with leaders, the backlog is always full.
const BACKLOG_CHOSEN_SHARE: u64 = 4;

/// How many bytes of writes a donor buffers for a replica.
pub fn replica_buffer_bytes(max_memory: u64) -> u64 {
    match max_memory {
        0 => WAITING_UNLIMITED,
        bytes => (bytes / WAITING).max(WAITING_LEAST),
    }
}

/// The default `repl-backlog-size`: how much of its replication stream a donor keeps, so that an
/// interrupted copy can resume.
pub fn backlog_bytes(max_memory: u64) -> u64 {
    match max_memory {
        0 => BACKLOG_UNLIMITED,
        bytes => (bytes / BACKLOG_SHARE).clamp(BACKLOG_LEAST, BACKLOG_MOST),
    }
}

/// The largest `repl-backlog-size` that users may set.
pub(super) fn backlog_most(max_memory: u64) -> u64 {
    match max_memory {
        0 => u64::MAX,
        bytes => (bytes / BACKLOG_CHOSEN_SHARE).max(BACKLOG_LEAST),
    }
}
