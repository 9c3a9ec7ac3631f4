//! A streaming parser for RDB, the format in which a store saves its data and sends it to a
//! replica.
//!
//! ```text
//! REDIS0010  aux*  function*  ( select resize? ( expiry? idle? freq? meta? type key value )* )*  EOF crc64
//! ```
//!
//! [`Reader`] parses the format and reports where each record begins and ends. [`Verifier`] counts
//! the keys and computes a digest. Neither buffers a value, and neither trusts a length in the file
//! when it allocates memory.

mod checksum;
mod error;
mod event;
mod grammar;
mod packed;
mod reader;
mod text;
mod verifier;

pub use checksum::Checksum;
pub(crate) use checksum::crc64;
pub(crate) use dynomite_protocol::rdb::checksum as crc64_of;
pub use dynomite_protocol::store::Format as Version;
pub use error::{RdbError, RdbFault};
pub use event::{RdbEvent, RdbKey, RecordKind};
pub use grammar::ValueType;
pub use reader::Reader;
pub use verifier::{Counts, Summary, Verifier};

#[cfg(test)]
mod tests;
