//! Uploads the token's log of writes to a bucket, for point-in-time recovery, while the operator
//! requests that. The uploads run in *rounds*: each round uploads the writes that are new since the
//! last round. [`ArchiveDuty`] decides what happens after each round.

use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{
    ArchiveFailure, ArchiveOrder, ArchiveReport, ChainEnd, NodeDesired, StoreFacts,
};
use dynomite_lifecycle::{ArchiveDuty, ArchiveOutcome, ArchiveRole, ArchiveStep};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::{OrderFacts, OrderPosition};
use dynomite_protocol::store::Release;
use dynomite_snapshot::log::Head;
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::SnapshotService;
use super::backlog::Backlog;
use super::chain_writer::{ChainWriter, Stop, stays_idle};
use super::other_archivers::{OtherArchivers, groups};
use crate::driver_channels::SidecarView;
use crate::job_failure::JobFailure;

/// The next upload starts early once this many bytes are waiting.
const EARLY_BYTES: u64 = 16 << 20;
/// Interval between two checks of the size of the replication backlog, which holds the writes to
/// upload.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for the final upload, when the pod shuts down or the operator switches to another
/// archive.
const LAST_ROUND_TIMEOUT: Duration = Duration::from_secs(3);

/// Extra time for the final upload when the operator stops the archiving. After a switchover of the
/// home datacenter, no other ring would archive this ring's last writes.
const SWITCHOVER_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// Starts the task that uploads the log of writes. Await the returned future after the sidecar's
/// main loop has exited, to wait for the final upload.
pub(crate) fn archive(
    snapshots: &Arc<SnapshotService>,
    view: watch::Receiver<SidecarView>,
) -> impl Future<Output = ()> + use<> {
    let archiver = Archiver {
        backlog: Backlog::of(&snapshots.site),
        snapshots: Arc::clone(snapshots),
        view,
        writer: None,
        others: OtherArchivers::new(snapshots),
        release: None,
    };
    let task = snapshots.worker.spawn(archiver.follow());
    async { drop(timeout(LAST_ROUND_TIMEOUT, task).await) }
}

pub(super) fn order_facts(view: &SidecarView) -> Option<&OrderFacts> {
    view.report.engine.as_ref()?.order.as_ref()
}

/// The operator's request to archive the log of writes, and this node's role in that. When the
/// assignment changes, the current upload is cancelled, because it may be stuck on a bucket that is
/// not wanted any more.
struct Assignment {
    order: ArchiveOrder,
    role: ArchiveRole,
    desired: Arc<NodeDesired>,
}

impl Assignment {
    fn of(view: &SidecarView) -> Option<Self> {
        let desired = view.desired.as_ref()?;
        Some(Self {
            order: desired.archive.clone()?,
            role: ArchiveRole::of(&view.report, desired.hold.is_some()),
            desired: Arc::clone(desired),
        })
    }

    fn has_same_archive(&self, other: &Self) -> bool {
        let (own, others) = (&self.desired, &other.desired);
        let may_idle = other.order.may_idle;
        ArchiveOrder {
            may_idle,
            ..self.order.clone()
        } == other.order
            && own.cluster.uid == others.cluster.uid
            && own.node.token == others.node.token
    }

    fn holds_in(&self, view: &SidecarView) -> bool {
        Self::of(view).is_some_and(|it| {
            it.role == self.role && it.order == self.order && it.has_same_archive(self)
        })
    }
}

struct Archiver {
    snapshots: Arc<SnapshotService>,
    view: watch::Receiver<SidecarView>,
    backlog: Backlog,
    writer: Option<ChainWriter>,
    others: OtherArchivers,
    /// The store's vendor and version. They are cached because the store has already exited when
    /// the final upload runs.
    release: Option<Release>,
}

impl Archiver {
    async fn follow(mut self) {
        let mut view = self.view.clone();
        loop {
            let ordered = view.wait_for(|it| Assignment::of(it).is_some());
            let Some(task) = ordered.await.ok().and_then(|it| Assignment::of(&it)) else {
                return;
            };
            let has_ended = tokio::select! {
                biased;
                has_ended = async { view.wait_for(|it| !task.holds_in(it)).await.is_err() } => has_ended,
                () = self.serve(&task) => true,
            };
            self.change_report(|it| {
                (it.is_drained, it.idle_since, it.ring_idle_since) = (false, None, None);
            });
            let next = Assignment::of(&view.borrow());
            if has_ended || !next.is_some_and(|it| it.has_same_archive(&task)) {
                let upload_timeout = async {
                    sleep(LAST_ROUND_TIMEOUT).await;
                    let next = view.wait_for(|it| Assignment::of(it).is_some());
                    drop(timeout(SWITCHOVER_GRACE_PERIOD, next).await);
                };
                tokio::select! {
                    () = self.drain(&task, has_ended) => {}
                    () = upload_timeout => tracing::warn!("timed out uploading the archive's last writes"),
                }
                (self.writer, self.snapshots.results().archive) = (None, None);
                self.backlog.release_buffers();
            }
            if has_ended {
                return;
            }
        }
    }

    async fn drain(&mut self, task: &Assignment, has_ended: bool) {
        let mut duty = ArchiveDuty::new(ArchiveRole::Resting, Duration::ZERO);
        loop {
            match self.round(task, &mut duty, Instant::now()).await {
                Ok(ArchiveOutcome::More) => {}
                Err(Stop(ArchiveOutcome::Failed, _)) if !has_ended => sleep(POLL_INTERVAL).await,
                _ => return,
            }
        }
    }

    /// Uploads new writes at the requested interval, until the future is dropped. Never returns.
    async fn serve(&mut self, task: &Assignment) {
        let interval = Duration::from_secs(task.order.interval_seconds.max(1).into());
        let (mut duty, start) = (ArchiveDuty::new(task.role, interval), Instant::now());
        // Track the log position at which the uploaded writes end, and when that position was first
        // seen. This shows how long the token has been idle.
        let mut sealed: Option<(Cursor, Timestamp, Instant)> = None;
        loop {
            if task.role == ArchiveRole::Follower && self.sees_leader_work(task).await {
                duty.note_moved_head(start.elapsed());
                sleep(duty.follower_poll_interval()).await;
                continue;
            }
            let began = start.elapsed();
            let (outcome, mut failure) = match self.round(task, &mut duty, start).await {
                Ok(outcome) => (outcome, None),
                Err(Stop(outcome, failure)) => (outcome, Some(failure)),
            };
            let step = duty.next(outcome, began, start.elapsed());
            let pause = match step {
                ArchiveStep::Wait(delay) | ArchiveStep::Drained(delay) => delay,
                ArchiveStep::BeginChain => {
                    failure = self.begin_chain(failure).await.err();
                    Duration::from_secs(1)
                }
            };
            self.report(task, matches!(step, ArchiveStep::Drained(_)), failure);
            let head = self.writer.as_ref().and_then(ChainWriter::head);
            let head = head
                .map(|it| it.1)
                .filter(|_| outcome == ArchiveOutcome::Complete);
            sealed = head.map(|head| {
                let same = sealed.filter(|(cursor, ..)| *cursor == head.sealed);
                same.unwrap_or((head.sealed, head.until, Instant::now()))
            });
            if let Some((head, (_, since, seen))) = head.zip(sealed)
                && task.order.may_idle
                && duty.is_idle(seen.elapsed())
            {
                self.rest(task, &duty, (head, since), pause).await;
                continue;
            }
            self.change_report(|it| (it.idle_since, it.ring_idle_since) = (None, None));
            let is_busy = if outcome == ArchiveOutcome::Complete {
                timeout(pause, self.backlog_fills(task)).await.is_ok()
            } else {
                sleep(pause).await;
                outcome == ArchiveOutcome::More
            };
            if !is_busy {
                self.backlog.release_buffers();
                self.writer.iter().for_each(ChainWriter::release_buffers);
            }
        }
    }

    /// Waits while this token has no writes. Meanwhile nothing rewrites the head object, which
    /// states up to which time the token's archive is complete. Returns when the head object must
    /// be rewritten. That is at once after a write to this token. It is after `delay` if only
    /// another token has had a write since the head object was last written.
    async fn rest(
        &mut self,
        task: &Assignment,
        duty: &ArchiveDuty,
        (stored, since): (Head, Timestamp),
        delay: Duration,
    ) {
        let (began, mut head) = (Instant::now(), stored);
        while duty.may_idle(began.elapsed()) {
            self.backlog.release_buffers();
            let _ = timeout(duty.idle_poll_interval(), self.backlog_fills(task)).await;
            let desired = self.view.borrow().desired.clone();
            let is_idle = stays_idle(&mut self.backlog, &mut head).await;
            let Some(desired) = desired.filter(|_| is_idle) else {
                return self.change_report(|it| (it.idle_since, it.ring_idle_since) = (None, None));
            };
            let ring = self.others.ring_idle_since(&desired, since).await;
            let is_first = groups(&desired).first() == Some(&desired.node.token);
            self.change_report(|it| {
                (it.idle_since, it.ring_idle_since) = (Some(since), ring.filter(|_| is_first));
                if let Some(chain) = &mut it.chain {
                    chain.idle_until = Some(head.until);
                }
            });
            let is_due = began.elapsed() + duty.idle_poll_interval() > delay;
            if is_due && ring.is_none_or(|it| it > stored.until) {
                return;
            }
        }
    }

    /// Whether the leader has archived further since the last check. If so, this node copies the
    /// archive's end position into its own report, so that the operator knows the position even
    /// while the leader restarts.
    async fn sees_leader_work(&mut self, task: &Assignment) -> bool {
        let Some(desired) = self.view.borrow().desired.clone() else {
            return false;
        };
        let group = task.desired.node.token;
        let report = self
            .others
            .reports(&desired, [group].into())
            .await
            .remove(&group);
        let Some(end) = report
            .filter(|it| it.failure.is_none())
            .and_then(|it| it.chain)
        else {
            return false;
        };
        let mut results = self.snapshots.results();
        let known = results.archive.as_ref().and_then(|it| it.chain.as_ref());
        let has_moved = known.is_none_or(|it| (&it.name, it.reach()) < (&end.name, end.reach()));
        if has_moved {
            results.archive = Some(ArchiveReport {
                chain: Some(end),
                ..ArchiveReport::default()
            });
        }
        has_moved
    }

    fn change_report(&self, change: impl FnOnce(&mut ArchiveReport)) {
        self.snapshots.results().archive.as_mut().map(change);
    }

    fn position(&self) -> Option<OrderPosition> {
        order_facts(&self.view.borrow())?.position
    }

    async fn round(
        &mut self,
        task: &Assignment,
        duty: &mut ArchiveDuty,
        start: Instant,
    ) -> Result<ArchiveOutcome, Stop> {
        let release = self
            .view
            .borrow()
            .report
            .store
            .as_ref()
            .map(StoreFacts::release);
        self.release = release.or(self.release.take());
        let position = self.position();
        let writer = match &mut self.writer {
            Some(writer) => writer,
            empty => empty.insert(ChainWriter::open(
                &self.snapshots,
                &task.desired,
                &task.order,
            )?),
        };
        if writer.read_head().await? {
            duty.note_moved_head(start.elapsed());
        }
        if !duty.uploads(start.elapsed()) {
            return Ok(ArchiveOutcome::Watched);
        }
        if let Some((position, (name, _))) = position.zip(writer.head())
            && task.role == ArchiveRole::Leader
            && !name.fits(position.base)
        {
            return Err(Stop::broken("a replica with other data has taken the lead"));
        }
        let outcome = writer
            .extend(&mut self.backlog, self.release.as_ref())
            .await;
        let (Some(position), Some((_, head))) = (position, writer.head()) else {
            return outcome;
        };
        match outcome {
            Ok(ArchiveOutcome::More) | Err(Stop(ArchiveOutcome::Failed, _)) => outcome,
            _ if position.history != 0 && position.history != head.last.history => Err(
                Stop::broken("the log has begun again, as it does after a restore"),
            ),
            // Report a gap in the archive, because committed log entries are missing from the
            // replication backlog. That happens on a slow or full volume.
            Ok(_)
                if task.role == ArchiveRole::Resting
                    && position.committed > head.last.entry.number =>
            {
                Err(Stop::gap())
            }
            _ => outcome,
        }
    }

    async fn begin_chain(&mut self, cause: Option<JobFailure>) -> Result<(), JobFailure> {
        let start = self
            .backlog
            .newest_stamp()
            .await
            .map_err(|it| Stop::from(it).1)?;
        // Start only from a log entry of the current term and history (a restore begins a new
        // history). The backlog files of earlier terms and histories are still on the volume.
        let start = start.zip(self.position());
        let start =
            start.filter(|((at, _), now)| (now.history, now.term) == (at.history, at.entry.term));
        let (Some(((first, stamp), position)), Some(writer)) = (start, &mut self.writer) else {
            let message = "the backlog has no entries with timestamps yet. That is usual for some seconds after a start, and \
                during a rescale. If it lasts, check that the data volume has free space and that the engine has the \
                operator's release";
            return Err(JobFailure::retryable("NoStamps", message));
        };
        writer.begin(position.base, first, stamp).await?;
        let cause = cause.map(|it| it.message);
        tracing::info!(%first, cause, "the archive of the log begins a new chain");
        Ok(())
    }

    /// Returns when the replication backlog has grown so much that it might drop entries before the
    /// next regular upload.
    async fn backlog_fills(&self, task: &Assignment) {
        let size = task.desired.log.backlog_bytes.unwrap_or(u64::MAX);
        self.backlog
            .grows_by(EARLY_BYTES.min(size / 4), POLL_INTERVAL)
            .await;
    }

    fn report(&self, task: &Assignment, is_drained: bool, failure: Option<JobFailure>) {
        let head = self.writer.as_ref().and_then(ChainWriter::head);
        let mut results = self.snapshots.results();
        let earlier = results.archive.take().unwrap_or_default();
        results.archive = Some(ArchiveReport {
            group: Some(task.desired.node.token),
            chain: head.map(|(name, head)| {
                let name = name.to_string();
                let same = earlier.chain.filter(|it| it.name == name);
                ChainEnd {
                    name,
                    last: head.last,
                    until: head.until,
                    idle_until: same
                        .and_then(|it| it.idle_until)
                        .filter(|it| *it > head.until),
                }
            }),
            is_drained,
            failure: failure.clone().map(|it| ArchiveFailure {
                reason: it.reason.to_owned(),
                message: it.message,
            }),
            ..earlier
        });
        drop(results);
        let earlier = earlier.failure;
        if let Some(failure) = failure
            && earlier.is_none_or(|it| it.reason != failure.reason)
        {
            tracing::warn!(
                reason = failure.reason,
                why = failure.message,
                "cannot archive the log"
            );
        }
    }
}
