//! Groups archived log entries into batches for a replay, and decides whether a command that the
//! store rejects leaves the data wrong.
//!
//! The store reports only how many commands it has rejected, so any entry of a batch may be the
//! rejected one. A rejection is harmless if a later *repair entry* covers it. A repair entry
//! rewrites all keys that a range of earlier entries has written. If that range starts at or before
//! the batch's first entry, the whole batch is covered. If the range starts inside the batch, the
//! replay runs a second time, and splits the batch there:
//!
//! ```text
//!   first pass    | 1 2 3 4 | R     R repairs 3 and 4, but 1 or 2 may have been rejected
//!   second pass   | 1 2 | 3 4 | R
//! ```

use std::collections::BTreeSet;

use dynomite_api::contract::FAILURE_DAMAGED;
use dynomite_bucket::BufferPool;
use dynomite_protocol::store::Release;
use dynomite_snapshot::log::Piece;
use jiff::{SignedDuration, Timestamp};

use super::lifetimes::{self, Anchor};
use crate::chain_reader::ChainReader;
use dynomite_sidecar::job_failure::JobFailure;
use dynomite_sidecar::store::redis::backup::feed::Part;

/// Target size of a batch. After each batch, the replay asks the store whether it has rejected a
/// command. With batches of this size, that query adds little time.
const BATCH_BYTES: usize = 1 << 20;

/// The longest time between the timestamps of two entries in one batch. The time of a rejected
/// write is reported with this precision.
const BATCH_WINDOW: SignedDuration = SignedDuration::from_secs(10);

/// The range of log entries in a batch.
#[derive(Clone, Copy)]
pub(super) struct Span {
    first: u64,
    last: u64,
    /// The timestamp of the first entry.
    pub(super) time: Timestamp,
    /// Set if the first entry is a repair entry, which rewrites the keys of a range of earlier
    /// entries. The value is the number of the first entry in that range.
    repairs_from: Option<u64>,
}

pub(super) struct Batches<'a> {
    reader: ChainReader,
    scratch: Release,
    /// For each repair entry seen so far, the number of the first entry that it covers. The set is
    /// kept when the replay runs a second time.
    repair_starts: &'a mut BTreeSet<u64>,
    /// The latest piece of a log entry from the reader, if that piece did not fit into the current
    /// batch and will start the next batch.
    held: Option<Piece>,
    /// The unfinished batch, if the previous call of `next` stopped in the middle of a log entry.
    open: Option<Span>,
    anchor: Anchor,
    buffers: BufferPool,
}

impl<'a> Batches<'a> {
    pub(super) fn new(
        reader: ChainReader,
        scratch: Release,
        repair_starts: &'a mut BTreeSet<u64>,
    ) -> Self {
        Self {
            reader,
            scratch,
            repair_starts,
            held: None,
            open: None,
            anchor: Anchor::default(),
            buffers: BufferPool::default(),
        }
    }

    /// Returns the next commands to send to the store, and the range of log entries in their batch
    /// so far. One call usually returns a whole batch. Only a batch with a large entry needs
    /// several calls.
    pub(super) async fn next(&mut self) -> Result<Option<(Span, Part)>, JobFailure> {
        let (mut span, mut commands) = (self.open.take(), self.buffers.take(0));
        let mut is_in_entry = span.is_some();
        while commands.len() < BATCH_BYTES
            && let Some(piece) = self.next_piece().await?
        {
            let (number, time) = (piece.id.number.0, piece.time.unwrap_or_default());
            if !is_in_entry {
                if piece.effects.is_empty() && !piece.more && piece.repairs.is_none() {
                    continue;
                }
                let repairs_from = piece.repairs.map(|count| number.saturating_sub(count));
                let own = Span {
                    first: number,
                    last: number,
                    time,
                    repairs_from,
                };
                if span.is_some_and(|span| !self.joins(span, own)) {
                    self.held = Some(piece);
                    break;
                }
                self.repair_starts.extend(repairs_from);
                span.get_or_insert(own).last = number;
            }
            is_in_entry = piece.more;
            if lifetimes::are_relative(self.writer()?) {
                self.anchor
                    .write(&piece.effects, time, &mut commands)
                    .map_err(|_| {
                        let message = format!(
                            "the archived write at {time} is not a valid command: choose an earlier time"
                        );
                        JobFailure::permanent(FAILURE_DAMAGED, message)
                    })?;
            } else {
                commands.extend_from_slice(&piece.effects);
            }
        }
        self.open = span.filter(|_| is_in_entry);
        let part = Part {
            commands: self.buffers.share(commands),
            ends_batch: !is_in_entry,
        };
        Ok(span.map(|span| (span, part)))
    }

    fn joins(&self, batch: Span, entry: Span) -> bool {
        entry.repairs_from.is_none()
            && entry.time.duration_since(batch.time) <= BATCH_WINDOW
            && self.repair_starts.range(..=entry.first).next_back() <= Some(&batch.last)
    }

    async fn next_piece(&mut self) -> Result<Option<Piece>, JobFailure> {
        match self.held.take() {
            None => self.reader.next_piece().await,
            held => Ok(held),
        }
    }

    /// Returns the release of the store that wrote the latest log entry. Fails if the store that
    /// replays the log has an older release, because that store might misinterpret the commands.
    fn writer(&self) -> Result<Release, JobFailure> {
        let (scratch, writer) = (self.scratch, self.reader.release().unwrap_or(self.scratch));
        if scratch == writer || scratch.can_follow(writer) {
            return Ok(writer);
        }
        let message = format!(
            "{scratch} cannot replay the writes of {writer}: set spec.store.image to that release or a later one"
        );
        Err(JobFailure::permanent("DoesNotFit", message))
    }
}

#[derive(Default)]
pub(super) struct Rejections {
    count: u64,
    /// The first batch with a rejected command whose keys no later repair entry has rewritten.
    /// While this is set, the replayed data may be wrong.
    pub(super) doubt: Option<Span>,
}

impl Rejections {
    /// Records the store's total count of rejected commands after the store has executed `batch`.
    pub(super) fn note(&mut self, batch: Span, count: u64) {
        self.doubt
            .take_if(|doubt| batch.repairs_from.is_some_and(|from| from <= doubt.first));
        if std::mem::replace(&mut self.count, count) != count {
            self.doubt.get_or_insert(batch);
        }
    }
}

impl Span {
    /// Whether a repair entry, which rewrites the keys of earlier entries, covers only the later
    /// part of this batch. A second replay can then split the batch there, and find out whether the
    /// rejected write was repaired.
    pub(super) fn is_split_by(self, repair_starts: &BTreeSet<u64>) -> bool {
        repair_starts.range(..=self.last).next_back() > Some(&self.first)
    }
}
