//! How a client becomes a user, and the little that it can do before.

use bytes::Bytes;
use dynomite_protocol::acl::{DEFAULT_USER, User, password_hash};
use dynomite_protocol::resp::{ProtocolError, Request, write};
use subtle::{Choice, ConstantTimeEq as _};

use super::{Rights, Users};
use crate::engine::Engine;
use crate::limits::{BEFORE_LOGIN, LOGIN_CHECK, LOGIN_PATIENCE, LOGIN_PATIENCE_WHEN_FULL};
use crate::now::Now;
use crate::output::SessionId;
use crate::session::Session;

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
    default user. Are you sure your configuration is correct?";

#[derive(Default)]
pub(crate) struct Login {
    /// The user that it has authenticated as.
    pub(super) user: Option<String>,
    /// The hash of its password, if the user took any password then. A stranger must not keep
    /// its connection when the user gets a first password.
    pub(super) unchecked: Option<String>,
    /// The user that its certificate names. `RESET` returns to that user.
    certified: Option<String>,
    pub(crate) is_trusted: bool,
    /// How many checks in a row have found it without rights.
    checks_without_rights: u32,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl Login {
    pub(super) fn name(&self) -> &str {
        self.user.as_deref().unwrap_or(DEFAULT_USER)
    }
}

pub(super) fn has_password(user: &User, hash: &str) -> bool {
    let is_equal = |known: &String| known.as_bytes().ct_eq(hash.as_bytes());
    let all = user.passwords.iter().map(is_equal);
    all.fold(Choice::from(0), |any, it| any | it).into()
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

impl Users {
    pub(crate) fn anonymous_rights(&self) -> Rights {
        let account = self.default_account();
        if self.allow_anonymous || account.user.is_on() && account.user.takes_any_password() {
            Rights::of(account)
        } else {
            Rights::None
        }
    }
}

impl Engine {
    /// Makes a client the user that its certificate names, if that user exists and is on. Call it
    /// before the client's first bytes.
    pub fn authenticate_by_certificate(&mut self, _now: Now, id: SessionId, common_name: &str) {
        if self.users.active(common_name.as_bytes()).is_some() {
            self.change_login(id, |login| {
                login.certified = Some(common_name.to_owned());
            });
            self.reset_login(id);
        }
    }

    /// Lets a client do everything, whatever the users are. It is a program of this node: it takes
    /// no client's place, and is never asked to leave for another node.
    pub fn trust_session(&mut self, id: SessionId) {
        let is_new = self.client_mut(id).is_some_and(|it| !it.login.is_trusted);
        self.trusted_clients += usize::from(is_new);
        self.change_login(id, |login| login.is_trusted = true);
    }

    pub(crate) fn reset_login(&mut self, id: SessionId) {
        self.change_login(id, |login| {
            (login.user, login.unchecked) = (login.certified.clone(), None);
        });
    }

    fn change_login(&mut self, id: SessionId, change: impl FnOnce(&mut Login)) {
        if let Some(client) = self.sessions.get_mut(id).and_then(Session::client_mut) {
            change(&mut client.login);
            client.rights = self.users.review(&mut client.login).unwrap_or(Rights::None);
        }
    }

    pub(crate) fn answer_auth(&mut self, id: SessionId, request: &Request) -> Bytes {
        let result = match request.len() {
            2 if self.users.default_account().user.takes_any_password() => {
                Err(write::error_reply(NO_PASSWORD))
            }
            2 => self.log_in(id, DEFAULT_USER.as_bytes(), request.arg(1)),
            3 => self.log_in(id, request.arg(1), request.arg(2)),
            _ => Err(write::error_reply("ERR syntax error")),
        };
        result.err().unwrap_or(write::OK)
    }

    /// After a wrong password the client keeps its user.
    pub(crate) fn log_in(
        &mut self,
        id: SessionId,
        name: &[u8],
        password: &[u8],
    ) -> Result<(), Bytes> {
        // First, so that an unknown name takes as long as a known name.
        let hash = password_hash(password);
        let user = self.users.active(name).map(|account| &account.user);
        let Some(user) = user.filter(|it| it.takes_any_password() || has_password(it, &hash))
        else {
            self.counters.refused_logins += 1;
            return Err(write::error_reply(WRONG_PASSWORD));
        };
        let (name, unchecked) = (user.name.clone(), user.takes_any_password().then_some(hash));
        self.change_login(id, |login| {
            (login.user, login.unchecked) = (Some(name), unchecked);
        });
        Ok(())
    }

    /// Closes clients that do not authenticate, so that strangers cannot keep all places.
    pub(crate) fn tick_logins(&mut self, now: Now) {
        if now.since_start < self.users.checked_at + LOGIN_CHECK
            || !matches!(self.users.anonymous_rights(), Rights::None)
        {
            return;
        }
        self.users.checked_at = now.since_start;
        let patience = if self.outside_clients() < self.settings.max_clients {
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
