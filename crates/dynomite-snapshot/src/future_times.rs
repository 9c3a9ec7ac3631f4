//! Detects recorded times that lie in the future, because a clock was ahead when they were written.

use jiff::{SignedDuration, Timestamp};

/// How far the clocks of two healthy machines may differ.
const CLOCK_SKEW_MARGIN: SignedDuration = SignedDuration::from_mins(5);

/// Whether a recorded time is too far in the future to be true. A timeout that started at such a
/// time might last for years.
pub fn is_ahead(recorded: Timestamp, now: Timestamp) -> bool {
    recorded.duration_since(now) > CLOCK_SKEW_MARGIN
}
