//! Classifies a store with an outstanding answer: fast, working on a slow request, or stuck.

use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;

use crate::limits::{BUSY_PROBE_DELAY, SLOW_REQUEST_THRESHOLD, TICK};

#[derive(Debug, Default)]
pub(super) struct StorePace {
    /// For how many ticks an answer has been outstanding.
    awaited: u32,
    /// For how many of the latest of those ticks the store has shown no sign of progress either.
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

    /// Records a sign of progress: the store has used CPU time, answered `BUSY`, or read part of a
    /// large request.
    pub(super) fn note_work(&mut self) {
        if TICK * self.awaited < ENDLESS_SCRIPT_THRESHOLD {
            self.silent = 0;
        }
    }

    pub(super) fn silent_ticks(&self) -> u32 {
        self.silent
    }

    pub(super) fn is_awaited(&self) -> bool {
        TICK * self.awaited >= BUSY_PROBE_DELAY
    }

    pub(super) fn is_slow(&self) -> bool {
        TICK * (self.awaited - self.silent) >= SLOW_REQUEST_THRESHOLD
    }

    /// Whether the store has worked on one request for longer than any request may take.
    pub(super) fn is_endless(&self) -> bool {
        self.is_slow() && TICK * self.awaited >= ENDLESS_SCRIPT_THRESHOLD
    }
}
