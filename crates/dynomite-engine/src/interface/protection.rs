//! The protections of numbers, cuts, the order and moves: tests take one out at a time and see what breaks.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// A write is refused if its number was given up before it arrived.
    LateNumbers,
    /// A write that comes after a later one to its key is refused.
    Overtaken,
    /// Held writes that the copy has already are dropped.
    CopiedNumbers,
    /// Held writes must follow the copy without a gap.
    Coverage,
    /// A copy does not wait for the writes of a coordinator that is silent, or has long been absent.
    AbsentCoordinator,
    /// A peer learns the numbers of the writes that could not be sent to it.
    Given,
    /// A write that the store did not execute counts as missing.
    LostWrites,
    /// The same, when a cut waits for the store's answer.
    LossesInCuts,
    /// A coordinator sends nothing to a leader whose replicas have ended the order.
    EndedOrder,
    /// During a handover, coordinators start no request for the range.
    Hold,
    /// They finish their open requests before they say so.
    Drain,
    /// The source sends all changes before it completes the move.
    LastChanges,
    /// An engine that gives up on a handover asks the target for the outcome.
    Ticket,
    /// A leader executes the writes of a move only in their epoch and term.
    MoveFence,
    /// An answer that an expiry could have shortened comes from the leader.
    LeadersMisses,
    /// An engine that starts during a handover holds the range.
    HoldAtStart,
    /// An engine that has missed a handover gets no answers.
    StalePeers,
    /// Only the leader that the operator has named copies a range.
    SourceTerm,
    /// A rule of the consensus or of local writes.
    Order(dynomite_order::Protection),
}

/// The protections that are on: all of them, except in tests.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Protections {
    pub without: Option<Protection>,
}

impl Protections {
    pub(crate) fn has(self, protection: Protection) -> bool {
        !cfg!(any(test, feature = "mutations")) || self.without != Some(protection)
    }
}
