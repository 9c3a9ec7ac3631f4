//! `CONFIG` and `COMMAND`. Changes are refused; the contacted node's store answers most questions.
//!
//! Clients ask them when they connect. So the engine's own answer remains, for a store that is away.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::write::error_reply;
use dynomite_protocol::resp::{Request, reply, write};
use dynomite_protocol::store::lifted_limits::ClientLimits;

use crate::client_limits;
use crate::command::{self, Access, Class, Command, Keys, Refusal, Scanned, Split};
use crate::engine::Engine;
use crate::error_text::{self, wrong_arity};
use crate::job_and_merge::Merge;
use crate::local_commands::unknown_subcommand;
use crate::read_failover::is_refusal;
use crate::request_plan::{JobPlan, store_only};

/// Settings in which a ring differs from its store. A follower's store is a replica of its engine.
const OF_RING: &[(&str, &str)] = &[
    ("databases", "1"),
    ("replica-priority", "100"),
    ("slave-priority", "100"),
    ("replicaof", ""),
    ("slaveof", ""),
];

/// Parts of the names of secret settings. Modules and later stores add settings, so no list of whole
/// names would stay complete.
const SECRET: &[&str] = &["pass", "auth", "secret", "token", "credential"];

/// Settings that clients ask for, for when the store cannot be asked.
const CONFIG: &[(&str, &str)] = &[
    ("save", ""),
    ("appendonly", "no"),
    ("databases", "1"),
    ("maxmemory", "0"),
    ("timeout", "0"),
];

/// A question to the store, and the engine's own answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreQuestion {
    are_settings: bool,
    limits: ClientLimits,
    without_store: Bytes,
}

/// Whether the store is asked, although the engine has an answer.
pub(crate) fn is_for_store(command: &Command, request: &Request) -> bool {
    let is = |word: &str| request.arg_is(1, word);
    match command.name {
        "config" => is("get") && request.len() > 2 || is("resetstat") || is("help"),
        "command" => is("docs") || is("help") || request.len() > 2,
        _ => false,
    }
}

impl Engine {
    pub(crate) fn plan_question(
        &self,
        command: &Command,
        request: &Request,
        without_store: Bytes,
    ) -> JobPlan {
        let mut plan = store_only(command, request);
        plan.parts[0].if_silent = Some(error_text::STORE_REFUSED);
        plan.merge = Merge::Question(Box::new(StoreQuestion {
            are_settings: request.arg_is(1, "get"),
            limits: self.limits_in_force(),
            without_store,
        }));
        plan
    }
}

impl StoreQuestion {
    pub(crate) fn answer(&self, of_store: &Bytes) -> Bytes {
        // Stores before Redis 7 lack some of these subcommands, or their forms.
        let is_unknown = of_store
            .get(..23)
            .is_some_and(|it| it.eq_ignore_ascii_case(b"-ERR unknown subcommand"));
        if is_unknown || is_refusal(of_store) {
            self.without_store.clone()
        } else if self.are_settings && !reply::is_error(of_store) {
            public_settings(of_store, &self.limits)
        } else {
            of_store.clone()
        }
    }
}

fn public_settings(answer: &Bytes, limits: &ClientLimits) -> Bytes {
    let (mut pairs, mut count) = (BytesMut::new(), 0);
    for pair in reply::elements(answer).unwrap_or_default().chunks_exact(2) {
        let name = reply::string(&pair[0]).unwrap_or_default();
        let name = String::from_utf8_lossy(&name).to_ascii_lowercase();
        if SECRET.iter().any(|part| name.contains(part)) {
            continue;
        }
        count += 2;
        pairs.extend_from_slice(&pair[0]);
        let of_store = reply::string(&pair[1]).unwrap_or_default();
        let limit = client_limits::shown(limits, &name, &String::from_utf8_lossy(&of_store));
        let of_ring = OF_RING.iter().find(|(own, _)| *own == name);
        match limit.as_deref().or(of_ring.map(|(_, value)| *value)) {
            Some(value) => write::bulk(&mut pairs, value.as_bytes()),
            None => pairs.extend_from_slice(&pair[1]),
        }
    }
    let mut out = BytesMut::new();
    write::array(&mut out, count);
    out.extend_from_slice(&pairs);
    out.freeze()
}

pub(crate) fn config(command: &Command, request: &Request) -> Bytes {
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
    let is_wanted =
        |name| (2..request.len()).any(|at| request.arg_is(at, "*") || request.arg_is(at, name));
    let found = CONFIG.iter().filter(|(name, _)| is_wanted(name));
    write::strings_reply(found.flat_map(|(name, value)| [name, value]))
}

fn usable() -> impl Iterator<Item = &'static Command> {
    command::all().filter(|command| !matches!(command.class, Class::Refused(_)))
}

pub(crate) fn describe_commands(command: &Command, request: &Request) -> Bytes {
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
                match command::lookup(name) {
                    Some(command) => describe(&mut out, command),
                    None => out.extend_from_slice(b"*-1\r\n"),
                }
            }
        }
        b"getkeys" => return keys_of_request(request),
        _ => return unknown_subcommand(command, request),
    }
    out.freeze()
}

fn keys_of_request(request: &Request) -> Bytes {
    let inner = request.copy_from(2);
    let keys =
        command::lookup(inner.arg(0)).and_then(|command| command::all_keys_of(command, &inner));
    let Some(keys) = keys else {
        return error_reply("ERR The command has no key arguments");
    };
    write::strings_reply(keys.iter().map(|&at| inner.arg(at)))
}

/// Name, arity, flags, first key, last key, step: what clients of Redis 2.8 and later read.
fn describe(out: &mut BytesMut, command: &Command) {
    let (first, last, step) = match command.class {
        Class::Keyed(Keys::First | Keys::FirstAndStore | Keys::CountedWithDestination)
        | Class::Scan(Scanned::Key) => (1, 1, 1),
        Class::Keyed(Keys::Second) => (2, 2, 1),
        Class::Keyed(Keys::FirstTwo) | Class::Blocking(Keys::FirstTwo) => (1, 2, 1),
        Class::Blocking(Keys::AllButLast) => (1, -2, 1),
        Class::Keyed(Keys::All) | Class::Split(Split::Array | Split::Sum) => (1, -1, 1),
        Class::Keyed(Keys::Pairs) | Class::Split(Split::Pairs) => (1, -1, 2),
        Class::Keyed(Keys::FromSecond) => (2, -1, 1),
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
