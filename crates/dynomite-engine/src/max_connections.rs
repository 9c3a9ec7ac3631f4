//! Accepts a new connection, or turns it away: the node is full, or it stops.

use crate::engine::Engine;
use crate::limits::MAX_PEER_SESSIONS;
use crate::output::SessionId;
use crate::session::{ClientState, PeerState, Role, Session};

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many connections")]
pub struct Refused;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionKind {
    /// A client, from this address (for `CLIENT LIST`).
    Client(String),
    /// A program of this node, which gets in while the node is full.
    Local(String),
    Peer,
    /// The local store, at the address of [`Engine::set_order`].
    Store,
}

impl Engine {
    pub fn handle_accept(&mut self, kind: SessionKind) -> Result<SessionId, Refused> {
        if self.draining && kind != SessionKind::Store {
            return Err(Refused);
        }
        let role = match kind {
            SessionKind::Client(_) if self.outside_clients() >= self.max_clients() => {
                return Err(Refused);
            }
            SessionKind::Client(address) | SessionKind::Local(address) => {
                self.clients += 1;
                self.clients_ever += 1;
                Role::Client(ClientState {
                    address,
                    number: self.first_client_number + self.clients_ever,
                    rights: self.users.anonymous_rights(),
                    ..ClientState::default()
                })
            }
            _ if self.sessions.len() - self.clients >= MAX_PEER_SESSIONS => return Err(Refused),
            SessionKind::Peer => Role::Peer(PeerState::default()),
            SessionKind::Store => Role::Store,
        };
        Ok(self.sessions.insert(Session::new(role)))
    }

    /// The clients without those of [`trust_session`](Self::trust_session).
    pub(crate) fn outside_clients(&self) -> usize {
        self.clients - self.trusted_clients
    }
}
