//! The progress that a warm-up reports: bytes, speed, and an estimate of its total size.

use dynomite_api::contract::WarmUpProgress;
use jiff::Timestamp;

use super::attempt_state::WarmUpStep;
use crate::lifecycle::Lifecycle;
use crate::state::State;
use crate::time::elapsed;

impl Lifecycle {
    pub(crate) fn progress(&self, now: Timestamp) -> Option<WarmUpProgress> {
        let State::WarmUp(copy) = &self.state else {
            return None;
        };
        let sight = self.store.last();
        let link = sight.and_then(|sight| sight.link);
        let done = link.map_or(0, |link| link.bytes_done);
        let known = link.and_then(|link| link.bytes_total);
        let own = sight.map_or(0, |sight| sight.facts.used_memory_bytes);
        let estimate = copy_estimate(done, own, copy.donor_bytes);
        let total = known.or(estimate).map(|total| total.max(done));
        let copying = copy.step == WarmUpStep::Copy;
        let rate = copy.copies_since.filter(|_| copying).and_then(|since| {
            let passed = u64::try_from(elapsed(now, since).as_millis()).ok()?;
            done.saturating_mul(1000).checked_div(passed)
        });
        let left = total.zip(rate).and_then(|(total, rate)| {
            let left = total.saturating_sub(done);
            left.checked_div(rate)
        });
        Some(WarmUpProgress {
            donor: copy.donor.name.clone(),
            stage: copy.step.stage(),
            started_at: copy.began,
            attempt: copy.attempt,
            bytes_done: done,
            bytes_total: total,
            bytes_total_estimated: known.is_none() && total.is_some(),
            bytes_per_second: rate,
            seconds_left: left,
            lag_bytes: copy.lag,
        })
    }
}

/// Estimates the length of a copy when the donor does not send it. The bytes per memory so far are
/// extrapolated to the size of the donor's data.
fn copy_estimate(done: u64, own: u64, donor: u64) -> Option<u64> {
    /// Below 1/`SHARE` of the donor's data, the store's own overhead would dominate the estimate.
    const SHARE: u64 = 20;
    if donor == 0 {
        return None;
    }
    if done == 0 || own < donor / SHARE {
        return Some(donor);
    }
    let total = u128::from(done) * u128::from(donor) / u128::from(own.min(donor).max(1));
    u64::try_from(total).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_copy_is_estimated_from_used_memory() {
        // Bytes received, this store's memory, the donor's data.
        let table = [
            ((0, 0, 0), None),
            ((0, 900, 1000), Some(1000)),
            ((10, 20, 1000), Some(1000)),
            ((100, 250, 1000), Some(400)),
            ((400, 1000, 1000), Some(400)),
            ((400, 1200, 1000), Some(400)),
            ((u64::MAX, 1, 10), None),
        ];
        for ((done, own, donor), expected) in table {
            let got = copy_estimate(done, own, donor);
            assert_eq!(got, expected, "{done} {own} {donor}");
        }
    }
}
