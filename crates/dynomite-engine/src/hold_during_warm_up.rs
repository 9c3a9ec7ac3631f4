//! Holds writes back during a warm-up. Releases them in order if they follow the copy without a gap.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::Kind;
use dynomite_protocol::received::Received;

use crate::command::Access;
use crate::cut::NotCounted;
use crate::engine::Engine;
use crate::error_text;
use crate::fan_out::Message;
use crate::limits::{MAX_HELD_BYTES, MAX_HELD_WRITES};
use crate::link::Purpose;
use crate::now::Now;
use crate::output::LinkId;
use crate::quorum_verdict::Vote;
use crate::run_state::{Admission, RunState};
use crate::test_only_switches::Protection;
use crate::write_numbers::{Capture, WriteNumber};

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

/// Why the held writes cannot be applied on top of a copy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotCaptured {
    #[error("this node is {0}: only in WRITES_ONLY are writes captured")]
    State(RunState),
    #[error(
        "writes were refused since WRITES_ONLY began (they waited for longer than the timeout, \
         or were too many): go back to STANDBY and begin again"
    )]
    Void,
    /// The donor has one order, and this engine was given no address to feed its store.
    #[error(
        "the donor orders its writes, and this node's sidecar is too old for that: renew its pod"
    )]
    NoFeed,
    /// Some writes of this coordinator are neither in the copy nor held.
    #[error(
        "writes of coordinator {0} from before the cut are still on their way, and the cut is tried \
         again; if this lasts, that coordinator has no connection to this node"
    )]
    NotCovered(String),
    #[error("{0}")]
    NotCounted(NotCounted),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed {
    /// Writes released, in order.
    pub applied: usize,
    /// Writes that the copy has already.
    pub dropped: usize,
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

    /// Whether the held writes can follow a copy that has exactly the writes of `donor`.
    pub fn check_capture(&self, donor: &Received) -> Result<(), NotCaptured> {
        match self.numbers.capture {
            Capture::Off => return Err(NotCaptured::State(self.state)),
            // The leader's log has the writes after the copy.
            _ if donor.position.is_some() => {
                return self.can_follow().then_some(()).ok_or(NotCaptured::NoFeed);
            }
            Capture::Void => return Err(NotCaptured::Void),
            Capture::On => {}
        }
        self.check_counted().map_err(NotCaptured::NotCounted)?;
        if !self.protects_by(Protection::Coverage) {
            return Ok(());
        }
        donor
            .is_followed_by(&self.numbers.captured_from())
            .map_err(NotCaptured::NotCovered)
    }

    /// The store is now a copy that has exactly the writes of `donor`. Releases the other held
    /// writes in order and enters `RESUMING`. An error changes nothing.
    pub fn handle_commit(&mut self, now: Now, donor: &Received) -> Result<Committed, NotCaptured> {
        self.check_capture(donor)?;
        let seen = self.numbers.adopt(now.since_start, donor);
        let numbers = &self.numbers;
        let filters = self.protects_by(Protection::CopiedNumbers);
        let past =
            |tag: WriteNumber| filters && donor.is_past(numbers.name(tag.source), tag.number);
        let dropped = self.held.take_unless(|write| !write.tag.is_some_and(past));
        for tag in self.held.iter().filter_map(|write| write.tag) {
            self.numbers.arrived(tag);
        }
        for tag in seen {
            self.numbers.passed(tag);
        }
        let committed = Committed {
            applied: self.held.len(),
            dropped: dropped.len(),
        };
        for write in &dropped {
            self.tell_refused(now, write, error_text::PAST);
        }
        self.numbers.end_capture();
        self.adopt_position(now, donor);
        tracing::info!(?committed, "warm-up copy committed");
        self.handle_state(now, RunState::Resuming);
        Ok(committed)
    }

    pub(crate) fn void_capture(&mut self) {
        if self.numbers.capture == Capture::On {
            self.numbers.capture = Capture::Void;
        }
    }

    pub(crate) fn note_capture(&mut self, from: RunState, to: RunState) {
        match (from, to) {
            (RunState::WritesOnly, RunState::WritesOnly) => {}
            (_, RunState::WritesOnly) => self.numbers.begin_capture(),
            (_, RunState::Standby) => self.numbers.end_capture(),
            (RunState::WritesOnly, _) if self.numbers.capture != Capture::Off => {
                self.numbers.end_capture();
                self.numbers.trust();
            }
            _ => {}
        }
    }
}
