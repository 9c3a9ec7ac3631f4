//! Stops a follower's `RocksDB` compactions from deleting keys that still exist on the leader.
//!
//! A compaction drops every key that has expired by the local clock, and then the key's elements.
//! The leader may have extended the key's TTL in the meantime (a [`Renewal`]). Replicating that
//! change restores the key's metadata, but not its elements. So compactions are disabled while a
//! store lags. Some cannot be prevented, as in a partition. Such a compaction does harm only if the
//! key had expired here and the compaction ended after the renewal.

use bytes::Buf as _;

use super::layout::{Metadata, split_key};
use super::write_batch::{Operation, Record, records};
use crate::store::own::limits::SECOND;

/// The Kvrocks setting that pauses compactions.
pub(super) const HOLD: &str = "rocksdb.disable_auto_compactions";
/// The name of the function library in which the engine saves a [`LastCompaction`] in the store's
/// files.
pub(super) const LAST_COMPACTION: &str = "dynomite.io/compaction";

/// How long a store must lag before its compactions are paused. Changing the setting stalls the
/// store, so a short lag, as in an election, must not change it.
const HOLD_DELAY_TICKS: u32 = 2 * SECOND;
/// The margin for comparing times. Clocks may differ by this much without being corrected, and the
/// store's compaction count is polled at this interval.
const CLOCK_MARGIN_MS: u64 = 1000;

/// The prefix of the note (log data in a write batch) that Kvrocks writes for a command that works
/// on every type of key, such as `EXPIRE`.
pub(super) const ANY_TYPE: &[u8] = b"0 ";
/// The prefix of the engine's note for a [`Renewal`]. It begins like Kvrocks' own note, so that the
/// renewal is recognised again if the write batch is replayed.
const RENEWAL: &[u8] = b"0 at";

/// Marks a change of a collection's TTL. The leader puts this note into a `RocksDB` write batch,
/// before a record that changes only the TTL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Renewal {
    /// When the TTL was changed; `None` if this is the first TTL of a new collection.
    at_millis: Option<u64>,
}

impl Renewal {
    pub(super) fn new(record: Record<'_>, now_millis: u64) -> Option<Self> {
        let age = now_millis.abs_diff(Metadata::of(record)?.created_at_millis()?);
        Some(Self {
            at_millis: (age > CLOCK_MARGIN_MS).then_some(now_millis),
        })
    }

    pub(super) fn of(note: Record<'_>) -> Option<Self> {
        let text = (note.operation == Operation::Note).then_some(note.value)?;
        Some(Self {
            at_millis: text.strip_prefix(RENEWAL)?.try_get_u64().ok(),
        })
    }

    pub(super) fn note(self) -> Vec<u8> {
        let time = self.at_millis.into_iter().flat_map(u64::to_be_bytes);
        RENEWAL.iter().copied().chain(time).collect()
    }

    pub(super) fn shifted(self, ahead_ms: i64) -> Self {
        Self {
            at_millis: self.at_millis.map(|it| it.saturating_add_signed(ahead_ms)),
        }
    }
}

/// The keys whose TTL a write batch changes, each with the time of its [`Renewal`].
pub(super) fn renewals(batch: &[u8]) -> impl Iterator<Item = (&[u8], Option<u64>)> {
    let mut before = None;
    records(batch).filter_map(move |record| {
        let renewal = std::mem::replace(&mut before, Renewal::of(record))?;
        Some((split_key(record)?.0, renewal.at_millis))
    })
}

/// Whether an event at `millis` came so long after a key's TTL was extended that a compaction may
/// have dropped the key in between.
pub(super) fn is_late(millis: u64, renewed_at: u64) -> bool {
    millis.saturating_sub(renewed_at) > CLOCK_MARGIN_MS
}

/// The store's count of compactions, and when the engine first saw that count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LastCompaction {
    count: u64,
    seen_at_millis: u64,
}

impl LastCompaction {
    const FORMAT: &str = "1 ";

    /// Parses the saved text. To be safe, an unreadable text counts as a compaction that has just
    /// ended.
    pub(super) fn parse(text: &[u8], now_millis: u64) -> Self {
        let numbers = || {
            let (count, at) = str::from_utf8(text)
                .ok()?
                .strip_prefix(Self::FORMAT)?
                .split_once(' ')?;
            Some((count.parse().ok()?, at.parse().ok()?))
        };
        let (count, seen_at_millis) = numbers().unwrap_or((0, now_millis));
        Self {
            count,
            seen_at_millis,
        }
    }

    pub(super) fn text(self) -> String {
        format!("{}{} {}", Self::FORMAT, self.count, self.seen_at_millis)
    }

    /// Records the store's compaction count, and returns whether it has changed. A store counts
    /// from 0 after each restart.
    pub(super) fn note_count(&mut self, count: u64, now_millis: u64) -> bool {
        let is_news = std::mem::replace(&mut self.count, count) != count;
        if is_news && count > 0 {
            self.seen_at_millis = now_millis;
        }
        is_news
    }

    pub(super) fn may_have_dropped(self, renewed_at: u64) -> bool {
        is_late(self.seen_at_millis, renewed_at)
    }
}

/// How many timer ticks have passed since the store was last in sync with its leader; `None` if it
/// has not been in sync yet.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Lag(Option<u32>);

impl Lag {
    pub(super) fn tick(&mut self, is_in_sync: bool) {
        self.0 = if is_in_sync {
            Some(0)
        } else {
            self.0.map(|it| it.saturating_add(1))
        };
    }

    /// The value that the setting [`HOLD`], which pauses compactions, should have; `None` if the
    /// current value may stay.
    pub(super) fn setting(self) -> Option<&'static str> {
        match self.0 {
            Some(0) => Some("no"),
            Some(1..HOLD_DELAY_TICKS) => None,
            _ => Some("yes"),
        }
    }
}
