//! Closes each client's connection between two transactions, when the engine shuts down.
//!
//! That matters because some client libraries treat a broken connection during a `WATCH` as a
//! changed key, and report no error.

use std::collections::BTreeSet;
use std::time::Duration;

use super::client::Mode;
use super::{Parked, Sessions};
use crate::interface::{Now, SessionId};
use crate::limits::TRANSACTION_GRACE_PERIOD;

#[derive(Debug)]
pub(super) struct Drain {
    /// The clients that may finish their transactions. The next field is their deadline.
    finishing: BTreeSet<SessionId>,
    until: Duration,
}

impl Sessions {
    /// Begins the shutdown: no more clients and peers are accepted.
    pub(crate) fn begin_drain(&mut self, now: Now) {
        let ids = self.ids().into_iter();
        self.drain = Some(Drain {
            finishing: ids.filter(|it| self.is_in_transaction(*it)).collect(),
            until: now.since_start + TRANSACTION_GRACE_PERIOD,
        });
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    pub(crate) fn finishes_transaction(&self, id: SessionId) -> bool {
        (self.drain.as_ref()).is_some_and(|it| it.finishing.contains(&id))
    }

    /// Whether all clients have finished their transactions, so that no client may send another
    /// request.
    pub(crate) fn have_clients_finished(&self) -> bool {
        (self.drain.as_ref()).is_some_and(|it| it.finishing.is_empty())
    }

    /// Whether a client is in a transaction. A client whose request is postponed counts too,
    /// because that request may be a `WATCH`.
    fn is_in_transaction(&self, id: SessionId) -> bool {
        let session = self.get(id).filter(|it| it.client().is_some());
        session.is_some_and(|it| matches!(it.parked.as_deref(), Some(Parked::Turn { .. })))
            || self.is_in(id, Mode::Watch)
            || self.is_in(id, Mode::Transaction)
    }

    /// During a shutdown, closes a client's connection once its transaction has ended or run out of
    /// time. Call this before each request of a connection.
    pub(crate) fn close_between_transactions(&mut self, now: Now, id: SessionId) {
        let is_late = |it: &Drain| now.since_start >= it.until;
        if self.finishes_transaction(id)
            && (self.drain.as_ref().is_some_and(is_late) || !self.is_in_transaction(id))
            && let Some(drain) = &mut self.drain
        {
            drain.finishing.remove(&id);
            self.close_after_answers(id);
        }
    }

    pub(crate) fn tick_drain(&mut self, now: Now) {
        let finishing = self.drain.iter().flat_map(|it| &it.finishing);
        for id in finishing.copied().collect::<Vec<_>>() {
            self.close_between_transactions(now, id);
        }
    }
}
