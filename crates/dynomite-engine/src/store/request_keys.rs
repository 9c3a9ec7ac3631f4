//! Finds the keys in a request that goes through the leader. The request may be wrapped in one of
//! the engine's internal commands, and may be a whole transaction.

use bytes::Bytes;
use dynomite_protocol::database::QualifiedKey;

use super::block::requests_in;
use super::effect_request::write_in;
use super::stamp::Stamp;
use crate::command::{self, Class, Keys, first_words};
use crate::store::commands;

/// Returns the request without its internal wrapper. One kind of wrapper asks for the commands that
/// the store replicates for the request. The other kind carries the fencing token of a rescale (a
/// [`Stamp`]).
pub(super) fn unwrapped(payload: &Bytes) -> Bytes {
    match write_in(payload) {
        Some(write) => payload.slice_ref(write),
        None => Stamp::take_off(payload).map_or_else(|| payload.clone(), |(_, write)| write),
    }
}

/// A fast path that returns the key of a common single-key request in database 0. Returns `None`
/// for a key that begins with a NUL byte, because such a key changes when it is encoded with its
/// database.
pub(super) fn plain_key_in(payload: &[u8]) -> Option<&[u8]> {
    let mut words = first_words(payload);
    let class = command::lookup(words.next()?)?.class;
    let key = words.next()?;
    (matches!(class, Class::Keyed(Keys::First)) && !key.starts_with(b"\0")).then_some(key)
}

pub(super) fn keys_in(payload: &Bytes) -> Vec<QualifiedKey> {
    let payload = unwrapped(payload);
    let (database, payload) = command::split_database(&payload);
    let mut words = first_words(payload);
    let class = words.next().and_then(command::lookup).map(|it| it.class);
    if matches!(class, Some(Class::Keyed(Keys::First))) {
        return words.take(1).map(|key| database.qualify(key)).collect();
    }
    let mut keys = Vec::new();
    for request in commands(requests_in(payload).unwrap_or(payload)) {
        let places = match command::lookup(request.arg(0)) {
            Some(known) => command::all_keys_of(known.for_request(&request), &request),
            // The engine's own table does not have this command. Assume that its key comes first,
            // as in most such commands.
            None => command::keys_of(Keys::First, &request),
        };
        let places = places.into_iter().flatten();
        keys.extend(places.map(|at| database.qualify(request.arg(at))));
    }
    keys
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::database::Database;
    use dynomite_protocol::resp::Request;

    use super::*;
    use crate::store::{Verb, ask_for_effects, block};

    #[test]
    fn keys_are_found_in_every_wrapping() {
        let plain = |text: &str| {
            Request::from_args(&text.split(' ').collect::<Vec<_>>())
                .raw()
                .clone()
        };
        let transaction = block::of(Verb::Exec, "w", 1, &["INCR a", "PING", "SMOVE b c m"]);
        let stamp = Stamp {
            epoch: 1,
            term: None,
        };
        for (payload, keys) in [
            (plain("HSETEX x\r\n EX 9 FIELDS 1 f 1"), "x\r\n"),
            (plain("EVAL text 2 a b c"), "ab"),
            (plain("XGROUP CREATE s g 0"), "s"),
            (plain("NEW.COMMAND a b"), "a"),
            (plain("FLUSHALL SYNC"), ""),
            (transaction.write(), "abc"),
        ] {
            let third = Database::new(3).unwrap();
            let qualified: Vec<_> = keys_in(&payload)
                .iter()
                .map(|it| third.qualify(it.split().1))
                .collect();
            assert_eq!(
                keys_in(&command::in_database(third, payload.clone())),
                qualified
            );
            for wrapped in [ask_for_effects(&payload), stamp.put_on(&payload), payload] {
                let found: Vec<_> = keys_in(&wrapped)
                    .into_iter()
                    .map(QualifiedKey::encode)
                    .collect();
                assert_eq!(found.concat(), keys.as_bytes(), "{wrapped:?}");
                assert!(plain_key_in(&wrapped).is_none_or(|key| found == [key]));
            }
        }
    }
}
