//! The time as the driver reads it.

use std::time::Duration;

/// A duration in milliseconds, the unit of the peer protocol.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
