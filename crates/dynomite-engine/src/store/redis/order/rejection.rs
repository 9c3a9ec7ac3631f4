//! What the repair of rejected effects must know about the commands of Redis and Valkey.

use dynomite_protocol::order::DELIVERY_KEYS;

use super::effects::key_places;
use crate::command::{self, is_named, name_in};
use crate::store::{commands, is_any};

/// Common writes whose effect has the request's key in its place, in every release. Their entries need not
/// name that key a second time.
const KEEP_THEIR_KEYS: &[&str] = &[
    "set", "del", "incr", "hset", "setex", "expire", "lpush", "rpush", "sadd", "zadd", "mset",
    "incrby", "hincrby", "pexpire", "psetex", "unlink", "decr", "srem", "zrem", "publish",
];

pub(super) fn may_lose_keys(payload: &[u8]) -> bool {
    !is_named(payload, KEEP_THEIR_KEYS)
}

/// A repair carries the keys of database 0, and the engine's own records. A script may write elsewhere, and
/// a module's command may have its keys anywhere.
pub(super) fn is_repairable(effects: &[u8]) -> bool {
    let mut is_elsewhere = false;
    commands(effects).all(|effect| {
        if effect.arg_is(0, "select") {
            is_elsewhere = effect.arg(1) != b"0";
        }
        let is_record = |at| {
            DELIVERY_KEYS
                .iter()
                .any(|it| effect.arg(at) == it.as_bytes())
        };
        let names_database = |at| effect.arg_is(at, "db") && effect.arg(at + 1) != b"0";
        let leaves = is_any(&effect, &["move", "swapdb"])
            || effect.arg_is(0, "copy") && (3..effect.len()).any(names_database)
            || is_elsewhere
                && (effect.arg_is(0, "flushdb") || !key_places(&effect).into_iter().all(is_record));
        let is_of_module =
            effect.arg(0).contains(&b'.') && command::lookup(effect.arg(0)).is_none();
        !leaves && !is_of_module
    })
}

/// A store writes only the names of its own commands into the first place of an effect.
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
    use dynomite_protocol::resp::Request;

    use super::*;

    #[test]
    fn only_effects_on_known_keys_are_repairable() {
        let record = format!("SELECT 1; SET {} x; SELECT 0; DEL a", DELIVERY_KEYS[0]);
        for (text, expected) in [
            ("MULTI; COPY db a DB 0; PUBLISH c m; EXEC; FLUSHALL", true),
            (&record, true),
            ("SELECT 2; SET a 1; SELECT 0", false),
            ("SELECT 2; FLUSHDB; SELECT 0", false),
            ("COPY a b DB 2", false),
            ("MOVE a 2", false),
            ("OTHER.MSET a 1 b 2", false),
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
