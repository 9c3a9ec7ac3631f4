//! Keeps the log positions that the replicas of one token have reported to this node, to answer
//! `WAIT`.

use std::collections::BTreeSet;
use std::time::Duration;

use dynomite_order::{Ancestry, Cursor, Holding};

use crate::interface::{LinkId, Now, SessionId};
use crate::limits::{HOLDING_REPORT_TTL, HOLDING_REPORT_WINDOW, TICK};

/// How many replicas have a given set of writes, as `WAIT` and `WAITAOF` report it. The leader
/// counts as Redis' primary.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Reached {
    pub followers: usize,
    pub is_leader_synced: bool,
    pub synced_followers: usize,
}

impl Reached {
    pub(super) fn least(self, other: Self) -> Self {
        Self {
            followers: self.followers.min(other.followers),
            is_leader_synced: self.is_leader_synced && other.is_leader_synced,
            synced_followers: self.synced_followers.min(other.synced_followers),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Group {
    ancestry: Ancestry,
    committed: Option<Cursor>,
    /// When the replicas were last asked for their log positions, and the ring map's epoch (its
    /// version number) at that time.
    asked: Option<(Duration, u64)>,
    reports: Vec<(LinkId, Duration, Holding)>,
    /// The clients to wake when the next report arrives.
    listeners: BTreeSet<SessionId>,
}

impl Group {
    pub(super) fn ancestry(&self) -> &Ancestry {
        &self.ancestry
    }

    pub(super) fn learn(&mut self, holding: &Holding) {
        self.ancestry.learn(holding.terms.iter().copied());
        if !self.has_committed(holding.committed) {
            self.committed = Some(holding.committed);
        }
    }

    pub(super) fn has_committed(&self, entry: Cursor) -> bool {
        self.committed
            .is_some_and(|end| self.ancestry.includes(end, entry))
    }

    /// Drops stale reports. Returns whether the replicas must be asked again.
    pub(super) fn renew(&mut self, now: Now, epoch: u64, listener: Option<SessionId>) -> bool {
        let now = now.since_start;
        let asked = self.asked.filter(|it| it.1 == epoch).map(|it| it.0);
        // Drop the reports from before this `WAIT`, so that it does not count a replica that has
        // failed since.
        if asked.is_none_or(|at| listener.is_some() && now >= at + HOLDING_REPORT_WINDOW) {
            self.reports.clear();
        }
        self.reports
            .retain(|(_, at, _)| now < *at + HOLDING_REPORT_TTL);
        self.listeners.extend(listener);
        let is_due = asked.is_none_or(|at| now >= at + TICK);
        if is_due {
            self.asked = Some((now, epoch));
        }
        is_due
    }

    /// Stores a replica's report. Returns the clients to wake.
    pub(super) fn take_report(
        &mut self,
        now: Now,
        from: LinkId,
        holding: Option<Holding>,
    ) -> BTreeSet<SessionId> {
        self.forget_replica(from);
        if let Some(holding) = holding {
            self.learn(&holding);
            self.reports.push((from, now.since_start, holding));
        }
        std::mem::take(&mut self.listeners)
    }

    pub(super) fn forget_replica(&mut self, replica: LinkId) {
        self.reports.retain(|(it, ..)| *it != replica);
    }

    pub(super) fn forget_client(&mut self, id: SessionId) {
        self.listeners.remove(&id);
    }

    fn holdings(&self) -> impl Iterator<Item = &Holding> {
        self.reports.iter().map(|(.., holding)| holding)
    }

    fn leader(&self) -> Option<&Holding> {
        let leaders = self.holdings().filter(|it| it.is_elected_leader);
        leaders.max_by_key(|it| it.executed.entry)
    }

    pub(super) fn follows_home(&self) -> bool {
        self.leader().is_none() && self.holdings().any(|it| it.is_reader)
    }

    /// A log entry at or after everything that was committed when a rescale last moved keys. This
    /// is the leader's last executed entry, provided that a majority has reported the leader's term
    /// since the keys moved. The majority proves that no newer leader had committed anything by
    /// then.
    pub(super) fn end(&self, majority: usize) -> Option<Cursor> {
        let end = self.leader()?.executed;
        let agrees = |it: &&Holding| it.counts && it.executed.entry.term == end.entry.term;
        let agreeing = self.holdings().filter(agrees).count();
        (agreeing >= majority).then_some(end)
    }

    /// The first of `entries` that the current leader's log is not known to contain. The followers
    /// of a deposed leader may still have that entry.
    pub(super) fn first_lacking(&self, entries: &[Cursor]) -> Option<Cursor> {
        let readers = self.holdings().filter(|it| it.is_reader);
        let newest = self
            .leader()
            .or_else(|| readers.max_by_key(|it| it.executed.entry))?;
        let lacks = |entry: &Cursor| !self.ancestry.includes(newest.executed, *entry);
        entries.iter().copied().find(lacks)
    }

    /// Counts the replicas that have all these log entries.
    pub(super) fn count(&self, entries: &[Cursor]) -> Reached {
        let has_all = |it: &&Holding| {
            entries
                .iter()
                .all(|entry| self.ancestry.includes(it.executed, *entry))
        };
        let holders = || self.holdings().filter(has_all);
        // Subtract one replica, because `WAIT` does not count the primary. Do so even while no
        // leader is reachable.
        let followers = holders().count().saturating_sub(1);
        let synced = holders().filter(|it| it.is_synced && !it.is_elected_leader);
        Reached {
            followers,
            is_leader_synced: self.leader().filter(has_all).is_some_and(|it| it.is_synced),
            synced_followers: synced.count().min(followers),
        }
    }
}
