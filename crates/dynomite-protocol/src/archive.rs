//! Committed entries as an archive keeps them, so that the data of any moment can be rebuilt.

use bytes::Bytes;

use crate::order::EntryId;

/// The time at which a leader wrote an entry, and the ring's key layout at that time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The time by the leader's clock: after the entry's writes were executed, and before they were
    /// answered.
    pub unix_millis: u64,
    /// Identifies how keys are spread over groups. An entry can be replayed only onto a snapshot
    /// with the same layout.
    pub layout: u64,
}

/// A committed entry, without the replies to clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchivedEntry {
    pub id: EntryId,
    /// May be absent if the entry has no effects. An entry that has effects but no stamp cannot be
    /// archived.
    pub stamp: Option<Stamp>,
    /// Present in a repair entry, which sets the current values of all keys that this many
    /// preceding entries wrote.
    pub repairs: Option<u64>,
    /// The commands that a replica executes. They use the store's database numbers, not the
    /// clients'.
    pub effects: Bytes,
}
