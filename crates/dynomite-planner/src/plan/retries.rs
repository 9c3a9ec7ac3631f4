//! The rule by which backups and restores repeat a token's transfer: how often, when, and on which node.

use std::time::Duration;

use dynomite_protocol::backoff::doubled;
use dynomite_snapshot::future_times::is_ahead;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// How many attempts of a token may fail before the backup or the restore does.
pub(crate) const FAILURES_MAX: u32 = 6;

/// The pause after a failure: 5 s, doubled for each earlier failure, at most 5 min.
pub(crate) fn pause(earlier_failures: u32) -> SignedDuration {
    let (first, longest) = (Duration::from_secs(5), Duration::from_mins(5));
    let pause = doubled(first, earlier_failures, longest);
    pause.try_into().unwrap_or(SignedDuration::MAX)
}

pub(crate) fn end_of_pause(earlier_failures: u32, now: Timestamp) -> Time {
    Time(now.checked_add(pause(earlier_failures)).unwrap_or(now))
}

/// The end of a pause that still lasts. A time that a wrong clock has written does not count.
pub(crate) fn paused_until(not_before: Option<&Time>, now: Timestamp) -> Option<Timestamp> {
    Some(not_before?.0).filter(|at| *at > now && !is_ahead(*at, now))
}

/// Each failure moves on to the next candidate: a volume may be full, or the way to the bucket cut.
pub(crate) fn candidate<T>(candidates: &[T], failures: u32) -> Option<&T> {
    candidates.get(failures as usize % candidates.len().max(1))
}
