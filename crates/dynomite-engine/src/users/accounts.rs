//! Holds the ACL users of the ring, and derives each client's permissions from them.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use dynomite_protocol::acl::{DEFAULT_USER, Selector, User};
use subtle::{Choice, ConstantTimeEq as _};

use super::Login;

/// An ACL user, together with the Lua code that the engine generates from the user's rules.
#[derive(Debug)]
pub(crate) struct UserAccount {
    pub(super) user: User,
    /// The Lua code that enforces the user's ACL rules in scripts. The engine generates it when the
    /// user first runs a script.
    pub(super) sandbox: OnceLock<String>,
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Rights {
    /// The client has all permissions, so its requests need no check.
    All,
    Of(Arc<UserAccount>),
    /// The client must authenticate first.
    #[default]
    None,
}

impl Rights {
    fn of(account: &Arc<UserAccount>) -> Self {
        let has_all = |it: &Selector| {
            it.has_all_commands()
                && it.has_all_keys()
                && it.has_all_channels()
                && it.has_all_databases()
        };
        if account.user.selectors().any(has_all) {
            Self::All
        } else {
            Self::Of(Arc::clone(account))
        }
    }

    pub(super) fn has_rules_of(&self, account: &UserAccount) -> bool {
        matches!(self, Self::Of(own) if own.user.selectors().eq(account.user.selectors()))
    }
}

#[derive(Debug)]
pub(super) struct Accounts {
    /// The users by name, always including the default user.
    pub(super) by_name: BTreeMap<Vec<u8>, Arc<UserAccount>>,
    allow_anonymous: bool,
}

impl Default for Accounts {
    fn default() -> Self {
        Self::new(Vec::new(), false)
    }
}

impl Accounts {
    pub(super) fn new(users: Vec<User>, allow_anonymous: bool) -> Self {
        let entry = |user: User| {
            let (name, sandbox) = (user.name.clone().into_bytes(), OnceLock::new());
            (name, Arc::new(UserAccount { user, sandbox }))
        };
        // Put the built-in default user first, so that a configured user with the same name
        // replaces it.
        let users = std::iter::once(User::open_default()).chain(users);
        Self {
            by_name: users.map(entry).collect(),
            allow_anonymous,
        }
    }

    pub(super) fn default_account(&self) -> &Arc<UserAccount> {
        &self.by_name[DEFAULT_USER.as_bytes()]
    }

    /// The user of this name, if it is enabled.
    pub(super) fn active(&self, name: &[u8]) -> Option<&Arc<UserAccount>> {
        self.by_name.get(name).filter(|it| it.user.is_on())
    }

    pub(super) fn anonymous_rights(&self) -> Rights {
        let account = self.default_account();
        if self.allow_anonymous || account.user.is_on() && account.user.takes_any_password() {
            Rights::of(account)
        } else {
            Rights::None
        }
    }

    /// A client's permissions under the current users; `None` if its user was deleted or disabled.
    pub(super) fn review(&self, login: &mut Login) -> Option<Rights> {
        let Some(name) = &login.user else {
            return Some(self.anonymous_rights());
        };
        let account = self.active(name.as_bytes())?;
        let needs_password = !account.user.takes_any_password();
        if let Some(hash) = login.unchecked.take_if(|_| needs_password)
            && !has_password(&account.user, &hash)
        {
            login.user = None;
            return Some(self.anonymous_rights());
        }
        Some(Rights::of(account))
    }
}

pub(super) fn has_password(user: &User, hash: &str) -> bool {
    let is_equal = |known: &String| known.as_bytes().ct_eq(hash.as_bytes());
    let all = user.passwords.iter().map(is_equal);
    all.fold(Choice::from(0), |any, it| any | it).into()
}
