//! RDB: the file a store saves and the stream it sends to a replica, read in pieces.
//!
//! ```text
//! REDIS0010  aux*  function*  ( select resize? ( expiry? idle? freq? meta? type key value )* )*  EOF crc64
//! ```
//!
//! [`Reader`] follows the format and says where each record begins and ends; [`Verifier`] counts
//! and digests what passes. Neither holds a value, and neither allocates by a declared length.

mod error;
mod grammar;
mod lzf;
mod packed;
mod reader;
mod reader_events;
mod text;
mod verifier;

pub use dynomite_protocol::store::Format as Version;
pub use error::{RdbError, RdbFault};
pub use grammar::ValueType;
pub(crate) use lzf::unpack;
pub(crate) use packed::{length_behind, listpack_head, ziplist_encoding};
pub use reader::Reader;
pub use reader_events::{RdbEvent, RdbKey, RecordKind};
pub use verifier::{Counts, Summary, Verifier};

use crc_fast::{CrcAlgorithm, Digest};
use serde::{Deserialize, Serialize};

/// Begins the checksum at the end of a file (the "Jones" polynomial).
pub(crate) fn crc64() -> Digest {
    Digest::new(CrcAlgorithm::Crc64Redis)
}

pub(crate) fn crc64_of(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Redis, bytes)
}

/// Whether a file has a checksum. A wrong checksum is an [`RdbError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Checksum {
    /// It was written and fits.
    Right,
    /// The store does not write it (`rdbchecksum no`), or the format is older than it.
    NotWritten,
}

#[cfg(test)]
mod tests;
