//! Parses a `CLIENT` request about other clients, such as `CLIENT KILL`, and builds its answer from
//! the replies of all nodes.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use super::filter::ClientFilter;
use super::peers_with_lists;
use crate::error_text;
use crate::error_text::shown;
use crate::feature::context::Context;
use crate::feature::tracking::redirect_number;
use crate::interface::SessionId;
use crate::link::{Ability, Link, Notice};
use crate::session::Client;

/// A client ID that no client has.
const NO_CLIENT: u64 = 0;

/// Whether a `CLIENT` request may concern a client of another node.
pub(crate) fn asks_other_nodes(cx: &Context<'_>, request: &Request) -> bool {
    let is_foreign = |number| cx.sessions.is_foreign_number(number);
    let names_others = match request.arg(1).to_ascii_lowercase().as_slice() {
        b"list" => true,
        b"kill" => request.len() > 2,
        b"unblock" => request.len() < 5 && number_at(request, 2).is_some_and(is_foreign),
        b"tracking" => redirect_number(request).is_some_and(is_foreign),
        _ => false,
    };
    names_others && !peers_with_lists(cx).is_empty()
}

fn number_at(request: &Request, at: usize) -> Option<u64> {
    request.number(at).map(i64::cast_unsigned)
}

#[derive(Debug)]
pub(crate) enum Action {
    List(ClientFilter),
    Kill(ClientFilter),
    Unblock {
        number: u64,
        with_error: bool,
    },
    /// Finds the client with this ID, to which invalidation messages are to be redirected.
    Redirect(u64),
}

#[derive(Debug)]
pub(crate) struct ClientQuery {
    action: Action,
    request: Request,
}

/// Whether this is the old form `CLIENT KILL ADDRESS`, whose answers differ from the form with
/// filters.
fn has_only_address(request: &Request) -> bool {
    request.len() == 3
}

fn unblocking(request: &Request) -> Result<Action, Bytes> {
    let with_error = match request.arg(3).to_ascii_lowercase().as_slice() {
        _ if request.len() == 3 => false,
        b"timeout" => false,
        b"error" => true,
        _ => {
            let text = "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR";
            return Err(write::error_reply(text));
        }
    };
    let number = number_at(request, 2).ok_or_else(|| write::error_reply(error_text::NO_INTEGER))?;
    Ok(Action::Unblock { number, with_error })
}

impl ClientQuery {
    fn new(request: &Request, own: u64) -> Result<Self, Bytes> {
        let action = match request.arg(1).to_ascii_lowercase().as_slice() {
            b"list" => Action::List(ClientFilter::new(request, own)?),
            b"kill" if has_only_address(request) => {
                let words: [&[u8]; 4] = [b"client", b"kill", b"addr", request.arg(2)];
                Action::Kill(ClientFilter::new(&Request::from_args(&words), NO_CLIENT)?)
            }
            b"kill" if request.len() > 2 => Action::Kill(ClientFilter::new(request, own)?),
            b"unblock" => unblocking(request)?,
            _ => Action::Redirect(redirect_number(request).unwrap_or(NO_CLIENT)),
        };
        let request = request.copy_from(0);
        Ok(Self { action, request })
    }

    pub(crate) fn of_client(
        cx: &Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> Result<Self, Bytes> {
        let own = cx.sessions.client(id).map_or(NO_CLIENT, Client::number);
        let query = Self::new(request, own)?;
        let ability = match &query.action {
            Action::List(_) => None,
            Action::Kill(filter) => {
                if let Some(user) = filter.users().find(|it| !cx.users.exists(it)) {
                    let text = format!("ERR No such user '{}'", shown(user.as_bytes()));
                    return Err(write::error_reply(&text));
                }
                Some(Ability::ClientControl)
            }
            _ => asks_other_nodes(cx, request).then_some(Ability::OneServer),
        };
        if let Some(ability) = ability {
            cx.router().check_ability(query.name(), ability)?;
        }
        Ok(query)
    }

    /// Parses a `CLIENT` request that a peer has forwarded. Returns `None` for `CLIENT LIST`, which
    /// changes nothing, and for a form that this release does not know.
    pub(crate) fn of_peer(request: &Request) -> Option<Self> {
        Self::new(request, NO_CLIENT).ok().filter(Self::acts)
    }

    pub(crate) fn action(&self) -> &Action {
        &self.action
    }

    pub(crate) fn request(&self) -> &Request {
        &self.request
    }

    pub(super) fn acts(&self) -> bool {
        !matches!(self.action, Action::List(_))
    }

    /// Whether the query targets a single client, so that the first node that finds the client
    /// completes the answer.
    pub(super) fn names_one_client(&self) -> bool {
        matches!(self.action, Action::Unblock { .. } | Action::Redirect(_))
    }

    pub(crate) fn name(&self) -> &'static str {
        match self.action {
            Action::List(_) => "client list",
            Action::Kill(_) => "client kill",
            Action::Unblock { .. } => "client unblock",
            Action::Redirect(_) => "client tracking",
        }
    }

    pub(super) fn notice(&self, round: u64) -> Notice {
        if self.acts() {
            Notice::ControlClients(round, self.request.raw().clone())
        } else {
            Notice::ListClients(round)
        }
    }

    /// Builds the answer from the client lines of all nodes.
    pub(crate) fn answer(&self, lines: &str) -> Bytes {
        match (&self.action, lines.lines().count()) {
            (Action::List(filter), _) => filter.answer(lines),
            (Action::Kill(_), 0) if has_only_address(&self.request) => {
                write::error_reply("ERR No such client")
            }
            (Action::Kill(_), _) if has_only_address(&self.request) => write::OK,
            (_, count) => write::integer_reply(i64::try_from(count).unwrap_or(i64::MAX)),
        }
    }

    pub(super) fn error_for_silence(&self, silent: &Link) -> Bytes {
        let outcome = match self.action {
            Action::Kill(_) => ", but has run at the nodes that answered",
            Action::Unblock { .. } => ", and may yet take effect there",
            _ => "",
        };
        let node = silent.endpoint();
        // Executed: maybe. `CLIENT KILL` and `CLIENT UNBLOCK` may have taken effect on some nodes.
        // Retry.
        let text = format!(
            "ERR Dynomite: COMMAND got no answer from the node at {node}{outcome}: try again"
        );
        error_text::about(self.name(), &text)
    }
}
