//! A local write, as its author has executed it.

use bytes::Bytes;
use dynomite_protocol::home::DatacenterId;

use super::ledger::Ledger;
use crate::{Expiry, WriteKind};

/// The lower bits of a stamp count the writes of one millisecond.
const COUNTER_BITS: u32 = 12;
/// The lower bits of an author name the start of a replica, and the upper bits its datacenter.
const START_BITS: u32 = 48;
/// Bytes of memory that a pending write takes beside its key and its command.
pub(super) const OVERHEAD: u64 = 384;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Author {
    pub(crate) number: u64,
}

impl Author {
    pub(crate) fn new(datacenter: DatacenterId, incarnation: u64) -> Self {
        let start = (incarnation % (1 << START_BITS)).max(1);
        Self {
            number: u64::from(datacenter.number()) << START_BITS | start,
        }
    }

    /// The same for all authors of a datacenter, and below all of them.
    pub(super) fn datacenter(self) -> Self {
        Self {
            number: self.number >> START_BITS << START_BITS,
        }
    }
}

/// Writes are ordered by their stamps.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteId {
    pub(crate) stamp: u64,
    pub(crate) author: Author,
}

impl WriteId {
    /// The id of a write at this time that follows the write `newest`.
    pub(super) fn after(newest: Self, author: Author, unix_millis: u64) -> Self {
        Self {
            stamp: newest
                .stamp
                .saturating_add(1)
                .max(unix_millis << COUNTER_BITS),
            author,
        }
    }

    /// Stands for an entry of the home's log in [`LocalWrite::includes`]. No datacenter has its author.
    pub(super) fn of_entry(number: u64) -> Self {
        Self {
            stamp: number,
            author: Author::default(),
        }
    }

    pub(super) fn unix_millis(self) -> u64 {
        self.stamp >> COUNTER_BITS
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LocalWrite {
    pub(crate) id: WriteId,
    /// The time that counts against rivals. That of a rescue is the beginning of its key's life.
    pub(crate) time: u64,
    /// See [`KeyWrite`](crate::KeyWrite) for these three.
    pub(crate) key: Bytes,
    pub(crate) kind: WriteKind,
    pub(crate) command: Bytes,
    /// The key's expiry time in the author's draft.
    pub(crate) before: Expiry,
    pub(crate) after: Expiry,
    /// Of a rescue: the writes of other authors, and the entries of the log, that its value has.
    pub(crate) includes: Ledger,
    /// Of an extension: the room that the journal keeps for a rescue of the key.
    pub(crate) reserves: u64,
}

impl LocalWrite {
    pub(super) fn bytes(&self) -> u64 {
        (self.key.len() + self.command.len()) as u64 + OVERHEAD
    }

    /// Of a rescue: whether its value has the result of this write.
    pub(super) fn has_seen(&self, id: WriteId) -> bool {
        self.includes.has(id) || id.author == self.id.author && id < self.id
    }

    /// Of a rescue: the last entry of the log that its value has.
    pub(super) fn last_seen_entry(&self) -> u64 {
        self.includes.last_of(Author::default())
    }

    /// Whether it replaces the value and leaves the expiry time, so that an extension elsewhere still holds.
    pub(super) fn keeps_expiry(&self) -> bool {
        self.kind == WriteKind::Replace
            && self.after == self.before
            && ![Expiry::ABSENT, Expiry::NEVER].contains(&self.after)
    }

    pub(super) fn is_extension(&self) -> bool {
        self.kind == WriteKind::Expire && self.after > self.before
    }

    /// The write in memory of its own. A slice would keep its whole message or file.
    pub(crate) fn detached(self) -> Self {
        Self {
            key: Bytes::copy_from_slice(&self.key),
            command: Bytes::copy_from_slice(&self.command),
            ..self
        }
    }
}
