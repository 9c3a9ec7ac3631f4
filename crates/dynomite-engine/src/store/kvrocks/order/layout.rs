//! Parses and builds the `RocksDB` records in which Kvrocks keeps its keys.
//!
//! ```text
//!   metadata   namespace, key                           flags, expiry, then a value or a version
//!   element    namespace, key's length, key, version, …
//! ```
//!
//! A store generates its own version for each new collection, and treats elements with any other
//! version as garbage. So a collection can be replicated only as raw records, never as commands.

use bytes::Buf as _;

use super::write_batch::{Operation, Record};

/// The ids of the `RocksDB` column families that Kvrocks uses.
pub(super) const ELEMENTS: usize = 0;
pub(super) const METADATA: usize = 1;
pub(super) const SCORES: usize = 2;
pub(super) const MESSAGES: usize = 3;
pub(super) const SCRIPTS: usize = 4;
pub(super) const STREAMS: usize = 5;

/// The default namespace, prefixed with its length.
const NAMESPACE: &[u8] = b"\x0b__namespace";

/// The flags byte of a metadata record holds the key's type, and whether the expiry is 64-bit
/// milliseconds or 32-bit seconds.
const TYPE: u8 = 0x0f;
const WIDE: u8 = 0x80;
const STRING: u8 = 1;
const SET: u8 = 4;
const SORTED_SET: u8 = 5;
const STREAM: u8 = 8;
const JSON: u8 = 10;

/// A version is the collection's creation time in microseconds, followed by a counter of this many
/// bits.
const COUNTER_BITS: u32 = 11;

/// Splits the key of a `RocksDB` record into the client's key and the rest.
pub(super) fn split_key(record: Record<'_>) -> Option<(&[u8], &[u8])> {
    let mut rest = record.key.strip_prefix(NAMESPACE)?;
    let length = match (record.operation, record.family) {
        (Operation::DeleteRange, _) => return None,
        (_, METADATA) => rest.len(),
        (_, ELEMENTS | SCORES | STREAMS) => rest.try_get_u32().ok()? as usize,
        _ => return None,
    };
    rest.split_at_checked(length)
}

/// The inverse of [`split_key`].
pub(super) fn join_key(family: usize, key: &[u8], rest: &[u8]) -> Vec<u8> {
    let length = u32::try_from(key.len()).unwrap_or(u32::MAX).to_be_bytes();
    let length: &[u8] = if family == METADATA { &[] } else { &length };
    [NAMESPACE, length, key, rest].concat()
}

/// The `RocksDB` key under which Kvrocks keeps the function library `name`. The engine stores its
/// own state under such keys, because clients of a ring cannot access them and they survive a
/// flush.
pub(super) fn library_key(name: &str) -> Vec<u8> {
    format!("lua_lib_code_{name}").into()
}

pub(super) struct Metadata<'a> {
    flags: u8,
    /// In milliseconds; 0 for a key that does not expire.
    expiry: u64,
    rest: &'a [u8],
}

impl<'a> Metadata<'a> {
    pub(super) fn of(record: Record<'a>) -> Option<Self> {
        if (record.operation, record.family) != (Operation::Put, METADATA) {
            return None;
        }
        let (&flags, mut rest) = record.value.split_first()?;
        let expiry = if flags & WIDE == 0 {
            u64::from(rest.try_get_u32().ok()?) * 1000
        } else {
            rest.try_get_u64().ok()?
        };
        Some(Self {
            flags,
            expiry,
            rest,
        })
    }

    pub(super) fn is_set(&self) -> bool {
        self.flags & TYPE == SET
    }

    /// The column families of the key's elements.
    pub(super) fn families(&self) -> &'static [usize] {
        match self.flags & TYPE {
            STRING | JSON => &[],
            SORTED_SET => &[ELEMENTS, SCORES],
            STREAM => &[STREAMS],
            _ => &[ELEMENTS],
        }
    }

    /// The version that links a collection to its elements; `None` for a type without elements,
    /// such as a string.
    pub(super) fn version(&self) -> Option<u64> {
        let bytes = self
            .rest
            .first_chunk()
            .filter(|_| !self.families().is_empty());
        bytes.copied().map(u64::from_be_bytes)
    }

    pub(super) fn created_at_millis(&self) -> Option<u64> {
        Some((self.version()? >> COUNTER_BITS) / 1000)
    }

    /// The record's value with its expiry shifted for a clock that is `ahead_ms` ahead; `None` if
    /// the key has no TTL.
    pub(super) fn shifted(&self, ahead_ms: i64) -> Option<Vec<u8>> {
        let millis =
            (self.expiry > 0).then(|| self.expiry.saturating_add_signed(ahead_ms).max(1))?;
        // Rounded up, so that no key expires early.
        let seconds = u32::try_from(millis.div_ceil(1000)).unwrap_or(u32::MAX);
        let expiry: &[u8] = if self.flags & WIDE == 0 {
            &seconds.to_be_bytes()
        } else {
            &millis.to_be_bytes()
        };
        Some([&[self.flags], expiry, self.rest].concat())
    }
}
