//! Tests replays of an archived log whose segments overlap, are missing, are damaged, or hold
//! entries of an abandoned Raft term.

use std::collections::BTreeMap;

use dynomite_api::contract::ObjectFacts;
use proptest::prelude::*;

use super::*;
use crate::manifest::LogPosition;

#[derive(Default)]
struct Segments(BTreeMap<String, Vec<u8>>);

impl Segments {
    fn add(&mut self, head: &mut Head, entries: &[ArchivedEntry]) -> String {
        let (key, bytes) = sample::segment(&chain(), head, entries, STORE).expect("a segment");
        self.0.insert(key.clone(), bytes);
        key
    }

    /// Replays the archived log up to `time`, and returns the replayed commands. The first download
    /// of each segment is interrupted after one record.
    fn replay(
        &self,
        head: Option<Head>,
        (cursor, from): (Cursor, u64),
        time: u64,
    ) -> Result<Vec<u8>, WalkError> {
        let start = LogPosition {
            group: Token(7),
            cursor,
            time: time_of(from),
        };
        let mut walk = Walk::new(chain(), head, &start, Some(time_of(time)));
        let (mut effects, mut is_interrupted) = (Vec::new(), false);
        loop {
            match walk.step()? {
                Step::List { after, .. } => {
                    let keys = self.0.keys().filter(|it| **it > after).take(3).cloned();
                    let page: Vec<_> = keys
                        .map(|key| ObjectFacts {
                            key,
                            bytes: 1,
                            modified: Timestamp::MIN,
                        })
                        .collect();
                    walk.listed(&page, true);
                }
                Step::Read { name, .. } => {
                    let (pieces, result) =
                        decode(&chain(), &name, &self.0[&chain().segment_key(&name)], 999);
                    is_interrupted = !is_interrupted;
                    for piece in pieces
                        .iter()
                        .take(if is_interrupted { 1 } else { usize::MAX })
                    {
                        if walk.admit(piece)? {
                            effects.extend_from_slice(&piece.effects);
                        }
                    }
                    match result {
                        _ if is_interrupted => {}
                        Ok(()) => walk.finish_segment()?,
                        Err(why) => walk.reject_segment(&why.to_string())?,
                    }
                }
                Step::Done => return Ok(effects),
            }
        }
    }
}

fn writes(term: u64, numbers: std::ops::RangeInclusive<u8>) -> Vec<ArchivedEntry> {
    numbers
        .map(|it| entry(term, it.into(), u64::from(it) * 10, &[it]))
        .collect()
}

fn begin() -> (Segments, Head, (Cursor, u64)) {
    (
        Segments::default(),
        Head::begin(cursor(1, 0), stamp(1)),
        (cursor(1, 0), 1),
    )
}

#[test]
fn a_dead_branch_is_left_aside_and_a_snapshot_on_it_is_refused() {
    for dead_end in [2, 3, 9, 250] {
        let (mut segments, mut head, start) = begin();
        let dead = [entry(1, 1, 5, b"lost"), entry(1, dead_end, 6, b"lost")];
        segments.add(&mut { head }, &dead);
        segments.add(&mut head, &writes(2, 1..=3));
        for number in 4..=if dead_end == 9 { 5 } else { 200 } {
            segments.add(&mut head, &writes(2, number..=number));
        }
        assert_eq!(segments.replay(Some(head), start, 45), Ok(vec![1, 2, 3, 4]));
        let error = segments
            .replay(Some(head), (cursor(1, 1), 5), 45)
            .expect_err("a fork");
        assert!(error.to_string().contains("another branch"), "{error}");
    }
}

#[test]
fn a_fault_names_the_last_time_that_works_and_a_duplicate_mends_it() {
    let (mut segments, mut head, start) = begin();
    segments.add(&mut head, &writes(1, 1..=2));
    let mut stale = head;
    let middle = segments.add(&mut head, &writes(1, 3..=4));
    segments.add(&mut head, &writes(1, 5..=6));
    assert!(matches!(
        segments.replay(Some(head), start, 60),
        Err(WalkError::Ends { .. })
    ));
    assert!(matches!(
        segments.replay(Some(head), start, 0),
        Err(WalkError::TooEarly(_))
    ));
    let bytes = segments.0.remove(&middle).expect("a segment");
    for reason in ["NoSuchObject", "Damaged"] {
        let error = segments.replay(Some(head), start, 59).expect_err("a fault");
        assert_eq!(error.reason(), reason);
        assert!(
            error.to_string().contains(&time_of(19).to_string()),
            "{error}"
        );
        assert_eq!(segments.replay(Some(head), start, 19), Ok(vec![1]));
        segments
            .0
            .insert(middle.clone(), bytes[..bytes.len() - 30].to_vec());
    }
    segments.add(&mut stale, &writes(1, 3..=5));
    for head in [Some(head), None] {
        assert_eq!(segments.replay(head, start, 59), Ok(vec![1, 2, 3, 4, 5]));
    }
}

#[test]
fn a_large_entry_is_resumed_only_from_the_same_segment() {
    let (mut segments, mut head, start) = begin();
    let effects = b"012".repeat(400_000);
    let entries = [
        entry(1, 1, 10, &effects),
        entry(1, 2, 20, b""),
        entry(1, 3, 30, b""),
    ];
    segments.add(&mut { head }, &entries[..2]);
    let key = segments.add(&mut head, &entries);
    assert_eq!(segments.replay(Some(head), start, 15), Ok(effects));
    segments.0.entry(key).or_default().truncate(1_100_000);
    assert!(segments.replay(Some(head), start, 15).is_err());
}

proptest! {
    #[test]
    fn a_replay_gives_exactly_the_writes_up_to_its_time_or_fails(
        // For each log entry: the time since the previous entry, whether it has a write, whether it
        // starts a new Raft term, and whether each of two nodes uploads a segment after it.
        plan in prop::collection::vec((0..3_u64, any::<bool>(), 0..8_u8, [0..3_u8, 0..5_u8]), 2..40),
        (base, time) in any::<(prop::sample::Index, prop::sample::Index)>(),
        faults in prop::collection::vec(any::<(prop::sample::Index, bool)>(), 0..3),
    ) {
        let (mut segments, head, _) = begin();
        let (mut term, mut now, mut log) = (1, 10, Vec::new());
        let mut uploaders = [(head, 0); 2];
        for (number, (pause, writes, election, rounds)) in (1_u8..).zip(&plan) {
            now += pause;
            term = match election { 0 => 0, 1 => number.into(), _ => term };
            log.push(entry(term, number.into(), now, &[number][..usize::from(*writes)]));
            for ((head, taken), round) in uploaders.iter_mut().zip(rounds) {
                if *round == 0 || log.len() == plan.len() {
                    let (mut idle, new) = (*head, &log[*taken..]);
                    if new.iter().all(|it| idle.extend(it) == Ok(false)) {
                        *head = idle;
                    } else {
                        segments.add(head, new);
                    }
                    *taken = log.len();
                }
            }
        }
        let keys: Vec<String> = segments.0.keys().cloned().collect();
        for (which, is_lost) in faults.iter().filter(|_| !keys.is_empty()) {
            let key = which.get(&keys);
            if let Some(bytes) = segments.0.remove(key).filter(|_| !is_lost) {
                segments.0.insert(key.clone(), bytes[..bytes.len() * 2 / 3].to_vec());
            }
        }
        let millis = |entry: &ArchivedEntry| entry.stamp.unwrap_or_default().unix_millis;
        let (head, rest) = (uploaders[0].0, &log[base.index(log.len())..]);
        let (start, time) = (Cursor { history: 1, entry: rest[0].id }, millis(time.get(rest)));
        prop_assert!(head.contains(start));
        let taken = rest[1..].iter().take_while(|it| millis(it) <= time);
        let expected: Vec<u8> = taken.flat_map(|it| it.effects.clone()).collect();
        match segments.replay(Some(head), (start, millis(&rest[0])), time) {
            Ok(effects) => prop_assert_eq!((effects, time < now), (expected, true)),
            Err(error) => prop_assert!(time == now || !faults.is_empty(), "{}", error),
        }
    }
}
