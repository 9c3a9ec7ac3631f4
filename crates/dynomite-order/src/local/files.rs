//! Saves the journal (the queue of local writes for the home) on the volume, as a sequence of
//! files. A file is deleted when the journal has dropped all the writes in it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::order::JOURNAL_PREFIX;

use super::journal::{Journal, JournalRecord};
use super::versions::VersionVector;
use crate::backlog::{FileJob, Files, Job};
use crate::interface::{AnyValue, NodeId, Opaque};
use crate::output::Outbox;
use crate::record;

const FILE_BYTES: u64 = 4 << 20;
/// If this many files wait to be written, no more appends are queued. They would otherwise pile up
/// in memory without a limit.
const MOST_UNWRITTEN_FILES: u32 = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum JournalJob {
    Load,
    Append {
        serial: u64,
        place: u64,
        record: JournalRecord,
    },
    Remove(u64),
    /// A barrier: its reply shows that all earlier jobs are done.
    Confirm,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum JournalEvent {
    /// For each journal file, its serial number, and its content if it can be read.
    Loaded(Vec<(u64, Option<JournalRecord>)>),
    /// An append has failed, so the writes from this journal offset on may not be on the volume.
    Failed(u64),
    Confirmed,
}

fn name(serial: u64) -> String {
    format!("{JOURNAL_PREFIX}{serial:010}")
}

impl FileJob for JournalJob {
    fn carry_out(&self, files: &mut dyn Files) -> Option<Arc<AnyValue>> {
        Some(Arc::new(self.run(files)?))
    }
}

impl JournalJob {
    fn give(self, out: &mut Outbox) {
        out.give(Job::Extension(Opaque(Arc::new(self))));
    }

    fn run(&self, files: &mut dyn Files) -> Option<JournalEvent> {
        match *self {
            Self::Load => {
                let names = files.list().into_iter();
                let mut found: Vec<(u64, u64)> = names
                    .filter_map(|(it, bytes)| {
                        Some((it.strip_prefix(JOURNAL_PREFIX)?.parse().ok()?, bytes))
                    })
                    .collect();
                found.sort_unstable();
                let load = |(serial, bytes)| {
                    let content =
                        Some(files.read(&name(serial))).filter(|it| it.len() as u64 == bytes);
                    (serial, content.map(|it| parse(it, &name(serial))))
                };
                Some(JournalEvent::Loaded(found.into_iter().map(load).collect()))
            }
            Self::Append {
                serial,
                place,
                ref record,
            } => (!files.append(&name(serial), &record::seal(record)))
                .then_some(JournalEvent::Failed(place)),
            Self::Confirm => Some(JournalEvent::Confirmed),
            Self::Remove(serial) => {
                files.remove(&name(serial));
                None
            }
        }
    }
}

/// Parses a journal file, and returns the writes of all its intact records. It skips over a corrupt
/// record and continues.
fn parse(mut content: Bytes, name: &str) -> JournalRecord {
    let (mut whole, mut damaged) = (JournalRecord::default(), 0_u64);
    while !content.is_empty() {
        let mut rest = content.clone();
        if let Some(record) = record::unseal::<JournalRecord>(&mut rest) {
            whole.writes.extend(record.writes);
            whole.delivered.merge(&record.delivered);
            content = rest;
        } else {
            (content, damaged) = (content.slice(1..), damaged + 1);
        }
    }
    if damaged > 0 {
        tracing::warn!(
            file = name,
            bytes = damaged,
            "some saved local writes are damaged: only the other racks have them now"
        );
    }
    whole
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Unread,
    Loading,
    Open,
    /// An append has failed, and the retry waits for a second.
    Resting,
    Retrying,
}

#[derive(Debug, Clone, Default)]
pub(super) struct JournalFiles {
    stage: Stage,
    /// For each file, its serial number and the journal offset after its last write.
    ends: VecDeque<(u64, u64)>,
    /// The serial number of the file that new writes are appended to. It is never a file from
    /// before a restart, because such a file may end in a torn write.
    serial: u64,
    bytes: u64,
    saved: u64,
    saved_versions: VersionVector,
    unwritten_files: u32,
    /// The serial number of a file that could not be read. The file is kept, so that the next start
    /// can try again.
    unreadable: Option<u64>,
}

impl JournalFiles {
    pub(super) fn is_loaded(&self) -> bool {
        !matches!(self.stage, Stage::Unread | Stage::Loading)
    }

    pub(super) fn obstacle(&self) -> Option<String> {
        if self.has_failed() {
            return Some(
                "the pending writes cannot be saved: the volume is full, broken or too slow"
                    .to_owned(),
            );
        }
        let name = name(self.unreadable?);
        Some(format!(
            "the journal file {name} cannot be read, so only other racks have its writes: repair it, and restart the pod. Deleting it loses the writes that no other rack has"
        ))
    }

    fn has_failed(&self) -> bool {
        matches!(self.stage, Stage::Resting | Stage::Retrying)
            || self.unwritten_files >= MOST_UNWRITTEN_FILES
    }

    pub(super) fn load(&mut self, out: &mut Outbox) {
        if self.stage == Stage::Unread {
            self.stage = Stage::Loading;
            JournalJob::Load.give(out);
        }
    }

    pub(super) fn handle_event(&mut self, event: JournalEvent, journal: &mut Journal) {
        match event {
            JournalEvent::Loaded(files) => {
                for (serial, record) in files {
                    self.serial = serial;
                    let Some(record) = record else {
                        self.unreadable = Some(serial);
                        continue;
                    };
                    journal.settle_without_receipts(&record.delivered);
                    for write in &record.writes {
                        journal.insert(write, NodeId::NONE);
                    }
                    self.ends.push_back((serial, journal.end()));
                }
                (self.stage, self.saved) = (Stage::Open, journal.end());
            }
            JournalEvent::Confirmed => return self.unwritten_files -= 1,
            JournalEvent::Failed(place) => {
                (self.stage, self.saved) = (Stage::Resting, self.saved.min(place));
            }
        }
        self.begin_file();
    }

    fn begin_file(&mut self) {
        (self.serial, self.bytes, self.saved_versions) =
            (self.serial.saturating_add(1), 0, VersionVector::default());
    }

    pub(super) fn note_second(&mut self) {
        self.stage = match self.stage {
            Stage::Resting => Stage::Retrying,
            Stage::Retrying => Stage::Open,
            stage => stage,
        };
    }

    /// Appends the journal's new writes to the files, and deletes the files whose writes the
    /// journal has dropped.
    pub(super) fn save(&mut self, journal: &Journal, out: &mut Outbox) {
        while matches!(self.stage, Stage::Open | Stage::Retrying)
            && !journal.is_empty()
            && self.unwritten_files < MOST_UNWRITTEN_FILES
            && (self.saved < journal.end() || self.saved_versions != *journal.remembered())
        {
            if self.bytes >= FILE_BYTES {
                self.unwritten_files += 1;
                JournalJob::Confirm.give(out);
                self.begin_file();
            }
            let (mut record, end) = journal.piece(self.saved, None);
            if self.saved_versions != *journal.remembered() {
                self.saved_versions = journal.remembered().clone();
                record.delivered = self.saved_versions.clone();
            }
            self.bytes += record.writes.iter().map(|it| it.bytes()).sum::<u64>();
            let (serial, place) = (self.serial, std::mem::replace(&mut self.saved, end));
            self.ends.pop_back_if(|(it, _)| *it == serial);
            self.ends.push_back((serial, end));
            JournalJob::Append {
                serial,
                place,
                record,
            }
            .give(out);
        }
        while let Some((serial, _)) = self.ends.pop_front_if(|(_, end)| *end <= journal.first()) {
            JournalJob::Remove(serial).give(out);
            if serial == self.serial {
                self.begin_file();
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::local::store::{Expiry, WriteKind};
    use crate::local::write::{Author, LocalWrite, WriteId};

    const RECORDED: &[u8] = include_bytes!("../tests/recorded/pending-0000000001");

    fn writes() -> Vec<Arc<LocalWrite>> {
        let id = |timestamp| WriteId {
            timestamp,
            author: Author { number: 7 },
        };
        let kinds = [
            WriteKind::Replace,
            WriteKind::Change,
            WriteKind::Expire,
            WriteKind::Rescue,
        ];
        let write = |(kind, timestamp)| LocalWrite {
            id: id(timestamp),
            time: 50,
            key: "key".into(),
            kind,
            command: format!("write {timestamp}").into(),
            before: Expiry(60),
            after: Expiry::NEVER,
            reserves: 9,
            includes: std::iter::once(id(timestamp - 1)).collect(),
        };
        kinds
            .into_iter()
            .zip(11..)
            .map(write)
            .map(Arc::new)
            .collect()
    }

    fn writes_in(file: Vec<u8>) -> Vec<Arc<LocalWrite>> {
        parse(file.into(), &name(1)).writes
    }

    #[test]
    fn a_hanging_volume_gets_a_bounded_queue_and_later_the_rest() {
        let (mut files, mut journal, mut out) = (
            JournalFiles::default(),
            Journal::default(),
            Outbox::default(),
        );
        files.handle_event(JournalEvent::Loaded(Vec::new()), &mut journal);
        let mut write = LocalWrite {
            command: vec![0; 1 << 20].into(),
            ..(*writes()[0]).clone()
        };
        for _ in 0..24 {
            write.id.timestamp += 1;
            journal.insert(&Arc::new(write.clone()), NodeId::NONE);
        }
        files.save(&journal, &mut out);
        assert!(files.has_failed() && files.saved == 17);
        for _ in 0..MOST_UNWRITTEN_FILES {
            files.handle_event(JournalEvent::Confirmed, &mut journal);
        }
        files.save(&journal, &mut out);
        assert!(!files.has_failed() && files.saved == 24);
    }

    #[test]
    fn the_recorded_journal_opens_and_a_damaged_byte_costs_only_its_record() {
        assert_eq!(writes_in(RECORDED.to_vec()), writes());
        for at in 0..RECORDED.len() {
            let (mut file, mut intact) = (RECORDED.to_vec(), writes());
            let record = at * intact.len() / file.len();
            assert_eq!(writes_in(file[..at].to_vec()), intact[..record]);
            file[at] ^= 0xff;
            intact.remove(record);
            assert_eq!(writes_in(file), intact);
        }
    }
}
