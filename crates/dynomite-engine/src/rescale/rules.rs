//! Defines the rules of a handover, in which a migrated key range passes to its new owner. They say
//! when an engine takes its next step, and from which peers it accepts requests.
//!
//! The engine and the model checker in `model` both use these functions.

use crate::link::Step;

/// What an engine knows when it considers its next step in the handover of a key range.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sight {
    pub is_called: bool,
    /// Whether all requests have finished that started before this engine began to hold back
    /// requests for the range.
    pub is_drained: bool,
    /// The lowest step of the other engines.
    pub others: Step,
    /// On a replica of the range's old owner: whether the leader that runs the migration has all
    /// requests and writes of this replica. Always true on other nodes.
    pub is_in_sync: bool,
}

pub(super) fn next_step(step: Step, sight: Sight) -> Option<Step> {
    match step {
        Step::Prepared if sight.is_called => Some(Step::Holding),
        Step::Holding if sight.is_drained => Some(Step::Drained),
        Step::Drained if sight.others >= Step::Drained && sight.is_in_sync => Some(Step::Closed),
        _ => None,
    }
}

/// The step at which an engine starts if it restarts during a handover. Only the replicas of the
/// range's old owner start as `Closed`. A `Closed` engine rejects peers that are not yet `Drained`,
/// and the new owner needs its peers to commit the outcome.
pub(super) fn inherited_step(is_source: bool) -> Step {
    if is_source {
        Step::Closed
    } else {
        Step::Drained
    }
}

/// How far an engine has got in a rescale: the version of its ring map, and its step in the current
/// handover of a key range.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    pub epoch: u64,
    pub changed_at: u64,
    pub step: Step,
}

impl Standing {
    /// Whether all requests of this engine go to the right tokens after the key migration that
    /// produced version `epoch` of the ring map.
    pub(super) fn is_ready_for(self, epoch: u64) -> bool {
        self.changed_at >= epoch || self.epoch == epoch - 1 && self.step >= Step::Drained
    }

    pub(super) fn admits(self, peer: Self) -> bool {
        let may_disturb =
            self.step == Step::Closed && (peer.epoch, peer.step) < (self.epoch, Step::Drained);
        peer.is_ready_for(self.changed_at) && !may_disturb
    }
}
