//! Defines the state that a replica reports in each heartbeat. Elections are decided from these
//! states alone.

use dynomite_protocol::order::Term;

use crate::interface::NodeId;

/// A replica's state for elections. Any change is sent to all peers at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PeerState {
    pub id: NodeId,
    pub availability: Availability,
    pub role: PeerRole,
    /// Raft's `currentTerm` and `votedFor` in one value, because a term includes the id of its
    /// candidate. The replica follows no leader of a lower elected term.
    pub promised: Term,
    pub voting: Voting,
    pub majority: Majority,
    /// The replica remembers all its votes and has all entries that it has confirmed, so it counts for a majority.
    pub admitted: bool,
    /// Whether the replica had its own data when leader-based replication was switched on, and not
    /// a copy of another replica. A replica with a copy may have forgotten its vote in the first
    /// election.
    pub has_own_data: bool,
    /// Set while the leader should not change, because that would interrupt work. Either the
    /// replica's store is being copied, or its engine has pinned the leader.
    pub keeps_leader: bool,
    /// Among equally suitable replicas, the replica with the lowest number leads. See
    /// [`PeerState::store_rank`].
    pub preference: u64,
    /// The replica to which this one has just transferred leadership, as with Raft's `TimeoutNow`;
    /// otherwise [`NodeId::NONE`].
    pub successor: NodeId,
    /// A follower that has the older entries that the leader [needs](crate::rules::merging) to
    /// merge this replica's uncommitted writes. [`NodeId::NONE`] if there is no such follower.
    pub lender: NodeId,
    pub store: StoreState,
    pub volume: VolumeState,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Availability {
    /// The node is not serving, or its store is lost, so it surely executes no client's write.
    Away,
    /// The node serves, but has no usable log yet, or is too far behind its leader.
    #[default]
    Unready,
    /// The replica can follow or lead now.
    Active,
}

impl Availability {
    pub(crate) fn of(is_away: bool, is_active: bool) -> Self {
        match (is_away, is_active) {
            (true, _) => Self::Away,
            (false, false) => Self::Unready,
            (false, true) => Self::Active,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerRole {
    /// The replica leads in this term. It may lead without having been elected, if it has no
    /// majority.
    Leader(Term),
    Follower(Term),
    /// The replica has no leader in its own datacenter. It waits for a leader, or reads the log of
    /// the home.
    Outside {
        /// The replica is in sync with the home's log.
        in_sync: bool,
        /// The replica's datacenter is to become the home, and the replica has caught up with the
        /// current home.
        may_inherit: bool,
    },
}

impl Default for PeerRole {
    fn default() -> Self {
        Self::Outside {
            in_sync: false,
            may_inherit: false,
        }
    }
}

/// Says what a replica's promised term (Raft's `currentTerm` and `votedFor`) means: a vote, a
/// candidacy, or a final state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Voting {
    /// The replica votes for the candidate whose id is part of the promised term.
    #[default]
    Voter,
    /// The replica asks for votes in that term: Raft's `RequestVote`.
    Candidate,
    /// The replica is shutting down without a volume, and will never vote or confirm an entry
    /// again.
    ShutDown,
}

impl Voting {
    pub(crate) fn of(is_candidate: bool, has_shut_down: bool) -> Self {
        match (is_candidate, has_shut_down) {
            (_, true) => Self::ShutDown,
            (true, false) => Self::Candidate,
            (false, false) => Self::Voter,
        }
    }
}

/// Which leader has a majority, as this replica sees it. Only an elected leader is in one of the
/// last three states.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Majority {
    /// The replica can reach no leader with a majority, so it would support an election. This is a
    /// granted pre-vote.
    Missing,
    /// Another replica leads with a majority, or was just elected.
    #[default]
    Elsewhere,
    /// This replica was just elected, and a majority has not joined it yet.
    Joining,
    /// This replica was just elected, and a majority follows it.
    Joined,
    /// A majority follows this replica, and the grace period after its election is over.
    Established,
}

impl Majority {
    pub(crate) fn of(is_missing: bool, is_followed: bool, is_just_elected: bool) -> Self {
        match (is_followed, is_just_elected) {
            (false, false) if is_missing => Self::Missing,
            (false, false) => Self::Elsewhere,
            (false, true) => Self::Joining,
            (true, true) => Self::Joined,
            (true, false) => Self::Established,
        }
    }
}

/// What a replica observes about its store's health. The flags are independent. They decide which
/// replica should lead, but never what commits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub(crate) struct StoreState {
    /// The store answers and accepts writes, and the replica knows which requests the store has executed.
    pub fit: bool,
    /// The store works on a slow or large request.
    pub busy: bool,
    /// The store has failed with requests in flight. The slow or large requests among them must not
    /// be retried, because one of them may have caused the failure.
    pub overrun: bool,
    /// The store has been unresponsive for a request timeout, so the replica confirms nothing.
    pub hangs: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct VolumeState {
    /// The serial (version number) of the Raft state that is saved on the volume (the hard state).
    /// 0 if there is none.
    pub serial: u64,
    /// A hard state is being saved, so a vote may follow.
    pub saving: bool,
    /// Whether the replica keeps committed entries on its volume (a backlog), and so answers a
    /// [`Fetch`](super::Body::Fetch).
    pub has_backlog: bool,
    /// Set while the replica has no log yet, but may restart from its store's files. Holds the
    /// cluster id (`history`) of those files.
    pub files_of: Option<u64>,
    pub is_nearly_full: bool,
}

impl PeerState {
    /// The bit of `preference` that is set when the replica's rack should have no leaders.
    pub(crate) const YIELDS: u64 = 1 << 17;
    /// The bit of `preference` that makes a slow replica the last choice as leader. Engines of
    /// older releases honour it too.
    pub(crate) const SLOW: u64 = 1 << 18;
    /// How many bits of `preference` lie below the rank of the store's version. Engines of older
    /// releases read only the upper 32 bits, which hold the store's version.
    pub(crate) const BELOW_RANK: u32 = 24;

    pub(crate) fn is_away(&self) -> bool {
        self.availability == Availability::Away
    }

    pub(crate) fn is_active(&self) -> bool {
        self.availability == Availability::Active
    }

    pub(crate) fn is_candidate(&self) -> bool {
        self.voting == Voting::Candidate
    }

    pub(crate) fn leads(&self) -> Option<Term> {
        match self.role {
            PeerRole::Leader(term) => Some(term),
            _ => None,
        }
    }

    pub(crate) fn follows(&self) -> Option<Term> {
        match self.role {
            PeerRole::Follower(term) => Some(term),
            _ => None,
        }
    }

    pub(crate) fn reads_in_sync(&self) -> bool {
        matches!(self.role, PeerRole::Outside { in_sync, .. } if in_sync)
    }

    pub(crate) fn may_inherit(&self) -> bool {
        matches!(self.role, PeerRole::Outside { may_inherit, .. } if may_inherit)
    }

    pub(crate) fn has_majority(&self) -> bool {
        matches!(self.majority, Majority::Joined | Majority::Established)
    }

    pub(crate) fn is_just_elected(&self) -> bool {
        matches!(self.majority, Majority::Joining | Majority::Joined)
    }

    pub(crate) fn yields(&self) -> bool {
        self.preference & Self::YIELDS != 0
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.preference & Self::SLOW != 0
    }

    pub(crate) fn can_lead(&self) -> bool {
        self.is_active() && self.store.fit && self.admitted
    }

    /// Returns the rank of the replica's store version, which is the upper part of `preference`. An
    /// engine that reports no rank seems to have the oldest store. That is correct during a rolling
    /// upgrade that replaces engine and store together.
    pub(crate) fn store_rank(&self) -> u64 {
        self.preference >> Self::BELOW_RANK
    }
}
