//! How a client becomes a user: by password, by certificate, or as the default user.

use bytes::Bytes;
use dynomite_protocol::acl::{DEFAULT_USER, User, password_hash};
use dynomite_protocol::resp::{Request, write};
use subtle::{Choice, ConstantTimeEq as _};

use super::{Rights, Users};
use crate::engine::Engine;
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
    pub(super) checks_without_rights: u32,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl Login {
    pub(crate) fn name(&self) -> &str {
        self.user.as_deref().unwrap_or(DEFAULT_USER)
    }
}

pub(super) fn has_password(user: &User, hash: &str) -> bool {
    let is_equal = |known: &String| known.as_bytes().ct_eq(hash.as_bytes());
    let all = user.passwords.iter().map(is_equal);
    all.fold(Choice::from(0), |any, it| any | it).into()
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
}
