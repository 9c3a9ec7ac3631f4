//! Who a client is, and what it may do.

use dynomite_protocol::acl::User;

use crate::engine::Engine;
use crate::now::Now;
use crate::output::{LinkId, SessionId};

impl Engine {
    /// Replaces the users.
    pub fn set_users(&mut self, _now: Now, _users: Vec<User>, _allow_anonymous: bool) {}

    /// Makes a client the user that its certificate names, if that user exists and is on.
    pub fn authenticate_by_certificate(&mut self, _now: Now, _id: SessionId, _common_name: &str) {}

    /// Lets a client do everything, whatever the users are.
    pub fn trust_session(&mut self, _id: SessionId) {}

    /// Connects to a peer again, at a moment when that loses nothing.
    pub fn renew_link(&mut self, _now: Now, _id: LinkId) {}
}
