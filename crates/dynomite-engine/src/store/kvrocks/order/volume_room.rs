//! The reserve on a store's volume. `RocksDB` needs room even to delete, and stops without it.

use dynomite_protocol::store::Info;

use crate::store::{commands, is_any};

/// The reserve is this part of the volume, but no more than a large compaction needs.
const RESERVE_PART: u64 = 10;
const LARGEST_RESERVE: u64 = 4 << 30;

/// Commands that add no data.
const HARMLESS: &[&str] = &[
    "del",
    "unlink",
    "getdel",
    "flushall",
    "flushdb",
    "expire",
    "expireat",
    "pexpire",
    "pexpireat",
    "hdel",
    "srem",
    "spop",
    "lpop",
    "rpop",
    "lmpop",
    "lrem",
    "ltrim",
    "zrem",
    "zpopmin",
    "zpopmax",
    "zmpop",
    "zremrangebyscore",
    "zremrangebyrank",
    "zremrangebylex",
    "xdel",
    "xtrim",
    "xack",
    "json.del",
    "publish",
];

pub(super) fn is_nearly_full(info: &Info<'_>) -> bool {
    let capacity = info.number("disk_capacity");
    capacity.saturating_sub(info.number("used_disk_size"))
        < LARGEST_RESERVE.min(capacity / RESERVE_PART)
}

pub(super) fn may_add_data(write: &[u8]) -> bool {
    !commands(write).all(|it| is_any(&it, HARMLESS))
}
