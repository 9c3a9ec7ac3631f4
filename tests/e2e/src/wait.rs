//! Waiting for conditions, with an end and a reason.

use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The polling interval. Most polls start kubectl, which costs 0.1 s of processor time.
const PERIOD: Duration = Duration::from_millis(500);
/// A slow poll shows a busy machine, so the pause after it grows up to this length.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// Polls a condition until it holds, at most for `limit`.
///
/// `look` returns the wanted value, or says what is missing. The timeout error quotes
/// that text.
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
        std::thread::sleep((asked.elapsed() * 2).clamp(PERIOD, LONGEST_PAUSE));
    }
}

/// A look's answer for [`wait_for`], from a condition and the state to quote if it never holds.
pub fn holds(condition: bool, state: impl Display) -> Result<(), String> {
    condition.then_some(()).ok_or_else(|| state.to_string())
}
