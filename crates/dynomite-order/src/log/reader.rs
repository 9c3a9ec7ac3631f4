//! Gives access to the log for readers that are not followers, such as another datacenter, or the
//! key migration of a rescale.
//!
//! A reader sees only the changes in committed entries, so it has nothing to undo after an
//! election. It has no vote, and no write waits for it. Its whole state is a [`Cursor`], which is
//! valid at every replica of the token.

use bytes::Bytes;
pub use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::LogIndex;

use super::Log;
use super::entry::Entry;
use crate::wire::fields;

/// Why a reader cannot continue from its cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("this replica has not committed the reader's last entry: wait, or ask the leader")]
    Ahead,
    #[error("this replica no longer has the reader's next entry: ask another, or copy a store")]
    Trimmed,
    #[error("the reader has entries that are not in this order: copy a store")]
    Diverged,
}

/// A read-only view of one replica's committed entries.
#[derive(Debug, Clone, Copy)]
pub struct LogReader<'a>(&'a Log);

impl<'a> LogReader<'a> {
    /// Returns `None` before the first commit, because the log's cluster id (its `history`) may
    /// still change until then.
    pub(crate) fn of(log: &'a Log) -> Option<Self> {
        (log.committed > LogIndex::ZERO).then_some(Self(log))
    }

    /// This replica's commit index.
    pub fn committed(self) -> LogIndex {
        self.0.committed
    }

    /// Checks that the entry at the cursor is committed here, and that the log has all entries
    /// after it.
    pub(crate) fn check(self, Cursor { history, entry }: Cursor) -> Result<(), ReadError> {
        let log = self.0;

        if history != log.history {
            Err(ReadError::Diverged)
        } else if entry.number < log.first {
            Err(ReadError::Trimmed)
        } else if entry.number > log.committed {
            Err(ReadError::Ahead)
        } else {
            log.reaches(entry).then_some(()).ok_or(ReadError::Diverged)
        }
    }

    /// Returns the replicated commands of each committed entry after `cursor`, with the cursor from
    /// which to continue after that entry. An entry may have no commands. Their expiry times use
    /// this replica's clock.
    pub fn after(
        self,
        cursor: Cursor,
    ) -> Result<impl Iterator<Item = (Cursor, &'a Bytes)>, ReadError> {
        let (log, Cursor { history, entry }) = (self.0, cursor);
        self.check(cursor)?;
        let committed = log.between(entry.number, log.committed);
        let cursor_at = move |entry| Cursor { history, entry };
        Ok(committed.map(move |it| (cursor_at(it.id), &it.effects)))
    }
}

/// A sequence of consecutive committed entries, with the cursor before the first of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub after: Cursor,
    pub entries: Vec<Entry>,
}

impl Run {
    pub(crate) fn empty(after: Cursor) -> Self {
        let entries = Vec::new();
        Self { after, entries }
    }

    pub(crate) fn end(&self) -> Cursor {
        let entry = self.entries.last().map_or(self.after.entry, |it| it.id);
        Cursor {
            entry,
            ..self.after
        }
    }

    /// Appends the entries of `other` that follow the end of this run.
    pub(crate) fn extend(&mut self, other: Self) {
        let end = self.end();
        let mut ids =
            std::iter::once(other.after.entry).chain(other.entries.iter().map(|it| it.id));
        if let Some(known) =
            ids.position(|id| id == end.entry && other.after.history == end.history)
        {
            self.entries.extend(other.entries.into_iter().skip(known));
        }
    }
}

fields! {
    Cursor { history entry }
    Run { after entries }
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use dynomite_protocol::order::EntryId;

    use super::*;
    use crate::limits::{ENTRY_RETENTION, LOG_BYTES};
    use crate::log::tests::{id, log};

    fn read(log: &Log, entry: EntryId) -> Result<Vec<EntryId>, ReadError> {
        let entries = LogReader::of(log)
            .unwrap()
            .after(Cursor { history: 0, entry })?;
        Ok(entries.map(|(cursor, _)| cursor.entry).collect())
    }

    #[test]
    fn a_reader_sees_only_committed_entries() {
        let mut log = log(&[1, 1, 2, 2]);
        assert!(LogReader::of(&log).is_none());
        log.commit(LogIndex(3));
        assert_eq!(read(&log, id(1, 1)), Ok(vec![id(1, 2), id(2, 3)]));
        assert_eq!(read(&log, id(2, 3)), Ok(vec![]));
        assert_eq!(read(&log, id(2, 4)), Err(ReadError::Ahead));
    }

    #[test]
    fn a_copy_of_a_deposed_leader_or_of_another_history_is_refused() {
        let mut log = log(&[1, 1, 2]);
        log.commit(LogIndex(3));
        assert_eq!(read(&log, id(1, 3)), Err(ReadError::Diverged));
        log.set_history(7);
        assert_eq!(read(&log, id(1, 2)), Err(ReadError::Diverged));
    }

    #[test]
    fn entries_are_kept_for_a_reader_until_the_log_is_full() {
        let mut log = log(&[1, 1, 1]);
        log.commit(LogIndex(3));

        log.compact(ENTRY_RETENTION, LogIndex::MAX, LogIndex(2), LOG_BYTES);
        assert_eq!(read(&log, id(1, 1)), Err(ReadError::Trimmed));
        assert_eq!(read(&log, id(1, 2)), Ok(vec![id(1, 3)]));

        let effects = Bytes::from(vec![0; 1 << 20]);
        for _ in 0..LOG_BYTES >> 20 {
            let entry = Entry {
                id: id(1, log.last().0 + 1),
                effects: effects.clone(),
                ..Entry::default()
            };
            log.append(Duration::ZERO, entry);
        }
        log.compact(ENTRY_RETENTION, LogIndex::MAX, LogIndex(2), LOG_BYTES);
        assert_eq!(read(&log, id(1, 2)), Err(ReadError::Trimmed));
    }
}
