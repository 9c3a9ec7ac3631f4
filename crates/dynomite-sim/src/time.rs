//! Converts the simulated time into the timestamps that clocks show.

use std::time::Duration;

use jiff::Timestamp;

pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// The timestamp of the moment `millis` milliseconds after the start of the simulation.
pub(crate) fn moment(millis: u64) -> Timestamp {
    shown(ms(millis), 0)
}

/// The timestamp that a clock shows at the simulated time `now`, if the clock is off by `off_ms`
/// milliseconds.
pub(crate) fn shown(now: Duration, off_ms: i64) -> Timestamp {
    Timestamp::from_millisecond(unix_millis(now, off_ms)).unwrap_or_default()
}

pub(crate) fn unix_millis(now: Duration, off_ms: i64) -> i64 {
    1_800_000_000_000 + i64::try_from(now.as_millis()).unwrap_or(0) + off_ms
}
