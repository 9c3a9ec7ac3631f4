//! The safety mechanisms of replication, warm-ups and rescaling. Tests disable one mechanism at a
//! time, to show what it prevents.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// A write is refused if it arrives after its number was already counted as missing.
    LateNumbers,
    /// A write is refused if it arrives after a newer write to the same key.
    Overtaken,
    /// In a warm-up, held-back writes that the donor's copy already has are dropped.
    CopiedNumbers,
    /// In a warm-up, the held-back writes must continue the donor's copy without a gap.
    Coverage,
    /// A warm-up does not wait for the writes of a coordinator that is unresponsive, or has long
    /// been disconnected.
    AbsentCoordinator,
    /// A peer learns the numbers of the writes that could not be sent to it.
    Given,
    /// A write that the store did not execute counts as missing.
    LostWrites,
    /// A write that the store did not execute also counts as missing in a cut that is still waiting
    /// for the store's answer.
    LossesInCuts,
    /// A coordinator sends nothing to a leader whose replicas have switched to classical
    /// replication.
    EndedOrder,
    /// While a key range is handed over to its new owner, coordinators start no request for that
    /// range.
    Hold,
    /// In a handover, a coordinator finishes its open requests for the range before it reports that
    /// it is drained.
    Drain,
    /// The range's old owner sends all remaining changes before it completes the move.
    LastChanges,
    /// An engine that times out in a handover asks the range's new owner for the outcome.
    Ticket,
    /// A leader executes the writes of a move only in the map epoch and the term in which they were
    /// sent.
    MoveFence,
    /// If a follower's answer to a read has a nil, a zero or an empty value, the leader answers
    /// instead, because the follower may have expired a key too early.
    LeadersMisses,
    /// An engine that starts during a handover holds back the requests for the range.
    HoldAtStart,
    /// An engine that has missed a handover gets no answers.
    StalePeers,
    /// Only the leader that the operator has chosen copies a range.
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
