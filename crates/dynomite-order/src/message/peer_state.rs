//! The state that a replica reports in each heartbeat. Elections are decided from these states
//! alone.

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
    /// The replica began the order with its own data, and not with a copy. A replica with a copy
    /// may have forgotten its vote in the first election.
    pub has_own_data: bool,
    /// The replica's store is being copied, or its host has pinned the leader. A change of leader
    /// would interrupt that work.
    pub keeps_leader: bool,
    /// Among equally suitable replicas, the replica with the lowest number leads. See
    /// [`PeerState::store_rank`].
    pub preference: u64,
    /// The replica to which this one has just transferred leadership, as with Raft's `TimeoutNow`;
    /// otherwise [`NodeId::NONE`].
    pub successor: NodeId,
    /// A follower with the older entries that the leader [needs](crate::rules::merging) to merge
    /// this replica's writes; otherwise [`NodeId::NONE`].
    pub lender: NodeId,
    pub store: StoreState,
    pub volume: VolumeState,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Availability {
    /// The node is on standby, or its store is lost, so it surely executes no client's write.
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
    /// The term may be an unelected term.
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

/// What the promised term means.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Voting {
    /// The promise is a vote for the candidate that the term names.
    #[default]
    Voter,
    /// The replica asks for votes in that term: Raft's `RequestVote`.
    Candidate,
    /// The promise is final. The replica has no volume, and will never vote or confirm again.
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

/// Independent observations of a replica's store. They decide who should lead, never what commits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub(crate) struct StoreState {
    /// The store answers and accepts writes, and the replica knows which requests the store has executed.
    pub fit: bool,
    /// The store works on a slow or large request.
    pub busy: bool,
    /// The store has failed with requests in flight. The heavy requests among them must not be
    /// retried, because one of them may have caused the failure.
    pub overrun: bool,
    /// The store has been unresponsive for a request timeout, so the replica confirms nothing.
    pub hangs: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct VolumeState {
    /// The serial (version number) of the saved hard state; 0 if there is none.
    pub serial: u64,
    /// A hard state is being saved, so a vote may follow.
    pub saving: bool,
    /// The replica answers a [`Fetch`](super::Body::Fetch).
    pub has_backlog: bool,
    /// The replica has no log yet, but may resume from files that belong to this history.
    pub files_of: Option<u64>,
    pub is_nearly_full: bool,
}

impl PeerState {
    /// The bit of the preference that is set when a rack should have no leaders.
    pub(crate) const YIELDS: u64 = 1 << 17;
    /// The bit of the preference that makes a slow replica the last choice. Engines of older
    /// releases honour it too.
    pub(crate) const SLOW: u64 = 1 << 18;
    /// How many bits of the preference lie below the store's rank. Engines of older releases read
    /// only the upper 32 bits, which hold the store's version.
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

    /// The rank of the replica's store version, which is the upper part of the preference. An
    /// engine that reports no rank seems to have the oldest store. That is correct during a roll
    /// that replaces engine and store together.
    pub(crate) fn store_rank(&self) -> u64 {
        self.preference >> Self::BELOW_RANK
    }
}
