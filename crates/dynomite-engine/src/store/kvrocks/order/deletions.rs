//! The writes that a store still takes when its volume is nearly full.

use crate::store::{commands, is_any};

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

pub(super) fn may_add_data(write: &[u8]) -> bool {
    !commands(write).all(|it| is_any(&it, HARMLESS))
}
