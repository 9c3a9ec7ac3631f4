//! Uploads a large object in parts, a few at a time. The object is stored completely or not at all.
//!
//! ```text
//! push ──▶ current part ──full──▶ in flight (retried from memory) ──▶ storage
//!               ▲                 at most BUDGET bytes in all         complete | abort
//!               └────buffers of uploaded parts────┘
//! ```

use bytes::{Bytes, BytesMut};
use object_store::{MultipartUpload, ObjectStoreExt as _};
use tokio::task::JoinSet;

use crate::bucket::Bucket;
use crate::error::{BucketError, FailureReason};

/// Bytes of the smallest part that S3 accepts, except for the last part.
const SMALLEST: usize = 5 << 20;
/// The largest part size. 10,000 parts of this size exceed the maximum size of an object.
const LARGEST: usize = 512 << 20;
/// The part size is chosen so that an object of the expected size has at most this many parts.
const PARTS: u64 = 4_000;
/// How many parts of an upload have the same size, as Cloudflare R2 requires. These parts cover
/// twice the expected object size. Later parts grow, because an object may have at most 10,000
/// parts.
const EQUAL_PARTS: u64 = 2 * PARTS;
/// After [`EQUAL_PARTS`] parts, the part size doubles each time this many more parts are sent.
const DOUBLES_EVERY: u64 = 160;
/// The most bytes that an upload keeps in memory, unless a single part is larger.
const BUDGET: usize = 24 << 20;

/// An object that is being uploaded. If it is dropped before [`complete`](Self::complete), the
/// upload is aborted and its parts are removed.
pub struct Upload {
    bucket: Bucket,
    key: String,
    parts_of: Option<Box<dyn MultipartUpload>>,
    part: usize,
    buffer: BytesMut,
    /// The buffers of uploaded parts, kept for the next parts. If they were freed, the allocator
    /// would either return the memory to the system and request it again, or cache some of it for
    /// each thread.
    spare: Vec<BytesMut>,
    flying: JoinSet<object_store::Result<Bytes>>,
    parts: u64,
    stored: u64,
}

impl Bucket {
    /// Starts an upload of about `expected` bytes; the object may turn out larger.
    pub async fn upload(&self, key: &str, expected: u64) -> Result<Upload, BucketError> {
        let path = self.path(key)?;
        let upload = self.store.put_multipart(&path).await;
        let upload = upload.map_err(|error| {
            let error = self.explain("write", key, &error);
            // Report "not found" as a missing bucket, because on a write it can mean nothing else.
            if error.reason == FailureReason::NoSuchObject {
                return BucketError::new(FailureReason::NoSuchBucket, error.what);
            }
            error
        })?;
        Ok(Upload {
            bucket: self.clone(),
            key: key.to_owned(),
            parts_of: Some(upload),
            part: part_size(expected),
            buffer: BytesMut::new(),
            spare: Vec::new(),
            flying: JoinSet::new(),
            parts: 0,
            stored: 0,
        })
    }
}

fn part_size(expected: u64) -> usize {
    let needed = usize::try_from(expected / PARTS + 1).unwrap_or(LARGEST);
    needed.clamp(SMALLEST, LARGEST)
}

/// The size of the part that follows `sent` parts.
fn next_size(size: usize, sent: u64) -> usize {
    match sent.checked_sub(EQUAL_PARTS) {
        Some(beyond) if beyond.is_multiple_of(DOUBLES_EVERY) => (size * 2).min(LARGEST),
        _ => size,
    }
}

impl Upload {
    /// Bytes that the storage has confirmed.
    pub fn stored(&self) -> u64 {
        self.stored
    }

    /// Adds bytes; waits while too many parts are in flight. Fails if a part has used up its retries.
    pub async fn push(&mut self, mut bytes: &[u8]) -> Result<(), BucketError> {
        while !bytes.is_empty() {
            if self.buffer.capacity() == 0 {
                self.buffer = self.spare.pop().unwrap_or_default();
                self.buffer.reserve(self.part);
            }
            let (fitting, rest) = bytes.split_at(bytes.len().min(self.part - self.buffer.len()));
            self.buffer.extend_from_slice(fitting);
            bytes = rest;
            if self.buffer.len() == self.part {
                self.send().await?;
            }
        }
        while let Some(landed) = self.flying.try_join_next() {
            self.landed(landed)?;
        }
        Ok(())
    }

    /// Waits for all parts and completes the object.
    ///
    /// # Errors
    /// When the storage has not confirmed everything. The object may exist anyway, so the caller
    /// must delete it.
    pub async fn complete(mut self) -> Result<u64, BucketError> {
        if !self.buffer.is_empty() || self.parts == 0 {
            self.send().await?;
        }
        while let Some(landed) = self.flying.join_next().await {
            self.landed(landed)?;
        }
        let Some(mut upload) = self.parts_of.take() else {
            return Ok(self.stored);
        };
        match upload.complete().await {
            Ok(_) => Ok(self.stored),
            Err(error) => {
                // Check whether the object exists despite the error. If the response to the first
                // attempt was lost, the retry fails because the upload is already complete.
                let made = self.bucket.head(&self.key).await;
                if matches!(made, Ok(Some(made)) if made.bytes == self.stored) {
                    return Ok(self.stored);
                }
                self.parts_of = Some(upload);
                Err(self.failed("complete", &error))
            }
        }
    }

    /// Aborts the upload and removes its parts.
    ///
    /// # Errors
    /// When the storage does not remove the parts. They then use space until the storage's own
    /// lifecycle rules remove them.
    pub async fn abort(mut self) -> Result<(), BucketError> {
        self.flying.shutdown().await;
        let Some(mut upload) = self.parts_of.take() else {
            return Ok(());
        };
        let aborted = upload.abort().await;
        aborted.map_err(|error| self.bucket.explain("abort", &self.key, &error))
    }

    /// How many parts may be in flight besides the part being filled.
    fn places(&self) -> usize {
        (BUDGET / self.part).saturating_sub(1).max(1)
    }

    async fn send(&mut self) -> Result<(), BucketError> {
        while self.flying.len() >= self.places() {
            if let Some(landed) = self.flying.join_next().await {
                self.landed(landed)?;
            }
        }
        let part: Bytes = std::mem::take(&mut self.buffer).freeze();
        let Some(upload) = &mut self.parts_of else {
            return Ok(());
        };
        let sending = upload.put_part(part.clone().into());
        self.flying
            .spawn(async move { sending.await.map(|()| part) });
        self.parts += 1;
        self.part = next_size(self.part, self.parts);
        Ok(())
    }

    /// Converts an error of this upload. If the storage does not know the upload's ID, the reason
    /// is `Unavailable`, because a new upload may succeed.
    fn failed(&self, doing: &str, error: &object_store::Error) -> BucketError {
        let error = self.bucket.explain(doing, &self.key, error);
        match error.reason {
            FailureReason::NoSuchObject => BucketError::new(FailureReason::Unavailable, error.what),
            _ => error,
        }
    }

    fn landed(
        &mut self,
        landed: Result<object_store::Result<Bytes>, tokio::task::JoinError>,
    ) -> Result<(), BucketError> {
        match landed {
            Ok(Ok(part)) => {
                self.stored += part.len() as u64;
                // Reuse the buffer only if no HTTP connection still holds it. Otherwise the next
                // part allocates a new buffer.
                if let Ok(mut memory) = part.try_into_mut() {
                    memory.clear();
                    self.spare.push(memory);
                }
                Ok(())
            }
            Ok(Err(error)) => Err(self.failed("write", &error)),
            Err(error) => {
                let why = error.to_string();
                let reason = FailureReason::Unavailable;
                Err(self.bucket.failure(reason, "write", &self.key, &why))
            }
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let Some(mut upload) = self.parts_of.take() else {
            return;
        };
        self.flying.abort_all();
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };
        let key = std::mem::take(&mut self.key);
        runtime.spawn(async move {
            if let Err(error) = upload.abort().await {
                tracing::debug!(key, %error, "cannot abort an upload: its parts may remain");
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_parts_are_enough_for_what_was_expected_and_for_more() {
        for expected in [0, 1 << 30, 100 << 30, 4 << 40] {
            let part = part_size(expected) as u64;
            assert!(part * 10_000 >= expected, "{expected}");
            assert!(part >= SMALLEST as u64);
        }
        // The expected size is 0, but the object turns out huge. The growing parts must still hold
        // it.
        let sum: u64 = sizes(0).sum();
        assert!(sum > 500 << 30, "{sum}");
    }

    #[test]
    fn parts_have_one_size_up_to_twice_the_expected_bytes() {
        for expected in [1 << 30, 21 << 30, 40 << 30, 100 << 30, 1 << 40] {
            let first = part_size(expected) as u64;
            let equal: u64 = sizes(expected).take_while(|size| *size == first).sum();
            assert!(equal >= 2 * expected, "{expected}: {equal}");
        }
    }

    /// The sizes of all the parts that an object may have.
    fn sizes(expected: u64) -> impl Iterator<Item = u64> {
        (1..=10_000).scan(part_size(expected), |size, sent| {
            Some(std::mem::replace(size, next_size(*size, sent)) as u64)
        })
    }
}
