//! Tracks the selected database of a store connection that many clients share.
//!
//! A store that runs a long script may refuse a `SELECT`, and then execute the next request in the
//! wrong database. So a write waits until its `SELECT` has succeeded. A read is sent at once, and
//! its answer is replaced by the error if the `SELECT` fails. `MULTI` would avoid the wait, but a
//! store that is out of memory refuses it.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{reply, write};

pub(crate) fn select(database: Database) -> Bytes {
    write::strings_reply(["SELECT", &database.in_store().to_string()])
}

/// The state of a connection's `SELECT` commands. Requests are identified by the sequence numbers
/// of their answers.
#[derive(Debug, Default)]
pub(super) struct Selection {
    /// The database of the last `SELECT` that was sent.
    database: Database,
    selects: VecDeque<u64>,
    /// The reads that were sent while a `SELECT` was unanswered.
    early_reads: VecDeque<u64>,
    /// The error of the last answered `SELECT`, if it failed.
    refusal: Option<Bytes>,
}

impl Selection {
    pub(super) fn database(&self) -> Database {
        self.database
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.selects.is_empty()
    }

    /// The error of a failed `SELECT` that has left the connection in an unknown database.
    pub(super) fn failure(&self) -> Option<&Bytes> {
        self.refusal.as_ref().filter(|_| !self.is_pending())
    }

    pub(super) fn needs_select(&self, database: Database) -> bool {
        database != self.database || self.failure().is_some()
    }

    pub(super) fn note_select(&mut self, number: u64, database: Database) {
        self.database = database;
        self.selects.push_back(number);
    }

    pub(super) fn note_early_read(&mut self, number: u64) {
        self.early_reads.push_back(number);
    }

    pub(super) fn admits(&self, number: u64, answer: &Bytes) -> bool {
        self.selects.front() != Some(&number) || *answer == write::OK || reply::is_error(answer)
    }

    /// The answer to pass on for the request with this number; `None` if the request is a `SELECT`.
    #[inline]
    pub(super) fn take(&mut self, number: u64, answer: Bytes) -> Option<Bytes> {
        if self.selects.pop_front_if(|it| *it == number).is_some() {
            self.refusal = reply::is_error(&answer).then_some(answer);
            return None;
        }
        let early = self.early_reads.pop_front_if(|it| *it == number);
        Some(early.and_then(|_| self.refusal.clone()).unwrap_or(answer))
    }
}
