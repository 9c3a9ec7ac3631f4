//! Classifies what an effect (a command that the store replicates) does to each of its keys.

use dynomite_protocol::resp::Request;
use smallvec::SmallVec;

use crate::command;

/// The data types whose large values can be moved in pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    String,
    List,
    Stream,
    Hash,
    Set,
    SortedSet,
}

impl Type {
    pub(super) fn of_reply(reply: &[u8]) -> Option<Self> {
        Some(match reply.trim_ascii_end() {
            b"+string" => Self::String,
            b"+list" => Self::List,
            b"+stream" => Self::Stream,
            b"+hash" => Self::Hash,
            b"+set" => Self::Set,
            b"+zset" => Self::SortedSet,
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Expiry,
    /// Changes a part of a value of this type.
    Edit(Type),
    /// Any other change, after which the whole value is sent again.
    Replacement,
}

impl Change {
    #[rustfmt::skip]
    pub(super) fn of(effect: &Request) -> Self {
        let mut name = SmallVec::<u8, 24>::from(effect.arg(0));
        name.make_ascii_lowercase();
        Self::Edit(match &name[..] {
            b"expire" | b"expireat" | b"persist" | b"pexpire" | b"pexpireat" => return Self::Expiry,
            b"append" | b"bitfield" | b"setbit" | b"setrange" => Type::String,
            b"linsert" | b"lmove" | b"lpop" | b"lpush" | b"lpushx" | b"lrem" | b"lset" | b"ltrim"
            | b"rpop" | b"rpoplpush" | b"rpush" | b"rpushx" => Type::List,
            b"xack" | b"xackdel" | b"xadd" | b"xclaim" | b"xdel" | b"xdelex" | b"xgroup"
            | b"xsetid" | b"xtrim" => Type::Stream,
            b"hdel" | b"hexpireat" | b"hincrby" | b"hmset" | b"hpersist" | b"hpexpireat" | b"hset"
            | b"hsetex" | b"hsetnx" => Type::Hash,
            b"sadd" | b"smove" | b"srem" => Type::Set,
            b"zadd" | b"zincrby" | b"zpopmax" | b"zpopmin" | b"zrem" | b"zremrangebylex"
            | b"zremrangebyrank" | b"zremrangebyscore" => Type::SortedSet,
            _ => return Self::Replacement,
        })
    }
}

/// The keys that a replicated command may have written. Keys that it has only read are left out.
pub(super) fn written_keys(effect: &Request, change: Change) -> SmallVec<&[u8], 4> {
    let known = command::lookup(effect.arg(0));
    let name = known.map_or("", |it| it.name);
    let found = known.and_then(|it| command::all_keys_of(it, effect));
    let places: SmallVec<usize, 4> = match found {
        _ if command::KEYLESS_EFFECTS.contains(&name) => SmallVec::new(),
        Some(all) => command::without_sources(name, &all).into(),
        // Treat every argument of an unknown command as a key, because sending a key needlessly
        // does no harm.
        None if change == Change::Replacement => (1..effect.len()).collect(),
        None => SmallVec::from([1]),
    };
    let mut keys: SmallVec<_, 4> = places.into_iter().map(|at| effect.arg(at)).collect();
    keys.dedup();
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_written_keys_count() {
        for (text, keys) in [
            ("MSET a 1 b 2", "ab"),
            ("RENAME a b", "ab"),
            ("LMOVE a a LEFT RIGHT", "a"),
            ("ZUNIONSTORE a 2 b c", "a"),
            ("COPY a b", "b"),
            ("BITOP OR a b c", "a"),
            ("SORT a STORE b", "b"),
            ("XGROUP SETID a g 0", "a"),
            ("XDELEX a IDS 1 1-1", "a"),
            ("MOVE a 1", "a"),
            ("TS.MADD a 1 2 b 3 4", "ab"),
            ("CMS.MERGE a 2 b c", "a"),
            ("OTHER.MSET a 1 b 2", "a1b2"),
            ("PUBLISH a b", ""),
            ("MULTI", ""),
        ] {
            let effect = Request::from_args(&text.split(' ').collect::<Vec<_>>());
            let found = written_keys(&effect, Change::of(&effect));
            assert_eq!(found.concat(), keys.as_bytes(), "{text}");
        }
    }
}
