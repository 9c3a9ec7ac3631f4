//! Manages Raft's persistent state, which survives a restart. The replica does no IO itself. It
//! hands each [`VolumeJob`] to the program that embeds it.
//!
//! | type | stored as | holds | if it is lost or corrupt |
//! |---|---|---|---|
//! | [`HardState`] | the file `ballot` | the promised term, and which entries the replica must recover | the node copies a donor, and awaits its admission |
//! | `AppliedPosition` | the store's *applied position*, at `POSITION_KEY` | the log position of the store's files | the node copies a donor |
//! | [`Backlog`](crate::Backlog) | the files `backlog/*.log` | the last committed entries | a peer that needs them asks another replica, or copies a donor |

mod hard_state;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

pub(crate) use self::hard_state::{Debt, HardState, HardStateFile, PeerSerial};
use crate::backlog::Job;
use crate::interface::{Recipient, streak};
use crate::limits::MESSAGE_BYTES;
use crate::log::{Cursor, Log, Run};
use crate::output::{Outbox, Output, VolumeCondition, VolumeJob};

/// What a replica knows about its volume, and what it has asked to be written there.
#[derive(Debug, Clone)]
pub(crate) struct Volume {
    hard_state: HardStateFile,
    /// For how many ticks the current save of the hard state has lasted.
    saving_ticks: u32,
    condition: VolumeCondition,
    data_id: u64,
    /// The size limit that was last sent to the replication backlog on disk. The next field is the
    /// last entry that was sent to that backlog.
    limit: Option<u64>,
    archived: LogIndex,
    /// The first and the last index of the uncommitted entries that were last sent to the backlog,
    /// ahead of a shutdown.
    held: (LogIndex, LogIndex),
    has_recalled: bool,
    /// The last log index at the time when the hard state last got a new version number because the
    /// log had grown.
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

    /// See [`HardStateFile::note_peers`]. The caller passes the last log index as `last` at
    /// intervals. If the log has grown since the previous time, the hard state gets a new version
    /// number.
    pub(crate) fn renew_serials(&mut self, peers: Vec<PeerSerial>, last: Option<LogIndex>) {
        let has_grown = last.is_some_and(|it| std::mem::replace(&mut self.renewed_at, it) != it);
        self.hard_state.note_peers(peers, has_grown);
    }

    pub(crate) fn data_id(&self) -> u64 {
        self.data_id
    }

    /// Records that the store's data was replaced. The replica then has a new log or no log, so
    /// none of its entries count as sent to the replication backlog.
    pub(crate) fn set_data_id(&mut self, data_id: u64) {
        (self.data_id, self.archived) = (data_id, LogIndex::ZERO);
    }

    /// Invalidates the log positions that the store has saved so far. Unlike with `set_data_id`,
    /// the replica keeps its log.
    pub(crate) fn change_data_id(&mut self, data_id: u64) {
        self.data_id = data_id;
    }

    pub(crate) fn set_limit(&mut self, bytes: u64, out: &mut Outbox) {
        if self.limit.replace(bytes) != Some(bytes) {
            out.give(Job::Limit(bytes));
        }
    }

    /// The last entry that was sent to the replication backlog on disk. `None` if there is no such
    /// backlog.
    pub(crate) fn archived(&self) -> Option<LogIndex> {
        (self.limit > Some(0)).then_some(self.archived)
    }

    /// Sends the newly committed entries to the replication backlog on disk. Unless `flushes` is
    /// set, the entries wait until they add up to `MESSAGE_BYTES`.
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

    /// Sends the uncommitted entries to the replication backlog on disk too, because the process is
    /// about to exit.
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

    /// Asks the replication backlog on disk for the running count of writes (the *tally*) from
    /// before the restart. Only the first call has an effect.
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
