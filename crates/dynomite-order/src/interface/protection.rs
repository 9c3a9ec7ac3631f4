//! The rules that a test can take out, one at a time, to show that each is needed.

/// A rule of the protocol. `Replica::take_out` exists only with the feature `mutations`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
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
    /// A leader fetches the entries before its log that it needs to merge another replica's writes.
    LentEntries,
    /// A request that both sides of a partition have executed is no conflict.
    SharedRequests,
    /// A replica passes on all entries of its suffix, and not only the effects that it has acknowledged itself.
    WholeSuffix,
    /// A log that begins after the last commit gets the entries before it.
    EarlierEntries,
    /// An entry names the keys of its requests, because an effect may have lost its key.
    RequestKeys,
    /// The entry with a store's salvaged values has the ids of the requests behind them.
    SalvagedIds,
    /// No salvage drops an entry that was confirmed on receipt.
    ConfirmedEntries,
    /// A restarted replica keeps the promise in its hard state.
    SavedVote,
    /// A restarted replica counts only when it has all entries that it may have confirmed.
    Debt,
    /// A hard state that is older than a peer remembers admits nobody.
    Serial,
    /// In a durable ring, a copy counts only once it is in the store's files.
    WrittenCopy,
    /// The files of a leader outrank those of its followers.
    LeaderRank,
    /// Files keep a lower bound of their position inside a large write or a repair.
    Floor,
    /// Whole files have all that their replica has confirmed, so they pay its debt.
    WholeFiles,
    /// A hard state has the serials of the peers, so that an old volume is exposed after a total outage.
    SavedSerials,
    /// A follower's answer to a read counts only if no entry up to the read index has written its keys.
    ReadConflict,
    /// The reads behind such a read are repeated with it.
    ReadOrder,
    /// A replica that is heard but cannot vote or confirm counts as missing.
    UselessVoter,
    /// A replica of the heir campaigns only if it has the former home's last entry.
    Seal,
    /// Every leader after a seal names the same heir.
    Heir,
    /// A local quorum write waits for a majority of its datacenter.
    Sharing,
    /// Local writes are kept on the volume.
    Journal,
    /// The home executes a local write once.
    VersionVector,
    /// The home drops a delivery whose predecessor it lacks.
    Sequence,
    /// A delivered write is kept until the home has saved it.
    Keeping,
    /// A local write gives way to a later write of another datacenter.
    ConcurrentWrites,
    /// A late write does not outlive the key that it was meant for.
    Lifetime,
    /// The value of a key whose lifetime was extended locally goes to the home.
    Rescue,
    /// An overlay is built again after a write that it lacks.
    Overlays,
    /// A request for the home waits for the pending writes of its keys.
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
