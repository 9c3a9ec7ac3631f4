//! Committed entries as an archive keeps them, so that the data of any moment can be rebuilt.

use bytes::Bytes;

use crate::order::EntryId;

/// When a leader has written an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// By the leader's clock: after the entry's writes were executed, and before they were answered.
    pub unix_millis: u64,
    /// Identifies how keys are spread over groups. A snapshot fits only the entries of its own layout.
    pub layout: u64,
}

/// A committed entry without its answers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchivedEntry {
    pub id: EntryId,
    /// Entries without effects may have none. Effects without a stamp cannot be archived.
    pub stamp: Option<Stamp>,
    /// Present in a repair entry: it gives their values to all keys of so many entries before it.
    pub repairs: Option<u64>,
    /// Commands for a replica, with the store's numbers of databases.
    pub effects: Bytes,
}
