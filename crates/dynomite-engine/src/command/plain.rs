//! Decides which commands a datacenter other than the home may answer itself, without waiting for
//! the home datacenter.

use dynomite_order::WriteKind;
use dynomite_protocol::resp::Request;

use super::keys::{is, is_set_with_expiry};
use super::{Access, Class, Command, lookup};

/// Returns what a *plain* write does to each of its keys. A write is plain if a datacenter may
/// acknowledge it at once and send it to the home datacenter later. Returns `None` for a write
/// whose result only the home can decide, such as `SET ... NX`.
pub(crate) fn plain_kind(command: &Command, request: &Request) -> Option<WriteKind> {
    let is_any = |at, words: &[&str]| words.iter().any(|it| is(request, at, it.as_bytes()));
    match command.name {
        "set" => {
            let keeps_expiry = request.len() == 4 && is_any(3, &["keepttl"]);
            (request.len() == 3 || is_set_with_expiry(request) || keeps_expiry)
                .then_some(WriteKind::Replace)
        }
        "setex" | "psetex" | "mset" | "del" | "unlink" => Some(WriteKind::Replace),
        "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" | "getex" => {
            Some(WriteKind::Expire)
        }
        "zadd" => {
            let next = (2..request.len()).find(|at| !is_any(*at, &["gt", "lt", "ch"]))?;
            (!is_any(next, &["nx", "xx", "incr"])).then_some(WriteKind::Change)
        }
        "incr" | "decr" | "incrby" | "decrby" | "hincrby" | "lpush" | "rpush" | "hset"
        | "hmset" | "hdel" | "sadd" | "srem" | "zrem" | "pfadd" | "setbit" => {
            Some(WriteKind::Change)
        }
        _ => None,
    }
}

/// Whether the request is a plain write, or a read of only the keys in its arguments.
pub(crate) fn may_be_local(command: &Command, request: &Request) -> bool {
    match (command.access, command.class) {
        (Access::Write, _) => plain_kind(command, request).is_some(),
        // Allow only reads from the built-in command table, because a replica uses that table to
        // find a read's keys. The table lacks the commands that were learned from a store.
        (Access::Read, Class::Keyed(_) | Class::Split(_)) => {
            command.name != "sort_ro" && lookup(request.arg(0)).is_some()
        }
        (Access::Read, _) => false,
    }
}
