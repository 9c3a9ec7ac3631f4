//! Handles `CONFIG` and `COMMAND`. The engine refuses changes of settings, and passes most queries
//! to the contacted node's store.
//!
//! Clients send these commands when they connect. So the engine has a fallback answer for when the
//! store is down.

use bytes::{Bytes, BytesMut};

use dynomite_protocol::resp::write::error_reply;
use dynomite_protocol::resp::{Request, write};

use super::context::Context;
use crate::answer::{Asked, StoreQuestion};
use crate::command;
use crate::command::{
    Access, Catalog, Class, Command, Keys, Refusal, Scanned, StoreAbility, Vocabulary,
};

/// Fallback values of the settings that clients commonly read, for when the store cannot answer.
const CONFIG: &[(&str, &str)] = &[
    ("save", ""),
    ("appendonly", "no"),
    ("maxmemory", "0"),
    ("timeout", "0"),
];

/// Builds the query for the store, if the store should answer this `CONFIG` or `COMMAND` request.
/// `own` is the engine's fallback answer, in case the store cannot answer.
pub(super) fn store_question(
    cx: &Context<'_>,
    command: &Command,
    request: &Request,
    own: &Bytes,
) -> Option<StoreQuestion> {
    let is = |word: &str| request.arg_is(1, word);
    let asked = match command.name {
        _ if cx.catalog.is_fatal(command) => return None,
        "config" if is("get") && request.len() > 2 => Asked::Settings,
        "config" if is("set") && has_pairs(request) => Asked::Change {
            request: request.copy_from(0),
            is_before_redis_7: cx.catalog.wording().is_before_redis_7(),
        },
        "config" if is("resetstat") => Asked::Other,
        "command" if cx.catalog.has(StoreAbility::Descriptions) => Asked::Other,
        _ => return None,
    };
    Some(StoreQuestion {
        asked,
        databases: cx.ring.databases(),
        port: cx.settings.client_port,
        limits: cx.sessions.limits_in_force(cx.settings),
        without_store: own.clone(),
    })
}

fn has_pairs(request: &Request) -> bool {
    request.len() > 2 && request.len().is_multiple_of(2)
}

pub(super) fn config(cx: &Context<'_>, command: &Command, request: &Request) -> Bytes {
    let wording = cx.catalog.wording();
    match request.arg(1).to_ascii_lowercase().as_slice() {
        b"get" if request.len() > 2 => {}
        b"resetstat" => {
            return error_reply(
                "ERR Dynomite: CONFIG RESETSTAT needs the node's store: send it outside a transaction, or later",
            );
        }
        b"set" if has_pairs(request) => return Refusal::StoreSettings.reply("config set"),
        b"set" if request.len() > 4 && !wording.is_before_redis_7() => {
            return error_reply("ERR syntax error");
        }
        _ => return wording.wrong_arity(command, request),
    }
    let is_wanted = |name: &str| {
        (2..request.len()).any(|at| request.arg_is(at, "*") || request.arg_is(at, name))
    };
    let count = cx.ring.databases().to_string();
    let databases = [("databases", count.as_str())];
    let found = CONFIG
        .iter()
        .chain(&databases)
        .filter(|(name, _)| is_wanted(name));
    write::strings_reply(found.flat_map(|(name, value)| [name, value]))
}

pub(super) fn describe_commands(catalog: &Catalog, command: &Command, request: &Request) -> Bytes {
    let vocabulary = catalog.vocabulary();
    let usable = || vocabulary.usable();
    let mut out = BytesMut::new();
    if request.len() == 1 || request.len() == 2 && request.arg_is(1, "info") {
        write::array(&mut out, usable().count());
        usable().for_each(|command| describe(&mut out, command));
        return out.freeze();
    }
    let word = request.arg(1).to_ascii_lowercase();
    match word.as_slice() {
        b"count" if request.len() == 2 => {
            write::integer(&mut out, i64::try_from(usable().count()).unwrap_or(0));
        }
        b"docs" => write::array(&mut out, 0),
        b"list" if request.len() == 2 => {
            write::strings(&mut out, usable().map(|command| command.name));
        }
        b"info" => {
            write::array(&mut out, request.len() - 2);
            for name in request.args_from(2) {
                match vocabulary.find(name) {
                    Some(command) => describe(&mut out, command),
                    None => out.extend_from_slice(b"*-1\r\n"),
                }
            }
        }
        b"getkeys" if request.len() > 2 => return keys_of_request(vocabulary, request),
        _ => return catalog.wording().wrong_arity(command, request),
    }
    out.freeze()
}

fn keys_of_request(vocabulary: &Vocabulary, request: &Request) -> Bytes {
    let inner = request.copy_from(2);
    let keys = vocabulary
        .find(inner.arg(0))
        .and_then(|command| command::all_keys_of(command, &inner));
    let Some(keys) = keys else {
        return error_reply("ERR The command has no key arguments");
    };
    write::strings_reply(keys.iter().map(|&at| inner.arg(at)))
}

/// Writes the fields of `COMMAND` that clients of Redis 2.8 and later read: name, arity, flags,
/// first key, last key and step.
fn describe(out: &mut BytesMut, command: &Command) {
    let (first, last, step) = match command.class {
        Class::Keyed(keys) | Class::Blocking(keys) => keys.fixed_places(),
        Class::Scan(Scanned::Key) => Keys::First.fixed_places(),
        Class::Split(split) => split.keys().fixed_places(),
        _ => (0, 0, 0),
    };
    let flag: &[u8] = match command.access {
        Access::Read => b"+readonly\r\n",
        Access::Write => b"+write\r\n",
    };
    write::array(out, 6);
    write::bulk(out, command.name.as_bytes());
    write::integer(out, i64::from(command.arity));
    write::array(out, 1);
    out.extend_from_slice(flag);
    for number in [first, last, step] {
        write::integer(out, number);
    }
}
