//! Defines a *local write*, which a datacenter acknowledges before the home has it. Its timestamp
//! comes from a hybrid logical clock.
//!
//! The *author* is the replica process that has answered the write. A restarted replica is a new
//! author. If an author's clock says 100 ms and it knows a write from 105 ms, its next write gets
//! 105 ms and a higher counter.

use bytes::Bytes;
use dynomite_protocol::home::DatacenterId;
use dynomite_protocol::order::LogIndex;

use super::store::{Expiry, WriteKind};
use super::versions::VersionVector;
use crate::interface::NodeId;

/// The lower bits of a timestamp count the writes of one millisecond.
const COUNTER_BITS: u32 = 12;
/// This many lower bits of an author identify one run of the replica's process. The upper bits
/// identify its datacenter.
const START_BITS: u32 = 48;
/// Bytes of memory that a pending write uses in addition to its key and its command.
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

    /// The value that represents this author's datacenter. It sorts below all authors of that
    /// datacenter.
    pub(super) fn datacenter(self) -> Self {
        Self {
            number: self.number >> START_BITS << START_BITS,
        }
    }
}

/// Identifies a local write. Ids sort by timestamp, and then by the replica that has answered the
/// write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WriteId {
    pub timestamp: u64,
    pub author: Author,
}

impl WriteId {
    /// The id for a new write at this time, which sorts after the write `newest`.
    pub(super) fn after(newest: Self, author: Author, unix_millis: u64) -> Self {
        Self {
            timestamp: newest
                .timestamp
                .saturating_add(1)
                .max(unix_millis << COUNTER_BITS),
            author,
        }
    }

    /// Returns a pseudo-id for an entry of the home's log, so that the version vector
    /// [`LocalWrite::includes`] can cover log entries too. The id's author belongs to no
    /// datacenter.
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
    /// The time that decides conflicts with other datacenters' writes, by last-writer-wins. For a
    /// *rescue* (a copy of a key's value that restores the key if it has expired at the home), it
    /// is the time when the key was last created or replaced.
    pub time: u64,
    /// The key, the kind of write and its command, as in [`KeyWrite`](crate::KeyWrite).
    pub key: Bytes,
    pub kind: WriteKind,
    pub command: Bytes,
    /// The key's expiry time before and after the write, at the replica that has answered the
    /// write.
    pub before: Expiry,
    pub after: Expiry,
    /// For a rescue: the writes of other authors, and the log entries, that its value includes.
    pub includes: VersionVector,
    /// For a TTL extension: the journal space to reserve for a rescue of the key.
    pub reserves: u64,
}

impl LocalWrite {
    pub(super) fn bytes(&self) -> u64 {
        (self.key.len() + self.command.len()) as u64 + OVERHEAD
    }

    /// For a rescue (a saved copy of a key's value): whether the value includes the result of the
    /// write `id`.
    pub(super) fn has_seen(&self, id: WriteId) -> bool {
        self.includes.has(id) || id.author == self.id.author && id < self.id
    }

    /// For a rescue: the last log entry that its value includes.
    pub(super) fn last_seen_entry(&self) -> LogIndex {
        LogIndex(self.includes.last_of(Author::default()))
    }

    /// Whether the write replaces the value but keeps the TTL, so that a TTL extension from another
    /// datacenter still applies.
    pub(super) fn keeps_expiry(&self) -> bool {
        self.kind == WriteKind::Replace
            && self.after == self.before
            && ![Expiry::ABSENT, Expiry::NEVER].contains(&self.after)
    }

    pub(super) fn is_extension(&self) -> bool {
        self.kind == WriteKind::Expire && self.after > self.before
    }

    /// Copies the write into its own buffers. A slice would keep its whole message or file in
    /// memory.
    pub(super) fn detached(self) -> Self {
        Self {
            key: Bytes::copy_from_slice(&self.key),
            command: Bytes::copy_from_slice(&self.command),
            ..self
        }
    }
}
