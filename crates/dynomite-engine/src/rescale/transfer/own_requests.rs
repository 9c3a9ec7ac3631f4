//! Tracks the reads and writes of a key migration that wait for an answer, each with its purpose.

use std::collections::VecDeque;

use bytes::Bytes;

use super::commands::Commands;
use super::large::KeyId;
use super::limits::KEY_COST;
use super::throttle::Throttle;
use super::whole_values::Batch;
use super::window::Window;
use crate::interface::Now;
use crate::rescale::work::OwnRequest;

#[derive(Debug)]
pub(super) enum Purpose {
    Probe,
    Scan,
    Libraries,
    WholeValues(Batch),
    LargeKey(KeyId),
}

#[derive(Debug)]
struct OpenRead {
    purpose: Purpose,
    commands: usize,
    replies: Vec<Bytes>,
    cost: usize,
}

#[derive(Debug, Default)]
pub(super) struct OwnRequests {
    unsent: VecDeque<OwnRequest>,
    reads: VecDeque<OpenRead>,
    /// For each write in flight, the large key that waits for its answer, if any.
    own_writes: VecDeque<Option<KeyId>>,
    target_writes: VecDeque<(Option<KeyId>, usize)>,
    /// How many bytes of the flow-control window are in use.
    cost: usize,
    window: Window,
    throttle: Throttle,
    sent_bytes: u64,
}

impl OwnRequests {
    pub(super) fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        self.throttle.set_rate(bytes_per_second);
    }

    pub(super) fn set_urgent(&mut self, is_urgent: bool) {
        self.window.set_urgent(is_urgent);
    }

    /// The size of one batch of keys. Three batches fit into the flow-control window, so that
    /// source and target work at the same time.
    pub(super) fn batch_bytes(&self) -> usize {
        self.window.bytes() / 3
    }

    /// Whether the flow-control window and the rate limit allow another read. Writes are never
    /// throttled, so that they keep the order of their reads.
    pub(super) fn has_room(&mut self, now: Now) -> bool {
        self.cost < self.window.bytes() && self.throttle.is_open(now)
    }

    pub(super) fn read(&mut self, purpose: Purpose, reads: Commands, expected_bytes: usize) {
        let cost = expected_bytes + reads.bytes() + KEY_COST;
        // Charge the rate limit now, and refund it with the reply. Otherwise a full window of reads
        // would be sent at once whenever the rate limit allows one read.
        self.throttle.spend(cost);
        self.cost += cost;
        self.reads.push_back(OpenRead {
            purpose,
            commands: reads.count(),
            replies: Vec::with_capacity(reads.count()),
            cost,
        });
        self.unsent.extend(reads.into_each().map(OwnRequest::Read));
    }

    pub(super) fn write_own(&mut self, waiter: Option<KeyId>, writes: Commands) {
        self.own_writes.push_back(waiter);
        self.unsent
            .push_back(OwnRequest::WriteOwn(writes.into_write()));
    }

    pub(super) fn write_target(&mut self, waiter: Option<KeyId>, writes: Commands) {
        let cost = writes.bytes() + KEY_COST;
        self.cost += cost;
        self.sent_bytes += writes.bytes() as u64;
        self.throttle.spend(writes.bytes());
        self.target_writes.push_back((waiter, cost));
        self.unsent
            .push_back(OwnRequest::WriteTarget(writes.into_write()));
    }

    pub(super) fn pop(&mut self, now: Now) -> Option<OwnRequest> {
        let own_request = self.unsent.pop_front()?;
        if matches!(own_request, OwnRequest::WriteTarget(_)) {
            self.window.note_write(now);
        }
        Some(own_request)
    }

    /// Stores a reply. Returns the oldest read once it has a reply for each of its commands.
    pub(super) fn take_reply(&mut self, reply: Bytes) -> Option<(Purpose, Vec<Bytes>)> {
        let read = self.reads.front_mut()?;
        read.replies.push(reply);
        if read.replies.len() < read.commands {
            return None;
        }
        let read = self.reads.pop_front()?;
        self.cost -= read.cost;
        self.throttle.refund(read.cost);
        Some((read.purpose, read.replies))
    }

    pub(super) fn end_own_write(&mut self) -> Option<KeyId> {
        self.own_writes.pop_front()?
    }

    pub(super) fn end_target_write(&mut self, now: Now) -> Option<KeyId> {
        self.window.note_answer(now);
        let (waiter, cost) = self.target_writes.pop_front()?;
        self.cost -= cost;
        waiter
    }

    pub(super) fn is_idle(&self) -> bool {
        self.reads.is_empty() && self.own_writes.is_empty() && self.target_writes.is_empty()
    }

    pub(super) fn backlog(&self) -> usize {
        self.cost
    }

    pub(super) fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }
}
