//! Tracks the comparison of keys that must repair a token's replicas first, if an operation could
//! otherwise lose writes that a majority has acknowledged.
//!
//! A comparison repairs keys, but does not update the sequence numbers of received writes, so the
//! gaps in those numbers remain. To tell which gaps are already repaired, each run of a comparison
//! (a *round*) has a label, its *basis*. The basis consists of a digest of the gaps and the number
//! of the attempt. The comparing node reports the basis, so it survives a restart of the operator.

use dynomite_api::Token;
use dynomite_api::contract::CompareRound;

use super::{Node, Ring};
use crate::spec::Cluster;

/// How many comparisons may fail. After that, nodes copy an incomplete replica rather than stay behind for ever.
const ATTEMPTS: u32 = 6;

/// The reason with which a comparison ends if the operator withdraws its request.
pub(crate) const WITHDRAWN: &str = "Withdrawn";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// The voting replicas have equal keys, and the reference (the replica that the others would
    /// copy) has missed no write since the comparison.
    Done,
    Due,
    /// Comparisons are turned off, a node cannot compare, or too many attempts have failed.
    Impossible,
}

impl<'a> Ring<'a> {
    /// The replicas whose keys are compared. Non-voting racks are left out: they acknowledge no
    /// writes, so their values must not outvote those of a quorum.
    pub(crate) fn ready_voters(&self, token: Token) -> impl Iterator<Item = &Node<'a>> {
        let votes = |it: &&Node<'a>| it.ready() && self.sync.votes(it);
        self.holders(token).filter(votes)
    }

    pub(crate) fn comparison(&self, cluster: &Cluster, token: Token) -> Comparison {
        let gaps = self.sync.holdings(token).map(|it| it.gaps.as_str());
        let rounds = self.holders(token).filter_map(last_round);
        let mut complete = rounds.filter(|it| found_all_equal(it)).filter_map(basis);
        if complete.any(|(compared, _)| Some(compared) == gaps) {
            return Comparison::Done;
        }
        let voters: Vec<_> = self.ready_voters(token).collect();
        let compare = &cluster.spec.compare;
        let is_possible = compare.enabled
            && compare.repair
            && self.served_since.is_some()
            && voters.len() > 1
            && voters.iter().all(|it| it.comparison().is_some())
            && (attempt(last_round(voters[0])) <= ATTEMPTS || !cluster.gives_up_by_timer());
        if is_possible {
            Comparison::Due
        } else {
            Comparison::Impossible
        }
    }
}

pub(super) fn last_round<'a>(node: &Node<'a>) -> Option<&'a CompareRound> {
    node.comparison()?.last.as_ref()
}

/// The label (basis) of the comparison that follows `last`: the digest of the missed writes, and
/// the attempt number.
pub(crate) fn next_basis(gaps: &str, last: Option<&CompareRound>) -> String {
    format!("{gaps} {}", attempt(last))
}

/// Parses a comparison's label (basis) into the digest of the missed writes and the attempt number.
/// Returns `None` for a routine comparison.
pub(crate) fn basis(round: &CompareRound) -> Option<(&str, u32)> {
    let (gaps, attempt) = round.basis.split_once(' ')?;
    Some((gaps, attempt.parse().ok()?))
}

/// The attempt number of the comparison that follows `last`.
pub(crate) fn attempt(last: Option<&CompareRound>) -> u32 {
    let failed = last.filter(|it| !found_all_equal(it));
    let Some((last, (_, count))) = failed.and_then(|last| Some((last, basis(last)?))) else {
        return 1;
    };
    // Do not count the last comparison as a failed attempt if it only reached its limit of repaired
    // keys. Nor does it count if the operator withdrew it, because a single lost report can cause
    // that.
    let goes_on = match &last.broken {
        Some(broken) => broken.reason == WITHDRAWN,
        None => last.found.more && last.found.repaired > 0,
    };
    let counts = last.finished_at.is_some() && !goes_on;
    count.saturating_add(u32::from(counts)).max(1)
}

/// Whether a comparison has checked all keys, and has left no difference between the replicas.
fn found_all_equal(round: &CompareRound) -> bool {
    let found = &round.found;
    round.finished_at.is_some() && round.broken.is_none() && !found.more && found.left == 0
}
