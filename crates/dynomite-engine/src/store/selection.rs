//! The database of a shared connection.
//!
//! A store that runs a long script may refuse a `SELECT`, and take the next request. So a write waits until its
//! `SELECT` has succeeded. A read goes at once, and gets the error of its `SELECT` if there is one.
//! `MULTI` would spare that wait, but a full store refuses it.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{reply, write};

pub(crate) fn select(database: Database) -> Bytes {
    write::strings_reply(["SELECT", &database.in_store().to_string()])
}

/// Requests are named by the numbers of their answers.
#[derive(Debug, Default)]
pub(super) struct Selection {
    /// That of the last `SELECT`.
    database: Database,
    selects: VecDeque<u64>,
    /// The reads that were sent behind an unanswered `SELECT`.
    early_reads: VecDeque<u64>,
    /// The answer to the last answered `SELECT`, if that has failed.
    refusal: Option<Bytes>,
}

impl Selection {
    pub(super) fn database(&self) -> Database {
        self.database
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.selects.is_empty()
    }

    /// The error that has left the connection in an unknown database.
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

    /// The answer for the request with this number; `None` if that is a `SELECT`.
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
