//! The formats of a snapshot, and what a verified snapshot holds.

use serde::{Deserialize, Serialize};

use crate::rdb::Summary;
use crate::sha256::Sha256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SnapshotFormat {
    /// Keys and values, which can be counted and filtered.
    Rdb,
    /// The store's files, which only the store can read.
    Tar,
}

impl SnapshotFormat {
    pub(crate) const ALL: [Self; 2] = [Self::Rdb, Self::Tar];

    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Rdb => ".rdb",
            Self::Tar => ".tar",
        }
    }

    /// The oldest `formatVersion` that supports this format. Using it lets older releases read as
    /// many backups as possible.
    pub fn manifest_version(self) -> u32 {
        match self {
            Self::Rdb => 1,
            Self::Tar => 2,
        }
    }
}

/// What a complete and verified snapshot holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    pub raw: Extent,
    /// `None` for a tar stream.
    pub rdb: Option<Summary>,
}

impl From<Summary> for Contents {
    fn from(summary: Summary) -> Self {
        Self {
            raw: Extent::from(&summary),
            rdb: Some(summary),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Extent {
    pub bytes: u64,
    pub sha256: Sha256,
}

impl From<&Summary> for Extent {
    fn from(summary: &Summary) -> Self {
        Self {
            bytes: summary.bytes,
            sha256: Sha256(summary.sha256),
        }
    }
}
