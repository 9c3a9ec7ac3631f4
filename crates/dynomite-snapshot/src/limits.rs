//! Memory limits of this crate, for any input.

/// The most bytes of a key's name that are buffered. Longer keys pass through, but their owner
/// cannot be computed.
pub const MAX_KEY: usize = 1 << 20;

/// The most bytes of an auxiliary field's name or value that are buffered. The rest passes through
/// unread.
pub const MAX_AUX: usize = 1 << 10;

/// Auxiliary fields that are remembered. Stores write fewer than twenty.
pub const MAX_AUX_FIELDS: usize = 64;

/// The most databases of one store for which keys are counted.
pub const MAX_DATABASES: usize = 1 << 14;

/// The most bytes of a record that are buffered until it is clear whether the record is copied.
/// That is enough for any key up to [`MAX_KEY`], however badly it compresses.
pub const MAX_HELD: usize = 2 * MAX_KEY;

/// Replaces [`MAX_HELD`] where a restore need not find the key's owner.
pub const MAX_HELD_UNPLACED: usize = 16 * MAX_KEY;

/// The most key hashes that are kept in memory to detect duplicate keys.
pub const MAX_MARKS: usize = 1 << 20;

/// Bytes of a manifest; a ring of a thousand nodes needs less than 1 MiB.
pub const MAX_MANIFEST: usize = 4 << 20;

/// Files of a tar stream. With tables of 128 MiB, that is enough for 12 TiB on one node.
pub const MAX_FILES: usize = 100_000;

/// The most bytes of replicated commands in one record of a segment. A larger log entry has several
/// records.
pub const MAX_RECORD: usize = 1 << 20;
