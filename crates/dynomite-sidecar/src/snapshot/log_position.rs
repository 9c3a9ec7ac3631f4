//! Finds the log position of a snapshot, which is the last log entry whose writes the snapshot
//! contains. A point-in-time restore replays the log from there.
//!
//! The snapshot itself names that entry (the store's *applied position*), but only after all keys
//! of database 0. By the time a long upload gets there, the replication backlog may have dropped
//! the entry. The backlog then cannot show whether the entry was committed. So a [`Trail`]
//! remembers the committed entries from around the start of the snapshot.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dynomite_api::contract::ArchiveOrder;
use dynomite_protocol::applied_position::{AppliedPosition, Bound};
use dynomite_protocol::archive::ArchivedEntry;
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::{EntryId, Rejections};
use dynomite_protocol::token::Token;
use dynomite_snapshot::hidden_keys::HiddenKeyRemover;
use dynomite_snapshot::manifest::{LogPosition, Snapshot};
use jiff::Timestamp;
use tokio::time::{Instant, sleep, timeout};

use super::archiver::order_facts;
use super::backlog::Backlog;
use super::catch_up::CATCH_UP_TIMEOUT;
use super::chain_writer::ChainWriter;
use super::snapshot_job::SnapshotJob;
use super::upload::SnapshotUpload;
use crate::job_failure::JobFailure;
use crate::store;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A [`Trail`] keeps one item for all log entries whose timestamps fall into the same period of
/// this many milliseconds. That bounds its memory.
const MARK_WINDOW_MS: u64 = 10;
/// The number of attempts that fail if their snapshot has no log position. See [`go_without`].
const INSISTS: u32 = 2;

const NO_POSITION: &str =
    "the store has no exact and recent position, as on a leader or during a large write";
const REPAIRED: &str = "the store was repaired or replaced meanwhile";
const UNCOMMITTED: &str = "the node's backlog does not show that the position has committed";

/// The state just before a snapshot: the store's log position, and the replicated writes that the
/// store has rejected. Afterwards, the snapshot's log position is checked against this state.
pub(super) struct PositionCheck {
    start: Cursor,
    rejections: Option<Box<Rejections>>,
}

impl PositionCheck {
    /// Waits briefly until the store has applied a log entry from which the archived log continues
    /// without a gap. Returns `None` if the snapshot will have no log position.
    pub(super) async fn prepare(job: &SnapshotJob) -> Result<Option<Self>, JobFailure> {
        let is_moving = job
            .desired
            .rescale
            .as_ref()
            .is_some_and(|it| it.task.is_some());
        let has_stamps =
            !is_moving && order_facts(&job.view.borrow()).is_some_and(|it| it.knows_archive);
        let Some(order) = job.desired.archive.as_ref().filter(|_| has_stamps) else {
            return Ok(None);
        };
        let rejections = order_facts(&job.view.borrow()).and_then(|it| it.rejections.clone());
        let mut start = None;
        // Ignore a timeout: the position in `start` is valid even if the archive's bucket does not
        // respond.
        let _ = timeout(CATCH_UP_TIMEOUT, await_chain(job, order, &mut start)).await;
        match start {
            Some(start) => Ok(Some(Self { start, rejections })),
            None => go_without(job, NO_POSITION).map(|()| None),
        }
    }

    pub(super) async fn upload(
        &self,
        job: &SnapshotJob,
        upload: &SnapshotUpload<'_>,
        remover: &mut HiddenKeyRemover,
    ) -> Result<Snapshot, JobFailure> {
        let (mut backlog, mut trail) = (Backlog::of(upload.site), Trail::new(self.start));
        let first_bytes_at = OnceLock::new();
        let upload = SnapshotUpload {
            progress: &|raw, stored| {
                first_bytes_at.get_or_init(Instant::now);
                (upload.progress)(raw, stored);
            },
            directory: upload.directory.clone(),
            ..*upload
        };
        let follow = async {
            while first_bytes_at
                .get()
                .is_none_or(|it| it.elapsed() < CATCH_UP_TIMEOUT)
            {
                trail.follow(&mut backlog).await;
                sleep(POLL_INTERVAL).await;
            }
            std::future::pending().await
        };
        let mut entry = tokio::select! {
            entry = upload.run(Some(remover)) => entry?,
            never = follow => never,
        };
        let confirmed = timeout(
            CATCH_UP_TIMEOUT,
            self.confirm(job, remover.applied_position(), trail, &mut backlog),
        );
        match confirmed.await.unwrap_or(Err(UNCOMMITTED)) {
            Ok(position) => entry.log = Some(position),
            Err(why) => go_without(job, why)?,
        }
        Ok(entry)
    }

    async fn confirm(
        &self,
        job: &SnapshotJob,
        applied_position: Option<AppliedPosition>,
        mut trail: Trail,
        backlog: &mut Backlog,
    ) -> Result<LogPosition, &'static str> {
        let applied_position = applied_position
            .filter(|it| it.bound() == Bound::Exact)
            .ok_or(NO_POSITION)?;
        let cursor = Cursor::from(applied_position.position);
        loop {
            trail.follow(backlog).await;
            // Wait until the engine counts the entry as executed. Only then does the engine know
            // whether the store has rejected the write. The store's own position advances even over
            // a rejected write.
            let facts = order_facts(&job.view.borrow()).cloned();
            let facts =
                facts.filter(|it| it.position.is_some_and(|at| at.last >= cursor.entry.number));
            if let Some((time, facts)) = trail.time_of(cursor)?.zip(facts) {
                let has_all_confirmed = facts.data_id == Some(applied_position.data_id)
                    && !facts.needs_copy
                    && facts.rejections == self.rejections
                    && !facts.rejections.is_some_and(|it| it.repairing);
                let group = Token(job.desired.node.token.0);
                return has_all_confirmed
                    .then_some(LogPosition {
                        group,
                        cursor,
                        time,
                    })
                    .ok_or(REPAIRED);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Polls the last log entry that the store has applied into `start`. Returns once that entry is not
/// older than the start of the newest chain (gap-free run) of the archived log.
async fn await_chain(job: &SnapshotJob, order: &ArchiveOrder, start: &mut Option<Cursor>) {
    let Ok(mut chain) = ChainWriter::open(&job.snapshots, &job.desired, order) else {
        return;
    };
    loop {
        let mut store = store::of(job.desired.store.kind)
            .client(Arc::clone(&job.snapshots.site), Arc::default());
        // Run a health check first, because that opens the connection.
        store.observe().await;
        let applied_position = store.applied_position().await;
        if let Some(found) = applied_position
            .found()
            .filter(|it| it.bound() == Bound::Exact)
        {
            let at = *start.insert(found.position.into());
            if chain.read_head().await.is_err() {
                return;
            }
            let first = chain.head().map(|(name, head)| (name, head.first));
            match first.filter(|(_, it)| it.history == at.history) {
                // Accept the position only if the archived log starts at or before it, and builds
                // on the same base data. If this replica's data differs from the leader's, the
                // leader's log cannot be replayed on top of its snapshot.
                Some((name, first))
                    if first.entry.number <= at.entry.number && name.fits(found.position.base) =>
                {
                    return;
                }
                Some(_) => *start = None,
                // Keep polling. Nothing of the store's current log is archived yet, but the leader
                // is about to start on that.
                None => {}
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Handles a snapshot without a log position, which cannot be the base of a point-in-time restore.
/// The first attempts fail, so that another replica can try. Later attempts succeed with a warning,
/// because a problem with the archived log must never prevent a backup.
fn go_without(job: &SnapshotJob, why: &str) -> Result<(), JobFailure> {
    if job.order.attempt < INSISTS {
        let message = format!("the archive of the log could not continue this snapshot: {why}");
        return Err(JobFailure::retryable("NoLogPosition", message));
    }
    tracing::warn!(
        why,
        "the sidecar takes a snapshot that the archive of the log cannot continue"
    );
    Ok(())
}

/// Remembers the terms and times of the committed log entries from `start` to `end`.
struct Trail {
    start: Cursor,
    end: Cursor,
    /// One item for each run of log entries with the same term and about the same timestamp. The
    /// item has the run's last entry and its time.
    marks: Vec<(EntryId, Option<u64>)>,
    /// The highest timestamp so far. If a clock is set back, later entries get this time, because
    /// the snapshot still contains the writes with the higher timestamps.
    highest: u64,
}

impl Trail {
    fn new(start: Cursor) -> Self {
        Self {
            start,
            end: start,
            marks: vec![(start.entry, None)],
            highest: 0,
        }
    }

    async fn follow(&mut self, backlog: &mut Backlog) {
        while let Ok(reading) = backlog.after(self.end).await {
            for entry in &reading.entries {
                self.note(entry);
            }
            if reading.is_last {
                return;
            }
        }
    }

    fn note(&mut self, entry: &ArchivedEntry) {
        let time = entry.stamp.map(|it| it.unix_millis.max(self.highest));
        (self.end.entry, self.highest) = (entry.id, time.unwrap_or(self.highest));
        let rounded = |it: u64| it / MARK_WINDOW_MS;
        self.marks.pop_if(|(id, at)| {
            id.term == entry.id.term && at.is_none_or(|at| time.map(rounded) == Some(rounded(at)))
        });
        self.marks.push((entry.id, time));
    }

    /// A time at or after the timestamp of the log entry at `cursor`. Returns `None` until that
    /// entry or a later one has been seen with a timestamp.
    fn time_of(&self, cursor: Cursor) -> Result<Option<Timestamp>, &'static str> {
        let later = &self.marks[self
            .marks
            .partition_point(|it| it.0.number < cursor.entry.number)..];
        if cursor.history != self.start.history
            || cursor.entry.number < self.start.entry.number
            || later
                .first()
                .is_some_and(|it| it.0.term != cursor.entry.term)
        {
            return Err(UNCOMMITTED);
        }
        let millis = later.iter().find_map(|it| it.1);
        Ok(millis.and_then(|it| Timestamp::from_millisecond(it.try_into().ok()?).ok()))
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::archive::Stamp;
    use dynomite_protocol::order::{LogIndex, Term};

    use super::*;

    #[test]
    fn only_a_committed_entry_gets_a_time_and_never_an_early_one() {
        let at = |counter, number| Cursor {
            history: 1,
            entry: EntryId {
                term: Term { counter, leader: 1 },
                number: LogIndex(number),
            },
        };
        let mut trail = Trail::new(at(1, 5));
        assert_eq!(trail.time_of(at(1, 5)), Ok(None));
        let entries = [
            (1, Some(100)),
            (1, None),
            (3, Some(200)),
            (3, Some(150)),
            (3, None),
        ];
        for ((term, time), number) in entries.into_iter().zip(6..) {
            trail.note(&ArchivedEntry {
                id: at(term, number).entry,
                stamp: time.map(|unix_millis| Stamp {
                    unix_millis,
                    layout: 0,
                }),
                ..ArchivedEntry::default()
            });
        }
        for (cursor, time) in [
            (at(1, 4), Err(UNCOMMITTED)),
            (at(1, 5), Ok(Some(100))),
            (at(1, 7), Ok(Some(200))),
            (at(1, 8), Err(UNCOMMITTED)),
            (at(3, 9), Ok(Some(200))),
            (at(3, 10), Ok(None)),
            (
                Cursor {
                    history: 2,
                    ..at(1, 6)
                },
                Err(UNCOMMITTED),
            ),
        ] {
            assert_eq!(
                trail
                    .time_of(cursor)
                    .map(|it| it.map(Timestamp::as_millisecond)),
                time,
                "{cursor}"
            );
        }
    }
}
