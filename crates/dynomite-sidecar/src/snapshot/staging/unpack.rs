//! Turns an object of a restore into a verified RDB.

use dynomite_snapshot::rdb::{Summary, Verifier};
use dynomite_snapshot::verified_transfer::{self, SnapshotDecoder};
use jiff::Timestamp;

use super::Part;
use crate::snapshot::failure::JobFailure;

/// Unpacks and verifies one object.
pub(super) enum Unpacker {
    Ours(Box<SnapshotDecoder>),
    /// A file without a manifest, verified only by its own structure and checksum.
    Foreign(Option<Box<Verifier>>),
}

impl Unpacker {
    pub(super) fn new(part: &Part<'_>, now: Timestamp) -> Result<Self, JobFailure> {
        let Some(entry) = &part.entry else {
            return Ok(Self::Foreign(Some(Box::new(Verifier::new(now)))));
        };
        let context = format!("{}/{}", part.ordered.context, entry.token).into_bytes();
        let download = SnapshotDecoder::of(entry, &context, part.key.as_ref(), now);
        Ok(Self::Ours(Box::new(download.map_err(damaged)?)))
    }

    pub(super) fn push(&mut self, object: &mut &[u8], raw: &mut Vec<u8>) -> Result<(), JobFailure> {
        match self {
            Self::Ours(download) => download.push(object, raw).map_err(damaged),
            Self::Foreign(verifier) => {
                if let Some(verifier) = verifier {
                    verifier
                        .update(object)
                        .map_err(|error| damaged(error.into()))?;
                }
                raw.extend_from_slice(object);
                *object = &[];
                Ok(())
            }
        }
    }

    pub(super) fn finish(&mut self, raw: &mut Vec<u8>) -> Result<Option<Summary>, JobFailure> {
        match self {
            Self::Ours(download) => download.finish(raw).map_err(damaged),
            Self::Foreign(verifier) => {
                let finished = verifier.take().map(|verifier| verifier.finish());
                finished.transpose().map_err(|error| damaged(error.into()))
            }
        }
    }
}

fn damaged(error: verified_transfer::TransferError) -> JobFailure {
    JobFailure {
        retry: false,
        ..JobFailure::from(error)
    }
}
