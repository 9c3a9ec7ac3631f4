//! Tests the check for lost writes (the gate) exhaustively, for three to five replicas. A set of
//! replicas is a bit mask here, and the tests compute the expected results from those sets.

use std::collections::BTreeSet;

use super::*;

type Set = u32;

fn members(set: Set) -> impl Iterator<Item = usize> + Clone {
    (0..5).filter(move |it| has(set, *it))
}

fn has(set: Set, replica: usize) -> bool {
    set >> replica & 1 == 1
}

fn subsets(set: Set) -> impl Iterator<Item = Set> + Clone {
    (0..=set).filter(move |it| it & !set == 0)
}

/// The rings to test. Each is a pair: the set of all racks, and the set of racks that count for
/// quorums. At most two racks do not count.
fn rings() -> impl Iterator<Item = (Set, Set)> {
    let first = |count: u32| (1 << count) - 1;
    (3..=5).flat_map(move |all| (3..=all).map(move |voters| (first(all), first(voters))))
}

fn is_majority(holders: Set, voters: Set) -> bool {
    2 * (holders & voters).count_ones() > voters.count_ones()
}

fn is_half(holders: Set, voters: Set) -> bool {
    2 * (holders & voters).count_ones() >= voters.count_ones()
}

/// A step in which some replicas are removed, and others copy one donor.
#[derive(Clone, Copy, Debug)]
struct Step {
    leave: Set,
    copy: Set,
    donor: usize,
}

impl Step {
    fn holders_after(self, holders: Set) -> Set {
        let copied = if has(holders, self.donor) {
            self.copy
        } else {
            0
        };
        holders & !self.leave & !self.copy | copied
    }
}

/// What the operator sees of a token's replicas: which exist, which vote and which are unreachable.
#[derive(Clone, Copy, Debug)]
struct View {
    all: Set,
    voters: Set,
    unreachable: Set,
}

impl View {
    fn replicas(self, declared: Set) -> Vec<Replica> {
        let replica = |it| Replica {
            votes: has(self.voters, it),
            is_declared: has(declared, it),
        };
        members(self.all).map(replica).collect()
    }

    fn holds(self, holders: Set) -> Vec<Hold> {
        let hold = |it| match (has(self.unreachable, it), has(holders, it)) {
            (true, _) => Hold::Unknown,
            (false, true) => Hold::Has,
            (false, false) => Hold::Missed,
        };
        members(self.all).map(hold).collect()
    }

    fn ask(self, holders: Set, step: Step) -> Option<Risk> {
        let donor = members(self.all).position(|it| it == step.donor);
        let fate = |it| match (has(step.leave, it), has(step.copy, it)) {
            (true, _) => Fate::Leaves,
            (false, true) => Fate::Copies(donor.expect("the donor exists")),
            (false, false) => Fate::Stays,
        };
        let fates: Vec<_> = members(self.all).map(fate).collect();
        risk(&self.replicas(self.all), &self.holds(holders), &fates)
    }

    fn refuses(self, holders: Set, step: Step) -> bool {
        self.ask(holders, step).is_some_and(|it| it.of_quorum)
    }
}

#[test]
fn a_step_has_a_risk_exactly_if_some_state_of_the_unreachable_replicas_loses_a_write() {
    let (mut safe, mut risky) = (0, 0);
    for (all, voters) in rings() {
        let steps = subsets(all).flat_map(|leave| {
            // Try only two donors, because they cover all cases: the first replica represents the
            // voters, and the last replica represents the non-voters.
            let donors = [0, members(all).count() - 1];
            subsets(all & !leave)
                .flat_map(move |copy| donors.map(|donor| Step { leave, copy, donor }))
        });
        for step in steps {
            for unreachable in subsets(all) {
                let view = View {
                    all,
                    voters,
                    unreachable,
                };
                for seen in subsets(all & !unreachable) {
                    let truths = subsets(unreachable).map(|it| seen | it);
                    let is_lost = |it: Set| it != 0 && step.holders_after(it) == 0;
                    let is_hidden =
                        |it: Set| !is_half(step.holders_after(it), voters & !step.leave);
                    let mut of_quorum = truths.clone().filter(|it| is_half(*it, voters));
                    let expected = (
                        truths.clone().any(is_lost),
                        of_quorum.any(|it| is_lost(it) || is_hidden(it)),
                    );
                    let risk = view.ask(seen, step);
                    let found = (risk.is_some(), risk.is_some_and(|it| it.of_quorum));
                    // Allow the check to overestimate the risk if the donor is unreachable, because
                    // the check does not rely on an unreachable donor's data.
                    let is_exact = !has(unreachable, step.donor) || step.copy == 0;
                    let agrees =
                        |expected: bool, found: bool| found == expected || found && !is_exact;
                    assert!(
                        agrees(expected.0 || expected.1, found.0) && agrees(expected.1, found.1),
                        "{view:?} sees {seen:#b}, {step:?}: {risk:?}"
                    );
                    *(if found.0 { &mut risky } else { &mut safe }) += 1;
                }
            }
        }
    }
    assert!(safe > 10_000 && risky > 10_000, "{safe} {risky}");
}

/// Tries every sequence of steps that the check permits. The check remembers nothing between steps,
/// and different replicas may be unreachable at each step.
#[test]
fn no_order_of_permitted_steps_loses_a_write_of_a_majority() {
    for (all, voters) in rings() {
        let acknowledged = subsets(all).filter(|it| is_majority(*it, voters));
        let mut open: Vec<(Set, Set)> = acknowledged.map(|it| (all, it)).collect();
        let mut reached = BTreeSet::from_iter(open.clone());
        while let Some((left, holders)) = open.pop() {
            let steps = members(left).flat_map(|it| {
                let with = move |donor| {
                    [(1 << it, 0), (0, 1 << it)].map(|(leave, copy)| Step { leave, copy, donor })
                };
                members(left).flat_map(with)
            });
            // At least one voter must remain.
            for step in steps.filter(|it| voters & left & !it.leave != 0) {
                let view = |unreachable| View {
                    all: left,
                    voters,
                    unreachable,
                };
                if subsets(left).all(|it| view(it).refuses(holders, step)) {
                    continue;
                }
                let next = (left & !step.leave, step.holders_after(holders));
                assert_ne!(next.1, 0, "{step:?} in {left:#b} with holders {holders:#b}");
                if reached.insert(next) {
                    open.push(next);
                }
            }
        }
        assert!(reached.iter().any(|(left, _)| left.is_power_of_two()));
    }
}

/// Tests the removal of racks after a network partition, which has left one write on a majority of
/// the replicas, and many other writes on a minority.
#[test]
fn a_ring_shrinks_to_any_of_its_racks_after_a_partition_and_keeps_the_majoritys_write() {
    for (all, _) in rings().filter(|(all, voters)| all == voters) {
        let majorities = subsets(all).filter(|it| is_majority(*it, all));
        let minorities = subsets(all).filter(|it| !is_half(*it, all));
        let splits = majorities.flat_map(|first| minorities.clone().map(move |it| [first, it]));
        for split in splits {
            for declared in subsets(all).skip(1) {
                let holders = shrink(all, declared, split);
                assert_eq!(holders[0], declared, "{split:?} to {declared:#b}");
            }
        }
    }
}

/// Shrinks a ring to the `declared` racks, as the planner does. The remaining replicas copy the
/// reference (the replica with which the fewest writes are lost). The other replicas are removed,
/// beginning with those that differ from the reference.
fn shrink(mut all: Set, declared: Set, mut holders: [Set; 2]) -> [Set; 2] {
    loop {
        let view = View {
            all,
            voters: all,
            unreachable: 0,
        };
        let writes = holders.into_iter().zip([1, 100]).filter(|it| it.0 != 0);
        let writes = writes.map(|(it, count)| Writes {
            count,
            holds: view.holds(it),
        });
        let writes: Vec<_> = writes.collect();
        let chosen = reference(&view.replicas(declared), &writes, 0..members(all).count());
        let donor = chosen
            .and_then(|it| members(all).nth(it))
            .expect("a reference");
        let differs = |x: &usize| holders.iter().any(|it| has(*it, *x) != has(*it, donor));
        let behind = members(declared).find(differs).map(|it| (0, 1 << it));
        let leaving =
            members(all & !declared).min_by_key(|it| (has(holders[0], *it), !differs(it)));
        let Some((leave, copy)) = behind.or(leaving.map(|it| (1 << it, 0))) else {
            return holders;
        };
        let step = Step { leave, copy, donor };
        // Tolerate a needless refusal when five replicas shrink to four. The two replicas with the
        // minority's writes are then half of the voters, so the check takes them for a possible
        // quorum.
        let has_grown = all.count_ones() == 4 && is_half(holders[1], all);
        let is_refused =
            view.refuses(holders[0], step) || view.refuses(holders[1], step) && !has_grown;
        assert!(!is_refused, "{step:?} in {all:#b} with holders {holders:?}");
        (all, holders) = (all & !leave, holders.map(|it| step.holders_after(it)));
    }
}

#[test]
fn writes_in_flight_count_and_writes_in_doubt_do_not() {
    use Hold::{Coming, Has, InDoubt, Missed};
    let replicas = [Replica {
        votes: true,
        is_declared: true,
    }; 3];
    let first_copies_second = [Fate::Copies(1), Fate::Stays, Fate::Stays];
    for (holds, expected) in [
        ([Has, Coming, Missed], None),
        ([Has, InDoubt, Has], Some((true, Some(1)))),
        ([Has, Missed, InDoubt], Some((false, Some(2)))),
        ([Has, Missed, Coming], Some((true, None))),
        ([InDoubt, Missed, Has], None),
    ] {
        let found = risk(&replicas, &holds, &first_copies_second);
        let found = found.map(|it| (it.of_quorum, it.in_doubt));
        assert_eq!(found, expected, "{holds:?}");
    }
}
