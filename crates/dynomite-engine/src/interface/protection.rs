//! Lists the safety mechanisms of replication, warm-ups and rescaling. Tests disable one mechanism
//! at a time, to show what it prevents.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// Each node numbers the writes that it sends. A write is refused if it arrives after the
    /// receiver has already counted its number as missing.
    LateNumbers,
    /// A write is refused if it arrives after a newer write to the same key.
    Overtaken,
    /// A warming node buffers live writes. It drops those that the donor's copy already has.
    CopiedNumbers,
    /// The writes that a warming node has buffered must follow the donor's copy without a gap.
    Coverage,
    /// A warm-up does not wait for the writes of a node that is unresponsive, or has long been
    /// disconnected.
    AbsentCoordinator,
    /// A node tells a peer the sequence numbers of the writes that it could not send, so that the
    /// peer knows that it has missed them.
    Given,
    /// A write that the store did not execute counts as missing.
    LostWrites,
    /// A write that the donor's store did not execute counts as missing from the donor's copy. That
    /// holds even if a warm-up's cutover has begun, and is waiting for the store's answer.
    LossesInCuts,
    /// A node sends no request to a leader whose replicas have switched to leaderless replication.
    EndedOrder,
    /// While a rescale hands a key range over to its new owner, no node starts a request for that
    /// range.
    Hold,
    /// Before a key range is handed over, each node finishes its open requests for the range. Only
    /// then does it report that it is drained.
    Drain,
    /// A key range's old owner sends all remaining changes to the new owner before it completes the
    /// migration.
    LastChanges,
    /// If an engine times out while a key range is handed over, it asks the range's new owner
    /// whether the handover has happened.
    Ticket,
    /// A leader executes the writes of a key migration only under the ring map version and the Raft
    /// term for which they were sent.
    MoveFence,
    /// If a follower's answer to a read has a nil, a zero or an empty value, the leader answers
    /// instead, because the follower may have expired a key too early.
    LeadersMisses,
    /// An engine that starts while a key range is being handed over pauses the requests for that
    /// range.
    HoldAtStart,
    /// Peers do not serve an engine that has missed the handover of a key range, and so still
    /// routes to the old owner.
    StalePeers,
    /// Only the leader of the Raft term that the operator has specified copies a key range to its
    /// new owner.
    SourceTerm,
    /// A safety mechanism of the crate `dynomite_order`, in the consensus or in the writes that a
    /// datacenter acknowledges without the home.
    Order(dynomite_order::Protection),
}

/// Which safety mechanisms are enabled. All of them are, unless a test has disabled one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Protections {
    pub without: Option<Protection>,
}

impl Protections {
    pub(crate) fn has(self, protection: Protection) -> bool {
        !cfg!(any(test, feature = "mutations")) || self.without != Some(protection)
    }
}
