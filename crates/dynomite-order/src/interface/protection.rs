//! The safety rules that a mutation test can disable, one at a time, to show that each rule is
//! needed.

/// A rule of the protocol. `Replica::take_out` exists only with the feature `mutations`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// A replica that has voted accepts no entry from the leader of an earlier term.
    Promise,
    /// An entry commits when a majority has it.
    Majority,
    /// Raft's election restriction: a replica votes only for a candidate whose log is at least as
    /// up to date as its own.
    Replay,
    /// The keys of an uncommitted suffix get the leader's values.
    Repair,
    /// A restarted replica counts towards a majority only after enough other replicas have admitted
    /// it.
    Admission,
    /// The leader executes each request id at most once.
    Duplicates,
    /// If a merge of another replica's writes needs entries from before the start of the leader's
    /// log, the leader fetches them from a follower.
    LentEntries,
    /// A request that both sides of a partition have executed is no conflict.
    SharedRequests,
    /// For a merge, a replica sends all entries of its uncommitted suffix, not only the effects
    /// that it has acknowledged itself.
    WholeSuffix,
    /// A replica whose log begins after the commit index, as after a copy, gets the uncommitted
    /// entries in between.
    EarlierEntries,
    /// An entry lists the keys of its requests, because an effect may omit its key.
    RequestKeys,
    /// The entry with a store's salvaged values has the ids of the requests that produced those
    /// values.
    SalvagedIds,
    /// A salvage never drops an entry that was confirmed on receipt.
    ConfirmedEntries,
    /// A restarted replica honours the vote that is saved in its hard state.
    SavedVote,
    /// A restarted replica counts towards a majority only when it has all entries that it may have
    /// confirmed before.
    Debt,
    /// A replica is not admitted on the basis of a hard state whose serial is lower than a peer
    /// remembers.
    Serial,
    /// In a durable ring, a replica that has copied a donor counts only once the copy is in the
    /// store's files.
    WrittenCopy,
    /// In an election, the files of a former leader outrank the files of its followers.
    LeaderRank,
    /// During a large write or a repair, the store's files keep a lower bound of their log
    /// position.
    Floor,
    /// A restarted replica counts at once if its files have every entry that it has confirmed.
    CompleteFiles,
    /// The hard state includes the peers' serials, so that a stale volume is detected even after
    /// all replicas were down.
    SavedSerials,
    /// A follower read is valid only if no entry up to the read index has written its keys in the
    /// meantime.
    ReadConflict,
    /// If a follower read is repeated at the leader, the later reads in its pipeline are repeated
    /// too.
    ReadOrder,
    /// A replica that is reachable but cannot vote or confirm counts as missing.
    UselessVoter,
    /// In a switchover, a replica of the next home (the *heir*) campaigns only if it has the former
    /// home's last entry.
    Seal,
    /// Once the home has sealed its log for a switchover, each of its later leaders hands over to
    /// the same datacenter.
    Heir,
    /// A local quorum write waits for a majority of its datacenter.
    Sharing,
    /// Local writes are kept on the volume.
    Journal,
    /// The home executes each local write at most once.
    VersionVector,
    /// The home drops a delivery of local writes if it has not received the preceding delivery.
    Sequence,
    /// A delivered write stays in the journal until the home has saved it.
    Keeping,
    /// A local write is dropped if another datacenter has overwritten its key later.
    ConcurrentWrites,
    /// A write that is delivered late respects its key's TTL, and does not recreate an expired key
    /// without one.
    Ttl,
    /// If a local write has extended a key's TTL, the key's value is sent to the home, where the
    /// key may have expired.
    Rescue,
    /// An overlay is rebuilt after a write that it does not include.
    Overlays,
    /// A request that the home must execute waits until the pending writes of its keys are
    /// delivered.
    Precedence,
}

/// The protections that are on: all of them, except in tests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Protections {
    without: Option<Protection>,
}

impl Protections {
    #[cfg(any(test, feature = "mutations"))]
    pub(crate) fn without(protection: Protection) -> Self {
        Self {
            without: Some(protection),
        }
    }

    pub(crate) fn has(self, protection: Protection) -> bool {
        !cfg!(any(test, feature = "mutations")) || self.without != Some(protection)
    }
}
