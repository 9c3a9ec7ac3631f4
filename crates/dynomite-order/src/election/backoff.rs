//! Backs off exponentially between repeated elections. On an overloaded machine every leader seems
//! unresponsive, and each election adds load, because all pending requests are sent again.

use crate::limits::{HEARTBEAT_TIMEOUT_TICKS, MAX_HEARTBEAT_TIMEOUT_TICKS, SECOND};

/// After this many ticks without an election, the backoff goes down by one step.
const BACKOFF_DECAY_INTERVAL_TICKS: u32 = 10 * SECOND;
/// Indexed by the number of recent elections: the minimum ticks between two elections, and the
/// heartbeat timeout in ticks.
const STEPS: [(u32, u32); 7] = [
    (0, HEARTBEAT_TIMEOUT_TICKS),
    (0, HEARTBEAT_TIMEOUT_TICKS),
    (1, HEARTBEAT_TIMEOUT_TICKS),
    (2, HEARTBEAT_TIMEOUT_TICKS),
    (4, 2 * HEARTBEAT_TIMEOUT_TICKS),
    (8, 3 * HEARTBEAT_TIMEOUT_TICKS),
    (16, MAX_HEARTBEAT_TIMEOUT_TICKS),
];

#[derive(Debug, Clone, Default)]
pub(super) struct ElectionBackoff {
    /// `term` is the term number of the last election, and `calm` counts the ticks since that
    /// election.
    term: u64,
    calm: u32,
    recent: usize,
}

impl ElectionBackoff {
    pub(super) fn note_term(&mut self, counter: u64) {
        if counter > self.term {
            (self.term, self.calm) = (counter, 0);
            self.recent = (self.recent + 1).min(STEPS.len() - 1);
        }
    }

    pub(super) fn tick(&mut self) {
        self.calm = self.calm.saturating_add(1);
        if self.calm.is_multiple_of(BACKOFF_DECAY_INTERVAL_TICKS) {
            self.recent = self.recent.saturating_sub(1);
        }
    }

    pub(super) fn allows_election(&self) -> bool {
        self.calm >= STEPS[self.recent].0
    }

    pub(super) fn heartbeat_timeout_ticks(&self) -> u32 {
        STEPS[self.recent].1
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_storm_slows_down_and_a_calm_minute_makes_failover_quick_again() {
        let (mut backoff, mut elections) = (ElectionBackoff::default(), 0);
        for _ in 0..5 * SECOND {
            while backoff.allows_election() {
                elections += 1;
                backoff.note_term(elections);
            }
            backoff.tick();
        }
        assert_eq!(
            (elections, backoff.heartbeat_timeout_ticks()),
            (11, MAX_HEARTBEAT_TIMEOUT_TICKS)
        );
        (0..60 * SECOND).for_each(|_| backoff.tick());
        backoff.note_term(elections + 1);
        assert!(backoff.allows_election());
        assert_eq!(backoff.heartbeat_timeout_ticks(), HEARTBEAT_TIMEOUT_TICKS);
    }
}
