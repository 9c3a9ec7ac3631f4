//! When an engine takes its next step in a handover, and whose requests it takes.
//!
//! The engine and the model in `model` both decide by these functions.

use crate::link::Step;

/// What an engine knows when it considers its next step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sight {
    pub is_called: bool,
    /// Whether the requests from before its hold have ended.
    pub is_drained: bool,
    /// The lowest step of the other engines.
    pub others: Step,
    /// At a replica of the source: whether the move's leader has all requests and writes of this replica.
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

/// The step of an engine that starts during a handover. Only the source's replicas are closed, because
/// the target needs its peers to decide the outcome.
pub(super) fn inherited_step(is_source: bool) -> Step {
    if is_source {
        Step::Closed
    } else {
        Step::Drained
    }
}

/// An engine's place in the history of the ring: the rank of its map, and its step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    pub epoch: u64,
    pub changed_at: u64,
    pub step: Step,
}

impl Standing {
    /// Whether all its requests go to the right groups, after a move that has led to this epoch.
    pub(super) fn is_ready_for(self, epoch: u64) -> bool {
        self.changed_at >= epoch || self.epoch == epoch - 1 && self.step >= Step::Drained
    }

    pub(super) fn admits(self, peer: Self) -> bool {
        let may_disturb =
            self.step == Step::Closed && (peer.epoch, peer.step) < (self.epoch, Step::Drained);
        peer.is_ready_for(self.changed_at) && !may_disturb
    }
}
