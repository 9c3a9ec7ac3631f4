//! Follows the order to archive the log, in rounds. [`ArchiveDuty`] decides what follows each round.

use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{
    ArchiveFailure, ArchiveOrder, ArchiveReport, ChainEnd, NodeDesired, StoreFacts,
};
use dynomite_lifecycle::{ArchiveDuty, ArchiveOutcome, ArchiveRole, ArchiveStep};
use dynomite_protocol::order::{OrderFacts, OrderPosition};
use dynomite_protocol::store::Release;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::SnapshotService;
use super::backlog::Backlog;
use super::chain_writer::{ChainWriter, Stop};
use super::failure::JobFailure;
use crate::driver_channels::SidecarView;

/// So many waiting bytes start a round early.
const EARLY_BYTES: u64 = 16 << 20;
/// The pause between two looks at the backlog.
const LOOK: Duration = Duration::from_millis(250);
/// The time for the last round, when the pod ends or another archive is ordered.
const LAST_ROUND: Duration = Duration::from_secs(3);

/// The further time when the order is withdrawn. After a switchover, no other ring archives the last writes.
const LAST_ROUND_OF_HOME: Duration = Duration::from_secs(30);

/// Starts the archiver. Once the driver has ended, the returned future waits for the last upload.
pub(crate) fn archive(
    snapshots: &Arc<SnapshotService>,
    view: watch::Receiver<SidecarView>,
) -> impl Future<Output = ()> + use<> {
    let archiver = Archiver {
        backlog: Backlog::of(&snapshots.site),
        snapshots: Arc::clone(snapshots),
        view,
        writer: None,
        release: None,
    };
    let task = snapshots.worker.spawn(archiver.follow());
    async { drop(timeout(LAST_ROUND, task).await) }
}

pub(super) fn order_facts(view: &SidecarView) -> Option<&OrderFacts> {
    view.report.engine.as_ref()?.order.as_ref()
}

/// A change of the assignment cancels the round, which may hang in a bucket that is no longer wanted.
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
        self.order == other.order
            && own.cluster.uid == others.cluster.uid
            && own.node.token == others.node.token
    }

    fn holds_in(&self, view: &SidecarView) -> bool {
        Self::of(view).is_some_and(|it| it.role == self.role && it.has_same_archive(self))
    }
}

struct Archiver {
    snapshots: Arc<SnapshotService>,
    view: watch::Receiver<SidecarView>,
    backlog: Backlog,
    writer: Option<ChainWriter>,
    /// Remembered, because the store has ended before the last round.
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
            if let Some(report) = &mut self.snapshots.results().archive {
                report.is_drained = false;
            }
            let next = Assignment::of(&view.borrow());
            if has_ended || !next.is_some_and(|it| it.has_same_archive(&task)) {
                let patience = async {
                    sleep(LAST_ROUND).await;
                    let next = view.wait_for(|it| Assignment::of(it).is_some());
                    drop(timeout(LAST_ROUND_OF_HOME, next).await);
                };
                tokio::select! {
                    () = self.drain(&task, has_ended) => {}
                    () = patience => tracing::warn!("the bucket has not taken the archive's last writes"),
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
                Err(Stop(ArchiveOutcome::Failed, _)) if !has_ended => sleep(LOOK).await,
                _ => return,
            }
        }
    }

    /// Never returns.
    async fn serve(&mut self, task: &Assignment) {
        let interval = Duration::from_secs(task.order.interval_seconds.max(1).into());
        let (mut duty, start) = (ArchiveDuty::new(task.role, interval), Instant::now());
        loop {
            let began = start.elapsed();
            let (outcome, mut failure) = match self.round(task, &mut duty, start).await {
                Ok(outcome) => (outcome, None),
                Err(Stop(outcome, failure)) => (outcome, Some(failure)),
            };
            let step = duty.next(outcome, began, start.elapsed());
            let pause = match step {
                ArchiveStep::Wait(pause) | ArchiveStep::Drained(pause) => pause,
                ArchiveStep::BeginChain => {
                    failure = self.begin_chain(failure).await.err();
                    Duration::from_secs(1)
                }
            };
            self.report(matches!(step, ArchiveStep::Drained(_)), failure);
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
            // A slow or full volume keeps committed entries out of the backlog.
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
        // The files of earlier histories and terms stay on the volume.
        let present = self.position().map(|it| (it.history, it.term));
        let start = start.filter(|(at, _)| present == Some((at.history, at.entry.term)));
        let (Some((first, stamp)), Some(writer)) = (start, &mut self.writer) else {
            let message = "the backlog has no entries with times yet. That is usual for some seconds after a start, and \
                during a rescale. If it lasts, check that the data volume has room and that the engine has the \
                operator's release";
            return Err(JobFailure::retryable("NoStamps", message));
        };
        writer.begin(first, stamp).await?;
        let cause = cause.map(|it| it.message);
        tracing::info!(%first, cause, "the archive of the log begins a new chain");
        Ok(())
    }

    /// Returns when the backlog has grown so much that it might lose entries before the next round.
    async fn backlog_fills(&self, task: &Assignment) {
        let size = task.desired.log.backlog_bytes.unwrap_or(u64::MAX);
        self.backlog.grows_by(EARLY_BYTES.min(size / 4), LOOK).await;
    }

    fn report(&self, is_drained: bool, failure: Option<JobFailure>) {
        let head = self.writer.as_ref().and_then(ChainWriter::head);
        let report = ArchiveReport {
            chain: head.map(|(name, head)| ChainEnd {
                name: name.to_string(),
                last: head.last,
                until: head.until,
            }),
            is_drained,
            failure: failure.clone().map(|it| ArchiveFailure {
                reason: it.reason.to_owned(),
                message: it.message,
            }),
        };
        let earlier = self.snapshots.results().archive.replace(report);
        let earlier = earlier.and_then(|it| it.failure);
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
