//! The commands that a following datacenter may answer without its home.

use dynomite_order::WriteKind;
use dynomite_protocol::resp::Request;

use super::keys::{is, is_set_with_expiry};
use super::{Access, Class, Command, lookup};

/// What a plain write does to each of its keys; `None` for a write whose result needs one decision.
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

/// Whether the request is a plain write, or reads only the keys that it names.
pub(crate) fn may_be_local(command: &Command, request: &Request) -> bool {
    match (command.access, command.class) {
        (Access::Write, _) => plain_kind(command, request).is_some(),
        // A replica finds the keys by the table, which lacks the commands that were learned from a store.
        (Access::Read, Class::Keyed(_) | Class::Split(_)) => {
            command.name != "sort_ro" && lookup(request.arg(0)).is_some()
        }
        (Access::Read, _) => false,
    }
}
