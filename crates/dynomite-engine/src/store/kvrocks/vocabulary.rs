//! Lists the commands of Kvrocks that are not in the engine's table of Redis commands, and the
//! commands that a Kvrocks ring refuses.
//!
//! The engine does not learn commands from Kvrocks' `COMMAND`, because those descriptions are
//! unreliable. For example, they call `ZDIFFSTORE` a read, and claim that `SST` has a key.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use crate::command::Access::{Read, Write};
use crate::command::Class::{Everywhere, Keyed, Refused, WholeRing};
use crate::command::Keys::{AllButLast, CountedWithDestination, First, Second, Triples};
use crate::command::{Command, Gather, Refusal, StoreAbility, Vocabulary, row};

pub(super) const VOCABULARY: Vocabulary = Vocabulary {
    commands: COMMANDS,
    signature: Some("applybatch"),
    lacks: &[
        StoreAbility::MultiPop,
        StoreAbility::Tracking,
        StoreAbility::Descriptions,
        StoreAbility::LiftedLimits,
        StoreAbility::Resp3,
    ],
    review: Some(review),
};

const RAW: &str =
    "it reads or writes one store's files, and bypasses replication; use backups and restores";
const UPKEEP: &str = "it concerns one store only; the ring runs compactions itself, and INFO has the store's statistics";
const NAMESPACES: &str =
    "a ring has one namespace and no cluster mode; separate keys by a prefix, and clients by users";
const SEARCH: &str = "followers would not know an index, and each node has only some keys; keep an index in sorted sets";
const FUNCTIONS: &str = "followers would keep running an old library; use EVAL";
const FIELD_EXPIRY: &str =
    "Kvrocks lacks the newer commands for fields; use HGET, HSET, HDEL and EXPIRE";
const MISSING: &str = "Kvrocks lacks Redis' command of this name";
const MESSAGES: &str = "it would reach the subscribers of one store only; use PUBLISH";
const CRASH: &str = "a value that is not JSON would crash the store; use JSON.SET";

const REFUSED_SUBCOMMANDS: &[(&str, &str, &str)] = &[
    (
        "client",
        "tracking",
        "Kvrocks does not report changed keys; switch the client's cache off",
    ),
    (
        "script",
        "kill",
        "Kvrocks cannot stop a script; restart the store that runs it",
    ),
];

const fn reads(name: &'static str, arity: i16) -> Command {
    row(name, arity, Read, Keyed(First))
}

const fn writes(name: &'static str, arity: i16) -> Command {
    row(name, arity, Write, Keyed(First))
}

const fn no(name: &'static str, why: &'static str) -> Command {
    row(name, -1, Write, Refused(Refusal::KindOfStore(why)))
}

#[rustfmt::skip]
const COMMANDS: &[Command] = &[
    // Strings, hashes and keys
    writes("cad", 3), writes("cas", -4), reads("hrangebylex", -4), writes("hsetexpire", -5),
    reads("kmetadata", 2), row("disk", 3, Read, Keyed(Second)),
    row("dbsize", -1, Read, WholeRing(Gather::Sum)),
    // JSON
    reads("json.arrindex", -4), writes("json.arrpop", -2), writes("json.arrtrim", 5), writes("json.clear", -2),
    row("json.debug", -3, Read, Keyed(Second)), writes("json.forget", -2), reads("json.info", 2),
    writes("json.merge", 4), row("json.mget", -3, Read, Keyed(AllButLast)),
    row("json.mset", -4, Write, Keyed(Triples)), writes("json.numincrby", 4), writes("json.nummultby", 4),
    reads("json.resp", -2), reads("json.strlen", -2), writes("json.toggle", -2),
    // Bloom filters
    writes("bf.add", 3), reads("bf.card", 2), reads("bf.exists", 3), reads("bf.info", -2),
    writes("bf.insert", -4), writes("bf.madd", -3), reads("bf.mexists", -3), writes("bf.reserve", -4),
    // Sorted integers
    writes("siadd", -3), reads("sicard", 2), reads("siexists", -3), reads("sirange", -4),
    reads("sirangebyvalue", -4), writes("sirem", -3), reads("sirevrange", -4), reads("sirevrangebyvalue", -4),
    // T-digests. `TDIGEST.QUANTILE` is a write, because it stores the values that it has merged.
    writes("tdigest.add", -3), writes("tdigest.create", -2), reads("tdigest.info", 2), reads("tdigest.max", 2),
    row("tdigest.merge", -4, Write, Keyed(CountedWithDestination)), reads("tdigest.min", 2),
    writes("tdigest.quantile", -3), writes("tdigest.reset", 2),
    // Refused
    no("applybatch", RAW), no("pollupdates", RAW), no("rdb", RAW), no("sst", RAW), no("flushbackup", RAW),
    no("_db_name", RAW), no("_fetch_file", RAW), no("_fetch_meta", RAW),
    no("compact", UPKEEP), no("flushblockcache", UPKEEP), no("flushmemtable", UPKEEP), no("kprofile", UPKEEP),
    no("perflog", UPKEEP), no("stats", UPKEEP),
    no("namespace", NAMESPACES), no("movex", NAMESPACES), no("clusterx", NAMESPACES),
    no("ft._list", SEARCH), no("ft.create", SEARCH), no("ft.dropindex", SEARCH), no("ft.explain", SEARCH),
    no("ft.explainsql", SEARCH), no("ft.info", SEARCH), no("ft.search", SEARCH), no("ft.searchsql", SEARCH),
    no("ft.tagvals", SEARCH),
    no("function", FUNCTIONS), no("fcall", FUNCTIONS), no("fcall_ro", FUNCTIONS),
    no("hexpire", FIELD_EXPIRY), no("hexpireat", FIELD_EXPIRY), no("hexpiretime", FIELD_EXPIRY),
    no("hpexpire", FIELD_EXPIRY), no("hpexpireat", FIELD_EXPIRY), no("hpexpiretime", FIELD_EXPIRY),
    no("hpersist", FIELD_EXPIRY), no("httl", FIELD_EXPIRY), no("hpttl", FIELD_EXPIRY),
    no("hgetdel", FIELD_EXPIRY), no("hgetex", FIELD_EXPIRY), no("hsetex", FIELD_EXPIRY),
    no("latency", MISSING), no("lolwut", MISSING), no("msetex", MISSING), no("object", MISSING), no("touch", MISSING),
    no("mpublish", MESSAGES), no("json.strappend", CRASH),
];

/// `DBSIZE SCAN`, which makes Kvrocks recount its keys. It goes to every store, because any replica
/// may answer the next `DBSIZE`.
static COUNT_KEYS: Command = row("dbsize", 2, Read, Everywhere);

fn review(command: &'static Command, request: &Request) -> Result<&'static Command, Bytes> {
    for (name, word, why) in REFUSED_SUBCOMMANDS {
        if command.name == *name && request.arg_is(1, word) {
            return Err(Refusal::KindOfStore(why).reply(&format!("{name} {word}")));
        }
    }
    let is_valid = match command.name {
        "dbsize" if request.len() == 2 && request.arg_is(1, "scan") => return Ok(&COUNT_KEYS),
        "dbsize" => request.len() == 1,
        // Reject `COUNT 0`, because inside a transaction Kvrocks sends no answer for it.
        "blmpop" => request.number(request.len() - 1) != Some(0),
        "xread" => has_stream_options(request, 1),
        "xreadgroup" => request.arg_is(1, "group") && has_stream_options(request, 4),
        _ => true,
    };
    is_valid
        .then_some(command)
        .ok_or_else(|| write::error_reply("ERR syntax error"))
}

/// Whether all options before `STREAMS` are known. Kvrocks skips unknown options, so it could find
/// a `BLOCK` or a key where the engine sees only a value.
fn has_stream_options(request: &Request, mut at: usize) -> bool {
    while !request.arg_is(at, "streams") {
        let has_number = request.arg_is(at, "count") || request.arg_is(at, "block");
        if has_number && request.number(at + 1).is_some() {
            at += 2;
        } else if request.arg_is(at, "noack") {
            at += 1;
        } else {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_the_refused_commands_with_their_reasons() {
        let mut rows = Vec::new();
        for group in COMMANDS.chunk_by(|a, b| a.class == b.class) {
            if let Refused(Refusal::KindOfStore(why)) = group[0].class {
                let names: Vec<&str> = group.iter().map(|it| it.name).collect();
                rows.push((names.join(" "), why));
            }
        }
        let subcommands = REFUSED_SUBCOMMANDS.iter();
        rows.extend(subcommands.map(|(name, word, why)| (format!("{name} {word}"), *why)));
        let line =
            |(names, why): &(String, &str)| format!("| `{}` | {why} |", names.to_uppercase());
        let table = rows.iter().map(line).collect::<Vec<_>>().join("\n");
        let page = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/kvrocks.md"
        );
        let page = std::fs::read_to_string(page).unwrap();
        assert!(page.contains(&format!("---|\n{table}\n\n")), "\n{table}");
    }
}
