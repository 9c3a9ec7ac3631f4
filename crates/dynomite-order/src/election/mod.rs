//! Holds Raft's current term, vote and election timers. [`rules::election`](crate::rules::election)
//! decides when they change.

mod backoff;

use dynomite_protocol::order::Term;

use self::backoff::ElectionBackoff;
use crate::interface::{NodeId, streak};
use crate::limits::HEARTBEAT_TIMEOUT_TICKS;

/// A replica's election state: its current term and vote, whether it is a candidate, and its
/// timers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Election {
    /// Raft's `currentTerm` and `votedFor` in one value, because a term includes the id of its
    /// candidate. It never decreases.
    promised: Term,
    /// Ticks since this replica became a candidate in the promised term; `None` if it is not a
    /// candidate.
    candidacy: Option<u32>,
    /// Three counters of consecutive ticks: for how long this replica could have won an election,
    /// has had no leader, and has had no majority.
    electable: u32,
    leaderless: u32,
    without_majority: u32,
    /// The target of a leadership transfer, and for how many more ticks this replica's heartbeats
    /// announce that target.
    successor: Option<(NodeId, u32)>,
    backoff: ElectionBackoff,
    /// Whether this process is shutting down, and has promised never again to vote or to confirm an
    /// entry.
    clean_shutdown: bool,
}

/// The conditions at one tick that drive the election timers.
#[derive(Clone, Copy)]
pub(crate) struct Outlook {
    pub could_win: bool,
    pub is_leaderless: bool,
    pub has_quorum: bool,
    /// The election timeout: ticks after which a candidate withdraws.
    pub vote_ticks: u32,
}

impl Election {
    pub(crate) fn promised(&self) -> Term {
        self.promised
    }

    pub(crate) fn is_candidate(&self) -> bool {
        self.candidacy.is_some()
    }

    /// Votes for the candidate of `term`, which must be above this replica's current term.
    pub(crate) fn vote(&mut self, term: Term) {
        (self.promised, self.candidacy, self.electable) = (term, None, 0);
    }

    /// Becomes a candidate in `term`, which must be above this replica's current term.
    pub(crate) fn campaign(&mut self, term: Term) {
        (self.promised, self.candidacy, self.electable) = (term, Some(0), 0);
    }

    pub(crate) fn shut_down(&mut self) {
        self.clean_shutdown = true;
    }

    pub(crate) fn has_shut_down(&self) -> bool {
        self.clean_shutdown
    }

    pub(crate) fn end_candidacy(&mut self) {
        self.candidacy = None;
    }

    /// Records that `term` has had a leader. The replica learns that from the leader itself, from a
    /// log entry, or from a copy of a donor.
    ///
    /// This ends the replica's candidacy, which is valid for only one term and one log position. If
    /// its term rose, the candidate would count the votes for that term's leader as its own. If its
    /// position rose, it could beat a replica that has meanwhile let a restarted voter count again.
    /// It would then win with a vote that this voter has forgotten.
    ///
    /// For example, A is a candidate in term (5, A), and gets an entry of term (6, B). Its peers
    /// have voted for (6, B), and now A adopts that term too. If A stayed a candidate, it would see
    /// a majority for its current term, and lead B's term.
    pub(crate) fn learn(&mut self, term: Term) {
        if term.is_elected() {
            (self.promised, self.candidacy) = (self.promised.max(term), None);
        }
    }

    /// Counts the current term as a recent election, which lengthens the election backoff. Each
    /// term counts only once.
    pub(crate) fn count_term(&mut self) {
        self.backoff.note_term(self.promised.counter);
    }

    pub(crate) fn may_campaign(&self) -> bool {
        self.backoff.allows_election()
    }

    pub(crate) fn heartbeat_timeout_ticks(&self) -> u32 {
        self.backoff.heartbeat_timeout_ticks()
    }

    /// The replica to which this replica transfers leadership, or [`NodeId::NONE`].
    pub(crate) fn successor(&self) -> NodeId {
        self.successor.map_or(NodeId::NONE, |(id, _)| id)
    }

    pub(crate) fn name_successor(&mut self, id: Option<NodeId>) {
        self.successor = id.map(|id| (id, HEARTBEAT_TIMEOUT_TICKS));
    }

    pub(crate) fn ticks_electable(&self) -> u32 {
        self.electable
    }

    pub(crate) fn ticks_leaderless(&self) -> u32 {
        self.leaderless
    }

    pub(crate) fn ticks_without_majority(&self) -> u32 {
        self.without_majority
    }

    pub(crate) fn note_leader_gone(&mut self) {
        self.leaderless = 0;
    }

    /// Resets the election timers, because time in which the node did not serve must not count as
    /// waiting for a leader.
    pub(crate) fn restart_waits(&mut self) {
        (self.leaderless, self.without_majority) = (0, 0);
    }

    pub(crate) fn note_new_log(&mut self) {
        self.restart_waits();
        self.electable = 0;
    }

    pub(crate) fn tick(&mut self, outlook: Outlook) {
        // Stop the `electable` timer during the election backoff, so that the best replica keeps
        // its head start. Otherwise all replicas would campaign when the backoff ends, and a leader
        // that has just stepped down could win again and again.
        let is_open = self.may_campaign();
        self.backoff.tick();
        self.candidacy = self
            .candidacy
            .map(|it| it + 1)
            .filter(|it| *it < outlook.vote_ticks);
        self.electable = streak(self.electable, outlook.could_win && is_open);
        self.leaderless = streak(self.leaderless, outlook.is_leaderless);
        self.without_majority = streak(self.without_majority, !outlook.has_quorum);
        self.successor = self
            .successor
            .filter(|_| outlook.is_leaderless)
            .and_then(|(id, ticks)| Some((id, ticks.checked_sub(is_open.into())?)));
    }
}
