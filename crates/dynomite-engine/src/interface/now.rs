//! Converts times for the peer protocol. The engine reads no clock, so its caller passes in the
//! current time.

use std::time::Duration;

/// Converts a duration to milliseconds, the unit of the peer protocol.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
