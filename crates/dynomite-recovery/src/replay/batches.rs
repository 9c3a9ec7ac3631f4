//! Groups the entries of a replay into batches, and decides whether rejected commands were repaired.
//!
//! The store reports only a count of rejected commands, so any entry of the batch may have been the
//! rejected one. A later repair entry, which rewrites the keys of a range of entries, clears this
//! doubt if its range starts at or before the batch's first entry. If the range starts inside the
//! batch, a second pass splits the batch there:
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

/// Large enough that the store takes much longer to execute a batch than to answer the check that
/// follows the batch.
const BATCH_BYTES: usize = 1 << 20;

/// The longest span of log time in one batch, and thus the precision with which the time of a
/// rejected write is reported.
const BATCH_WINDOW: SignedDuration = SignedDuration::from_secs(10);

/// The range of log entries in a batch.
#[derive(Clone, Copy)]
pub(super) struct Span {
    first: u64,
    last: u64,
    /// The timestamp of the first entry.
    pub(super) time: Timestamp,
    /// If the first entry is a repair entry: the first entry that it covers.
    repairs_from: Option<u64>,
}

pub(super) struct Batches<'a> {
    reader: ChainReader,
    scratch: Release,
    /// The number of the first covered entry of each repair that was seen, in this pass or an
    /// earlier pass.
    repair_starts: &'a mut BTreeSet<u64>,
    /// The latest piece from the reader, if it was kept back to start the next batch.
    held: Option<Piece>,
    /// The unfinished batch, if the previous part ended in the middle of an entry.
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

    /// Returns the next part of a batch, and the batch's range of entries so far. A batch has
    /// several parts only if it contains a large entry.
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

    /// Returns the release of the store that wrote the latest entry. Fails if the scratch store is
    /// older, because it might misinterpret the commands.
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
    /// The first batch with a rejected command that no repair entry has covered.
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
    /// Whether the range of a repair starts inside this batch. A second pass that splits the batch
    /// there can then decide whether the rejected write was repaired.
    pub(super) fn is_split_by(self, repair_starts: &BTreeSet<u64>) -> bool {
        repair_starts.range(..=self.last).next_back() > Some(&self.first)
    }
}
