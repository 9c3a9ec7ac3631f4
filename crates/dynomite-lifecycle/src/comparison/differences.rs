//! Decides which differences between replicas are real, and limits how many of them one round of
//! comparison repairs.
//!
//! A key that differs is read twice. Each replica's *vote* is its state of the key: a digest of the
//! value, or that the key is absent.
//!
//! ```text
//!  first read differs ──▶ suspect ──SETTLE later, second read──▶ same votes: a real difference ──▶ repaired, or left
//!                            │                                └▶ other votes: written meanwhile, wait for the next round
//!                            └ too many suspects: they are read again before the scan continues
//! ```
//!
//! A write in flight reaches the replicas within the engine's timeout. So a key that differs in the
//! same way before and after that time has no write in flight. The key is repaired only while every
//! replica still has its value from the second read. So a concurrent write is neither lost nor
//! applied twice.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::contract::{CompareTally, Coverage, Key, KeyVote};

use super::verdict::{Verdict, same, verdict};

/// The most keys that may wait for the second read which confirms a difference. At this limit the
/// scan pauses.
const SUSPECTS_MAX: usize = 1024;

const SUSPECT_BYTES_MAX: usize = 256 << 10;

/// The most differing keys that one round of comparison repairs. At this limit the round ends, and
/// another follows.
const DIFFERENT_MAX: usize = 1024;

const DIFFERENT_BYTES_MAX: usize = 256 << 10;

/// The minimum time between the two reads of a key that differs. It lets writes in flight reach all
/// replicas.
pub const SETTLE_DELAY: Duration = Duration::from_secs(6);

/// Whether every replica has the same state of a key (its *vote*) as before. Expiry times need not
/// be exactly equal, because they are computed from the remaining TTL and can differ by a
/// millisecond.
pub fn unchanged(now: &[KeyVote], before: &[KeyVote]) -> bool {
    let mut pairs = now.iter().zip(before);
    now.len() == before.len() && pairs.all(|(now, before)| same(now, before))
}

/// Whether a differing key may be overwritten with the winning value. That requires each replica to
/// have either its earlier value or the winning value. The winning value is allowed because
/// replicas are repaired one by one, and one repair must not block the next.
pub fn repairable(now: &[KeyVote], before: &[KeyVote]) -> bool {
    let Verdict::Differ { winner, losers } = verdict(before) else {
        return false;
    };
    let given = |at: usize| losers.contains(&at) && same(&now[at], &before[winner]);
    now.len() == before.len() && (0..now.len()).all(|at| same(&now[at], &before[at]) || given(at))
}

/// A key that differed between the replicas in the same way at two reads, and so needs repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub key: Key,
    pub votes: Vec<KeyVote>,
    /// The indexes of the replicas that do not have the winning value.
    pub losers: Vec<usize>,
}

/// The state of one comparison of replicas. *Suspects* are keys that differed at the first read.
/// *Differences* are suspects that the second read confirmed. Memory use is bounded, however many
/// keys differ.
#[derive(Debug, Default)]
pub struct Comparison {
    suspects: BTreeMap<Key, Vec<KeyVote>>,
    suspect_bytes: usize,
    /// When the newest suspect was seen.
    seen: Duration,
    differences: Vec<Difference>,
    different_bytes: usize,
    tally: CompareTally,
}

impl Comparison {
    /// Records the first read of a key, with each replica's state of it in `votes`. `now` counts
    /// from any fixed moment.
    pub fn first(&mut self, key: Key, votes: Vec<KeyVote>, now: Duration) {
        self.tally.compared += 1;
        match verdict(&votes) {
            Verdict::Same => self.count_equal(&votes),
            Verdict::Unclear if votes.contains(&KeyVote::Changing) => self.count_changing(),
            Verdict::Unclear => self.tally.skipped += 1,
            Verdict::Differ { .. } => {
                self.seen = now;
                let bytes = key.0.len();
                if self.suspects.insert(key, votes).is_none() {
                    self.suspect_bytes += bytes;
                }
            }
        }
    }

    fn count_equal(&mut self, votes: &[KeyVote]) {
        if votes
            .iter()
            .any(|it| it.detail().coverage != Coverage::Whole)
        {
            self.tally.skipped += 1;
            self.tally.unreadable += 1;
        }
    }

    fn count_changing(&mut self) {
        self.tally.skipped += 1;
        self.tally.changing += 1;
    }

    /// Counts keys that are skipped because their names are too long.
    pub fn count_long_names(&mut self, keys: u64) {
        self.tally.compared += keys;
        self.tally.skipped += keys;
        self.tally.unreadable += keys;
    }

    /// Whether so many keys differed at their first read that they must be read again before the
    /// scan continues.
    pub fn is_full(&self) -> bool {
        self.suspects.len() >= SUSPECTS_MAX || self.suspect_bytes >= SUSPECT_BYTES_MAX
    }

    /// Whether so many keys differ that this round of the comparison must stop scanning.
    pub fn is_over(&self) -> bool {
        self.differences.len() >= DIFFERENT_MAX || self.different_bytes >= DIFFERENT_BYTES_MAX
    }

    /// Records that the comparison has stopped before the last key, because too many keys differ.
    pub fn ends_early(&mut self) {
        self.tally.more = true;
    }

    /// When the keys that differed at their first read may be read again, which is `settle` after
    /// the latest of them was found. `None` if there are no such keys.
    pub fn ripe_at(&self, settle: Duration) -> Option<Duration> {
        (!self.suspects.is_empty()).then(|| self.seen.saturating_add(settle))
    }

    /// Up to `most` of the keys that wait for their second read.
    pub fn next(&self, most: usize) -> Vec<Key> {
        self.suspects.keys().take(most).cloned().collect()
    }

    /// Records the second read of a key that differed at its first read.
    pub fn second(&mut self, key: &Key, votes: Vec<KeyVote>) {
        let Some(before) = self.suspects.remove(key) else {
            return;
        };
        self.suspect_bytes -= key.0.len();
        let losers = match verdict(&votes) {
            Verdict::Same => return self.count_equal(&votes),
            Verdict::Differ { losers, .. } if unchanged(&votes, &before) => losers,
            // The key was written between the two reads, so skip it. The next round of comparison
            // checks it again.
            _ => return self.count_changing(),
        };
        self.tally.different += 1;
        self.different_bytes += key.0.len();
        self.differences.push(Difference {
            key: key.clone(),
            votes,
            losers,
        });
    }

    pub fn differences(&self) -> &[Difference] {
        &self.differences
    }

    pub fn count_repairs(&mut self, repaired: u64, left: u64) {
        self.tally.repaired += repaired;
        self.tally.left += left;
    }

    pub fn tally(&self) -> CompareTally {
        self.tally
    }
}

/// The time to wait between the two reads of a differing key. It is as long as a write can be in
/// flight, and at least `least`.
pub fn settle_time(least: Duration, engine_timeout: Duration) -> Duration {
    least.max(engine_timeout + engine_timeout / 5)
}

#[cfg(test)]
pub(super) mod tests {
    use dynomite_api::contract::{Merge, ValueDetail};
    use proptest::prelude::*;

    use super::*;
    use crate::comparison::merge_source;

    const SETTLE_DELAY: Duration = Duration::from_secs(6);

    /// Parses each replica's state of a key. `-` means absent, `e` possibly evicted, and `?`
    /// unknown. Any other word is a value, and `+` adds an expiry time.
    pub(in crate::comparison) fn votes(text: &str) -> Vec<KeyVote> {
        let vote = |word: &str| match word {
            "-" => KeyVote::Absent,
            "e" => KeyVote::Abstains,
            "?" => KeyVote::Unknown,
            value => {
                let (digest, expires) = value.split_once('+').unwrap_or((value, ""));
                KeyVote::Value {
                    digest: digest.to_owned(),
                    expires_at: expires.parse().ok(),
                    detail: ValueDetail {
                        coverage: match digest {
                            "damaged" => Coverage::Unreadable,
                            "list:" => Coverage::Outline,
                            _ => Coverage::Whole,
                        },
                        ..ValueDetail::default()
                    },
                }
            }
        };
        text.split(' ').map(vote).collect()
    }

    pub(in crate::comparison) fn differ(winner: usize, losers: &[usize]) -> Verdict {
        Verdict::Differ {
            winner,
            losers: losers.to_vec(),
        }
    }

    #[test]
    fn the_value_that_counts() {
        for (text, want) in [
            ("a a a", Verdict::Same),
            ("- - -", Verdict::Same),
            ("a b a", differ(0, &[1])),
            ("b a a", differ(1, &[0])),
            // If the majority does not have the key, it counts as deleted.
            ("- a -", differ(0, &[1])),
            ("a - a", differ(0, &[1])),
            // Without a majority, the first replica that has the key wins.
            ("a b c", differ(0, &[1, 2])),
            ("- b c", differ(1, &[0, 2])),
            ("a b", differ(0, &[1])),
            ("- b", differ(1, &[0])),
            ("a -", differ(0, &[1])),
            // Half of four is no majority.
            ("a b b a", differ(0, &[1, 2])),
            ("c b b -", differ(0, &[1, 2, 3])),
            ("c b b b", differ(1, &[0])),
            // A replica that may have evicted the key has no vote and is not changed.
            ("e a a", Verdict::Same),
            ("e e a", Verdict::Same),
            ("e a b", differ(1, &[2])),
            ("e e e", Verdict::Same),
            ("? a b", Verdict::Unclear),
            ("? a a", Verdict::Unclear),
            // Expiry times are compared too, with a tolerance of a few seconds.
            ("a+100000 a+104000 a+100000", Verdict::Same),
            ("a+100000 a+109000 a+100000", differ(0, &[1])),
            ("a a+100000 a", differ(0, &[1])),
            ("a", Verdict::Same),
            // `list:` is a value that its store found too large to digest, and so described only in
            // outline. Other stores may digest the same value, because stores estimate sizes
            // differently.
            ("list: list:a list:a", Verdict::Same),
            ("list: list:a set:a", differ(0, &[2])),
        ] {
            assert_eq!(verdict(&votes(text)), want, "{text}");
        }
    }

    #[test]
    fn a_repair_of_one_replica_does_not_stop_that_of_the_next() {
        for (before, now, want) in [
            ("a b c", "a b c", true),
            ("a b c", "a a c", true),
            ("- b c", "b b c", true),
            ("a - -", "- - -", true),
            // No repair is allowed if a replica's value has changed in any other way.
            ("a b c", "d b c", false),
            ("a b c", "a d c", false),
            ("a b c", "b b c", false),
            ("e a b", "a a b", false),
            ("a b c", "a b", false),
            ("a a a", "a a a", false),
        ] {
            assert_eq!(repairable(&votes(now), &votes(before)), want, "{now}");
        }
    }

    proptest! {
        #[test]
        fn any_order_of_repairs_ends_with_the_value_that_counted(
            words in prop::collection::vec(prop::sample::select(vec!["-", "e", "a", "b", "c"]), 1..6),
            turns in prop::collection::vec(any::<prop::sample::Index>(), 0..20),
        ) {
            let before = votes(&words.join(" "));
            let Verdict::Differ { winner, losers } = verdict(&before) else {
                return Ok(());
            };
            let mut now = before.clone();
            for turn in turns.iter().map(|turn| losers[turn.index(losers.len())]).chain(losers.clone()) {
                prop_assert!(repairable(&now, &before));
                if let Verdict::Differ { winner: counts, losers } = verdict(&now)
                    && losers.contains(&turn)
                {
                    prop_assert_eq!(&now[counts], &before[winner]);
                    now[turn] = now[counts].clone();
                }
            }
            prop_assert_eq!(verdict(&now), Verdict::Same);
        }
    }

    fn key(text: &str) -> Key {
        Key(text.as_bytes().to_vec())
    }

    #[test]
    fn only_a_key_that_differs_at_both_looks_is_a_difference() {
        let mut round = Comparison::default();
        let at = Duration::from_secs(1);
        for (name, first) in [
            ("stays", "a b a"),
            ("heals", "a b a"),
            ("moves", "a b a"),
            ("equal", "a a a"),
            ("large", "? a a"),
        ] {
            round.first(key(name), votes(first), at);
        }
        assert_eq!(round.ripe_at(SETTLE_DELAY), Some(at + SETTLE_DELAY));
        for (name, second) in [("stays", "a b a"), ("heals", "a a a"), ("moves", "c b a")] {
            round.second(&key(name), votes(second));
        }
        assert_eq!(round.ripe_at(SETTLE_DELAY), None);
        let found: Vec<_> = round.differences().iter().map(|d| &d.key).collect();
        assert_eq!(found, [&key("stays")]);
        assert_eq!(round.differences()[0].losers, [1]);
        round.count_repairs(1, 0);
        let tally = CompareTally {
            compared: 5,
            skipped: 2,
            changing: 1,
            unreadable: 0,
            different: 1,
            repaired: 1,
            left: 0,
            more: false,
        };
        assert_eq!(round.tally(), tally);
    }

    #[test]
    fn its_memory_is_bounded() {
        let mut round = Comparison::default();
        let mut looked = 0;
        while !round.is_over() {
            while !round.is_full() {
                round.first(key(&looked.to_string()), votes("a b"), SETTLE_DELAY);
                looked += 1;
            }
            assert!(round.suspects.len() <= SUSPECTS_MAX);
            loop {
                let keys = round.next(100);
                if keys.is_empty() {
                    break;
                }
                for key in keys {
                    round.second(&key, votes("a b"));
                }
            }
        }
        assert!(round.differences().len() < DIFFERENT_MAX + SUSPECTS_MAX);
        let mut long = Comparison::default();
        long.first(Key(vec![0; SUSPECT_BYTES_MAX]), votes("a b"), SETTLE_DELAY);
        assert!(long.is_full());
    }

    fn any_vote() -> impl Strategy<Value = KeyVote> {
        prop_oneof![
            Just(KeyVote::Absent),
            Just(KeyVote::Abstains),
            ("[ab]", prop::option::of(0_i64..20_000)).prop_map(|(digest, expires_at)| {
                KeyVote::Value {
                    digest,
                    expires_at,
                    detail: ValueDetail::default(),
                }
            }),
        ]
    }

    proptest! {
        /// Tests that all replicas agree after a repair, and that the value of a majority is never
        /// lost.
        #[test]
        fn a_repair_makes_the_replicas_equal(votes in prop::collection::vec(any_vote(), 1..6)) {
            let mut after = votes.clone();
            if let Verdict::Differ { winner, losers } = verdict(&votes) {
                prop_assert!(!losers.is_empty() && !losers.contains(&winner));
                for loser in losers {
                    prop_assert!(after[loser] != KeyVote::Abstains);
                    after[loser] = after[winner].clone();
                }
                for vote in &votes {
                    let agree = votes.iter().filter(|other| *other == vote).count();
                    if agree * 2 > votes.len() && *vote != KeyVote::Abstains {
                        prop_assert!(same(vote, &votes[winner]));
                    }
                }
            }
            prop_assert_eq!(verdict(&after), Verdict::Same);
        }

        /// Tests that the value of a majority wins, in whichever order the replicas are listed.
        #[test]
        fn a_majority_counts_wherever_it_stands(mut votes in prop::collection::vec(any_vote(), 3)) {
            let majority = (0..3).find(|at| {
                votes[*at] != KeyVote::Abstains
                    && votes.iter().filter(|vote| **vote == votes[*at]).count() == 2
            });
            if let (Some(at), Verdict::Differ { winner, .. }) = (majority, verdict(&votes)) {
                prop_assert!(same(&votes[winner], &votes[at]));
                let counts = votes[winner].clone();
                votes.rotate_left(1);
                if let Verdict::Differ { winner, .. } = verdict(&votes) {
                    prop_assert!(same(&votes[winner], &counts));
                }
            }
        }
    }

    #[test]
    fn a_merge_replaces_a_value_only_for_a_deciding_group() {
        let vote = |letter| match letter {
            '-' => KeyVote::Absent,
            '?' => KeyVote::Unknown,
            '~' => KeyVote::Abstains,
            digest => KeyVote::Value {
                digest: digest.to_string(),
                expires_at: None,
                detail: ValueDetail::default(),
            },
        };
        for (letters, deciding, source) in [
            ("xyy", 2, Some(1)),
            ("x--", 2, Some(1)),
            ("-yy", 2, Some(1)),
            ("xxy", 2, None),
            ("--y", 2, None),
            ("xyz", 2, None),
            ("x??", 2, None),
            ("?yy", 2, None),
            ("x~~", 2, None),
            // At DC_ONE a single replica may have acknowledged a write, so two replicas cannot
            // outvote the leader.
            ("xyy", 3, None),
            ("x--", 3, None),
            ("--y", 3, Some(2)),
        ] {
            let votes: Vec<KeyVote> = letters.chars().map(vote).collect();
            assert_eq!(
                merge_source(&votes, Merge { deciding }),
                source,
                "{letters} {deciding}"
            );
        }
    }
}
