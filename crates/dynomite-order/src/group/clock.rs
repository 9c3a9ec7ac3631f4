//! Measures the offsets of the peers' clocks from round trips, as in Cristian's algorithm. The
//! offsets correct the expiry times of replicated keys, and never decide what commits.

use std::time::Duration;

use crate::interface::{Now, millis};
use crate::limits::{CLOCK_TOLERANCE_MS, LATE_CLOCK_THRESHOLD_MS};
use crate::message::Status;

/// A round trip of up to this many milliseconds gives a precise enough measurement of a peer's
/// clock.
const GOOD_ROUND_TRIP: u64 = 250;

/// By how many milliseconds our clock is ahead of a peer's, and the round trip that measured it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Skew {
    ahead: i64,
    round_trip: u64,
}

impl Skew {
    /// Measures the offset from a heartbeat that echoes one of our heartbeats. A slow round trip
    /// does not replace a better measurement.
    pub(super) fn measure(known: Option<Self>, now: Now, status: &Status) -> Self {
        let round_trip = millis(status.round_trip(now));
        // Do not subtract the heartbeat's travel time from the offset, so that a corrected expiry
        // time is never too early.
        let ahead = now.unix_millis.wrapping_sub(status.wall.0).cast_signed();
        known
            .filter(|it| round_trip > it.round_trip.max(GOOD_ROUND_TRIP))
            .unwrap_or(Self { ahead, round_trip })
    }

    /// Whether the two clocks agree. That is so if the peer's expiry times need no correction, and
    /// our clock is at most `LATE_CLOCK_THRESHOLD_MS` behind the peer's.
    pub(super) fn is_small(self) -> bool {
        self.shift() == 0 && self.ahead >= -LATE_CLOCK_THRESHOLD_MS
    }

    /// By how much the peer's clock may still be ahead of ours after its expiry times are corrected
    /// by the measured offset.
    pub(super) fn lead(self) -> Duration {
        let behind = self.shift().saturating_sub(self.ahead);
        let millis = self.round_trip.saturating_add_signed(behind);
        Duration::from_millis(millis.min(CLOCK_TOLERANCE_MS + GOOD_ROUND_TRIP))
    }

    pub(super) fn shift(self) -> i64 {
        let differs =
            self.ahead.unsigned_abs().saturating_sub(self.round_trip) > CLOCK_TOLERANCE_MS;
        if differs { self.ahead } else { 0 }
    }
}

/// Whether this replica's wall clock has jumped between two readings.
pub(crate) fn has_jumped(before: Now, now: Now) -> bool {
    let passed = millis(now.since_start.saturating_sub(before.since_start));
    (before.unix_millis + passed).abs_diff(now.unix_millis) > CLOCK_TOLERANCE_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clock_that_may_be_ahead_after_the_shift_has_a_lead() {
        for (ahead, round_trip, lead) in [
            (0, 0, 0),
            (400, 2, 0),
            (-99, 2, 101),
            (-600_000, 2, 2),
            (-900, 30_000, 1250),
        ] {
            let skew = Skew { ahead, round_trip };
            assert_eq!(skew.lead(), Duration::from_millis(lead), "{skew:?}");
        }
    }
}
