//! Tracks how far a *chain*, an unbroken series of archived log segments, reaches. The chain's
//! *head* is the small object that stores this, and it decides which log entries may continue the
//! chain.

use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::Term;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Chain, SegmentName, TICK, earlier, time_of};
use crate::manifest::VersionOnly;
use crate::rdb::crc64_of;

const FORMAT_VERSION: u32 = 1;

/// How far a log entry's timestamp may go back before the entry cannot continue the chain. The
/// margin is needed because the clocks of two leaders always differ a little.
const CLOCK_SKEW_MARGIN: SignedDuration = SignedDuration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Head {
    /// Identifies how keys were spread over the nodes when the chain's entries were written
    /// ([`Stamp::layout`]). It changes when keys move between nodes.
    pub layout: u64,
    /// The log entry just before the first entry of the chain.
    pub first: Cursor,
    /// When the chain began.
    pub from: Timestamp,
    /// The last log entry of the chain's last segment.
    pub sealed: Cursor,
    /// The last log entry of the chain. The entries after `sealed` are in no segment, because they
    /// have no writes and the same Raft term as `sealed`.
    pub last: Cursor,
    /// The chain has all writes up to and including this time.
    pub until: Timestamp,
}

#[derive(Deserialize)]
struct StoredHead {
    chain: Head,
    checksum: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeadError {
    #[error(
        "the head has format {0}, which this version cannot read: update the operator and the ring's pods"
    )]
    Newer(u32),
    #[error("the head was changed, moved or damaged after it was written")]
    Damaged,
}

/// Why a log entry cannot continue a chain (an unbroken series of archive segments).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainBreak {
    #[error("the log does not continue the archived entries")]
    Fork,
    #[error("a write has no timestamp")]
    Unstamped,
    #[error("keys have moved between nodes")]
    Layout,
    #[error("the leader's clock went back by more than {} s", CLOCK_SKEW_MARGIN.as_secs())]
    Clock,
}

impl Head {
    /// Creates the head of an empty chain of archive segments, which begins after the log entry
    /// `first`.
    pub fn begin(first: Cursor, stamp: Stamp) -> Self {
        let from = time_of(stamp.unix_millis);
        Self {
            layout: stamp.layout,
            first,
            from,
            sealed: first,
            last: first,
            until: earlier(from, TICK),
        }
    }

    pub fn read(chain: &Chain, bytes: &[u8]) -> Result<Self, HeadError> {
        match serde_json::from_slice(bytes).map(|it: VersionOnly| it.format_version) {
            Ok(FORMAT_VERSION) => {}
            Ok(0) | Err(_) => return Err(HeadError::Damaged),
            Ok(newer) => return Err(HeadError::Newer(newer)),
        }
        let stored = serde_json::from_slice::<StoredHead>(bytes).ok();
        let stored = stored.filter(|it| it.checksum == it.chain.checksum(chain));
        stored.map(|it| it.chain).ok_or(HeadError::Damaged)
    }

    pub fn write(&self, chain: &Chain) -> String {
        let checksum = self.checksum(chain);
        let json = serde_json::json!({"chain": self, "checksum": checksum, "formatVersion": FORMAT_VERSION});
        format!("{json:#}\n")
    }

    fn checksum(&self, chain: &Chain) -> String {
        let Self {
            layout,
            first,
            from,
            sealed,
            last,
            until,
        } = self;
        let key = chain.binding(&chain.head_key());
        let (from, until) = (from.as_millisecond(), until.as_millisecond());
        let text = format!("{key} {layout} {first} {from} {sealed} {last} {until}");
        format!("{:016x}", crc64_of(text.as_bytes()))
    }

    /// Whether the log entry `cursor` is in this chain of archive segments, judging only by the
    /// chain's bounds. A [`Walk`](super::Walk), which reads the segments, checks this exactly.
    pub fn contains(&self, cursor: Cursor) -> bool {
        lies_between(self.first, cursor, self.sealed) || self.ends_with(cursor)
    }

    /// Whether `cursor` is at or after the end of the chain's last segment, so that only empty log
    /// entries follow it.
    pub(super) fn ends_with(&self, cursor: Cursor) -> bool {
        cursor.entry.term == self.last.entry.term && lies_between(self.sealed, cursor, self.last)
    }

    /// Appends the log entry after `last` to the chain, and returns whether the entry must be
    /// stored in an archive segment. If it must, call [`seal`](Self::seal) and upload the segment
    /// before storing this head.
    pub fn extend(&mut self, entry: &ArchivedEntry) -> Result<bool, ChainBreak> {
        let previous = self.last.entry;
        if entry.id.number <= previous.number || !may_follow(previous.term, entry.id.term) {
            return Err(ChainBreak::Fork);
        }
        if let Some(stamp) = entry.stamp {
            // Count the chain as complete only up to one millisecond before this entry, because the
            // next entry may get the same timestamp.
            let until = earlier(time_of(stamp.unix_millis), TICK);
            if stamp.layout != self.layout {
                return Err(ChainBreak::Layout);
            }
            if self.until.duration_since(until) > CLOCK_SKEW_MARGIN {
                return Err(ChainBreak::Clock);
            }
            self.until = self.until.max(until);
        } else if !entry.effects.is_empty() {
            return Err(ChainBreak::Unstamped);
        }
        self.last.entry = entry.id;
        Ok(needs_record(previous.term, entry))
    }

    /// Closes an archive segment with all log entries since the previous segment, and returns its
    /// name. Advances `sealed` to the new segment's end.
    pub fn seal(&mut self, suffix: u64, compressed: bool, encrypted: bool) -> SegmentName {
        SegmentName {
            after: std::mem::replace(&mut self.sealed, self.last),
            last: self.last,
            until: self.until,
            suffix,
            compressed,
            encrypted,
        }
    }
}

/// Whether an archive segment must store this log entry. Empty entries are omitted, except for the
/// first of each Raft term, so that the term of every omitted entry is known.
pub(super) fn needs_record(previous: Term, entry: &ArchivedEntry) -> bool {
    !entry.effects.is_empty() || entry.repairs.is_some() || entry.id.term != previous
}

/// Whether the Raft term `later` may follow `earlier` in a log. Special terms that no election
/// created may appear anywhere.
fn may_follow(earlier: Term, later: Term) -> bool {
    earlier <= later || !later.is_elected()
}

/// Whether the entry `cursor` can be part of a log that runs from `first` to `last`, judging by
/// entry numbers and terms.
pub(super) fn lies_between(first: Cursor, cursor: Cursor, last: Cursor) -> bool {
    let (low, entry, high) = (first.entry, cursor.entry, last.entry);
    let term_fits = if low.term == high.term && low.term.is_elected() {
        entry.term == low.term
    } else {
        may_follow(low.term, entry.term) && may_follow(entry.term, high.term)
    };
    let is_inside = low.number < entry.number && entry.number < high.number && term_fits;
    cursor == first || cursor == last || (cursor.history == last.history && is_inside)
}
