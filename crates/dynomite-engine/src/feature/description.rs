//! `CONFIG` and `COMMAND`. Changes are refused; the contacted node's store answers most questions.
//!
//! Clients ask them when they connect. So the engine's own answer remains, for a store that is away.

use bytes::{Bytes, BytesMut};

use dynomite_protocol::resp::write::error_reply;
use dynomite_protocol::resp::{Request, write};

use crate::command;
use crate::command::{
    Access, Catalog, Class, Command, Keys, Refusal, Scanned, Split, StoreAbility, Vocabulary,
    unknown_subcommand,
};
use crate::error_text::wrong_arity;

/// Settings that clients ask for, for when the store cannot be asked.
const CONFIG: &[(&str, &str)] = &[
    ("save", ""),
    ("appendonly", "no"),
    ("maxmemory", "0"),
    ("timeout", "0"),
];

/// Whether the store is asked, although the engine has an answer.
pub(super) fn is_for_store(catalog: &Catalog, command: &Command, request: &Request) -> bool {
    let is = |word: &str| request.arg_is(1, word);
    match command.name {
        "config" => is("get") && request.len() > 2 || is("resetstat") || is("help"),
        "command" if catalog.has(StoreAbility::Descriptions) => {
            is("docs") || is("help") || request.len() > 2
        }
        _ => false,
    }
}

pub(crate) fn config(command: &Command, request: &Request, databases: u8) -> Bytes {
    let get = request.arg_is(1, "get") && request.len() > 2;
    if !get {
        let word = String::from_utf8_lossy(request.arg(1)).to_ascii_uppercase();
        let word: String = word.chars().take(64).collect();
        return match word.as_str() {
            "RESETSTAT" => error_reply(
                "ERR Dynomite: CONFIG RESETSTAT needs the node's store: send it outside a transaction, or later",
            ),
            "SET" | "REWRITE" => Refusal::StoreSettings.reply(&format!("config {word}")),
            "GET" => wrong_arity("config|get"),
            _ => unknown_subcommand(command, request),
        };
    }
    let is_wanted = |name: &str| {
        (2..request.len()).any(|at| request.arg_is(at, "*") || request.arg_is(at, name))
    };
    let count = databases.to_string();
    let databases = [("databases", count.as_str())];
    let found = CONFIG
        .iter()
        .chain(&databases)
        .filter(|(name, _)| is_wanted(name));
    write::strings_reply(found.flat_map(|(name, value)| [name, value]))
}

pub(super) fn describe_commands(
    vocabulary: &Vocabulary,
    command: &Command,
    request: &Request,
) -> Bytes {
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
        b"list" => write::strings(&mut out, usable().map(|command| command.name)),
        b"info" => {
            write::array(&mut out, request.len() - 2);
            for name in request.args_from(2) {
                match vocabulary.find(name) {
                    Some(command) => describe(&mut out, command),
                    None => out.extend_from_slice(b"*-1\r\n"),
                }
            }
        }
        b"getkeys" => return keys_of_request(vocabulary, request),
        _ => return unknown_subcommand(command, request),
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

/// Name, arity, flags, first key, last key, step: what clients of Redis 2.8 and later read.
fn describe(out: &mut BytesMut, command: &Command) {
    let (first, last, step) = match command.class {
        Class::Keyed(keys) | Class::Blocking(keys) => keys.fixed_places(),
        Class::Scan(Scanned::Key) => Keys::First.fixed_places(),
        Class::Split(Split::Array | Split::Sum) => Keys::All.fixed_places(),
        Class::Split(Split::Pairs) => Keys::Pairs.fixed_places(),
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
