//! Lists and checks the commands of the Search module that a ring supports.
//!
//! An index is derived from the keys, so only its definition is replicated. Replicas with the same
//! keys can still return different scores and nearest neighbours, so the leader answers every
//! query.

use dynomite_protocol::resp::Request;

use super::Access::{Read, Write};
use super::table::row;
use super::{Class, Command, first_words, is};

/// What a command does with an index. If the command concerns one index, its first argument is the
/// index's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexUse {
    /// The command reads documents, so the index must be completely built.
    Query,
    /// The command reads only the index's definition or statistics, or fetches the next page of a
    /// query.
    Report,
    Change,
}

pub(super) const NOT_OFFERED: &str = "a ring replicates only indexes and their aliases: use FT.CREATE, \
    FT.SEARCH and FT.DROPINDEX, and put the module's settings into spec.store.settings";

const fn query(name: &'static str) -> Command {
    row(name, -2, Read, Class::Search(IndexUse::Query))
}

const fn report(name: &'static str) -> Command {
    row(name, -1, Read, Class::Search(IndexUse::Report))
}

const fn change(name: &'static str) -> Command {
    row(name, -2, Write, Class::Search(IndexUse::Change))
}

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    query("ft.search"), query("ft.aggregate"), query("ft.hybrid"), query("ft.profile"), query("ft.spellcheck"),
    query("ft.tagvals"),
    report("ft.info"), report("ft._list"), report("ft.explain"), report("ft.explaincli"),
    // Treat `FT.CURSOR` as a write, because the engine may execute a read twice, which would skip a
    // page.
    row("ft.cursor", -2, Write, Class::Search(IndexUse::Report)),
    change("ft.create"), change("ft.alter"), change("ft.dropindex"), change("ft.aliasadd"), change("ft.aliasdel"),
    change("ft.aliasupdate"),
];

/// Whether a command in the store's replication stream changes the definition of a search index.
/// Stores replicate each such change as an internal `_FT.` command.
pub(crate) fn is_definition(name: &[u8]) -> bool {
    name.get(..4)
        .is_some_and(|it| it.eq_ignore_ascii_case(b"_ft."))
}

/// The index whose documents a request reads.
pub(crate) fn queried_index(request: &[u8]) -> Option<&[u8]> {
    let mut words = first_words(request);
    let class = super::lookup(words.next()?)?.class;
    words
        .next()
        .filter(|_| class == Class::Search(IndexUse::Query))
}

/// The error for an index definition with an option that could make the replicas of the index
/// diverge.
pub(crate) fn unsafe_option(command: &Command, request: &Request) -> Option<&'static str> {
    const WITH_VALUE: [&[u8]; 6] = [
        b"filter",
        b"language",
        b"language_field",
        b"score",
        b"score_field",
        b"payload_field",
    ];
    let mut at = 2;
    while matches!(command.name, "ft.create" | "ft.alter") && at < request.len() {
        let has = |word: &[u8]| is(request, at, word);
        if has(b"schema") {
            break;
        } else if has(b"skipinitialscan") {
            return Some(
                "ERR Dynomite: COMMAND does not take SKIPINITIALSCAN, because a restart or a copy indexes all keys: leave it out",
            );
        } else if has(b"temporary") {
            return Some(
                "ERR Dynomite: COMMAND does not take TEMPORARY, because each replica has its own timer: leave it out, and use FT.DROPINDEX",
            );
        } else if has(b"prefix") || has(b"stopwords") {
            let count = request.number(at + 1).and_then(|it| u32::try_from(it).ok());
            at += 1 + count.unwrap_or(0) as usize;
        } else if WITH_VALUE.into_iter().any(has) {
            at += 1;
        }
        at += 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_option_is_taken_for_an_option() {
        for (text, is_refused) in [
            ("FT.CREATE i SCHEMA temporary TEXT", false),
            (
                "FT.CREATE temporary PREFIX 1 temporary SCHEMA a TEXT",
                false,
            ),
            ("FT.CREATE i SCORE_FIELD temporary SCHEMA a TEXT", false),
            ("FT.CREATE i ON JSON Temporary 5 SCHEMA a TEXT", true),
            ("FT.CREATE i PREFIX 2 a schema SKIPINITIALSCAN SCHEMA", true),
            ("FT.ALTER i SKIPINITIALSCAN SCHEMA ADD b TAG", true),
            ("FT.SEARCH i temporary", false),
        ] {
            let request = Request::from_args(&text.split(' ').collect::<Vec<_>>());
            let command = crate::command::lookup(request.arg(0)).unwrap();
            let why = unsafe_option(command, &request);
            assert_eq!(why.is_some(), is_refused, "{text}");
        }
    }
}
