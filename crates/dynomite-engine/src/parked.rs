//! A client whose next request must wait, because the engine itself has not finished the last.
//!
//! The engine still reads from a parked client, to notice when that client leaves.

use bytes::Bytes;

use crate::engine::Engine;
use crate::now::Now;
use crate::output::SessionId;

/// What a parked client waits for.
#[derive(Debug)]
pub(crate) enum Parked {
    /// The answers to all its requests.
    Answers,
    /// The end of the blocking command with this ticket.
    Blocked(u64),
}

impl Engine {
    pub(crate) fn park(&mut self, id: SessionId, parked: Parked) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.parked = Some(Box::new(parked));
        }
    }

    pub(crate) fn unpark(&mut self, id: SessionId) -> Option<Parked> {
        Some(*self.sessions.get_mut(id)?.parked.take()?)
    }

    /// Takes the next step for a client that may be parked.
    pub(crate) fn advance_parked(&mut self, now: Now, id: SessionId) {
        let Some(session) = self.sessions.get(id) else {
            return;
        };
        match session.parked.as_deref() {
            Some(Parked::Answers) if session.in_flight() == 0 => drop(self.unpark(id)),
            Some(&Parked::Blocked(ticket)) => {
                self.advance_blocked(now, ticket, session.closing || session.has_ended);
            }
            _ => {}
        }
    }

    /// The connection of a client is gone.
    pub(crate) fn abandon_parked(&mut self, now: Now, id: SessionId) {
        if let Some(Parked::Blocked(ticket)) = self.unpark(id) {
            self.unblock(now, ticket, Bytes::new());
        }
    }
}
