//! Sets the limits that bound this crate's memory use, whatever the input.

/// The most bytes of a key's name that are buffered. A key with a longer name can still be copied,
/// but its token cannot be computed.
pub const MAX_KEY: usize = 1 << 20;

/// The most bytes of an auxiliary RDB field's name or value that are buffered. The remaining bytes
/// are not interpreted.
pub const MAX_AUX: usize = 1 << 10;

/// The most auxiliary RDB fields that are remembered for one file. Stores write fewer than twenty.
pub const MAX_AUX_FIELDS: usize = 64;

/// The most databases of one store for which keys are counted.
pub const MAX_DATABASES: usize = 1 << 14;

/// The most bytes of an RDB record that are buffered until it is clear whether the record is
/// copied. That is enough for any key up to [`MAX_KEY`], however badly it compresses.
pub const MAX_HELD: usize = 2 * MAX_KEY;

/// The higher limit that applies instead of [`MAX_HELD`] when a restore need not compute the key's
/// token.
pub const MAX_HELD_UNPLACED: usize = 16 * MAX_KEY;

/// The most key hashes that are kept in memory to detect duplicate keys.
pub const MAX_MARKS: usize = 1 << 20;

/// The maximum size of a backup manifest, in bytes. A ring of a thousand nodes needs less than 1
/// MiB.
pub const MAX_MANIFEST: usize = 4 << 20;

/// The most files in a tar snapshot. With SST files of 128 MiB, that is enough for 12 TiB on one
/// node.
pub const MAX_FILES: usize = 100_000;

/// The most bytes of replicated commands in one checksummed record of the archived log. A larger
/// log entry is split into several records.
pub const MAX_RECORD: usize = 1 << 20;
