//! The pause after a failed move. Each attempt costs a copy and a sweep, and most causes last.

use dynomite_protocol::rescale::{FailureCause, MoveFailure};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::reason;
use crate::spec::Cluster;
use crate::wait::Notice;

/// The first pauses. They double with each further failure.
const AFTER_INTERRUPTION: SignedDuration = SignedDuration::from_secs(1);
const AFTER_LASTING_CAUSE: SignedDuration = SignedDuration::from_mins(1);
const MOST_DOUBLINGS: u32 = 6;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setback {
    failure: MoveFailure,
    /// How many attempts in a row had failed before.
    repeats: u32,
    at: Timestamp,
    /// A change of the spec may remove the cause, and ends the pause.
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

    /// The wait, while the pause lasts.
    pub(crate) fn pause(&self, cluster: &Cluster, now: Timestamp) -> Option<Notice> {
        let (first, advice) = match self.failure.cause {
            FailureCause::Interrupted => (
                AFTER_INTERRUPTION,
                "If this repeats, look for nodes that restart or answer slowly",
            ),
            FailureCause::TargetFull => (
                AFTER_LASTING_CAUSE,
                "Give the stores more memory, or raise spec.nodesPerRack",
            ),
            FailureCause::Outrun => (
                AFTER_LASTING_CAUSE,
                "Raise or remove spec.rescale.maxBytesPerSecond, or wait for a time with fewer writes",
            ),
            FailureCause::UnmovableKey => (
                AFTER_LASTING_CAUSE,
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

/// Everybody with the view role reads statuses and Events, so only the plugin names keys.
pub(crate) fn hint_at_keys(cluster: &Cluster) -> String {
    let id = &cluster.id;
    format!(
        "`kubectl dynomite obstacles {} --namespace {}` names the keys concerned",
        id.name, id.namespace
    )
}
