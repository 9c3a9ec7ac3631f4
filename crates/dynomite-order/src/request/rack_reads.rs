//! Implements follower reads, also called rack reads. A follower answers a quorum read from its own
//! store, so that the values do not cross racks.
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
//! The *read index* is the leader's last entry when the follower's request arrives. So it covers
//! every acknowledged write, and all entries that the follower's store had executed. With more than
//! three voters it is a new entry, whose commit shows that the leader was not deposed. Once the
//! read index is committed, the follower's answer equals the leader's, unless an entry since the
//! read has written one of its keys.
//!
//! The follower asks its store first, so a read that only the leader can answer is sent together
//! with the read index request. The store need not have the latest entries, so the follower can
//! continue to confirm entries before its store has executed them.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;
use dynomite_protocol::order::LogIndex;

use super::recent_writes::RecentWrites;
use crate::interface::{Attempt, Operation};
use crate::limits::WINDOW_BYTES;
use crate::store::{Dialect as _, ReadTicket, Store};

/// The sender id that marks a request for a read index. No engine has this id.
pub(super) const READ_INDEX: u64 = 0;

/// The costs that decide whether follower reads pay off. Each is given as the bytes that could
/// cross between racks for the same CPU time.
///
/// A *miss* is a read that goes to the leader after all. A *conflict* is an answer that a write has
/// invalidated. The third cost applies to a read index request while there are writes. Leader and
/// follower then exchange messages anyway, so a small answer from the leader would be almost free.
const COST_OF_MISS: i64 = 128;
const COST_OF_CONFLICT: i64 = 1024;
const COST_BESIDE_WRITES: i64 = 2048;
/// Bounds for the *credit*, the bytes that follower reads have saved, less their costs. Each tick
/// raises the credit to at least the first value, and it never exceeds the second.
const FIRST_CREDIT: i64 = 4096;
const MOST_CREDIT: i64 = 16 << 10;

/// Limit on the bytes of answers that wait for their read index, in case many large answers arrive
/// at once. Further reads go to the leader.
const HELD_BYTES: u64 = 256 << 20;

/// The answer of the follower's store to a read.
#[derive(Debug, Clone)]
pub(super) struct OwnAnswer {
    pub reply: Bytes,
    /// The store had executed at least the entries up to this index when it answered.
    pub applied: LogIndex,
    /// The lowest id of a read index request that can validate this answer. Every request that is
    /// sent after this answer has at least this id.
    pub request: u64,
}

/// The decision whether a follower's own store executes a read, or the leader does.
pub(super) enum Offer {
    Taken,
    ForLeader,
    /// The store has too many reads in flight, so this read is offered again later.
    Later,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct RackReads {
    /// The id of the follower's replication session with its leader. `None` unless [follower reads
    /// are allowed](crate::rules::rack_reads).
    attempt: Option<Attempt>,
    /// Counts the changes of `attempt`, so that answers from before a change are ignored.
    period: u64,
    writes: RecentWrites,
    /// Running totals of the bytes that the store has answered. `read` is the current total,
    /// `asked` the total at the last read index request, and `indexed` the total at the last
    /// request that the leader has answered. These totals also serve as the ids of those requests.
    read: u64,
    asked: u64,
    indexed: u64,
    /// The bytes that follower reads have kept in the rack, less their costs. While this is
    /// negative, reads go straight to the leader.
    credit: i64,
    /// The last entry that had written a key at the time of the last read index request. It shows
    /// whether there were writes between two requests.
    written: LogIndex,
    answered: u64,
}

impl RackReads {
    /// Sets the id of the replication session with the leader. Returns whether it has changed. If
    /// so, the follower reads in progress must go to the leader.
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
        // Send the read to the leader if its key has just been written. The key will probably be
        // written again, which would invalidate this store's answer.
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

    /// Returns the next request for the leader's read index, if one is due. One request validates
    /// all waiting answers. It has the form of an ordinary read, usually without a payload. While a
    /// request is in flight, the next is sent only together with other operations (`has_company`).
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
            allows_follower_read: false,
            retries: 0,
            issued_at: Duration::ZERO,
        })
    }

    pub(super) fn note_index(&mut self, request: u64) {
        self.indexed = self.indexed.max(request);
    }

    /// Whether the answer is still valid: no entry in the log has written its keys since the read.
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

    /// Raises `credit`, so that follower reads are tried again even if they did not pay off. Also
    /// repeats a read index request that the leader may have dropped.
    pub(crate) fn tick(&mut self) {
        self.credit = self.credit.max(FIRST_CREDIT);
        self.asked = self.indexed;
    }

    pub(crate) fn answered(&self) -> u64 {
        self.answered
    }
}
