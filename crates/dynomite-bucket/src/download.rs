//! Downloads a large object in pieces, and resumes after a broken connection.
//!
//! ```text
//! object   | being returned | prefetching | prefetching | not requested yet ...
//! ```
//!
//! A single connection to a large object storage service is often slower than the network or the
//! disk. If the caller has to wait for that connection, the download fetches several ranges at once
//! and returns them in order. Otherwise the download keeps its single connection, because more
//! would only cost CPU and memory.

use std::collections::VecDeque;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::backoff::doubled;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use object_store::{GetOptions, GetRange, GetResult, GetResultPayload};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;

use crate::bucket::Bucket;
use crate::buffer_pool::BufferPool;
use crate::error::{BucketError, FailureReason};

/// The speed of the single connection is checked each time this many bytes have arrived.
const TRIAL: u64 = 8 << 20;

/// The connection is slow if [`TRIAL`] bytes take longer than this, which is less than 160 MB/s.
const SLOW_CONNECTION_THRESHOLD: Duration = Duration::from_millis(50);

/// The size of a range request: large enough that the time to its first byte matters little.
const RANGE: u64 = 4 << 20;

/// How many ranges are fetched at once. All of them may have to be held in memory.
const AT_A_TIME: usize = 4;

/// The read size for a local file. `object_store` would read only 8 KiB at a time, and hand each
/// read to another thread.
const PIECE: usize = 1 << 20;

/// How many pieces of a local file are read ahead of the caller.
const AHEAD: usize = 2;

/// An object that is being read from its beginning to its end.
pub struct Download {
    /// The first range. It covers the whole object, unless the download switches to parallel
    /// ranges.
    first: Range,
    /// The ranges after `first` that background tasks are fetching, in order.
    coming: VecDeque<Prefetch>,
    /// The first byte that has not been requested.
    asked: u64,
    /// Bytes returned so far.
    given: u64,
    /// Bytes since the last speed check, and the time spent waiting for them.
    trial: (u64, Duration),
}

/// A range of an object, read over one connection and resumed if that breaks.
struct Range {
    bucket: Bucket,
    key: String,
    stream: Option<BoxStream<'static, object_store::Result<Bytes>>>,
    /// The offset of the next byte to read.
    at: u64,
    /// The end, exclusive; `None` for the whole object.
    end: Option<u64>,
    /// The size of the whole object in bytes.
    length: u64,
    /// The `ETag`, to detect that the object was replaced.
    tag: Option<String>,
    /// How many times in a row the connection has broken without delivering a byte.
    cuts: usize,
}

/// A range that a background task fetches.
struct Prefetch {
    pieces: mpsc::UnboundedReceiver<Result<Bytes, BucketError>>,
    task: JoinHandle<()>,
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Bucket {
    pub async fn download(&self, key: &str) -> Result<Download, BucketError> {
        let mut first = Range {
            bucket: self.clone(),
            key: key.to_owned(),
            stream: None,
            at: 0,
            end: None,
            length: 0,
            tag: None,
            cuts: 0,
        };
        first.connect().await?;
        Ok(Download {
            asked: first.length,
            first,
            coming: VecDeque::new(),
            given: 0,
            trial: (0, Duration::ZERO),
        })
    }
}

fn pieces(found: GetResult) -> BoxStream<'static, object_store::Result<Bytes>> {
    let (file, range) = match found.payload {
        GetResultPayload::Stream(stream) => return stream,
        GetResultPayload::File(file, _) => (Arc::new(file), found.range),
    };
    let end = range.end;
    let buffers = BufferPool::default();
    let read = move |at: u64| {
        let (file, buffers) = (Arc::clone(&file), buffers.clone());
        let length = usize::try_from(end - at).map_or(PIECE, |left| left.min(PIECE));
        let read = spawn_blocking(move || {
            let mut piece = buffers.take(length);
            piece.resize(length, 0);
            file.read_exact_at(&mut piece, at)
                .map(|()| buffers.share(piece))
        });
        async {
            let read = read.await.map_err(std::io::Error::other);
            read.flatten()
                .map_err(|error| object_store::Error::Generic {
                    store: "LocalFileSystem",
                    source: error.into(),
                })
        }
    };
    stream::iter(range.step_by(PIECE))
        .map(read)
        .buffered(AHEAD)
        .boxed()
}

impl Download {
    pub fn length(&self) -> u64 {
        self.first.length
    }

    /// The next bytes; `None` at the end. A broken connection is resumed at the same offset, if the
    /// object is unchanged.
    ///
    /// # Errors
    /// When retries run out, or the object was replaced.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BucketError> {
        let asked = Instant::now();
        let mut piece = self.first.next().await?;
        if let Some(piece) = &piece {
            self.check_speed(piece.len() as u64, asked.elapsed());
        }
        self.ask();
        while piece.is_none()
            && let Some(coming) = self.coming.front_mut()
        {
            piece = coming.pieces.recv().await.transpose()?;
            if piece.is_none() {
                self.coming.pop_front();
                self.ask();
            }
        }
        self.given += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        if piece.is_none() && self.given != self.first.length {
            return Err(self.first.ended_early());
        }
        Ok(piece)
    }

    /// Switches to parallel ranges if the single connection is slow.
    fn check_speed(&mut self, bytes: u64, waited: Duration) {
        if self.first.end.is_some() {
            return;
        }
        self.trial = (self.trial.0 + bytes, self.trial.1 + waited);
        if self.trial.0 < TRIAL {
            return;
        }
        if self.trial.1 > SLOW_CONNECTION_THRESHOLD {
            self.asked = self.first.at;
            self.first.end = Some(self.first.at);
        }
        self.trial = (0, Duration::ZERO);
    }

    /// Starts to fetch the next ranges.
    fn ask(&mut self) {
        while self.coming.len() < AT_A_TIME && self.asked < self.first.length {
            let end = self.first.length.min(self.asked + RANGE);
            let range = self.first.another(self.asked, end);
            let (give, pieces) = mpsc::unbounded_channel();
            let task = tokio::spawn(range.give(give));
            self.coming.push_back(Prefetch { pieces, task });
            self.asked = end;
        }
    }
}

impl Range {
    fn another(&self, at: u64, end: u64) -> Self {
        Self {
            bucket: self.bucket.clone(),
            key: self.key.clone(),
            stream: None,
            at,
            end: Some(end),
            length: self.length,
            tag: self.tag.clone(),
            cuts: 0,
        }
    }

    /// Sends the whole range to the channel, or the first error.
    async fn give(mut self, to: mpsc::UnboundedSender<Result<Bytes, BucketError>>) {
        while let Some(piece) = self.next().await.transpose() {
            let failed = piece.is_err();
            // Stop after an error, or if the download has dropped the receiver.
            if to.send(piece).is_err() || failed {
                return;
            }
        }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, BucketError> {
        loop {
            let end = self.end.unwrap_or(self.length);
            if self.at == end {
                // Close the stream, because any later bytes belong to the next range.
                self.stream = None;
                return Ok(None);
            }
            let Some(stream) = &mut self.stream else {
                self.connect().await?;
                continue;
            };
            let error = match stream.next().await {
                Some(Ok(piece)) if piece.is_empty() => continue,
                Some(Ok(mut piece)) => {
                    self.cuts = 0;
                    let left = end - self.at;
                    if piece.len() as u64 > left {
                        if self.end.is_none() {
                            let why = "it is longer than the storage said";
                            return Err(self.failure(FailureReason::Changed, why));
                        }
                        piece.truncate(usize::try_from(left).unwrap_or(usize::MAX));
                    }
                    self.at += piece.len() as u64;
                    return Ok(Some(piece));
                }
                Some(Err(error)) => self.bucket.explain("read", &self.key, &error),
                None => self.ended_early(),
            };
            self.cut(error).await?;
        }
    }

    async fn cut(&mut self, error: BucketError) -> Result<(), BucketError> {
        self.stream = None;
        self.cuts += 1;
        let retry_policy = self.bucket.retry_policy;
        if self.cuts > retry_policy.retries || error.reason != FailureReason::Unavailable {
            return Err(error);
        }
        tracing::debug!(key = self.key, at = self.at, %error, "resuming a broken download");
        let times = u32::try_from(self.cuts - 1).unwrap_or(u32::MAX);
        let pause = doubled(
            retry_policy.first_backoff(),
            times,
            retry_policy.max_backoff,
        );
        tokio::time::sleep(pause).await;
        Ok(())
    }

    async fn connect(&mut self) -> Result<(), BucketError> {
        let path = self.bucket.path(&self.key)?;
        let range = match self.end {
            Some(end) => Some(GetRange::Bounded(self.at..end)),
            None => (self.at > 0).then_some(GetRange::Offset(self.at)),
        };
        let options = GetOptions {
            range,
            if_match: self.tag.clone(),
            ..GetOptions::default()
        };
        let found = self.bucket.store.get_opts(&path, options).await;
        let found = match found {
            Ok(found) => found,
            Err(error) => return Err(self.bucket.explain_read("read", &self.key, &error).await),
        };
        if self.length == 0 {
            self.length = found.meta.size;
            self.tag.clone_from(&found.meta.e_tag);
        } else if found.meta.size != self.length {
            return Err(self.failure(FailureReason::Changed, "its length has changed"));
        }
        self.stream = Some(pieces(found));
        Ok(())
    }

    fn ended_early(&self) -> BucketError {
        self.failure(FailureReason::Unavailable, "it ended early")
    }

    fn failure(&self, reason: FailureReason, why: &str) -> BucketError {
        self.bucket.failure(reason, "read", &self.key, why)
    }
}
