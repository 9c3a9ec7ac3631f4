//! Says for each Redis command which RESP3 types its answer has.

use dynomite_protocol::resp::Request;

use super::form::Form::{
    self, Double, EndsWith, List, ListOrEmptySet, Map, MapOfPairs, Pairs, Plain, Record, Set, Text,
    Tuple,
};
use super::{Series, Shape, module_forms};
use crate::command::Catalog;

static MAP: Form = Map(&Plain);
static SET: Form = Set(&Plain);

static POSITIONS: Form = List(&List(&Double));
static PLACES: Form = List(&EndsWith(&List(&Double)));
static KEY_AND_SCORED_MEMBERS: Form = EndsWith(&List(&EndsWith(&Double)));

/// The RESP3 types in the answer to `XINFO STREAM`. It is recursive, because a stream lists its
/// consumer groups, and each group lists its consumers.
static STREAM: Form = Record(&[("groups", &STREAM_PARTS), ("consumers", &STREAM_PARTS)]);
static STREAM_PARTS: Form = List(&STREAM);

static MODULES: Form = List(&MAP);
static HELLO: Form = Record(&[("modules", &MODULES)]);

static USER: Form = Record(&[("flags", &SET), ("selectors", &List(&MAP))]);

static FUNCTION: Form = Record(&[("flags", &SET)]);
static LIBRARIES: Form = List(&Record(&[("functions", &List(&FUNCTION))]));
static FUNCTION_STATS: Form = Record(&[("running_script", &MAP), ("engines", &Map(&MAP))]);
static HISTOGRAMS: Form = Map(&Record(&[("histogram_usec", &MAP)]));

/// One entry of `COMMAND`: name, arity, flags, first key, last key, step, categories, tips, keys,
/// subcommands.
#[rustfmt::skip]
static COMMAND: Form = Tuple(&[
    &Plain, &Plain, &SET, &Plain, &Plain, &Plain, &SET, &SET, &Set(&KEY_SPEC), &ListOrEmptySet(&COMMAND),
]);
static COMMANDS: Form = List(&COMMAND);
static KEY_SPEC: Form = Record(&[
    ("flags", &SET),
    ("begin_search", &KEY_SEARCH),
    ("find_keys", &KEY_SEARCH),
]);
static KEY_SEARCH: Form = Record(&[("spec", &MAP)]);
static KEYS_AND_FLAGS: Form = List(&EndsWith(&SET));

static DOCS: Form = Map(&Record(&[
    ("doc_flags", &SET),
    ("history", &SET),
    ("arguments", &ARGUMENTS),
    ("subcommands", &DOCS),
]));
static ARGUMENTS: Form = List(&Record(&[("flags", &SET), ("arguments", &ARGUMENTS)]));

pub(crate) fn shape_of(catalog: &Catalog, request: &Request) -> Shape {
    let name = request.arg(0).to_ascii_lowercase();
    if name == b"exec" || name.ends_with(b"subscribe") {
        return Shape::Finished;
    }
    let of_module = || {
        catalog.has_redis_modules().then_some(())?;
        let form = module_forms::form_of(&name, request).map(Shape::Typed);
        form.or_else(|| Series::of(&name, request).map(Shape::Series))
    };
    form_of(&name, request)
        .map(Shape::Typed)
        .or_else(of_module)
        .unwrap_or(Shape::Plain)
}

fn form_of(name: &[u8], request: &Request) -> Option<&'static Form> {
    let has_from = |first: usize, word: &[u8]| {
        let mut options = request.args_from(first.min(request.len()));
        options.any(|arg| arg.eq_ignore_ascii_case(word))
    };
    let has = |word: &[u8]| has_from(2, word);
    // Search only after the keys, because a key may have the same name as an option.
    let has_after_keys = |word: &[u8]| {
        let keys = request.number(1).and_then(|it| usize::try_from(it).ok());
        keys.is_some_and(|keys| has_from(keys.saturating_add(2), word))
    };
    Some(match name {
        b"hgetall" => &MAP,
        b"hello" => &HELLO,
        b"lcs" if has(b"idx") => &MAP,
        b"hrandfield" if has(b"withvalues") => &Pairs(&Plain),
        b"smembers" | b"sinter" | b"sunion" | b"sdiff" => &SET,
        b"spop" if request.len() > 2 => &SET,
        b"zscore" | b"zincrby" | b"zadd" => &Double,
        b"zmscore" => &List(&Double),
        b"zpopmin" | b"zpopmax" if request.len() > 2 => &Pairs(&Double),
        b"zpopmin" | b"zpopmax" | b"bzpopmin" | b"bzpopmax" | b"zrank" | b"zrevrank" => {
            &EndsWith(&Double)
        }
        b"zmpop" | b"bzmpop" => &KEY_AND_SCORED_MEMBERS,
        b"zinter" | b"zunion" | b"zdiff" if has_after_keys(b"withscores") => &Pairs(&Double),
        b"zrange" | b"zrevrange" | b"zrangebyscore" | b"zrevrangebyscore" | b"zrandmember"
            if has(b"withscores") =>
        {
            &Pairs(&Double)
        }
        b"geopos" => &POSITIONS,
        b"geosearch"
        | b"georadius"
        | b"georadius_ro"
        | b"georadiusbymember"
        | b"georadiusbymember_ro"
            if has(b"withcoord") =>
        {
            &PLACES
        }
        b"xread" | b"xreadgroup" => &MapOfPairs,
        b"info" | b"lolwut" => &Text,
        b"command" if request.len() == 1 => &COMMANDS,
        b"acl" | b"client" | b"command" | b"config" | b"function" | b"latency" | b"memory"
        | b"module" | b"xinfo" => {
            return form_of_subcommand(name, &request.arg(1).to_ascii_lowercase());
        }
        _ => return None,
    })
}

fn form_of_subcommand(name: &[u8], subcommand: &[u8]) -> Option<&'static Form> {
    Some(match (name, subcommand) {
        (b"client", b"list" | b"info")
        | (b"latency", b"doctor" | b"graph")
        | (b"memory", b"doctor" | b"malloc-stats") => &Text,
        (b"module", b"list") => &MODULES,
        (b"acl", b"getuser") => &USER,
        (b"command", b"info") => &COMMANDS,
        (b"command", b"docs") => &DOCS,
        (b"command", b"getkeysandflags") => &KEYS_AND_FLAGS,
        (b"config", b"get") => &MAP,
        (b"function", b"list") => &LIBRARIES,
        (b"function", b"stats") => &FUNCTION_STATS,
        (b"latency", b"histogram") => &HISTOGRAMS,
        (b"xinfo", b"stream") => &STREAM,
        (b"xinfo", b"groups" | b"consumers") => &STREAM_PARTS,
        _ => return None,
    })
}
