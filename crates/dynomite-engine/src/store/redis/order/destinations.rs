//! Finds the keys that a replicated command (an *effect*) changes, as opposed to the keys that it
//! only reads.

use dynomite_protocol::database::Database;
use dynomite_protocol::resp::Request;

use super::databases::target_of;
use super::effects::key_places;
use crate::command;
use crate::store::is_any;
use crate::store::own::WrittenKeys;

/// Adds the keys that a replicated command changes to `written`. `database` is `None` for a
/// database that no client can select.
pub(super) fn note(database: Option<Database>, effect: &Request, written: &mut WrittenKeys) {
    if effect.arg_is(0, "flushall") {
        return written.add_all();
    }
    let Some(database) = database else { return };
    // Fast path for the most frequent command.
    if effect.arg_is(0, "set") {
        return written.add_in(database, effect.arg(1));
    }
    if effect.arg_is(0, "flushdb") {
        return written.add_all_in(database);
    }
    if let Some((target, key)) = target_of(effect) {
        if let Some(target) = target.for_clients() {
            written.add_in(target, key);
        }
        if effect.arg_is(0, "copy") {
            return;
        }
    }
    for at in changed_places(effect, &key_places(effect)) {
        written.add_in(database, effect.arg(*at));
    }
}

/// Takes the argument positions of all keys of a replicated command (`places`), and returns the
/// positions of the keys that the command changes.
pub(super) fn changed_places<'a>(effect: &Request, places: &'a [usize]) -> &'a [usize] {
    let name = || command::lookup(effect.arg(0)).map_or("", |it| it.name);
    match places {
        // `PFCOUNT` and `PFMERGE` may touch the keys that they read. Leave those keys out, because
        // their counts do not change.
        _ if effect.arg_is(0, "pfcount") => &[],
        [] | [_] => places,
        _ if effect.arg_is(0, "pfmerge") => &places[..1],
        // Take the last key, because a store executes only the last of several `STORE` options.
        _ if is_any(effect, &["georadius", "georadiusbymember", "sort"]) => {
            &places[places.len() - 1..]
        }
        all => command::without_sources(name(), all),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys in `database` that the command `effect` writes when it runs in database 0.
    fn written_by(effect: &str, database: u8) -> String {
        let effect = Request::from_args(&effect.split(' ').collect::<Vec<_>>());
        let (database, mut written) = (Database::new(database).unwrap(), WrittenKeys::default());
        note(Some(Database::ZERO), &effect, &mut written);
        let is_written =
            |key: &&str| written.contains(&database.qualify(key.as_bytes())) == Some(true);
        ["a", "b", "c"].into_iter().filter(is_written).collect()
    }

    #[test]
    fn a_key_that_an_effect_only_reads_is_not_written() {
        for (effect, expected) in [
            ("SET a b", "a"),
            ("MSET a b c b", "ac"),
            ("RENAME a b", "ab"),
            ("XGROUP CREATE a b 0", "a"),
            ("ZUNIONSTORE a 2 b c", "a"),
            ("BITOP OR a b c", "a"),
            ("COPY a b", "b"),
            ("SORT a STORE c", "c"),
            ("PFCOUNT a", ""),
            ("PUBLISH a b", ""),
            ("FLUSHALL", "abc"),
            ("FLUSHDB", "abc"),
            ("MOVE a 16", "a"),
            ("COPY a b DB 16", ""),
        ] {
            assert_eq!(written_by(effect, 0), expected, "{effect}");
        }
        for (effect, expected) in [
            ("SET a b", ""),
            ("FLUSHDB", ""),
            ("FLUSHALL", "abc"),
            ("MOVE a 16", "a"),
            ("COPY a b DB 16", "b"),
        ] {
            assert_eq!(written_by(effect, 1), expected, "{effect}");
        }
    }
}
