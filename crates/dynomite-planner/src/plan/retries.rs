//! Decides how often, when and on which node a backup or a restore retries the transfer of a
//! token's data.

use std::time::Duration;

use dynomite_protocol::backoff::doubled;
use dynomite_snapshot::future_times::is_ahead;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// How many attempts for one token may fail before the whole backup or restore fails.
pub(crate) const FAILURES_MAX: u32 = 6;

/// The backoff after a failure: 5 s, doubled for each earlier failure, at most 5 min.
pub(crate) fn backoff(earlier_failures: u32) -> SignedDuration {
    let (first, longest) = (Duration::from_secs(5), Duration::from_mins(5));
    let pause = doubled(first, earlier_failures, longest);
    pause.try_into().unwrap_or(SignedDuration::MAX)
}

pub(crate) fn end_of_backoff(earlier_failures: u32, now: Timestamp) -> Time {
    Time(now.checked_add(backoff(earlier_failures)).unwrap_or(now))
}

/// The end of the current backoff, if it is not over yet. `not_before` is ignored if it is so far
/// in the future that it must come from a wrong clock.
pub(crate) fn backoff_until(not_before: Option<&Time>, now: Timestamp) -> Option<Timestamp> {
    Some(not_before?.0).filter(|at| *at > now && !is_ahead(*at, now))
}

/// Picks the node for the next attempt. Each failure moves on to the next candidate, because one
/// node may have a full volume or be unable to reach the bucket.
pub(crate) fn candidate<T>(candidates: &[T], failures: u32) -> Option<&T> {
    candidates.get(failures as usize % candidates.len().max(1))
}
