//! Checks a backup object for a restore: its size before the download, and its content while it is
//! unpacked.

use dynomite_api::contract::{FAILURE_DIGEST_DIFFERS, FAILURE_NO_SUCH_OBJECT};
use dynomite_snapshot::contents::Contents;
use dynomite_snapshot::rdb::Verifier;
use dynomite_snapshot::transfer::{self, SnapshotDecoder};
use jiff::Timestamp;

use super::{Part, Staging, StagingInputs};
use crate::job_failure::JobFailure;
use crate::snapshot::restore_room;

/// Decrypts, decompresses and verifies one backup object.
pub(super) enum Unpacker {
    Ours(Box<SnapshotDecoder>),
    /// A plain RDB file, which has no backup manifest. It is verified only by its own structure and
    /// checksum.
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

    pub(super) fn finish(&mut self, raw: &mut Vec<u8>) -> Result<Option<Contents>, JobFailure> {
        match self {
            Self::Ours(download) => download.finish(raw).map_err(damaged),
            Self::Foreign(verifier) => {
                let finished = verifier
                    .take()
                    .map(|verifier| verifier.finish().map(Contents::from));
                finished.transpose().map_err(|error| damaged(error.into()))
            }
        }
    }
}

fn damaged(error: transfer::TransferError) -> JobFailure {
    JobFailure {
        retry: false,
        ..JobFailure::from(error)
    }
}

impl Staging {
    /// Returns an estimate of the bytes that the restore writes to the volume. Also puts the total
    /// size of the download into the node's report.
    pub(super) async fn total(&self, ready: &StagingInputs<'_>) -> Result<u64, JobFailure> {
        let (mut read, mut written) = (0_u64, 0_u64);
        for part in &ready.parts {
            let found = ready.bucket.head(&part.ordered.key).await?;
            let Some(found) = found else {
                let message = format!("there is no object {}", part.ordered.key);
                return Err(JobFailure::permanent(FAILURE_NO_SUCH_OBJECT, message));
            };
            let (stored, raw) = match &part.entry {
                Some(entry) => (entry.stored.bytes, entry.raw.bytes),
                None => (found.bytes, found.bytes),
            };
            if stored != found.bytes {
                let message = format!(
                    "{} has {} bytes, and the manifest says {stored}: it was changed",
                    part.ordered.key, found.bytes
                );
                return Err(JobFailure::permanent(FAILURE_DIGEST_DIFFERS, message));
            }
            read = read.saturating_add(stored);
            let in_range = |bytes| restore_room::in_range(&self.order, part.ordered, bytes);
            written = written.saturating_add(match &part.entry {
                Some(entry) => self.share().estimate(raw, &entry.keys, in_range),
                None => in_range(raw),
            });
        }
        self.tell(|report| report.bytes_total = Some(read));
        Ok(written)
    }
}
