//! Chooses the *goal* of a rescale: which *group* (the replicas of one shard) owns which key range
//! at the end. The ranges have equal sizes, and are placed so that little data moves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use dynomite_protocol::ring_map::{Owner, Owners};
use dynomite_protocol::token::Token;

use crate::ring::rescale::Groups;
use crate::ring::rescale::pieces::{self, RING};
use crate::spec::Cluster;

/// Tokens that are closer together than this many hash values differ only by rounding. No keys are
/// migrated for such a difference.
const ROUNDING: u32 = 1 << 12;
/// How many rotations of the evenly spaced tokens around the hash ring are compared.
const ROTATIONS: usize = 16;

/// The final assignment of key ranges for the size and the tokens in the spec.
pub(super) fn of_spec(cluster: &Cluster, present: &Owners, groups: &Groups) -> Option<Owners> {
    let ids: Vec<Token> = groups.ids.iter().map(|id| Token(id.0)).collect();
    if cluster.tokens_given {
        assign(present, &ids, &declared(cluster))
    } else {
        even(present, &ids, cluster.tokens.len())
    }
}

pub(super) fn fits_spec(cluster: &Cluster, goal: &Owners) -> bool {
    let tokens = goal.list().iter().map(|it| it.token);
    tokens.len() == cluster.tokens.len() && (!cluster.tokens_given || tokens.eq(declared(cluster)))
}

fn declared(cluster: &Cluster) -> BTreeSet<Token> {
    cluster.tokens.iter().map(|it| Token(it.0)).collect()
}

/// Assigns evenly spaced tokens. Of their possible rotations around the hash ring, it picks the one
/// that needs the least peak memory during the rescale. Ties go to the rotation that moves the
/// least data.
fn even(present: &Owners, ids: &[Token], size: usize) -> Option<Owners> {
    let anchors = present
        .list()
        .iter()
        .step_by(present.list().len().div_ceil(ROTATIONS));
    let goals =
        anchors.filter_map(|it| assign(present, ids, &even_tokens(present, it.token, size)));
    goals.min_by_key(|goal| {
        let permille = |width: u64| (width + u64::from(ROUNDING)) * 1000 / RING;
        let peak = route(present, goal)
            .map(|it| pieces::largest_share(&it))
            .max();
        let (width, moves) = pieces::distance(present, goal);
        (peak.map(permille), permille(width), moves)
    })
}

/// The assignments of key ranges on the way to `goal`: the present one, and the one after each
/// range has moved.
pub(super) fn route(present: &Owners, goal: &Owners) -> impl Iterator<Item = Owners> {
    successors(Some(present.clone()), |it| pieces::next(it, goal))
}

fn even_tokens(present: &Owners, anchor: Token, size: usize) -> BTreeSet<Token> {
    let size = size as u64;
    let offsets = (0..size).filter_map(|i| u32::try_from(RING * i / size).ok());
    let token = |offset| {
        let exact = anchor.0.wrapping_add(offset);
        let is_near =
            |it: &Token| it.0.wrapping_sub(exact).min(exact.wrapping_sub(it.0)) < ROUNDING;
        present
            .list()
            .iter()
            .map(|it| it.token)
            .find(is_near)
            .unwrap_or(Token(exact))
    };
    offsets.map(token).collect()
}

/// Assigns each token to a group (the replicas of one shard). It prefers the existing group that
/// already has most of the token's key range.
///
/// This cannot deadlock the rescale. If a group stays but is not preferred for any token, the
/// preferred groups take over all its keys. Once it is empty, it can take any range.
fn assign(present: &Owners, ids: &[Token], tokens: &BTreeSet<Token>) -> Option<Owners> {
    let mut free: Vec<Token> = ids.iter().copied().take(tokens.len()).collect();
    let mut overlaps = pieces::cut(present, &Owners::of_ids(tokens.iter().copied()).ok()?);
    overlaps.sort_by_key(|it| Reverse(it.width));
    let mut group_of = BTreeMap::new();
    for piece in overlaps {
        if free.contains(&piece.from) && !group_of.contains_key(&piece.to) {
            free.retain(|id| *id != piece.from);
            group_of.insert(piece.to, piece.from);
        }
    }
    let mut used: BTreeSet<Token> = ids.iter().copied().collect();
    let owners = tokens.iter().map(|&token| {
        let new_id = || {
            successors(Some(token), |it| Some(Token(it.0.wrapping_add(1))))
                .find(|id| used.insert(*id))
        };
        let group = group_of
            .remove(&token)
            .or_else(|| free.pop())
            .or_else(new_id)?;
        Some(Owner { token, group })
    });
    owners.collect::<Option<Vec<_>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::ring::rescale::pieces::{distance, largest_share};
    use crate::spec::checks::by_formula;

    fn new_ring(size: u32) -> (Owners, Vec<Token>) {
        let ids: Vec<Token> = by_formula(size).iter().map(|it| Token(it.0)).collect();
        (Owners::of_ids(ids.clone()).unwrap(), ids)
    }

    /// Returns the steps from `present` to `goal`. Checks that each step moves one key range, that
    /// the last step reaches the goal, and that no key moves twice.
    fn checked_route(present: &Owners, goal: &Owners) -> Vec<Owners> {
        let route: Vec<Owners> = route(present, goal).collect();
        assert_eq!(distance(route.last().unwrap(), goal), (0, 0));
        assert!(route.windows(2).all(|it| it[0].move_to(&it[1]).is_some()));
        let moved = route.windows(2).map(|it| distance(&it[0], &it[1]).0).sum();
        assert_eq!((moved, route.len() - 1), distance(present, goal));
        route
    }

    fn assert_even_and_bounded(route: &[Owners], size: usize) {
        let slack = 2 * u64::from(ROUNDING);
        let share = RING / size as u64;
        assert!(largest_share(route.last().unwrap()) <= share + slack);
        let peak = route.iter().map(largest_share).max().unwrap();
        assert!(
            peak <= largest_share(&route[0]).max(share) + slack,
            "{route:?}"
        );
    }

    /// `docs/guides/datacenters.md` describes these cases.
    #[test]
    fn only_the_first_small_growth_leaves_each_range_at_its_token() {
        for (from, to, stays) in [(1, 2, true), (1, 3, true), (2, 3, false), (3, 2, false)] {
            let (present, ids) = new_ring(from);
            let goal = even(&present, &ids, to).unwrap();
            let is_at_token = |owner: &Owner| owner.token == owner.group;
            assert_eq!(goal.list().iter().all(is_at_token), stays, "{from} to {to}");
        }
    }

    #[test]
    fn little_data_moves() {
        for (from, to, percent) in [
            (1, 2, 50),
            (2, 3, 33),
            (3, 5, 40),
            (8, 9, 28),
            (4, 8, 50),
            (3, 2, 33),
            (5, 2, 60),
            (16, 8, 69),
            (7, 7, 0),
        ] {
            let (present, ids) = new_ring(from);
            let (width, _) = distance(&present, &even(&present, &ids, to).unwrap());
            assert_eq!((width * 100 + RING / 2) / RING, percent, "{from} to {to}");
        }
    }

    #[test]
    fn no_group_owns_more_than_the_old_or_the_new_share() {
        for from in 1..=12 {
            for to in 1..=12 {
                let (present, ids) = new_ring(from);
                let goal = even(&present, &ids, to).unwrap();
                assert_even_and_bounded(&checked_route(&present, &goal), to);
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_goal_may_change_after_any_move(first in 1..9_u32, changes in vec((1..9_usize, 0..12_usize), 1..5)) {
            let (mut present, mut ids) = new_ring(first);
            for (size, moves) in changes {
                let goal = even(&present, &ids, size).unwrap();
                let new: Vec<Token> = goal.list().iter().map(|it| it.group).filter(|it| !ids.contains(it)).collect();
                ids.extend(new);
                prop_assert!(ids[..size].iter().all(|id| goal.token_of(*id).is_some()));
                let route = checked_route(&present, &goal);
                assert_even_and_bounded(&route, size);
                present = route.get(moves).cloned().unwrap_or_else(|| {
                    ids.truncate(size);
                    goal
                });
            }
        }

        #[test]
        fn any_given_tokens_are_reached(before in btree_set(0..40_u32, 1..9), after in btree_set(0..40_u32, 1..9)) {
            let ids: Vec<Token> = before.into_iter().map(Token).collect();
            let tokens: BTreeSet<Token> = after.into_iter().map(Token).collect();
            let present = Owners::of_ids(ids.clone()).unwrap();
            let goal = assign(&present, &ids, &tokens).unwrap();
            prop_assert!(goal.list().iter().map(|it| it.token).eq(tokens));
            checked_route(&present, &goal);
        }
    }
}
