//! The rules of a handover: when an engine takes its next step, and from which peers it accepts
//! requests.
//!
//! The engine and the model checker in `model` both use these functions.

use crate::link::Step;

/// What an engine knows when it considers its next step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sight {
    pub is_called: bool,
    /// Whether all requests that started before this engine began to hold the range have finished.
    pub is_drained: bool,
    /// The lowest step of the other engines.
    pub others: Step,
    /// On a replica of the source group: whether the leader that runs the move has all requests and
    /// writes of this replica. Always true on other nodes.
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

/// The step of an engine that restarts during a handover. Only the source's replicas start as
/// `Closed`. A closed engine rejects peers that are not yet drained, and the target needs its peers
/// to commit the outcome.
pub(super) fn inherited_step(is_source: bool) -> Step {
    if is_source {
        Step::Closed
    } else {
        Step::Drained
    }
}

/// How far an engine has got in the sequence of moves: the version of its ring map, and its
/// handover step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    pub epoch: u64,
    pub changed_at: u64,
    pub step: Step,
}

impl Standing {
    /// Whether all requests of this engine go to the right groups after the move that led to
    /// `epoch`.
    pub(super) fn is_ready_for(self, epoch: u64) -> bool {
        self.changed_at >= epoch || self.epoch == epoch - 1 && self.step >= Step::Drained
    }

    pub(super) fn admits(self, peer: Self) -> bool {
        let may_disturb =
            self.step == Step::Closed && (peer.epoch, peer.step) < (self.epoch, Step::Drained);
        peer.is_ready_for(self.changed_at) && !may_disturb
    }
}
