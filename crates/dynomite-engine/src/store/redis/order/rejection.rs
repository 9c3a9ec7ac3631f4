//! Decides whether a follower can be repaired after its store has rejected a replicated command. In
//! a *repair*, the leader sends the follower the current values of the affected keys.

use super::databases::located;
use super::effects::keys_of;
use crate::command::{self, Class, Command, is_named, name_in};

/// Common writes that every store release replicates with the request's key. Their log entries need
/// not record that key separately.
const KEEP_THEIR_KEYS: &[&str] = &[
    "set", "del", "incr", "hset", "setex", "expire", "lpush", "rpush", "sadd", "zadd", "mset",
    "incrby", "hincrby", "pexpire", "psetex", "unlink", "decr", "srem", "zrem", "publish",
];

pub(super) fn may_lose_keys(payload: &[u8]) -> bool {
    !is_named(command::split_database(payload).1, KEEP_THEIR_KEYS)
}

/// Whether the leader can correct everything that these commands write, by sending the values of
/// their keys. It can send the clients' keys and the engine's own bookkeeping keys. A command of an
/// unknown module is not repairable, because it may write keys that are not among its arguments.
pub(super) fn is_repairable(effects: &[u8]) -> bool {
    located(effects).all(|(database, effect)| {
        let name = effect.arg(0);
        let is_known = |it: &Command| !matches!(it.class, Class::Refused(_));
        keys_of(database, &effect).is_some()
            && (!command::is_of_module(name) || command::lookup(name).is_some_and(is_known))
    })
}

/// The name of a replicated command, for messages. It is safe to show, because a store writes only
/// its own command names in that position, and never user data.
pub(super) fn name_of(effect: &[u8]) -> Option<String> {
    let letters = name_in(effect).iter().take(32);
    let letters = letters.filter(|it| it.is_ascii_graphic());
    let name: String = letters
        .map(|it| char::from(it.to_ascii_uppercase()))
        .collect();
    (!["", "MULTI", "EXEC", "SELECT"].contains(&name.as_str())).then_some(name)
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::order::DELIVERY_KEYS;
    use dynomite_protocol::resp::Request;

    use super::*;

    #[test]
    fn only_effects_on_known_keys_are_repairable() {
        let record = format!("SELECT 1; SET {} x; SELECT 0; DEL a", DELIVERY_KEYS[0]);
        for (text, expected) in [
            ("MULTI; COPY db a DB 0; PUBLISH c m; EXEC; FLUSHALL", true),
            (&record, true),
            (
                "SELECT 16; MOVE a 0; COPY a b DB 3; FLUSHDB; SELECT 0",
                true,
            ),
            ("SWAPDB 1 16", false),
            ("SELECT 2; SET a 1; SELECT 0", false),
            ("SELECT 2; FLUSHDB; SELECT 0", false),
            ("COPY a b DB 2", false),
            ("MOVE a 2", false),
            ("OTHER.MSET a 1 b 2", false),
            ("JSON.MSET a $ 1 b $ 2; bf.add c 1", true),
            ("TS.CREATERULE a b AGGREGATION avg 1", false),
        ] {
            let raw = |it: &str| {
                Request::from_args(&it.split(' ').collect::<Vec<_>>())
                    .raw()
                    .clone()
            };
            let effects: Vec<u8> = text.split("; ").flat_map(raw).collect();
            assert_eq!(is_repairable(&effects), expected, "{text}");
        }
    }
}
