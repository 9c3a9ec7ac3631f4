//! The node's run state: which requests may reach the local store.
//!
//! ```text
//!            standby              writes_only            resuming           normal
//!   NORMAL ──────────▶ STANDBY ──────────────▶ WRITES_ONLY ────────▶ RESUMING ───────▶ NORMAL
//!   reads, writes      neither                 writes are held       writes, the       reads,
//!                                              back in order         held ones first   writes
//! ```
//!
//! Any state may follow any other. The state guards only the local store: requests for other nodes
//! are forwarded in every state.

use std::fmt;
use std::time::Duration;

use crate::command::Access;
use crate::engine::Engine;
use crate::error_text;
use crate::fan_out::Message;
use crate::link::Purpose;
use crate::now::Now;
use crate::output::LinkId;
use crate::quorum_verdict::Vote;

/// How a node treats requests for its own store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunState {
    /// Refuse them.
    Standby,
    /// Refuse reads, hold writes back.
    WritesOnly,
    /// Refuse reads, let writes through.
    Resuming,
    /// Let them through.
    Normal,
}

impl RunState {
    /// The name the admin port uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Standby => "STANDBY",
            Self::WritesOnly => "WRITES_ONLY",
            Self::Resuming => "RESUMING",
            Self::Normal => "NORMAL",
        }
    }

    pub(crate) fn admission(self, access: Access) -> Admission {
        match (self, access) {
            (Self::Normal, _) | (Self::Resuming, Access::Write) => Admission::Send,
            (Self::WritesOnly, Access::Write) => Admission::Hold,
            _ => Admission::Refuse,
        }
    }
}

impl fmt::Display for RunState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Send,
    Hold,
    Refuse,
}

impl Engine {
    /// Sends a message to the local store, holds it back, or refuses it.
    pub(crate) fn admit_to_store(&mut self, now: Now, message: Message<'_>) -> Vote {
        let target = LinkId::STORE;
        if let Some(error) = self.busy_error().filter(|_| message.access == Access::Read) {
            return Vote::Gone(error);
        }
        let vote = match self.state.admission(message.access) {
            Admission::Refuse => self.refused(target, message.access, error_text::STATE),
            Admission::Hold => self.hold(now, message),
            // Held writes go first. A write that is distributed waits for the end of the order.
            Admission::Send
                if message.access == Access::Write
                    && (self.held.len() > 0 || self.replica.holds_store()) =>
            {
                self.hold(now, message)
            }
            Admission::Send
                if message.access == Access::Read
                    && self.replica.lags()
                    && self.reads_keys(message.purpose) =>
            {
                self.refused(target, message.access, error_text::STATE)
            }
            Admission::Send => {
                match message.access {
                    Access::Read => self.counters.store_reads += 1,
                    Access::Write => self.counters.store_writes += 1,
                }
                self.switch.has_distributed |= message.access == Access::Write;
                self.transmit(now, target, message)
            }
        };
        match (message.tag, &vote) {
            // For a local write, `ask_numbered` records the loss once the number is used.
            (Some(tag), Vote::Gone(_)) if tag.source != self.numbers.own => {
                self.numbers.passed(tag);
            }
            (Some(tag), Vote::Pending | Vote::Doubtful) => self.numbers.arrived(tag),
            _ => {}
        }
        vote
    }

    /// Whether a message asks for data, and not for the state of the store.
    fn reads_keys(&self, purpose: Purpose) -> bool {
        let Purpose::Leg(leg) = purpose else {
            return false;
        };
        let part = self.job_part(leg.job, leg.part as usize);
        part.is_some_and(|part| part.reads_keys)
    }

    pub fn state(&self) -> RunState {
        self.state
    }

    /// Changes the run state. Writes that were held back leave as soon as the new state and the
    /// store let them; in STANDBY they are refused.
    pub fn handle_state(&mut self, now: Now, state: RunState) {
        if self.state != state {
            tracing::info!(from = %self.state, to = %state, "run state changed");
        }
        self.note_capture(self.state, state);
        self.state = state;
        if state == RunState::Standby {
            self.expire_held(now, Duration::MAX);
        }
        self.release_held(now);
        self.touch_order(now);
        self.review_switch(now);
        self.settle(now);
    }
}
