//! What outlasts a restart. The replica does no IO: it hands its host a [`VolumeJob`].
//!
//! | type | stored as | holds | if it is lost or damaged |
//! |---|---|---|---|
//! | [`HardState`] | the file `hard_state` | the promise, and the entries that the replica owes | the node copies, and awaits its admission |
//! | `AppliedPosition` | the store's *applied position*, at `POSITION_KEY` | the position of the store's files | the node copies |
//! | [`Backlog`](crate::Backlog) | the files `backlog/*.log` | the last committed entries | a peer that needs them asks another replica, or copies |

mod hard_state;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

pub(crate) use self::hard_state::{Debt, HardState, HardStateFile, PeerSerial};
use crate::backlog::Job;
use crate::interface::{Recipient, streak};
use crate::limits::MESSAGE_BYTES;
use crate::log::{Cursor, Log, Run};
use crate::output::{Outbox, Output, VolumeCondition, VolumeJob};

/// A replica's view of its volume.
#[derive(Debug, Clone)]
pub(crate) struct Volume {
    hard_state: HardStateFile,
    /// For how many ticks the present save of the hard state has lasted.
    saving_ticks: u32,
    condition: VolumeCondition,
    data_id: u64,
    /// The size that the backlog was last told, and the last entry that it was given.
    limit: Option<u64>,
    archived: LogIndex,
    /// The first and the last number of the uncommitted entries that it was last given.
    held: (LogIndex, LogIndex),
    has_recalled: bool,
    /// The end of the log when the serial last grew for that reason.
    renewed_at: LogIndex,
}

impl Volume {
    pub(crate) fn open(hard_state: Bytes) -> Self {
        let hard_state = HardStateFile::open(hard_state);
        Self {
            data_id: hard_state.saved().data_id,
            hard_state,
            saving_ticks: 0,
            condition: VolumeCondition::default(),
            limit: None,
            archived: LogIndex::ZERO,
            held: Default::default(),
            has_recalled: false,
            renewed_at: LogIndex::ZERO,
        }
    }

    pub(crate) fn hard_state(&self) -> &HardStateFile {
        &self.hard_state
    }

    pub(crate) fn note_saved(&mut self) {
        self.hard_state.note_saved();
        self.saving_ticks = 0;
    }

    pub(crate) fn tick(&mut self) {
        self.saving_ticks = streak(self.saving_ticks, self.hard_state.is_saving());
    }

    pub(crate) fn saving_ticks(&self) -> u32 {
        self.saving_ticks
    }

    pub(crate) fn condition(&self) -> &VolumeCondition {
        &self.condition
    }

    pub(crate) fn set_condition(&mut self, condition: VolumeCondition) {
        self.condition = condition;
    }

    /// See [`HardStateFile::settle`].
    pub(crate) fn settle(&mut self) {
        self.hard_state.settle();
    }

    /// See [`HardStateFile::is_exposed_by`].
    pub(crate) fn is_exposed_by(&mut self, known: u64) -> bool {
        self.hard_state.is_exposed_by(known)
    }

    pub(crate) fn save(&mut self, hard_state: HardState, out: &mut Outbox) {
        if let Some(bytes) = self.hard_state.save(hard_state) {
            out.push(Output::Volume(VolumeJob::SaveHardState(bytes)));
        }
    }

    /// See [`HardStateFile::note_peers`]. `last` is the end of the log, whenever a new serial may be due.
    pub(crate) fn renew_serials(&mut self, peers: Vec<PeerSerial>, last: Option<LogIndex>) {
        let has_grown = last.is_some_and(|it| std::mem::replace(&mut self.renewed_at, it) != it);
        self.hard_state.note_peers(peers, has_grown);
    }

    pub(crate) fn data_id(&self) -> u64 {
        self.data_id
    }

    /// The store has other data, and the replica another log or none.
    pub(crate) fn set_data_id(&mut self, data_id: u64) {
        (self.data_id, self.archived) = (data_id, LogIndex::ZERO);
    }

    /// Earlier applied positions are invalid, although the log goes on.
    pub(crate) fn change_data_id(&mut self, data_id: u64) {
        self.data_id = data_id;
    }

    pub(crate) fn set_limit(&mut self, bytes: u64, out: &mut Outbox) {
        if self.limit.replace(bytes) != Some(bytes) {
            out.give(Job::Limit(bytes));
        }
    }

    /// The last entry that the backlog has; `None` without a backlog.
    pub(crate) fn archived(&self) -> Option<LogIndex> {
        (self.limit > Some(0)).then_some(self.archived)
    }

    /// Gives the backlog the new committed entries. Unless it `flushes`, they must fill a record.
    pub(crate) fn archive(&mut self, log: &Log, flushes: bool, out: &mut Outbox) {
        self.archived = self.archived.min(log.committed()).max(log.first());
        while self.archived().is_some_and(|it| it < log.committed()) {
            let waiting = log.bytes_after(self.archived) - log.bytes_after(log.committed());
            if !flushes && waiting < MESSAGE_BYTES as u64 {
                return;
            }
            let committed = log
                .piece_after(self.archived)
                .take_while(|it| it.id.number <= log.committed());
            let run = Run {
                after: log.position_at(self.archived).into(),
                entries: committed.cloned().collect(),
            };
            self.archived = self.archived + run.entries.len() as u64;
            out.give(Job::Append(run));
        }
    }

    /// Gives the backlog the entries after the last commit, because the process is about to end.
    pub(crate) fn hold_uncommitted(&mut self, log: &Log, out: &mut Outbox) {
        let Some(after) = self.archived().filter(|it| *it < log.last()) else {
            return;
        };
        let numbers = (after + 1, log.last());
        if std::mem::replace(&mut self.held, numbers) != numbers {
            let run = Run {
                after: log.position_at(after).into(),
                entries: log.after(after).cloned().collect(),
            };
            out.give(Job::Hold(run));
        }
    }

    /// Asks once for the tally with which the backlog of the last start ends.
    pub(crate) fn recall_tally(&mut self, out: &mut Outbox) {
        if !std::mem::replace(&mut self.has_recalled, true) {
            out.give(Job::Recall);
        }
    }

    pub(crate) fn read(
        &mut self,
        recipient: Recipient,
        after: Cursor,
        log: Option<&Log>,
        out: &mut Outbox,
    ) {
        if let Some(log) = log {
            self.archive(log, true, out);
        }
        out.give(Job::Read(recipient, after));
    }
}
