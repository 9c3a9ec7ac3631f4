//! Raft's current term, vote and election timers. [`rules::election`](crate::rules::election) decides when they change.

mod backoff;

use dynomite_protocol::order::Term;

use self::backoff::ElectionBackoff;
use crate::interface::{NodeId, streak};
use crate::limits::SILENT;

/// A replica's promise, its candidacy, and the timers of both.
#[derive(Debug, Clone, Default)]
pub(crate) struct Election {
    /// Raft's current term and vote in one, because a term names its candidate. It only grows.
    promised: Term,
    /// Ticks since it began to ask for votes in the promised term.
    candidacy: Option<u32>,
    /// Ticks for which it could have won an election, has had no leader, and no majority.
    electable: u32,
    leaderless: u32,
    without_majority: u32,
    /// The replica that should lead next, and for how many more ticks that is said.
    successor: Option<(NodeId, u32)>,
    backoff: ElectionBackoff,
    /// This start has promised never to vote or confirm again.
    clean_shutdown: bool,
}

/// What held at one tick.
#[derive(Clone, Copy)]
pub(crate) struct Outlook {
    pub could_win: bool,
    pub is_leaderless: bool,
    pub has_quorum: bool,
    /// Ticks after which a candidate gives up.
    pub vote_ticks: u32,
}

impl Election {
    pub(crate) fn promised(&self) -> Term {
        self.promised
    }

    pub(crate) fn is_candidate(&self) -> bool {
        self.candidacy.is_some()
    }

    /// Votes for the candidate of a term above the promised one.
    pub(crate) fn vote(&mut self, term: Term) {
        (self.promised, self.candidacy, self.electable) = (term, None, 0);
    }

    /// Asks for votes in a term above the promised one.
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

    /// Learns of a term that has had a leader, from that leader, from an entry or from a copy.
    ///
    /// That ends a candidacy, which is for one term and one position. With a later promise, the
    /// candidate would count the votes for that term's leader as its own. With a later position, it
    /// could win over a replica that has meanwhile admitted one of its restarted voters.
    ///
    /// For example, A is a candidate in (5, A), and gets an entry of (6, B). Its peers promise (6, B), and now
    /// so does A. If A stayed a candidate, it would find a majority for its promise, and lead B's term.
    pub(crate) fn learn(&mut self, term: Term) {
        if term.is_elected() {
            (self.promised, self.candidacy) = (self.promised.max(term), None);
        }
    }

    /// Counts the promised term as a recent election, once.
    pub(crate) fn count_term(&mut self) {
        self.backoff.note_term(self.promised.counter);
    }

    pub(crate) fn may_campaign(&self) -> bool {
        self.backoff.allows_election()
    }

    pub(crate) fn patience(&self) -> u32 {
        self.backoff.patience()
    }

    /// The replica that this replica has resigned for, or [`NodeId::NONE`].
    pub(crate) fn successor(&self) -> NodeId {
        self.successor.map_or(NodeId::NONE, |(id, _)| id)
    }

    pub(crate) fn name_successor(&mut self, id: Option<NodeId>) {
        self.successor = id.map(|id| (id, SILENT));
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

    /// Time on standby does not count as waiting for a leader.
    pub(crate) fn restart_waits(&mut self) {
        (self.leaderless, self.without_majority) = (0, 0);
    }

    pub(crate) fn note_new_log(&mut self) {
        self.restart_waits();
        self.electable = 0;
    }

    pub(crate) fn tick(&mut self, outlook: Outlook) {
        // The best replica keeps its head start through the pause between two elections. Otherwise all replicas
        // would campaign at its end, and a leader that has handed over could win again and again.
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
