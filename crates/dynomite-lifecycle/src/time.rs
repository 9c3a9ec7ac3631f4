//! Does arithmetic on timestamps, which the caller passes in because this crate reads no clock.
//! Differences never go below zero.

use std::time::Duration;

use jiff::Timestamp;

/// The time from `since` to `now`, or zero if `now` is earlier.
pub(crate) fn elapsed(now: Timestamp, since: Timestamp) -> Duration {
    Duration::try_from(now.duration_since(since)).unwrap_or(Duration::ZERO)
}

pub(crate) fn after(now: Timestamp, wait: Duration) -> Timestamp {
    now.saturating_add(wait).unwrap_or(Timestamp::MAX)
}
