//! Resolves conflicts by last-writer-wins. A conflict is between a local write that the home has
//! not confirmed yet, and a write of another datacenter to the same key.
//!
//! For example, this datacenter answers `SET k` at 10:00 during a partition, and the home deletes
//! `k` at 10:01. The `SET` arrives at 10:05 and is dropped. Two partial changes, such as two
//! `INCR`s, both take effect.

use std::collections::BTreeSet;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use super::store::{Effect, Expiry, KeyWrite, LocalFormat, WriteKind};
use super::versions::VersionVector;
use super::write::{Author, LocalWrite, WriteId};
use crate::log::{Entry, Log};
use crate::store::Outcome;

/// Says what the home has done with each write of a *delivery*, which is a batch of local writes
/// from one datacenter. The home attaches this record to the delivery's log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DeliveryRecord {
    pub versions: VersionVector,
    pub rows: Vec<Row>,
}

impl DeliveryRecord {
    /// Whether the delivery came from the datacenter of the replica `author`.
    pub(super) fn is_for(&self, author: Author) -> bool {
        self.rows
            .iter()
            .all(|it| it.id.author.datacenter() == author.datacenter())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row {
    pub id: WriteId,
    pub key: Bytes,
    pub kind: WriteKind,
    /// The key's expiry time at the home after the write.
    pub expiry: Expiry,
    /// Whether the home has executed the write, and whether the write has lost a conflict. If
    /// neither flag is set, the write arrived after its key had expired, or a rescue (a saved copy
    /// of the key's value) has replaced it.
    pub is_executed: bool,
    pub is_overwritten: bool,
}

impl Row {
    /// Whether a client's write is lost. A rescue that the home has skipped because of another
    /// datacenter's write does not count as a loss.
    pub(super) fn is_loss(&self) -> bool {
        self.is_overwritten && (self.kind != WriteKind::Rescue || self.is_executed)
    }

    /// Updates this row from the store's replies to the commands of its write. The last reply may
    /// be the key's expiry time.
    pub(super) fn handle_outcomes(&mut self, outcomes: &[Outcome]) {
        // Count an error as a lost conflict, because its usual cause is that another datacenter has
        // given the key a value of another type.
        self.is_overwritten |= outcomes.iter().any(|it| it.error().is_some());
        if let [Outcome::Error(_), ..] = outcomes {
            self.is_executed = false;
            // If restoring the key (a rescue) fails, the client's TTL extension is lost. Record a
            // failed `Expire`, because engines of all releases count that as a loss.
            if self.kind == WriteKind::Rescue {
                self.kind = WriteKind::Expire;
            }
        }
        // If the write has emptied the key, do not record the key as absent. The key would look
        // expired, and a later rescue would recreate it.
        if let [.., Outcome::Number(time)] = *outcomes
            && !(self.is_executed && Expiry(time) == Expiry::ABSENT)
        {
            self.expiry = Expiry(time);
        }
    }
}

/// A decoded entry of the home's log. It is used to find the writes of other datacenters that
/// conflict with one datacenter's unconfirmed local writes.
pub(super) struct ForeignEntry {
    pub(super) record: Option<DeliveryRecord>,
    /// The entry's changes to keys. Empty if the entry holds that datacenter's own local writes.
    pub(super) effects: Vec<Effect>,
}

impl ForeignEntry {
    pub(super) fn read(entry: &Entry, format: &dyn LocalFormat, own: Author) -> Self {
        Self::read_unless(entry, format, |it| it.is_for(own))
    }

    /// Decodes an entry. If the entry holds delivered local writes and `is_enough` accepts their
    /// `DeliveryRecord`, the entry's commands are not decoded.
    pub(super) fn read_unless(
        entry: &Entry,
        format: &dyn LocalFormat,
        is_enough: impl FnOnce(&DeliveryRecord) -> bool,
    ) -> Self {
        let record = entry.attachment::<DeliveryRecord>();
        // Skip an entry that repairs a replica's keys, because it only repeats values that earlier
        // entries have written.
        let is_repair = entry.repairs().is_some_and(|it| !it.is_empty());
        let effects = if is_repair || record.as_ref().is_some_and(is_enough) {
            Vec::new()
        } else {
            format.effects(&entry.effects)
        };
        Self { record, effects }
    }

    /// Returns the entry's writes, except those that restore an expired key (a rescue). A rescue
    /// only repeats changes that are already in earlier entries.
    pub(super) fn new_writes(&self) -> impl Iterator<Item = &KeyWrite> {
        let rows = self.record.iter().flat_map(|it| &it.rows);
        let rescued: BTreeSet<_> = rows
            .filter(|it| it.is_executed && it.kind == WriteKind::Rescue)
            .map(|it| &it.key)
            .collect();
        self.effects.iter().filter_map(move |it| match it {
            Effect::Write(write, _) if !rescued.contains(&write.key) => Some(write),
            _ => None,
        })
    }
}

/// When the home executed the writes of an entry; `None` if the entry has only expiries and evictions.
pub(super) fn written_at(log: &Log, number: LogIndex) -> Option<u64> {
    let tally = log.tally_at(number);
    (tally.writes != log.tally_at(number.back(1)).writes).then_some(tally.written_at)
}

/// What other datacenters have done to one key: when they last replaced it, changed its value, or
/// wrote it in any way. A replacement also counts as a change, and both count as a write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ConcurrentWrites {
    pub replaced_at: u64,
    pub changed_at: u64,
    pub touched_at: u64,
    /// The key's expiry time at the home. In the log an expiry looks like a deletion, and only this
    /// time distinguishes them.
    pub expiry: Expiry,
    pub has_expired: bool,
    /// The last write of this datacenter that has replaced or emptied the key.
    pub ended_by: WriteId,
}

impl ConcurrentWrites {
    /// Records one replicated command for the key. `time` is the [`written_at`] of its entry.
    /// Returns false if the command is an expiry or an eviction.
    pub(super) fn note_effect(
        &mut self,
        kind: WriteKind,
        expiry: Option<Expiry>,
        time: Option<u64>,
    ) -> bool {
        let has_expired =
            expiry == Some(Expiry::ABSENT) && time.is_none_or(|it| self.expiry.has_passed(it));
        // A partial change, such as `HSET`, creates a missing key. But keep the key absent on a
        // replacement without an expiry time: a client's deletion is logged as two commands, and
        // the second must not count as creating the key.
        let kept =
            Some(self.expiry).filter(|it| *it != Expiry::ABSENT || kind == WriteKind::Replace);
        self.expiry = expiry.or(kept).unwrap_or(Expiry::NEVER);
        self.has_expired |= has_expired;
        if let Some(time) = time.filter(|_| !has_expired) {
            self.note(kind, time);
        }
        !has_expired
    }

    pub(super) fn note_flush(&mut self, time: Option<u64>) {
        self.expiry = Expiry::ABSENT;
        self.note(WriteKind::Replace, time.unwrap_or(0));
    }

    /// Records a local write that has reached the home. A write from the same datacenter as `own`
    /// causes no conflict.
    pub(super) fn note_row(&mut self, row: &Row, own: Author) {
        let is_own = row.id.author.datacenter() == own.datacenter();
        // A write from this datacenter has recreated the key at the home, so the earlier expiry no
        // longer matters.
        if row.is_executed
            && is_own
            && (self.expiry == Expiry::ABSENT || row.kind == WriteKind::Replace)
        {
            self.has_expired = false;
        }
        self.expiry = row.expiry;
        if row.is_executed && !is_own {
            self.note(row.kind, row.id.unix_millis());
        }
    }

    pub(super) fn note(&mut self, kind: WriteKind, time: u64) {
        self.touched_at = self.touched_at.max(time);
        if matches!(kind, WriteKind::Replace | WriteKind::Change) {
            self.changed_at = self.changed_at.max(time);
        }
        if kind == WriteKind::Replace {
            self.replaced_at = self.replaced_at.max(time);
        }
    }

    pub(super) fn note_own_end(&mut self, id: WriteId) {
        self.ended_by = self.ended_by.max(id);
    }

    pub(super) fn overwrite(&self, write: &LocalWrite) -> bool {
        // Drop a saved copy of the key (a rescue) that has missed this datacenter's last deletion
        // or replacement. One rack may save the key while another rack deletes it.
        if write.kind == WriteKind::Rescue && !write.has_seen(self.ended_by) {
            return true;
        }
        let latest = if write.kind == WriteKind::Replace {
            self.changed_at
        } else {
            self.replaced_at
        };
        latest > write.time
    }
}

#[cfg(test)]
mod tests {

    use bytes::BytesMut;

    use super::*;
    use crate::wire::Field as _;

    #[test]
    fn a_row_takes_the_stores_expiry_time_unless_its_write_has_emptied_the_key() {
        for (is_executed, found, expected) in [
            (true, Expiry(60), Expiry(60)),
            (true, Expiry::ABSENT, Expiry::NEVER),
            (false, Expiry::ABSENT, Expiry::ABSENT),
        ] {
            let mut row = Row {
                id: WriteId::default(),
                key: "key".into(),
                kind: WriteKind::Change,
                expiry: Expiry::NEVER,
                is_executed,
                is_overwritten: false,
            };
            row.handle_outcomes(&[Outcome::Number(found.0)]);
            assert_eq!((row.expiry, row.is_executed), (expected, is_executed));
        }
    }

    /// Tests that a deleted key stays absent. Otherwise a local copy of the key (an overlay) would
    /// treat it as an existing key without a TTL.
    #[test]
    fn a_deleted_key_stays_absent_until_a_change_creates_it() {
        let mut concurrent = ConcurrentWrites::default();
        for (kind, expiry, expected) in [
            (WriteKind::Replace, Some(Expiry(60)), Expiry(60)),
            (WriteKind::Replace, Some(Expiry::ABSENT), Expiry::ABSENT),
            (WriteKind::Replace, None, Expiry::ABSENT),
            (WriteKind::Change, None, Expiry::NEVER),
        ] {
            concurrent.note_effect(kind, expiry, Some(1));
            assert_eq!(concurrent.expiry, expected);
        }
    }

    #[test]
    fn an_error_in_any_step_counts_as_a_loss() {
        for kind in [WriteKind::Change, WriteKind::Rescue] {
            for failed in [None, Some(0), Some(1)] {
                let mut row = Row {
                    id: WriteId::default(),
                    key: "key".into(),
                    kind,
                    expiry: Expiry::NEVER,
                    is_executed: true,
                    is_overwritten: false,
                };
                let mut outcomes = vec![Outcome::Answer(Bytes::new()); 2];
                if let Some(step) = failed {
                    outcomes[step] = Outcome::Error(Bytes::new());
                }
                row.handle_outcomes(&outcomes);
                assert_eq!(
                    (row.is_loss(), row.is_executed),
                    (failed.is_some(), failed != Some(0))
                );
            }
        }
    }

    #[test]
    fn the_recorded_receipt_opens_and_is_still_what_a_home_writes() {
        let recorded = Bytes::from_static(include_bytes!("../tests/recorded/receipt"));
        let id = WriteId {
            timestamp: 11,
            author: Author { number: 7 },
        };
        let row = Row {
            id,
            key: "key".into(),
            kind: WriteKind::Change,
            expiry: Expiry(60),
            is_executed: true,
            is_overwritten: false,
        };
        let (record, mut written) = (
            DeliveryRecord {
                versions: std::iter::once(id).collect(),
                rows: vec![row],
            },
            BytesMut::new(),
        );
        record.put(&mut written);
        assert_eq!(written, recorded);
        assert!(
            (0..recorded.len())
                .all(|end| DeliveryRecord::take(&mut recorded.slice(..end)).is_none())
        );
        assert_eq!(DeliveryRecord::take(&mut recorded.clone()), Some(record));
    }
}
