//! Tests the safety of the consensus by visiting every state of a small model.
//! `docs/internals/consensus.md` says what the model leaves out.

mod durability;
mod rack_reads;
mod receipts;
mod restart;
mod state;
mod step;

use std::collections::{HashSet, VecDeque};

use self::durability::Found;
use self::restart::Restart;
use self::state::Request::{Read, ReadInRack, Write, WriteAtOne};
use self::state::{Bounds, Memory, Request, Rule, State, Violation};
use self::step::Step;

/// Visits every state within the bounds, and prints the path to a violation. With all safety rules
/// enabled it searches depth-first, which needs little memory. With a rule disabled it searches
/// breadth-first, which finds a shortest path.
fn search<const N: usize>(bounds: &Bounds) -> Option<Violation> {
    let start = State::<N>::new(bounds);
    let mut seen = HashSet::from([start.fingerprint()]);
    let mut open = VecDeque::from([(start, Vec::new())]);
    let mut steps = Vec::new();
    while let Some((state, way)) = open.pop_front() {
        for replica in 0..N {
            state.steps(bounds, replica, |step| steps.push((replica, step)));
        }
        for (replica, step) in steps.drain(..) {
            let next = state.after(bounds, replica, step);
            if !seen.insert(next.fingerprint()) {
                continue;
            }
            let way = [&way[..], &[(replica, step)]].concat();
            if let Some(violation) = next.violation(bounds) {
                println!("{bounds:?}: {violation:?} after {} states", seen.len());
                for (replica, step) in way {
                    println!("    replica {replica}: {step:?}");
                }
                return Some(violation);
            }
            if bounds.without.is_none() {
                open.push_front((next, way));
            } else {
                open.push_back((next, way));
            }
        }
    }
    println!("{N} replicas, {bounds:?}: all {} states", seen.len());
    None
}

/// Runs the given steps in the model. Returns the safety violation at their end, if any. `Err`
/// holds the first step that is not possible.
fn walk<const N: usize>(bounds: &Bounds, way: &[(usize, Step)]) -> Result<Option<Violation>, Step> {
    let mut state = State::<N>::new(bounds);
    for &(replica, step) in way {
        let mut is_possible = false;
        state.steps(bounds, replica, |it| is_possible |= it == step);
        if !is_possible {
            return Err(step);
        }
        state = state.after(bounds, replica, step);
    }
    Ok(state.violation(bounds))
}

fn expect_safe<const N: usize>(requests: &'static [Request], terms: u8, restarts: u8) {
    let bounds = Bounds {
        requests,
        terms,
        restarts,
        memory: Memory::Nothing,
        without: None,
    };
    assert_eq!(search::<N>(&bounds), None);
}

const TWO_WRITES: &[Request] = &[Write(0), Write(0)];
const WRITE_AND_READ: &[Request] = &[Write(0), Read(0)];
const BOTH_LEVELS: &[Request] = &[WriteAtOne(1), Write(0), Write(0)];

#[test]
fn no_state_of_two_replicas_is_unsafe() {
    expect_safe::<2>(WRITE_AND_READ, 3, 1);
    expect_safe::<2>(&[WriteAtOne(0), Write(0), Read(0)], 2, 0);
}

#[test]
fn no_state_of_three_replicas_is_unsafe() {
    expect_safe::<3>(WRITE_AND_READ, 2, 0);
    expect_safe::<3>(TWO_WRITES, 2, 1);
    expect_safe::<3>(&[WriteAtOne(0), Write(0)], 2, 0);
    expect_safe::<3>(BOTH_LEVELS, 2, 0);
    expect_safe::<3>(TWO_WRITES, 3, 0);
    if test_tier::is_long() {
        expect_safe::<3>(WRITE_AND_READ, 3, 0);
        expect_safe::<3>(&[Write(0)], 2, 2);
        expect_safe::<3>(&[Write(0)], 3, 1);
        expect_safe::<3>(&[Write(0)], 4, 0);
    }
}

#[test]
fn no_state_of_four_or_five_replicas_is_unsafe() {
    let restarts = u8::from(test_tier::is_long());
    expect_safe::<4>(&[Write(0)], 2, restarts);
    expect_safe::<5>(&[Write(0)], 2, restarts);
}

#[test]
fn each_rule_of_the_model_is_needed() {
    use Violation::{ExecutedTwice, NotLinearizable, TwoLeadersInOneTerm, ValueOnMinority};
    for (rule, requests, terms, restarts, harm) in [
        (Rule::Promise, TWO_WRITES, 2, 0, NotLinearizable),
        (Rule::Majority, TWO_WRITES, 2, 0, NotLinearizable),
        (Rule::Replay, TWO_WRITES, 2, 0, NotLinearizable),
        (Rule::ElectedPosition, BOTH_LEVELS, 2, 0, NotLinearizable),
        (Rule::Withdrawal, &[], 3, 0, TwoLeadersInOneTerm),
        (Rule::Repair, &[Write(0)], 2, 0, ExecutedTwice),
        (
            Rule::AtomicRepair,
            &[WriteAtOne(0), Write(0)],
            1,
            0,
            ValueOnMinority,
        ),
        (Rule::Admission, TWO_WRITES, 2, 1, NotLinearizable),
        (Rule::ReadEntry, WRITE_AND_READ, 2, 0, NotLinearizable),
        (Rule::Duplicates, &[Write(0)], 2, 0, ExecutedTwice),
        (
            Rule::Start,
            &[Write(0)],
            4,
            0,
            Violation::LeaderLacksAcknowledgedWrite,
        ),
    ] {
        let bounds = Bounds {
            requests,
            terms,
            restarts,
            memory: Memory::Nothing,
            without: Some(rule),
        };
        assert_eq!(search::<3>(&bounds), Some(harm), "without {rule:?}");
    }
}

const WRITE_AND_RACK_READ: &[Request] = &[Write(0), ReadInRack(0)];

fn rack_read(memory: Memory, terms: u8, without: Option<Rule>) -> Bounds {
    Bounds {
        requests: WRITE_AND_RACK_READ,
        ..one_write(memory, terms, 0, without)
    }
}

#[test]
fn no_read_of_a_followers_own_store_is_stale() {
    expect_safe::<2>(WRITE_AND_RACK_READ, 2, 1);
    expect_safe::<5>(WRITE_AND_RACK_READ, 1, 0);
    expect_safe::<3>(WRITE_AND_RACK_READ, 2, 1);
    assert_eq!(search::<3>(&rack_read(Memory::Receipts, 2, None)), None);
    if test_tier::is_long() {
        expect_safe::<4>(WRITE_AND_RACK_READ, 2, 0);
    }
}

#[test]
fn each_rule_for_reads_at_a_follower_is_needed() {
    use Step::{AnswerOwn, Execute, GiveIndex, ReadOwn, Stand, Vote, Win};
    let stale = Some(Violation::NotLinearizable);
    for rule in [Rule::ReadIndex, Rule::ReadConflict] {
        let bounds = rack_read(Memory::Nothing, 1, Some(rule));
        assert_eq!(search::<3>(&bounds), stale, "without {rule:?}");
    }
    // Check the other violations on a fixed path, because they need five replicas. Only there are a
    // deposed leader and one follower not a majority.
    let take = |term, length| Step::Take { term, length };
    #[rustfmt::skip]
    let way = [
        (2, Stand(2)), (3, Vote(2)), (4, Vote(2)), (2, Win), (2, Execute(0)), (3, take(2, 3)), (4, take(2, 3)),
        (1, ReadOwn(1)), (0, GiveIndex(1)),
    ];
    let walk = |without, end: &[_]| {
        walk::<5>(
            &rack_read(Memory::Nothing, 2, without),
            &[&way, end].concat(),
        )
    };
    let (at_once, with_entry) = ([(1, AnswerOwn)], [(1, take(1, 2)), (1, AnswerOwn)]);
    for (rule, end) in [
        (Rule::IndexMajority, &at_once[..]),
        (Rule::ReadCommit, &with_entry),
    ] {
        assert_eq!(walk(None, end), Err(AnswerOwn));
        assert_eq!(walk(Some(rule), end), Ok(stale), "without {rule:?}");
    }
}

fn one_write(memory: Memory, terms: u8, restarts: u8, without: Option<Rule>) -> Bounds {
    Bounds {
        requests: &[Write(0)],
        terms,
        restarts,
        memory,
        without,
    }
}

#[test]
fn no_restart_with_a_volume_or_a_farewell_is_unsafe() {
    for memory in [Memory::Volume, Memory::CleanShutdown] {
        assert_eq!(search::<2>(&one_write(memory, 3, 1, None)), None);
        assert_eq!(search::<3>(&one_write(memory, 2, 1, None)), None);
        if test_tier::is_long() {
            assert_eq!(search::<3>(&one_write(memory, 2, 2, None)), None);
            assert_eq!(search::<3>(&one_write(memory, 3, 1, None)), None);
            assert_eq!(search::<4>(&one_write(memory, 2, 1, None)), None);
        }
    }
}

#[test]
fn each_rule_for_restarts_is_needed() {
    use Violation::{ExecutedTwice, LeaderLacksAcknowledgedWrite as Lost};
    for (rule, memory, restarts, harm) in [
        (Rule::SavedVote, Memory::Volume, 1, Lost),
        (Rule::Debt, Memory::Volume, 1, Lost),
        (Rule::VoteRaisesDebt, Memory::Volume, 1, Lost),
        (Rule::Serial, Memory::Volume, 1, Lost),
        (Rule::AppliedPosition, Memory::Volume, 1, ExecutedTwice),
        (Rule::ShutdownTerm, Memory::CleanShutdown, 1, Lost),
        (Rule::OneHeir, Memory::CleanShutdown, 2, Lost),
    ] {
        assert_eq!(
            search::<3>(&one_write(memory, 2, restarts, Some(rule))),
            Some(harm),
            "without {rule:?}"
        );
    }
}

#[test]
fn no_death_of_an_engine_or_a_store_loses_an_entry_that_was_confirmed_on_receipt() {
    let bounds = |requests, terms, restarts| Bounds {
        requests,
        ..one_write(Memory::Receipts, terms, restarts, None)
    };
    assert_eq!(search::<3>(&bounds(&[Write(0)], 2, 1)), None);
    assert_eq!(search::<3>(&bounds(TWO_WRITES, 2, 0)), None);
    if test_tier::is_long() {
        assert_eq!(search::<3>(&bounds(TWO_WRITES, 2, 1)), None);
    }
}

#[test]
fn each_rule_for_receipts_is_needed() {
    use Violation::{LeaderLacksAcknowledgedWrite as Lost, NotLinearizable};
    for (rule, requests, restarts, harm) in [
        (Rule::ReceivedDebt, &TWO_WRITES[..1], 1, Lost),
        (Rule::ConfirmedEntries, &TWO_WRITES[..1], 1, Lost),
        (Rule::ApplyBeforeLead, TWO_WRITES, 0, NotLinearizable),
    ] {
        let bounds = Bounds {
            requests,
            ..one_write(Memory::Receipts, 2, restarts, Some(rule))
        };
        assert_eq!(search::<3>(&bounds), Some(harm), "without {rule:?}");
    }
}

/// Tests that a replica counts again after a clean shutdown only once a majority confirms a new
/// entry. The violation needs five replicas and too many steps for a search, so the path is fixed.
/// Replica 0 has seen the clean shutdown, and is then cut off.
#[test]
fn an_heir_needs_a_majority() {
    use Step::{Admitted, Copy, Execute, Propose, Stand, Vote, Win};
    let take = |term, length| Step::Take { term, length };
    #[rustfmt::skip]
    let way = [
        (1, Step::Restart(Restart::CleanShutdown)), (2, Stand(2)), (3, Vote(2)), (4, Vote(2)), (2, Win),
        (1, Copy(2)), (2, Propose(1)), (3, take(2, 3)), (4, take(2, 3)), (1, take(2, 3)), (1, Admitted),
        (2, Execute(0)), (3, take(2, 4)), (1, take(2, 4)),
        (1, Step::Restart(Restart::Empty)), (1, Copy(0)), (0, Propose(1)), (1, take(1, 2)), (1, Admitted),
        (4, Stand(3)), (0, Vote(3)), (1, Vote(3)), (4, Win),
    ];
    let walk = |without| walk::<5>(&one_write(Memory::CleanShutdown, 3, 2, without), &way);
    assert_eq!(walk(None), Err(Admitted));
    assert_eq!(
        walk(Some(Rule::HeirMajority)),
        Ok(Some(Violation::LeaderLacksAcknowledgedWrite))
    );
}

fn durable(requests: &'static [Request], terms: u8, lost_volumes: u8) -> Bounds {
    Bounds {
        requests,
        terms,
        restarts: lost_volumes,
        memory: Memory::Disk,
        without: None,
    }
}

#[test]
fn no_power_cut_of_a_durable_ring_is_unsafe() {
    assert_eq!(search::<2>(&durable(WRITE_AND_READ, 2, 0)), None);
    assert_eq!(search::<3>(&durable(TWO_WRITES, 1, 1)), None);
    assert_eq!(search::<3>(&durable(&[Write(0)], 2, 0)), None);
    if test_tier::is_long() {
        assert_eq!(search::<3>(&durable(&[Write(0)], 2, 1)), None);
        assert_eq!(search::<3>(&durable(TWO_WRITES, 2, 0)), None);
    }
}

#[test]
fn each_rule_for_durable_rings_is_needed() {
    use Violation::{LeaderLacksAcknowledgedWrite as Lost, OnTooFewDisks, StoreDiffersFromLog};
    for (rule, mut bounds, harm) in [
        (Rule::LeaderRank, durable(&[Write(0)], 1, 0), OnTooFewDisks),
        (Rule::ExposedRank, durable(&[Write(0)], 1, 1), OnTooFewDisks),
        (
            Rule::MarkBeforeWrites,
            durable(&[Write(0)], 2, 0),
            StoreDiffersFromLog,
        ),
        (Rule::Floor, durable(TWO_WRITES, 1, 0), OnTooFewDisks),
        (Rule::WrittenCopy, durable(&[Write(0)], 1, 0), OnTooFewDisks),
        (Rule::PaidVote, durable(&[Write(0)], 2, 0), OnTooFewDisks),
        (Rule::DataId, durable(&[Write(0)], 2, 1), Lost),
        (
            Rule::DonorPosition,
            durable(&[Write(0)], 1, 0),
            OnTooFewDisks,
        ),
    ] {
        bounds.without = Some(rule);
        assert_eq!(search::<3>(&bounds), Some(harm), "without {rule:?}");
    }
}

/// Tests that the followers can elect a leader on their own after a power cut. Replica 2 does not
/// have the last write. The former leader must not make a full copy before the election, and may do
/// so afterwards.
#[test]
fn the_followers_elect_without_their_leader_after_a_power_cut() {
    use Step::{Backfill, Copy, Execute, Mark, PowerCut, Stand, Take, Vote, Win};
    #[rustfmt::skip]
    let cut = [
        (0, Execute(0)), (1, Take { term: 1, length: 2 }),
        (0, PowerCut(Found::Term)), (1, PowerCut(Found::Exact(2))), (2, PowerCut(Found::Exact(1))),
    ];
    #[rustfmt::skip]
    let election = [
        (1, Stand(2)), (2, Vote(2)), (1, Win), (1, Mark),
        (2, Backfill { term: 1, length: 2 }), (2, Take { term: 2, length: 3 }), (0, Copy(1)),
    ];
    let walk = |end: &[_]| walk::<3>(&durable(&[Write(0)], 2, 0), &[&cut, end].concat());
    assert_eq!(walk(&election), Ok(None));
    assert_eq!(walk(&[(0, Copy(1))]), Err(Copy(1)));
    assert_eq!(walk(&[(2, Stand(2)), (1, Vote(2))]), Err(Vote(2)));
}

/// Tests that a follower's files must record the first entry of a term. Term 3 commits a write of
/// term 1. A replica whose files forget term 3 then elects the leader of term 2, which does not
/// have that write. Four terms are too many for a search, so the path is fixed.
#[test]
fn durable_files_must_keep_the_first_entry_of_a_term() {
    use Step::{Execute, Mark, Stand, Vote, Win};
    let (take, cut) = (
        Step::Take { term: 3, length: 3 },
        Step::PowerCut(Found::Exact(2)),
    );
    #[rustfmt::skip]
    let start = [
        (0, Execute(0)), (2, Stand(2)), (1, Vote(2)), (2, Win), (2, Mark),
        (0, Stand(3)), (1, Vote(3)), (0, Win),
    ];
    for (rule, commit, voter, prevented) in [
        (Rule::MarkedStart, &[(0, Mark), (1, take)][..], 1, cut),
        (Rule::MarkBeforeFollowers, &[(1, take)], 0, take),
    ] {
        let end = [(voter, cut), (2, Stand(4)), (voter, Vote(4)), (2, Win)];
        let way = [&start, commit, &end].concat();
        let walk = |without| walk::<3>(&one_write(Memory::Disk, 4, 0, without), &way);
        assert_eq!(walk(None), Err(prevented));
        assert_eq!(
            walk(Some(rule)),
            Ok(Some(Violation::LeaderLacksAcknowledgedWrite))
        );
    }
}
