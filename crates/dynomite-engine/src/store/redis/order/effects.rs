//! The commands in an entry: their keys, and their expiry times.

use bytes::{Bytes, BytesMut};
use dynomite_order::{EffectFormat, Unit};
use dynomite_protocol::resp::Request;

use super::rejection;
use crate::command;
use crate::store::{commands, is_any};

/// A repair treats the libraries of functions as the value of this key.
pub(super) const LIBRARIES: &[u8] = b"\0dynomite:libraries";

const FLUSHES: &[&str] = &["flushall", "flushdb"];

/// The commands of Redis and Valkey.
#[derive(Debug)]
pub(super) struct Commands;

impl EffectFormat for Commands {
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a> {
        let mut commands = commands(effects);
        Box::new(std::iter::from_fn(move || {
            let mut unit = Unit::default();
            for command in commands.by_ref() {
                let is_last = command.arg_is(0, "exec")
                    || unit.commands.is_empty() && !command.arg_is(0, "multi");
                unit.unbounded |= is_any(&command, FLUSHES) || command.arg_is(0, "swapdb");
                let keys = key_places(&command).into_iter();
                unit.keys
                    .extend(keys.map(|at| Bytes::copy_from_slice(command.arg(at))));
                if command.arg_is(0, "function") {
                    unit.keys.push(Bytes::from_static(LIBRARIES));
                }
                if is_any(&command, FLUSHES) {
                    unit.flushes.push(command.raw().clone());
                }
                if is_any(&command, &["publish", "spublish"]) {
                    unit.messages.push(command.raw().clone());
                }
                unit.commands.push(command.raw().clone());
                if is_last {
                    return Some(unit);
                }
            }
            None
        }))
    }

    fn shifted(&self, effects: &Bytes, ahead_ms: i64) -> Bytes {
        if ahead_ms == 0 {
            return effects.clone();
        }
        let mut out = BytesMut::with_capacity(effects.len());
        for effect in commands(effects) {
            let expiry =
                expiry_place(&effect).and_then(|(at, unit)| Some((at, unit, effect.number(at)?)));
            // To `RESTORE`, 0 means no expiry.
            let Some((at, unit, time)) = expiry.filter(|(.., time)| *time > 0) else {
                out.extend_from_slice(effect.raw());
                continue;
            };
            // Rounded up, so that no key expires early.
            let ahead = ahead_ms.saturating_add(unit - 1).div_euclid(unit);
            let time = time.saturating_add(ahead).max(1).to_string();
            out.extend_from_slice(effect.with_arg(at, time.as_bytes()).raw());
        }
        out.freeze()
    }

    fn is_repairable(&self, effects: &[u8]) -> bool {
        rejection::is_repairable(effects)
    }

    fn may_lose_keys(&self, payload: &[u8]) -> bool {
        rejection::may_lose_keys(payload)
    }

    fn name_of(&self, command: &[u8]) -> Option<String> {
        rejection::name_of(command)
    }

    fn survives_flush(&self, key: &[u8]) -> bool {
        key == LIBRARIES
    }
}

pub(super) fn key_places(effect: &Request) -> Vec<usize> {
    if effect.len() < 2 || is_any(effect, command::KEYLESS_EFFECTS) || is_any(effect, FLUSHES) {
        return Vec::new();
    }
    let known = command::lookup(effect.arg(0));
    let places = known.and_then(|known| command::all_keys_of(known, effect));
    // Effects that clients cannot send, such as `XCLAIM` and `HPEXPIREAT`, begin with their key.
    places.map_or_else(|| vec![1], smallvec::SmallVec::into_vec)
}

/// The place of an absolute expiry time, and the milliseconds of its unit. Stores write no relative
/// expiry times.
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
mod tests {
    use super::*;

    fn effects(text: &str) -> Bytes {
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
    fn only_libraries_survive_a_flush() {
        let all = effects("FUNCTION LOAD code; SET a 1; FUNCTION FLUSH");
        let keys = Commands.units(&all).flat_map(|unit| unit.keys);
        let survive: Vec<_> = keys.map(|key| Commands.survives_flush(&key)).collect();
        assert_eq!(survive, [true, false, true]);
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
