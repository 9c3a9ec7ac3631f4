//! Streams committed entries asynchronously to one *reader*, a replica in another datacenter. No
//! write waits for a stream.

use std::collections::VecDeque;

use dynomite_protocol::order::LogIndex;

use crate::interface::{Attempt, CallerId, Recipient};
use crate::limits::{SECOND, WINDOW_BYTES};
use crate::log::{Cursor, Entry, Log, LogReader, ReadError, Run, Span};
use crate::message::{Body, Piece, Subscribe};
use crate::output::Outbox;
use crate::volume::Volume;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The reader's position has not been found in the log in memory yet.
    Searching,
    AwaitingBacklog,
    Live,
    Refused,
}

#[derive(Debug, Clone)]
pub(super) struct Stream {
    caller: CallerId,
    request: Subscribe,
    stage: Stage,
    sent: Cursor,
    /// For each message that the reader's store has not executed yet, its last entry and its size.
    /// `open_bytes` is the sum of those sizes.
    open: VecDeque<(LogIndex, u64)>,
    open_bytes: u64,
    applied: LogIndex,
    /// Whether entries were already sent in this tick. They are sent only once per tick, because
    /// one message for each entry and reader would slow the home's own clients. That limit is
    /// lifted for `urgent_ticks` after the reader has forwarded an operation.
    has_sent_in_tick: bool,
    urgent_ticks: u32,
}

impl Stream {
    pub(super) fn new(caller: CallerId, request: Subscribe) -> Self {
        Self {
            caller,
            request,
            stage: Stage::Searching,
            sent: request.after,
            open: VecDeque::new(),
            open_bytes: 0,
            applied: request.after.entry.number,
            has_sent_in_tick: false,
            urgent_ticks: 0,
        }
    }

    pub(super) fn attempt(&self) -> Attempt {
        self.request.attempt
    }

    pub(super) fn tick(&mut self) {
        self.has_sent_in_tick = false;
        self.urgent_ticks = self.urgent_ticks.saturating_sub(1);
    }

    /// Sends entries without delay for the next second, because a client in the receiving
    /// datacenter waits for an entry.
    pub(super) fn hurry(&mut self) {
        self.urgent_ticks = SECOND;
    }

    /// Whether flow control allows more entries to be sent. The limit does not apply if a later
    /// entry repairs the unconfirmed entries. The receiver may be waiting for that repair entry,
    /// and confirms nothing before it.
    fn has_room(&self, log: &Log) -> bool {
        let unconfirmed = Span {
            after: self.applied,
            last: self.sent.entry.number,
        };
        self.open_bytes < WINDOW_BYTES || log.repair_of(unconfirmed).is_some()
    }

    pub(super) fn confirm(&mut self, applied: LogIndex) {
        self.applied = applied;
        while let Some((_, bytes)) = self.open.pop_front_if(|(last, _)| *last <= applied) {
            self.open_bytes -= bytes;
        }
    }

    /// Sends as many committed entries as flow control allows. An entry waits until this replica's
    /// store has `applied` it, so that answers that were too large for the log are sent before
    /// their entry.
    pub(super) fn send(
        &mut self,
        log: &Log,
        applied: LogIndex,
        volume: Option<&mut Volume>,
        out: &mut Outbox,
    ) {
        let is_open = matches!(self.stage, Stage::Searching | Stage::Live) && self.has_room(log);
        let Some(reader) = LogReader::of(log).filter(|_| is_open) else {
            return;
        };
        match (
            reader.check(self.sent),
            volume.filter(|it| it.archived().is_some()),
        ) {
            (Ok(()), _) => self.send_from_memory(log, applied.min(log.committed()), out),
            (Err(ReadError::Ahead), _) if self.may_commit(log) => {}
            // Wait for the next commit. Only then are the uncommitted entries from before a restart
            // written to the log files on the volume (the backlog).
            (Err(ReadError::Trimmed), _) if log.committed() < log.first() => {}
            (Err(ReadError::Trimmed), Some(volume)) => {
                self.stage = Stage::AwaitingBacklog;
                volume.read(Recipient::Channel(self.caller), self.sent, Some(log), out);
            }
            (Err(_), _) => self.refuse(out),
        }
    }

    /// Whether this log may still commit the last entry that the subscriber has. If not, the
    /// subscription is refused. A wrong refusal by a follower does no harm, because the subscriber
    /// also asks the leader.
    fn may_commit(&self, log: &Log) -> bool {
        self.sent.entry.term >= log.term_at(log.committed()) || log.reaches(self.sent.entry)
    }

    fn send_from_memory(&mut self, log: &Log, until: LogIndex, out: &mut Outbox) {
        if std::mem::replace(&mut self.stage, Stage::Live) != Stage::Live {
            let copied_at = Some(self.request.copied_at).filter(|it| *it > LogIndex::ZERO);
            self.send_piece(
                Vec::new(),
                copied_at.map(|it| log.ids_up_to(it).into_iter().collect()),
                out,
            );
        }
        if self.has_sent_in_tick && self.urgent_ticks == 0 {
            return;
        }
        while self.sent.entry.number < until && self.has_room(log) {
            self.has_sent_in_tick = true;
            let entries = log
                .piece_after(self.sent.entry.number)
                .take_while(|it| it.id.number <= until);
            self.send_piece(entries.cloned().collect(), None, out);
        }
    }

    pub(super) fn handle_backlog(&mut self, run: Run, out: &mut Outbox) {
        if self.stage != Stage::AwaitingBacklog || run.after != self.sent {
            return;
        }
        if run.entries.is_empty() {
            self.refuse(out);
        } else {
            self.stage = Stage::Searching;
            self.send_piece(run.entries, None, out);
        }
    }

    fn send_piece(
        &mut self,
        entries: Vec<Entry>,
        origins: Option<Vec<(u64, u64)>>,
        out: &mut Outbox,
    ) {
        let bytes = entries
            .iter()
            .map(|it| (it.bytes() + size_of::<Entry>()) as u64)
            .sum();
        let run = Run {
            after: self.sent,
            entries,
        };
        self.sent = run.end();
        self.open.push_back((self.sent.entry.number, bytes));
        self.open_bytes += bytes;
        out.relay(
            self.caller,
            Body::Piece(Box::new(Piece {
                attempt: self.attempt(),
                run,
                origins,
            })),
        );
    }

    fn refuse(&mut self, out: &mut Outbox) {
        self.stage = Stage::Refused;
        out.relay(self.caller, Body::Lacks(self.sent));
    }
}
