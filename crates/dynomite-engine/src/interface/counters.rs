//! Defines the counters and histograms that the engine reports as metrics.

use std::collections::BTreeMap;
use std::time::Duration;

/// Counters since the engine's start, named as in the `/info` of Netflix's Dynomite where possible.
/// The engine's components only increment them, and no decision depends on a counter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counters {
    pub client_eof: u64,
    pub client_err: u64,
    pub client_read_requests: u64,
    pub client_write_requests: u64,
    pub client_dropped_requests: u64,
    pub client_non_quorum_w_responses: u64,
    pub client_non_quorum_r_responses: u64,
    pub dnode_client_eof: u64,
    pub dnode_client_err: u64,
    pub remote_peer_dropped_requests: u64,
    /// For each other datacenter, the number of writes that it has missed or may have missed.
    pub missed_by_datacenter: BTreeMap<String, u64>,
    pub remote_peer_failover_requests: u64,
    pub peer_timedout_requests: u64,
    pub forward_error: u64,
    pub fragments: u64,
    pub server_timedout_requests: u64,
    pub server_dropped_requests: u64,
    pub read_failover_requests: u64,
    pub held_writes_expired: u64,
    pub late_writes: u64,
    pub seeds_applied: u64,
    /// The number of logins that were refused with `WRONGPASS`.
    pub refused_logins: u64,
    /// The number of requests that were refused with `NOAUTH`.
    pub refused_anonymous: u64,
    /// The number of requests that were refused with `NOPERM`, not counting refusals inside
    /// scripts.
    pub refused_permissions: u64,
    /// This and the next field count requests that the ring refused although a single server would
    /// accept them.
    pub refused_for_several_nodes: u64,
    pub refused_as_unsupported: u64,
}

/// Counts the requests to the store and their answers, and the bytes of both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Exchanges {
    pub requests: u64,
    pub request_bytes: u64,
    pub responses: u64,
    pub response_bytes: u64,
}

/// The traffic of one connection to the store since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreTraffic {
    pub reads: Exchanges,
    pub writes: Exchanges,
}

impl StoreTraffic {
    fn of(&mut self, is_write: bool) -> &mut Exchanges {
        if is_write {
            &mut self.writes
        } else {
            &mut self.reads
        }
    }

    pub(crate) fn note_request(&mut self, is_write: bool, bytes: usize) {
        let counted = self.of(is_write);
        counted.requests += 1;
        counted.request_bytes += bytes as u64;
    }

    pub(crate) fn note_response(&mut self, is_write: bool, bytes: usize) {
        let counted = self.of(is_write);
        counted.responses += 1;
        counted.response_bytes += bytes as u64;
    }
}

/// The kinds of commands that have a latency histogram each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandKind {
    Read,
    Write,
    Script,
    Transaction,
}

impl CommandKind {
    pub const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Script, Self::Transaction];

    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Script => "script",
            Self::Transaction => "transaction",
        }
    }
}

/// A histogram of fixed size with eight buckets per power of two, so a reported quantile is at most
/// 12.5% too high.
#[derive(Debug, Clone)]
pub struct Histogram {
    buckets: Vec<u64>,
    count: u64,
    sum: u64,
    max: u64,
}

const STEPS: u32 = 8;

/// The histogram covers values up to 2 to this power. 2^40 is twelve days in microseconds, or a
/// terabyte in bytes.
const POWERS: u32 = 40;

impl Default for Histogram {
    fn default() -> Self {
        Self {
            buckets: vec![0; (STEPS * POWERS) as usize],
            count: 0,
            sum: 0,
            max: 0,
        }
    }
}

fn bucket(value: u64) -> usize {
    if value < u64::from(STEPS) {
        return usize::try_from(value).unwrap_or(0);
    }
    let power = value.ilog2();
    let step = (value >> (power - 3)) & 7;
    let index = (power - 2) * STEPS + u32::try_from(step).unwrap_or(0);
    index.min(STEPS * POWERS - 1) as usize
}

fn upper_end(index: usize) -> u64 {
    let index = index as u64;
    if index < u64::from(STEPS) {
        return index;
    }
    let power = index / u64::from(STEPS) + 2;
    let step = index % u64::from(STEPS);
    ((8 + step + 1) << (power - 3)) - 1
}

impl Histogram {
    pub fn record(&mut self, value: u64) {
        self.buckets[bucket(value)] += 1;
        self.count += 1;
        self.sum = self.sum.saturating_add(value);
        self.max = self.max.max(value);
    }

    /// Records a duration in microseconds.
    pub fn record_time(&mut self, time: Duration) {
        self.record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    /// The quantile for `per_mille`, such as 990 for the 99th percentile. It is 0 if there are no
    /// values.
    pub fn quantile(&self, per_mille: u64) -> u64 {
        let wanted = (self.count * per_mille).div_ceil(1000);
        let mut seen = 0;
        for (index, count) in self.buckets.iter().enumerate() {
            seen += count;
            if seen >= wanted && *count > 0 {
                return upper_end(index).min(self.max);
            }
        }
        self.max
    }

    /// How many values are below `limit`. The count is exact for a power of two.
    pub fn count_below(&self, limit: u64) -> u64 {
        self.buckets[..bucket(limit)].iter().sum()
    }

    pub fn max(&self) -> u64 {
        self.max
    }

    /// The mean; 0 without values.
    pub fn mean(&self) -> u64 {
        self.sum.checked_div(self.count).unwrap_or(0)
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn sum(&self) -> u64 {
        self.sum
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn counts_below_a_power_of_two_are_exact() {
        let mut histogram = Histogram::default();
        (0..5000).for_each(|value| histogram.record(value));
        assert_eq!(
            [64, 4096, 8192].map(|limit| histogram.count_below(limit)),
            [64, 4096, 5000]
        );
    }

    #[test]
    fn quantiles_are_near_the_truth() {
        let mut histogram = Histogram::default();
        assert_eq!(
            (histogram.quantile(990), histogram.mean(), histogram.max()),
            (0, 0, 0)
        );
        for value in 1..=1000 {
            histogram.record(value);
        }
        assert_eq!((histogram.max(), histogram.mean()), (1000, 500));
        assert!((500..=563).contains(&histogram.quantile(500)));
        assert!((990..=1000).contains(&histogram.quantile(990)));
    }

    proptest! {
        #[test]
        fn a_value_lies_in_its_bucket(value in 0..1_u64 << 39) {
            let end = upper_end(bucket(value));
            prop_assert!(end >= value && end <= value + value / 8);
        }
    }
}
