//! A client whose next request must wait, because the engine itself has not finished the last.
//!
//! The engine still reads from a parked client, to notice when that client leaves.

use crate::engine::Engine;
use crate::now::Now;
use crate::output::SessionId;

/// What a parked client waits for.
#[derive(Debug)]
pub(crate) enum Parked {
    /// The answers to all its requests.
    Answers,
}

impl Engine {
    pub(crate) fn park(&mut self, id: SessionId, parked: Parked) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.parked = Some(Box::new(parked));
        }
    }

    fn unpark(&mut self, id: SessionId) -> Option<Parked> {
        Some(*self.sessions.get_mut(id)?.parked.take()?)
    }

    /// Takes the next step for a client that may be parked.
    pub(crate) fn advance_parked(&mut self, _now: Now, id: SessionId) {
        let Some(session) = self.sessions.get(id) else {
            return;
        };
        if matches!(session.parked.as_deref(), Some(Parked::Answers)) && session.in_flight() == 0 {
            self.unpark(id);
        }
    }
}
