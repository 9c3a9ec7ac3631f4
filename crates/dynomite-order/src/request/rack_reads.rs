//! Quorum reads that a follower answers from its own store, so that their values stay in its rack.
//!
//! ```text
//!   follower's store      follower                         leader
//!         │◀── GET a, GET b ─│ has applied entry 40           │
//!         │─── "1", nil ────▶│── GET b, a read index ────────▶│ executes GET b
//!                            │◀─ entry 43: nil, the index ────│
//!                            │ commits 43; no entry after 40 has written a
//!                            ▼ answers "1", and nil
//! ```
//!
//! The *read index* is the leader's last entry after it was asked. So it lies after every acknowledged write,
//! and after all that the follower's store had executed. With more than three voters it is a new entry, whose
//! commit shows that the leader still led. Once the index is committed, the follower's answer equals the
//! leader's, unless an entry since the read has written one of its keys.
//!
//! The store is asked first, so a read that only the leader can answer travels with the request for the index.
//! The store need not have the latest entries, so a follower goes on confirming them on receipt.

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;
use dynomite_protocol::order::LogIndex;

use super::recent_writes::RecentWrites;
use crate::interface::{Attempt, Operation};
use crate::limits::WINDOW_BYTES;
use crate::store::{Dialect as _, ReadTicket, Store};

/// The origin of a request for a read index. No coordinator has this id.
pub(super) const READ_INDEX: u64 = 0;

/// What the own store's work costs, in the bytes that would cross between racks for the same processor time.
/// Beside writes, a small answer comes from the leader for free, because the two exchange messages anyway.
const COST_OF_MISS: i64 = 128;
const COST_OF_CONFLICT: i64 = 1024;
const COST_BESIDE_WRITES: i64 = 2048;
/// The least credit at each tick, and the most.
const FIRST_CREDIT: i64 = 4096;
const MOST_CREDIT: i64 = 16 << 10;

/// Bytes of answers that wait for their index, if many large answers arrive at once. The leader refuses more.
const HELD_BYTES: u64 = 256 << 20;

/// The own store's answer to a read.
#[derive(Debug, Clone)]
pub(super) struct OwnAnswer {
    pub reply: Bytes,
    /// The store had executed at least this entry.
    pub applied: LogIndex,
    /// The first request for an index that leaves after this answer has at least this id.
    pub request: u64,
}

/// What becomes of a read that its coordinator allows in the rack.
pub(super) enum Offer {
    Taken,
    ForLeader,
    /// The store has enough open reads.
    Later,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct RackReads {
    /// The follower's attempt, while it [may read](crate::rules::rack_reads).
    attempt: Option<Attempt>,
    /// Counts the changes of `attempt`, so that no earlier answer of the store counts.
    period: u64,
    writes: RecentWrites,
    /// The bytes of all answers of the store: so far, at the last request for an index, and at the last
    /// request that has its index. They also serve as the ids of those requests.
    read: u64,
    asked: u64,
    indexed: u64,
    /// The bytes that have stayed in the rack, less their costs. While it is negative, reads go straight to the leader.
    credit: i64,
    /// The last write at the time of the last request.
    written: LogIndex,
    answered: u64,
}

impl RackReads {
    /// Returns whether the reads that have begun must go to the leader.
    pub(super) fn set_attempt(&mut self, attempt: Option<Attempt>) -> bool {
        let has_changed = self.attempt != attempt;
        if has_changed {
            (self.attempt, self.period) = (attempt, self.period + 1);
            (self.asked, self.indexed) = (self.read, self.read);
            self.writes.clear();
        }
        has_changed
    }

    pub(super) fn is_useful(&self) -> bool {
        self.attempt.is_some() && self.credit >= 0 && self.read - self.indexed < WINDOW_BYTES
    }

    pub(super) fn writes_mut(&mut self) -> &mut RecentWrites {
        &mut self.writes
    }

    pub(super) fn offer<S: Store>(
        &mut self,
        read: &Operation,
        applied: LogIndex,
        store: &mut S,
    ) -> Offer {
        if !self.is_useful() || !store.may_read(&read.payload) {
            return Offer::ForLeader;
        }
        // A key that has just been written will probably be written again.
        if self
            .writes
            .has_recent(applied, || S::Dialect::keys(&read.payload))
        {
            self.credit -= COST_OF_MISS;
            return Offer::ForLeader;
        }
        let ticket = ReadTicket {
            origin: read.origin,
            id: read.id,
            applied,
            period: self.period,
        };
        if store.read(ticket, &read.payload) {
            Offer::Taken
        } else {
            Offer::Later
        }
    }

    pub(super) fn expects(&self, ticket: ReadTicket) -> bool {
        ticket.period == self.period
    }

    pub(super) fn take_answer(
        &mut self,
        ticket: ReadTicket,
        reply: Option<Bytes>,
    ) -> Option<OwnAnswer> {
        let held = self.read - self.indexed;
        let Some(reply) = reply.filter(|it| held + it.len() as u64 <= HELD_BYTES) else {
            self.credit -= COST_OF_MISS;
            return None;
        };
        self.read += reply.len().max(1) as u64;
        Some(OwnAnswer {
            reply,
            applied: ticket.applied,
            request: self.read,
        })
    }

    /// One request serves all answers that wait. It is an ordinary read, which mostly has no payload. While a request is
    /// open, the next leaves only with other operations.
    pub(crate) fn take_request(
        &mut self,
        attempt: Option<Attempt>,
        has_company: bool,
        store: &mut impl Store,
    ) -> Option<Operation> {
        let may_ask = attempt == self.attempt && (has_company || self.indexed >= self.asked);
        if !may_ask || self.asked == self.read {
            return None;
        }
        self.asked = self.read;
        if std::mem::replace(&mut self.written, self.writes.last()) < self.writes.last() {
            self.credit -= COST_BESIDE_WRITES;
        }
        Some(Operation {
            hints: ExecutionHints::NONE,
            origin: READ_INDEX,
            id: self.read,
            quorum: true,
            write: false,
            payload: store.take_uses(),
            repeatable: true,
            local: false,
            in_rack: false,
            retries: 0,
        })
    }

    pub(super) fn note_index(&mut self, request: u64) {
        self.indexed = self.indexed.max(request);
    }

    /// Whether the leader would give this answer at the end of the log.
    pub(super) fn still_holds(
        &mut self,
        answer: &OwnAnswer,
        keys: impl FnOnce() -> Vec<Bytes>,
    ) -> bool {
        let holds = !self.writes.has_after(answer.applied, keys);
        let bytes = answer.reply.len().try_into().unwrap_or(MOST_CREDIT);
        let gain = if holds { bytes } else { -COST_OF_CONFLICT };
        self.credit = (self.credit + gain).min(MOST_CREDIT);
        self.answered += u64::from(holds);
        holds
    }

    /// Tries the store again, and repeats a request that the leader may have dropped.
    pub(crate) fn tick(&mut self) {
        self.credit = self.credit.max(FIRST_CREDIT);
        self.asked = self.indexed;
    }

    pub(crate) fn answered(&self) -> u64 {
        self.answered
    }
}
