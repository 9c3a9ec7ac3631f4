//! Uploads new log entries from the replication backlog to the archive in the bucket. The archive
//! consists of *chains*. A chain is a run of one token's log without gaps. It is stored as
//! *segments*, which are objects with the entries, and one *head* object, which records where the
//! chain ends.
//!
//! Each segment is stored before the head that refers to it. So even a stale head never refers to
//! entries that the bucket does not have, and any call can be cancelled safely.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{ArchiveOrder, NodeDesired, PAGE_OBJECTS};
use dynomite_bucket::{Bucket, BucketError, BufferPool, FailureReason};
use dynomite_lifecycle::ArchiveOutcome;
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::store::Release;
use dynomite_protocol::token::Token;
use dynomite_snapshot::layout::Place;
use dynomite_snapshot::log::{Chain, ChainName, Effort, Head, SegmentEncoder};
use tokio::time::Instant;

use super::SnapshotService;
use super::backlog::{Backlog, Missing};
use super::upload::{place, random};
use crate::job_failure::JobFailure;

/// An archive segment (one uploaded object) is complete when its entries use this much memory.
const SEGMENT_BYTES: usize = 6 << 20;
/// A segment with more bytes of writes than this contains a large entry, and uses a multipart
/// upload.
const SINGLE_PUT_BYTES: usize = 12 << 20;
/// Large writes are encoded in pieces of this size, so that they are not in memory twice.
const PIECE_BYTES: usize = 256 << 10;
const HEAD_BYTES: usize = 64 << 10;
/// During a long upload, how often the head object (the record of where the archive ends) is
/// rewritten. Google Cloud Storage allows only one write per second to an object.
const HEAD_WRITE_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for one bucket request. After a timeout, the next periodic upload tries again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Why an upload to the archive has stopped before the end of the replication backlog.
pub(super) struct Stop(pub(super) ArchiveOutcome, pub(super) JobFailure);

impl Stop {
    pub(super) fn broken(why: impl Display) -> Self {
        let message = format!("the archive waits for the leader to begin a new window: {why}");
        Self(
            ArchiveOutcome::Broken,
            JobFailure::retryable("ChainBroken", message),
        )
    }

    pub(super) fn gap() -> Self {
        let message = "the node's backlog lacks the writes after the archive's end. Unless another replica \
            has them, a new window begins. If this recurs, make the backlog and the data volume larger";
        Self(
            ArchiveOutcome::Gap,
            JobFailure::retryable("BacklogGap", message),
        )
    }

    fn too_large(needed: u64) -> Self {
        let message = format!(
            "a write is too large for the sidecar's memory, so a new window begins after it. Raise the \
             memory limit in spec.pod.sidecarResources to {}Mi, or remove that limit",
            needed.div_ceil(1 << 20)
        );
        Self(
            ArchiveOutcome::Gap,
            JobFailure::retryable("WriteTooLarge", message),
        )
    }
}

impl From<JobFailure> for Stop {
    fn from(failure: JobFailure) -> Self {
        Self(ArchiveOutcome::Failed, failure)
    }
}

impl From<Missing> for Stop {
    fn from(missing: Missing) -> Self {
        match missing {
            Missing::Behind | Missing::Gap => Self::gap(),
            Missing::Memory(needed) => Self::too_large(needed),
            Missing::Unreadable(error) => {
                let message = format!("cannot read the backlog: {error}; check the data volume");
                JobFailure::retryable("BacklogUnreadable", message).into()
            }
        }
    }
}

pub(super) struct ChainWriter {
    snapshots: Arc<SnapshotService>,
    order: ArchiveOrder,
    ring: Place,
    group: Token,
    /// The highest name seen of any chain (a gap-free run of this token's archived log), even if
    /// that chain's head object is corrupt or deleted.
    greatest: Option<ChainName>,
    /// The newest chain, and its most advanced known head. A head records where the chain ends.
    head: Option<(ChainName, Head)>,
    /// The head object as it was last read from or written to the bucket.
    stored: Option<Head>,
    buffers: BufferPool,
    effort: Effort,
}

impl ChainWriter {
    pub(super) fn open(
        snapshots: &Arc<SnapshotService>,
        desired: &NodeDesired,
        order: &ArchiveOrder,
    ) -> Result<Self, JobFailure> {
        Ok(Self {
            snapshots: Arc::clone(snapshots),
            order: order.clone(),
            ring: place(&order.place.prefix, &desired.cluster)?,
            group: Token(desired.node.token.0),
            greatest: None,
            head: None,
            stored: None,
            buffers: BufferPool::default(),
            effort: Effort::default(),
        })
    }

    pub(super) fn head(&self) -> Option<(ChainName, Head)> {
        self.head
    }

    pub(super) fn release_buffers(&self) {
        self.buffers.release();
    }

    fn chain(&self, name: ChainName) -> Chain {
        Chain {
            place: self.ring.clone(),
            group: self.group,
            name,
        }
    }

    fn bucket(&self) -> Result<Bucket, JobFailure> {
        let place = self.snapshots.with_current_credentials(&self.order.place);
        self.snapshots.kept_bucket(&place, REQUEST_TIMEOUT)
    }

    /// The name of the newest chain (gap-free run of archived log) in the bucket. Two leaders may
    /// each have begun a chain. The chains are therefore listed before every upload, so that both
    /// leaders continue the chain with the higher name.
    async fn newest(&self, bucket: &Bucket) -> Result<Option<ChainName>, BucketError> {
        let under = Chain::heads_of(&self.ring, self.group);
        let (mut newest, mut after) = (None, None::<String>);
        loop {
            let (mut page, has_more) = bucket.list(&under, after.as_deref(), PAGE_OBJECTS).await?;
            let chains = page
                .iter()
                .filter_map(|it| Chain::of_head(&self.order.place.prefix, &it.key));
            newest = newest.max(chains.map(|it| it.name).max());
            after = page.pop().map(|it| it.key);
            if !has_more {
                return Ok(newest);
            }
        }
    }

    /// Reads the head object, which records where the newest chain of archived log entries ends.
    /// Returns whether another replica has changed that object.
    pub(super) async fn read_head(&mut self) -> Result<bool, JobFailure> {
        let bucket = self.bucket()?;
        let Some(name) = self.newest(&bucket).await? else {
            // The bucket has no head objects, so forget the cached one too. If somebody deleted
            // them, the archived entries were most likely deleted with them.
            return Ok(self.head.take().is_some());
        };
        self.greatest = self.greatest.max(Some(name));
        let chain = self.chain(name);
        let text = match bucket.get(&chain.head_key(), HEAD_BYTES).await {
            Err(error) if error.reason == FailureReason::TooLarge => None,
            text => text?,
        };
        let stored = text.and_then(|it| Head::read(&chain, &it).ok());
        // Prefer the cached head if it is further ahead in the log. That repairs a head object that
        // is corrupt, or that a slow replica has overwritten with an older version.
        let known = self.head.filter(|it| it.0 == name).map(|it| it.1);
        let heads = known.into_iter().chain(stored);
        self.head = heads
            .max_by_key(|it| (it.last.entry.number, it.until))
            .map(|it| (name, it));
        Ok(std::mem::replace(&mut self.stored, stored) != stored)
    }

    async fn write_head(&mut self, name: ChainName, head: Head) -> Result<(), JobFailure> {
        let (chain, bucket) = (self.chain(name), self.bucket()?);
        bucket
            .put(&chain.head_key(), head.write(&chain).into())
            .await?;
        (self.head, self.stored) = (Some((name, head)), Some(head));
        Ok(())
    }

    pub(super) async fn begin(
        &mut self,
        base: u64,
        first: Cursor,
        stamp: Stamp,
    ) -> Result<(), JobFailure> {
        let name = ChainName::on_base(self.greatest, base, u16::from_le_bytes(random()?));
        self.write_head(name, Head::begin(first, stamp)).await?;
        self.greatest = Some(name);
        Ok(())
    }

    /// Uploads the log entries that the archive does not have yet. Then rewrites the head object,
    /// which records where the archive ends.
    pub(super) async fn extend(
        &mut self,
        backlog: &mut Backlog,
        release: Option<&Release>,
    ) -> Result<ArchiveOutcome, Stop> {
        let (name, mut head) = self
            .head
            .ok_or_else(|| Stop::broken("the bucket has no readable head"))?;
        let began = Instant::now();
        let outcome = loop {
            let (mut next, mut entries) = (head, Vec::new());
            let outcome = collect(backlog, &mut next, &mut entries).await;
            if !entries.is_empty() {
                self.upload(name, &mut next, entries, release).await?;
            }
            head = next;
            if !matches!(outcome, Ok(ArchiveOutcome::More))
                || began.elapsed() >= HEAD_WRITE_INTERVAL
            {
                break outcome;
            }
        };
        if self.stored != Some(head) {
            self.write_head(name, head).await?;
        }
        outcome
    }

    async fn upload(
        &mut self,
        name: ChainName,
        head: &mut Head,
        entries: Vec<ArchivedEntry>,
        release: Option<&Release>,
    ) -> Result<(), JobFailure> {
        let (chain, bucket) = (self.chain(name), self.bucket()?);
        let release = release.map(Release::to_string).ok_or_else(|| {
            JobFailure::retryable(
                "StoreAway",
                "the archive waits until the store has reported its version",
            )
        })?;
        let id = self.order.encryption_key.as_deref();
        let (key, salt) = (id.map(|id| self.snapshots.key(id)).transpose()?, random()?);
        let secret = id.zip(key.as_ref()).map(|(id, key)| (id, key, salt));
        let segment = head.seal(
            u64::from_le_bytes(random()?),
            self.order.compress,
            id.is_some(),
        );
        let mut encoder =
            SegmentEncoder::new(&chain, &segment, &release, secret).map_err(internal)?;
        let object = chain.segment_key(&segment);
        let bytes: usize = entries.iter().map(|it| it.effects.len()).sum();
        if self.effort.is_light(bytes) {
            encoder.compress_lightly().map_err(internal)?;
        }
        let (mut parts, mut out) = (None, self.buffers.take(0));
        if bytes > SINGLE_PUT_BYTES {
            parts = Some(bucket.upload(&object, bytes as u64).await?);
        }
        for mut entry in entries {
            let (mut rest, mut has_more) = (std::mem::take(&mut entry.effects), true);
            while has_more {
                entry.effects = rest.split_to(rest.len().min(PIECE_BYTES));
                has_more = !rest.is_empty();
                encoder.push(&entry, has_more, &mut out).map_err(internal)?;
                if let Some(parts) = &mut parts {
                    parts.push(&out).await?;
                    out.clear();
                }
            }
        }
        encoder.finish(&mut out).map_err(internal)?;
        let Some(mut parts) = parts else {
            self.effort.note_segment(bytes, out.len());
            return Ok(bucket.put(&object, self.buffers.share(out)).await?);
        };
        parts.push(&out).await?;
        parts.complete().await?;
        Ok(())
    }
}

/// Advances `head`, the archive's end position, to the end of the replication backlog. Returns true
/// if none of the log entries on the way contains a write.
pub(super) async fn stays_idle(backlog: &mut Backlog, head: &mut Head) -> bool {
    let mut writes = Vec::new();
    let outcome = collect(backlog, head, &mut writes).await;
    writes.is_empty() && matches!(outcome, Ok(ArchiveOutcome::Complete))
}

/// Advances `head`, the archive's end position, over as many log entries as fit into one uploaded
/// object (a segment). Adds the entries that the segment must store to `kept`.
async fn collect(
    backlog: &mut Backlog,
    head: &mut Head,
    kept: &mut Vec<ArchivedEntry>,
) -> Result<ArchiveOutcome, Stop> {
    let mut bytes = 0;
    while bytes < SEGMENT_BYTES {
        let reading = match backlog.after(head.last).await {
            Err(Missing::Behind) => return Ok(ArchiveOutcome::Behind),
            reading => reading?,
        };
        bytes += reading.bytes;
        for entry in reading.entries {
            if head.extend(&entry).map_err(Stop::broken)? {
                kept.push(entry);
            }
        }
        if reading.is_last {
            return Ok(ArchiveOutcome::Complete);
        }
    }
    Ok(ArchiveOutcome::More)
}

fn internal(error: impl Display) -> JobFailure {
    JobFailure::permanent(
        "Internal",
        format!("cannot encode a segment of the log: {error}"),
    )
}
