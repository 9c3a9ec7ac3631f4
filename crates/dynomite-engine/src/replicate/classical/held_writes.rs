//! Queues leaderless writes that must not reach the store yet. They wait until a warm-up has
//! finished, or until leader-based replication has been switched off.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;

use crate::limits::{MAX_HELD_BYTES, MAX_HELD_WRITES};
use crate::link::{Purpose, WriteNumber};

#[derive(Debug)]
pub(crate) struct HeldWrite {
    pub(super) purpose: Purpose,
    pub(super) payload: Bytes,
    pub(super) since: Duration,
    pub(super) tag: Option<WriteNumber>,
    pub(super) hints: ExecutionHints,
}

/// The writes held back, oldest first.
#[derive(Debug, Default)]
pub(crate) struct HeldWrites {
    queue: VecDeque<HeldWrite>,
    bytes: usize,
}

impl HeldWrites {
    /// Queues a write, or returns it as the error if the queue is full.
    pub(crate) fn push(&mut self, write: HeldWrite) -> Result<(), HeldWrite> {
        let bytes = self.bytes + write.payload.len();
        if self.queue.len() >= MAX_HELD_WRITES || bytes > MAX_HELD_BYTES {
            return Err(write);
        }
        self.bytes = bytes;
        self.queue.push_back(write);
        Ok(())
    }

    pub(crate) fn pop(&mut self) -> Option<HeldWrite> {
        let write = self.queue.pop_front()?;
        self.bytes -= write.payload.len();
        Some(write)
    }

    pub(super) fn pop_older_than(&mut self, limit: Duration) -> Option<HeldWrite> {
        let due = self.queue.front().is_some_and(|write| write.since <= limit);
        if due { self.pop() } else { None }
    }

    pub(super) fn take_unless(&mut self, keep: impl Fn(&HeldWrite) -> bool) -> Vec<HeldWrite> {
        let (kept, taken): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.queue).into_iter().partition(keep);
        self.queue = kept;
        self.bytes -= taken.iter().map(|write| write.payload.len()).sum::<usize>();
        taken.into()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &HeldWrite> {
        self.queue.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }
}
