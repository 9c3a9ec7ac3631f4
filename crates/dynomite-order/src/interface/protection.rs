//! Lists the safety rules that a mutation test can disable, one at a time, to show that each rule
//! is needed.

/// A safety rule of the protocol. A test disables one with `Replica::take_out`, which exists only
/// with the feature `mutations`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// A replica that has voted accepts no entry from the leader of an earlier term.
    Promise,
    /// An entry commits when a majority has it.
    Majority,
    /// Raft's election restriction: a replica votes only for a candidate whose log is at least as
    /// up to date as its own.
    Replay,
    /// If a store has executed entries that the new leader does not have, their keys get the
    /// leader's values.
    Repair,
    /// A restarted replica counts towards a majority only after enough other replicas have accepted
    /// it again.
    Admission,
    /// The leader executes each request id at most once.
    Duplicates,
    /// After a partition, the leader may need old entries to check the other side's writes for
    /// conflicts. If its own log begins later, it fetches them from a follower.
    LentEntries,
    /// A request that both sides of a partition have executed does not count as a conflict between
    /// them.
    SharedRequests,
    /// After a partition, a replica sends the leader all its uncommitted entries for replay, not
    /// only the writes that it has acknowledged itself.
    WholeSuffix,
    /// If a replica's log begins after the commit index, as after a copy of a donor, the replica
    /// gets the uncommitted entries in between.
    EarlierEntries,
    /// An entry lists the keys of its requests, because the replicated commands may not mention
    /// every key.
    RequestKeys,
    /// If a store rejects a command and the leader is gone, the replica replaces the entries in
    /// doubt by one entry with its store's own values (a *salvage*). That entry keeps the ids of
    /// the original requests.
    SalvagedIds,
    /// A salvage never drops an entry that the replica confirmed to the leader before its store
    /// executed it.
    ConfirmedEntries,
    /// A restarted replica honours the vote that it saved on its volume.
    SavedVote,
    /// A restarted replica counts towards a majority only when it has all entries that it may have
    /// confirmed before.
    Debt,
    /// A restarted replica's saved Raft state is not trusted if a peer remembers a higher version
    /// number (serial) of it.
    Serial,
    /// In a durable ring, a replica that has copied a donor counts towards a majority only once the
    /// copy is in the store's files.
    WrittenCopy,
    /// In an election, the files of a former leader outrank the files of its followers.
    LeaderRank,
    /// During a large write, or while keys get the leader's values, the store's files keep a lower
    /// bound of their log position.
    Floor,
    /// A restarted replica counts towards a majority at once if its files have every entry that it
    /// has confirmed.
    CompleteFiles,
    /// Each replica saves the version numbers of its peers' Raft state, so that a stale volume is
    /// detected even after all replicas were down.
    SavedSerials,
    /// A follower read is valid only if no entry up to the read index has written its keys in the
    /// meantime.
    ReadConflict,
    /// If a follower read is repeated at the leader, the later reads in its pipeline are repeated
    /// too.
    ReadOrder,
    /// A replica that is reachable but cannot vote or confirm counts as missing.
    UselessVoter,
    /// When another datacenter becomes the home in a planned switchover, its replicas campaign only
    /// if they have the former home's last entry.
    Seal,
    /// Once the home has closed its log to writes for a switchover, each later leader in that home
    /// hands over to the same datacenter.
    Heir,
    /// A quorum write that a datacenter other than the home answers itself (a *local write*) waits
    /// for a majority of that datacenter.
    Sharing,
    /// Local writes are kept on the volume, in a *journal*.
    Journal,
    /// The home executes each local write at most once.
    VersionVector,
    /// The home drops a batch of local writes if it has not received the preceding batch.
    Sequence,
    /// A local write that was sent to the home stays in the journal until the home has saved it.
    Keeping,
    /// A local write is dropped if another datacenter has overwritten its key later.
    ConcurrentWrites,
    /// A local write that reaches the home late respects its key's TTL. It does not recreate an
    /// expired key without a TTL.
    Ttl,
    /// If a local write has extended a key's TTL, the key's value is sent to the home, where the
    /// key may have expired.
    Rescue,
    /// A key's *overlay* is a temporary copy with the pending local writes applied. It is rebuilt
    /// after a write that it does not include.
    Overlays,
    /// A request that the home must execute waits until the pending local writes of its keys have
    /// reached the home.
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
