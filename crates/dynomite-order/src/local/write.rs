//! A local write, and its timestamp from a hybrid logical clock.
//!
//! The *author* is the start of the replica that has answered the write. If its clock says 100 ms and it knows
//! a write of 105 ms, its next write gets 105 ms and a higher counter.

use bytes::Bytes;
use dynomite_protocol::home::DatacenterId;
use dynomite_protocol::order::LogIndex;

use super::store::{Expiry, WriteKind};
use super::versions::VersionVector;
use crate::interface::NodeId;

/// The lower bits of a timestamp count the writes of one millisecond.
const COUNTER_BITS: u32 = 12;
/// The lower bits of an author name the start of a replica, and the upper bits its datacenter.
const START_BITS: u32 = 48;
/// Bytes of memory that a pending write takes beside its key and its command.
pub(super) const OVERHEAD: u64 = 384;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Author {
    pub number: u64,
}

impl Author {
    pub(super) fn new(datacenter: DatacenterId, incarnation: NodeId) -> Self {
        let start = (incarnation.0 % (1 << START_BITS)).max(1);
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

/// Writes are ordered by their timestamps.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WriteId {
    pub timestamp: u64,
    pub author: Author,
}

impl WriteId {
    /// The id of a write at this time that follows the write `newest`.
    pub(super) fn after(newest: Self, author: Author, unix_millis: u64) -> Self {
        Self {
            timestamp: newest
                .timestamp
                .saturating_add(1)
                .max(unix_millis << COUNTER_BITS),
            author,
        }
    }

    /// Stands for an entry of the home's log in [`LocalWrite::includes`]. No datacenter has its author.
    pub(super) fn of_entry(number: LogIndex) -> Self {
        Self {
            timestamp: number.0,
            author: Author::default(),
        }
    }

    pub(super) fn unix_millis(self) -> u64 {
        self.timestamp >> COUNTER_BITS
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalWrite {
    pub id: WriteId,
    /// The time that counts against concurrent writes. That of a rescue is the beginning of its key's life.
    pub time: u64,
    /// See [`KeyWrite`](crate::KeyWrite) for these three.
    pub key: Bytes,
    pub kind: WriteKind,
    pub command: Bytes,
    /// The key's expiry time in the author's overlay.
    pub before: Expiry,
    pub after: Expiry,
    /// Of a rescue: the writes of other authors, and the entries of the log, that its value has.
    pub includes: VersionVector,
    /// Of an extension: the room that the journal keeps for a rescue of the key.
    pub reserves: u64,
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
    pub(super) fn last_seen_entry(&self) -> LogIndex {
        LogIndex(self.includes.last_of(Author::default()))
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
    pub(super) fn detached(self) -> Self {
        Self {
            key: Bytes::copy_from_slice(&self.key),
            command: Bytes::copy_from_slice(&self.command),
            ..self
        }
    }
}
