//! A change of the users: which connected clients stay, and which are disconnected.

use dynomite_protocol::acl::User;

use super::{Rights, Users};
use crate::engine::Engine;
use crate::now::Now;
use crate::output::SessionId;
use crate::session::Session;

impl Engine {
    /// Replaces the users. Connected clients get the new rules at once, and stay through a change of
    /// passwords. With `allow_anonymous`, a client that has not authenticated is the default user
    /// although that user has passwords.
    pub fn set_users(&mut self, now: Now, users: Vec<User>, allow_anonymous: bool) {
        self.users = Users::new(users, allow_anonymous);
        let clients = self.sessions.iter().filter(|(_, it)| it.is_client());
        for id in clients.map(|(id, _)| id).collect::<Vec<_>>() {
            self.review_client(now, id);
        }
        self.settle(now);
    }

    fn review_client(&mut self, now: Now, id: SessionId) {
        let Some(client) = self.sessions.get_mut(id).and_then(Session::client_mut) else {
            return;
        };
        let rights = self.users.review(&mut client.login);
        let before = std::mem::replace(&mut client.rights, rights.clone().unwrap_or(Rights::None));
        // Such a client would never see `NOAUTH`, or its `AUTH` would have another meaning.
        let is_bound = client.needs_connection();
        let must_go = match rights {
            None => true,
            Some(Rights::None) => is_bound || self.blocked_request(id).is_some(),
            Some(Rights::Of(account)) if !before.has_rules_of(&account) => {
                self.review_transaction(id, &account.user);
                !self.may_go_on_waiting(id, &account.user)
            }
            Some(_) => false,
        };
        if must_go {
            self.end_subscriptions(now, id);
            self.end_tracking(id);
            self.close_after_answers(id);
        }
    }
}
