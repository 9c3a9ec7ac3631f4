//! A client that has not authenticated: its commands, the size of its requests, and its time.

use dynomite_protocol::resp::{ProtocolError, Request};

use super::Rights;
use crate::command::Command;
use crate::engine::Engine;
use crate::limits::{BEFORE_LOGIN, LOGIN_CHECK, LOGIN_PATIENCE, LOGIN_PATIENCE_WHEN_FULL};
use crate::now::Now;

/// Whether every client may send this command.
pub(super) fn is_free(command: &Command) -> bool {
    matches!(command.name, "auth" | "hello" | "quit" | "reset")
}

/// The result of parsing with [`BEFORE_LOGIN`], with errors that name the cause. `unparsed` is the
/// length of the input that is left. The parser has other limits for an inline command.
pub(crate) fn within_login_limits(
    parsed: Result<Option<Request>, ProtocolError>,
    unparsed: usize,
) -> Result<Option<Request>, ProtocolError> {
    let (arguments, bytes) = match &parsed {
        Ok(Some(request)) => (request.len(), request.raw().len()),
        Ok(None) => (0, unparsed),
        Err(ProtocolError::ArrayLength) => (usize::MAX, 0),
        Err(ProtocolError::TooLarge(_)) => (0, usize::MAX),
        Err(_) => (0, 0),
    };
    if arguments > BEFORE_LOGIN.max_args {
        Err(ProtocolError::ArrayLengthBeforeLogin)
    } else if bytes > BEFORE_LOGIN.max_bytes {
        Err(ProtocolError::BulkLengthBeforeLogin)
    } else {
        parsed
    }
}

impl Engine {
    /// Closes clients that do not authenticate, so that strangers cannot keep all places.
    pub(crate) fn tick_logins(&mut self, now: Now) {
        if now.since_start < self.users.checked_at + LOGIN_CHECK
            || !matches!(self.users.anonymous_rights(), Rights::None)
        {
            return;
        }
        self.users.checked_at = now.since_start;
        let patience = if self.outside_clients() < self.max_clients() {
            LOGIN_PATIENCE
        } else {
            LOGIN_PATIENCE_WHEN_FULL
        };
        let mut late = Vec::new();
        for (id, session) in &mut self.sessions {
            if let Some(client) = session.client_mut() {
                let checks = &mut client.login.checks_without_rights;
                *checks = match client.rights {
                    Rights::None => checks.saturating_add(1),
                    _ => 0,
                };
                late.extend((LOGIN_CHECK * *checks > patience).then_some(id));
            }
        }
        for id in late {
            self.abort(id);
        }
    }
}
