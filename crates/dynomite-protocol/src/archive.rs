//! Defines the form in which committed log entries are archived for point-in-time recovery.

use bytes::Bytes;

use crate::order::EntryId;

/// The time at which a leader wrote a log entry, and how keys were sharded at that time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The time by the leader's clock: after the entry's writes were executed, and before they were
    /// answered.
    pub unix_millis: u64,
    /// Identifies how keys are sharded over the tokens. An entry can be replayed only onto a
    /// snapshot with the same layout.
    pub layout: u64,
}

/// A committed log entry as the archive stores it, without the replies to clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchivedEntry {
    pub id: EntryId,
    /// When the entry was written. May be absent if the entry has no commands in `effects`. An
    /// entry that has commands but no time cannot be archived.
    pub stamp: Option<Stamp>,
    /// `Some(n)` if this entry repairs the replicas' data. It then sets the current values of all
    /// keys that the `n` preceding entries wrote.
    pub repairs: Option<u64>,
    /// The commands that a replica executes to apply the entry. They use the store's database
    /// numbers, which can differ from the numbers that clients select.
    pub effects: Bytes,
}
