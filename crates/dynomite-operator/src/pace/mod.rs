//! Decides a cluster's requeue delay from the outcome of its last reconcile.

pub mod interval;

use std::time::Duration;

use dynomite_protocol::backoff::doubled;
use tokio::time::Instant;

use self::interval::{Crowd, next_look};

/// How many reconciles with actions may follow each other without backoff. Even provisioning needs
/// fewer, so more than this indicates a hot loop.
pub(crate) const HURRIED_MAX: u32 = 12;

/// The requeue delay after a reconcile that carried out actions.
const AFTER_ACTION_REQUEUE_DELAY: Duration = Duration::from_millis(20);

/// The longest backoff of a cluster that cannot be reconciled at all.
const MAX_ERROR_BACKOFF: Duration = Duration::from_secs(30);

/// The longest backoff after a failed or repeated action. Nodes are polled at least this often,
/// even if the API server rejects writes.
const MAX_ACTION_BACKOFF: Duration = Duration::from_secs(5);

/// The outcome of a reconcile, which decides when the next reconcile runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Went {
    /// Actions ran, and their effect must be observed.
    Acted,
    /// The only action was to start a comparison of replicas.
    Compared,
    Failed,
    /// No actions, but the plan waits for something.
    Waited,
    /// No actions and no waits.
    Settled,
}

/// The requeue and backoff state of one cluster.
#[derive(Default)]
pub struct Pace {
    hurried: u32,
    failures: u32,
    settled: bool,
    changed_at: Option<Instant>,
}

impl Pace {
    /// Records a reconcile's outcome and returns the requeue delay.
    pub fn next(
        &mut self,
        went: Went,
        status_changed: bool,
        crowd: Crowd,
        now: Instant,
    ) -> Duration {
        if status_changed || self.changed_at.is_none() {
            self.changed_at = Some(now);
        }
        self.settled = matches!(went, Went::Settled | Went::Compared);
        self.failures = match went {
            Went::Failed => self.failures.saturating_add(1),
            _ => 0,
        };
        self.hurried = match went {
            Went::Acted | Went::Compared => self.hurried.saturating_add(1),
            _ => 0,
        };
        match went {
            Went::Failed => crowd.pause(backoff(self.failures - 1).min(MAX_ACTION_BACKOFF)),
            Went::Acted | Went::Compared if self.hurried <= HURRIED_MAX => {
                AFTER_ACTION_REQUEUE_DELAY
            }
            Went::Acted | Went::Compared => {
                backoff(self.hurried - HURRIED_MAX).min(crowd.pause(MAX_ACTION_BACKOFF))
            }
            Went::Waited | Went::Settled => next_look(self.settled, self.unchanged_for(now), crowd),
        }
    }

    /// Whether the last reconcile found everything as it should be.
    pub fn is_settled(&self) -> bool {
        self.settled
    }

    pub fn unchanged_for(&self, now: Instant) -> Duration {
        self.changed_at
            .map_or(Duration::ZERO, |at| now.duration_since(at))
    }
}

/// The backoff after `tries` earlier failures: doubled each time, with a limit.
pub fn backoff(tries: u32) -> Duration {
    doubled(Duration::from_millis(250), tries, MAX_ERROR_BACKOFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALONE: Crowd = Crowd {
        rings: 1,
        in_need: 1,
        asks: true,
    };

    #[test]
    fn reconciles_that_keep_acting_back_off() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let pauses: Vec<Duration> = (0..40)
            .map(|_| pace.next(Went::Acted, false, ALONE, now))
            .collect();
        assert_eq!(pauses[0], AFTER_ACTION_REQUEUE_DELAY);
        assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]));
        assert_eq!(pauses[39], MAX_ACTION_BACKOFF);
        pace.next(Went::Settled, false, ALONE, now);
        assert_eq!(
            pace.next(Went::Acted, false, ALONE, now),
            AFTER_ACTION_REQUEUE_DELAY
        );
    }

    #[test]
    fn a_comparison_leaves_a_ring_settled() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        assert_eq!(
            pace.next(Went::Compared, false, ALONE, now),
            AFTER_ACTION_REQUEUE_DELAY
        );
        assert!(pace.is_settled());
    }

    #[test]
    fn failures_back_off_and_a_success_forgives_them() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let pauses: Vec<Duration> = (0..20)
            .map(|_| pace.next(Went::Failed, false, ALONE, now))
            .collect();
        assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]));
        assert_eq!((pauses[0], pauses[19]), (backoff(0), MAX_ACTION_BACKOFF));
        pace.next(Went::Waited, false, ALONE, now);
        assert_eq!(pace.next(Went::Failed, false, ALONE, now), backoff(0));
    }

    #[test]
    fn a_cluster_that_does_not_move_is_looked_at_more_rarely() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let moving = pace.next(Went::Waited, true, ALONE, now);
        let later = now + Duration::from_mins(10);
        let stuck = pace.next(Went::Waited, false, ALONE, later);
        assert!(moving < stuck);
        assert_eq!(pace.next(Went::Waited, true, ALONE, later), moving);
        assert!(stuck < pace.next(Went::Settled, false, ALONE, later));
    }
}
