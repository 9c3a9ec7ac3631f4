//! Commands that the engine answers without a store: `HELLO`, `CLIENT`, `SELECT` and the like.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::resp::write::error_reply;
use dynomite_protocol::resp::{Request, write};

use crate::command::{Command, Refusal};
use crate::config_and_command_info::{config, describe_commands};
use crate::engine::Engine;
use crate::error_text::{self, wrong_arity};
use crate::limits::MAX_CLIENT_NAME;
use crate::now::Now;
use crate::output::SessionId;
use crate::request_plan::RequestPlan;
use crate::session::ReplyMode;
use crate::store_greeting::StoreRelease;
use crate::users::Rights;

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate \
    the client and select the RESP protocol version at the same time";

const CLIENT_HELP: [&str; 3] = [
    "A ring knows these subcommands of CLIENT:",
    "CACHING GETNAME GETREDIR ID INFO LIST REPLY SETINFO SETNAME TRACKING TRACKINGINFO UNBLOCK",
    "CAPA, MAINT_NOTIFICATIONS, NO-EVICT and NO-TOUCH have no effect.",
];

pub(crate) fn unknown_subcommand(command: &Command, request: &Request) -> Bytes {
    let word = String::from_utf8_lossy(request.arg(1));
    let word: String = word.chars().take(64).collect();
    let name = command.name;
    error_reply(&format!("ERR unknown subcommand '{word}' of '{name}'"))
}

impl Engine {
    pub(crate) fn answer_own(
        &mut self,
        now: Now,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> RequestPlan {
        RequestPlan::Answer(match command.name {
            "echo" => write::bulk_reply(request.arg(1)),
            "quit" => return RequestPlan::AnswerAndClose(write::OK),
            // The level of consistency decides which replica answers a read.
            "readonly" | "readwrite" => write::OK,
            // Every node takes writes, and `INFO` names the same role.
            "role" => Bytes::from_static(b"*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"),
            "select" => self.select(id, request),
            "module" if request.len() > 2 => wrong_arity(command.name),
            "acl" => self.answer_acl(id, request),
            "module" => Bytes::from_static(b"*0\r\n"),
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
                    client.debugger_refused = false;
                    client.consistency = None;
                    client.resp3 = false;
                }
                Bytes::from_static(b"+RESET\r\n")
            }
            "hello" => self.hello(id, request),
            "client" if request.len() > 2 && request.arg_is(1, "tracking") => {
                let plan = self.switch_tracking(now, id, request);
                return plan.unwrap_or_else(RequestPlan::Answer);
            }
            "client" => self.client_command(now, id, command, request),
            "command" => describe_commands(command, request),
            "config" => config(command, request),
            "dyno_config:conn_consistency" => self.connection_consistency(id, request),
            _ => self.answer_auth(id, request),
        })
    }

    fn select(&mut self, id: SessionId, request: &Request) -> Bytes {
        let Some(number) = request.number(1) else {
            return error_reply("ERR value is not an integer or out of range");
        };
        if let Some(client) = self.client_mut(id) {
            client.database_refused = number != 0;
        }
        if number == 0 {
            return write::OK;
        }
        error_reply(error_text::ONE_DATABASE)
    }

    fn connection_consistency(&mut self, id: SessionId, request: &Request) -> Bytes {
        let level = String::from_utf8_lossy(request.arg(1)).parse::<Consistency>();
        match (level, self.client_mut(id)) {
            (Ok(level), Some(client)) => {
                client.consistency = Some(level);
                write::OK
            }
            (Err(why), _) => error_reply(&format!("ERR Dynomite: {why}")),
            (Ok(_), None) => write::OK,
        }
    }

    fn hello(&mut self, id: SessionId, request: &Request) -> Bytes {
        let version = match (request.len(), request.number(1)) {
            (1, _) => None,
            (_, Some(version @ (2 | 3))) => Some(version),
            _ => return error_reply("NOPROTO unsupported protocol version"),
        };
        if let Err(answer) = self.take_hello_options(id, request) {
            return answer;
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
        for word in ["server", "redis", "version", self.redis_version(), "proto"] {
            write::bulk(&mut out, word.as_bytes());
        }
        write::integer(&mut out, if resp3 { 3 } else { 2 });
        write::bulk(&mut out, b"id");
        write::integer(&mut out, i64::try_from(number).unwrap_or(0));
        for word in ["mode", "standalone", "role", "master", "modules"] {
            write::bulk(&mut out, word.as_bytes());
        }
        write::array(&mut out, 0);
        out.freeze()
    }

    fn take_hello_options(&mut self, id: SessionId, request: &Request) -> Result<(), Bytes> {
        let (mut at, mut login, mut name) = (2, None, None);
        while at < request.len() {
            match request.arg(at).to_ascii_lowercase().as_slice() {
                b"auth" if at + 2 < request.len() => (login, at) = (Some(at + 1), at + 3),
                b"setname" if at + 1 < request.len() => (name, at) = (Some(at + 1), at + 2),
                _ => return Err(error_reply("ERR syntax error in HELLO")),
            }
        }
        if let Some(at) = login {
            self.log_in(id, request.arg(at), request.arg(at + 1))?;
        }
        if matches!(self.rights_of(id), Rights::None) {
            self.counters.refused_anonymous += 1;
            return Err(error_reply(HELLO_WITHOUT_LOGIN));
        }
        name.map_or(Ok(()), |at| self.set_name(id, request.arg(at)))
    }

    fn set_name(&mut self, id: SessionId, name: &[u8]) -> Result<(), Bytes> {
        let printable = name.iter().all(|byte| (b'!'..=b'~').contains(byte));
        if !printable || name.len() > MAX_CLIENT_NAME {
            return Err(error_reply(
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

    fn unblock_client(&mut self, request: &Request) -> Bytes {
        let with_error = match request.arg(3).to_ascii_lowercase().as_slice() {
            b"" | b"timeout" => false,
            b"error" => true,
            _ => return error_reply("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        };
        let Some(number) = request.number(2).map(i64::cast_unsigned) else {
            return error_reply("ERR value is not an integer or out of range");
        };
        if number >> 32 != 0 && number >> 32 != self.first_client_number >> 32 {
            return error_reply(
                "ERR Dynomite: That client is at another node of the ring: ask that node, at the laddr in CLIENT LIST",
            );
        }
        let client = self.client_with_number(number);
        let has_waited = client.is_some_and(|client| self.end_wait(client, with_error));
        write::integer_reply(has_waited.into())
    }

    fn set_replies(&mut self, id: SessionId, word: &[u8]) -> Bytes {
        let replies = match word.to_ascii_lowercase().as_slice() {
            b"on" => ReplyMode::On,
            b"off" => ReplyMode::Off,
            b"skip" => ReplyMode::SkipNext,
            _ => return error_reply("ERR syntax error"),
        };
        if let Some(session) = self.sessions.get_mut(id) {
            session.set_replies(replies);
        }
        write::OK
    }

    fn client_command(
        &mut self,
        now: Now,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Bytes {
        let word = request.arg(1).to_ascii_lowercase();
        match (word.as_slice(), request.len()) {
            (b"setname", 3) => self.set_name(id, request.arg(2)).err().unwrap_or(write::OK),
            (b"getname", 2) => {
                let name = self.client(id).map(|client| &client.name[..]);
                let name = name.filter(|name| !name.is_empty());
                name.map_or(Bytes::from_static(b"$-1\r\n"), write::bulk_reply)
            }
            (b"id", 2) => {
                let number = self.client(id).map_or(0, |client| client.number);
                write::integer_reply(i64::try_from(number).unwrap_or(0))
            }
            (b"info", 2) => {
                let line = self.client_line(now, id);
                write::bulk_reply(line.unwrap_or_default().as_bytes())
            }
            (b"list", _) => self.list_clients_at_once(now, id, request),
            (b"unblock", 3 | 4) => self.unblock_client(request),
            (b"reply", 3) => self.set_replies(id, request.arg(2)),
            (b"caching", 3) => self.set_caching(id, request),
            (b"getredir", 2) => write::integer_reply(self.redirection(id)),
            (b"trackinginfo", 2) => self.describe_tracking(id),
            (b"setinfo", 4) => self
                .client_mut(id)
                .map_or(write::OK, |client| client.details.set_library(request)),
            // A ring never redirects a client.
            (b"capa", 3..) => write::OK,
            (b"help", 2) => write::strings_reply(CLIENT_HELP),
            // These have no effect: no store sees the client, and a ring announces no maintenance.
            (b"no-evict" | b"no-touch", 3) | (b"maint_notifications", 3..) => {
                match request.arg(2).to_ascii_lowercase().as_slice() {
                    b"on" | b"off" => write::OK,
                    _ => error_reply("ERR syntax error"),
                }
            }
            (b"kill" | b"pause" | b"unpause", _) => {
                Refusal::OneNode.reply(&format!("client {}", String::from_utf8_lossy(&word)))
            }
            _ => unknown_subcommand(command, request),
        }
    }

    /// The version in the answer to `HELLO`. Clients choose their commands by it, so it is never
    /// above the store's.
    fn redis_version(&self) -> &'static str {
        match self.store_release {
            StoreRelease::Before6_2 => "6.0.0",
            StoreRelease::Redis6_2 => "6.2.0",
            StoreRelease::Since7 => "7.0.0",
        }
    }
}
