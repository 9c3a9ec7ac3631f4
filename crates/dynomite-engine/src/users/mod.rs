//! Logins and permissions of clients. Only the node that a client talks to checks them: peers and
//! stores trust the coordinator.
//!
//! | files | contents |
//! |---|---|
//! | `mod`, `rule_changes` | the users, and what a change of them means for connected clients |
//! | `login`, `before_login` | `AUTH` and certificates; clients that have not authenticated |
//! | `permission`, `key_read_or_write` | whether a user may send a request |
//! | `script_permissions` | the same for the calls of a script |
//! | `acl_command` | `ACL` |

pub(crate) mod acl_command;
mod before_login;
mod key_read_or_write;
mod login;
mod permission;
mod rule_changes;
mod script_permissions;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dynomite_protocol::acl::{DEFAULT_USER, Selector, User};

pub(crate) use before_login::within_login_limits;
pub(crate) use login::Login;

use crate::engine::Engine;
use crate::output::SessionId;

/// A user, and what the engine derives from its rules.
#[derive(Debug)]
pub(crate) struct UserAccount {
    user: User,
    /// The statements that begin each of its scripts, made for its first script.
    sandbox: OnceLock<String>,
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Rights {
    /// Its requests need no check.
    #[default]
    All,
    Of(Arc<UserAccount>),
    /// It must authenticate first.
    None,
}

impl Rights {
    fn of(account: &Arc<UserAccount>) -> Self {
        let has_all =
            |it: &Selector| it.has_all_commands() && it.has_all_keys() && it.has_all_channels();
        if account.user.selectors().any(has_all) {
            Self::All
        } else {
            Self::Of(Arc::clone(account))
        }
    }

    fn has_rules_of(&self, account: &UserAccount) -> bool {
        matches!(self, Self::Of(own) if own.user.selectors().eq(account.user.selectors()))
    }
}

#[derive(Debug)]
pub(crate) struct Users {
    /// Always has the default user.
    by_name: BTreeMap<Vec<u8>, Arc<UserAccount>>,
    allow_anonymous: bool,
    /// When the clients that have not authenticated were last looked at.
    checked_at: Duration,
}

impl Default for Users {
    fn default() -> Self {
        Self::new(Vec::new(), false)
    }
}

impl Users {
    fn new(users: Vec<User>, allow_anonymous: bool) -> Self {
        let entry = |user: User| {
            let (name, sandbox) = (user.name.clone().into_bytes(), OnceLock::new());
            (name, Arc::new(UserAccount { user, sandbox }))
        };
        // A later entry replaces an earlier entry of its name.
        let users = std::iter::once(User::open_default()).chain(users);
        Self {
            by_name: users.map(entry).collect(),
            allow_anonymous,
            checked_at: Duration::ZERO,
        }
    }

    fn default_account(&self) -> &Arc<UserAccount> {
        &self.by_name[DEFAULT_USER.as_bytes()]
    }

    /// The user of this name, if it is on.
    fn active(&self, name: &[u8]) -> Option<&Arc<UserAccount>> {
        self.by_name.get(name).filter(|it| it.user.is_on())
    }
}

impl Engine {
    pub(crate) fn rights_of(&self, id: SessionId) -> &Rights {
        self.client(id)
            .map_or(&Rights::None, |client| &client.rights)
    }
}
