//! Checks the condition `Available` against the outcomes of clients' writes.
//!
//! - If a token refuses all writes for ten seconds, the condition must not stay `True` for all
//!   that time.
//! - If no write fails, the condition must not be `False`.
//!
//! The status cannot change while the operator or the API server is down. So the check covers only
//! periods in which both were up. In such a period, the status samples have no gap, and the
//! operator keeps renewing its Lease.

use std::collections::BTreeSet;

use super::status_samples::StatusSample;
use super::token_probes::ProbeWrite;

/// How long the ring's status may lag behind what clients see.
const STATUS_LAG_THRESHOLD_MS: u64 = 10_000;
/// The longest time from one renewal of the operator's leader election Lease until a sample shows
/// the next renewal. After a longer gap, the operator counts as having been down.
const LEASE_GAP_THRESHOLD_MS: u64 = 5000;

/// Compares the sampled condition `Available` with the outcomes of `writes`, and returns a
/// description of each violation. `samples` must be sorted by time.
pub fn check_status(writes: &[ProbeWrite], samples: &[StatusSample]) -> Vec<String> {
    let outages = outages(writes);
    let fails_between = |from, to| {
        writes
            .iter()
            .any(|it| it.failed && it.ended >= from && it.begun <= to)
    };
    let mut violations = Vec::new();
    for watched in
        samples.chunk_by(|earlier, later| later.at <= earlier.renewed + LEASE_GAP_THRESHOLD_MS)
    {
        for (index, run) in watched
            .chunk_by(|a, b| a.available == b.available)
            .enumerate()
        {
            let (first, last) = (&run[0], &run[run.len() - 1]);
            // The period ends at the last lease renewal, because the operator may have stopped
            // right after it.
            let (from, to) = (first.at, last.renewed);
            if first.available == "True" {
                let hidden = outages.iter().filter(|(_, begin, end)| {
                    from.max(*begin) + STATUS_LAG_THRESHOLD_MS <= to.min(*end)
                });
                violations.extend(hidden.map(|(token, begin, end)| {
                    format!("token {token} refused all writes from {begin} to {end}, and Available was True from {from} to {to}")
                }));
            } else if first.available == "False" {
                // Give an operator that has just come back `STATUS_LAG_THRESHOLD_MS` to correct the
                // condition, because it may have found a stale `False`.
                let is_own = index > 0 || from + STATUS_LAG_THRESHOLD_MS <= to;
                // Also accept writes that fail only after the condition has turned `False`, because
                // terminating pods still serve for a moment.
                if is_own
                    && !fails_between(
                        to.saturating_sub(STATUS_LAG_THRESHOLD_MS),
                        last.at + STATUS_LAG_THRESHOLD_MS,
                    )
                {
                    violations.push(format!(
                        "no write failed around {to}, and Available was False since {from}: {}",
                        last.message
                    ));
                }
            }
        }
    }
    violations
}

/// The periods in which a token certainly refused all writes, each as token, start and end.
fn outages(writes: &[ProbeWrite]) -> Vec<(u32, u64, u64)> {
    let tokens: BTreeSet<u32> = writes.iter().map(|it| it.token).collect();
    let mut outages = Vec::new();
    for token in tokens {
        let mut own: Vec<_> = writes.iter().filter(|it| it.token == token).collect();
        own.sort_by_key(|it| it.ended);
        for failures in own.split(|it| !it.failed) {
            // Use the start of the last failed write, because the token may have recovered while
            // that write waited for its timeout.
            let end = failures.iter().map(|it| it.begun).max();
            outages.extend(
                failures
                    .first()
                    .zip(end)
                    .map(|(first, end)| (token, first.ended, end)),
            );
        }
    }
    outages
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// Builds one minute of test writes. Token 1 fails in the seconds in `failing`, and token 2
    /// never fails.
    fn writes(failing: &Range<u64>) -> Vec<ProbeWrite> {
        let write = |second: u64, token| ProbeWrite {
            token,
            begun: second * 1000,
            ended: second * 1000 + 5,
            failed: token == 1 && failing.contains(&second),
        };
        (0..60)
            .flat_map(|second| [write(second, 1), write(second, 2)])
            .collect()
    }

    /// Builds one minute of status samples. The condition has `value` in the seconds in `during`,
    /// and is `True` otherwise.
    fn samples(value: &str, during: &Range<u64>) -> Vec<StatusSample> {
        let sample = |second: u64| StatusSample {
            at: second * 1000,
            available: if during.contains(&second) {
                value
            } else {
                "True"
            }
            .to_owned(),
            message: String::new(),
            renewed: second / 3 * 3000,
        };
        (0..60).map(sample).collect()
    }

    #[test]
    fn the_status_follows_the_writes_within_ten_seconds() {
        for (failing, value, during, violations) in [
            (0..0, "True", 0..0, 0),
            (10..19, "True", 0..0, 0),
            (10..22, "True", 0..0, 1),
            (10..40, "False", 19..48, 0),
            (10..40, "Unknown", 19..60, 0),
            (10..40, "False", 23..40, 1),
            (10..40, "False", 11..15, 1),
            (10..20, "False", 11..40, 1),
            (0..0, "False", 30..31, 1),
            (0..0, "Unknown", 10..50, 0),
            (25..30, "False", 10..31, 0),
        ] {
            let found = check_status(&writes(&failing), &samples(value, &during));
            assert_eq!(
                found.len(),
                violations,
                "{failing:?} {value} {during:?}: {found:?}"
            );
        }
    }

    #[test]
    fn a_token_is_served_while_any_rack_takes_its_writes() {
        let both = [writes(&(10..50)), writes(&(0..0))].concat();
        assert_eq!(check_status(&both, &samples("True", &(0..0))), [""; 0]);
    }

    #[test]
    fn a_stale_status_is_excused_only_while_operator_or_api_server_are_away() {
        let away = 18_000..40_000;
        for (failing, said, violations) in [
            (10..45, 0..0, 0),
            (10..55, 0..0, 1),
            (10..20, 12..45, 0),
            (10..20, 12..58, 1),
        ] {
            let mut no_api = samples("False", &said);
            let mut no_operator = no_api.clone();
            no_api.retain(|it| !away.contains(&it.at));
            for sample in no_operator.iter_mut().filter(|it| away.contains(&it.at)) {
                sample.renewed = away.start;
            }
            for samples in [no_api, no_operator] {
                let found = check_status(&writes(&failing), &samples);
                assert_eq!(found.len(), violations, "{failing:?} {said:?}: {found:?}");
            }
        }
    }
}
