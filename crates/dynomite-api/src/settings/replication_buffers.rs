//! The sizes of a store's buffers for replication. A `max_memory` of 0 means no memory limit.

/// A store may use 1/`WAITING` of its memory to buffer writes during a copy. The replica gets them
/// after the snapshot, and is disconnected if the buffer overflows. So a copy finishes as long as
/// clients write at less than a fifth of the copy's speed.
const WAITING: u64 = 5;
/// The smallest buffer, bytes: the size of a store's backlog.
pub(super) const WAITING_LEAST: u64 = 16 << 20;
/// The buffer of a store without a memory limit, bytes.
const WAITING_UNLIMITED: u64 = 1 << 30;

/// The replication backlog is this fraction of `maxmemory`. It must hold the writes of the seconds
/// that a reconnect takes. The default of 1 MiB lasts milliseconds on a busy store, and then the
/// copy starts over. The store allocates the backlog only during a copy and for some minutes after.
const BACKLOG_SHARE: u64 = 32;
/// The smallest backlog, bytes.
const BACKLOG_LEAST: u64 = 4 << 20;
/// The largest backlog, bytes.
const BACKLOG_MOST: u64 = 256 << 20;
/// The backlog of a store without `maxmemory`, bytes.
const BACKLOG_UNLIMITED: u64 = 64 << 20;

/// The largest backlog that users may set is this fraction of `maxmemory`. In a ring with leaders,
/// the backlog is always full.
const BACKLOG_CHOSEN_SHARE: u64 = 4;

/// How many bytes of writes a donor buffers for a replica.
pub fn replica_buffer_bytes(max_memory: u64) -> u64 {
    match max_memory {
        0 => WAITING_UNLIMITED,
        bytes => (bytes / WAITING).max(WAITING_LEAST),
    }
}

/// How much of its stream a donor keeps, so that a broken stream can resume.
pub fn backlog_bytes(max_memory: u64) -> u64 {
    match max_memory {
        0 => BACKLOG_UNLIMITED,
        bytes => (bytes / BACKLOG_SHARE).clamp(BACKLOG_LEAST, BACKLOG_MOST),
    }
}

/// The largest backlog that users may set.
pub(super) fn backlog_most(max_memory: u64) -> u64 {
    match max_memory {
        0 => u64::MAX,
        bytes => (bytes / BACKLOG_CHOSEN_SHARE).max(BACKLOG_LEAST),
    }
}
