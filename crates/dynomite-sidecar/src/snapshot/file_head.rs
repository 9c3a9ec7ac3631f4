//! Inspects the start of an imported RDB file, which has no backup manifest. The whole file is
//! verified later, when a restore downloads it.

use dynomite_api::contract::BucketAnswer;
use dynomite_bucket::Bucket;
use dynomite_snapshot::rdb::{RdbEvent, Reader, RecordKind};
use jiff::Timestamp;

use crate::job_failure::JobFailure;

/// How many bytes are searched for the file's metadata, which precedes the first key.
const HEAD: u64 = 1 << 20;

/// The error message for an imported append-only file, to be put after the file's name. A store
/// must load such a file at startup, because only then does it suspend expiry. A live ring would
/// delete a key at the first `PEXPIREAT` with a past time, even if a later command extends the TTL.
pub const APPEND_ONLY_ADVICE: &str = "is an append-only file, not an RDB file: let a \
    redis-server load it, run `redis-cli SAVE`, and use its dump.rdb. Do not pipe an append-only \
    file into a ring: that silently loses keys with an extended expiry";

#[derive(Default)]
struct Head {
    saved_at: Option<Timestamp>,
    memory_bytes: Option<u64>,
    /// Whether the metadata has ended and the keys have begun.
    over: bool,
}

pub(super) async fn inspect(bucket: &Bucket, key: &str) -> Result<BucketAnswer, JobFailure> {
    let mut download = match bucket.download(key).await {
        Err(error) if error.reason == dynomite_bucket::FailureReason::NoSuchObject => {
            return Ok(BucketAnswer::Missing);
        }
        download => download?,
    };
    let (mut reader, mut head) = (Reader::new(), Head::default());
    while !head.over && reader.offset() < HEAD {
        let Some(piece) = download.next().await? else {
            break;
        };
        if reader.offset() == 0 && piece.starts_with(b"*") {
            let message = format!("{key} {APPEND_ONLY_ADVICE}");
            return Err(JobFailure::permanent("AppendOnlyFile", message));
        }
        head.read(&mut reader, &piece).map_err(|error| {
            let message = format!("{key} is not an RDB file that this release can read: {error}");
            JobFailure::permanent("NotRdb", message)
        })?;
    }
    let Some(version) = reader.version() else {
        let message = format!(
            "{key} is not an RDB file: it ends after {} bytes",
            reader.offset()
        );
        return Err(JobFailure::permanent("NotRdb", message));
    };
    Ok(BucketAnswer::Inspected {
        bytes: download.length(),
        rdb: version.to_string(),
        saved_at: head.saved_at,
        memory_bytes: head.memory_bytes,
    })
}

impl Head {
    fn read(
        &mut self,
        reader: &mut Reader,
        bytes: &[u8],
    ) -> Result<(), dynomite_snapshot::rdb::RdbError> {
        let mut rest = bytes;
        while let (taken, Some(event)) = reader.read(rest)? {
            rest = &rest[taken..];
            match event {
                RdbEvent::Aux { name, value } => self.note(name, value),
                RdbEvent::Header(_) | RdbEvent::Began(RecordKind::Aux) | RdbEvent::Ended(_) => {}
                _ => {
                    self.over = true;
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn note(&mut self, name: &[u8], value: &[u8]) {
        let number = || std::str::from_utf8(value).ok()?.parse::<u64>().ok();
        match name {
            b"used-mem" => self.memory_bytes = number(),
            b"ctime" => {
                let second = number().and_then(|second| i64::try_from(second).ok());
                self.saved_at = second.and_then(|second| Timestamp::from_second(second).ok());
            }
            _ => {}
        }
    }
}
