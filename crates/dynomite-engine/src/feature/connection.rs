//! Answers the commands that need no store, such as `HELLO`, `CLIENT` and `SELECT`.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::rescale::OBSTACLES_COMMAND;
use dynomite_protocol::resp::write::error_reply;
use dynomite_protocol::resp::{Request, write};

use super::context::Context;
use super::description::{config, describe_commands};
use super::identity::Identity;
use super::{Features, wait};
use crate::command::Command;
use crate::error_text::shown;
use crate::interface::SessionId;
use crate::job::RequestPlan;
use crate::session::{Client, Mode, ReplyMode};

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate \
    the client and select the RESP protocol version at the same time";

impl Features {
    pub(super) fn answer_own(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> RequestPlan {
        RequestPlan::Answer(match command.name {
            "echo" => write::bulk_reply(request.arg(1)),
            "quit" => return RequestPlan::AnswerAndClose(write::OK),
            // Accept and ignore these commands, because the consistency level decides which replica
            // answers a read.
            "readonly" | "readwrite" => write::OK,
            // Every node accepts writes, so every node reports the role of a primary, as in `INFO`.
            "role" => Bytes::from_static(b"*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"),
            "select" => select(cx, id, request),
            "module" if request.len() > 2 => cx.catalog.wording().wrong_arity(command, request),
            "module" => self.identity.product(cx).modules,
            "acl" => cx
                .users
                .answer_acl(cx.database, cx.catalog, id, (command, request)),
            "reset" => self.reset(cx, id),
            "wait" | "waitaof" => wait::answer_at_once(cx, id, request),
            "monitor" => return self.topics.plan_monitor(cx, id),
            "hello" => hello(cx, id, request, &self.identity),
            "client" if request.len() > 2 && request.arg_is(1, "tracking") => {
                let plan = self.tracker.switch(cx, id, request, None);
                return plan.unwrap_or_else(RequestPlan::Answer);
            }
            "client" => self.client_command(cx, id, command, request),
            "command" => describe_commands(cx.catalog, command, request),
            "config" => config(cx, command, request),
            OBSTACLES_COMMAND => self.name_obstacles(cx),
            "dyno_config:conn_consistency" => connection_consistency(cx, id, request),
            _ => authenticate(cx, id, request).err().unwrap_or(write::OK),
        })
    }

    fn reset(&mut self, cx: &mut Context<'_>, id: SessionId) -> Bytes {
        self.forget_client(cx, id);
        cx.sessions.set_replies(id, ReplyMode::On);
        cx.users.reset_login(cx.sessions, id);
        if let Some(client) = cx.sessions.client_mut(id) {
            client.reset();
        }
        Bytes::from_static(b"+RESET\r\n")
    }

    fn client_command(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Bytes {
        let word = request.arg(1).to_ascii_lowercase();
        match (word.as_slice(), request.len()) {
            (b"setname", 3) => set_name(cx, id, request.arg(2)).err().unwrap_or(write::OK),
            (b"getname", 2) => {
                let name = cx.sessions.client(id).map(Client::name);
                let name = name.filter(|name| !name.is_empty());
                name.map_or(Bytes::from_static(b"$-1\r\n"), write::bulk_reply)
            }
            (b"id", 2) => {
                let number = cx.sessions.client(id).map_or(0, Client::number);
                write::integer_reply(i64::try_from(number).unwrap_or(0))
            }
            (b"info", 2) => {
                let line = self.client_line(cx, id);
                write::bulk_reply(line.unwrap_or_default().as_bytes())
            }
            (b"list", _) | (b"kill", 3..) | (b"unblock", 3 | 4) => {
                self.query_clients_at_once(cx, id, request)
            }
            (b"reply", 3) => set_replies(cx, id, request.arg(2)),
            (b"caching", 3) => self.tracker.set_caching(id, request),
            (b"getredir", 2) => write::integer_reply(self.tracker.redirection(id)),
            (b"trackinginfo", 2) => self.tracker.describe(cx, id),
            (b"setinfo", 4) => cx
                .sessions
                .client_mut(id)
                .map_or(write::OK, |client| client.set_library(request)),
            // Accept and ignore these subcommands, because a ring never redirects or pauses its
            // clients.
            (b"capa", 3..) | (b"unpause", 2) => write::OK,
            // Accept and ignore these switches, because the client has no connection of its own to
            // a store, and a ring sends no maintenance notifications.
            (b"no-evict" | b"no-touch", 3) | (b"maint_notifications", 3..) => {
                match request.arg(2).to_ascii_lowercase().as_slice() {
                    b"on" | b"off" => write::OK,
                    _ => error_reply("ERR syntax error"),
                }
            }
            (b"unblock", 5..) if !cx.catalog.wording().is_before_redis_7() => {
                error_reply(&format!(
                    "ERR unknown subcommand or wrong number of arguments for '{}'. Try CLIENT HELP.",
                    shown(request.arg(1))
                ))
            }
            _ => cx.catalog.wording().wrong_arity(command, request),
        }
    }
}

fn authenticate(cx: &mut Context<'_>, id: SessionId, request: &Request) -> Result<(), Bytes> {
    let credentials = cx.users.credentials(request)?;
    cx.users.log_in(cx.sessions, id, credentials, cx.counters)
}

fn set_name(cx: &mut Context<'_>, id: SessionId, name: &[u8]) -> Result<(), Bytes> {
    cx.sessions
        .client_mut(id)
        .map_or(Ok(()), |client| client.set_name(name))
}

fn select(cx: &mut Context<'_>, id: SessionId, request: &Request) -> Bytes {
    let database = cx.router().database_at(request, 1);
    if request.number(1).is_some() {
        cx.sessions
            .set_mode(id, Mode::RefusedDatabase, database.is_err());
    }
    if let (Ok(database), Some(client)) = (&database, cx.sessions.client_mut(id)) {
        client.select(*database);
    }
    database.err().unwrap_or(write::OK)
}

fn connection_consistency(cx: &mut Context<'_>, id: SessionId, request: &Request) -> Bytes {
    let level = String::from_utf8_lossy(request.arg(1)).parse::<Consistency>();
    match (level, cx.sessions.client_mut(id)) {
        (Ok(Consistency::DcOne), _) if cx.replication.order().is_durable() => error_reply(
            "ERR Dynomite: DC_ONE is refused, because spec.consistency.durability is Disk and each \
             write waits for a majority: for reads at DC_ONE, set spec.consistency.read",
        ),
        (Ok(level), Some(client)) => {
            client.set_consistency(level);
            write::OK
        }
        // Executed: no. If the error is about a consistency level, choose one of the levels that it
        // lists.
        (Err(why), _) => error_reply(&format!("ERR Dynomite: {why}")),
        (Ok(_), None) => write::OK,
    }
}

fn hello(cx: &mut Context<'_>, id: SessionId, request: &Request, identity: &Identity) -> Bytes {
    let version = match (request.len(), request.number(1)) {
        (1, _) => None,
        (_, Some(version @ (2 | 3))) => Some(version),
        (_, None) => return error_reply("ERR Protocol version is not an integer or out of range"),
        _ => return error_reply("NOPROTO unsupported protocol version"),
    };
    if let Err(answer) = take_hello_options(cx, id, request) {
        return answer;
    }
    if let Some(version) = version {
        cx.sessions.set_mode(id, Mode::Resp3, version == 3);
    }
    let number = cx.sessions.client(id).map_or(0, Client::number);
    let resp3 = cx.sessions.is_in(id, Mode::Resp3);
    let mut out = BytesMut::new();
    write::array(&mut out, 14);
    let product = identity.product(cx);
    for word in [
        b"server",
        &product.server[..],
        b"version",
        &product.version,
        b"proto",
    ] {
        write::bulk(&mut out, word);
    }
    write::integer(&mut out, if resp3 { 3 } else { 2 });
    write::bulk(&mut out, b"id");
    write::integer(&mut out, i64::try_from(number).unwrap_or(0));
    for word in ["mode", "standalone", "role", "master", "modules"] {
        write::bulk(&mut out, word.as_bytes());
    }
    out.extend_from_slice(&product.modules);
    out.freeze()
}

fn take_hello_options(cx: &mut Context<'_>, id: SessionId, request: &Request) -> Result<(), Bytes> {
    let (mut at, mut login, mut name) = (2, None, None);
    while at < request.len() {
        match request.arg(at).to_ascii_lowercase().as_slice() {
            b"auth" if at + 2 < request.len() => (login, at) = (Some(at + 1), at + 3),
            b"setname" if at + 1 < request.len() => (name, at) = (Some(at + 1), at + 2),
            _ => {
                let option = shown(request.arg(at));
                return Err(error_reply(&format!(
                    "ERR Syntax error in HELLO option '{option}'"
                )));
            }
        }
    }
    if let Some(at) = login {
        let credentials = (request.arg(at), request.arg(at + 1));
        cx.users.log_in(cx.sessions, id, credentials, cx.counters)?;
    }
    if cx.sessions.is_in(id, Mode::Anonymous) {
        cx.counters.refused_anonymous += 1;
        return Err(error_reply(HELLO_WITHOUT_LOGIN));
    }
    name.map_or(Ok(()), |at| set_name(cx, id, request.arg(at)))
}

fn set_replies(cx: &mut Context<'_>, id: SessionId, word: &[u8]) -> Bytes {
    let replies = match word.to_ascii_lowercase().as_slice() {
        b"on" => ReplyMode::On,
        b"off" => ReplyMode::Off,
        b"skip" => ReplyMode::SkipNext,
        _ => return error_reply("ERR syntax error"),
    };
    cx.sessions.set_replies(id, replies);
    write::OK
}
