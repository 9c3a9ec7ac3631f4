//! The formats of a snapshot, and the check of a stream in either format.

use jiff::Timestamp;

use crate::archive::ArchiveVerifier;
use crate::manifest::Extent;
use crate::rdb::{Summary, Verifier};
use crate::transfer::TransferError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SnapshotFormat {
    /// Keys and values, which can be counted and filtered.
    Rdb,
    /// The store's files, which only the store can read.
    Archive,
}

impl SnapshotFormat {
    pub(crate) const ALL: [Self; 2] = [Self::Rdb, Self::Archive];

    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Rdb => ".rdb",
            Self::Archive => ".tar",
        }
    }

    /// The oldest `formatVersion` that has this format, so that earlier releases read what they can.
    pub fn manifest_version(self) -> u32 {
        match self {
            Self::Rdb => 1,
            Self::Archive => 2,
        }
    }
}

/// What a complete and verified snapshot holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    pub raw: Extent,
    /// `None` for an archive.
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

pub(crate) enum ContentVerifier {
    Rdb(Box<Verifier>),
    Archive(Box<ArchiveVerifier>),
}

impl ContentVerifier {
    pub(crate) fn new(format: SnapshotFormat, now: Timestamp) -> Self {
        match format {
            SnapshotFormat::Rdb => Self::Rdb(Box::new(Verifier::new(now))),
            SnapshotFormat::Archive => Self::Archive(Box::default()),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Rdb(verifier) => verifier.bytes(),
            Self::Archive(verifier) => verifier.bytes(),
        }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) -> Result<(), TransferError> {
        match self {
            Self::Rdb(verifier) => Ok(verifier.update(bytes)?),
            Self::Archive(verifier) => Ok(verifier.update(bytes)?),
        }
    }

    pub(crate) fn finish(self) -> Result<Contents, TransferError> {
        Ok(match self {
            Self::Rdb(verifier) => verifier.finish()?.into(),
            Self::Archive(verifier) => Contents {
                raw: verifier.finish()?,
                rdb: None,
            },
        })
    }
}
