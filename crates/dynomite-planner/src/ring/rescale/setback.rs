//! Backs off after a rescale has failed to migrate a key range. A backoff is needed because each
//! attempt costs a copy and a cleanup, and most causes of failure are persistent.

use dynomite_protocol::rescale::{FailureCause, MoveFailure};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::reason;
use crate::spec::Cluster;
use crate::wait::Notice;

/// The initial backoffs. They double with each further failure.
const INTERRUPTION_BACKOFF: SignedDuration = SignedDuration::from_secs(1);
const LASTING_CAUSE_BACKOFF: SignedDuration = SignedDuration::from_mins(1);
const MOST_DOUBLINGS: u32 = 6;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setback {
    failure: MoveFailure,
    /// How many attempts in a row had failed before.
    repeats: u32,
    at: Timestamp,
    /// The generation of the spec at the failure. A change of the spec ends the backoff, because it
    /// may have removed the cause.
    generation: i64,
}

impl Setback {
    pub(crate) fn new(
        cluster: &Cluster,
        now: Timestamp,
        failure: MoveFailure,
        earlier: Option<&Self>,
    ) -> Self {
        Self {
            failure,
            repeats: earlier.map_or(0, |it| it.repeats.saturating_add(1)),
            at: now,
            generation: cluster.generation,
        }
    }

    pub(super) fn failure(&self) -> &MoveFailure {
        &self.failure
    }

    /// The status message about the failed key migration while the backoff lasts; `None` once it is
    /// over.
    pub(crate) fn backoff(&self, cluster: &Cluster, now: Timestamp) -> Option<Notice> {
        let (first, advice) = match self.failure.cause {
            FailureCause::Interrupted => (
                INTERRUPTION_BACKOFF,
                "If this repeats, look for nodes that restart or answer slowly",
            ),
            FailureCause::TargetFull => (
                LASTING_CAUSE_BACKOFF,
                "Give the stores more memory, or raise spec.nodesPerRack",
            ),
            FailureCause::Outrun => (
                LASTING_CAUSE_BACKOFF,
                "Raise or remove spec.rescale.maxBytesPerSecond, or wait for a time with fewer writes",
            ),
            FailureCause::UnmovableKey => (
                LASTING_CAUSE_BACKOFF,
                "You can also delete that key, or set spec.nodesPerRack back",
            ),
        };
        let pause = first * (1 << self.repeats.min(MOST_DOUBLINGS));
        let lasts =
            now.duration_since(self.at).abs() < pause && self.generation == cluster.generation;
        lasts.then(|| {
            let message = format!(
                "a range has not moved, and stays with its owner: {}. {advice}. {}. The next attempt begins after {pause:#}, or when the spec changes",
                self.failure.message,
                hint_at_keys(cluster)
            );
            match self.failure.cause {
                FailureCause::Interrupted | FailureCause::Outrun => {
                    Notice::waits(reason::MOVE_FAILED, message)
                }
                FailureCause::TargetFull | FailureCause::UnmovableKey => {
                    Notice::asks_person(reason::MOVE_FAILED, message)
                }
            }
        })
    }
}

/// A sentence that tells the user how to list the affected keys with the kubectl plugin. Statuses
/// and Events must not contain key names, because anyone with the `view` role can read them.
pub(crate) fn hint_at_keys(cluster: &Cluster) -> String {
    let id = &cluster.id;
    format!(
        "`kubectl dynomite obstacles {} --namespace {}` lists the affected keys",
        id.name, id.namespace
    )
}
