//! A majority vote decides which value of a key wins when replicas differ.

use dynomite_api::contract::{Coverage, FieldExpiry, KeyVote, Merge};

/// Expiry times that differ by no more than this count as equal. When engines replicate a relative
/// TTL, each replica counts it from a different moment.
const EXPIRY_MARGIN_MS: u64 = 5_000;

/// The result of comparing one key across the replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Same,
    /// The winning value cannot be decided now, for example because a replica's state of the key is
    /// unknown.
    Unclear,
    /// The replica at `winner` has the winning value. The replicas at `losers` have other values.
    Differ {
        winner: usize,
        losers: Vec<usize>,
    },
}

/// The vote of a replica that does not have the key. The replica abstains if `may_have_lost` is
/// true, which means that its store evicts keys or holds only a partial copy.
pub fn vote_without_key(may_have_lost: bool) -> KeyVote {
    if may_have_lost {
        KeyVote::Abstains
    } else {
        KeyVote::Absent
    }
}

/// Decides which value of a key wins. `votes` has each replica's state of the key, in order of
/// precedence.
///
/// The vote of more than half of the replicas wins, even if it says that the key is absent. Without
/// a majority, it is unknown whether a write or a deletion came last. The first replica that has
/// the key then wins, because a key that was wrongly kept can still be deleted. A replica that may
/// have lost the key has no vote and is not changed.
pub fn verdict(votes: &[KeyVote]) -> Verdict {
    if votes.contains(&KeyVote::Unknown) || votes.contains(&KeyVote::Changing) {
        return Verdict::Unclear;
    }
    let counting = |at: &usize| votes[*at] != KeyVote::Abstains;
    let having: Vec<usize> = (0..votes.len()).filter(counting).collect();
    let agreeing = |with: usize| {
        let agree = having.iter().filter(|at| same(&votes[**at], &votes[with]));
        agree.count()
    };
    // Try every vote as the reference, because `same` is not transitive: it tolerates small
    // differences in expiry times.
    if having.is_empty() || having.iter().any(|at| agreeing(*at) == having.len()) {
        return Verdict::Same;
    }
    let majority = having.iter().find(|at| has_majority(votes, **at));
    let valued = |at: &&usize| matches!(votes[**at], KeyVote::Value { .. });
    let winner = majority.or_else(|| having.iter().find(valued));
    let Some(&winner) = winner else {
        return Verdict::Unclear;
    };
    let differs = |at: &usize| !same(&votes[*at], &votes[winner]);
    Verdict::Differ {
        winner,
        losers: having.iter().copied().filter(differs).collect(),
    }
}

/// Chooses the replica from which the leader takes a key's state (a value, or absence) when it
/// merges diverged replicas. Returns `None` if the leader keeps its own state. `votes[0]` is the
/// leader's vote.
///
/// A state wins if at least `merge.deciding` replicas share it. Otherwise the leader keeps its
/// value, because it has missed the fewest writes. If the leader does not have the key, it takes
/// another replica's value, because a key that was wrongly kept can still be deleted.
pub fn merge_source(votes: &[KeyVote], merge: Merge) -> Option<usize> {
    let own = votes.first().filter(|own| **own != KeyVote::Unknown)?;
    let has_value = |vote: &KeyVote| matches!(vote, KeyVote::Value { .. });
    let decides = |vote: &KeyVote| {
        let agreeing = votes.iter().filter(|other| same(vote, other)).count();
        (has_value(vote) || *vote == KeyVote::Absent) && agreeing >= merge.deciding
    };
    let source = match votes.iter().position(decides) {
        Some(source) => source,
        None if *own == KeyVote::Absent => votes.iter().position(has_value)?,
        None => return None,
    };
    (!same(own, &votes[source])).then_some(source)
}

/// Whether more than half of the replicas have the same state of the key as the replica at `at`.
pub fn has_majority(votes: &[KeyVote], at: usize) -> bool {
    votes.iter().filter(|it| same(it, &votes[at])).count() * 2 > votes.len()
}

/// Whether the expiry times of a hash's fields count as equal. Clock skew shifts all of a replica's
/// times, so a small shift is tolerated. Without a shift, each field's time must be equal.
fn same_field_expiry(left: Option<FieldExpiry>, right: Option<FieldExpiry>) -> bool {
    let is_shifted = left.zip(right).is_some_and(|(left, right)| {
        let shift = left
            .earliest
            .abs_diff(right.earliest)
            .max(left.latest.abs_diff(right.latest));
        (1..=EXPIRY_MARGIN_MS).contains(&shift)
    });
    left == right || is_shifted
}

/// Whether two replicas' states of a key (their *votes*) count as equal.
pub fn same(left: &KeyVote, right: &KeyVote) -> bool {
    match (left, right) {
        (
            KeyVote::Value {
                digest,
                expires_at,
                detail,
            },
            KeyVote::Value {
                digest: other,
                expires_at: at,
                detail: theirs,
            },
        ) => {
            let near = match (expires_at, at) {
                (Some(left), Some(right)) => left.abs_diff(*right) <= EXPIRY_MARGIN_MS,
                (left, right) => left == right,
            };
            near && match (detail.coverage, theirs.coverage) {
                (Coverage::Outline, _) => other.starts_with(digest),
                (_, Coverage::Outline) => digest.starts_with(other),
                _ => digest == other && same_field_expiry(detail.field_expiry, theirs.field_expiry),
            }
        }
        (left, right) => left == right,
    }
}
