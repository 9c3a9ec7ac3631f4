//! Implements `MONITOR` through pub/sub. A monitoring client subscribes to [`Topic::MONITOR`], and
//! each node publishes the commands of its own clients there. So a command appears once, however
//! many replicas execute it.

use std::fmt::{self, Write as _};

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use super::Topics;
use super::delivery::Racks;
use crate::command::{Class, Command};
use crate::error_text;
use crate::feature::context::Context;
use crate::interface::SessionId;
use crate::job::RequestPlan;
use crate::link::{Ability, Link, Publication, Topic};
use crate::session::Mode;
use crate::users::is_administration;

/// The most arguments that a `MONITOR` line shows; the next constant limits each argument's bytes.
/// Without these limits, one large request could stall a node or get a monitor disconnected.
const SHOWN_ARGUMENTS: usize = 128;
const SHOWN_ARGUMENT_BYTES: usize = 1024;

/// Refuses most commands from a client in `MONITOR` mode. The client could not tell answers from
/// monitor lines, and must not switch to another user while it keeps monitoring.
pub(super) fn answer_monitor(command: &Command) -> Option<Bytes> {
    let is_allowed = matches!(command.name, "ping" | "quit" | "reset");
    let text = "ERR Dynomite: COMMAND is refused after MONITOR: send RESET first, or use another connection";
    (!is_allowed).then(|| error_text::about(command.name, text))
}

impl Topics {
    pub(crate) fn plan_monitor(&mut self, cx: &mut Context<'_>, id: SessionId) -> RequestPlan {
        let is_able = || cx.router().check_ability("monitor", Ability::ClientControl);
        if let Err(error) = cx.ring.check_known().and_then(|()| is_able()) {
            return RequestPlan::Answer(error);
        }
        let peers = cx.links.ids_where(Link::takes_order_messages);
        cx.sessions.set_mode(id, Mode::Monitor, true);
        self.begin_subscription(cx, id, &peers, &Topic::MONITOR);
        self.answer_when_synced(cx, id, peers, write::OK)
    }

    pub(crate) fn is_monitored(&self) -> bool {
        self.is_monitored
    }

    /// Shows a client's request to all `MONITOR` clients. Call this when the request arrives, not
    /// when it is routed, because a request that has to wait is routed several times.
    #[cold]
    pub(crate) fn show_to_monitors(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) {
        let client = cx.sessions.client(id).filter(|it| !it.is_in(Mode::Monitor));
        let (Some(client), Ok(command)) = (client, cx.catalog.command_of(request)) else {
            return;
        };
        // Hide refused and administrative commands. They may have a password in any argument, as
        // `MIGRATE` and `CONFIG SET` do. Unknown commands, such as a mistyped `AUTH`, are hidden
        // for the same reason.
        let is_hidden =
            matches!(command.class, Class::Refused(_)) || is_administration(command, request);
        let database = cx.sessions.database(id);
        if is_hidden || cx.users.check(id, database, command, request).is_some() {
            return;
        }
        let (seconds, millis) = (cx.now.unix_millis / 1000, cx.now.unix_millis % 1000);
        let mut line = format!("{seconds}.{millis:03}000 [{database} {}]", client.address());
        // Ignore the result, because writing to a `String` cannot fail.
        let _ = write_arguments(&mut line, command, request);
        let publication = Publication {
            topic: Topic::MONITOR,
            channel: Bytes::new(),
            payload: line.into(),
        };
        self.spread(cx, &publication, Racks::All);
    }
}

/// How many of a request's first arguments `MONITOR` may show. They are never a password, even in a
/// malformed request. The rest is redacted.
fn open_arguments(command: &Command, request: &Request) -> usize {
    match command.name {
        "hello" if matches!(request.arg(1), b"2" | b"3") => 2,
        "auth" | "hello" => 1,
        "command" | "config" => 2,
        _ => request.len(),
    }
}

fn write_arguments(line: &mut String, command: &Command, request: &Request) -> fmt::Result {
    let open = open_arguments(command, request);
    for (at, argument) in request.args_from(0).take(SHOWN_ARGUMENTS).enumerate() {
        write_quoted(line, if at < open { argument } else { b"(redacted)" })?;
    }
    match request.len().saturating_sub(SHOWN_ARGUMENTS) {
        0 => Ok(()),
        more => write!(line, " \"... ({more} more arguments)\""),
    }
}

/// Appends one quoted argument to a `MONITOR` line. It uses the same escapes as Redis, because
/// clients parse them.
fn write_quoted(line: &mut String, argument: &[u8]) -> fmt::Result {
    line.push_str(" \"");
    for &byte in argument.iter().take(SHOWN_ARGUMENT_BYTES) {
        match byte {
            b'\'' => line.push('\''),
            0x07 => line.push_str("\\a"),
            0x08 => line.push_str("\\b"),
            _ => line.extend(byte.escape_ascii().map(char::from)),
        }
    }
    match argument.len().saturating_sub(SHOWN_ARGUMENT_BYTES) {
        0 => line.write_char('"'),
        more => write!(line, "... ({more} more bytes)\""),
    }
}
