//! Computes and checks the checksum at the end of an RDB file. A file without a checksum is
//! accepted.

use crc_fast::{CrcAlgorithm, Digest};
use serde::{Deserialize, Serialize};

use super::RdbFault;

/// Starts the CRC-64 that ends an RDB file (the "Jones" polynomial).
pub(crate) fn crc64() -> Digest {
    Digest::new(CrcAlgorithm::Crc64Redis)
}

/// Whether a file has a checksum. A wrong checksum is an [`RdbFault`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Checksum {
    /// The checksum is present and matches.
    Right,
    /// The store writes no checksum (`rdbchecksum no`), or the RDB version predates checksums.
    NotWritten,
}

impl Checksum {
    pub(super) fn check(stored: u64, computed: u64) -> Result<Self, RdbFault> {
        match stored {
            0 => Ok(Self::NotWritten),
            _ if stored == computed => Ok(Self::Right),
            _ => Err(RdbFault::Checksum { stored, computed }),
        }
    }
}
