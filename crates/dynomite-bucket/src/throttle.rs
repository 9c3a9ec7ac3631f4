//! Limits the average number of bytes per second.

use std::time::Duration;

use tokio::time::Instant;

/// How much idle time a transfer may make up for by exceeding the rate. It is short, so that no
/// large burst follows an idle period.
const BURST_WINDOW: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct Throttle {
    per_second: Option<u64>,
    /// The time at which the bytes so far would have been transferred at exactly the allowed rate.
    due: Instant,
}

impl Throttle {
    /// Limits the rate to `per_second` bytes per second. `None` or 0 means unlimited.
    pub fn new(per_second: Option<u64>) -> Self {
        Self {
            per_second: per_second.filter(|bytes| *bytes > 0),
            due: Instant::now(),
        }
    }

    /// Waits until `bytes` more bytes can pass without exceeding the rate.
    pub async fn pass(&mut self, bytes: usize) {
        let Some(per_second) = self.per_second else {
            return;
        };
        let now = Instant::now();
        let earliest = now.checked_sub(BURST_WINDOW).unwrap_or(now);
        let micros = u128::from(bytes as u64) * 1_000_000 / u128::from(per_second);
        let takes = Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX));
        self.due = self.due.max(earliest) + takes;
        tokio::time::sleep_until(self.due).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rate_is_kept_and_no_burst_follows_a_pause() {
        let mut pace = Throttle::new(Some(1000));
        let begin = Instant::now();
        for _ in 0..10 {
            pace.pass(500).await;
        }
        let took = begin.elapsed();
        assert!(took >= Duration::from_millis(4800), "{took:?}");
        assert!(took <= Duration::from_millis(5200), "{took:?}");
        tokio::time::sleep(Duration::from_mins(1)).await;
        let begin = Instant::now();
        pace.pass(2000).await;
        assert!(begin.elapsed() >= Duration::from_millis(1700));
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_rate_nothing_waits() {
        for rate in [None, Some(0)] {
            let begin = Instant::now();
            Throttle::new(rate).pass(usize::MAX).await;
            assert_eq!(begin.elapsed(), Duration::ZERO);
        }
    }
}
