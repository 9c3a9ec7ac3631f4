//! A change of the users: which connected clients stay, and which are disconnected.

use dynomite_protocol::acl::User;
use dynomite_protocol::resp::Request;

use super::login::{Login, has_password};
use super::permission::{allows_topic, denial, objection};
use super::{Rights, Users};
use crate::command::Class;
use crate::engine::Engine;
use crate::now::Now;
use crate::output::SessionId;
use crate::session::Session;

impl Users {
    /// A client's rights among these users; `None` if its user is gone or off.
    pub(super) fn review(&self, login: &mut Login) -> Option<Rights> {
        if login.is_trusted {
            return Some(Rights::All);
        }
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

    /// Fails an open transaction that changed rules do not allow. Its scripts have the old rules in
    /// their text.
    fn review_transaction(&mut self, id: SessionId, user: &User) {
        let is_refused = |request: &Request| {
            self.learned.find(request.arg(0)).is_none_or(|command| {
                let command = command.for_request(request);
                command.class == Class::Script || objection(user, command, request).is_some()
            })
        };
        if self.queued_requests(id).iter().any(is_refused) {
            self.fail_transaction(id);
        }
    }

    /// Whether changed rules allow a client's subscriptions, and the command that blocks it.
    fn may_go_on_waiting(&self, id: SessionId, user: &User) -> bool {
        let client = self.client(id);
        let mut topics = client.into_iter().flat_map(|it| &it.subscriptions);
        let blocked = self.blocked_request(id);
        topics.all(|topic| {
            user.selectors()
                .any(|it| allows_topic(it, topic.kind, &topic.name))
        }) && blocked.is_none_or(|(command, request)| denial(user, command, request).is_none())
    }
}
