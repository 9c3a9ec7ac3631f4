//! Defines the events that the streaming RDB reader reports as it parses a file.

use super::{Checksum, ValueType, Version};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordKind {
    /// An auxiliary field, which holds metadata about the file.
    Aux,
    Function,
    /// A module's data outside of keys.
    ModuleAux,
    /// The number of the database to which the following keys belong.
    Select,
    /// A hint of how many keys follow.
    Resize,
    /// The size of a cluster slot, or slots that Valkey is importing.
    Slot,
    /// A key with its expiry and value.
    Entry,
    /// The end marker of the file, followed by the checksum.
    End,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RdbKey {
    pub database: u32,
    pub kind: ValueType,
    /// The RDB type byte, which says how the value is encoded.
    pub encoding: u8,
    /// The name, decompressed.
    pub name: Vec<u8>,
    /// Whether `name` is complete, and not truncated at [`MAX_KEY`](crate::limits::MAX_KEY).
    pub whole: bool,
    /// When the key expires, in milliseconds since 1970.
    pub expiry: Option<i64>,
    /// The offset in the file at which the key's record begins, including any expiry time.
    pub begin: u64,
    /// The offset in the file at which the value begins.
    pub value: u64,
}

/// An element of the RDB file that the reader has just finished parsing.
#[derive(Debug, PartialEq, Eq)]
pub enum RdbEvent<'a> {
    Header(Version),
    /// The first byte of an RDB record was read, which gives the record's kind.
    Began(RecordKind),
    /// An auxiliary field, which holds metadata about the file, was read completely.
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
