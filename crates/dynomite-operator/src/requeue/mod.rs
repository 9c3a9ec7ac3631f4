//! Decides a cluster's requeue delay from the outcome of its last reconcile.

pub mod interval;

use std::time::Duration;

use dynomite_protocol::backoff::doubled;
use tokio::time::Instant;

use self::interval::{OperatorLoad, resync_interval};

/// How many reconciles with actions may follow each other without backoff. Even provisioning needs
/// fewer, so more than this indicates a hot loop.
pub(crate) const IMMEDIATE_REQUEUES_MAX: u32 = 12;

/// The requeue delay after a reconcile that carried out actions.
const AFTER_ACTION_REQUEUE_DELAY: Duration = Duration::from_millis(20);

/// The longest backoff of a cluster that cannot be reconciled at all.
const MAX_ERROR_BACKOFF: Duration = Duration::from_secs(30);

/// The longest backoff after a failed or repeated action. Nodes are polled at least this often,
/// even if the API server rejects writes.
const MAX_ACTION_BACKOFF: Duration = Duration::from_secs(5);

/// The outcome of a reconcile, which decides when the next reconcile runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReconcileOutcome {
    /// Actions ran, and their effect must be observed.
    ActionsApplied,
    /// The only action was to start a comparison of the replicas' keys.
    ComparisonStarted,
    Failed,
    /// No actions, but the plan waits for something.
    Waiting,
    /// The plan has nothing to do and nothing to wait for.
    Settled,
}

/// The requeue and backoff state of one cluster.
#[derive(Default)]
pub struct RequeuePolicy {
    immediate_requeues: u32,
    failures: u32,
    settled: bool,
    changed_at: Option<Instant>,
}

impl RequeuePolicy {
    /// Records a reconcile's outcome and returns the requeue delay.
    pub fn next(
        &mut self,
        reconcile_outcome: ReconcileOutcome,
        status_changed: bool,
        crowd: OperatorLoad,
        now: Instant,
    ) -> Duration {
        if status_changed || self.changed_at.is_none() {
            self.changed_at = Some(now);
        }
        self.settled = matches!(
            reconcile_outcome,
            ReconcileOutcome::Settled | ReconcileOutcome::ComparisonStarted
        );
        self.failures = match reconcile_outcome {
            ReconcileOutcome::Failed => self.failures.saturating_add(1),
            _ => 0,
        };
        self.immediate_requeues = match reconcile_outcome {
            ReconcileOutcome::ActionsApplied | ReconcileOutcome::ComparisonStarted => {
                self.immediate_requeues.saturating_add(1)
            }
            _ => 0,
        };
        match reconcile_outcome {
            ReconcileOutcome::Failed => {
                crowd.pause(backoff(self.failures - 1).min(MAX_ACTION_BACKOFF))
            }
            ReconcileOutcome::ActionsApplied | ReconcileOutcome::ComparisonStarted
                if self.immediate_requeues <= IMMEDIATE_REQUEUES_MAX =>
            {
                AFTER_ACTION_REQUEUE_DELAY
            }
            ReconcileOutcome::ActionsApplied | ReconcileOutcome::ComparisonStarted => {
                backoff(self.immediate_requeues - IMMEDIATE_REQUEUES_MAX)
                    .min(crowd.pause(MAX_ACTION_BACKOFF))
            }
            ReconcileOutcome::Waiting | ReconcileOutcome::Settled => {
                resync_interval(self.settled, self.unchanged_for(now), crowd)
            }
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

    const ALONE: OperatorLoad = OperatorLoad {
        rings: 1,
        unhealthy: 1,
        has_nodes_to_poll: true,
    };

    #[test]
    fn reconciles_that_keep_acting_back_off() {
        let (mut policy, now) = (RequeuePolicy::default(), Instant::now());
        let pauses: Vec<Duration> = (0..40)
            .map(|_| policy.next(ReconcileOutcome::ActionsApplied, false, ALONE, now))
            .collect();
        assert_eq!(pauses[0], AFTER_ACTION_REQUEUE_DELAY);
        assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]));
        assert_eq!(pauses[39], MAX_ACTION_BACKOFF);
        policy.next(ReconcileOutcome::Settled, false, ALONE, now);
        assert_eq!(
            policy.next(ReconcileOutcome::ActionsApplied, false, ALONE, now),
            AFTER_ACTION_REQUEUE_DELAY
        );
    }

    #[test]
    fn a_comparison_leaves_a_ring_settled() {
        let (mut policy, now) = (RequeuePolicy::default(), Instant::now());
        assert_eq!(
            policy.next(ReconcileOutcome::ComparisonStarted, false, ALONE, now),
            AFTER_ACTION_REQUEUE_DELAY
        );
        assert!(policy.is_settled());
    }

    #[test]
    fn failures_back_off_and_a_success_forgives_them() {
        let (mut policy, now) = (RequeuePolicy::default(), Instant::now());
        let pauses: Vec<Duration> = (0..20)
            .map(|_| policy.next(ReconcileOutcome::Failed, false, ALONE, now))
            .collect();
        assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]));
        assert_eq!((pauses[0], pauses[19]), (backoff(0), MAX_ACTION_BACKOFF));
        policy.next(ReconcileOutcome::Waiting, false, ALONE, now);
        assert_eq!(
            policy.next(ReconcileOutcome::Failed, false, ALONE, now),
            backoff(0)
        );
    }

    #[test]
    fn a_cluster_that_does_not_move_is_looked_at_more_rarely() {
        let (mut policy, now) = (RequeuePolicy::default(), Instant::now());
        let moving = policy.next(ReconcileOutcome::Waiting, true, ALONE, now);
        let later = now + Duration::from_mins(10);
        let stuck = policy.next(ReconcileOutcome::Waiting, false, ALONE, later);
        assert!(moving < stuck);
        assert_eq!(
            policy.next(ReconcileOutcome::Waiting, true, ALONE, later),
            moving
        );
        assert!(stuck < policy.next(ReconcileOutcome::Settled, false, ALONE, later));
    }
}
