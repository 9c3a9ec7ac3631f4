//! Which replica answers a read: that of the own rack, unless it is away or lacks writes.
//!
//! Every engine reports with each probe how many writes its store lacks. A store is stale while a
//! serving replica lacks fewer. A write that all replicas lack therefore moves no read.

use std::collections::BTreeMap;

use crate::engine::Engine;
use crate::job_and_merge::{JobId, JobPart};
use crate::limits::BEHIND_MAX;
use crate::link::Link;
use crate::now::Now;
use crate::output::LinkId;
use crate::quorum_verdict::Vote;
use crate::run_state::RunState;

/// Prefixes of errors that mean: this node did not execute the request, and another node may.
const ELSEWHERE: &[&[u8]] = &[
    b"-ERR Dynomite: Dynomite's current state",
    b"-ERR Dynomite: Too many requests in flight",
    b"-ERR Peer: ",
    b"-ERR Storage: ",
    b"-LOADING",
    b"-MASTERDOWN",
    b"-NOAUTH",
    b"-NOPERM",
    b"-READONLY",
    b"-BUSY ",
    b"-TRYAGAIN",
];

impl Engine {
    /// How many writes the local store lacks. With one order, its leader sends them.
    pub(crate) fn missing_writes(&self) -> u64 {
        if self.replica.holds_store() {
            return 0;
        }
        self.numbers.missing()
    }

    pub(crate) fn note_stale_stores(&mut self, now: Now) {
        let missing = self.missing_writes();
        if missing > self.lacks.0 {
            self.lacks.1 = now.since_start;
        }
        self.lacks.0 = missing;
        // Engines of an earlier release report nothing: for a while they are presumed better.
        let since = now.since_start.saturating_sub(self.lacks.1);
        let has_replicas = self.topology.racks().len() > 1;
        self.is_behind = has_replicas && missing > 0 && since < BEHIND_MAX;
        if let Some(store) = self.link_mut(LinkId::STORE) {
            store.missing = Some(missing);
        }
        let reports = || {
            self.link_ids()
                .filter_map(|id| Some((id, self.token_of(id)?, self.link(id)?.missing?)))
        };
        let mut fewest = BTreeMap::new();
        for (_, token, missing) in reports().filter(|(id, ..)| self.is_trusted(*id)) {
            let least = fewest.entry(token).or_insert(missing);
            *least = missing.min(*least);
        }
        let stale = reports()
            .filter(|(_, token, missing)| fewest.get(token).is_some_and(|least| least < missing));
        self.stale = stale.map(|(id, ..)| id).collect();
    }

    /// The node to read from next. Prefers up-to-date nodes, then serving nodes, then connected
    /// nodes. Among equals the local rack comes first, then the racks after it.
    pub(crate) fn best_unasked(&mut self, job: JobId, index: usize) -> Option<usize> {
        let part = self.job_part(job, index)?;
        let count = part.votes.len();
        let own = part.question.own;
        let in_order = || {
            (0..count)
                .map(|offset| (own + offset) % count)
                .filter(|&vote| part.votes[vote] == Vote::Unsent)
        };
        let up = |target: LinkId| self.link(target).is_some_and(Link::takes_requests);
        let fresh = |target: LinkId| self.is_trusted(target) && !self.stale.contains(&target);
        if matches!(part.votes.get(own), Some(Vote::Unsent)) && fresh(part.targets[own]) {
            return Some(own);
        }
        let best = in_order()
            .find(|&vote| fresh(part.targets[vote]))
            .or_else(|| in_order().find(|&vote| self.is_trusted(part.targets[vote])))
            .or_else(|| in_order().find(|&vote| up(part.targets[vote])))
            .or_else(|| in_order().next())?;
        if best != own {
            self.counters.read_failover_requests += 1;
        }
        Some(best)
    }

    pub(crate) fn are_served(&self, parts: &[JobPart]) -> bool {
        let is_served = |part: &JobPart| part.targets.iter().any(|id| self.is_trusted(*id));
        parts.iter().all(is_served)
    }

    pub(crate) fn is_trusted(&self, target: LinkId) -> bool {
        let own_serves = self.state == RunState::Normal && !self.is_behind && !self.replica.lags();
        let serves = target != LinkId::STORE || own_serves;
        serves && self.link(target).is_some_and(Link::is_trusted)
    }
}

/// Whether a reply says that the node did not execute the request and another one may.
pub(crate) fn is_refusal(reply: &[u8]) -> bool {
    reply.first() == Some(&b'-') && ELSEWHERE.iter().any(|text| reply.starts_with(text))
}
