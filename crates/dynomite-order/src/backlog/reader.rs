//! Reads the backlog (a replica's latest committed entries on disk) in order to archive it. Another
//! process appends to its files and removes them meanwhile.

use bytes::Bytes;
use dynomite_protocol::archive::{ArchivedEntry, Stamp};

use super::{Segment, TRIES, candidates, runs_in};
use crate::log::{Cursor, Entry, Run};
use crate::record;

/// What the backlog files contain after a cursor, which is the last entry that the reader already
/// has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Continuation {
    /// The next entries, all from one file. The list is never empty.
    Entries(Vec<ArchivedEntry>),
    /// The backlog ends at the cursor.
    End,
    /// The backlog is empty or ends before the cursor, and may still reach the cursor later.
    Behind,
    /// The backlog has a gap: it has moved past the cursor, but lacks the entry that directly
    /// follows it. Another replica's backlog may have that entry.
    Broken,
}

/// Reads log entries from the backlog files in one directory listing. Create a new reader to see
/// later files.
#[derive(Debug)]
pub struct BacklogReader<F> {
    segments: Vec<Segment>,
    read: F,
}

impl<E, F: Fn(&str) -> Result<Bytes, E>> BacklogReader<F> {
    /// `listing` has the name and the length of each file. `read` must return no bytes for a
    /// deleted file, and an error for any other failure. Otherwise that failure would look like a
    /// gap in the backlog.
    pub fn new(listing: Vec<(String, u64)>, read: F) -> Self {
        let segments = Segment::all_in(listing);
        Self { segments, read }
    }

    /// The records of one backlog file. The newest file still grows, so it is read only up to its
    /// listed length. All reads then see the same end.
    fn runs(&self, segment: &Segment) -> Result<impl Iterator<Item = Run> + use<E, F>, E> {
        let mut content = (self.read)(&segment.name())?;
        if self.segments.last() == Some(segment) {
            content.truncate(usize::try_from(segment.bytes).unwrap_or(usize::MAX));
        }
        Ok(runs_in(content))
    }

    /// The entries that follow `cursor`, or the reason why there are none.
    pub fn after(&self, cursor: Cursor) -> Result<Continuation, E> {
        for segment in candidates(&self.segments, cursor) {
            let (mut found, mut end) = (Run::empty(cursor), None);
            for run in self.runs(segment)? {
                end = Some(run.end());
                found.extend(run);
            }
            if !found.entries.is_empty() {
                let entries = found.entries.into_iter().map(Entry::into_archived);
                return Ok(Continuation::Entries(entries.collect()));
            }
            if end == Some(cursor) && self.segments.last() == Some(segment) {
                return Ok(Continuation::End);
            }
        }
        Ok(match self.end()? {
            Some(end) if end == cursor => Continuation::End,
            Some(end) if !may_lead_to(end, cursor) => Continuation::Broken,
            _ => Continuation::Behind,
        })
    }

    /// The entry that was appended last.
    fn end(&self) -> Result<Option<Cursor>, E> {
        for segment in self.segments.iter().rev() {
            if let Some(run) = self.runs(segment)?.last() {
                return Ok(Some(run.end()));
            }
        }
        Ok(None)
    }

    /// The last entry that has a timestamp for point-in-time restores. `None` if that entry is
    /// followed by a gap, or by a write without a timestamp.
    pub fn newest_stamp(&self) -> Result<Option<(Cursor, Stamp)>, E> {
        let mut expected = None;
        for segment in self.segments.iter().rev().take(TRIES) {
            for run in self.runs(segment)?.collect::<Vec<_>>().iter().rev() {
                if expected
                    .replace(run.after)
                    .is_some_and(|it| it != run.end())
                {
                    return Ok(None);
                }
                let decides = |it: &&Entry| !it.effects.is_empty() || it.stamp().is_some();
                if let Some(last) = run.entries.iter().rfind(decides) {
                    let (history, entry) = (run.after.history, last.id);
                    return Ok(last.stamp().map(|it| (Cursor { history, entry }, it)));
                }
            }
        }
        Ok(None)
    }
}

/// Whether a log that ends at `end` can still grow to `cursor`. The terms of elected leaders never
/// decrease along a log. But the term of a leader that served without a majority may appear
/// anywhere.
fn may_lead_to(end: Cursor, cursor: Cursor) -> bool {
    end.history == cursor.history
        && end.entry.number < cursor.entry.number
        && (end.entry.term <= cursor.entry.term || !cursor.entry.term.is_elected())
}

/// The name and the content of a backlog file with these entries, for tests of code that uses a
/// [`BacklogReader`].
pub fn sample_file(serial: u64, after: Cursor, entries: &[ArchivedEntry]) -> (String, Vec<u8>) {
    let entry = |it: &ArchivedEntry| {
        let mut entry = it.repairs.map_or_else(Entry::default, |count| {
            Entry::repairing(it.id.number.back(count + 1), Bytes::new(), Bytes::new())
        });
        (entry.id, entry.effects) = (it.id, it.effects.clone());
        if let Some(stamp) = it.stamp {
            entry.set_stamp(stamp);
        }
        entry
    };
    let entries = entries.iter().map(entry).collect();
    let content = record::seal(&Run { after, entries }).concat();
    (Segment::new(serial, after).name(), content)
}
