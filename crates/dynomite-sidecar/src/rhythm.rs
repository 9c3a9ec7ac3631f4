//! Aligns the timers of periodic work, so that the process wakes up less often.
//!
//! Waking the process costs more than most of its checks do. So all timers count from one origin,
//! and timers of 500 ms, 1 s and 2 s expire together.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::Instant;

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The next time at which work with this period is due: in the future, and at most one period from
/// now.
pub(crate) fn next(period: Duration) -> Instant {
    let (origin, now) = (*ORIGIN, Instant::now());
    now + remainder(now.duration_since(origin), period)
}

pub(crate) async fn wait(period: Duration) {
    tokio::time::sleep_until(next(period)).await;
}

fn remainder(elapsed: Duration, period: Duration) -> Duration {
    let begun = elapsed.as_nanos() % period.as_nanos().max(1);
    period.saturating_sub(Duration::from_nanos(begun.try_into().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_expire_together_and_never_later_than_their_period() {
        for row in [
            [1700, 500, 300],
            [1700, 2000, 300],
            [2000, 500, 500],
            [7, 0, 0],
        ] {
            let [elapsed, period, expected] = row.map(Duration::from_millis);
            assert_eq!(remainder(elapsed, period), expected, "{row:?}");
        }
    }
}
