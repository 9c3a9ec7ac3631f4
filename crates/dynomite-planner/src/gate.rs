//! The one question before data is given up: which acknowledged writes would no replica have afterwards?
//!
//! The gate sees the replicas of one token, and groups of writes that the same replicas have:
//!
//! ```text
//!             a       b        c
//! 20 writes   Has     Has      Missed    a quorum may have acknowledged them
//!  3 writes   Missed  Missed   Has       acknowledged at DC_ONE at most
//! fate        Stays   Leaves   Copies(a) -> only the 3 writes are at risk
//! ```
//!
//! Nothing remembers who has acknowledged a write. So half of the voters must keep a quorum's write, or
//! the next step would take it for a write that has failed.
//!
//! `safety/writes` describes each step in these terms, and decides what a risk leads to.

use std::cmp::Reverse;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    /// Whether its rack counts for quorums.
    pub(crate) votes: bool,
    /// Whether its rack is in the spec.
    pub(crate) is_declared: bool,
}

/// Whether a replica has a group of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hold {
    Has,
    /// They are in flight on a connection that works.
    Coming,
    /// It lacks them, and has lost its connection to their coordinator. They may still arrive.
    InDoubt,
    Missed,
    /// The replica does not say, and may have them.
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
    /// One for each replica.
    pub(crate) holds: Vec<Hold>,
}

/// What a step, together with the steps under way, does to the data of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Stays,
    Leaves,
    /// Its data is replaced by the present data of this replica.
    Copies(usize),
}

/// A step may lose a group of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Risk {
    /// Whether a quorum may have acknowledged the writes.
    pub(crate) of_quorum: bool,
    /// A replica whose data stays, and at which the writes may still arrive.
    pub(crate) in_doubt: Option<usize>,
}

/// Whether these fates may lose a group of writes.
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
        // At worst, the unknown holders are the replicas that give up their data.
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

/// How many unknown voters must have these writes if a quorum has acknowledged them; `None` if too few are unknown.
fn unknown_holders(replicas: &[Replica], holds: &[Hold]) -> Option<usize> {
    let voters = |is: fn(Hold) -> bool| voters(replicas, holds, is);
    let needed = half(voters(|_| true)).saturating_sub(voters(Hold::gets));
    (needed <= voters(|it| it == Hold::Unknown)).then_some(needed)
}

fn voters(replicas: &[Replica], holds: &[Hold], is: fn(Hold) -> bool) -> usize {
    let pairs = replicas.iter().zip(holds);
    pairs.filter(|(it, hold)| it.votes && is(**hold)).count()
}

/// The least quorum. Of an even number of voters, half were a majority before a rack came or went.
fn half(voters: usize) -> usize {
    voters.div_ceil(2)
}

/// The candidate that the other replicas copy, because that loses the least.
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
            // A comparison repairs only voters.
            total > 0 && !replicas[*x].votes,
            lacks(&of_majority),
            (of_quorum > 0, total > 0),
            // When racks have gone, the rest may no longer show that these racks had the majority's writes.
            !replicas[*x].is_declared,
            (of_quorum, Reverse(alike), total),
        )
    })
}

#[cfg(test)]
mod tests;
