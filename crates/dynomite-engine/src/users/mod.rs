//! Checks the logins and permissions of clients. Only the node to which a client is connected
//! checks them. Peers and stores trust that node.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | the clients' logins: by password, by certificate, or as the default user |
//! | `accounts` | the users, and the permissions that a login gets from them |
//! | `permission`, `key_use`, `database_use` | whether a user may send a request |
//! | `sandbox` | whether a user's script may make a call |
//! | `acl_command` | the command `ACL` |

mod accounts;
mod acl_command;
mod database_use;
mod key_use;
mod permission;
mod sandbox;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::acl::{DEFAULT_USER, User, password_hash};
use dynomite_protocol::resp::{Request, write};
use slotmap::SecondaryMap;

use self::accounts::{Accounts, Rights, has_password};
use crate::interface::{Counters, Now, SessionId, Settings};
use crate::limits::{FULL_NODE_LOGIN_TIMEOUT, LOGIN_CHECK_INTERVAL, LOGIN_TIMEOUT};
use crate::session::{Mode, Sessions};

pub(crate) use self::accounts::UserAccount;
pub(crate) use self::permission::{Forbidden, NO_LOGIN, is_administration};

/// Executed: no. Use the name and the current password from the user's Secret.
const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
    default user. Are you sure your configuration is correct?";

#[derive(Default)]
struct Login {
    /// The user that the client has authenticated as.
    user: Option<String>,
    /// The hash of the password that the client gave while its user still accepted any password.
    /// The engine checks the hash when the user gets a first password, so that a client with a
    /// wrong password does not stay logged in.
    unchecked: Option<String>,
    /// The user named in the client's TLS certificate. `RESET` returns the client to that user.
    certified: Option<String>,
    /// The client's current permissions, derived from the fields above and the users' ACL rules.
    rights: Rights,
    /// How many of the periodic login checks in a row have found the client unauthenticated.
    checks_without_rights: u32,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl Login {
    fn name(&self) -> &str {
        self.user.as_deref().unwrap_or(DEFAULT_USER)
    }
}

/// What an update of the ring's ACL users means for a connected client.
pub(crate) enum Review {
    /// The client may continue as before.
    Unaffected,
    /// The client's user was deleted or disabled.
    Revoked,
    /// The client must authenticate.
    Anonymous,
    /// The rules of the client's user have changed.
    Changed(Arc<UserAccount>),
}

#[derive(Debug, Default)]
pub(crate) struct Users {
    accounts: Accounts,
    logins: SecondaryMap<SessionId, Login>,
    /// The time of the last check for clients that have not authenticated.
    checked_at: Duration,
}

impl Users {
    /// Replaces the users. The caller must then [`review`](Self::review) each client.
    pub(crate) fn replace(&mut self, users: Vec<User>, allow_anonymous: bool) {
        self.accounts = Accounts::new(users, allow_anonymous);
        self.checked_at = Duration::ZERO;
    }

    /// Gives a new client the permissions of the default user, if they need no password.
    pub(crate) fn admit(&mut self, sessions: &mut Sessions, id: SessionId) {
        if sessions.client(id).is_some() {
            self.logins.insert(id, Login::default());
            self.review(sessions, id);
        }
    }

    pub(crate) fn forget(&mut self, id: SessionId) {
        self.logins.remove(id);
    }

    pub(crate) fn name_of(&self, id: SessionId) -> &str {
        self.logins.get(id).map_or("", Login::name)
    }

    fn rights_of(&self, id: SessionId) -> &Rights {
        self.logins
            .get(id)
            .map_or(&Rights::None, |login| &login.rights)
    }

    /// Updates a client's permissions. This is the only place that changes them.
    pub(crate) fn review(&mut self, sessions: &mut Sessions, id: SessionId) -> Review {
        let Some(login) = self.logins.get_mut(id) else {
            return Review::Unaffected;
        };
        let rights = if sessions.is_in(id, Mode::Trusted) {
            Some(Rights::All)
        } else {
            self.accounts.review(login)
        };
        let before = std::mem::replace(&mut login.rights, rights.clone().unwrap_or(Rights::None));
        sessions.set_mode(id, Mode::Anonymous, matches!(login.rights, Rights::None));
        sessions.set_mode(id, Mode::Restricted, matches!(login.rights, Rights::Of(_)));
        match rights {
            None => Review::Revoked,
            Some(Rights::None) => Review::Anonymous,
            Some(Rights::Of(account)) if !before.has_rules_of(&account) => Review::Changed(account),
            Some(_) => Review::Unaffected,
        }
    }

    /// Logs a client in as the user in its certificate's common name, if that user exists and is
    /// enabled.
    pub(crate) fn certify(&mut self, sessions: &mut Sessions, id: SessionId, common_name: &str) {
        if self.accounts.active(common_name.as_bytes()).is_some()
            && let Some(login) = self.logins.get_mut(id)
        {
            login.certified = Some(common_name.to_owned());
            self.reset_login(sessions, id);
        }
    }

    pub(crate) fn trust(&mut self, sessions: &mut Sessions, id: SessionId) {
        sessions.set_mode(id, Mode::Trusted, true);
        self.review(sessions, id);
    }

    pub(crate) fn reset_login(&mut self, sessions: &mut Sessions, id: SessionId) {
        if let Some(login) = self.logins.get_mut(id) {
            (login.user, login.unchecked) = (login.certified.clone(), None);
            self.review(sessions, id);
        }
    }

    /// The name and the password in an `AUTH`.
    pub(crate) fn credentials<'a>(
        &self,
        request: &'a Request,
    ) -> Result<(&'a [u8], &'a [u8]), Bytes> {
        match request.len() {
            2 if self.accounts.default_account().user.takes_any_password() => {
                Err(write::error_reply(NO_PASSWORD))
            }
            2 => Ok((DEFAULT_USER.as_bytes(), request.arg(1))),
            3 => Ok((request.arg(1), request.arg(2))),
            _ => Err(write::error_reply("ERR syntax error")),
        }
    }

    /// Checks a password, and logs the client in. After a wrong password the client keeps its
    /// previous user.
    pub(crate) fn log_in(
        &mut self,
        sessions: &mut Sessions,
        id: SessionId,
        (name, password): (&[u8], &[u8]),
        counters: &mut Counters,
    ) -> Result<(), Bytes> {
        // Hash first, so that timing does not reveal whether the user exists.
        let hash = password_hash(password);
        let user = self.accounts.active(name).map(|account| &account.user);
        let Some(user) = user.filter(|it| it.takes_any_password() || has_password(it, &hash))
        else {
            counters.refused_logins += 1;
            return Err(write::error_reply(WRONG_PASSWORD));
        };
        if let Some(login) = self.logins.get_mut(id) {
            login.user = Some(user.name.clone());
            login.unchecked = user.takes_any_password().then_some(hash);
            self.review(sessions, id);
        }
        Ok(())
    }

    /// Disconnects clients that do not authenticate in time, so that unauthenticated clients cannot
    /// use up the client limit.
    pub(crate) fn tick(&mut self, now: Now, settings: &Settings, sessions: &mut Sessions) {
        if now.since_start < self.checked_at + LOGIN_CHECK_INTERVAL
            || !matches!(self.accounts.anonymous_rights(), Rights::None)
        {
            return;
        }
        self.checked_at = now.since_start;
        let login_timeout = if sessions.is_full(settings) {
            FULL_NODE_LOGIN_TIMEOUT
        } else {
            LOGIN_TIMEOUT
        };
        for (id, login) in &mut self.logins {
            let checks = &mut login.checks_without_rights;
            *checks = match login.rights {
                Rights::None => checks.saturating_add(1),
                _ => 0,
            };
            if LOGIN_CHECK_INTERVAL * *checks > login_timeout {
                sessions.abort(id);
            }
        }
    }
}
