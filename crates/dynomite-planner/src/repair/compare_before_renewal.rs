//! If no replica of a token has all writes, the token is compared before any of its nodes is
//! renewed. A copy would lose the writes that the donor lacks.
//!
//! ```text
//!  scattered writes --all of the token ready--> ordered --ended well, nothing missed since--> renewal
//!                        ^                         |
//!                        `--broken off, or left----+--ATTEMPTS came to nothing--> renewal, with a loss
//! ```

use std::collections::BTreeSet;

use dynomite_api::Token;
use dynomite_api::contract::CompareRound;
use jiff::{SignedDuration, Timestamp};

use super::when_to_compare::{
    AGAIN, CALM, NextComparison, Replicas, after, choose, ended, is_taken, replicas, report_of,
};
use crate::digest;
use crate::observed::Observed;
use crate::restore::restore_queue::in_the_way;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// How many comparisons may fail before a renewal. After that, nodes copy an incomplete replica
/// rather than stay behind for ever.
const ATTEMPTS: u32 = 6;

/// Schedules comparisons for tokens with scattered writes. Their nodes stay behind until the
/// comparison has ended, so it waits only for the state of its own token.
pub(super) fn before_renewal(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    now: Timestamp,
) -> NextComparison {
    let compare = &cluster.spec.compare;
    if !compare.enabled || !compare.repair || ring.served_since.is_none() {
        return NextComparison::default();
    }
    let knows_none = |node: &Node<'_>| node.report.is_ok() && report_of(node).is_none();
    let mut first = BTreeSet::new();
    let mut all = Vec::new();
    for token in &ring.tokens.by_ordinal {
        let Some(scattered) = scattered(ring, *token) else {
            continue;
        };
        if ring.holders(*token).any(knows_none) {
            continue;
        }
        let of = replicas(ring, *token).map(|of| Replicas {
            scattered: Some(scattered),
            ..of
        });
        if of.as_ref().is_some_and(Replicas::have_gone_first) {
            continue;
        }
        first.insert(*token);
        all.extend(of.filter(|of| of.are_at_rest(cluster, observed, ring)));
    }
    NextComparison {
        first,
        ..choose(cluster, &all, now)
    }
}

/// A digest of a token's scattered writes, if any. Another missed write changes the digest; a
/// renewal does not.
fn scattered(ring: &Ring<'_>, token: Token) -> Option<String> {
    let found = ring.levels.scattered(token)?;
    let mut holders = ring.holders(token);
    let reference = holders.find(|node| node.name == found.reference)?;
    let since = reference.heard()?.proof.since;
    Some(digest(&(&found.reference, since, found.lacks)))
}

impl Replicas<'_, '_> {
    /// Whether the replicas can be compared although nodes are behind: all serve and take writes,
    /// and there is no partition, backup or restore.
    fn are_at_rest(&self, cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.all(|node| node.ready() && !node.refuses_writes())
            && ring.levels.all_cut_off().next().is_none()
            && !is_taken(observed, |token| token == self.token)
            && in_the_way(cluster, observed).is_none()
    }

    /// Whether a renewal may start: a comparison completed after the last missed write, or too many
    /// attempts failed.
    fn have_gone_first(&self) -> bool {
        let last = self.last().filter(|last| is_whole(last));
        let compared = last.and_then(attempt).map(|(scattered, _)| scattered);
        let level = compared.is_some() && compared == self.scattered.as_deref();
        level || self.attempt() > ATTEMPTS
    }

    /// The number of the next attempt before a renewal. The leader reports the count with its last
    /// round, so the count survives a restart of the operator.
    pub(super) fn attempt(&self) -> u32 {
        let last = self.last();
        let Some((last, (_, count))) = last.and_then(|last| Some((last, attempt(last)?))) else {
            return 1;
        };
        // A round that reached its repair limit continues, and is no failed attempt.
        let goes_on = last.broken.is_none() && last.found.more && last.found.repaired > 0;
        let counts = last.finished_at.is_some() && !goes_on;
        count.saturating_add(u32::from(counts))
    }

    /// When a round before a renewal is due: at once, or after a pause if the last round failed.
    pub(super) fn due_before_renewal(&self, interval: SignedDuration) -> Timestamp {
        let Some(last) = self.last().filter(|last| attempt(last).is_some()) else {
            return Timestamp::UNIX_EPOCH;
        };
        let pause = if last.broken.is_some() {
            interval.min(AGAIN)
        } else if last.found.more {
            SignedDuration::ZERO
        } else {
            interval.min(CALM)
        };
        after(last.finished_at.unwrap_or(last.started_at), pause)
    }
}

/// The scattered writes and the attempt of a round before a renewal; `None` for any other round.
fn attempt(round: &CompareRound) -> Option<(&str, u32)> {
    let (scattered, attempt) = round.basis.split_once(' ')?;
    Some((scattered, attempt.parse().ok()?))
}

/// Whether a round has seen all keys, and left none different.
fn is_whole(round: &CompareRound) -> bool {
    let found = &round.found;
    round.finished_at.is_some() && round.broken.is_none() && !found.more && found.left == 0
}

/// Whether a comparison of the token completed after the last missed write. Then a copy loses
/// nothing that a majority had.
pub(crate) fn has_gone_first(ring: &Ring<'_>, token: Token) -> bool {
    let leader = ring.holders(token).next();
    let last = leader.and_then(ended);
    let compared = last.filter(|last| is_whole(last)).and_then(attempt);
    compared.is_some_and(|(of, _)| scattered(ring, token).is_none_or(|now| now == of))
}
