//! Decides which writes a ring still accepts when its volumes are nearly full.

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use super::{commands, is_any};
use crate::command::{self, Access};
use crate::lua::POP_SCRIPT;
use crate::store::block::requests_in;
use crate::store::request_keys::unwrapped;

/// The writes that are still accepted. They add no data, or applications need them to empty a job
/// queue.
const HARMLESS: &[&str] = &[
    "del",
    "unlink",
    "getdel",
    "delex",
    "delifeq",
    "flushall",
    "flushdb",
    "ft.dropindex",
    "ft.cursor",
    "expire",
    "expireat",
    "pexpire",
    "pexpireat",
    "hdel",
    "hgetdel",
    "hexpire",
    "hexpireat",
    "hpexpire",
    "hpexpireat",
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
    "xackdel",
    "xdelex",
    "xreadgroup",
    "json.del",
    "json.forget",
    "ts.del",
    "publish",
    "spublish",
];

pub(super) fn may_add_data(write: &Bytes) -> bool {
    let write = unwrapped(write);
    let (_, write) = command::split_database(&write);
    !commands(requests_in(write).unwrap_or(write)).all(|it| is_harmless(&it))
}

fn is_harmless(request: &Request) -> bool {
    let known = command::lookup(request.arg(0));
    is_any(request, HARMLESS)
        || known.is_some_and(|it| it.for_request(request).access == Access::Read)
        || request.arg_is(0, "eval") && request.arg(1).ends_with(POP_SCRIPT.as_bytes())
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::database::Database;

    use super::*;
    use crate::store::{Stamp, Verb, ask_for_effects, block};

    #[test]
    fn a_deletion_is_found_in_every_wrapping() {
        let stamp = Stamp {
            epoch: 1,
            term: None,
        };
        for (text, adds) in [("del k", false), ("SET k v", true), ("EVAL s 1 k", true)] {
            let words: Vec<_> = text.split(' ').collect();
            let plain = Request::from_args(&words).raw().clone();
            for write in [
                block::of(Verb::Exec, "", 0, &["GET k", text]).write(),
                command::in_database(Database::new(3).unwrap(), plain.clone()),
                ask_for_effects(&plain),
                stamp.put_on(&plain),
                plain,
            ] {
                assert_eq!(may_add_data(&write), adds, "{write:?}");
            }
        }
    }
}
