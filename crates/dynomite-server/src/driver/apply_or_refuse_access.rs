//! Puts a changed access file in force or refuses it, and ends the connections that it forbids.

use dynomite_engine::Conn;

use super::Driver;
use super::accept_tls_clear_or_local::remove_socket_file;
use super::connection::Party;
use crate::access_file::{Access, has_expired};
use crate::bind_ports;
use crate::limits::MOVE_TO_TLS;
use crate::tls_handshake::Port;

impl Driver {
    pub(super) fn change_access(&mut self, access: anyhow::Result<Box<Access>>) {
        let applied = access.and_then(|access| {
            let now = self.clock.now();
            access.doors.check_expiry(&self.doors.rules, now)?;
            self.apply_access(*access)
        });
        self.doors.refused = applied.err().map(|error| format!("{error:#}"));
        let id = &self.doors.rules.id;
        if let Some(why) = &self.doors.refused {
            tracing::warn!(why, in_force = id, "the access file is refused");
        } else {
            tracing::info!(id, "the access file is in force");
        }
    }

    /// Puts a file in force, or changes nothing.
    pub(super) fn apply_access(&mut self, access: Access) -> anyhow::Result<()> {
        let old_socket = self.doors.rules.local_socket.as_deref();
        if access.doors.local_socket.as_deref() != old_socket {
            match &access.doors.local_socket {
                Some(path) => {
                    let listener = bind_ports::bind_local(path, self.doors.backlog)?;
                    self.listeners.open(Party::Local, listener)?;
                }
                None => self.listeners.close(Party::Local),
            }
            remove_socket_file(old_socket);
        }
        self.doors.rules = access.doors;
        for (section, expires) in self.doors.rules.expiries() {
            if has_expired(expires, self.clock.now()) {
                tracing::warn!("{section}.certificate of the access file has expired");
            }
        }
        let now = self.clock.now();
        self.engine
            .set_users(now, access.users, access.allow_anonymous);
        for (key, connection) in self.connections.owned() {
            match (connection.owner, connection.party) {
                _ if self.doors.allow(connection) => {}
                (Some(Conn::Session(id)), Party::Local) => self.engine.finish_session(now, id),
                (Some(Conn::Session(id)), Party::At(Port::Clients)) if connection.has_spoken => {
                    self.engine.finish_session(now, id);
                }
                // A silent client may be about to begin TLS, and a peer's link to move to it.
                _ => self.doors.end_unless_allowed(key, MOVE_TO_TLS),
            }
        }
        self.review_clear_links();
        Ok(())
    }
}
