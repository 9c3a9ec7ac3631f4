//! Manages the engine's files on the data volume: the Raft hard state in the file `ballot`, and the
//! replication backlog in the folder `backlog`.
//!
//! The hard state and the backlog are each written by their own thread. So no request waits for the
//! volume, and no vote waits for the backlog. The backlog's thread and folder are also used for the
//! *journal*, the acknowledged writes that the home has not confirmed yet. A third thread syncs the
//! journal, and a fourth watches the volume's free space and errors.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use dynomite_engine::{Backlog, BacklogJob, Files, VolumeEvent, VolumeJob};
use dynomite_protocol::order::{BACKLOG_FOLDER, JOURNAL_PREFIX};

use crate::hard_state_file::HardStateFile;
use crate::journal_files::JournalFiles;
use crate::volume_watch::{self, WriteFailure};

/// How many bytes of log entries may wait to be written to a slow volume. The limit is this value
/// plus twice the largest queued write. Further entries are dropped, which leaves a gap in the
/// replication backlog.
const QUEUED_BYTES: usize = 16 << 20;
/// How often the replication backlog is trimmed, and how often the journal of unconfirmed local
/// writes is synced to disk.
const TRIM_AND_SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// At shutdown, how long to wait for the queued log entries to be written to the replication
/// backlog.
const LAST_WRITES_TIMEOUT: Duration = Duration::from_millis(300);
/// At shutdown, how much longer to wait for the journal of unconfirmed local writes to be synced.
const LAST_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of the job queue of the thread that writes the replication backlog. `bytes` is the
/// size of its unfinished jobs.
#[derive(Default)]
struct Queue {
    bytes: AtomicUsize,
    /// Whether the process is exiting. The thread then skips the jobs that may be dropped.
    is_ending: AtomicBool,
}

pub(crate) struct Volume {
    hard_states: Sender<Bytes>,
    /// The jobs for the thread that writes the replication backlog. `None` tells that thread to
    /// exit.
    jobs: Sender<Option<BacklogJob>>,
    queue: Arc<Queue>,
    /// The thread that syncs the journal of unconfirmed local writes. It exits after the thread
    /// that writes the backlog.
    syncing: JoinHandle<()>,
    /// Dropping this sender stops the thread that watches the volume.
    _is_watched: Sender<()>,
    /// The size of the largest job since the queue was last empty. `has_gap` is whether a job was
    /// dropped in that time.
    largest: usize,
    has_gap: bool,
}

impl Volume {
    /// Starts the threads that access the volume. They pass their results to `report`. Also returns
    /// the saved Raft hard state.
    pub(crate) fn open(
        dir: PathBuf,
        report: impl Fn(VolumeEvent) + Clone + Send + 'static,
    ) -> io::Result<(Self, Bytes)> {
        let failure = WriteFailure::default();
        let (mut file, saved) = HardStateFile::open(&dir, failure.clone());
        let ((hard_states, new_hard_states), (jobs, new_jobs)) = (channel::<Bytes>(), channel());
        let journal = Arc::new(JournalFiles::new(dir.join(BACKLOG_FOLDER)));
        let (is_open, closing) = channel();
        let folder = Folder {
            journal: Arc::clone(&journal),
            path: dir.join(BACKLOG_FOLDER),
            has_failed: false,
            failure: failure.clone(),
        };
        let queue = Arc::<Queue>::default();
        let (shared, report_piece) = (Arc::clone(&queue), report.clone());
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        named("backlog").spawn(move || {
            keep_backlog(folder, &new_jobs, &shared, report_piece);
            drop(is_open);
        })?;
        let of_journal = failure.clone();
        let syncing =
            named("journal").spawn(move || keep_synced(&journal, &of_journal, &closing))?;
        let ((is_watched, unwatched), report_change) = (channel(), report.clone());
        named("volume").spawn(move || {
            let report = |it| report_change(VolumeEvent::Changed(it));
            volume_watch::watch(&dir, &failure, &unwatched, report);
        })?;
        named("ballot").spawn(move || {
            for hard_state in new_hard_states {
                file.replace(&hard_state);
                report(VolumeEvent::HardStateSaved);
            }
        })?;
        Ok((
            Self {
                hard_states,
                jobs,
                queue,
                syncing,
                _is_watched: is_watched,
                largest: 0,
                has_gap: false,
            },
            saved,
        ))
    }

    /// Queues a job for one of the threads that access the volume. Sending cannot fail, because
    /// those threads exit only when `self` is dropped.
    pub(crate) fn give(&mut self, job: VolumeJob) {
        match job {
            VolumeJob::SaveHardState(hard_state) => drop(self.hard_states.send(hard_state)),
            VolumeJob::Backlog(job) => {
                let (bytes, queued) = (job.bytes(), self.queue.bytes.load(Ordering::Relaxed));
                if queued == 0 {
                    (self.largest, self.has_gap) = (0, false);
                }
                self.largest = self.largest.max(bytes);
                if bytes == 0 || queued + bytes <= QUEUED_BYTES + 2 * self.largest {
                    self.queue.bytes.fetch_add(bytes, Ordering::Relaxed);
                    drop(self.jobs.send(Some(job)));
                } else if !std::mem::replace(&mut self.has_gap, true) {
                    tracing::warn!(
                        queued,
                        "the volume is too slow for the writes, so the backlog gets a gap"
                    );
                }
            }
        }
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let ends_within = |timeout| {
            let end = Instant::now() + timeout;
            while !self.syncing.is_finished() && Instant::now() < end {
                thread::sleep(Duration::from_millis(2));
            }
            self.syncing.is_finished()
        };
        drop(self.jobs.send(None));
        ends_within(LAST_WRITES_TIMEOUT);
        self.queue.is_ending.store(true, Ordering::Relaxed);
        if !ends_within(LAST_SYNC_TIMEOUT) {
            tracing::warn!(
                "the engine exits before its last writes are saved: check the data volume"
            );
        }
    }
}

/// Periodically syncs the journal, which holds the acknowledged writes that the home has not
/// confirmed yet. Syncs a last time when the sender of `closing` is dropped.
fn keep_synced(journal: &JournalFiles, failure: &WriteFailure, closing: &Receiver<()>) {
    let (mut is_open, mut began) = (true, Instant::now());
    while is_open {
        let delay = TRIM_AND_SYNC_INTERVAL.saturating_sub(began.elapsed());
        is_open = closing.recv_timeout(delay) == Err(RecvTimeoutError::Timeout);
        began = Instant::now();
        if let Err(error) = journal.sync() {
            failure.note(&error);
            tracing::warn!(%error, "cannot sync the local writes, so a power cut may lose them: check the data volume");
        }
    }
}

fn keep_backlog(
    mut folder: Folder,
    jobs: &Receiver<Option<BacklogJob>>,
    queue: &Queue,
    report: impl Fn(VolumeEvent),
) {
    let mut backlog = Backlog::open(&folder);
    loop {
        match jobs.recv_timeout(TRIM_AND_SYNC_INTERVAL) {
            Ok(Some(job)) if queue.is_ending.load(Ordering::Relaxed) && job.bytes() > 0 => {}
            Ok(Some(job)) => {
                let bytes = job.bytes();
                if let Some(piece) = backlog.carry_out(job, &mut folder) {
                    report(VolumeEvent::Read(piece));
                }
                queue.bytes.fetch_sub(bytes, Ordering::Relaxed);
            }
            Err(RecvTimeoutError::Timeout) => backlog.trim(&mut folder),
            Ok(None) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

struct Folder {
    path: PathBuf,
    journal: Arc<JournalFiles>,
    /// Whether the last write has failed. It is used to log only the first of many failed writes.
    has_failed: bool,
    failure: WriteFailure,
}

impl Folder {
    fn write(&self, name: &str, pieces: &[Bytes]) -> io::Result<()> {
        if name.starts_with(JOURNAL_PREFIX) {
            return self.journal.append(name, pieces);
        }
        fs::create_dir_all(&self.path)?;
        let mut file = File::options()
            .append(true)
            .create(true)
            .open(self.path.join(name))?;
        pieces.iter().try_for_each(|piece| file.write_all(piece))
    }
}

impl Files for Folder {
    fn list(&self) -> Vec<(String, u64)> {
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        files
            .filter_map(|it| {
                Some((
                    it.file_name().into_string().ok()?,
                    it.metadata().ok()?.len(),
                ))
            })
            .collect()
    }

    fn free(&self) -> u64 {
        volume_watch::measure(&self.path).map_or(0, |[free, _]| free)
    }

    fn read(&self, name: &str) -> Bytes {
        let content = fs::read(self.path.join(name));
        content
            .inspect_err(
                |error| tracing::warn!(name, %error, "cannot read the backlog or the journal"),
            )
            .unwrap_or_default()
            .into()
    }

    fn append(&mut self, name: &str, pieces: &[Bytes]) -> bool {
        let error = self.write(name, pieces).err();
        if let Some(error) = &error {
            self.failure.note(error);
        }
        if !std::mem::replace(&mut self.has_failed, error.is_some())
            && let Some(error) = error
        {
            tracing::warn!(name, %error, "cannot write the backlog or the journal: check the data volume");
        }
        !self.has_failed
    }

    fn remove(&mut self, name: &str) {
        self.journal.forget(name);
        let removed = fs::remove_file(self.path.join(name));
        if let Some(error) = removed.err().filter(|it| it.kind() != ErrorKind::NotFound) {
            tracing::warn!(name, %error, "cannot remove a file of the backlog");
        }
    }
}
