//! Commands that the engine answers without a store: `HELLO`, `CLIENT`, `COMMAND` and the like.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::resp::{Request, write};

use crate::command::{self, Access, Class, Command, Keys, Refusal, Scanned, Split};
use crate::engine::Engine;
use crate::error_text::{self, wrong_arity};
use crate::limits::MAX_CLIENT_NAME;
use crate::now::Now;
use crate::output::SessionId;
use crate::routing::RequestPlan;
use crate::session::{ClientState, ReplyMode};
use crate::users::Rights;

/// The Redis version shown to clients that ask: its commands are the ones passed on.
const REDIS_VERSION: &[u8] = b"7.0.0";

/// Settings that clients ask for, for when the store cannot be asked.
const CONFIG: &[(&str, &str)] = &[
    ("save", ""),
    ("appendonly", "no"),
    ("databases", "1"),
    ("maxmemory", "0"),
    ("timeout", "0"),
];

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate \
    the client and select the RESP protocol version at the same time";

fn ok() -> RequestPlan {
    RequestPlan::Answer(write::OK)
}

fn error(text: &str) -> RequestPlan {
    RequestPlan::Answer(write::error_reply(text))
}

fn unknown_subcommand(command: &Command, request: &Request) -> RequestPlan {
    let word = String::from_utf8_lossy(request.arg(1));
    let word: String = word.chars().take(64).collect();
    error(&format!(
        "ERR unknown subcommand '{word}' of '{}'",
        command.name
    ))
}

impl Engine {
    pub(crate) fn answer_own(
        &mut self,
        now: Now,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> RequestPlan {
        match command.name {
            "echo" => RequestPlan::Answer(write::bulk_reply(request.arg(1))),
            "quit" => RequestPlan::AnswerAndClose(write::OK),
            "select" => self.select(id, request),
            "module" if request.len() > 2 => RequestPlan::Answer(wrong_arity(command.name)),
            "acl" => RequestPlan::Answer(self.answer_acl(id, request)),
            "module" => RequestPlan::Answer(Bytes::from_static(b"*0\r\n")),
            "reset" => {
                self.end_transaction(now, id);
                self.end_subscriptions(now, id);
                self.end_tracking(id);
                self.set_replies(id, b"on");
                self.reset_login(id);
                if let Some(client) = self.client_mut(id) {
                    client.name.clear();
                    client.transaction_refused = false;
                    client.database_refused = false;
                    client.consistency = None;
                    client.resp3 = false;
                }
                RequestPlan::Answer(Bytes::from_static(b"+RESET\r\n"))
            }
            "hello" => self.hello(id, request),
            "client" => self.client_command(now, id, command, request),
            "command" => describe_commands(command, request),
            "config" => config(command, request),
            "dyno_config:conn_consistency" => self.connection_consistency(id, request),
            _ => RequestPlan::Answer(self.answer_auth(id, request)),
        }
    }

    fn select(&mut self, id: SessionId, request: &Request) -> RequestPlan {
        let Some(number) = request.number(1) else {
            return error("ERR value is not an integer or out of range");
        };
        if let Some(client) = self.client_mut(id) {
            client.database_refused = number != 0;
        }
        if number == 0 {
            return ok();
        }
        error(error_text::ONE_DATABASE)
    }

    fn connection_consistency(&mut self, id: SessionId, request: &Request) -> RequestPlan {
        let level = String::from_utf8_lossy(request.arg(1)).parse::<Consistency>();
        match (level, self.client_mut(id)) {
            (Ok(level), Some(client)) => {
                client.consistency = Some(level);
                ok()
            }
            (Err(why), _) => error(&format!("ERR Dynomite: {why}")),
            (Ok(_), None) => ok(),
        }
    }

    fn hello(&mut self, id: SessionId, request: &Request) -> RequestPlan {
        let version = match (request.len(), request.number(1)) {
            (1, _) => None,
            (_, Some(version @ (2 | 3))) => Some(version),
            _ => return error("NOPROTO unsupported protocol version"),
        };
        if let Err(answer) = self.take_hello_options(id, request) {
            return RequestPlan::Answer(answer);
        }
        let (number, resp3) = match self.client_mut(id) {
            Some(client) => {
                client.resp3 = version.map_or(client.resp3, |version| version == 3);
                (client.number, client.resp3)
            }
            None => (0, false),
        };
        let mut out = BytesMut::new();
        write::array(&mut out, 14);
        for (name, value) in [
            (&b"server"[..], Some(&b"redis"[..])),
            (b"version", Some(REDIS_VERSION)),
            (b"proto", None),
            (b"id", None),
            (b"mode", Some(b"standalone")),
            (b"role", Some(b"master")),
        ] {
            write::bulk(&mut out, name);
            match value {
                Some(value) => write::bulk(&mut out, value),
                None if name == b"proto" => write::integer(&mut out, if resp3 { 3 } else { 2 }),
                None => write::integer(&mut out, i64::try_from(number).unwrap_or(0)),
            }
        }
        write::bulk(&mut out, b"modules");
        write::array(&mut out, 0);
        RequestPlan::Answer(out.freeze())
    }

    fn take_hello_options(&mut self, id: SessionId, request: &Request) -> Result<(), Bytes> {
        let (mut at, mut login, mut name) = (2, None, None);
        while at < request.len() {
            match request.arg(at).to_ascii_lowercase().as_slice() {
                b"auth" if at + 2 < request.len() => (login, at) = (Some(at + 1), at + 3),
                b"setname" if at + 1 < request.len() => (name, at) = (Some(at + 1), at + 2),
                _ => return Err(write::error_reply("ERR syntax error in HELLO")),
            }
        }
        if let Some(at) = login {
            self.log_in(id, request.arg(at), request.arg(at + 1))?;
        }
        if matches!(self.rights_of(id), Rights::None) {
            self.counters.refused_anonymous += 1;
            return Err(write::error_reply(HELLO_WITHOUT_LOGIN));
        }
        name.map_or(Ok(()), |at| self.set_name(id, request.arg(at)))
    }

    fn set_name(&mut self, id: SessionId, name: &[u8]) -> Result<(), Bytes> {
        let printable = name.iter().all(|byte| (b'!'..=b'~').contains(byte));
        if !printable || name.len() > MAX_CLIENT_NAME {
            return Err(write::error_reply(
                "ERR Client names cannot contain spaces, newlines or special characters.",
            ));
        }
        if let Some(client) = self.client_mut(id) {
            client.name = name.to_vec();
        }
        Ok(())
    }

    pub(crate) fn client_with_number(&self, number: u64) -> Option<SessionId> {
        let mut sessions = self.sessions.iter();
        let found = sessions.find(|(_, it)| it.client().is_some_and(|it| it.number == number));
        found.map(|(id, _)| id)
    }

    fn list_clients(&self, request: &Request) -> RequestPlan {
        let filter = request.arg(2).to_ascii_lowercase();
        let kind = request.arg(3).to_ascii_lowercase();
        let numbers: Option<BTreeSet<i64>> =
            (3..request.len()).map(|at| request.number(at)).collect();
        let is_wanted: &dyn Fn(&ClientState) -> bool =
            match (request.len(), &filter[..], &kind[..], &numbers) {
                (2, ..) => &|_| true,
                (4, b"type", b"normal", _) => &|it| it.subscriptions.is_empty(),
                (4, b"type", b"pubsub", _) => &|it| !it.subscriptions.is_empty(),
                (4, b"type", b"master" | b"primary" | b"replica" | b"slave", _) => &|_| false,
                (4.., b"id", _, Some(numbers)) => &|it| numbers.contains(&it.number.cast_signed()),
                _ => return error("ERR syntax error"),
            };
        let clients = self.sessions.values().filter_map(|it| it.client());
        let lines: String = clients
            .filter(|it| is_wanted(it))
            .map(client_line)
            .collect();
        RequestPlan::Answer(write::bulk_reply(lines.as_bytes()))
    }

    fn unblock_client(&mut self, request: &Request) -> RequestPlan {
        let with_error = match request.arg(3).to_ascii_lowercase().as_slice() {
            b"" | b"timeout" => false,
            b"error" => true,
            _ => return error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        };
        let Some(number) = request.number(2).map(i64::cast_unsigned) else {
            return error("ERR value is not an integer or out of range");
        };
        if number >> 32 != 0 && number >> 32 != self.first_client_number >> 32 {
            return error(
                "ERR Dynomite: That client is at another node of the ring: ask that node",
            );
        }
        let client = self.client_with_number(number);
        let has_waited = client.is_some_and(|client| self.end_wait(client, with_error));
        RequestPlan::Answer(write::integer_reply(has_waited.into()))
    }

    fn set_replies(&mut self, id: SessionId, word: &[u8]) -> RequestPlan {
        let replies = match word.to_ascii_lowercase().as_slice() {
            b"on" => ReplyMode::On,
            b"off" => ReplyMode::Off,
            b"skip" => ReplyMode::SkipNext,
            _ => return error("ERR syntax error"),
        };
        if let Some(session) = self.sessions.get_mut(id) {
            session.set_replies(replies);
        }
        ok()
    }

    fn client_command(
        &mut self,
        now: Now,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> RequestPlan {
        let word = request.arg(1).to_ascii_lowercase();
        match (word.as_slice(), request.len()) {
            (b"setname", 3) => match self.set_name(id, request.arg(2)) {
                Ok(()) => ok(),
                Err(answer) => RequestPlan::Answer(answer),
            },
            (b"getname", 2) => {
                let name = self.client_mut(id).map(|client| client.name.clone());
                let name = name.filter(|name| !name.is_empty());
                let null = || Bytes::from_static(b"$-1\r\n");
                RequestPlan::Answer(name.map_or_else(null, |name| write::bulk_reply(&name)))
            }
            (b"id", 2) => {
                let number = self.client_mut(id).map_or(0, |client| client.number);
                RequestPlan::Answer(write::integer_reply(i64::try_from(number).unwrap_or(0)))
            }
            (b"info", 2) => {
                let line = self.client_mut(id).map(|client| client_line(client));
                RequestPlan::Answer(write::bulk_reply(line.unwrap_or_default().as_bytes()))
            }
            (b"list", _) => self.list_clients(request),
            (b"unblock", 3 | 4) => self.unblock_client(request),
            (b"reply", 3) => self.set_replies(id, request.arg(2)),
            (b"tracking", 3..) => {
                let plan = self.switch_tracking(now, id, request);
                plan.unwrap_or_else(RequestPlan::Answer)
            }
            (b"caching", 3) => RequestPlan::Answer(self.set_caching(id, request)),
            (b"getredir", 2) => RequestPlan::Answer(write::integer_reply(self.redirection(id))),
            (b"trackinginfo", 2) => RequestPlan::Answer(self.describe_tracking(id)),
            (b"setinfo", 4) => set_info(request),
            // These have no effect: no store sees the client, and a ring announces no maintenance.
            (b"no-evict" | b"no-touch", 3) | (b"maint_notifications", 3..) => {
                match request.arg(2).to_ascii_lowercase().as_slice() {
                    b"on" | b"off" => ok(),
                    _ => error("ERR syntax error"),
                }
            }
            _ => unknown_subcommand(command, request),
        }
    }
}

/// Checks the name or version of a client's library, which the engine does not keep.
fn set_info(request: &Request) -> RequestPlan {
    let name = request.arg(2).to_ascii_lowercase();
    if name != b"lib-name" && name != b"lib-ver" {
        error("ERR Unrecognized option of CLIENT SETINFO")
    } else if request.arg(3).iter().all(u8::is_ascii_graphic) {
        ok()
    } else {
        error("ERR The value cannot contain spaces, newlines or special characters.")
    }
}

fn client_line(client: &ClientState) -> String {
    let name = String::from_utf8_lossy(&client.name);
    let resp = if client.resp3 { 3 } else { 2 };
    format!(
        "id={} addr={} name={name} db=0 resp={resp}\n",
        client.number, client.address
    )
}

fn config(command: &Command, request: &Request) -> RequestPlan {
    let get = request.arg_is(1, "get") && request.len() > 2;
    if !get {
        let word = String::from_utf8_lossy(request.arg(1)).to_ascii_uppercase();
        let word: String = word.chars().take(64).collect();
        return match word.as_str() {
            "RESETSTAT" => error(
                "ERR Dynomite: CONFIG RESETSTAT needs the node's store: send it outside a transaction, or later",
            ),
            "SET" | "REWRITE" => {
                RequestPlan::Answer(Refusal::StoreSettings.reply(&format!("config {word}")))
            }
            "GET" => RequestPlan::Answer(wrong_arity("config|get")),
            _ => unknown_subcommand(command, request),
        };
    }
    let is_wanted =
        |name| (2..request.len()).any(|at| request.arg_is(at, "*") || request.arg_is(at, name));
    let found = CONFIG.iter().filter(|(name, _)| is_wanted(name));
    RequestPlan::Answer(write::strings_reply(
        found.flat_map(|(name, value)| [name, value]),
    ))
}

fn usable() -> impl Iterator<Item = &'static Command> {
    command::all().filter(|command| !matches!(command.class, Class::Refused(_)))
}

fn describe_commands(command: &Command, request: &Request) -> RequestPlan {
    let mut out = BytesMut::new();
    if request.len() == 1 || request.len() == 2 && request.arg_is(1, "info") {
        write::array(&mut out, usable().count());
        usable().for_each(|command| describe(&mut out, command));
        return RequestPlan::Answer(out.freeze());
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
    RequestPlan::Answer(out.freeze())
}

fn keys_of_request(request: &Request) -> RequestPlan {
    let inner = request.copy_from(2);
    let keys =
        command::lookup(inner.arg(0)).and_then(|command| command::all_keys_of(command, &inner));
    let Some(keys) = keys else {
        return error("ERR The command has no key arguments");
    };
    RequestPlan::Answer(write::strings_reply(keys.iter().map(|&at| inner.arg(at))))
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
    let flag = match command.access {
        Access::Read => "+readonly\r\n",
        Access::Write => "+write\r\n",
    };
    write::array(out, 6);
    write::bulk(out, command.name.as_bytes());
    write::integer(out, i64::from(command.arity));
    write::array(out, 1);
    // Writing to memory does not fail.
    let _ = out.write_str(flag);
    for number in [first, last, step] {
        write::integer(out, number);
    }
}
