//! Interprets Redis requests and replicated commands for *local writes*. A datacenter other than
//! the home acknowledges such a write itself, and sends it to the home later.

use bytes::Bytes;
use dynomite_order::{Effect, Expiry, KeyWrite, LocalFormat, PlainWrite, WriteKind};
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::order::LEDGER_KEY;
use dynomite_protocol::resp::{Request, write};

use super::databases::{located, target_of};
use super::effects::{Commands, expiry_place, key_places};
use crate::command::{self, Class};
use crate::store::{commands, is_any};

/// No store refuses a positive expiry time below this value.
const SAFE_TIME: i64 = i64::MAX / 4000;

impl LocalFormat for Commands {
    fn keys(&self, request: &Bytes) -> Option<Vec<Bytes>> {
        let (database, request) = command::split_database(request);
        let request = commands(request).next()?;
        // Report the keys of scripts and of `SORT` as unknown, because both may use keys that the
        // request does not name.
        let command = command::lookup(request.arg(0))
            .filter(|it| it.class != Class::Script && !it.name.starts_with("sort"))?;
        // Report no keys for a request that stays in another database. Only database 0 has pending
        // local writes that a request may have to wait for.
        if !database.is_zero() && command.name != "flushall" && target_of(&request).is_none() {
            return Some(Vec::new());
        }
        Some(
            command::all_keys_of(command, &request)?
                .into_iter()
                .map(|at| arg(&request, at))
                .collect(),
        )
    }

    fn plain_write(&self, payload: &Bytes, unix_millis: u64) -> Option<PlainWrite> {
        let request = commands(payload).next()?;
        let command = command::lookup(request.arg(0))?;
        let kind = command::plain_kind(command, &request)?;
        let set = |key, value| {
            Request::from_args(&[b"SET", request.arg(key), request.arg(value)])
                .raw()
                .clone()
        };
        let write = |at| KeyWrite {
            key: Bytes::copy_from_slice(request.arg(at)),
            kind,
            command: match command.name {
                "set" if request.len() == 3 => request.raw().clone(),
                "set" | "mset" => set(at, at + 1),
                "setex" | "psetex" => set(at, at + 2),
                _ if kind == WriteKind::Change => request.raw().clone(),
                _ => Bytes::new(),
            },
        };

        // Replace a TTL of 0 by -1. A Redis replica would keep the key until the current
        // millisecond is over, whereas a primary deletes it at once.
        let ends_now = matches!(command.name, "expire" | "pexpire") && request.arg(2) == b"0";
        Some(PlainWrite {
            substitute: ends_now.then(|| request.with_arg(2, b"-1").raw().clone()),
            writes: command::all_keys_of(command, &request)?
                .into_iter()
                .map(write)
                .collect(),
            blind: blind_expiry(command.name, &request, unix_millis).map(|it| (write::OK, it)),
        })
    }

    fn effects(&self, effects: &[u8]) -> Vec<Effect> {
        let mut found = Vec::new();
        for (database, effect) in located(effects) {
            let is_data = database == StoreDatabase::ZERO;
            if let Some((target, key)) = target_of(&effect) {
                let replace = |expiry| {
                    let write = KeyWrite {
                        key: effect.raw().slice_ref(key),
                        kind: WriteKind::Replace,
                        command: Bytes::new(),
                    };
                    Effect::Write(write, Some(expiry))
                };
                found
                    .extend((is_data && effect.arg_is(0, "move")).then(|| replace(Expiry::ABSENT)));
                found.extend((target == StoreDatabase::ZERO).then(|| replace(Expiry::NEVER)));
            } else if effect.arg_is(0, "flushall") || is_data && effect.arg_is(0, "flushdb") {
                found.push(Effect::Flush);
            } else if is_data {
                add_writes(&effect, &mut found);
            } else if database == StoreDatabase::RECORDS
                && is_any(&effect, &["del", "unlink"])
                && effect.arg(1) == LEDGER_KEY.as_bytes()
            {
                found.push(Effect::VersionsLost);
            }
        }
        found
    }
}

/// The expiry time that a write gives its keys, if the write is [blind](PlainWrite::blind): it
/// cannot fail, and does not depend on the old values.
fn blind_expiry(name: &str, request: &Request, now: u64) -> Option<Expiry> {
    let (at, unit, from) = match name {
        "set" if request.len() == 3 => return Some(Expiry::NEVER),
        "mset" if !request.len().is_multiple_of(2) => return Some(Expiry::NEVER),
        "set" if request.arg_is(3, "ex") => (4, 1000, now),
        "set" if request.arg_is(3, "px") => (4, 1, now),
        "set" if request.arg_is(3, "exat") => (4, 1000, 0),
        "set" if request.arg_is(3, "pxat") => (4, 1, 0),
        "setex" => (2, 1000, now),
        "psetex" => (2, 1, now),
        _ => return None,
    };
    // Only the store knows whether it accepts a number with a sign or a leading zero.
    let is_usual = matches!(request.arg(at), [b'1'..=b'9', ..]);
    let time = request
        .number(at)
        .filter(|it| is_usual && *it < SAFE_TIME)?;
    Some(Expiry(from + time.unsigned_abs() * unit)).filter(|it| it.0 > now)
}

fn arg(request: &Request, at: usize) -> Bytes {
    request.raw().slice_ref(request.arg(at))
}

fn add_writes(effect: &Request, found: &mut Vec<Effect>) {
    let places = key_places(effect);
    let name = command::lookup(effect.arg(0)).map_or("", |it| it.name);
    let time = expiry_place(effect)
        .and_then(|(at, unit)| u64::try_from(effect.number(at)?.saturating_mul(unit)).ok());
    let expiry = Some(time.filter(|it| *it > 0).map_or(Expiry::NEVER, Expiry));
    let is_store = name.ends_with("store") || name == "bitop";
    for (index, &at) in places.iter().enumerate() {
        let (kind, expiry) = match (name, index) {
            ("del" | "unlink", _) | ("rename" | "renamenx", 0) => {
                (WriteKind::Replace, Some(Expiry::ABSENT))
            }
            // The engine puts an `EXISTS` into the log to record that a client has deleted the key.
            // See `Deletion`.
            ("exists", _) => (WriteKind::Replace, None),
            // Treat `SET … KEEPTTL` as a change and not as a replacement, because it must not undo
            // a TTL extension from another datacenter. The store replicates `INCRBYFLOAT` in this
            // form too.
            ("set", _) if (3..effect.len()).any(|at| effect.arg_is(at, "keepttl")) => {
                (WriteKind::Change, None)
            }
            ("pexpireat" | "expireat" | "persist", _) => (WriteKind::Expire, expiry),
            // Skip these keys, because the command only reads them.
            ("copy" | "sort" | "georadius" | "georadiusbymember", 0)
            | ("pfmerge", 1..)
            | ("pfcount", _) => continue,
            (_, 1..) if is_store => continue,
            (_, 0) if is_store => (WriteKind::Replace, expiry),
            (
                "set" | "setnx" | "mset" | "msetnx" | "msetex" | "rename" | "renamenx" | "copy"
                | "sort" | "georadius" | "georadiusbymember",
                _,
            ) => (WriteKind::Replace, expiry),
            _ => (WriteKind::Change, None),
        };
        let is_alone = kind == WriteKind::Change && places.len() == 1;
        let command = if is_alone {
            effect.raw().clone()
        } else {
            half_of_move(name, effect, index).unwrap_or_default()
        };
        found.push(Effect::Write(
            KeyWrite {
                key: arg(effect, at),
                kind,
                command,
            },
            expiry,
        ));
    }
}

/// The single-key command that does what `LMOVE`, `RPOPLPUSH` or `SMOVE` does to its source
/// (`index` 0) or its destination (1). Returns `None` for a destination list, because the
/// replicated command does not contain the moved element.
fn half_of_move(name: &str, effect: &Request, index: usize) -> Option<Bytes> {
    let words: &[&[u8]] = match (name, index) {
        ("lmove", 0) if effect.arg_is(3, "left") => &[b"LPOP", effect.arg(1)],
        ("lmove" | "rpoplpush", 0) => &[b"RPOP", effect.arg(1)],
        ("smove", 0) => &[b"SREM", effect.arg(1), effect.arg(3)],
        ("smove", 1) => &[b"SADD", effect.arg(2), effect.arg(3)],
        _ => return None,
    };
    (effect.arg(1) != effect.arg(2)).then(|| write::strings_reply(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(commands: &str) -> Bytes {
        commands
            .split("; ")
            .flat_map(|it| {
                Request::from_args(&it.split(' ').collect::<Vec<_>>())
                    .raw()
                    .clone()
            })
            .collect()
    }

    #[test]
    fn conditions_and_pops_are_no_plain_writes() {
        for text in [
            "SET k v NX",
            "SET k v PX 5 NX",
            "SET k v GET",
            "ZADD k CH XX 1 m",
            "ZADD k INCR 1 m",
            "LPOP k",
            "INCRBYFLOAT k 1",
        ] {
            assert!(Commands.plain_write(&raw(text), 0).is_none(), "{text}");
        }
        for (text, expiry) in [
            ("SET k nx", Some(u64::MAX)),
            ("SET k v ex 2", Some(2500)),
            ("SET k v PX 2", Some(502)),
            ("SET k v EXAT 2", Some(2000)),
            ("SET k v PXAT 501", Some(501)),
            ("SETEX k 2 v", Some(2500)),
            ("PSETEX k 2 v", Some(502)),
            ("SET k v PXAT 500", None),
            ("SET k v EX 0", None),
            ("SET k v EX 02", None),
            ("SET k v EX 9223372036854775807", None),
            ("SET k v KEEPTTL", None),
            ("MSET k v l", None),
            ("ZADD k GT 1 nx", None),
        ] {
            let blind = Commands.plain_write(&raw(text), 500).unwrap().blind;
            assert_eq!(blind.map(|(_, it)| it.0), expiry, "{text}");
        }
    }

    #[test]
    fn effects_name_only_the_keys_that_they_change() {
        let effects = raw(
            "SUNIONSTORE a x y; COPY x b; RESTORE c 7 v ABSTTL; SELECT 2; DEL x; FLUSHDB; SELECT 0; HPEXPIREAT d 9 FIELDS 1 f; \
             COPY x y DB 3; MOVE e 3; SELECT 16; DEL dynomite.io/delivered; FLUSHDB; MOVE x 3; COPY x f DB 0",
        );
        let found = Commands
            .effects(&effects)
            .into_iter()
            .map(|effect| match effect {
                Effect::Write(write, expiry) => (write.key, write.kind, expiry),
                other => panic!("{other:?}"),
            });
        let expected = [
            ("a".into(), WriteKind::Replace, Some(Expiry::NEVER)),
            ("b".into(), WriteKind::Replace, Some(Expiry::NEVER)),
            ("c".into(), WriteKind::Replace, Some(Expiry(7))),
            ("d".into(), WriteKind::Change, None),
            ("e".into(), WriteKind::Replace, Some(Expiry::ABSENT)),
            ("f".into(), WriteKind::Replace, Some(Expiry::NEVER)),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
