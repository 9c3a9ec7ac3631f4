//! Refuses the requests that a client may not send, and applies the consequences to the client's
//! later requests.
//!
//! The commands that follow a refused `MULTI` or `SELECT` are rejected too. The client intends them
//! for a transaction or for another database, and after the error it would send them all again.

use bytes::Bytes;
use dynomite_protocol::dnode::MAGIC as PEER_MAGIC;
use dynomite_protocol::resp::{Request, write};

use super::Features;
use super::context::Context;
use super::transaction::ABORTED;
use crate::command::{Class, Command};
use crate::error_text;
use crate::interface::SessionId;
use crate::session::{Client, Mode, Session};
use crate::users::{Forbidden, NO_LOGIN, Review, UserAccount};

const NOT_EXECUTED: &str = "ERR Dynomite: not executed, because the MULTI before it was refused: \
    send the commands without MULTI, after DISCARD";

const OTHER_DATABASE: &str = "ERR Dynomite: not executed, because the SELECT before it was refused: \
    send a SELECT that succeeds";

/// Detects a connection that speaks HTTP or the peer protocol at the client port. Returns the error
/// to send before closing it.
pub(super) fn refuse_other_protocol(
    cx: &Context<'_>,
    id: SessionId,
    request: &Request,
) -> Option<Bytes> {
    // A web page can make a browser send Redis commands in the body of an HTTP request. So close
    // the connection before the body is read.
    if request.arg_is(0, "post") || request.arg_is(0, "host:") {
        // Executed: no. Point the HTTP client or health check at the sidecar's port.
        return Some(write::error_reply("ERR HTTP is not spoken here"));
    }
    // Refuse a peer that connects to the client port. Its writes would be treated as a client's, so
    // they would be sent to other datacenters and come back to this one.
    if request.arg(0) == PEER_MAGIC {
        let from = cx.sessions.get(id).map(Session::name);
        tracing::warn!(
            from,
            "a peer connects to the port for clients: its seeds are wrong"
        );
        return Some(error_text::reply(error_text::CLIENTS_ONLY));
    }
    None
}

impl Features {
    /// The error for a request that a client's user may not send.
    pub(super) fn answer_forbidden(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Option<Bytes> {
        let Forbidden::ByRules(text) = cx.users.check(id, cx.database, command, request)? else {
            cx.counters.refused_anonymous += 1;
            return Some(write::error_reply(NO_LOGIN));
        };
        cx.counters.refused_permissions += 1;
        self.transactions.fail(id);
        // If the refused command starts or ends a transaction or selects a database, record that.
        // The client's next commands must not run as if it had succeeded.
        let is_outside = !cx.sessions.is_in(id, Mode::Transaction);
        match command.name {
            "multi" if is_outside => {
                cx.sessions.set_mode(id, Mode::RefusedTransaction, true);
            }
            "select" if is_outside && request.number(1) != Some(cx.database.number().into()) => {
                cx.sessions.set_mode(id, Mode::RefusedDatabase, true);
            }
            "watch" if is_outside => self.transactions.refuse_watch(cx, id),
            "discard" => {
                cx.sessions.set_mode(id, Mode::RefusedTransaction, false);
            }
            "exec" => {
                cx.sessions.set_mode(id, Mode::RefusedTransaction, false);
                self.transactions.end(cx, id);
                let text = format!("EXECABORT Transaction discarded because of: {text}");
                return Some(write::error_reply(&text));
            }
            _ => {}
        }
        Some(write::error_reply(&text))
    }

    /// The reply to a command that must not run because the `MULTI` or `SELECT` before it was
    /// refused. Returns `None` if the command may run.
    pub(super) fn answer_after_refusal(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
    ) -> Option<Bytes> {
        if cx.sessions.is_in(id, Mode::RefusedTransaction) {
            let ends = matches!(command.name, "exec" | "discard");
            cx.sessions.set_mode(id, Mode::RefusedTransaction, !ends);
            if ends {
                self.transactions.end(cx, id);
            }
            return match command.name {
                "exec" => Some(write::error_reply(ABORTED)),
                "discard" => Some(write::OK),
                "quit" | "reset" => None,
                _ => Some(write::error_reply(NOT_EXECUTED)),
            };
        }
        let concerns_data = match command.class {
            Class::Own | Class::PubSub | Class::Refused(_) | Class::Store => false,
            Class::Transaction => command.name == "watch",
            _ => true,
        };
        if concerns_data && cx.sessions.is_in(id, Mode::RefusedDatabase) {
            return Some(write::error_reply(OTHER_DATABASE));
        }
        // Check again that the selected database is usable. Databases 1 to 15 need leaders, and the
        // ring may have switched to leaderless replication since the `SELECT`.
        (concerns_data && !cx.database.is_zero())
            .then(|| cx.router().check_databases(command).err())?
    }

    /// Applies changed users and ACL rules to a connected client, and disconnects the client if
    /// necessary.
    pub(crate) fn review_client(&mut self, cx: &mut Context<'_>, id: SessionId) {
        let must_go = match cx.users.review(cx.sessions, id) {
            Review::Unaffected => false,
            Review::Revoked => true,
            // The client must log in again, so disconnect it if it cannot. A subscriber or blocked
            // client would never see `NOAUTH`, and in a transaction `AUTH` would only be queued.
            Review::Anonymous => {
                cx.sessions.client(id).is_some_and(Client::needs_connection)
                    || self.blocking.request_of(cx, id).is_some()
            }
            Review::Changed(account) => {
                self.review_transaction(cx, id, &account);
                !self.may_go_on_waiting(cx, id, &account)
            }
        };
        if must_go {
            self.topics.end_subscriptions(cx, id);
            self.tracker.end(cx, id);
            cx.sessions.close_after_answers(id);
        }
    }

    /// Fails an open transaction if the user's changed ACL rules do not allow its commands. A
    /// transaction with a script always fails, because the engine has embedded the old rules in the
    /// queued script's text.
    fn review_transaction(&mut self, cx: &Context<'_>, id: SessionId, account: &UserAccount) {
        let is_refused = |request: &Request| {
            cx.catalog.find(request.arg(0)).is_none_or(|command| {
                let command = command.for_request(request);
                command.class == Class::Script
                    || !account.may_run(cx.sessions.database(id), command, request)
            })
        };
        if self.transactions.queued_requests(id).iter().any(is_refused) {
            self.transactions.fail(id);
        }
    }

    /// Whether the user's changed ACL rules still allow the client's subscriptions, and the command
    /// on which it is blocked.
    fn may_go_on_waiting(&self, cx: &Context<'_>, id: SessionId, account: &UserAccount) -> bool {
        let blocked = self.blocking.request_of(cx, id);
        self.topics
            .subscriptions_of(id)
            .all(|topic| account.may_subscribe(topic))
            && blocked.is_none_or(|(command, request)| {
                account.may_run(cx.sessions.database(id), command, request)
            })
    }
}
