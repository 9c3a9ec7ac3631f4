//! Rewrites clients' requests to work around the bugs and gaps of Kvrocks.
//!
//! Many requests are run inside the *enclosure*: a Lua sandbox (`enclosure.lua`) that checks each
//! command before it reaches the store.

use std::collections::BTreeSet;

use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::Request;
use memchr::memchr2_iter;

use super::scripts::{ENCLOSURE, SCAN};
use crate::command::{all_keys_of, is_named, lookup, parse_if_named, sort_pattern};
use crate::lua::include_lua;
use crate::store::pipe::Adapter;

pub(super) const ADAPTER: Adapter = Adapter {
    rewrite,
    rewrite_queued,
    needs_fence,
};

#[rustfmt::skip]
const REWRITTEN: &[&str] = &[
    "eval", "eval_ro", "script", "scan", "hscan", "sscan", "zscan", "pfmerge", "sort", "sort_ro",
    "zdiffstore", "flushall", "flushdb", "json.arrindex", "siadd", "sirem", "xadd", "xtrim",
];

/// Frequent commands whose values may contain line breaks. Their errors never quote an argument, so
/// their answers need no end marker (fence).
const NEVER_FENCED: &[&str] = &["set", "setex", "mset", "hset", "lpush", "rpush"];

/// Replaces `SCRIPT LOAD`: it compiles the script and returns its digest, but stores nothing. It
/// skips a first line with `#!`, which is not Lua.
const COMPILE: &str = include_lua!("compile.lua");

const CALL: &str = "return redis.pcall(unpack(ARGV))";

fn rewrite(payload: &[u8]) -> Option<Request> {
    let request = parse_if_named(payload, REWRITTEN, &Limits::ANY_SIZE)?;
    if request.arg_is(0, "json.arrindex") {
        // Run it in the Lua sandbox, which keeps the command from being executed on an empty array.
        let call = || enclosed(&script("EVAL_RO", CALL, &[], request.args_from(0)));
        return (4..=6).contains(&request.len()).then(call);
    }
    if request.arg_is(0, "siadd") || request.arg_is(0, "sirem") {
        return Some(without_repeated_integers(&request));
    }
    let command = lookup(request.arg(0)).filter(|it| it.accepts(request.len()))?;
    let ends_with_mode =
        |at| request.len() == at + 1 && (request.arg_is(at, "sync") || request.arg_is(at, "async"));
    match command.name {
        "eval" | "eval_ro" => {
            // If the key count exceeds the arguments, send the request unchanged, so that the store
            // rejects it. The store would otherwise take the Lua sandbox's extra arguments for the
            // missing keys.
            let count = request.number(2).and_then(|it| usize::try_from(it).ok());
            count
                .is_none_or(|it| it <= request.len() - 3)
                .then(|| enclosed(&request))
        }
        // Only compile the script, and leave caching it to the engines. The store would write it to
        // its files, bypassing the replicated log.
        "script" if request.len() == 3 && request.arg_is(1, "load") => {
            Some(script("EVAL_RO", COMPILE, &[], request.args_from(2)))
        }
        "script" if request.arg_is(1, "flush") && (request.len() == 2 || ends_with_mode(2)) => {
            Some(Request::from_args(&["SELECT", "0"]))
        }
        "scan" | "hscan" | "sscan" | "zscan" => {
            Some(script("EVAL_RO", &SCAN, &[], request.args_from(0)))
        }
        // Run it in the Lua sandbox, which refuses the patterns that would crash the store.
        "sort" | "sort_ro"
            if sort_pattern(&request).is_some() && all_keys_of(command, &request)?.len() == 1 =>
        {
            let eval = if command.name == "sort" {
                "EVAL"
            } else {
                "EVAL_RO"
            };
            (2..request.len())
                .any(|at| request.arg_is(at, "alpha"))
                .then(|| enclosed(&script(eval, CALL, &[], request.args_from(0))))
        }
        // Run these as scripts. Kvrocks' `WATCH` does not notice a write to the destination of
        // `SORT` or `ZDIFFSTORE`, but does notice the keys of a script. `PFMERGE` needs the type
        // check of the Lua sandbox.
        "pfmerge" | "sort" | "zdiffstore" => {
            let places = all_keys_of(command, &request).filter(|it| it.len() > 1)?;
            let written = &places[usize::from(command.name == "sort")..];
            let keys: Vec<&[u8]> = written.iter().map(|at| request.arg(*at)).collect();
            Some(enclosed(&script("EVAL", CALL, &keys, request.args_from(0))))
        }
        "flushall" | "flushdb" if ends_with_mode(1) => Some(Request::from_args(&[command.name])),
        "xadd" | "xtrim" => with_exact_trim(&request),
        _ => None,
    }
}

/// Turns a `TDIGEST.RESET` in a transaction into a script, because the Lua sandbox resets the key
/// without damaging it.
fn rewrite_queued(request: &Request) -> Option<Request> {
    (request.len() == 2 && request.arg_is(0, "tdigest.reset"))
        .then(|| script("EVAL", CALL, &[request.arg(1)], request.args_from(0)))
}

/// Turns an approximate trim (`~`) into an exact trim. Kvrocks has no approximate trims, and an
/// exact trim is one of the results that `~` allows.
fn with_exact_trim(request: &Request) -> Option<Request> {
    let adds = request.arg_is(0, "xadd");
    let (mut at, mut tilde, mut trim_options) = (2, None, 0);
    loop {
        if adds && request.arg_is(at, "nomkstream") {
            at += 1;
            continue;
        }
        let is_strategy = request.arg_is(at, "maxlen") || request.arg_is(at, "minid");
        if is_strategy && request.arg(at + 1) == b"~" {
            tilde = Some(at + 1);
            at += 3;
        } else if is_strategy && request.arg(at + 1) == b"=" {
            at += 3;
        } else if is_strategy || request.arg_is(at, "limit") {
            at += 2;
        } else {
            break;
        }
        trim_options += 1;
    }
    let has_more = !adds && at < request.len();
    if !has_more && trim_options == 1 {
        return Some(request.with_arg(tilde?, b"="));
    }
    if !has_more {
        tilde?;
    }
    // Leave other combinations to the Lua sandbox (`enclosed`), which checks the options and reads
    // the stream to respect a `LIMIT`.
    let call = script("EVAL", CALL, &[request.arg(1)], request.args_from(0));
    Some(enclosed(&call))
}

/// Removes duplicate integers from a request. The store would count a duplicate twice, and `SICARD`
/// would be wrong from then on.
fn without_repeated_integers(request: &Request) -> Request {
    let mut seen = BTreeSet::new();
    let integers = request.args_from(2).filter(|word| {
        let number = str::from_utf8(word)
            .ok()
            .and_then(|it| it.parse::<u64>().ok());
        number.is_none_or(|it| seen.insert(it))
    });
    Request::from_args(
        &request
            .args_from(0)
            .take(2)
            .chain(integers)
            .collect::<Vec<_>>(),
    )
}

fn script<'a>(
    command: &str,
    text: &str,
    keys: &[&[u8]],
    arguments: impl Iterator<Item = &'a [u8]>,
) -> Request {
    let count = keys.len().to_string();
    let head = [command, text, &count].map(str::as_bytes);
    Request::from_args(&[&head[..], keys, &arguments.collect::<Vec<_>>()].concat())
}

/// Wraps an `EVAL` in the enclosure, a Lua sandbox that checks each command. The store runs the
/// sandbox, which gets the command's name and the client's script as its last two arguments.
fn enclosed(eval: &Request) -> Request {
    let mut args: Vec<&[u8]> = eval.args_from(0).collect();
    args.extend([eval.arg(0), eval.arg(1)]);
    args[1] = ENCLOSURE.as_bytes();
    Request::from_args(&args)
}

/// Whether the answer needs an end marker (fence), because an argument contains a line break.
/// Kvrocks quotes arguments in its errors without escaping them, such as the name of an unknown
/// consumer group.
fn needs_fence(payload: &[u8]) -> bool {
    if is_named(payload, NEVER_FENCED) {
        return false;
    }
    let head = payload.split(|byte| *byte == b'\r').next();
    let count = head.and_then(|it| str::from_utf8(it.get(1..)?).ok()?.parse::<usize>().ok());
    // Look for more line breaks than RESP itself needs, which is one line for the count and two for
    // each argument.
    let regular = 2 * (1 + 2 * count.unwrap_or_default());
    memchr2_iter(b'\r', b'\n', payload).nth(regular).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_argument_with_a_line_end_needs_a_fence() {
        let judge = |words: [&str; 3]| needs_fence(Request::from_args(&words).raw());
        assert_eq!(
            [["XACK", "k", "\r"], ["XACK", "\n", ""]].map(judge),
            [true; 2]
        );
        assert_eq!(
            [["XACK", "k", ""], ["SET", "k", "\r\n"]].map(judge),
            [false; 2]
        );
    }
}
