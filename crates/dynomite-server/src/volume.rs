//! The engine's directory on the data volume: the hard state file `ballot`, and the folder
//! `backlog`.
//!
//! Each has a thread, so that no request waits for the volume, and no vote waits for the backlog.
//! The journal of local writes shares the backlog's folder and thread. A third thread syncs the journal,
//! and a fourth watches the volume.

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

/// The limit on the bytes of entries that are queued for a slow volume, in addition to twice the
/// largest job. Further entries are dropped, which leaves a gap in the backlog.
const QUEUED_BYTES: usize = 16 << 20;
/// The interval between trims of the backlog, and between syncs of the journal.
const TRIM_AND_SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// At shutdown: how long to wait for the queued backlog entries to be written.
const LAST_WRITES_TIMEOUT: Duration = Duration::from_millis(300);
/// At shutdown: how much longer to wait for the journal to be synced.
const LAST_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// The jobs that the backlog's thread has not finished.
#[derive(Default)]
struct Queue {
    bytes: AtomicUsize,
    /// The process is exiting, so only the jobs that must not be dropped are carried out.
    is_ending: AtomicBool,
}

pub(crate) struct Volume {
    hard_states: Sender<Bytes>,
    /// `None` tells the thread to exit.
    jobs: Sender<Option<BacklogJob>>,
    queue: Arc<Queue>,
    /// The thread that syncs the journal. It exits after the backlog's thread.
    syncing: JoinHandle<()>,
    /// Dropping this sender stops the thread that watches the volume.
    _is_watched: Sender<()>,
    /// Since the queue was last empty: the largest job, and whether a job was dropped.
    largest: usize,
    has_gap: bool,
}

impl Volume {
    /// Starts the threads, which `report` their outcomes. Returns the saved hard state too.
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

    /// Queues a job. The threads exit only when `self` is dropped, so sending cannot fail.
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

/// Syncs the journal periodically, and a last time when the sender of `closing` is dropped.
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
    /// Only the first of many failed writes is logged.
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
