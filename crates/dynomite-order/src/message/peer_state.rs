//! What a replica says of itself in each heartbeat. Elections are decided from these states alone.

use dynomite_protocol::order::Term;

use crate::interface::NodeId;

/// A change is sent to all peers at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PeerState {
    pub id: NodeId,
    pub availability: Availability,
    pub role: PeerRole,
    /// Raft's `currentTerm` and `votedFor` in one, because a term names its candidate. The replica follows no
    /// leader of a lower elected term.
    pub promised: Term,
    pub voting: Voting,
    pub majority: Majority,
    /// The replica remembers all its votes and has all entries that it has confirmed, so it counts for a majority.
    pub admitted: bool,
    /// The replica began the order with its own data. A copy may have forgotten the first election.
    pub has_own_data: bool,
    /// Its store is being copied, or its host has pinned the leader. A promotion would interrupt that work.
    pub keeps_leader: bool,
    /// The lowest number leads, among equal replicas. See [`PeerState::store_rank`].
    pub preference: u64,
    /// The replica for which it has just resigned, as in Raft's `TimeoutNow`; otherwise [`NodeId::NONE`].
    pub successor: NodeId,
    /// The follower with the entries that a leader [needs](crate::rules::merging) to merge its writes; otherwise [`NodeId::NONE`].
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
    /// The replica has no leader in its own datacenter. It waits for one, or reads the log of the home.
    Outside {
        /// It gets the entries of the home without delay.
        in_sync: bool,
        /// Its datacenter is to become the home, and it has caught up with the present home.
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

/// Where a replica sees a majority. Only an elected leader is in one of the last three states.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Majority {
    /// It hears no leader with a majority, so it would welcome an election: a granted pre-vote.
    Missing,
    /// Another replica leads with a majority, or was just elected.
    #[default]
    Elsewhere,
    /// It was just elected, and its voters do not follow yet.
    Joining,
    /// It was just elected, and a majority follows.
    Joined,
    /// A majority follows, and the grace period after its election is over.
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
    /// The store has failed with open requests. Its heavy requests must not be sent again, because one of
    /// them may be the cause.
    pub overrun: bool,
    /// The store has been silent for a request's timeout, so the replica confirms nothing.
    pub hangs: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct VolumeState {
    /// The serial of the saved hard state; 0 without one.
    pub serial: u64,
    /// A hard state is on its way to the volume, so a vote may follow.
    pub saving: bool,
    /// The replica answers a [`Fetch`](super::Body::Fetch).
    pub has_backlog: bool,
    /// The replica has no log yet, but may resume with entries of this history.
    pub files_of: Option<u64>,
    pub is_nearly_full: bool,
}

impl PeerState {
    /// The part of the preference by which a rack is kept free of leaders.
    pub(crate) const YIELDS: u64 = 1 << 17;
    /// The part that makes a slow replica the last choice, also for earlier engines.
    pub(crate) const SLOW: u64 = 1 << 18;
    /// The bits of the preference below the store's rank. Earlier engines read only the upper half, which is the release.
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

    /// The rank of its store, which is the upper part of the preference. An engine that does
    /// not name it seems to have the oldest store. That is true while a roll replaces both.
    pub(crate) fn store_rank(&self) -> u64 {
        self.preference >> Self::BELOW_RANK
    }
}
