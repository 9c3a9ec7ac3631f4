//! Chooses the replica that answers a read: the local rack's replica, unless it is down or has
//! missed writes.
//!
//! In its answer to each probe, every engine reports how many writes its store has missed. A store
//! is stale while a serving replica has missed fewer writes. So a write that all replicas have
//! missed does not redirect any reads.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Classical;
use crate::interface::{LinkId, RunState};
use crate::job::{JobPart, Vote};
use crate::limits::STALE_READ_BYPASS_DURATION;
use crate::link::{Link, Links};
use crate::replicate::context::Context;
use crate::replicate::ordered::Replica;

#[derive(Debug, Default)]
pub(super) struct Staleness {
    /// How many writes the local store had missed at the last check, and when that count last rose.
    missing: u64,
    rose_at: Duration,
    /// Whether reads prefer another rack, because the local store has missed writes.
    is_behind: bool,
    /// The stores that have missed more writes than a serving replica of their token.
    stale: Vec<LinkId>,
}

impl Classical {
    /// How many writes the local store has missed. Under leader-based replication this is 0,
    /// because the leader resends missed writes.
    pub(crate) fn missing_writes(&self, replica: &Replica) -> u64 {
        if replica.holds_store() {
            0
        } else {
            self.numbers.missing()
        }
    }

    /// The number of missed writes as of the last tick. This is the number that peers are told.
    pub(crate) fn reported_missing(&self) -> u64 {
        self.staleness.missing
    }

    pub(super) fn is_stale(&self, node: LinkId) -> bool {
        self.staleness.stale.contains(&node)
    }

    /// Whether another replica may have writes that the local store has missed, including misses
    /// detected since the last tick.
    pub(super) fn lacks_writes(&self) -> bool {
        self.staleness.is_behind
            || self.is_stale(LinkId::STORE)
            || self.numbers.missing() > self.staleness.missing
    }

    pub(super) fn note_stale_stores(&mut self, cx: &Context<'_>, replica: &Replica) {
        let missing = self.missing_writes(replica);
        let own = &mut self.staleness;
        if missing > std::mem::replace(&mut own.missing, missing) {
            own.rose_at = cx.now.since_start;
        }
        // Engines of an older release do not report missed writes. So after a miss here, assume for
        // a while that the other replicas are more up to date.
        let since = cx.now.since_start.saturating_sub(own.rose_at);
        let has_replicas = cx.ring.topology().racks().len() > 1;
        own.is_behind = has_replicas && missing > 0 && since < STALE_READ_BYPASS_DURATION;
        let reports = || {
            let peers = cx.links.iter().filter_map(|(id, link)| {
                Some((id, cx.links.token_of(id)?, link.missing_writes()?))
            });
            peers.chain([(LinkId::STORE, cx.settings.token, missing)])
        };
        if reports().all(|(.., missing)| missing == 0) {
            return self.staleness.stale.clear();
        }
        let mut fewest = BTreeMap::new();
        for (_, token, missing) in
            reports().filter(|(id, ..)| self.is_trusted(cx.links, replica, *id))
        {
            let least = fewest.entry(token).or_insert(missing);
            *least = missing.min(*least);
        }
        let stale = reports()
            .filter(|(_, token, missing)| fewest.get(token).is_some_and(|least| least < missing));
        self.staleness.stale = stale.map(|(id, ..)| id).collect();
    }

    /// The node to read from next. Prefers up-to-date nodes, then serving nodes, then connected
    /// nodes. Among equals the local rack comes first, then the racks after it. Never `except`.
    pub(super) fn best_unasked(
        &self,
        except: Option<LinkId>,
        links: &Links,
        replica: &Replica,
        part: &JobPart,
    ) -> Option<usize> {
        let (votes, own) = (part.votes(), part.question.own);
        let unasked = || {
            (own..votes.len())
                .chain(0..own)
                .filter(|&vote| matches!(votes.get(vote), Some(Vote::Unsent)))
                .filter(|&vote| Some(part.targets[vote]) != except)
        };
        let is_up = |vote: &usize| {
            links
                .get(part.targets[*vote])
                .is_some_and(Link::takes_requests)
        };
        let serves = |vote: &usize| self.is_trusted(links, replica, part.targets[*vote]);
        let is_fresh = |vote: &usize| serves(vote) && !self.is_stale(part.targets[*vote]);
        unasked()
            .find(is_fresh)
            .or_else(|| unasked().find(serves))
            .or_else(|| unasked().find(is_up))
            .or_else(|| unasked().next())
    }

    pub(crate) fn is_trusted(&self, links: &Links, replica: &Replica, target: LinkId) -> bool {
        let own_serves =
            || self.state == RunState::Normal && !self.staleness.is_behind && !replica.lags();
        (target != LinkId::STORE || own_serves()) && links.get(target).is_some_and(Link::is_trusted)
    }
}
