//! One `CLIENT LIST` or `CLIENT KILL`: what it asks of each node, and its answer.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use super::filter::ClientFilter;
use crate::error_text;
use crate::feature::context::Context;
use crate::interface::SessionId;
use crate::link::{Ability, Link, Notice};
use crate::session::Client;

/// No client has this number.
const NO_CLIENT: u64 = 0;

/// Whether a `CLIENT` request is a query.
pub(crate) fn asks_all_nodes(request: &Request) -> bool {
    request.arg_is(1, "list") || request.arg_is(1, "kill")
}

#[derive(Debug)]
pub(crate) struct ClientQuery {
    filter: ClientFilter,
    /// The request, if it is a `CLIENT KILL`.
    kill: Option<Request>,
}

/// `CLIENT KILL ADDRESS` has other answers than the form with filters.
fn has_only_address(request: &Request) -> bool {
    request.len() == 3
}

impl ClientQuery {
    fn new(request: &Request, own: u64) -> Result<Self, Bytes> {
        let kills = request.arg_is(1, "kill");
        if kills && request.len() == 2 {
            return Err(error_text::wrong_arity("client|kill"));
        }
        let filter = if kills && has_only_address(request) {
            let words: [&[u8]; 4] = [b"client", b"kill", b"addr", request.arg(2)];
            ClientFilter::new(&Request::from_args(&words), NO_CLIENT)?
        } else {
            ClientFilter::new(request, own)?
        };
        let kill = kills.then(|| request.copy_from(0));
        Ok(Self { filter, kill })
    }

    pub(crate) fn of_client(
        cx: &Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> Result<Self, Bytes> {
        let own = cx.sessions.client(id).map_or(NO_CLIENT, Client::number);
        let query = Self::new(request, own)?;
        if query.kills() {
            cx.router()
                .check_ability(query.name(), Ability::ClientControl)?;
        }
        Ok(query)
    }

    /// `None` unless it is a kill whose filters this release knows.
    pub(crate) fn of_peer(request: &Request) -> Option<Self> {
        Self::new(request, NO_CLIENT).ok().filter(Self::kills)
    }

    pub(crate) fn kills(&self) -> bool {
        self.kill.is_some()
    }

    pub(crate) fn name(&self) -> &'static str {
        if self.kills() {
            "client kill"
        } else {
            "client list"
        }
    }

    pub(crate) fn selects(&self, line: &str) -> bool {
        self.filter.accepts(line)
    }

    pub(super) fn notice(&self, round: u64) -> Notice {
        match &self.kill {
            Some(request) => Notice::KillClients(round, request.raw().clone()),
            None => Notice::ListClients(round),
        }
    }

    /// The answer from the lines of all nodes.
    pub(crate) fn answer(&self, lines: &str) -> Bytes {
        let Some(request) = &self.kill else {
            return self.filter.answer(lines);
        };
        match (has_only_address(request), lines.lines().count()) {
            (true, 0) => write::error_reply("ERR No such client"),
            (true, _) => write::OK,
            (false, count) => write::integer_reply(i64::try_from(count).unwrap_or(i64::MAX)),
        }
    }

    pub(super) fn error_for_silence(&self, silent: &Link) -> Bytes {
        let outcome = if self.kills() {
            ", but has run at the nodes that answered"
        } else {
            ""
        };
        let node = silent.endpoint();
        let text = format!("got no answer from the node at {node}{outcome}: try again");
        error_text::about(self.name(), &text)
    }
}
