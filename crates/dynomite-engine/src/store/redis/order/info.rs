//! Derives limits and other facts about a store from its answer to `INFO`.

use dynomite_protocol::store::Info;

/// The size in bytes of the largest write that a store has the memory to replicate; `None` without
/// a memory limit.
///
/// A follower holds the write in its input buffer, its data, its replication backlog, and the
/// buffer of its append-only file. By default, a store's container has 1.5 times `maxmemory`.
pub(super) fn largest_write(info: &Info<'_>) -> Option<u64> {
    let most = Some(info.number("maxmemory")).filter(|bytes| *bytes > 0)?;
    let buffers = info.number("mem_not_counted_for_evict");
    let used = info.number("used_memory").saturating_sub(buffers);
    Some((most.saturating_sub(used) + most / 2) / (3 + info.number("aof_enabled")))
}

/// How many commands from the store's primary have failed.
pub(super) fn rejected_effects(info: &Info<'_>) -> u64 {
    info.number("unexpected_error_replies")
}

/// Whether the store may delete keys on its own, by expiry or eviction. If so, two stores that
/// executed the same writes can have different key counts.
pub(super) fn deletes_keys(info: &Info<'_>) -> bool {
    let evicts = info.number("maxmemory") > 0 && info.text("maxmemory_policy") != "noeviction";
    info.total("expires") > 0 || evicts && info.total("keys") > 0
}
