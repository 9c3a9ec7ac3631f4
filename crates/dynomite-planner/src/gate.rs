//! Checks, before a replica's data is discarded, whether some acknowledged writes would then be on
//! no replica.
//!
//! This check is called the gate. It sees the replicas of one token, and groups of writes. A
//! group consists of writes that are all on the same replicas:
//!
//! ```text
//!             a       b        c
//! 20 writes   Has     Has      Missed    a quorum may have acknowledged them
//!  3 writes   Missed  Missed   Has       acknowledged at DC_ONE at most
//! fate        Stays   Leaves   Copies(a) -> only the 3 writes are at risk
//! ```
//!
//! A step removes replicas, or replaces their data with a copy of another replica. There is no
//! record of which replicas acknowledged a write. So a write that a quorum has acknowledged must
//! still be on at least half of the voters after each step. Otherwise the check for the next step
//! would mistake it for a write that never reached a quorum.
//!
//! `safety/writes` describes each step in these terms, and decides what to do about a risk.

use std::cmp::Reverse;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    /// Whether the replica's rack counts for quorums.
    pub(crate) votes: bool,
    /// Whether the replica's rack is in the spec.
    pub(crate) is_declared: bool,
}

/// Whether a replica has a group of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hold {
    Has,
    /// The writes are in flight to the replica, on a connection that works.
    Coming,
    /// The replica is missing the writes, and has lost its connection to the node that received
    /// them from the client. The writes may still arrive.
    InDoubt,
    Missed,
    /// The replica does not report its writes, so it may have them.
    Unknown,
}

impl Hold {
    pub(crate) fn gets(self) -> bool {
        matches!(self, Self::Has | Self::Coming)
    }

    pub(crate) fn lacks(self) -> bool {
        matches!(self, Self::InDoubt | Self::Missed)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Writes {
    pub(crate) count: u64,
    /// For each replica, whether it has these writes.
    pub(crate) holds: Vec<Hold>,
}

/// What happens to a replica's data in the operation that is being checked, or in an operation that
/// is already running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Stays,
    Leaves,
    /// Its data is replaced by a copy of the present data of the replica with this index.
    Copies(usize),
}

/// Describes how an operation that discards replicas' data could lose a set of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Risk {
    /// Whether a quorum may have acknowledged the writes.
    pub(crate) of_quorum: bool,
    /// The index of a replica whose data is kept, and at which the writes may still arrive.
    pub(crate) in_doubt: Option<usize>,
}

/// The risk of losing a set of writes if each replica is kept, removed or overwritten as `fates`
/// says. `holds` says which replicas have the writes. `None` if there is no risk.
pub(crate) fn risk(replicas: &[Replica], holds: &[Hold], fates: &[Fate]) -> Option<Risk> {
    let all = || 0..replicas.len();
    let source = |x: usize| match fates[x] {
        Fate::Stays => Some(x),
        Fate::Leaves => None,
        Fate::Copies(donor) => Some(donor),
    };
    let keeps = |x: usize| source(x).is_some_and(|it| holds[it].gets());
    let voters =
        |is: &dyn Fn(usize) -> bool| all().filter(|x| replicas[*x].votes && is(*x)).count();
    let gives_up = |x: usize| fates[x] != Fate::Stays;

    let loses_quorum = unknown_holders(replicas, holds).is_some_and(|needed| {
        // Some replicas do not report whether they have the writes. Assume the worst: that those of
        // them which have the writes are exactly those which discard their data.
        let unknown = needed.saturating_sub(voters(&|x| holds[x] == Hold::Unknown && gives_up(x)));
        let is_held = unknown > 0 || all().any(keeps);
        !is_held || voters(&keeps) + unknown < half(voters(&|x| source(x).is_some()))
    });
    let may_drop = |x: usize| gives_up(x) && matches!(holds[x], Hold::Has | Hold::Unknown);
    (loses_quorum || all().any(may_drop) && !all().any(keeps)).then(|| Risk {
        of_quorum: loses_quorum,
        in_doubt: all()
            .filter_map(source)
            .find(|it| holds[*it] == Hold::InDoubt),
    })
}

pub(crate) fn may_be_of_quorum(replicas: &[Replica], holds: &[Hold]) -> bool {
    unknown_holders(replicas, holds).is_some()
}

/// The number of voters in the state `Unknown` that must have these writes, supposing that a quorum
/// has acknowledged them. `None` if there are too few such voters, so that no quorum can have the
/// writes.
fn unknown_holders(replicas: &[Replica], holds: &[Hold]) -> Option<usize> {
    let voters = |is: fn(Hold) -> bool| voters(replicas, holds, is);
    let needed = half(voters(|_| true)).saturating_sub(voters(Hold::gets));
    (needed <= voters(|it| it == Hold::Unknown)).then_some(needed)
}

fn voters(replicas: &[Replica], holds: &[Hold], is: fn(Hold) -> bool) -> usize {
    let pairs = replicas.iter().zip(holds);
    pairs.filter(|(it, hold)| it.votes && is(**hold)).count()
}

/// The smallest number of replicas that may have been a quorum. With an even number of voters that
/// is exactly half, because half may have been a majority before a rack was added or removed.
fn half(voters: usize) -> usize {
    voters.div_ceil(2)
}

/// Chooses the *reference*, the replica that the other replicas should copy. It is the candidate
/// with which the fewest writes are lost.
pub(crate) fn reference(
    replicas: &[Replica],
    writes: &[Writes],
    candidates: impl Iterator<Item = usize>,
) -> Option<usize> {
    let of_majority =
        |it: &[Hold]| 2 * voters(replicas, it, Hold::gets) > voters(replicas, it, |_| true);
    candidates.min_by_key(|x| {
        let lacks = |matters: &dyn Fn(&[Hold]) -> bool| {
            let lacking = writes.iter().filter(|it| it.holds[*x].lacks());
            let lacking = lacking.filter(|it| matters(&it.holds));
            lacking.fold(0_u64, |sum, it| sum.saturating_add(it.count))
        };
        let (total, of_quorum) = (
            lacks(&|_| true),
            lacks(&|it| may_be_of_quorum(replicas, it)),
        );
        let is_alike = |y: usize| {
            let mut holds = writes.iter().map(|it| (it.holds[*x], it.holds[y]));
            holds.all(|(own, other)| other != Hold::Unknown && own.lacks() == other.lacks())
        };
        let alike = (0..replicas.len()).filter(|y| is_alike(*y)).count();
        (
            // Avoid a non-voter that is missing writes, because it would never get them: the
            // comparison of replicas' data repairs only voters.
            total > 0 && !replicas[*x].votes,
            lacks(&of_majority),
            (of_quorum > 0, total > 0),
            // Prefer a replica whose rack stays in the spec. Once the other racks are removed, the
            // remaining replicas may not reveal that a majority had certain writes.
            !replicas[*x].is_declared,
            (of_quorum, Reverse(alike), total),
        )
    })
}

#[cfg(test)]
mod tests;
