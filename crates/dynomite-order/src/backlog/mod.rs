//! Keeps the *backlog*: the latest committed log entries on the volume, from which lagging replicas
//! catch up. It is split into *segment* files, and the oldest file is deleted first.
//!
//! The backlog is never synced to disk, and may have gaps. After a gap, a lagging replica needs a
//! full copy of a store, and the archive for point-in-time restores needs a new backup. Each record
//! in a file identifies the entry that precedes it, so a reader gets only records that continue
//! from its own last entry.

mod reader;

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

pub use self::reader::{BacklogReader, Continuation, sample_file};
use crate::interface::{AnyValue, Opaque, Recipient};
use crate::log::{Cursor, Entry, Run};
use crate::record;

/// Size limit of a segment file. Each file is read and sent in one piece.
const SEGMENT_BYTES: u64 = 4 << 20;
/// A full backlog has at least this many files, so that deleting a file keeps most entries.
const SEGMENTS: u64 = 8;
/// How many backlog files a read tries. Several files may cover the same entries after a replica
/// has restarted.
const TRIES: usize = 4;
/// The name of the file for the log entries that had not committed when the replica stopped. They
/// are never served to a reader from that file.
const UNCOMMITTED: &str = "uncommitted";

/// Access to the directory with the backlog's files. The methods may block, and their
/// implementation logs its own errors.
pub trait Files {
    /// The name and the length of each file.
    fn list(&self) -> Vec<(String, u64)>;
    /// The bytes that are free on the volume.
    fn free(&self) -> u64;
    /// The content of a file; empty if it cannot be read.
    fn read(&self, name: &str) -> Bytes;
    /// Appends to a file, which may be new. Returns whether all bytes were written.
    fn append(&mut self, name: &str, pieces: &[Bytes]) -> bool;
    /// Removes a file.
    fn remove(&mut self, name: &str);
}

/// A piece of file IO for [`Backlog::carry_out`]. The engine must run the jobs in the order in
/// which it gets them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BacklogJob(Job);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Job {
    Limit(u64),
    Append(Run),
    /// Saves uncommitted entries at shutdown. They enter the backlog if the next process appends
    /// entries that follow them.
    Hold(Run),
    Read(Recipient, Cursor),
    /// Finds the last stored entries that carry a *tally*, the running count of writes that is used
    /// in reports.
    Recall,
    Extension(Opaque<dyn FileJob>),
}

/// File IO for the layer on top of the consensus (the [extension](crate::extension)). That layer
/// keeps its own files in the backlog's directory.
pub(crate) trait FileJob: Debug + Send + Sync {
    fn carry_out(&self, files: &mut dyn Files) -> Option<Arc<AnyValue>>;
}

impl BacklogJob {
    pub(crate) fn new(job: Job) -> Self {
        Self(job)
    }

    /// The memory that the job occupies, in bytes. If the volume is too slow, the engine may drop
    /// any job for which this is above 0.
    pub fn bytes(&self) -> usize {
        match &self.0 {
            Job::Append(run) | Job::Hold(run) => run
                .entries
                .iter()
                .map(|it| it.bytes() + size_of::<Entry>())
                .sum(),
            Job::Limit(_) | Job::Read(..) | Job::Recall | Job::Extension(_) => 0,
        }
    }
}

/// The result of a job that reads from the backlog's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BacklogPiece(Finding);

impl BacklogPiece {
    pub(crate) fn into_finding(self) -> Finding {
        self.0
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Finding {
    Entries(Recipient, Run),
    Extension(Opaque<AnyValue>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Segment {
    serial: u64,
    history: u64,
    /// The index of the log entry that precedes this file's first entry.
    first: LogIndex,
    bytes: u64,
}

impl Segment {
    fn new(serial: u64, after: Cursor) -> Self {
        Self {
            serial,
            history: after.history,
            first: after.entry.number,
            bytes: 0,
        }
    }

    /// The backlog files in a directory listing, oldest first.
    fn all_in(listing: Vec<(String, u64)>) -> Vec<Self> {
        let mut segments: Vec<_> = listing.into_iter().filter_map(Self::parse).collect();
        segments.sort_unstable();
        segments
    }

    fn name(&self) -> String {
        format!("{:010}-{}-{}.log", self.serial, self.history, self.first.0)
    }

    fn parse((name, bytes): (String, u64)) -> Option<Self> {
        let mut words = name.strip_suffix(".log")?.split('-');
        let mut next = || words.next()?.parse().ok();
        Some(Self {
            serial: next()?,
            history: next()?,
            first: LogIndex(next()?),
            bytes,
        })
    }
}

/// The files that may have the entries that follow `after`, the most likely file first.
fn candidates<'a>(
    segments: impl IntoIterator<Item = &'a Segment>,
    after: Cursor,
) -> impl Iterator<Item = &'a Segment> {
    let may_have = |it: &&Segment| it.history == after.history && it.first <= after.entry.number;
    let mut segments: Vec<_> = segments.into_iter().filter(may_have).collect();
    segments.sort_by_key(|it| it.first);
    segments.into_iter().rev().take(TRIES)
}

/// Decodes the records of a backlog file, each with consecutive log entries. Stops at the first
/// record that is torn or damaged.
pub(crate) fn runs_in(mut content: Bytes) -> impl Iterator<Item = Run> {
    std::iter::from_fn(move || record::unseal(&mut content))
}

/// The index of the files that hold a replica's latest committed entries. The engine keeps it apart
/// from the replica, in a place where it may block on disk IO.
#[derive(Debug, Clone)]
pub struct Backlog {
    segments: VecDeque<Segment>,
    /// The last entry in the newest file. It is `None` after a restart, because a file from before
    /// the restart may be torn, and nothing must be appended to it.
    end: Option<Cursor>,
    limit: u64,
    /// Whether the file of uncommitted entries exists.
    holds: bool,
}

impl Backlog {
    /// Opens the backlog with the files that earlier processes have left.
    pub fn open(files: &impl Files) -> Self {
        Self {
            segments: Segment::all_in(files.list()).into(),
            end: None,
            limit: u64::MAX,
            holds: files.list().iter().any(|(name, _)| name == UNCOMMITTED),
        }
    }

    /// Runs a job. Returns what the job has read, for
    /// [`VolumeEvent::Read`](crate::VolumeEvent::Read).
    pub fn carry_out(&mut self, job: BacklogJob, files: &mut impl Files) -> Option<BacklogPiece> {
        let finding = match job.0 {
            Job::Limit(bytes) => {
                self.limit = bytes;
                self.trim(files);
                return None;
            }
            Job::Append(run) => {
                self.release_held(run.after, files);
                self.append(&run, files);
                return None;
            }
            Job::Hold(run) => {
                if std::mem::replace(&mut self.holds, true) {
                    files.remove(UNCOMMITTED);
                }
                files.append(UNCOMMITTED, &record::seal(&run));
                return None;
            }
            Job::Read(recipient, after) => Finding::Entries(recipient, self.read(after, files)),
            Job::Recall => Finding::Entries(Recipient::Own, self.last_with_tally(files)?),
            Job::Extension(job) => Finding::Extension(Opaque(job.0.carry_out(files)?)),
        };
        Some(BacklogPiece(finding))
    }

    /// Deletes old backlog files as the volume fills up. The engine calls this every second in
    /// which there is no other job.
    pub fn trim(&mut self, files: &mut impl Files) {
        self.make_room(0, files);
    }

    /// Deletes the oldest files until `bytes` more fit, and returns whether they do. The store has
    /// priority on the volume, so the backlog never uses more space than it leaves free.
    fn make_room(&mut self, bytes: u64, files: &mut impl Files) -> bool {
        let mut held: u64 = self.segments.iter().map(|it| it.bytes).sum();
        let room = self.limit.min(held.midpoint(files.free()));
        while held + bytes > room
            && let Some(oldest) = self.segments.pop_front()
        {
            files.remove(&oldest.name());
            held -= oldest.bytes;
        }
        bytes <= room
    }

    /// Appends the entries that were saved as uncommitted at shutdown, if a committed entry follows
    /// them. That entry proves that they have committed too. They are in the store's files but in
    /// no log, so without this a replica that has missed them would need a full copy.
    fn release_held(&mut self, committed: Cursor, files: &mut impl Files) {
        if !std::mem::take(&mut self.holds) {
            return;
        }
        let held = record::unseal::<Run>(&mut files.read(UNCOMMITTED));
        files.remove(UNCOMMITTED);
        if let Some(held) = held.filter(|it| it.end() == committed) {
            self.append(&held, files);
        }
    }

    fn append(&mut self, run: &Run, files: &mut impl Files) {
        let pieces = record::seal(run);
        let (bytes, continues) = (record::length(&pieces), self.end.take() == Some(run.after));
        let serial = self
            .segments
            .back()
            .map_or(0, |it| it.serial.saturating_add(1));
        if !self.make_room(bytes, files) {
            return;
        }
        let most = SEGMENT_BYTES.min(self.limit / SEGMENTS);
        let open = self
            .segments
            .pop_back_if(|it| continues && it.bytes + bytes <= most);
        let mut segment = open.unwrap_or(Segment::new(serial, run.after));
        segment.bytes += bytes;
        self.segments.push_back(segment);
        self.end = files.append(&segment.name(), &pieces).then(|| run.end());
    }

    fn last_with_tally(&self, files: &impl Files) -> Option<Run> {
        self.segments.iter().rev().take(TRIES).find_map(|segment| {
            let runs = runs_in(files.read(&segment.name()));
            runs.filter(|run| run.entries.iter().any(|it| it.tally().is_some()))
                .last()
        })
    }

    fn read(&self, after: Cursor, files: &impl Files) -> Run {
        let mut found = Run::empty(after);
        for segment in candidates(&self.segments, after) {
            for run in runs_in(files.read(&segment.name())) {
                found.extend(run);
            }
            if !found.entries.is_empty() {
                break;
            }
        }
        found
    }
}

/// Files in memory, for tests and simulations.
#[cfg(any(test, feature = "mutations"))]
impl Files for std::collections::BTreeMap<String, Vec<u8>> {
    fn list(&self) -> Vec<(String, u64)> {
        self.iter()
            .map(|(name, content)| (name.clone(), content.len() as u64))
            .collect()
    }

    fn free(&self) -> u64 {
        u64::MAX
    }

    fn read(&self, name: &str) -> Bytes {
        self.get(name).cloned().unwrap_or_default().into()
    }

    fn append(&mut self, name: &str, pieces: &[Bytes]) -> bool {
        self.entry(name.to_owned())
            .or_default()
            .extend(pieces.concat());
        true
    }

    fn remove(&mut self, name: &str) {
        Self::remove(self, name);
    }
}
