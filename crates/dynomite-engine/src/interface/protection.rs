//! The protections of numbers, cut and order: tests take one out at a time and see what breaks.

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
    /// A peer learns the numbers of the writes that could not be sent to it.
    Given,
    /// A write that the store did not execute counts as missing.
    LostWrites,
    /// The same, when a cut waits for the store's answer.
    LossesInCuts,
    /// A replica that has voted takes no entry of an earlier leader.
    Promise,
    /// An entry commits when a majority has it.
    Majority,
    /// A replica votes only for a candidate that has all its entries.
    Replay,
    /// The keys of an uncommitted suffix get the leader's values.
    Repair,
    /// A restarted replica counts only after enough others have admitted it.
    Admission,
    /// The leader executes a request id once.
    Duplicates,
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
    /// An engine that starts during a handover holds the range.
    HoldAtStart,
    /// An engine that has missed a handover gets no answers.
    StalePeers,
    /// Only the leader that the operator has named copies a range.
    SourceTerm,
    /// A rule of local writes.
    Local(dynomite_order::Protection),
}
