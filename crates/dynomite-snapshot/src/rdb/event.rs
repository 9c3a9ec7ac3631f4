//! The events that a reader reports.

use super::{Checksum, ValueType, Version};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordKind {
    /// An auxiliary field, which holds metadata about the file.
    Aux,
    Function,
    /// A module's data outside of keys.
    ModuleAux,
    /// The database of the keys that follow.
    Select,
    /// How many keys follow, as a hint.
    Resize,
    /// The size of a cluster slot, or slots that Valkey is importing.
    Slot,
    /// A key with its expiry and value.
    Entry,
    /// The end, and the checksum.
    End,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RdbKey {
    pub database: u32,
    pub kind: ValueType,
    /// How the value is written: the type byte.
    pub encoding: u8,
    /// The name, decompressed.
    pub name: Vec<u8>,
    /// Whether `name` is complete, and not truncated at [`MAX_KEY`](crate::limits::MAX_KEY).
    pub whole: bool,
    /// When it expires, in milliseconds since 1970.
    pub expiry: Option<i64>,
    /// Offset of its first byte, including an expiry.
    pub begin: u64,
    /// Offset of the value.
    pub value: u64,
}

/// The item that the reader has just completed.
#[derive(Debug, PartialEq, Eq)]
pub enum RdbEvent<'a> {
    Header(Version),
    /// The first byte of a record was read.
    Began(RecordKind),
    /// An auxiliary field ended.
    Aux {
        /// The name, truncated at its size limit.
        name: &'a [u8],
        /// The value, truncated at its size limit.
        value: &'a [u8],
    },
    /// The keys that follow are in this database.
    Database(u32),
    /// A hint of about how many keys follow.
    Resize {
        keys: u64,
        expiring: u64,
    },
    /// A key was read up to the start of its value.
    Key(&'a RdbKey),
    /// A key's value was read, which completes the key.
    KeyEnded(&'a RdbKey),
    Ended(RecordKind),
    /// The RDB ended. No byte may follow.
    Finished(Checksum),
}
