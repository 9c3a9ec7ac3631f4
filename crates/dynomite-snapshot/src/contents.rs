//! Defines the two formats of a snapshot (one node's data in a backup), and the summary that
//! verifying a snapshot yields.

use serde::{Deserialize, Serialize};

use crate::rdb::Summary;
use crate::sha256::Sha256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SnapshotFormat {
    /// An RDB file, whose keys can be counted and filtered.
    Rdb,
    /// A tar archive of a disk store's files, which only the store can read.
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

    /// The oldest `formatVersion` of the backup manifest that supports this snapshot format.
    /// Backups are written with that version, so that older releases can read as many of them as
    /// possible.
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
    /// The key counts and other facts of an RDB file; `None` for a tar stream.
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
