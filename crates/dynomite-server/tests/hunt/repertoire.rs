//! Builds the list of commands to fuzz from the write commands that a store reports. It uses the
//! syntax notation of the differential tests.

use std::collections::BTreeSet;

use dynomite_rig::{Connection, Reply};

use super::case::Case;
use super::generator::LONG;
use crate::clients::differential::commands::{self, name_of};
use crate::clients::differential::kvrocks;

/// Writes that are not fuzzed, and the reason.
const NOT_HUNTED: &[(&str, &str)] = &[
    ("flushall", "each round begins with a flush"),
    ("flushdb move", "`databases.rs` adds them to finished cases"),
    (
        "function evalsha fcall",
        "libraries have no key, and all scripts have the effects of `EVAL`",
    ),
    (
        "migrate swapdb restore-asking pfdebug trimslots sflush cluster applybatch rdb sst movex \
         flushblockcache flushmemtable ft.create ft.dropindex json.strappend",
        "a ring refuses them",
    ),
];

/// Further command syntaxes to fuzz, which come neither from the store's `COMMAND DOCS` nor from
/// the differential tests.
const FURTHER: &[&str] = &[
    "eval $duplicating_script 2 $key $key",
    "pfmerge $hll [$hll]",
    "sort $set by $pattern [get $pattern] [alpha] store $key",
    "vadd $vectors [reduce 2] (values 3 $count $count 1|fp32 aaaabbbbcccc) $member [cas] \
     [noquant|bin|q8] [ef 10] [setattr $object] [m 4]",
    "xadd $stream (maxlen ~ $count|minid ~ $id) [limit $count] * f $value",
    "xtrim $stream (maxlen ~ $count|minid ~ $id) [limit $count]",
];

/// The syntaxes of the Redis modules' write commands, and of their reads that could change a value.
/// They are listed by hand, because the modules do not describe their arguments in enough detail.
#[rustfmt::skip]
const OF_MODULES: &[&str] = &[
    "json.set $json $path $document [nx|xx]", "json.mset {$json $path $document}", "json.merge $json $path $document",
    "json.arrappend $json $path {$document}", "json.arrinsert $json $path $index $document",
    "json.arrpop $json [$path [$index]]", "json.arrtrim $json $path $index $index", "json.clear $json [$path]",
    "json.del $json [$path]", "json.forget $json [$path]", "json.numincrby $json $path $score",
    "json.nummultby $json $path $score", "json.numpowby $json $path $count", "json.strappend $json $path \"x\"",
    "json.toggle $json $path", "json.mget {$json} $path", "text.join $json $json",
    "bf.add $bloom $member", "bf.madd $bloom {$value}", "bf.reserve $bloom 0.1 $count [expansion 2|nonscaling]",
    "bf.insert $bloom [capacity 2] [nocreate] items {$value}",
    "cf.add $cuckoo $value", "cf.addnx $cuckoo $member", "cf.del $cuckoo $member", "cf.compact $cuckoo",
    "cf.insert $cuckoo [capacity 4] items {$value} {$member}", "cf.insertnx $cuckoo items {$value}",
    "cf.reserve $cuckoo 4 [bucketsize 1] [maxiterations 2] [expansion 1]",
    "cms.initbydim $counts 4 2", "cms.initbyprob $counts 0.5 0.25", "cms.incrby $counts {$member $count}",
    "cms.merge $counts (1 $counts|2 $counts $counts weights 1 $count)",
    "topk.reserve $top 2 [2 1 0.9]", "topk.add $top {$member} {$value}", "topk.incrby $top {$member $count}",
    "tdigest.create $sketch [compression 2]", "tdigest.add $sketch {$score} {$count}", "tdigest.reset $sketch",
    "tdigest.merge $sketch (1 $sketch|2 $sketch $sketch) [override]", "tdigest.quantile $sketch 0.5",
    "ts.create $series [retention 50] [duplicate_policy (sum|first)] [labels l $member]",
    "ts.add $series (*|$count) $score [on_duplicate (sum|last)]", "ts.madd {$series (*|$count) $score}",
    "ts.incrby $series $score [timestamp (*|$count)] [labels l timestamp]", "ts.decrby $series $score [timestamp (*|$count)]",
    "ts.alter $series [retention $count] [labels l $member]", "ts.del $series $count ($count|+)",
];

pub(super) struct Repertoire {
    /// The names of the writes that must be fuzzed.
    pub(super) writes: BTreeSet<String>,
    /// The syntaxes from which requests are generated. They include reads, because a read may
    /// delete expired data.
    pub(super) syntaxes: Vec<String>,
    /// The syntaxes that come from `COMMAND DOCS`. Redis 6.2 and Kvrocks do not have that command.
    pub(super) described: Vec<String>,
    pub(super) is_kvrocks: bool,
    version: String,
}

impl Repertoire {
    pub(super) fn of(store: &mut Connection) -> Self {
        let (mut names, mut writes, mut described) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for command in store.ask(&["COMMAND"]).list().iter().map(Reply::list) {
            let name = command[0].text().to_lowercase();
            if NOT_HUNTED
                .iter()
                .any(|(all, _)| all.split(' ').any(|it| it == name))
            {
                continue;
            }
            let subcommands = command.get(9).map_or(&[][..], Reply::list);
            for form in subcommands.iter().map(Reply::list).chain([command]) {
                if form[2].list().contains(&Reply::of("write")) {
                    writes.insert(name.clone());
                    if !name.contains('.') {
                        described.extend(describe(store, &form[0].text()));
                    }
                }
            }
            names.insert(name);
        }
        described.sort();
        let is_kvrocks = !store.info("kvrocks_version").is_empty();
        let written = if is_kvrocks {
            kvrocks::syntaxes()
        } else {
            commands::all(commands::GROUPS).collect()
        };
        let written = written.iter().filter(|(group, _)| !group.own_connection);
        let of_modules = if is_kvrocks { &[] } else { OF_MODULES };
        let written = written
            .map(|it| it.1)
            .chain(FURTHER.iter().chain(of_modules).copied());
        let written = written.filter(|it| names.contains(name_of(it)));
        Self {
            writes,
            syntaxes: written
                .map(with_short_lifetimes)
                .chain(described.clone())
                .collect(),
            described,
            is_kvrocks,
            version: store.info("redis_version"),
        }
    }

    /// Whether a test case may trigger a known crash of this store release. The manual documents
    /// these crashes, and later releases have fixed them.
    pub(super) fn may_crash(&self, case: &Case) -> bool {
        let mut requests = case.steps.iter().map(|it| &it.words);
        match self.version.as_str() {
            "6.2.6" => case.has("zrangestore") && requests.flatten().any(|it| it == LONG),
            "8.6.2" => requests.any(|it| it[0] == "hsetex" && repeats_field(it)),
            _ => false,
        }
    }
}

fn repeats_field(words: &[String]) -> bool {
    let mut seen = BTreeSet::new();
    let pairs = words.iter().skip_while(|it| *it != "fields").skip(2);
    pairs.step_by(2).any(|field| !seen.insert(field))
}

fn with_short_lifetimes(syntax: &str) -> String {
    match name_of(syntax) {
        "pexpire" | "psetex" | "hpexpire" | "restore" => syntax.replace("$ttl", "$millis"),
        _ => syntax.replace("px $ttl", "px $millis"),
    }
}

/// The literal arguments of a syntax, after the command's name.
pub(super) fn options_of(syntax: &str) -> Vec<&str> {
    let words = syntax.split(|it| " ()[]{}|".contains(it)).skip(1);
    let is_option = |word: &&str| word.len() > 1 && word.starts_with(char::is_alphabetic);
    words.filter(is_option).collect()
}

fn entry<'a>(map: &'a Reply, name: &str) -> Option<&'a Reply> {
    let mut pairs = map.list().chunks(2);
    pairs.find(|it| it[0] == Reply::of(name)).map(|it| &it[1])
}

fn text(map: &Reply, name: &str) -> String {
    entry(map, name).map_or_else(String::new, |it| it.text().to_lowercase())
}

fn has_flag(argument: &Reply, flag: &str) -> bool {
    entry(argument, "flags").is_some_and(|it| it.list().contains(&Reply::of(flag)))
}

/// Builds a command's syntax from `COMMAND DOCS`. Returns `None` for a command without a key,
/// because such a command may do anything to the store.
fn describe(store: &mut Connection, name: &str) -> Option<String> {
    let Reply::List(docs) = store.ask(&["COMMAND", "DOCS", name]) else {
        return None;
    };
    let group = text(docs.get(1)?, "group");
    let key = match group.as_str() {
        "string" | "bitmap" => "$string",
        "sorted-set" => "$zset",
        "hyperloglog" => "$hll",
        "module" => "$vectors",
        "hash" | "list" | "set" | "geo" | "stream" | "array" => &format!("${group}"),
        _ => "$key",
    };
    let words = arguments(&docs[1], key).join(" ");
    let name = name.to_lowercase().replace('|', " ");
    words.contains(key).then(|| format!("{name} {words}"))
}

fn arguments(parent: &Reply, key: &str) -> Vec<String> {
    let all = entry(parent, "arguments").map_or(&[][..], Reply::list);
    let (mut rest, mut found) = (all.iter().peekable(), Vec::new());
    while let Some(argument) = rest.next() {
        let is_count = text(argument, "name").starts_with("num");
        let body = match rest.next_if(|it| is_count && has_flag(it, "multiple")) {
            Some(counted) => format!("(1 {0}|2 {0} {0}|3 {0} {0} {0})", value(counted, key)),
            None if has_flag(argument, "multiple") => format!("{{{}}}", value(argument, key)),
            None => value(argument, key),
        };
        let token = text(argument, "token").replace('$', "$newest");
        found.push(if has_flag(argument, "optional") {
            format!("[{token} {body}]")
        } else {
            format!("{token} {body}")
        });
    }
    found
}

fn value(argument: &Reply, key: &str) -> String {
    let (kind, name) = (text(argument, "type"), text(argument, "name"));
    match (kind.as_str(), name.as_str()) {
        ("oneof", _) => return format!("({})", arguments(argument, key).join("|")),
        ("block", _) => return arguments(argument, key).join(" "),
        (_, "longitude" | "latitude" | "radius" | "timeout" | "group" | "consumer" | "offset")
            if kind != "pure-token" =>
        {
            return format!("${name}");
        }
        ("pure-token", _) => "",
        ("key", _) => key,
        ("pattern", _) => "$pattern",
        (_, "seconds") => "$ttl",
        (_, "milliseconds" | "ttl") => "$millis",
        (_, "unix-time-seconds") => "$moment",
        (_, "unix-time-milliseconds") => "$moment_ms",
        (_, "destination-db") => "0",
        (_, "serialized-value") => "$dump",
        (_, "encoding") => "$bits",
        (_, "json") => "$object",
        (_, "field" | "member" | "element" | "pivot" | "pid" | "iid") => "$member",
        (_, "min-idle-time" | "lowerbound" | "upperbound" | "count") => "$count",
        (_, "threshold") => "($count|$id)",
        ("string", "min") => "($index|$first)",
        ("string", "max") => "($index|$last)",
        ("string", "id") => "($id|$id|$id|>)",
        ("string", name) if name == "start" || name.ends_with("id") => "$id",
        (_, name) if name.ends_with("digest") => "0123456789abcdef",
        ("integer", _) => "($count|$index)",
        ("double", _) => "$score",
        _ => "$value",
    }
    .to_owned()
}
