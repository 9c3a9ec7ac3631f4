//! Reads the replicated commands (*effects*) in a log entry, to find their keys and to shift their
//! expiry times.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use dynomite_order::{EffectFormat, Unit};
use dynomite_protocol::database::{QualifiedKey, StoreDatabase};
use dynomite_protocol::order::DELIVERY_KEYS;
use dynomite_protocol::resp::Request;

use super::applied_position::{EXEC, MULTI};
use super::databases::{SELECT_ZERO, located, select, target_of, within};
use super::destinations::changed_places;
use super::{infallible, rejection, strays};
use crate::command;
use crate::store::{commands, is_any};

/// A pseudo-key that stands for all function libraries. When the leader repairs a follower by
/// sending it the values of keys, the libraries can then be sent like any other key.
pub(super) const LIBRARIES: &[u8] = b"\0dynomite:libraries";

pub(super) const FLUSHES: &[&str] = &["flushall", "flushdb"];

/// Interprets log entries that consist of Redis or Valkey commands.
#[derive(Debug)]
pub(super) struct Commands;

impl EffectFormat for Commands {
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a> {
        let mut effects = located(effects);
        Box::new(std::iter::from_fn(move || {
            let (mut unit, mut selected, mut is_transaction) =
                (Unit::default(), StoreDatabase::ZERO, false);
            loop {
                let (database, effect) = effects.next()?;
                if effect.arg_is(0, "multi") {
                    is_transaction = true;
                    continue;
                }
                if effect.arg_is(0, "exec") {
                    // Treat an `EXEC` as a transaction even without a `MULTI`, which an older
                    // release may have left out of the entry. Otherwise this unit could have no
                    // commands.
                    is_transaction = true;
                    break;
                }
                if std::mem::replace(&mut selected, database) != database {
                    unit.commands.push(select(database));
                }
                add_effect(&mut unit, database, &effect);
                if !is_transaction {
                    break;
                }
            }
            let has_selected = selected != StoreDatabase::ZERO;
            unit.commands
                .extend(has_selected.then_some(Bytes::from_static(SELECT_ZERO)));
            // Wrap a `SELECT` in a transaction too. Otherwise a busy store could refuse only the
            // `SELECT`, and then write to the wrong database.
            if is_transaction || has_selected {
                unit.commands.insert(0, Bytes::from_static(MULTI));
                unit.commands.push(Bytes::from_static(EXEC));
            }
            Some(unit)
        }))
    }

    fn written_keys(&self, unit: &Unit) -> Vec<Bytes> {
        if unit.keys.len() < 2 {
            return unit.keys.clone();
        }
        let written = located(&unit.commands.concat()).flat_map(|(database, effect)| {
            let (keys, places) = (keys_of(database, &effect), key_places(&effect));
            let changed = BTreeSet::from_iter(changed_places(&effect, &places).to_vec());
            // Keep a key that has no argument position. `MOVE` has one key argument but writes two
            // keys, one in each database.
            let is_read = move |at: usize| places.get(at).is_some_and(|it| !changed.contains(it));
            let keys = keys.into_iter().flatten().enumerate();
            keys.filter_map(move |(at, key)| (!is_read(at)).then(|| key.encode()))
        });
        written.collect()
    }

    fn positions(&self, unit: &Unit) -> Vec<(Bytes, u128)> {
        let positions = located(&unit.commands.concat()).filter_map(|(database, effect)| {
            let id = stream_id_of(&effect)?;
            Some((keys_of(database, &effect)?.pop()?.encode(), id))
        });
        positions.collect()
    }

    fn shifted(&self, effects: &Bytes, ahead_ms: i64) -> Bytes {
        if ahead_ms == 0 {
            return effects.clone();
        }
        let mut out = BytesMut::with_capacity(effects.len());
        for effect in commands(effects) {
            let expiry =
                expiry_place(&effect).and_then(|(at, unit)| Some((at, unit, effect.number(at)?)));
            // Leave a time of 0 unchanged, because for `RESTORE` it means no TTL.
            let Some((at, unit, time)) = expiry.filter(|(.., time)| *time > 0) else {
                out.extend_from_slice(effect.raw());
                continue;
            };
            // Round up, so that no key expires early.
            let ahead = ahead_ms.saturating_add(unit - 1).div_euclid(unit);
            let time = time.saturating_add(ahead).max(1).to_string();
            out.extend_from_slice(effect.with_arg(at, time.as_bytes()).raw());
        }
        out.freeze()
    }

    fn is_repairable(&self, effects: &[u8]) -> bool {
        rejection::is_repairable(effects)
    }

    fn is_infallible(&self, effects: &[u8]) -> bool {
        infallible::is_infallible(effects)
    }

    fn changes_layout(&self, effects: &[u8]) -> bool {
        strays::are_moved_by(effects)
    }

    fn may_lose_keys(&self, payload: &[u8]) -> bool {
        rejection::may_lose_keys(payload)
    }

    fn name_of(&self, command: &[u8]) -> Option<String> {
        rejection::name_of(command)
    }

    fn survives_flush(&self, unit: &Unit, key: &[u8]) -> bool {
        let own = QualifiedKey::split_encoded(key).0.in_store();
        let mut flushes = unit.flushes.iter().flat_map(|it| located(it));
        key == LIBRARIES
            || flushes.all(|(database, flush)| database != own && flush.arg_is(0, "flushdb"))
    }
}

fn add_effect(unit: &mut Unit, database: StoreDatabase, effect: &Request) {
    match keys_of(database, effect) {
        Some(keys) => unit.keys.extend(keys.into_iter().map(QualifiedKey::encode)),
        // The leader cannot repair one of this command's keys by sending its value. Force a full
        // copy only if the command may move user keys out of the engine's reserved databases. The
        // expiry of a key that no client sees needs no full copy.
        None => unit.unbounded |= is_any(effect, &["swapdb", "move", "copy"]),
    }
    if is_any(effect, FLUSHES) {
        unit.unbounded = true;
        unit.flushes.push(within(database, effect.raw().clone()));
    }
    if command::is_definition(effect.arg(0)) {
        unit.definitions.push(effect.raw().clone());
    }
    if is_any(effect, &["publish", "spublish"]) {
        unit.messages.push(effect.raw().clone());
    }
    unit.commands.push(effect.raw().clone());
}

/// The stream id that an `XADD` gives its new entry. This is the first argument that looks like an
/// id, apart from the threshold of `MINID`.
fn stream_id_of(effect: &Request) -> Option<u128> {
    let is_limit = |at: usize| {
        ["minid", "=", "~"]
            .iter()
            .any(|it| effect.arg_is(at - 1, it))
    };
    let mut places = (2..effect.len()).take_while(|_| effect.arg_is(0, "xadd"));
    places.find_map(|at| {
        let mut parts = effect.arg(at).split(|byte| *byte == b'-').map(|digits| {
            digits.iter().try_fold(0_u64, |sum, digit| {
                let digit = digit.is_ascii_digit().then(|| digit - b'0')?;
                sum.checked_mul(10)?.checked_add(digit.into())
            })
        });
        let (time, serial) = (parts.next()??, parts.next()??);
        (at == 2 || !is_limit(at)).then_some(u128::from(time) << 64 | u128::from(serial))
    })
}

/// The keys of a replicated command. Returns `None` if the leader could not send one of these keys
/// to repair a follower, for example because it is in a database that clients cannot select.
pub(super) fn keys_of(database: StoreDatabase, effect: &Request) -> Option<Vec<QualifiedKey>> {
    let of_clients = |database: StoreDatabase, key| Some(database.for_clients()?.qualify(key));
    if effect.arg_is(0, "function") {
        return Some(vec![QualifiedKey::decode(Bytes::from_static(LIBRARIES))]);
    }
    if effect.arg_is(0, "swapdb") || effect.arg_is(0, "flushdb") && database.for_clients().is_none()
    {
        return None;
    }
    if let Some((target, key)) = target_of(effect) {
        return Some(vec![
            of_clients(database, effect.arg(1))?,
            of_clients(target, key)?,
        ]);
    }
    // Treat the engine's own bookkeeping keys (`DELIVERY_KEYS`) as keys of database 0, because
    // older releases identify them by name alone, without a database.
    let name = |at| {
        let key = effect.arg(at);
        let is_record = database == StoreDatabase::RECORDS
            && DELIVERY_KEYS.iter().any(|it| key == it.as_bytes());
        of_clients(
            if is_record {
                StoreDatabase::ZERO
            } else {
                database
            },
            key,
        )
    };
    key_places(effect).into_iter().map(name).collect()
}

pub(super) fn key_places(effect: &Request) -> Vec<usize> {
    if effect.len() < 2 || is_any(effect, command::KEYLESS_EFFECTS) || is_any(effect, FLUSHES) {
        return Vec::new();
    }
    let known = command::lookup(effect.arg(0));
    let places = known.and_then(|known| command::all_keys_of(known, effect));
    match places {
        Some(places) => places.into_vec(),
        None if command::is_definition(effect.arg(0)) => Vec::new(),
        None if command::is_of_module(effect.arg(0)) => (1..effect.len()).collect(),
        // Assume that the key comes first. That is true of the commands that only a store
        // generates, such as its `XCLAIM` and `HPEXPIREAT`.
        None => vec![1],
    }
}

/// The argument position of a replicated command's absolute expiry time, and the unit of that time
/// in milliseconds. Log entries contain no relative expiry times.
pub(super) fn expiry_place(effect: &Request) -> Option<(usize, i64)> {
    let find = |from: usize, word: &str| (from..effect.len()).find(|&at| effect.arg_is(at, word));
    let option = |from: usize| {
        let places = [("pxat", 1), ("exat", 1000)].into_iter();
        places
            .filter_map(|(word, unit)| Some((find(from, word)? + 1, unit)))
            .min()
    };
    let option_after_pairs = |count_at: usize| {
        let pairs = usize::try_from(effect.number(count_at)?).ok()?;
        option(pairs.saturating_mul(2).saturating_add(count_at + 1))
    };
    if is_any(effect, &["pexpireat", "hpexpireat"]) {
        Some((2, 1))
    } else if is_any(effect, &["expireat", "hexpireat"]) {
        Some((2, 1000))
    } else if effect.arg_is(0, "restore") {
        find(4, "absttl").map(|_| (2, 1))
    } else if effect.arg_is(0, "set") {
        option(3)
    } else if effect.arg_is(0, "msetex") {
        option_after_pairs(1)
    } else if effect.arg_is(0, "hsetex") {
        let fields = find(2, "fields")?;
        let before_fields = option(2).filter(|(at, _)| *at < fields);
        before_fields.or_else(|| option_after_pairs(fields + 1))
    } else {
        None
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::store) fn effects(text: &str) -> Bytes {
        let command = |words: &str| Request::from_args(&words.split(' ').collect::<Vec<_>>());
        let commands = text.split("; ").map(command);
        commands.flat_map(|command| command.raw().clone()).collect()
    }

    #[test]
    fn a_transaction_is_one_unit_with_all_its_keys() {
        let all =
            effects("SET a 1; MULTI; RENAME b c; HPEXPIREAT d 5 FIELDS 1 f; EXEC; FLUSHALL SYNC");
        let found: Vec<_> = Commands
            .units(&all)
            .map(|unit| (unit.keys.concat(), unit.unbounded))
            .collect();
        let expected = [("a", false), ("bcd", false), ("", true)];
        assert_eq!(
            found,
            expected.map(|(keys, all)| (keys.as_bytes().to_vec(), all))
        );
    }

    #[test]
    fn a_change_of_an_index_names_no_key_and_cannot_be_repaired() {
        let drop = "_FT._DROPINDEXIFX i _FORCEKEEPDOCS";
        let all = effects(&format!("MULTI; DEL a; {drop}; EXEC"));
        let unit = Commands.units(&all).next().unwrap();
        assert_eq!(unit.keys, ["a"]);
        assert_eq!(unit.definitions, [effects(drop)]);
        assert!(!unit.unbounded && !Commands.is_repairable(&all));
    }

    #[test]
    fn a_unit_does_not_write_the_keys_that_it_only_reads() {
        for (text, expected) in [
            ("SET a 1", "0a"),
            ("SUNIONSTORE a b c", "0a"),
            ("MULTI; COPY a b DB 16; RENAME c d; EXEC", "1b0c0d"),
            ("MOVE a 16", "0a1a"),
        ] {
            let unit = Commands.units(&effects(text)).next().unwrap();
            let shown = Commands.written_keys(&unit).into_iter().map(|key| {
                let (database, key) = QualifiedKey::split_encoded(&key);
                format!("{database}{}", key.escape_ascii())
            });
            assert_eq!(shown.collect::<String>(), expected, "{text}");
        }
    }

    #[test]
    fn the_position_of_a_stream_entry_is_its_id() {
        for (text, expected) in [
            ("XADD 1-1 5-2 f 9-9", Some(5 << 64 | 2)),
            ("XADD 1-1 NOMKSTREAM MINID = 3-0 5-2 f v", Some(5 << 64 | 2)),
            ("MULTI; SET a 7-7; XADD 1-1 MAXLEN 3 0-1 f v; EXEC", Some(1)),
            ("RPUSH 1-1 5-2", None),
        ] {
            let unit = Commands.units(&effects(text)).next().unwrap();
            let expected = Vec::from_iter(expected.map(|it| (Bytes::from("1-1"), it)));
            assert_eq!(Commands.positions(&unit), expected, "{text}");
        }
    }

    #[test]
    fn a_flush_spares_libraries_and_other_databases() {
        let all = effects("SET a 1; SELECT 16; FUNCTION LOAD code; SET a 1");
        for (flush, expected) in [
            ("SELECT 3; FLUSHALL", [false, true, false]),
            ("FLUSHDB", [false, true, true]),
            ("SELECT 16; FLUSHDB", [true, true, false]),
            ("SWAPDB 1 16", [true; 3]),
            ("SELECT 1; MOVE a 16", [true; 3]),
        ] {
            let unit = Commands.units(&effects(flush)).next().unwrap();
            let keys = Commands.units(&all).flat_map(|it| it.keys);
            let survive: Vec<_> = keys
                .map(|key| Commands.survives_flush(&unit, &key))
                .collect();
            assert!(unit.unbounded && unit.keys.is_empty(), "{flush}");
            let moves_strays = Commands.changes_layout(&effects(flush));
            assert_eq!(moves_strays, !flush.contains("FLUSH"), "{flush}");
            assert_eq!(survive, expected, "{flush}");
        }
    }

    #[test]
    fn each_unit_knows_its_databases_and_stands_alone() {
        let all = effects(
            "SELECT 16; MOVE a 0; MULTI; COPY b c DB 4 DB 17; SELECT 3; DEL d; EXEC; SELECT 0; DEL e",
        );
        assert!(!Commands.changes_layout(&all));
        let shown = |key: &Bytes| {
            let (database, key) = QualifiedKey::split_encoded(key);
            format!("{database}{}", key.escape_ascii())
        };
        let found = Commands
            .units(&all)
            .map(|it| (it.keys.iter().map(shown).collect(), it.commands.concat()));
        let expected = [
            ("1a0a", "MULTI; SELECT 16; MOVE a 0; SELECT 0; EXEC"),
            (
                "1b2c3d",
                "MULTI; SELECT 16; COPY b c DB 4 DB 17; SELECT 3; DEL d; SELECT 0; EXEC",
            ),
            ("0e", "DEL e"),
        ];
        assert_eq!(
            found.collect::<Vec<(String, _)>>(),
            expected.map(|(keys, all)| (keys.to_owned(), effects(all).to_vec()))
        );
    }

    #[test]
    fn only_expiry_times_are_shifted() {
        let at = |time: u32| {
            effects(&format!(
                "SET a 9 PXAT {time}; PEXPIREAT a {time}; RESTORE a {time} x ABSTTL; \
                 RESTORE a 0 x ABSTTL; SET pxat 7; HSETEX h PXAT {time} FIELDS 1 f 3; \
                 HSETEX h FIELDS 1 pxat 3; INCRBY a 50; MSETEX 2 a 1 pxat 7 NX PXAT {time}; \
                 MSETEX 1 pxat 7"
            ))
        };
        assert_eq!(Commands.shifted(&at(50), -20), at(30));
    }
}
