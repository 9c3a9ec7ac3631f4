//! Whether a store that owes an answer is quick, works on a slow request, or is stuck.

use dynomite_protocol::limits::ENDLESS_SCRIPT;

use crate::limits::{ASK_IF_BUSY_AFTER, SLOW_REQUEST, TICK};

#[derive(Debug, Default)]
pub(super) struct StorePace {
    /// Ticks for which the store has owed an answer.
    awaited: u32,
    /// The last of these ticks in which it has shown no work either.
    silent: u32,
}

impl StorePace {
    pub(super) fn tick(&mut self, owes: bool) {
        if owes {
            self.awaited = self.awaited.saturating_add(1);
            self.silent = self.silent.saturating_add(1);
        } else {
            self.note_answer();
        }
    }

    pub(super) fn note_answer(&mut self) {
        *self = Self::default();
    }

    /// The store has used processor time, answered `BUSY`, or taken a part of a large request.
    pub(super) fn note_work(&mut self) {
        if TICK * self.awaited < ENDLESS_SCRIPT {
            self.silent = 0;
        }
    }

    pub(super) fn silent_ticks(&self) -> u32 {
        self.silent
    }

    pub(super) fn is_awaited(&self) -> bool {
        TICK * self.awaited >= ASK_IF_BUSY_AFTER
    }

    pub(super) fn is_slow(&self) -> bool {
        TICK * (self.awaited - self.silent) >= SLOW_REQUEST
    }

    /// Whether the store has worked on one request for longer than any request may take.
    pub(super) fn is_endless(&self) -> bool {
        self.is_slow() && TICK * self.awaited >= ENDLESS_SCRIPT
    }
}
