//! Tracks by sequence numbers which writes a node has received, and which it has missed.
//!
//! A coordinator is the node that receives a write from a client. It numbers its writes, per token,
//! without gaps: 1, 2, 3 and so on for as long as its process lives. Every replica gets the same
//! number for the same write, over a connection that keeps order. So a replica can see which writes
//! it missed:
//!
//! ```text
//!   coordinator 4f2a, token t:   1 2 3 4 5 6 7 8          received, as kept here
//!   arrives at a:                1 2 3 4 5 6 7 8          last 8
//!   arrives at b:                1 2 3 - - 6 7 8          last 8, missing 4 to 5
//!   arrives at c:                1 2 3 4 5 (connection broken)    last 5
//! ```
//!
//! Two replicas that have received the same writes are in sync. A replica is behind if it has
//! missed a write that another replica has. A write that all replicas have missed does not count.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::order::OrderPosition;

/// The maximum number of gaps that a node records in one coordinator's sequence numbers. Beyond
/// that, the two nearest gaps are merged. The node then counts some received writes as missing,
/// which costs a warm-up but loses no data.
pub const MAX_GAPS: usize = 32;

/// The most coordinators that are remembered. Beyond that, the coordinator that has been
/// disconnected longest is forgotten.
pub const MAX_SOURCES: usize = 4096;

/// How long a disconnected coordinator is remembered.
pub const SOURCE_RETENTION: Duration = Duration::from_hours(24);

/// For how long the writes of a disconnected coordinator still count when replicas are compared.
/// This is shorter than `SOURCE_RETENTION`, because nodes forget a coordinator at slightly
/// different times, and that must not look like lost writes.
pub const SOURCE_COMPARISON_WINDOW: Duration = Duration::from_hours(12);

/// How long after it disconnects a coordinator may still have writes in flight.
pub const SOURCE_IN_FLIGHT_WINDOW: Duration = Duration::from_mins(1);

/// The writes that a node has received from each coordinator, which is the engine that numbered
/// them. A coordinator is identified by its incarnation, the ID of one run of its process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Received {
    #[cfg_attr(feature = "serde", serde(flatten))]
    sources: BTreeMap<String, Source>,
    /// The store's log position, if the ring uses leader-based replication. `sources` then only
    /// describes the time before that mode was turned on. Older releases parse this field as one
    /// more coordinator, which works because it has a field `last` too.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "@order", default, skip_serializing_if = "Option::is_none")
    )]
    pub position: Option<OrderPosition>,
}

/// The sequence numbers of the writes that a node has received from one coordinator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct Source {
    /// The highest number that the coordinator is known to have assigned; 0 before the first write.
    pub last: u64,
    /// The sequence numbers up to `last` that did not arrive, as sorted inclusive ranges.
    #[cfg_attr(
        feature = "serde",
        serde(default, skip_serializing_if = "Vec::is_empty")
    )]
    pub missing: Vec<(u64, u64)>,
    /// For how many seconds the coordinator has had no connection to this node;
    /// absent while it has one.
    #[cfg_attr(
        feature = "serde",
        serde(default, skip_serializing_if = "Option::is_none")
    )]
    pub closed_seconds: Option<u64>,
}

impl Source {
    /// Counts the writes that this replica has missed, and that at least `many` of the replicas in
    /// `all` have. Only sequence numbers up to `until` are considered.
    pub fn missed_of(&self, all: &[Self], many: usize, until: u64) -> u64 {
        // Split the numbers into ranges, so that each replica has either all writes of a range or
        // none.
        let mut edges = BTreeSet::from([1]);
        for source in all.iter().chain([self]) {
            edges.insert(source.last + 1);
            let gaps = source.missing.iter();
            edges.extend(gaps.flat_map(|(first, last)| [*first, last + 1]));
        }
        let edges: Vec<u64> = edges.into_iter().collect();
        let mut missed = 0_u64;
        for stretch in edges.windows(2) {
            let number = stretch[0];
            let holders = all.iter().filter(|source| source.has(number)).count();
            if holders >= many && !self.has(number) && number <= until {
                missed = missed.saturating_add(stretch[1] - number);
            }
        }
        missed
    }

    fn has(&self, number: u64) -> bool {
        let in_gap = |gap: &(u64, u64)| gap.0 <= number && number <= gap.1;
        number <= self.last && !self.missing.iter().any(in_gap)
    }

    pub fn arrived(&mut self, number: u64) {
        if number > self.last {
            self.given(number - 1);
            self.last = number;
        }
    }

    /// Records that the coordinator has assigned all sequence numbers up to `number`. Those that
    /// have not arrived yet are marked as missing. The connection keeps order, so they never will
    /// arrive.
    pub fn given(&mut self, number: u64) {
        if number > self.last {
            let first = self.last + 1;
            self.last = number;
            match self.missing.last_mut() {
                Some((_, end)) if *end + 1 == first => *end = number,
                _ => {
                    self.missing.push((first, number));
                    self.join_nearest();
                }
            }
        }
    }

    /// Records that a received write did not reach the store, or that its outcome is unknown.
    pub fn lost(&mut self, number: u64) {
        self.given(number);
        let at = self.missing.partition_point(|&(_, end)| end < number);
        if self.missing.get(at).is_some_and(|gap| gap.0 <= number) || number == 0 {
            return;
        }
        self.missing.insert(at, (number, number));
        if self
            .missing
            .get(at + 1)
            .is_some_and(|gap| gap.0 == number + 1)
        {
            self.missing[at].1 = self.missing.remove(at + 1).1;
        }
        if at > 0 && self.missing[at - 1].1 + 1 == number {
            self.missing[at - 1].1 = self.missing.remove(at).1;
        }
        self.join_nearest();
    }

    fn join_nearest(&mut self) {
        if self.missing.len() <= MAX_GAPS {
            return;
        }
        let distance = |at: &usize| self.missing[at + 1].0 - self.missing[*at].1;
        if let Some(at) = (0..self.missing.len() - 1).min_by_key(distance) {
            let (_, end) = self.missing.remove(at + 1);
            self.missing[at].1 = end;
        }
    }

    pub fn missed(&self) -> u64 {
        self.missing
            .iter()
            .map(|(first, last)| last - first + 1)
            .sum()
    }

    /// Whether the coordinator has been disconnected for so long that some nodes may have forgotten
    /// it.
    fn is_old(&self) -> bool {
        self.closed_seconds
            .is_some_and(|seconds| seconds >= SOURCE_COMPARISON_WINDOW.as_secs())
    }

    /// Counts the writes that `other` has and `self` does not have. Returns two counts: the writes
    /// in the gaps of `self`, and the writes after its `last`.
    fn lacks_of(&self, other: &Self) -> (u64, u64) {
        let gaps = self.missing.iter();
        let in_gaps = gaps.map(|&(first, last)| other.has_of(first, last)).sum();
        (in_gaps, other.has_of(self.last + 1, other.last))
    }

    /// How many of the sequence numbers in `first..=last` have arrived here.
    fn has_of(&self, first: u64, last: u64) -> u64 {
        let last = last.min(self.last);
        if first > last {
            return 0;
        }
        let gone = self.missing.iter().map(|&(from, to)| {
            let (from, to) = (from.max(first), to.min(last));
            if from > to { 0 } else { to - from + 1 }
        });
        last - first + 1 - gone.sum::<u64>()
    }
}

impl Received {
    /// The name prefix of a pseudo-coordinator. When leader-based replication is turned off, the
    /// entries of its log are recorded as the numbered writes of such a coordinator.
    pub const ENDED_ORDER: &str = "order-";

    /// The writes received from each coordinator, by the ID of that engine's run (its incarnation).
    pub fn sources(&self) -> &BTreeMap<String, Source> {
        &self.sources
    }

    /// The entry of one coordinator, created if it is missing.
    pub fn source_mut(&mut self, incarnation: &str) -> &mut Source {
        self.sources.entry(incarnation.to_owned()).or_default()
    }

    /// Counts the writes of one coordinator that `other` has and this node lacks. While the
    /// coordinator is connected, only gaps count: later numbers are still in flight.
    pub fn lacks_of(&self, incarnation: &str, other: &Source) -> u64 {
        let nothing = Source {
            closed_seconds: Some(0),
            ..Source::default()
        };
        let own = match self.sources.get(incarnation) {
            Some(own) => own,
            None if other.is_old() => return 0,
            None => &nothing,
        };
        let (in_gaps, behind) = own.lacks_of(other);
        match own.closed_seconds {
            Some(_) => in_gaps + behind,
            None => in_gaps,
        }
    }

    /// How many writes the node `other` has that this node has missed, over all coordinators. See
    /// [`lacks_of`](Self::lacks_of).
    pub fn lacks(&self, other: &Self) -> u64 {
        let sources = other.sources.iter();
        sources
            .map(|(incarnation, source)| self.lacks_of(incarnation, source))
            .sum()
    }

    /// How many writes `other` has that this node does not have yet, whether they are lost or still
    /// in flight.
    ///
    /// A coordinator that this node does not know counts only if `other` is connected to it, or was
    /// connected within [`SOURCE_IN_FLIGHT_WINDOW`]. This node may simply have forgotten a
    /// coordinator that disconnected earlier.
    pub fn awaits(&self, other: &Self) -> u64 {
        if let (Some(own), Some(other)) = (&self.position, &other.position) {
            return own.lags(other);
        }
        let just_gone = SOURCE_IN_FLIGHT_WINDOW.as_secs();
        let sources = other.sources.iter();
        let awaited = sources.map(
            |(incarnation, source)| match self.sources.get(incarnation) {
                Some(own) => {
                    let (in_gaps, behind) = own.lacks_of(source);
                    in_gaps + behind
                }
                None if source.closed_seconds.unwrap_or(0) < just_gone => {
                    source.has_of(1, source.last)
                }
                None => 0,
            },
        );
        awaited.sum()
    }

    /// This report as it will be once the store has applied every write that its node has
    /// acknowledged.
    #[must_use]
    pub fn with_confirmed(mut self) -> Self {
        if let Some(at) = &mut self.position
            && let Some(confirmed) = at.confirmed.take()
        {
            // Change only the indexes. A replica acknowledges entries before applying them only if
            // they belong to the same elected term as the store's position.
            (at.last, at.elected.number) = (confirmed, confirmed);
        }
        self
    }

    /// Whether this node has received the write, or never will.
    pub fn is_past(&self, incarnation: &str, number: u64) -> bool {
        let source = self.sources.get(incarnation);
        source.is_some_and(|source| number <= source.last)
    }

    /// Checks whether `other` has committed log entries that this node missed before leader-based
    /// replication was turned off. If so, returns the seconds since it was turned off.
    pub fn lacks_end_of_order(&self, other: &Self) -> Option<u64> {
        let lacked = other.sources.iter().filter(|(name, it)| {
            let own = self.sources.get(*name).cloned().unwrap_or_default();
            name.starts_with(Self::ENDED_ORDER) && !it.is_old() && own.lacks_of(it) != (0, 0)
        });
        lacked.filter_map(|(_, it)| it.closed_seconds).min()
    }

    /// Checks that the live writes which a node has buffered during a warm-up follow on from these
    /// received writes without a gap. `first` has the first buffered sequence number of each
    /// coordinator. The error names a coordinator with a gap. Disconnected coordinators are
    /// skipped, because they send nothing more.
    pub fn is_followed_by(&self, first: &BTreeMap<String, u64>) -> Result<(), String> {
        for (incarnation, source) in &self.sources {
            let covered = first
                .get(incarnation)
                .is_some_and(|first| *first <= source.last + 1);
            if source.closed_seconds.is_none() && !covered {
                return Err(incarnation.clone());
            }
        }
        Ok(())
    }
}

impl FromIterator<(String, Source)> for Received {
    fn from_iter<I: IntoIterator<Item = (String, Source)>>(sources: I) -> Self {
        Self {
            sources: sources.into_iter().collect(),
            position: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn source(arrived: &[u64]) -> Source {
        let mut source = Source::default();
        for number in arrived {
            source.arrived(*number);
        }
        source
    }

    fn received(source: Source) -> Received {
        [("c".to_owned(), source)].into_iter().collect()
    }

    #[test]
    fn writes_in_flight_are_awaited_unless_their_coordinator_is_long_gone() {
        let of = |last, missing: &[(u64, u64)], closed_seconds| Source {
            last,
            missing: missing.to_vec(),
            closed_seconds,
        };
        for (own, other, awaited) in [
            (Some(of(9, &[], None)), of(9, &[], None), 0),
            (Some(of(9, &[], None)), of(7, &[], None), 0),
            (Some(of(7, &[], None)), of(9, &[], None), 2),
            (Some(of(9, &[(3, 4)], None)), of(9, &[(4, 4)], None), 1),
            (Some(of(7, &[], Some(500))), of(9, &[], Some(500)), 2),
            (None, of(9, &[(3, 4)], None), 7),
            (None, of(9, &[], Some(59)), 9),
            (None, of(9, &[], Some(60)), 0),
        ] {
            let own: Received = own.into_iter().map(|own| ("c".to_owned(), own)).collect();
            assert_eq!(
                own.awaits(&received(other.clone())),
                awaited,
                "{own:?} {other:?}"
            );
        }
    }

    #[test]
    fn a_gap_shows_with_the_next_write_and_with_the_next_word() {
        let mut source = source(&[1, 2, 3, 6]);
        assert_eq!(source.missing, [(4, 5)]);
        source.given(8);
        assert_eq!((source.last, source.missed()), (8, 4));
        // A write that is already recorded as missing stays missing, even if it arrives later.
        source.arrived(7);
        assert_eq!(source.missed(), 4);
    }

    #[test]
    fn a_write_that_is_lost_afterwards_joins_the_gaps_beside_it() {
        let mut source = source(&[1, 2, 3, 4, 5, 6]);
        for (number, missing) in [
            (4, vec![(4, 4)]),
            (4, vec![(4, 4)]),
            (2, vec![(2, 2), (4, 4)]),
            (3, vec![(2, 4)]),
            (5, vec![(2, 5)]),
            (9, vec![(2, 5), (7, 9)]),
            (1, vec![(1, 5), (7, 9)]),
            (6, vec![(1, 9)]),
        ] {
            source.lost(number);
            assert_eq!(source.missing, missing, "after {number}");
        }
        assert_eq!(source.last, 9);
    }

    #[test]
    fn writes_in_flight_are_not_lacking_until_the_connection_is_gone() {
        let other = received(source(&[1, 2, 3, 4]));
        let mut own = received(source(&[1, 2]));
        assert_eq!(own.lacks(&other), 0);
        own.source_mut("c").closed_seconds = Some(1);
        assert_eq!(own.lacks(&other), 2);
        assert_eq!(Received::default().lacks(&other), 4);
    }

    #[test]
    fn a_coordinator_that_one_node_has_forgotten_puts_no_replica_behind() {
        let mut other = received(source(&[1, 2]));
        for (closed, lacks) in [
            (None, 2),
            (Some(60), 2),
            (Some(SOURCE_COMPARISON_WINDOW.as_secs()), 0),
        ] {
            other.source_mut("c").closed_seconds = closed;
            assert_eq!(Received::default().lacks(&other), lacks, "{closed:?}");
        }
        let mut own = received(source(&[1]));
        own.source_mut("c").closed_seconds = Some(0);
        assert_eq!(own.lacks(&other), 1, "what is known is compared for ever");
    }

    #[test]
    fn a_write_that_all_replicas_lack_puts_no_replica_behind() {
        let both = received(source(&[1, 2, 5]));
        assert_eq!(both.lacks(&both.clone()), 0);
        let whole = received(source(&[1, 2, 3, 4, 5]));
        assert_eq!((both.lacks(&whole), whole.lacks(&both)), (2, 0));
    }

    #[test]
    fn a_capture_follows_when_it_began_in_time_at_every_connected_coordinator() {
        let at_donor = received(source(&[1, 2, 3]));
        let first = |number| BTreeMap::from([("c".to_owned(), number)]);
        assert_eq!(at_donor.is_followed_by(&first(4)), Ok(()));
        assert_eq!(at_donor.is_followed_by(&first(5)), Err("c".to_owned()));
        assert_eq!(
            at_donor.is_followed_by(&BTreeMap::new()),
            Err("c".to_owned())
        );
        let mut gone = at_donor;
        gone.source_mut("c").closed_seconds = Some(0);
        assert_eq!(gone.is_followed_by(&BTreeMap::new()), Ok(()));
    }

    proptest! {
        #[test]
        fn gaps_hold_what_did_not_arrive(arrived in prop::collection::btree_set(1_u64..200, 0..150)) {
            let arrived: Vec<u64> = arrived.into_iter().collect();
            let source = source(&arrived);
            let has = |number: u64| source.has_of(number, number) == 1;
            for number in 1..200 {
                // Merged gaps may mark a received write as missing, but never a missing write as
                // received.
                prop_assert!(!has(number) || arrived.contains(&number));
            }
            prop_assert!(source.missing.len() <= MAX_GAPS);
            if source.missing.len() < MAX_GAPS {
                prop_assert_eq!(source.last - source.missed(), arrived.len() as u64);
            }
        }
    }
}
