//! Clock offsets from round trips, as in Cristian's algorithm. They shift expiry times, and never decide what commits.

use crate::interface::{Now, millis};
use crate::limits::{CLOCK_TOLERANCE_MS, LATE_CLOCK_MS};
use crate::message::Status;

/// A round trip of this many milliseconds measures a clock well enough.
const GOOD_ROUND_TRIP: u64 = 250;

/// By how many milliseconds our clock is ahead of a peer's, and the round trip that measured it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Skew {
    ahead: i64,
    round_trip: u64,
}

impl Skew {
    /// Handles a status that answers a status of ours. A slow answer does not replace a better one.
    pub(super) fn measure(known: Option<Self>, now: Now, status: &Status) -> Self {
        let round_trip = millis(status.round_trip(now));
        // The difference includes the way here, so a shifted key never expires early.
        let ahead = now.unix_millis.wrapping_sub(status.wall.0).cast_signed();
        known
            .filter(|it| round_trip > it.round_trip.max(GOOD_ROUND_TRIP))
            .unwrap_or(Self { ahead, round_trip })
    }

    /// Whether expiry times are not shifted, and our clock is hardly behind.
    pub(super) fn is_small(self) -> bool {
        self.shift() == 0 && self.ahead >= -LATE_CLOCK_MS
    }

    pub(super) fn shift(self) -> i64 {
        let differs =
            self.ahead.unsigned_abs().saturating_sub(self.round_trip) > CLOCK_TOLERANCE_MS;
        if differs { self.ahead } else { 0 }
    }
}

/// Whether the own wall clock has jumped between two readings.
pub(crate) fn has_jumped(before: Now, now: Now) -> bool {
    let passed = millis(now.since_start.saturating_sub(before.since_start));
    (before.unix_millis + passed).abs_diff(now.unix_millis) > CLOCK_TOLERANCE_MS
}
