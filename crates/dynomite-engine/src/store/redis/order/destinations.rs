//! The keys that an effect changes, without the keys that it only reads.

use dynomite_protocol::resp::Request;

use super::effects::key_places;
use crate::command;
use crate::store::is_any;
use crate::store::own::WrittenKeys;

pub(super) fn note(effect: &Request, written: &mut WrittenKeys) {
    // The most frequent effect needs no search for its keys.
    if effect.arg_is(0, "set") {
        return written.add(effect.arg(1));
    }
    if is_any(effect, &["flushall", "flushdb"]) {
        return written.add_all();
    }
    let places = key_places(effect);
    let name = || command::lookup(effect.arg(0)).map_or("", |it| it.name);
    let changed = match &places[..] {
        // Neither command changes the counts that it reads.
        _ if effect.arg_is(0, "pfcount") => &[][..],
        [first, _, ..] if effect.arg_is(0, "pfmerge") => &[*first],
        [] | [_] => &places,
        // Of several `STORE` options, a store executes the last.
        [.., last] if is_any(effect, &["georadius", "georadiusbymember", "sort"]) => &[*last],
        all => command::without_sources(name(), all),
    };
    for at in changed {
        written.add(effect.arg(*at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        ] {
            let (words, mut written) = (
                effect.split(' ').collect::<Vec<_>>(),
                WrittenKeys::default(),
            );
            note(&Request::from_args(&words), &mut written);
            let is_written = |key: &&str| written.contains(key.as_bytes()) == Some(true);
            let found: String = ["a", "b", "c"].into_iter().filter(is_written).collect();
            assert_eq!(found, expected, "{effect}");
        }
    }
}
