//! Lists the settings that a user may set for Kvrocks and memcached, which get their settings only
//! at startup.
//!
//! Such a store would reject an invalid value only after its pod has been replaced, so each value
//! is validated in advance against a [`Shape`]. Settings that are not listed concern files, memory
//! or replication, and only the sidecar and the engine set them.

use std::fmt;

use Shape::{Factor, Number, Size, Word};

/// The name of a setting, and its valid values.
pub type ListedSetting = (&'static str, Shape);

/// The valid values of a setting. All ranges are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Number(i32, i32),
    Word(&'static [&'static str]),
    /// A size in mebibytes, as in `2m`. The store fails to start if the size exceeds half of its
    /// memory.
    Size(i32, i32),
    /// The ratio between memcached's consecutive slab sizes. It has a minimum, because memcached
    /// has only 63 slab sizes. With too small a ratio, the largest size is small too, and every
    /// item above it uses half a mebibyte.
    Factor,
}

const SWITCH: Shape = Word(&["yes", "no"]);

pub(super) const KVROCKS: &[ListedSetting] = &[
    ("json-max-nesting-depth", Number(1, 4096)),
    ("json-storage-format", Word(&["json", "cbor"])),
    ("log-level", Word(&["debug", "info", "warning", "error"])),
    ("max-bitmap-to-string-mb", Number(0, 512)),
    ("max-io-mb", Number(0, 100_000)),
    ("max-replication-mb", Number(0, 100_000)),
    ("rocksdb.blob_garbage_collection_age_cutoff", Number(0, 100)),
    ("rocksdb.block_size", Number(1024, 1 << 20)),
    ("rocksdb.compaction_readahead_size", Number(0, 64 << 20)),
    (
        "rocksdb.compression",
        Word(&["no", "snappy", "lz4", "zstd", "zlib"]),
    ),
    ("rocksdb.compression_level", Number(1, 9)),
    ("rocksdb.compression_start_level", Number(0, 6)),
    ("rocksdb.enable_blob_files", SWITCH),
    ("rocksdb.level0_file_num_compaction_trigger", Number(1, 16)),
    ("rocksdb.max_background_compactions", Number(1, 32)),
    ("rocksdb.max_background_flushes", Number(1, 32)),
    (
        "rocksdb.max_bytes_for_level_base",
        Number(1 << 20, i32::MAX),
    ),
    ("rocksdb.max_bytes_for_level_multiplier", Number(2, 100)),
    ("rocksdb.max_open_files", Number(64, 1_000_000)),
    ("rocksdb.max_subcompactions", Number(1, 16)),
    ("rocksdb.min_blob_size", Number(0, i32::MAX)),
    ("rocksdb.rate_limiter_auto_tuned", SWITCH),
    ("rocksdb.read_options.async_io", SWITCH),
    ("rocksdb.target_file_size_base", Number(1, 1024)),
    ("rocksdb.write_options.sync", SWITCH),
    ("slowlog-log-slower-than", Number(-1, i32::MAX)),
    ("slowlog-max-len", Number(0, 100_000)),
];

/// The settings that a user may set for memcached. Each name is one of its long command-line
/// options.
pub(super) const MEMCACHED: &[ListedSetting] = &[
    ("max-item-size", Size(1, 128)),
    ("max-reqs-per-event", Number(1, 100_000)),
    ("slab-growth-factor", Factor),
    ("slab-min-size", Number(48, 512)),
    ("threads", Number(1, 64)),
];

impl Shape {
    /// How many bytes of memory a store needs in order to start with this value; 0 if the setting
    /// needs none.
    pub fn needed_memory(self, value: &str) -> u64 {
        match (self, value.trim_end_matches(['m', 'M']).parse::<u32>()) {
            (Size(..), Ok(mebibytes)) => (2 * u64::from(mebibytes)) << 20,
            _ => 0,
        }
    }

    pub fn allows(self, value: &str) -> bool {
        match self {
            // Accept only the canonical spelling of a number, because stores read a leading zero as
            // the mark of an octal number.
            Number(least, most) => value.parse::<i32>().is_ok_and(|number| {
                (least..=most).contains(&number) && number.to_string() == value
            }),
            Word(words) => words.contains(&value),
            Size(least, most) => value
                .strip_suffix(['m', 'M'])
                .is_some_and(|digits| Number(least, most).allows(digits)),
            Factor => value
                .parse::<f64>()
                .is_ok_and(|it| (1.15..=2.0).contains(&it)),
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number(least, most) => write!(f, "a whole number from {least} to {most}"),
            Word(words) => write!(f, "one of {}", words.join(", ")),
            Size(least, most) => write!(f, "whole mebibytes from {least}m to {most}m"),
            Factor => f.write_str("a number from 1.15 to 2"),
        }
    }
}
