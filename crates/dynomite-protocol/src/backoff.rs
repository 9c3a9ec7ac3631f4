//! Exponential backoff between retries.

use std::time::Duration;

/// The delay `first`, doubled `times` times, and at most `limit`.
pub fn doubled(first: Duration, times: u32, limit: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_doubles_up_to_its_limit_and_never_overflows() {
        let pause = |times| doubled(Duration::from_secs(3), times, Duration::from_secs(20));
        let seconds = [0, 1, 2, 3, 32, u32::MAX].map(|times| pause(times).as_secs());
        assert_eq!(seconds, [3, 6, 12, 20, 20, 20]);
    }
}
