//! Streams archived log entries from a backup bucket. The entries come verified, in order, and
//! without duplicates. The reader covers one *chain*, which is a gapless run of one token's log. A
//! chain is stored as a series of objects, called *segments*.

mod prefetch;

use bytes::{Buf as _, Bytes};
use dynomite_api::contract::{FAILURE_DAMAGED, MAX_SMALL_OBJECT, PAGE_OBJECTS};
use dynomite_bucket::{Bucket, BucketError, Download, FailureReason, Throttle};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::store::Release;
use dynomite_snapshot::envelope::EncryptionKey;
use dynomite_snapshot::log::{
    Chain, Head, HeadError, Piece, SegmentDecoder, SegmentError, SegmentName, Step, Walk, WalkError,
};
use dynomite_snapshot::manifest::LogPosition;
use jiff::Timestamp;

use self::prefetch::Prefetch;
use dynomite_sidecar::job_failure::JobFailure;

/// Looks up an encryption key by its id.
pub(crate) type Keys = Box<dyn Fn(&str) -> Result<EncryptionKey, JobFailure> + Send + Sync>;

#[derive(Clone, Copy)]
pub(crate) enum Start {
    After(LogPosition),
    /// Starts with the archive segment that contains this time, so the reader may also return some
    /// earlier entries.
    At(Timestamp),
}

pub(crate) struct ChainReader {
    bucket: Bucket,
    chain: Chain,
    walk: Walk,
    keys: Keys,
    throttle: Throttle,
    prefetch: Prefetch,
    segment: Option<Segment>,
    release: Option<Release>,
    /// Whether the first of the requested entries may be missing, because older archive segments
    /// were deleted. Only set with [`Start::At`].
    pub(crate) lacks_start: bool,
}

/// The archive segment (one object in the bucket) that is being read.
struct Segment {
    decoder: SegmentDecoder,
    /// The downloaded bytes that are not decoded yet. `None` once the whole segment has been
    /// consumed.
    input: Option<Bytes>,
    /// The rest of the download, which follows `input`. `None` if the segment was prefetched.
    download: Option<Download>,
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error(transparent)]
    Walk(#[from] WalkError),
}

impl ChainReader {
    /// Opens a reader for the entries up to and including `until`, or to the end of the archive if
    /// `until` is `None`.
    pub(crate) async fn open(
        bucket: Bucket,
        head_key: &str,
        start: Start,
        until: Option<Timestamp>,
        keys: Keys,
        bytes_per_second: Option<u64>,
    ) -> Result<Self, JobFailure> {
        let chain = Chain::of_any_head(head_key).ok_or_else(|| {
            JobFailure::permanent("Invalid", format!("{head_key} is no head of an archive"))
        })?;
        let text = bucket.get(head_key, MAX_SMALL_OBJECT).await?;
        let head = match text.map(|text| Head::read(&chain, &text)) {
            Some(Err(error @ HeadError::Newer(_))) => {
                return Err(JobFailure::permanent("DoesNotFit", error.to_string()));
            }
            // Continue even if the head object, which records how far the archive is complete, is
            // missing or damaged. The archive segments alone still show that the log is complete up
            // to their end.
            head => head.and_then(Result::ok),
        };
        let (position, lacks_start) = match start {
            Start::After(position) => (position, false),
            Start::At(time) => position_before(&bucket, &chain, head, time).await?,
        };
        Ok(Self {
            walk: Walk::new(chain.clone(), head, &position, until),
            bucket,
            chain,
            keys,
            throttle: Throttle::new(bytes_per_second),
            prefetch: Prefetch::default(),
            segment: None,
            release: None,
            lacks_start,
        })
    }

    /// The release of the store that wrote the entry data that was last returned, if the archive
    /// segment's header records it.
    pub(crate) fn release(&self) -> Option<Release> {
        self.release
    }

    /// Returns the next chunk of a log entry. `None` means that all requested entries were read,
    /// without a gap.
    pub(crate) async fn next_piece(&mut self) -> Result<Option<Piece>, JobFailure> {
        loop {
            let why = match self.read().await {
                Ok(piece) => return Ok(piece),
                Err(ReadError::Walk(error)) => return Err(error.into()),
                Err(ReadError::Bucket(error)) if error.reason == FailureReason::NoSuchObject => {
                    "it is gone".to_owned()
                }
                Err(ReadError::Bucket(error)) => return Err(error.into()),
                Err(ReadError::Segment(SegmentError::KeyMissing(id))) => {
                    // Look up the encryption key again, and fail if it is still missing. If the key
                    // has arrived meanwhile, the next iteration retries the same archive segment.
                    self.segment = None;
                    (self.keys)(&id)?;
                    continue;
                }
                Err(ReadError::Segment(error @ SegmentError::Newer(_))) => {
                    return Err(JobFailure::permanent("DoesNotFit", error.to_string()));
                }
                Err(ReadError::Segment(error)) => error.to_string(),
            };
            // Give up this missing or damaged archive segment, and look for another. Another
            // replica may have uploaded the same entries.
            self.segment = None;
            self.walk.reject_segment(&why)?;
        }
    }

    async fn read(&mut self) -> Result<Option<Piece>, ReadError> {
        loop {
            if let Some(segment) = &mut self.segment {
                while let Some(piece) = segment.next(&self.keys, &mut self.throttle).await? {
                    if self.walk.admit(&piece)? {
                        let named = || Release::parse(&segment.decoder.header()?.store);
                        self.release = self.release.or_else(named);
                        return Ok(Some(piece));
                    }
                }
                self.segment = None;
                self.walk.finish_segment()?;
            }
            match self.walk.step()? {
                Step::List { under, after } => {
                    let (objects, more) =
                        Box::pin(self.bucket.list(&under, Some(&after), PAGE_OBJECTS)).await?;
                    self.walk.listed(&objects, more);
                    self.prefetch.add(objects);
                }
                // Box this future, so that the future of `read` stays small. One is created for
                // every chunk that is returned.
                Step::Read { name, .. } => Box::pin(self.begin_segment(&name)).await?,
                Step::Done => return Ok(None),
            }
        }
    }

    async fn begin_segment(&mut self, name: &SegmentName) -> Result<(), BucketError> {
        let key = self.chain.segment_key(name);
        let (input, download) = match self.prefetch.take(&self.bucket, &key).await {
            Some(whole) => (whole, None),
            None => (Bytes::new(), Some(self.bucket.download(&key).await?)),
        };
        self.throttle.pass(input.len()).await;
        let decoder = SegmentDecoder::new(&self.chain, name);
        (self.segment, self.release) = (
            Some(Segment {
                decoder,
                input: Some(input),
                download,
            }),
            None,
        );
        Ok(())
    }
}

impl Segment {
    async fn next(
        &mut self,
        keys: &Keys,
        throttle: &mut Throttle,
    ) -> Result<Option<Piece>, ReadError> {
        while let Some(input) = &mut self.input {
            let mut rest = &input[..];
            let piece = self.decoder.next(&mut rest, &|id| keys(id).ok())?;
            input.advance(input.len() - rest.len());
            if piece.is_some() {
                return Ok(piece);
            }
            self.input = match &mut self.download {
                Some(download) => Box::pin(download.next()).await?,
                None => None,
            };
            throttle
                .pass(self.input.as_ref().map_or(0, Bytes::len))
                .await;
        }
        Ok(self.decoder.finish()?)
    }
}

/// Finds where to start reading for `time`. That is the end of the last archive segment that has
/// only earlier entries, or else the start of the oldest segment. Also returns whether segments
/// before that position were deleted.
async fn position_before(
    bucket: &Bucket,
    chain: &Chain,
    head: Option<Head>,
    time: Timestamp,
) -> Result<(LogPosition, bool), JobFailure> {
    let (under, mut earlier) = (chain.segments(), None::<Cursor>);
    // Do a binary search over the entry numbers, until the remaining archive segments fit into one
    // page of a bucket listing. Listing a whole week of segments would take too many pages.
    let (mut after, mut probe) = (None::<String>, None::<u64>);
    let (mut high, mut width) = (head.map_or(0, |it| it.sealed.entry.number.0), 1);
    let oldest = loop {
        let start = probe
            .map(|it| format!("{under}{it:016x}"))
            .or(after.clone());
        let (objects, more) = bucket.list(&under, start.as_deref(), PAGE_OBJECTS).await?;
        let names = objects.iter();
        let names: Vec<_> = names
            .filter_map(|it| SegmentName::parse(it.key.rsplit('/').next()?))
            .collect();
        // Add one millisecond, because an archive segment may contain timestamps up to one
        // millisecond after its `until`.
        let is_later = |it: &SegmentName| it.until.as_millisecond() + 1 >= time.as_millisecond();
        let (before, rest) = names.split_at(names.iter().position(is_later).unwrap_or(names.len()));
        if let Some(number) = probe.filter(|_| before.is_empty()) {
            high = number;
        } else {
            earlier = before.last().map(|it| it.last).or(earlier);
            if !rest.is_empty() || !more {
                break rest.first().map(|it| it.after);
            }
            after = objects.last().map(|it| it.key.clone());
        }
        let low = earlier.map_or(high, |it| it.entry.number.0);
        if let Some(first) = before.first() {
            width = low.saturating_sub(first.after.entry.number.0).max(1);
        }
        probe = (high.saturating_sub(low) > width).then(|| low.midpoint(high));
    };
    let cursor = earlier
        .or(oldest)
        .or(head.map(|it| it.sealed))
        .ok_or_else(|| {
            let message = format!(
                "{} is missing or damaged: choose a time in another window",
                chain.head_key()
            );
            JobFailure::permanent(FAILURE_DAMAGED, message)
        })?;
    let lacks_start = earlier.is_none() && head.is_none_or(|it| it.first != cursor);
    Ok((
        LogPosition {
            group: chain.group,
            cursor,
            time,
        },
        lacks_start,
    ))
}
