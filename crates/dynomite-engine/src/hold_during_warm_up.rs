//! Holds writes back during a warm-up, then releases them in order or refuses them.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::Kind;

use crate::command::Access;
use crate::engine::Engine;
use crate::error_text;
use crate::fan_out::Message;
use crate::limits::{MAX_HELD_BYTES, MAX_HELD_WRITES};
use crate::link::Purpose;
use crate::now::Now;
use crate::output::LinkId;
use crate::run_state::Admission;
use crate::verdict::Vote;
use crate::write_numbers::WriteNumber;

#[derive(Debug)]
pub(crate) struct HeldWrite {
    pub(crate) purpose: Purpose,
    pub(crate) payload: Bytes,
    pub(crate) since: Duration,
    pub(crate) tag: Option<WriteNumber>,
}

/// The writes held back, oldest first.
#[derive(Debug, Default)]
pub(crate) struct HeldWrites {
    queue: VecDeque<HeldWrite>,
    bytes: usize,
}

impl HeldWrites {
    /// Takes a write, or gives it back when the queue is full.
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

    pub(crate) fn pop_older_than(&mut self, limit: Duration) -> Option<HeldWrite> {
        let due = self.queue.front().is_some_and(|write| write.since <= limit);
        if due { self.pop() } else { None }
    }

    pub(crate) fn take_unless(&mut self, keep: impl Fn(&HeldWrite) -> bool) -> Vec<HeldWrite> {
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

impl Engine {
    pub(crate) fn hold(&mut self, now: Now, message: Message<'_>) -> Vote {
        let write = HeldWrite {
            purpose: message.purpose,
            payload: message.payload.clone(),
            since: now.since_start,
            tag: message.tag,
        };
        if self.held.push(write).is_ok() {
            return Vote::Doubtful;
        }
        self.void_capture();
        self.refused(LinkId::STORE, Access::Write, error_text::STATE)
    }

    /// Lets the held writes go when the state and the store allow it.
    pub(crate) fn release_held(&mut self, now: Now) {
        while self.may_release() {
            let Some(write) = self.held.pop() else {
                return;
            };
            self.counters.store_writes += 1;
            self.switch.has_distributed = true;
            let message = Message {
                purpose: write.purpose,
                access: Access::Write,
                kind: Kind::Request,
                payload: &write.payload,
                tag: write.tag,
            };
            self.transmit(now, LinkId::STORE, message);
        }
    }

    fn may_release(&self) -> bool {
        let store = self.link(LinkId::STORE);
        self.state.admission(Access::Write) == Admission::Send
            && !self.replica.holds_store()
            && store.is_some_and(|link| link.is_up() && !link.is_congested())
    }

    pub(crate) fn expire_held(&mut self, now: Now, limit: Duration) {
        while let Some(write) = self.held.pop_older_than(limit) {
            self.refuse_held_write(now, &write);
        }
    }

    fn refuse_held_write(&mut self, now: Now, write: &HeldWrite) {
        self.void_capture();
        self.counters.held_writes_expired += 1;
        self.count_missed_write(LinkId::STORE);
        if let Some(tag) = write.tag {
            self.numbers.lost(tag);
        }
        self.tell_refused(now, write, error_text::STATE);
    }

    /// Tells the waiting request that its held write is not executed here.
    pub(crate) fn tell_refused(&mut self, now: Now, write: &HeldWrite, text: &'static [u8]) {
        if let Purpose::Leg(leg) = write.purpose {
            self.vote(now, leg, Vote::Gone(error_text::reply(text)));
        }
    }
}
