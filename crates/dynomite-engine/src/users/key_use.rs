//! Finds out whether a command reads or writes each of its keys, and checks that against the ACL
//! rules `~`, `%R~` and `%W~`.

use dynomite_protocol::acl::KeyUse::{Read, ReadWrite, Touch, Write};
use dynomite_protocol::acl::{KeyUse, Selector};
use dynomite_protocol::resp::Request;

use super::Users;
use super::accounts::Rights;
use crate::command;
use crate::command::{Access, Command, Keys, glob};
use crate::interface::SessionId;

/// The keys of a request, each with the kind of access. A malformed request has no keys, which is
/// safe because no store executes it.
pub(crate) fn used_keys<'a>(
    command: &Command,
    request: &'a Request,
) -> impl Iterator<Item = (&'a [u8], KeyUse)> + Clone + use<'a> {
    let places = match command.name {
        "watch" => command::keys_of(Keys::All, request),
        _ => command::all_keys_of(command, request),
    };
    let (first, others) = uses(command, request);
    let uses = std::iter::once(first).chain(std::iter::repeat(others));
    let keys = places.into_iter().flatten().map(|at| request.arg(at));
    keys.zip(uses)
}

/// The kind of access that a command needs to its first key, and to its other keys. The defaults
/// are strict, so a command that is not listed here may need more permissions than necessary, but
/// never fewer.
#[rustfmt::skip]
fn uses(command: &Command, request: &Request) -> (KeyUse, KeyUse) {
    let has = |from: usize, word: &[u8]| (from..request.len()).any(|at| command::is(request, at, word));
    let all = match command.name {
        "bitop" | "geosearchstore" | "sdiffstore" | "sinterstore" | "sunionstore" | "zdiffstore"
        | "zinterstore" | "zrangestore" | "zunionstore" => return (Write, Read),
        "blmove" | "brpoplpush" | "lmove" | "rename" | "renamenx" | "rpoplpush" | "smove" => {
            return (ReadWrite, Write);
        }
        "copy" | "georadius" | "georadiusbymember" | "sort" => return (Read, Write),
        "cms.merge" | "pfmerge" | "tdigest.merge" => return (ReadWrite, Read),
        "exists" | "hexists" | "hlen" | "hstrlen" | "llen" | "memory" | "object" | "scard"
        | "sismember" | "strlen" | "touch" | "type" | "watch" | "xlen" | "zcard" => Touch,
        "xreadgroup" => Read,
        "bitfield" if !has(2, b"set") && !has(2, b"incrby") => Read,
        "set" if !has(3, b"get") => Write,
        "append" | "del" | "expire" | "expireat" | "geoadd" | "hdel" | "hexpire" | "hexpireat"
        | "hmset" | "hpersist" | "hpexpire" | "hpexpireat" | "hset" | "hsetex" | "hsetnx"
        | "linsert" | "lpush" | "lpushx" | "lrem" | "lset" | "ltrim" | "mset" | "msetex" | "msetnx"
        | "persist" | "pexpire" | "pexpireat" | "pfadd" | "psetex" | "restore" | "rpush" | "rpushx"
        | "sadd" | "setex" | "setnx" | "setrange" | "srem" | "unlink" | "xack" | "xadd"
        | "xautoclaim" | "xclaim" | "xdel" | "xgroup" | "xsetid" | "xtrim" | "zadd" | "zrem"
        | "zremrangebylex" | "zremrangebyrank" | "zremrangebyscore" => Write,
        _ if command.access == Access::Read => Read,
        _ => ReadWrite,
    };
    (all, all)
}

pub(super) fn allows_key(selector: &Selector, key: &[u8], wanted: KeyUse) -> bool {
    let mut rules = selector.keys().iter();
    rules.any(|it| it.right.covers(wanted) && glob::matches(it.pattern.as_bytes(), key))
}

pub(super) fn reads_all_keys(selector: &Selector) -> bool {
    allows_all_keys(selector, Read)
}

pub(super) fn writes_all_keys(selector: &Selector) -> bool {
    allows_all_keys(selector, Write)
}

fn allows_all_keys(selector: &Selector, wanted: KeyUse) -> bool {
    let mut rules = selector.keys().iter();
    rules.any(|it| it.pattern == "*" && it.right.covers(wanted))
}

impl Users {
    /// Whether a client may learn that this key has changed.
    pub(crate) fn may_see_key(&self, id: SessionId, key: &[u8]) -> bool {
        match self.rights_of(id) {
            Rights::All => true,
            Rights::Of(account) => {
                let mut selectors = account.user.selectors();
                selectors.any(|selector| allows_key(selector, key, KeyUse::Touch))
            }
            Rights::None => false,
        }
    }
}
