//! Gives slow nodes extra time to answer the operator's requests.
//!
//! A reconcile waits for all nodes, so the timeout must be short when a node is dead. But a node
//! that is starved of CPU and always times out would never get its configuration. So a node gets a
//! longer timeout only after it has actually answered slowly.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// The most extra time that a slow node gets. It is limited because the other nodes' reports grow
/// stale while a reconcile waits for one node.
pub(super) const MAX_EXTRA_TIMEOUT: Duration = Duration::from_secs(7);
/// A node gets extra time only if an answer took at least this long.
const SLOW_ANSWER_THRESHOLD: Duration = Duration::from_millis(500);
/// How long a node keeps its extra time after a slow answer.
const SLOW_ANSWER_RETENTION: Duration = Duration::from_mins(2);

/// For each pod UID, the extra time that the node gets, and when it last answered slowly.
#[derive(Default)]
pub(super) struct AdaptiveTimeouts(HashMap<String, (Duration, Instant)>);

impl AdaptiveTimeouts {
    pub(super) fn extra(&self, pod_uid: &str, now: Instant) -> Duration {
        let current = self
            .0
            .get(pod_uid)
            .filter(|(_, at)| now < *at + SLOW_ANSWER_RETENTION);
        current.map_or(Duration::ZERO, |(extra, _)| *extra)
    }

    pub(super) fn note_answer(&mut self, pod_uid: &str, took: Duration, now: Instant) {
        self.0
            .retain(|_, (_, at)| now < *at + SLOW_ANSWER_RETENTION);
        if took >= SLOW_ANSWER_THRESHOLD {
            let extra = (2 * took).clamp(self.extra(pod_uid, now), MAX_EXTRA_TIMEOUT);
            self.0.insert(pod_uid.to_owned(), (extra, now));
        }
    }

    /// Records the timeout of a request that was sent at `asked`. The node loses its extra time,
    /// unless a slow answer to an earlier request has arrived since then.
    pub(super) fn note_timeout(&mut self, pod_uid: &str, asked: Instant) {
        self.0.retain(|uid, (_, at)| uid != pod_uid || *at > asked);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_earns_time_until_the_node_is_silent_or_fast_for_long() {
        let (mut timeouts, now) = (AdaptiveTimeouts::default(), Instant::now());
        for (took, extra) in [(10, 0), (1500, 3), (10, 3), (600, 3), (6000, 7)] {
            timeouts.note_answer("uid", Duration::from_millis(took), now);
            assert_eq!(timeouts.extra("uid", now), Duration::from_secs(extra));
        }
        assert_eq!(
            timeouts.extra("uid", now + SLOW_ANSWER_RETENTION),
            Duration::ZERO
        );
        timeouts.note_timeout("uid", now);
        assert_eq!(timeouts.extra("uid", now), Duration::ZERO);
    }
}
