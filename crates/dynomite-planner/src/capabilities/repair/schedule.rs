//! Schedules the key-by-key comparison of a token's replicas.
//!
//! ```text
//!  due: a replica is another incarnation, the interval has passed, or the last round left something
//!    --nothing moves, all ready and in sync--> ordered (one token at a time) --finished--> withdrawn
//! ```
//!
//! A round is one comparison of one token. The round numbers come from the nodes' reports, so a
//! restarted operator continues the current round.
//!
//! If a node's full resync (a *renewal*) or the removal of a rack would lose writes that a majority
//! had, the token is compared first.
//!
//! ```text
//!  writes at risk --its voters are ready--> ordered --ended well, nothing missed since--> the step goes on
//!                        ^                    |
//!                        `-broken off, or left+--six attempts came to nothing--> it goes on, with a loss
//! ```

use dynomite_api::Token;
use dynomite_api::contract::{CompareOrder, CompareReport, CompareRound, CompareTally, Donor};
use jiff::{SignedDuration, Timestamp};

use crate::helpers::digest;
use crate::plan::{NextComparison, Round};
use crate::ring::{Node, Ring, comparisons};
use crate::safety::{self, Change, LeaveRefusal};
use crate::spec::Cluster;
use crate::turns::Underway;

/// How long the replicas of a token must run without a restart before they are compared.
const SETTLE_DELAY: SignedDuration = SignedDuration::from_secs(60);

/// The backoff before an interrupted comparison is retried.
pub(super) const INTERRUPTED_ROUND_BACKOFF: SignedDuration = SignedDuration::from_mins(5);

/// The first backoff before a failed comparison is retried, if a node's resync or a rack's removal
/// waits for that comparison. It triples with each failed attempt.
const URGENT_ROUND_BACKOFF: SignedDuration = SignedDuration::from_secs(3);

/// Reasons for which a comparison ends early because the ring is changing. They do not count as
/// failures: the comparison is retried, and the cause is reported elsewhere.
const PASSING: [&str; 3] = [comparisons::WITHDRAWN, "ReplicaAway", "StoreAway"];

/// The replicas of a token that can be compared. An earlier replica's values take precedence over
/// those of a later one, and the first replica leads the comparison.
pub(super) struct Replicas<'r, 'a> {
    pub(crate) token: Token,
    pub(crate) nodes: Vec<&'r Node<'a>>,
    pub(super) said: Vec<&'r CompareReport>,
    /// If the comparison is needed because replicas have missed writes, a hash that identifies
    /// those writes.
    gaps: Option<&'r str>,
}

pub(crate) fn next(
    cluster: &Cluster,
    underway: &Underway<'_>,
    ring: &Ring<'_>,
    now: Timestamp,
) -> NextComparison {
    if !is_quiet(cluster, underway, ring) {
        return before_renewal(cluster, underway, ring, now);
    }
    let tokens = ring.tokens.by_ordinal.iter();
    let all: Vec<Replicas<'_, '_>> = tokens
        .filter_map(|it| replicas(*it, ring.holders(*it)))
        .collect();
    choose(cluster, &all, now)
}

/// Chooses the comparison that is already running, or else the one that is due first.
pub(super) fn choose(
    cluster: &Cluster,
    all: &[Replicas<'_, '_>],
    now: Timestamp,
) -> NextComparison {
    if let Some((of, number)) = all.iter().find_map(|of| Some((of, of.under_way()?))) {
        return of.round(number);
    }
    let interval = SignedDuration::from_secs(i64::from(cluster.spec.compare.interval_seconds));
    let due = all.iter().map(|of| (of.due(interval), of));
    let Some((due, of)) = due.min_by_key(|(due, _)| *due) else {
        return NextComparison::default();
    };
    if due > now {
        return NextComparison {
            due: Some(due),
            ..NextComparison::default()
        };
    }
    let led = of
        .said
        .iter()
        .filter_map(|said| Some(said.last.as_ref()?.round));
    let after = led.max().unwrap_or(0).saturating_add(1);
    // If only some nodes have been told to start a comparison, reuse its number, so that the others
    // join it.
    let ordered = of.said.iter().filter_map(|said| said.ordered);
    of.round(ordered.fold(after, u64::max))
}

/// Whether a routine comparison may run. Warm-ups, rack removals, rescales, nodes that are behind,
/// backups and restores all take priority.
fn is_quiet(cluster: &Cluster, underway: &Underway<'_>, ring: &Ring<'_>) -> bool {
    let sync = &ring.sync;
    cluster.spec.compare.enabled
        && cluster.racks.len() > 1
        && ring.served_since.is_some()
        && ring.leaving.is_empty()
        && ring.rescale.is_swept()
        && ring.nodes.iter().all(Node::ready)
        // Do not compare while the home datacenter is unreachable. The replicas then stop at
        // different log entries, and no differing key can be repaired.
        && ring.nodes.iter().all(|it| !it.follows_home() || it.reaches_home())
        && sync.all_behind().next().is_none()
        && sync.all_cut_off().next().is_none()
        && underway.snapshots().is_empty()
        && underway.restore_at_nodes().is_none()
}

/// Collects these replicas of a token for a comparison. `None` unless all of them support
/// comparisons.
fn replicas<'r, 'a>(
    token: Token,
    nodes: impl Iterator<Item = &'r Node<'a>>,
) -> Option<Replicas<'r, 'a>> {
    let nodes: Vec<&Node<'a>> = nodes.collect();
    let said = nodes
        .iter()
        .map(|node| node.comparison())
        .collect::<Option<_>>()?;
    Some(Replicas {
        token,
        nodes,
        said,
        gaps: None,
    })
}

impl Replicas<'_, '_> {
    /// The number of the comparison that the leading replica was told to run and has not finished.
    fn under_way(&self) -> Option<u64> {
        let leader = self.said.first()?;
        let ordered = leader.ordered?;
        let ended = |last: &CompareRound| last.round == ordered && last.finished_at.is_some();
        (!leader.last.as_ref().is_some_and(ended)).then_some(ordered)
    }

    fn round(&self, number: u64) -> NextComparison {
        let round = Round {
            token: self.token,
            number,
            basis: self.basis(),
            gaps: self.gaps.map(str::to_owned),
        };
        NextComparison {
            round: Some(round),
            ..NextComparison::default()
        }
    }

    pub(super) fn last(&self) -> Option<&CompareRound> {
        self.said.first()?.last.as_ref()
    }

    /// A fingerprint of the state that a comparison applies to. Normally it is a hash of the
    /// replicas' pods, processes and proofs, so it changes when any of them restarts. For a
    /// comparison that must precede a resync, it identifies the missed writes and the attempt
    /// instead.
    fn basis(&self) -> String {
        if let Some(gaps) = self.gaps {
            return comparisons::next_basis(gaps, self.last());
        }
        let of = self.nodes.iter().map(|node| {
            (
                node.pod_uid(),
                node.heard().and_then(|report| report.proof.since),
                node.engine().map(|engine| engine.incarnation.as_str()),
                node.store().map(|store| store.run_id.as_str()),
            )
        });
        digest(&of.collect::<Vec<_>>())
    }

    /// When the last of the replicas started or got its proof.
    fn settled(&self) -> Timestamp {
        let since = self.nodes.iter().filter_map(|node| {
            let report = node.heard()?;
            let engine = report.engine.as_ref().and_then(|engine| {
                let up = SignedDuration::from_secs(i64::try_from(engine.uptime_seconds).ok()?);
                report.at.checked_sub(up).ok()
            });
            report.proof.since.max(engine)
        });
        since.max().unwrap_or(Timestamp::UNIX_EPOCH)
    }

    fn due(&self, interval: SignedDuration) -> Timestamp {
        if self.gaps.is_some() {
            return self.due_before_renewal(interval);
        }
        let calm = interval.min(SETTLE_DELAY);
        let settled = after(self.settled(), calm);
        let Some(last) = self.last() else {
            return settled;
        };
        let ended = last.finished_at.unwrap_or(last.started_at);
        let found = &last.found;
        let pause = if last.broken.is_some() {
            interval.min(INTERRUPTED_ROUND_BACKOFF)
        } else if found.more || (found.left > 0 && found.repaired > 0) {
            calm
        } else {
            interval
        };
        let next = after(ended, pause);
        if last.basis == self.basis() {
            next
        } else {
            next.min(settled.max(after(ended, calm)))
        }
    }

    /// Whether the replicas can be compared although nodes are behind: all accept writes, and there
    /// is no partition, backup or restore.
    fn are_at_rest(&self, underway: &Underway<'_>, ring: &Ring<'_>) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.all(|node| !node.refuses_writes())
            && ring.sync.all_cut_off().next().is_none()
            && !underway.snapshots().contains(&self.token)
            && underway.restore_at_nodes().is_none()
    }

    /// When a comparison that must precede a resync is due: at once, or after a backoff if the last
    /// one failed.
    fn due_before_renewal(&self, interval: SignedDuration) -> Timestamp {
        let Some(last) = self
            .last()
            .filter(|last| comparisons::basis(last).is_some())
        else {
            return Timestamp::UNIX_EPOCH;
        };
        let pause = if last.broken.is_none() && last.found.more {
            SignedDuration::ZERO
        } else {
            let failed = comparisons::attempt(Some(last)) - 1;
            URGENT_ROUND_BACKOFF
                .saturating_mul(3_i32.saturating_pow(failed))
                .min(INTERRUPTED_ROUND_BACKOFF)
                .min(interval)
        };
        after(last.finished_at.unwrap_or(last.started_at), pause)
    }
}

pub(super) fn after(at: Timestamp, delay: SignedDuration) -> Timestamp {
    at.checked_add(delay).unwrap_or(Timestamp::MAX)
}

/// The instruction to compare keys, which goes into a node's configuration if the node takes part
/// in the current comparison.
pub(crate) fn order(
    cluster: &Cluster,
    ring: &Ring<'_>,
    next: &NextComparison,
    node: &Node<'_>,
) -> Option<CompareOrder> {
    let round = next.round.as_ref().filter(|r| r.token == node.token)?;
    let replicas: Vec<Donor> = if round.gaps.is_some() {
        ring.ready_voters(node.token).map(Node::as_donor).collect()
    } else {
        ring.holders(node.token).map(Node::as_donor).collect()
    };
    replicas.iter().find(|it| it.name == node.name)?;
    Some(CompareOrder {
        pod_uid: node.pod_uid().to_owned(),
        round: round.number,
        basis: round.basis.clone(),
        leader: replicas.first()?.name.clone(),
        replicas,
        repair: cluster.spec.compare.repair,
        merge: None,
    })
}

/// The last comparison that a node has led, if it has finished.
pub(crate) fn ended<'n>(node: &'n Node<'_>) -> Option<&'n CompareRound> {
    let last = node.comparison()?.last.as_ref()?;
    last.finished_at.is_some().then_some(last)
}

pub(crate) fn differing_keys(node: &Node<'_>) -> u64 {
    node.comparison().map_or(0, |said| said.left)
}

pub(crate) fn failed<'n>(node: &'n Node<'_>) -> Option<&'n str> {
    let broken = ended(node)?.broken.as_ref()?;
    (!PASSING.contains(&broken.reason.as_str())).then_some(&broken.message)
}

/// Schedules the comparisons that must precede a node's full resync or the removal of a rack.
/// Unlike a routine comparison, these cannot wait until the whole ring is in sync, because the
/// nodes stay behind until the comparison has finished. So each depends only on the state of its
/// own token.
fn before_renewal(
    cluster: &Cluster,
    underway: &Underway<'_>,
    ring: &Ring<'_>,
    now: Timestamp,
) -> NextComparison {
    let leaving = safety::next_to_leave(ring).map(Change::Dismissal);
    let is_asked_for = |token: &Token| {
        let mut nodes = ring.replicas(*token);
        let behind = nodes.find(|it| ring.sync.behind(&it.name).is_some());
        let renewal = behind.map(|it| Change::Renewal(&it.name));
        renewal.into_iter().chain(leaving).any(|change| {
            safety::may_give_up(cluster, ring, *token, change, now)
                == Err(LeaveRefusal::ComparedFirst)
        })
    };
    let of_gaps = |token| {
        Some(Replicas {
            gaps: Some(&ring.sync.holdings(token)?.gaps),
            ..replicas(token, ring.ready_voters(token))?
        })
    };
    let all = ring.sync.tokens().filter(is_asked_for).filter_map(of_gaps);
    let all: Vec<_> = all.filter(|it| it.are_at_rest(underway, ring)).collect();
    choose(cluster, &all, now)
}

/// A suffix for a message, which says how many keys the last comparisons skipped and why. `None` if
/// they skipped no key.
pub(crate) fn skipped_keys(ring: &Ring<'_>) -> Option<String> {
    let sum = |count: fn(&CompareTally) -> u64| {
        let rounds = ring.nodes.iter().filter_map(ended);
        rounds
            .map(|it| count(&it.found))
            .fold(0, u64::saturating_add)
    };
    let (skipped, compared) = (sum(|it| it.skipped), sum(|it| it.compared));
    let (changing, unreadable) = (sum(|it| it.changing), sum(|it| it.unreadable));
    let others = skipped.saturating_sub(changing).saturating_sub(unreadable);
    let causes = [
        (changing, "being written"),
        (
            unreadable,
            "with a long name, huge elements or an unreadable type",
        ),
        (
            others,
            "about to expire, or beyond the limits of a sidecar of an older release",
        ),
    ];
    let causes = causes.iter().filter(|(keys, _)| *keys > 0);
    let causes: Vec<_> = causes
        .map(|(keys, cause)| format!("{keys} {cause}"))
        .collect();
    let causes = causes.join("; ");
    (skipped > 0)
        .then(|| format!("; the last comparison skipped {skipped} of {compared} keys ({causes})"))
}
