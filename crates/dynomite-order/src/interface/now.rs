//! Defines the types for time. The caller passes the current time in, because this crate reads no
//! clock.

use std::time::Duration;

/// The current time, by the monotonic clock and by the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// Monotonic time since an arbitrary start.
    pub since_start: Duration,
    /// Milliseconds of the wall clock since 1970, for expiry times and stream ids.
    pub unix_millis: u64,
}

impl Now {
    pub(crate) fn uptime(self) -> Uptime {
        Uptime(millis(self.since_start))
    }
}

/// Milliseconds of one node's monotonic clock. Peers only echo such a time, and never compare it with their own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Uptime(pub u64);

impl Uptime {
    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// Milliseconds of a peer's wall clock since 1970.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct WallTime(pub u64);

/// A duration in milliseconds, the unit of the peer protocol.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Counts the ticks in a row for which a condition has held.
pub(crate) fn streak(ticks: u32, holds: bool) -> u32 {
    if holds { ticks.saturating_add(1) } else { 0 }
}
