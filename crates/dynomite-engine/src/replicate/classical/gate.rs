//! Decides which requests reach this node's store. During a warm-up, writes are held back. They are
//! released in order if they follow the donor's copy without a gap.

use std::time::Duration;

use dynomite_protocol::dnode::Kind;
use dynomite_protocol::received::Received;

use super::Classical;
use super::held_writes::HeldWrite;
use super::numbers::{Capture, RECONNECT_WINDOW};
use crate::command::Access;
use crate::error_text;
use crate::interface::{Committed, LinkId, Protection, RunState};
use crate::job::Vote;
use crate::link::{Message, WriteNumber};
use crate::replicate::context::Context;
use crate::replicate::ordered::Replica;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Admission {
    Send,
    Hold,
    Refuse,
}

fn admission(state: RunState, access: Access) -> Admission {
    match (state, access) {
        (RunState::Normal, _) | (RunState::Resuming, Access::Write) => Admission::Send,
        (RunState::WritesOnly, Access::Write) => Admission::Hold,
        _ => Admission::Refuse,
    }
}

fn refuse(cx: &mut Context<'_>, access: Access) -> Vote {
    if access == Access::Write {
        cx.links.count_missed_write(LinkId::STORE);
    }
    Vote::gone(error_text::STATE)
}

impl Classical {
    /// Sends a message to the local store, holds it back, or refuses it. `reads_keys` is true if
    /// the message reads data, and false if it only asks about the state of the store.
    pub(super) fn admit_to_store(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        message: Message<'_>,
        reads_keys: bool,
    ) -> Vote {
        let is_write = message.access == Access::Write;
        if let Some(error) = cx.links.busy_error().filter(|_| !is_write) {
            return Vote::Gone(error);
        }
        let vote = match admission(self.state, message.access) {
            Admission::Refuse => refuse(cx, message.access),
            Admission::Hold => self.hold(cx, message),
            Admission::Send if is_write && self.must_hold(cx, replica) => self.hold(cx, message),
            Admission::Send
                if !is_write
                    && reads_keys
                    && (replica.lags() || replica.doubts(message.payload)) =>
            {
                refuse(cx, message.access)
            }
            Admission::Send if is_write => self.send_to_store(cx, replica, message),
            Admission::Send => self
                .reads
                .hold(cx.now, replica, message)
                .unwrap_or_else(|| self.send_to_store(cx, replica, message)),
        };
        match (message.tag, &vote) {
            // Record a refused write as missed, unless this node has numbered the write itself. In
            // that case `ask_numbered` records the miss, once it knows that some replica has
            // accepted the number.
            (Some(tag), Vote::Gone(_)) if !self.numbers.is_own(tag) => self.numbers.passed(tag),
            (Some(tag), Vote::Pending | Vote::Doubtful) => self.numbers.arrived(tag),
            _ => {}
        }
        vote
    }

    /// Whether a write must wait although the run state allows it. There are three cases:
    ///
    /// - Earlier writes are still held, and must go first.
    /// - Leader-based replication still controls the store, so a leaderless write must wait until
    ///   that mode has been switched off.
    /// - A warm-up has entered `RESUMING`, which happens a moment before the store is connected
    ///   again.
    fn must_hold(&self, cx: &Context<'_>, replica: &Replica) -> bool {
        self.held.len() > 0
            || replica.holds_store()
            || self.state == RunState::Resuming && !cx.links.store_has_room()
    }

    fn send_to_store(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        message: Message<'_>,
    ) -> Vote {
        self.has_distributed |= message.access == Access::Write;
        self.transmit(cx, replica, LinkId::STORE, message)
    }

    fn hold(&mut self, cx: &mut Context<'_>, message: Message<'_>) -> Vote {
        let write = HeldWrite {
            purpose: message.purpose,
            payload: message.payload.clone(),
            since: cx.now.since_start,
            tag: message.tag,
            hints: message.hints,
        };
        if self.held.push(write).is_ok() {
            return Vote::Doubtful;
        }
        self.numbers.void_capture();
        refuse(cx, Access::Write)
    }

    /// Sends the held writes to the store, if the run state allows that and the store's queue has
    /// space.
    pub(crate) fn release_held(&mut self, cx: &mut Context<'_>, replica: &Replica) {
        if admission(self.state, Access::Write) != Admission::Send || replica.holds_store() {
            return;
        }
        while cx.links.store_has_room()
            && let Some(write) = self.held.pop()
        {
            let message = Message {
                purpose: write.purpose,
                access: Access::Write,
                kind: Kind::Request,
                payload: &write.payload,
                tag: write.tag,
                hints: write.hints,
            };
            self.send_to_store(cx, replica, message);
        }
    }

    /// Refuses the held-back writes that arrived at or before the time `limit`.
    pub(crate) fn expire_held(&mut self, cx: &mut Context<'_>, replica: &Replica, limit: Duration) {
        while let Some(write) = self.held.pop_older_than(limit) {
            self.numbers.void_capture();
            cx.counters.held_writes_expired += 1;
            if let Some(tag) = write.tag {
                self.numbers.lost(tag);
            }
            let vote = refuse(cx, Access::Write);
            if let Some(leg) = write.purpose.leg() {
                self.vote(cx, replica, leg, vote);
            }
        }
    }

    pub(crate) fn set_state(&mut self, cx: &mut Context<'_>, replica: &Replica, state: RunState) {
        if self.state != state {
            tracing::info!(from = %self.state, to = %state, "run state changed");
        }
        self.note_capture(self.state, state);
        self.state = state;
        if state == RunState::Standby {
            self.expire_held(cx, replica, Duration::MAX);
        }
        self.release_held(cx, replica);
    }

    fn note_capture(&mut self, from: RunState, to: RunState) {
        match (from, to) {
            (RunState::WritesOnly, RunState::WritesOnly) => {}
            (_, RunState::WritesOnly) => self.numbers.begin_capture(),
            (_, RunState::Standby) => self.numbers.end_capture(),
            (RunState::WritesOnly, _) if self.capture() != Capture::Off => {
                self.numbers.end_capture();
                self.numbers.trust();
            }
            _ => {}
        }
    }

    pub(crate) fn capture(&self) -> Capture {
        self.numbers.capture()
    }

    /// Whether every write is either in the donor's copy or held back here. Ignores the writes of a
    /// coordinating node that has long been disconnected from this node. This node would miss those
    /// writes whenever the copy ends, and a gap in their numbers reveals that later.
    pub(crate) fn covers(&self, now: Duration, donor: &Received) -> bool {
        let mut first = self.numbers.captured_from();
        for name in donor.sources().keys() {
            if self.numbers.absence(now, name) >= RECONNECT_WINDOW
                && self.protections.has(Protection::AbsentCoordinator)
            {
                first.insert(name.clone(), 0);
            }
        }
        donor.is_followed_by(&first).is_ok() || !self.protections.has(Protection::Coverage)
    }

    /// Called when the store has become a copy with exactly the writes that `donor` lists. Drops
    /// the held writes that the copy already contains.
    pub(crate) fn adopt(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        donor: &Received,
    ) -> Committed {
        let seen = self.numbers.adopt(cx.now.since_start, donor);
        let filters = self.protections.has(Protection::CopiedNumbers);
        let past =
            |tag: WriteNumber| filters && donor.is_past(self.numbers.name(tag.source), tag.number);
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
        for leg in dropped.iter().filter_map(|write| write.purpose.leg()) {
            self.vote(cx, replica, leg, Vote::gone(error_text::PAST));
        }
        self.numbers.end_capture();
        // If the copy has a log position, clear the flag for leaderless writes, because such a copy
        // contains only writes from a leader's log.
        let has_writes = donor.sources().values().any(|source| source.last > 0);
        self.has_distributed = donor.position.is_none() && (self.has_distributed || has_writes);
        committed
    }
}
