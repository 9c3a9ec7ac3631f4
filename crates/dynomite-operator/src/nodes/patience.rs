//! The extra time that slow nodes get for their answers.
//!
//! A reconcile waits for all nodes, so a dead node must cost it little. But a starved node that is
//! never heard never gets its configuration. So only an answer earns a node more time.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// The reports of the other nodes age while a reconcile waits, so the extra time has a limit.
pub(super) const EXTRA_MAX: Duration = Duration::from_secs(7);
/// A faster answer earns no extra time.
const SLOW: Duration = Duration::from_millis(500);
/// How long a slow answer counts.
const REMEMBERED: Duration = Duration::from_mins(2);

/// The extra time and when it was earned, by pod UID.
#[derive(Default)]
pub(super) struct Patience(HashMap<String, (Duration, Instant)>);

impl Patience {
    pub(super) fn extra(&self, pod_uid: &str, now: Instant) -> Duration {
        let current = self.0.get(pod_uid).filter(|(_, at)| now < *at + REMEMBERED);
        current.map_or(Duration::ZERO, |(extra, _)| *extra)
    }

    pub(super) fn note_answer(&mut self, pod_uid: &str, took: Duration, now: Instant) {
        self.0.retain(|_, (_, at)| now < *at + REMEMBERED);
        if took >= SLOW {
            let extra = (2 * took).clamp(self.extra(pod_uid, now), EXTRA_MAX);
            self.0.insert(pod_uid.to_owned(), (extra, now));
        }
    }

    /// The node loses its extra time, unless it has answered an earlier request since `asked`.
    pub(super) fn note_timeout(&mut self, pod_uid: &str, asked: Instant) {
        self.0.retain(|uid, (_, at)| uid != pod_uid || *at > asked);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_earns_time_until_the_node_is_silent_or_fast_for_long() {
        let (mut patience, now) = (Patience::default(), Instant::now());
        for (took, extra) in [(10, 0), (1500, 3), (10, 3), (600, 3), (6000, 7)] {
            patience.note_answer("uid", Duration::from_millis(took), now);
            assert_eq!(patience.extra("uid", now), Duration::from_secs(extra));
        }
        assert_eq!(patience.extra("uid", now + REMEMBERED), Duration::ZERO);
        patience.note_timeout("uid", now);
        assert_eq!(patience.extra("uid", now), Duration::ZERO);
    }
}
