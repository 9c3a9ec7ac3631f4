//! Picks the replica of a token with the freshest data, when no replica can prove that its data is
//! complete, as after all of them were down.
//!
//! ```text
//! durable ring, log positions of one history     -> the highest rank, or that leader's best follower
//! B was proven after A had stopped               -> B, which has A's writes or has superseded them
//! all have log positions of one history          -> the highest position
//! log positions that cannot be compared          -> the replica that accepted the last write
//! all have an account of their numbered writes   -> the replica that misses the fewest writes
//! a replica has no such account (Netflix engine) -> the replica that accepted the last write
//! ```
//!
//! An *account* is a node's saved record of which writes its files hold. A *history* is one
//! replicated log, identified by its first election. Files are *flawed* if they may miss writes in
//! the middle, for example after a corrupt file was repaired. Intact files are preferred to flawed
//! files if they seem to contain as many writes.
//!
//! A follower stores the position of its last applied log entry in its files. For a replica without
//! that position, timestamps help. A node saves its account only once a second, so a replica that
//! was killed has more writes than its account lists. Its connections were open until it stopped.
//! So this module assumes that it received every write that was sent on them until then.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::received::SOURCE_COMPARISON_WINDOW;
use jiff::{SignedDuration, Timestamp};

use crate::contract::{
    Account, AppliedPosition, Bound, NodeReport, OrderPosition, Received, Source, StoreRole,
};

/// How far the synchronised clocks of two machines may differ.
const CLOCK_SKEW_MARGIN: SignedDuration = SignedDuration::from_secs(1);
/// Two replicas count as having stopped together if their imprecise stop times are this close.
/// Older sidecars record times only to the minute.
const COARSE_TIMESTAMP_MARGIN: SignedDuration = SignedDuration::from_mins(2);
/// How much earlier the timestamps of a crashed follower count, so that its leader wins a close
/// comparison. The follower may have lost writes that it had confirmed on receipt, while the
/// leader's files have them. The margin exceeds the interval at which the leader saves its record
/// of writes. A follower that outlived its leader by more than half a second usually still wins,
/// because it has a later term.
const CRASHED_FOLLOWER_MARGIN: SignedDuration = SignedDuration::from_secs(2);
/// A node's clock skew is rounded to a multiple of this many seconds before it is corrected.
const CLOCK_SKEW_ROUNDING_SECONDS: i64 = 10;

/// The state of the data on a replica's volume. All times are converted to the clock of the process
/// that reads the reports.
#[derive(Clone, Debug)]
pub struct Volume<'a> {
    /// The replica's name.
    pub node: &'a str,
    /// When the data got its proof; `None` if that was not recorded.
    pub since: Option<Timestamp>,
    /// When the node last saved its record of received writes.
    pub noted: Timestamp,
    /// The time of the last write that the files may contain.
    pub until: Timestamp,
    /// Whether `until` is exact to the second. Older sidecars record whole minutes.
    pub exact: bool,
    /// Whether the node shut down cleanly. `received` then lists all of its writes.
    pub complete: bool,
    /// The sequence numbers of the writes that the node had received at the time `noted`.
    pub received: Option<&'a Received>,
    /// The position of the last applied log entry, as stored in the node's files.
    pub applied_position: Option<&'a AppliedPosition>,
    /// The number of keys in its store.
    pub keys: u64,
    /// Whether the files may miss older writes in the middle, and not only the latest writes.
    pub is_flawed: bool,
}

impl<'a> Volume<'a> {
    /// Extracts the state of a node's data from its report, which was fetched at `now`.
    pub fn of(node: &'a str, report: &'a NodeReport, now: Timestamp) -> Option<Self> {
        // Skip a store that is still replicating from a donor, because it may hold half of a copy
        // instead of the data of its files.
        let store = report.store.as_ref();
        let store = store.filter(|store| store.role == StoreRole::Primary)?;
        let lag = clock_lag(report, now);
        let ours = |time: Timestamp| time.checked_add(lag).unwrap_or(time);
        let applied_position = applied_position(report);
        let is_flawed = report.unproven.as_ref().is_some_and(|it| it.is_flawed);
        let Some(account) = account(report) else {
            // The node has no record of its received writes, so use an approximate time. This
            // happens in two cases. The oldest release records only the last minute in which it
            // served. And a node may stop after it has saved a donor's copy, but before it has
            // saved its first record.
            let unproven = report
                .unproven
                .as_ref()
                .filter(|_| applied_position.is_some());
            let until = ours(report.proof.served_until.or(unproven.map(|it| it.since))?);
            return Some(Self {
                node,
                since: None,
                noted: until,
                until,
                exact: false,
                complete: false,
                received: None,
                applied_position,
                keys: store.keys,
                is_flawed,
            });
        };
        Some(Self {
            node,
            since: account.since.map(ours),
            noted: ours(account.at),
            until: ours(account.until()),
            exact: true,
            complete: account.complete,
            received: account.received.as_ref(),
            applied_position,
            keys: store.keys,
            is_flawed,
        })
    }

    /// The sequence numbers of the volume's writes, for each engine that received writes from
    /// clients.
    fn sources(&self) -> &'a BTreeMap<String, Source> {
        static NONE: BTreeMap<String, Source> = BTreeMap::new();
        self.received.map_or(&NONE, Received::sources)
    }

    fn position(&self) -> Option<OrderPosition> {
        let noted = self.received.and_then(|it| it.position);
        let Some(applied_position) = self.exact_position() else {
            return noted;
        };
        // Take `unconfirmed` from the record of received writes, because only that record says how
        // many writes the replica acknowledged without a majority.
        let same = noted.filter(|it| it.term == applied_position.position.term);
        Some(OrderPosition {
            unconfirmed: same.map_or(0, |it| it.unconfirmed),
            ..applied_position.position
        })
    }

    fn exact_position(&self) -> Option<&'a AppliedPosition> {
        self.applied_position
            .filter(|it| it.bound() == Bound::Exact)
    }

    /// Moves a time back by [`CRASHED_FOLLOWER_MARGIN`] if this volume belongs to a crashed
    /// follower. Used to compare the volume with files that have no log position, such as a
    /// leader's.
    fn with_handicap(&self, time: Timestamp) -> Timestamp {
        let is_crashed_follower = self.exact_position().is_some() && !self.complete;
        time.checked_sub(CRASHED_FOLLOWER_MARGIN)
            .ok()
            .filter(|_| is_crashed_follower)
            .unwrap_or(time)
    }

    /// The log position in the files, if the replica belonged to a ring with `durability: Disk`.
    fn durable_position(&self) -> Option<&'a AppliedPosition> {
        self.applied_position
            .filter(|it| it.claim.is_some() && it.position.history != 0)
    }

    /// Whether the files have every write that the replica has confirmed to have on disk.
    pub fn has_all_confirmed(&self) -> bool {
        !self.is_flawed
            && self
                .applied_position
                .is_some_and(AppliedPosition::has_all_confirmed)
    }

    /// Whether both volumes have positions in the same replicated log of a ring with `durability:
    /// Disk`. Only then can the positions be compared.
    pub fn is_ranked_with(&self, other: &Self) -> bool {
        let both = self.durable_position().zip(other.durable_position());
        both.is_some_and(|(own, other)| own.position.history == other.position.history)
    }

    fn history(&self) -> Option<u64> {
        let position = self
            .applied_position
            .map(|it| it.position)
            .or(self.position());
        position.map(|it| it.history).filter(|it| *it != 0)
    }
}

fn applied_position(report: &NodeReport) -> Option<&AppliedPosition> {
    report.unproven.as_ref()?.applied_position.found()
}

fn account(report: &NodeReport) -> Option<&Account> {
    report.unproven.as_ref()?.account.as_ref()
}

/// Whether a store that is empty now was already empty when the node last recorded its writes, and
/// so has lost nothing.
pub fn ended_empty(report: &NodeReport) -> bool {
    applied_position(report).is_some()
        || account(report).is_some_and(|account| account.since.is_some() && account.keys == 0)
}

/// Whether a node has lost its data, while one of `replicas` still has keys. The node's record of
/// received writes then describes files that are gone.
pub fn was_emptied<'a>(
    report: &NodeReport,
    mut replicas: impl Iterator<Item = &'a NodeReport>,
) -> bool {
    let has_keys = |report: &NodeReport| report.store.as_ref().is_some_and(|it| it.keys > 0);
    !has_keys(report) && !ended_empty(report) && replicas.any(has_keys)
}

/// How far a node's clock is behind the clock of the caller, which fetched the report at `now`. The
/// result is rounded, so that messages which show it do not change every second.
pub fn clock_lag(report: &NodeReport, now: Timestamp) -> SignedDuration {
    let lag = now.duration_since(report.at).as_secs();
    SignedDuration::from_secs(lag / CLOCK_SKEW_ROUNDING_SECONDS * CLOCK_SKEW_ROUNDING_SECONDS)
}

/// The replica with the freshest data, which the other replicas should copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freshest<'a> {
    /// Its name.
    pub node: &'a str,
    /// Why it was chosen.
    pub basis: Basis,
}

/// Why a replica counts as the freshest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// It has every write that another replica has recorded.
    AllWrites,
    /// Every replica misses writes, and this replica misses the fewest. The value is their number.
    FewestMissing(u64),
    /// It accepted the last write.
    LastWrite,
}

/// The replica with the freshest data; `None` for an empty list.
pub fn freshest<'a>(volumes: &[Volume<'a>]) -> Option<Freshest<'a>> {
    let named = |it: &Freshest<'_>| volumes.iter().find(|volume| volume.node == it.node);
    let best = furthest(volumes)?;
    let Some(flawed) = named(&best).filter(|it| it.is_flawed) else {
        return Some(best);
    };
    let sound: Vec<_> = volumes.iter().filter(|it| !it.is_flawed).cloned().collect();
    // The best replica's files may have gaps, so prefer an intact replica that has as much. If the
    // intact replicas are a majority, they have every quorum write, unless they were down while the
    // replica with the gaps still accepted writes.
    let is_majority = 2 * sound.len() > volumes.len();
    let has_as_much = |own: &Volume<'_>| {
        is_majority && flawed.until.duration_since(own.until) <= CRASHED_FOLLOWER_MARGIN
            || has_all_writes_of(own, flawed)
    };
    let other = furthest(&sound).filter(|it| named(it).is_some_and(has_as_much));
    other.or(Some(best))
}

/// Whether `own` is known to have every write of `other`. False if the list of `other`'s writes is
/// not exact.
fn has_all_writes_of(own: &Volume<'_>, other: &Volume<'_>) -> bool {
    let is_exact = other.complete || other.exact_position().is_some();
    match in_one_history(&[own, other]).as_deref() {
        Some([(_, at), (_, theirs)]) => {
            // Ignore a missing last entry if it is the first of a new term, because that entry
            // contains no write.
            let lacks_election = theirs.term > at.term && theirs.last == at.last + 1;
            is_exact && (at.lags(theirs) == 0 || lacks_election)
        }
        _ => {
            is_exact
                && own.position().is_none()
                && own.received.is_some()
                && lacks(own, &[other]) == 0
        }
    }
}

fn furthest<'a>(volumes: &[Volume<'a>]) -> Option<Freshest<'a>> {
    let current = current(volumes);
    let by_name = |volume: &&&Volume<'a>| Reverse(volume.node);
    if let Some(best) = best_ranked(&current) {
        return Some(Freshest {
            node: best.node,
            basis: Basis::AllWrites,
        });
    }
    if let Some(placed) = in_one_history(&current) {
        return highest(&placed);
    }
    // Compare the writes' sequence numbers only if no replica has entries from a leader's log.
    // Those numbers cover only leaderless writes.
    let is_numbered = |volume: &&Volume<'_>| {
        volume.received.is_some() && volume.position().is_none_or(|at| at.last.0 == 0)
    };
    if current.iter().all(is_numbered) {
        let ranked = current.iter().map(|own| (lacks(own, &current), own));
        let best = ranked
            .min_by_key(|(missing, own)| (*missing, Reverse((own.until, own.keys, by_name(own)))));
        return best.map(|(missing, own)| Freshest {
            node: own.node,
            basis: match missing {
                0 => Basis::AllWrites,
                missing => Basis::FewestMissing(missing),
            },
        });
    }
    let last = current
        .iter()
        .max_by_key(|volume| (volume.until, volume.exact))?;
    // Among replicas that stopped at about the same time, choose the one with the most keys,
    // because it has lost least.
    let together = |own: &&&Volume<'a>| {
        let both_exact = own.exact && last.exact;
        own.node == last.node
            || (!both_exact && last.until.duration_since(own.until) <= COARSE_TIMESTAMP_MARGIN)
    };
    let candidates = current.iter().filter(together);
    let best = candidates.max_by_key(|own| (own.keys, own.until, by_name(own)))?;
    Some(Freshest {
        node: best.node,
        basis: Basis::LastWrite,
    })
}

/// The freshest volume of a ring with `durability: Disk`. A volume without a log position is
/// skipped, because it holds an unfinished copy. Returns `None` unless some volume has every write
/// that it confirmed. Otherwise the stores may not have been syncing to disk yet.
fn best_ranked<'v, 'a>(volumes: &[&'v Volume<'a>]) -> Option<&'v Volume<'a>> {
    let has_synced = |it: &&&Volume<'_>| {
        it.applied_position
            .is_some_and(AppliedPosition::has_all_confirmed)
    };
    let whole = volumes.iter().find(has_synced)?;
    let is_related = |it: &&Volume<'_>| it.history().is_none() || it.history() == whole.history();
    // Prefer a follower to the former leader if the followers can elect a leader among themselves.
    // Then only the former leader needs a full copy. This is safe, because every acknowledged write
    // is on some follower's disk.
    let can_resume = |it: &Volume<'_>| it.has_all_confirmed() && it.exact_position().is_some();
    let has_led = |it: &Volume<'_>| {
        it.applied_position
            .is_some_and(|at| at.bound() == Bound::Term)
    };
    let followers = || volumes.iter().filter(|it| !has_led(it));
    let can_elect =
        followers().all(|it| can_resume(it)) && followers().count() >= (volumes.len() - 1).max(2);
    let candidates = volumes.iter().filter(|it| !can_elect || !has_led(it));
    let ranked = candidates.filter_map(|volume| {
        let at = volume
            .applied_position
            .filter(|_| volume.history().is_some())?;
        // On a tie, prefer a volume whose files end exactly at the recorded log position, over one
        // whose files may contain later writes. The other replicas can then resume without a copy.
        Some((
            (
                at.rank(),
                volume.has_all_confirmed(),
                at.bound() == Bound::Exact,
            ),
            *volume,
        ))
    });
    let (_, best) = ranked.max_by_key(|(rank, it)| (*rank, Reverse(it.node)))?;
    volumes.iter().all(is_related).then_some(best)
}

type Placed<'v, 'a> = (&'v Volume<'a>, OrderPosition);

/// The volumes with their log positions, if all positions are in the same replicated log and so can
/// be compared.
fn in_one_history<'v, 'a>(volumes: &[&'v Volume<'a>]) -> Option<Vec<Placed<'v, 'a>>> {
    let history = volumes.first()?.position()?.history;
    let placed = volumes.iter().map(|volume| {
        let at = volume.position()?;
        (at.history == history && history != 0).then_some((*volume, at))
    });
    placed.collect()
}

fn highest<'a>(placed: &[Placed<'_, 'a>]) -> Option<Freshest<'a>> {
    let has_all = |own: &&Placed<'_, 'a>| placed.iter().all(|other| has_as_much(own, other));
    let candidates = placed.iter().filter(has_all);
    let (best, at) = candidates.max_by_key(|(own, at)| {
        (
            own.with_handicap(own.until),
            at.elected,
            at.last,
            Reverse(own.node),
        )
    })?;
    // Count the lost writes once per term, because replicas with the same last term have the same
    // uncommitted entries.
    let mut missing = BTreeMap::new();
    for (_, other) in placed {
        let most = missing.entry(other.term).or_insert(0);
        *most = lacks_entries(at, other).max(*most);
    }
    Some(Freshest {
        node: best.node,
        basis: match missing.into_values().fold(0, u64::saturating_add) {
            0 => Basis::AllWrites,
            missing => Basis::FewestMissing(missing),
        },
    })
}

/// Whether `own` has all log entries that `other` has recorded, counting only entries from elected
/// leaders.
fn has_as_much((own, at): &Placed<'_, '_>, (other, other_at): &Placed<'_, '_>) -> bool {
    // Also check the term, because a replica reports `in_sync` even while it leads without an
    // election, or in an outdated term.
    let was_fed = at.in_sync && at.term.is_elected() && at.term >= other_at.elected.term;
    (at.elected, at.last) >= (other_at.elected, other_at.last)
        || (was_fed && !own.complete && other.with_handicap(other.noted) <= own.until)
}

/// How many writes that `other` acknowledged without a majority may be missing from the freshest
/// replica.
fn lacks_entries(freshest: &OrderPosition, other: &OrderPosition) -> u64 {
    if other.term == freshest.term {
        0
    } else {
        other.unconfirmed
    }
}

/// The volumes that are still candidates. A volume is left out if another replica got its proof
/// after this one had stopped.
fn current<'v, 'a>(volumes: &'v [Volume<'a>]) -> Vec<&'v Volume<'a>> {
    let is_replaced = |own: &Volume<'_>| volumes.iter().any(|other| replaces(other, own));
    volumes.iter().filter(|own| !is_replaced(own)).collect()
}

/// For each other replica, how many of its writes `own` is missing. Replicas whose data is outdated
/// by a later proof are left out.
pub fn missing_from<'a>(own: &Volume<'a>, volumes: &[Volume<'a>]) -> Vec<(&'a str, u64)> {
    let others = current(volumes)
        .into_iter()
        .filter(|other| other.node != own.node);
    let missing = |other: &Volume<'a>| match in_one_history(&[own, other]).as_deref() {
        Some([(_, at), (_, other_at)]) => lacks_entries(at, other_at),
        _ => lacks(own, &[other]),
    };
    others.map(|other| (other.node, missing(other))).collect()
}

/// Whether `other` got its proof after `own` had stopped, which makes the data of `own` obsolete.
/// `other` then copied a serving replica, or its data was explicitly accepted. In both cases, the
/// writes that only `own` has were already accepted as lost.
fn replaces(other: &Volume<'_>, own: &Volume<'_>) -> bool {
    let unsure = if own.exact {
        CLOCK_SKEW_MARGIN
    } else {
        COARSE_TIMESTAMP_MARGIN
    };
    let after = |since: Timestamp| since.duration_since(own.until) > unsure;
    // Ignore the timestamps if both volumes have positions in the same log, because the positions
    // can be compared directly.
    let has_position = own.applied_position.is_some()
        && own.history().is_some()
        && own.history() == other.history();
    other.node != own.node && !has_position && other.since.is_some_and(after)
}

/// How many of the writes that the other replicas have recorded are missing from `own`.
fn lacks(own: &Volume<'_>, all: &[&Volume<'_>]) -> u64 {
    let others = || all.iter().filter(|other| other.node != own.node);
    let names: BTreeSet<&String> = others().flat_map(|other| other.sources().keys()).collect();
    let count = names.into_iter().map(|name| {
        let held = own.sources().get(name);
        let theirs = others().filter_map(|other| {
            let source = other.sources().get(name)?;
            let last = match held {
                None if may_be_forgotten(own, other, source) => return None,
                Some(held) if went_on(own, held, other) => source.last.min(held.last),
                _ => source.last,
            };
            Some(Source {
                last,
                ..source.clone()
            })
        });
        let theirs: Vec<Source> = theirs.collect();
        let held = held.cloned().unwrap_or_default();
        held.missed_of(&theirs, 1, u64::MAX)
    });
    count.fold(0, u64::saturating_add)
}

/// Whether `own` was still receiving writes from one engine when `other` saved its record of
/// received writes. `held` is what `own` has recorded of that engine.
fn went_on(own: &Volume<'_>, held: &Source, other: &Volume<'_>) -> bool {
    !own.complete && held.closed_seconds.is_none() && other.noted <= own.until
}

/// Whether `own` may have received the writes of `source` although its record does not list them. A
/// node drops a sending engine from its record once their connection has been closed for a long
/// time.
fn may_be_forgotten(own: &Volume<'_>, other: &Volume<'_>, source: &Source) -> bool {
    let closed = i64::try_from(source.closed_seconds.unwrap_or(0)).unwrap_or(i64::MAX);
    let later = own.until.duration_since(other.noted).as_secs();
    let kept = i64::try_from(SOURCE_COMPARISON_WINDOW.as_secs()).unwrap_or(i64::MAX);
    closed.saturating_add(later) >= kept
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::order::{EntryId, LogIndex, Term};
    use proptest::prelude::*;

    use super::*;
    use crate::contract::Claim;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_000_000 + second).expect("in range")
    }

    /// The record of one sending engine that is still connected. All its writes up to number `last`
    /// have arrived, except the `missing` ranges.
    fn source(last: u64, missing: &[(u64, u64)]) -> Source {
        Source {
            last,
            missing: missing.to_vec(),
            closed_seconds: None,
        }
    }

    fn received(sources: &[(&str, Source)]) -> Received {
        let named = sources
            .iter()
            .map(|(name, source)| ((*name).to_owned(), source.clone()));
        named.collect()
    }

    /// A replica that was proven at time 0, and shut down cleanly at `until` with these writes.
    fn volume<'a>(node: &'a str, until: i64, received: Option<&'a Received>) -> Volume<'a> {
        Volume {
            node,
            since: Some(at(0)),
            noted: at(until),
            until: at(until),
            exact: true,
            complete: true,
            received,
            is_flawed: false,
            applied_position: None,
            keys: 50,
        }
    }

    fn found<'a>(volumes: &[Volume<'a>]) -> (&'a str, Basis) {
        let found = freshest(volumes).expect("there is one");
        (found.node, found.basis)
    }

    #[test]
    fn the_replica_that_has_all_writes_is_the_freshest() {
        let (few, all) = (
            received(&[("x", source(7, &[]))]),
            received(&[("x", source(9, &[]))]),
        );
        let gap = received(&[("x", source(9, &[(3, 4)]))]);
        let other = received(&[("x", source(7, &[])), ("y", source(4, &[]))]);
        for (a, b, expected) in [
            (&few, &all, ("b", Basis::AllWrites)),
            (&all, &few, ("a", Basis::AllWrites)),
            (&gap, &all, ("b", Basis::AllWrites)),
            // Neither replica has all writes: a misses four, and b two.
            (&all, &other, ("b", Basis::FewestMissing(2))),
        ] {
            // The timestamps do not decide here, because they differ by less than the allowed clock
            // skew.
            let volumes = [volume("a", 100, Some(a)), volume("b", 100, Some(b))];
            assert_eq!(found(&volumes), expected, "{a:?} {b:?}");
            let [a, b] = volumes;
            assert_eq!(found(&[b, a]), expected);
        }
    }

    #[test]
    fn a_replica_that_was_killed_has_more_than_its_account_says() {
        // The first replica shut down cleanly at second 100. The second replica last recorded its
        // writes at second 99, and was killed at 102.
        let (first, second) = (
            received(&[("x", source(90, &[]))]),
            received(&[("x", source(80, &[]))]),
        );
        let killed = |until| Volume {
            noted: at(99),
            until: at(until),
            complete: false,
            ..volume("b", 0, Some(&second))
        };
        let ended = volume("a", 100, Some(&first));
        assert_eq!(found(&[ended.clone(), killed(102)]).0, "b");
        // If the second replica was killed first, it misses the later writes.
        assert_eq!(found(&[ended.clone(), killed(99)]).0, "a");
        // Writes that are missing in the middle stay missing, however long the replica kept
        // running.
        let gap = received(&[("x", source(80, &[(5, 6)]))]);
        let killed = Volume {
            received: Some(&gap),
            ..killed(102)
        };
        assert_eq!(found(&[ended, killed]), ("a", Basis::AllWrites));
    }

    #[test]
    fn data_that_was_proven_later_replaces_what_had_ended() {
        // After all replicas were down, the first replica was allowed to serve its data as it was.
        // It then received three writes from restarted engines.
        let (new, old) = (
            received(&[("new", source(3, &[]))]),
            received(&[("old", source(999, &[]))]),
        );
        let accepted = Volume {
            since: Some(at(200)),
            ..volume("a", 210, Some(&new))
        };
        let away = volume("b", 100, Some(&old));
        assert_eq!(found(&[away, accepted]), ("a", Basis::AllWrites));
    }

    #[test]
    fn a_coordinator_that_one_replica_has_forgotten_separates_nobody() {
        let day = 24 * 3600;
        let (old, new) = (
            received(&[("gone", source(999, &[]))]),
            received(&[("x", source(3, &[]))]),
        );
        let away = volume("a", 100, Some(&old));
        let went_on = volume("b", 100 + day, Some(&new));
        assert_eq!(found(&[away, went_on]), ("b", Basis::AllWrites));
    }

    #[test]
    fn without_accounts_the_last_write_decides() {
        let some = received(&[("x", source(9, &[]))]);
        let with = |node, until, exact, keys| Volume {
            since: None,
            exact,
            keys,
            ..volume(node, until, None)
        };
        for (volumes, expected) in [
            ([with("a", 100, true, 9), with("b", 101, true, 5)], "b"),
            // Times in whole minutes are too coarse, so the number of keys decides.
            ([with("a", 60, false, 9), with("b", 120, false, 5)], "a"),
            ([with("a", 60, false, 9), with("b", 240, false, 5)], "b"),
            ([with("a", 60, false, 9), with("b", 100, true, 5)], "a"),
            // The last write decides here too, because only one replica has recorded its writes'
            // sequence numbers.
            (
                [volume("a", 100, Some(&some)), with("b", 300, true, 5)],
                "b",
            ),
        ] {
            assert_eq!(found(&volumes), (expected, Basis::LastWrite), "{volumes:?}");
        }
        assert_eq!(freshest(&[]), None);
    }

    /// The record of an in-sync replica. It has log entries from an elected leader, followed by
    /// `alone` entries that it wrote without an election. The last two entries are not committed.
    fn placed(history: u64, counter: u64, number: u64, alone: u64) -> Received {
        let term = Term { counter, leader: 1 };
        let mut received = Received::default();
        received.position = Some(OrderPosition {
            history,
            term: if alone > 0 { Term::default() } else { term },
            last: LogIndex(number + alone),
            elected: EntryId {
                term,
                number: LogIndex(number),
            },
            unconfirmed: 2,
            in_sync: true,
            ..OrderPosition::default()
        });
        received
    }

    #[test]
    fn in_one_order_the_highest_position_is_the_freshest() {
        let best = placed(1, 2, 50, 0);
        for (other, complete, expected) in [
            (placed(1, 2, 40, 0), true, ("a", Basis::AllWrites)),
            // `b` wins if it was killed later, because it has then received more entries than it
            // has recorded.
            (placed(1, 2, 40, 0), false, ("b", Basis::AllWrites)),
            // `b` loses if it is a deposed leader, or if it kept accepting writes without an
            // election.
            (placed(1, 1, 90, 0), false, ("a", Basis::FewestMissing(2))),
            (placed(1, 2, 40, 60), false, ("a", Basis::FewestMissing(2))),
            (placed(7, 1, 3, 0), true, ("b", Basis::LastWrite)),
        ] {
            let later = Volume {
                complete,
                ..volume("b", 102, Some(&other))
            };
            let volumes = [volume("a", 100, Some(&best)), later];
            assert_eq!(found(&volumes), expected, "{other:?}");
            if let Basis::FewestMissing(missing) = expected.1 {
                assert_eq!(missing_from(&volumes[0], &volumes), [("b", missing)]);
            }
        }
    }

    fn position_at(counter: u64, number: u64, claim: Option<Claim>) -> AppliedPosition {
        let position = placed(1, counter, number, 0).position.expect("it is set");
        AppliedPosition {
            data_id: 1,
            position: OrderPosition {
                in_sync: false,
                unconfirmed: 0,
                ..position
            },
            claim,
        }
    }

    #[test]
    fn positions_outrank_clocks_accounts_and_keys() {
        use Bound::{AtLeast, Exact};
        let plain = |number| Some(position_at(2, number, None));
        let claimed = |counter, number, bound, has_all_confirmed| {
            Some(position_at(
                counter,
                number,
                Some(Claim {
                    bound,
                    has_all_confirmed,
                }),
            ))
        };
        let whole = |counter, number, bound| claimed(counter, number, bound, true);
        for (case, best, other) in [
            ("not durable", plain(51), plain(50)),
            ("followers", whole(2, 51, Exact), whole(2, 50, Exact)),
            ("a leader", whole(2, 1, Bound::Term), whole(2, 90, Exact)),
            ("a later term", whole(3, 9, Exact), whole(2, 1, Bound::Term)),
            ("a large write", whole(2, 51, AtLeast), whole(2, 50, Exact)),
            ("a tie", whole(2, 50, Exact), whole(2, 50, AtLeast)),
            (
                "a copy",
                whole(2, 50, AtLeast),
                claimed(2, 50, AtLeast, false),
            ),
            ("half a copy", whole(2, 50, Exact), None),
        ] {
            let (few, many) = (placed(1, 2, 10, 0), placed(1, 2, 95, 0));
            let best = Volume {
                applied_position: best.as_ref(),
                keys: 0,
                ..volume("b", 100, Some(&few))
            };
            let other = Volume {
                applied_position: other.as_ref(),
                since: Some(at(200)),
                complete: false,
                ..volume("a", 300, Some(&many))
            };
            for volumes in [[best.clone(), other.clone()], [other, best]] {
                assert_eq!(found(&volumes), ("b", Basis::AllWrites), "{case}");
            }
        }
    }

    #[test]
    fn whole_followers_elect_without_their_leader() {
        use Bound::{AtLeast, Exact, Term};
        let at = |number, bound, has_all_confirmed| {
            position_at(
                2,
                number,
                Some(Claim {
                    bound,
                    has_all_confirmed,
                }),
            )
        };
        let (leader, follower) = (at(1, Term, true), at(50, Exact, true));
        for (third, expected) in [
            (at(49, Exact, true), "b"),
            (at(51, Exact, true), "c"),
            (at(49, AtLeast, true), "a"),
            (at(49, Exact, false), "a"),
        ] {
            let volumes =
                [("a", &leader), ("b", &follower), ("c", &third)].map(|(node, at)| Volume {
                    applied_position: Some(at),
                    ..volume(node, 100, None)
                });
            assert_eq!(found(&volumes).0, expected, "{third:?}");
        }
    }

    #[test]
    fn flawed_files_serve_only_if_the_others_may_lack_writes() {
        let (own, elected) = (placed(1, 2, 50, 0), placed(1, 3, 51, 0));
        // Each case has: the log position of the replica whose files may have gaps, the number of
        // intact replicas, their last entry, the time at which they stopped, and the expected
        // winner.
        for (flawed, sound, last, until, expected) in [
            (&own, 1, 50, 90, "b"),
            (&elected, 1, 50, 90, "b"),
            (&own, 1, 49, 100, "a"),
            (&own, 2, 49, 99, "b"),
            (&own, 2, 49, 90, "a"),
            (&own, 0, 49, 100, "a"),
        ] {
            let theirs = placed(1, 2, last, 0);
            let mut volumes = vec![volume("a", 100, Some(flawed))];
            volumes.extend(["b", "c"].map(|node| volume(node, until, Some(&theirs))));
            for (index, volume) in volumes.iter_mut().enumerate() {
                volume.is_flawed = index == 0 || index > sound;
            }
            assert_eq!(found(&volumes).0, expected, "{sound} {last} {until}");
        }
    }

    #[test]
    fn a_leader_outranks_the_followers_that_have_crashed_with_it() {
        let account = placed(1, 2, 40, 0);
        let leader = Volume {
            complete: false,
            ..volume("leader", 100, Some(&account))
        };
        for (case, term, until, complete, expected) in [
            ("together", 2, 100, false, "leader"),
            ("a later account", 2, 101, false, "leader"),
            ("much later", 2, 103, false, "follower"),
            ("a later term", 3, 101, false, "follower"),
            ("a clean shutdown", 2, 101, true, "follower"),
        ] {
            let applied_position = position_at(term, 50, None);
            let follower = Volume {
                applied_position: Some(&applied_position),
                complete,
                ..volume("follower", until, Some(&account))
            };
            assert_eq!(found(&[leader.clone(), follower]).0, expected, "{case}");
        }
    }

    /// A random scenario: when and how the replicas of a token stop, and how many writes arrive
    /// meanwhile.
    #[derive(Clone, Debug)]
    struct Life {
        /// For each replica: after how many seconds it stops, and whether it shuts down cleanly.
        ends: [(i64, bool); 3],
        /// Writes in a second.
        writes: u64,
        /// For each replica that is killed: how many tenths of a second before its end it last
        /// recorded its writes.
        phase: [i64; 3],
    }

    fn lives() -> impl Strategy<Value = Life> {
        let end = || (1_i64..30, any::<bool>());
        let ends = [end(), end(), end()];
        (ends, 1_u64..9, [0_i64..10, 0_i64..10, 0_i64..10]).prop_map(|(ends, writes, phase)| Life {
            ends,
            writes,
            phase,
        })
    }

    proptest! {
        /// Tests that the replica that stops last is chosen. It has all writes, because every
        /// running replica gets each write.
        #[test]
        fn the_last_to_end_is_found_however_the_others_ended(life in lives()) {
            let tenth = |tenths: i64| Timestamp::from_millisecond(1_000_000_000 + tenths * 100);
            let tenth = |tenths: i64| tenth(tenths).expect("in range");
            let given = |tenths: i64| u64::try_from(tenths).unwrap_or(0) * life.writes;
            let noted: Vec<(i64, Received)> = life.ends.iter().zip(life.phase).map(|((end, in_order), phase)| {
                let end = end * 10;
                // A replica that is killed last recorded its writes at some time during its last
                // second.
                let at = if *in_order { end } else { end - phase };
                (at, received(&[("x", source(given(at), &[]))]))
            }).collect();
            let volumes: Vec<Volume<'_>> = ["a", "b", "c"].iter().enumerate().map(|(i, node)| Volume {
                node,
                since: Some(tenth(0)),
                noted: tenth(noted[i].0),
                until: tenth(life.ends[i].0 * 10),
                exact: true,
                complete: life.ends[i].1,
                received: Some(&noted[i].1),
                is_flawed: false,
                applied_position: None,
                keys: 50,
            }).collect();
            let (node, basis) = found(&volumes);
            let chosen = volumes.iter().find(|volume| volume.node == node).expect("it is one of them");
            let last = volumes.iter().map(|volume| volume.until).max();
            prop_assert_eq!((Some(chosen.until), basis), (last, Basis::AllWrites));
        }

        /// Tests that the chosen replica misses no more writes than any other, in whatever order
        /// the replicas are listed.
        #[test]
        fn the_order_of_replicas_does_not_matter_and_nobody_lacks_less(
            sets in prop::collection::vec(prop::collection::btree_set(1_u64..20, 0..20), 1..4),
        ) {
            let accounts: Vec<Received> = sets.iter().map(|set| {
                let mut received = Received::default();
                for number in set {
                    received.source_mut("x").arrived(*number);
                }
                received
            }).collect();
            let names = ["a", "b", "c"];
            let mut volumes: Vec<Volume<'_>> = accounts.iter().zip(names)
                .map(|(account, name)| volume(name, 100, Some(account))).collect();
            let (node, _) = found(&volumes);
            let missing = |of: usize| {
                let all: BTreeSet<u64> = sets.iter().flatten().copied().collect();
                all.difference(&sets[of]).count()
            };
            let chosen = names.iter().position(|name| *name == node).expect("it is one of them");
            for other in 0..sets.len() {
                prop_assert!(missing(chosen) <= missing(other), "{node} of {sets:?}");
            }
            volumes.reverse();
            prop_assert_eq!(found(&volumes).0, node);
        }
    }
}
