//! Memory limits of this crate, for any input.

/// Bytes of a key's name that are kept. Longer keys pass, but their owner cannot be computed.
pub const MAX_KEY: usize = 1 << 20;

/// Bytes of an auxiliary field's name or value that are kept; the rest passes unseen.
pub const MAX_AUX: usize = 1 << 10;

/// Auxiliary fields that are remembered. Stores write fewer than twenty.
pub const MAX_AUX_FIELDS: usize = 64;

/// Databases of one store that are counted apart.
pub const MAX_DATABASES: usize = 1 << 14;

/// Bytes of a record that are held until it is clear whether it is copied: a key of any length up
/// to [`MAX_KEY`], however badly it compresses.
pub const MAX_HELD: usize = 2 * MAX_KEY;

/// Replaces [`MAX_HELD`] where a restore need not find the key's owner.
pub const MAX_HELD_UNPLACED: usize = 16 * MAX_KEY;

/// Hashes of keys that are kept in memory because a key may occur twice.
pub const MAX_MARKS: usize = 1 << 20;

/// Bytes of a manifest; a ring of a thousand nodes needs less than 1 MiB.
pub const MAX_MANIFEST: usize = 4 << 20;

/// Files of a tar stream. With tables of 128 MiB, that is enough for 12 TiB on one node.
pub const MAX_FILES: usize = 100_000;

/// Bytes of effects in one record of a segment. A larger entry has several records.
pub const MAX_RECORD: usize = 1 << 20;
