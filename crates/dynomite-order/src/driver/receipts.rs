//! Tracks the entries that a follower confirms to the leader as soon as it receives them, before
//! its store has executed them. It does so only for *infallible* entries, which succeed whatever
//! their keys hold.
//!
//! ```text
//!   log   ... 40 41 42 43 44 45 46       41 to 45 are infallible, and 46 is not
//!              │     │        └ confirmed
//!              │     └ fed
//!              └ applied
//! ```
//!
//! The store gets entry 46 only after it is known to have executed all entries up to 45. So if it
//! rejects 46, no confirmed entry is in doubt.
//! [`rules::receipts`](crate::rules::receipts) says which followers work in this way.

use std::time::Duration;

use dynomite_protocol::order::{LogIndex, Term};

use crate::limits::{APPLY_TIMEOUT, FEED_BYTES, FEED_INTERVAL, INFALLIBLE_RUN, UNAPPLIED_BYTES};
use crate::log::{Entry, Log};
use crate::store::EffectFormat;

#[derive(Debug, Clone, Default)]
pub(super) struct Receipts {
    /// The last entry that was confirmed to the leader before the store executed it. `None` once
    /// the store has caught up.
    confirmed: Option<LogIndex>,
    /// The entries after `run_after`, up to `examined`, are infallible: they succeed whatever their
    /// keys hold.
    run_after: LogIndex,
    examined: LogIndex,
    /// A confirmed entry, and the time by which the store must have executed it.
    deadline: Option<(LogIndex, Duration)>,
    /// Until this time, confirmed entries are collected into the next batch for the store.
    next_feed: Duration,
    is_collecting: bool,
}

impl Receipts {
    /// The initial state for a log that was replaced, and now ends at `last`.
    pub(super) fn after(last: LogIndex) -> Self {
        let mut new = Self::default();
        new.interrupt(last);
        new
    }

    pub(super) fn confirmed(&self) -> Option<LogIndex> {
        self.confirmed
    }

    pub(super) fn note_applied(&mut self, applied: LogIndex) {
        self.confirmed.take_if(|it| *it <= applied);
        self.deadline.take_if(|(it, _)| *it <= applied);
    }

    /// Stops confirming entries ahead of the store. That resumes once the store has executed a new
    /// sequence of entries that cannot fail.
    pub(super) fn interrupt(&mut self, last: LogIndex) {
        (self.run_after, self.examined, self.is_collecting) = (last, last, false);
    }

    /// Checks which of the new entries cannot fail in the store. Only entries of `term` qualify,
    /// because only that term's leader is known to run the same store version as this replica.
    pub(super) fn examine(&mut self, format: &dyn EffectFormat, log: &Log, term: Term) {
        let is_infallible = |it: &Entry| {
            it.id.term == term
                && !it.ends
                && it.repairs().is_none()
                && format.is_infallible(&it.effects)
        };
        if let Some(entry) = log.after(self.examined).rfind(|it| !is_infallible(it)) {
            self.run_after = entry.id.number;
        }
        self.examined = log.last();
    }

    /// Confirms the whole log ahead of the store, if the store keeps up and none of the entries
    /// that it has yet to execute can fail.
    pub(super) fn confirm(&mut self, now: Duration, log: &Log, applied: LogIndex, fed: LogIndex) {
        self.is_collecting = false;
        if self.deadline.is_some_and(|(_, at)| now > at) {
            return self.interrupt(log.last());
        }
        let is_in_run = (self.run_after + INFALLIBLE_RUN..log.last()).contains(&applied);
        if !is_in_run || log.bytes_after(applied) > UNAPPLIED_BYTES {
            return;
        }
        self.confirmed = Some(log.last());
        self.deadline
            .get_or_insert((log.last(), now + APPLY_TIMEOUT));
        if log.has_effects_after(fed) {
            self.is_collecting = now < self.next_feed && log.bytes_after(fed) < FEED_BYTES;
            if !self.is_collecting {
                self.next_feed = now + FEED_INTERVAL;
            }
        }
    }

    pub(super) fn collects_until(&self) -> Option<Duration> {
        self.is_collecting.then_some(self.next_feed)
    }

    /// The last entry that may be sent to the store now, or `None` for no limit. There is a limit
    /// while the store could reject a later entry, because that would cast doubt on entries that
    /// are already confirmed to the leader.
    pub(super) fn barrier(&self) -> Option<LogIndex> {
        self.confirmed.filter(|it| *it < self.run_after)
    }
}
