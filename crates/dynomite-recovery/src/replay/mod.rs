//! Builds the snapshot for a point in time, by replaying the archived log on top of an earlier
//! snapshot (the base).
//!
//! ```text
//!  base ──download──▶ volume ─┐
//!  archived log ─▶ batches ───┴─▶ replication stream ══▶ scratch store ─▶ snapshot ─▶ bucket
//! ```
//!
//! The *scratch store* is a temporary store outside the ring, and runs as a replica throughout. A
//! primary would expire keys by today's clock, before the replay reaches the writes that extended
//! their TTLs.

mod batches;
mod lifetimes;
mod replica;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dynomite_api::contract::{
    BackupPlace, BucketAnswer, Persistence, ReplayOrder, RestoreOrder, RestoredDatabases,
    SnapshotReport, SnapshotSource, SnapshotState,
};
use dynomite_bucket::Bucket;
use dynomite_protocol::hash::Placement;
use dynomite_snapshot::contents::SnapshotFormat;
use dynomite_snapshot::databases::DatabaseShare;
use dynomite_snapshot::hidden_keys::HiddenKeyRemover;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::token_ranges::Ownership;
use jiff::Timestamp;
use tokio::time::Instant;

use self::batches::{Batches, Rejections, Span};
use self::replica::Replica;
use crate::chain_reader::{ChainReader, Start};
use crate::scratch::{Scratch, entry_of};
use dynomite_sidecar::job_failure::JobFailure;
use dynomite_sidecar::snapshot::staging::StagedFile;
use dynomite_sidecar::snapshot::upload::SnapshotUpload;
use dynomite_sidecar::snapshot::{SnapshotService, backups_of, upload};
use dynomite_sidecar::volume::bytes_below;

const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// A replay fails if it makes no progress for this long. There is no overall timeout, because a log
/// can be of any length.
const STALL_TIMEOUT: Duration = Duration::from_mins(30);

pub(crate) struct Replay<'a> {
    scratch: &'a Scratch,
    snapshots: &'a Arc<SnapshotService>,
    place: BackupPlace,
    order: ReplayOrder,
    replayed: AtomicU64,
    uploaded: AtomicU64,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(
        scratch: &'a Scratch,
        snapshots: &'a Arc<SnapshotService>,
        place: BackupPlace,
        order: ReplayOrder,
    ) -> Self {
        Self {
            scratch,
            snapshots,
            place,
            order,
            replayed: AtomicU64::new(0),
            uploaded: AtomicU64::new(0),
        }
    }

    /// Replays the log and uploads the snapshot. If the same request has already run, returns its
    /// result instead.
    pub(crate) async fn answer(&self) -> BucketAnswer {
        let ReplayOrder {
            base,
            head,
            time,
            backup,
            attempt,
            ..
        } = &self.order;
        let question = format!("{} {head} {time} {backup} {attempt}", base.key);
        self.scratch.once(question, Box::pin(self.run())).await
    }

    async fn run(&self) -> Result<BucketAnswer, JobFailure> {
        let report = SnapshotReport {
            backup: self.order.backup.clone(),
            attempt: self.order.attempt,
            started_at: Timestamp::now(),
            bytes: 0,
            stored_bytes: 0,
            state: SnapshotState::Running,
        };
        self.snapshots.report_snapshot(Some(report.clone()));
        let outcome = tokio::select! {
            outcome = self.derive() => outcome.map_err(JobFailure::retry_if_refused),
            stalled = self.report_progress(report) => Err(stalled),
        };
        self.snapshots.report_snapshot(None);
        let entry = serde_json::to_value(outcome?);
        let entry = entry.map_err(|error| JobFailure::permanent("Internal", error.to_string()))?;
        Ok(BucketAnswer::Replayed { entry })
    }

    /// Reports progress periodically. Returns only when the replay stalls.
    async fn report_progress(&self, mut report: SnapshotReport) -> JobFailure {
        let work = || {
            bytes_below(&self.scratch.site.restore_dir())
                + self.scratch.gate.copied().done
                + self.replayed.load(Ordering::Relaxed)
                + self.uploaded.load(Ordering::Relaxed)
        };
        let (mut before, mut changed_at) = (work(), Instant::now());
        while changed_at.elapsed() < STALL_TIMEOUT {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let now = work();
            if now > before {
                report.bytes += now - before;
                self.snapshots.report_snapshot(Some(report.clone()));
                changed_at = Instant::now();
            }
            // Update `before` even without progress, because the sum can decrease: the count of
            // bytes sent to the store restarts at 0 for each full sync.
            before = now;
        }
        let minutes = STALL_TIMEOUT.as_secs() / 60;
        let message = format!(
            "the replay has made no progress for {minutes} minutes: read the logs of the scratch pod"
        );
        JobFailure::retryable("StreamStalled", message)
    }

    async fn derive(&self) -> Result<Snapshot, JobFailure> {
        let order = &self.order;
        let base = entry_of(&order.base)?;
        // Look up everything first, so that a missing encryption key or archive fails the replay
        // before the slow work.
        let directory = upload::directory(&self.place.prefix, &order.cluster, &order.backup)?;
        let key_id = order.encryption_key.as_deref();
        let key = key_id.map(|id| self.snapshots.key(id)).transpose()?;
        let reader = self.reader(&base).await?;
        // Prepare all databases of the base snapshot under the store's own database numbers, not
        // the clients' numbers, because the archived log uses the store's numbers.
        let staging = RestoreOrder {
            databases: Some(RestoredDatabases::All),
            ..self.scratch.staging_order(
                self.place.clone(),
                order.base.clone(),
                order.bytes_per_second,
            )
        };
        let (file, staged) = self.scratch.stage(self.snapshots, staging).await?;
        let mut replica = self.replay(&base, (&file, &staged), reader).await?;
        let upload = SnapshotUpload {
            site: &self.scratch.site,
            store: backups_of(base.store_kind())?,
            source: SnapshotSource::Replication,
            persistence: Persistence::None,
            before: &replica.state().await?,
            bucket: &self.bucket()?,
            directory,
            token: base.token,
            attempt: order.attempt,
            compress: order.compress,
            key: key_id.zip(key.as_ref()),
            bytes_per_second: order.bytes_per_second,
            started_at: order.time.min(Timestamp::now()),
            node: &base.source.node,
            rack: &base.source.rack,
            progress: &|bytes, _| self.uploaded.store(bytes, Ordering::Relaxed),
        };
        let share = if staged.is_first_group {
            DatabaseShare::All
        } else {
            DatabaseShare::Zero
        };
        // Do not filter the keys by token. The base snapshot has no keys of other tokens, and the
        // engine's internal databases hold no user keys.
        let range = (Placement::default(), Ownership::everything());
        let outcome = upload
            .run(Some(&mut HiddenKeyRemover::new(Some(range), true, share)))
            .await;
        // Check the replication link after the upload, to detect a restart of the store. A store
        // that has restarted meanwhile would have produced an empty snapshot.
        let outcome = replica.check_link().await.and(outcome);
        if outcome.is_err() {
            upload.remove().await;
        }
        outcome
    }

    /// Loads the base snapshot into a fresh temporary store, and replays the archived log up to the
    /// requested time.
    async fn replay(
        &self,
        base: &Snapshot,
        file: (&Path, &StagedFile),
        mut reader: ChainReader,
    ) -> Result<Replica<'a>, JobFailure> {
        let mut repair_starts = BTreeSet::new();
        loop {
            let mut replica = Replica::load(self.scratch, base, file).await?;
            let batches = Batches::new(reader, replica.release().await?, &mut repair_starts);
            match self.feed(&mut replica, batches).await? {
                None => return Ok(replica),
                // Replay again with smaller batches, to find out whether a later log entry has
                // repaired the rejected write. The second replay knows all repair entries in
                // advance, so a third is never needed.
                Some(doubt) if doubt.is_split_by(&repair_starts) => {
                    tracing::info!(
                        "replaying the log again to see whether its repairs cover all rejected writes"
                    );
                    reader = self.reader(base).await?;
                }
                Some(doubt) => return Err(rejected(doubt)),
            }
        }
    }

    /// Sends all batches of log entries to the store. Returns the first batch in which the store
    /// has rejected a command, unless a later repair entry is known to have rewritten that batch's
    /// keys.
    async fn feed(
        &self,
        replica: &mut Replica<'_>,
        mut batches: Batches<'_>,
    ) -> Result<Option<Span>, JobFailure> {
        let mut rejections = Rejections::default();
        let mut next = batches.next().await?;
        while let Some((span, part)) = next {
            self.replayed
                .fetch_add(part.commands.len() as u64, Ordering::Relaxed);
            let ends_batch = part.ends_batch;
            replica.send(part).await?;
            // Read the next part before waiting for the store, so that both happen in parallel.
            next = batches.next().await?;
            if ends_batch {
                rejections.note(span, replica.rejected_commands().await?);
            }
        }
        Ok(rejections.doubt)
    }

    async fn reader(&self, base: &Snapshot) -> Result<ChainReader, JobFailure> {
        let Some(position) = base
            .log
            .as_ref()
            .filter(|_| base.format() == SnapshotFormat::Rdb)
        else {
            let message = "the backup has no position in the log: restore it without a time";
            return Err(JobFailure::permanent("Invalid", message));
        };
        let order = &self.order;
        let snapshots = Arc::clone(self.snapshots);
        let keys = Box::new(move |id: &str| snapshots.key(id));
        let start = Start::After(*position);
        ChainReader::open(
            self.bucket()?,
            &order.head,
            start,
            Some(order.time),
            keys,
            order.bytes_per_second,
        )
        .await
    }

    /// Opens the bucket again on each call, because the credentials may be rotated during a long
    /// replay.
    fn bucket(&self) -> Result<Bucket, JobFailure> {
        self.snapshots
            .open(&self.snapshots.with_current_credentials(&self.place))
    }
}

fn rejected(batch: Span) -> JobFailure {
    let time = batch.time;
    let message = format!(
        "the scratch store has rejected a write at or soon after {time}, and the log has no repair of it up to \
         the chosen time: choose a time before {time} or after the next backup; if the chosen time is just \
         after that write, try a few seconds later. If the ring had a module then, name it in spec.store.modules"
    );
    JobFailure::permanent("WriteRejected", message)
}
