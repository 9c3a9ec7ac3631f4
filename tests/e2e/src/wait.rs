//! Polls for conditions, with a timeout and an error that says what was still missing.

use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The polling interval. Most polls start kubectl, which costs 0.1 s of CPU time.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum polling interval. The interval grows after a slow poll, because that indicates a
/// busy machine.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Polls a condition until it holds, at most for `limit`.
///
/// The closure returns the wanted value, or a text that says what is still missing. The timeout
/// error quotes that text.
pub fn wait_for<T>(
    what: &str,
    limit: Duration,
    mut look: impl FnMut() -> Result<Result<T, String>>,
) -> Result<T> {
    let begin = Instant::now();
    loop {
        let asked = Instant::now();
        let missing = match look() {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(missing)) => missing,
            Err(error) => format!("{error:#}"),
        };
        if begin.elapsed() >= limit {
            bail!("waited {} s for {what}: {missing}", limit.as_secs());
        }
        std::thread::sleep((asked.elapsed() * 2).clamp(POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}

/// Builds the result of one poll for [`wait_for`]. If `condition` never becomes true, the timeout
/// error quotes `state`.
pub fn holds(condition: bool, state: impl Display) -> Result<(), String> {
    condition.then_some(()).ok_or_else(|| state.to_string())
}
