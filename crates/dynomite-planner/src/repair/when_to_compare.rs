//! Schedules the key-by-key comparison of a token's replicas.
//!
//! ```text
//!  due: a replica is another incarnation, the interval has passed, or the last round left something
//!    --nothing moves, all ready and level--> ordered (one token at a time) --finished--> withdrawn
//! ```
//!
//! The round numbers come from the nodes' reports, so a restarted operator continues the current
//! round.

use std::collections::BTreeSet;

use dynomite_api::Token;
use dynomite_api::contract::{CompareOrder, CompareReport, CompareRound, Donor};
use dynomite_api::crd::BackupTokenPhase;
use jiff::{SignedDuration, Timestamp};

use super::compare_before_renewal::before_renewal;
use crate::digest;
use crate::observed::Observed;
use crate::restore::restore_queue::in_the_way;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;

/// How long the replicas of a token must run without a restart before they are compared.
pub(super) const CALM: SignedDuration = SignedDuration::from_secs(60);

/// When a comparison that was broken off is tried again.
pub(super) const AGAIN: SignedDuration = SignedDuration::from_mins(5);

/// Reasons with which a change of the ring ends a round early. The round is retried, and other
/// steps report the cause.
const PASSING: [&str; 3] = ["Withdrawn", "ReplicaAway", "StoreAway"];

/// The current comparison, or the time of the next comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NextComparison {
    pub(super) round: Option<Round>,
    /// When the next comparison is due, where none is under way.
    pub(crate) due: Option<Timestamp>,
    /// Tokens that are to be compared before a node of them is renewed.
    pub(super) first: BTreeSet<Token>,
}

impl NextComparison {
    /// Whether a token is to be compared before a node of it is renewed.
    pub(crate) fn goes_first(&self, token: Token) -> bool {
        self.first.contains(&token)
    }
}

/// The comparison that should run now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Round {
    token: Token,
    number: u64,
    basis: String,
}

/// The replicas of a token that can be compared, in the order in which their
/// values count; the first leads.
pub(super) struct Replicas<'r, 'a> {
    pub(super) token: Token,
    pub(super) nodes: Vec<&'r Node<'a>>,
    pub(super) said: Vec<&'r CompareReport>,
    /// A digest of the scattered writes, if they are the reason for the comparison.
    pub(super) scattered: Option<String>,
}

pub(crate) fn next(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    now: Timestamp,
) -> NextComparison {
    if !is_quiet(cluster, observed, ring) {
        return before_renewal(cluster, observed, ring, now);
    }
    let tokens = ring.tokens.by_ordinal.iter();
    let all: Vec<Replicas<'_, '_>> = tokens.filter_map(|token| replicas(ring, *token)).collect();
    choose(cluster, &all, now)
}

/// The running round, or else the round that is due first.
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
    // Continue a round that only some nodes have received.
    let ordered = of.said.iter().filter_map(|said| said.ordered);
    of.round(ordered.fold(after, u64::max))
}

/// Whether a backup runs for a token that `of` selects.
pub(super) fn is_taken(observed: &Observed, of: impl Fn(Token) -> bool) -> bool {
    let statuses = observed.backups.values().flat_map(|backup| &backup.status);
    let mut tokens = statuses.flat_map(|status| &status.tokens);
    tokens.any(|token| token.phase == BackupTokenPhase::Running && of(token.token))
}

/// Whether a comparison may go on: nobody copies, leaves, or is behind, and no
/// backup is taken. All of these go before it.
fn is_quiet(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> bool {
    let levels = &ring.levels;
    cluster.spec.compare.enabled
        && cluster.racks.len() > 1
        && ring.served_since.is_some()
        && ring.leaving.is_empty()
        && ring.nodes.iter().all(Node::ready)
        && levels.all_behind().next().is_none()
        && levels.all_cut_off().next().is_none()
        && !is_taken(observed, |_| true)
        && in_the_way(cluster, observed).is_none()
}

/// The replicas of a token, if all of them support comparisons. Leaving replicas are included:
/// their data counts until the others have it.
pub(super) fn replicas<'r, 'a>(ring: &'r Ring<'a>, token: Token) -> Option<Replicas<'r, 'a>> {
    let nodes: Vec<&Node<'a>> = ring.holders(token).collect();
    let said = nodes
        .iter()
        .map(|node| report_of(node))
        .collect::<Option<_>>()?;
    Some(Replicas {
        token,
        nodes,
        said,
        scattered: None,
    })
}

/// A node's comparison report; `None` if the node is silent or too old to compare.
pub(crate) fn report_of<'n>(node: &'n Node<'_>) -> Option<&'n CompareReport> {
    node.heard()?.compare.as_ref()
}

impl Replicas<'_, '_> {
    /// The round that the leader has received and not ended.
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
        };
        NextComparison {
            round: Some(round),
            ..NextComparison::default()
        }
    }

    pub(super) fn last(&self) -> Option<&CompareRound> {
        self.said.first()?.last.as_ref()
    }

    /// Identifies the replicas' incarnations, or, before a renewal, the scattered writes and the
    /// attempt.
    fn basis(&self) -> String {
        if let Some(scattered) = &self.scattered {
            return format!("{scattered} {}", self.attempt());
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
        if self.scattered.is_some() {
            return self.due_before_renewal(interval);
        }
        let calm = interval.min(CALM);
        let settled = after(self.settled(), calm);
        let Some(last) = self.last() else {
            return settled;
        };
        let ended = last.finished_at.unwrap_or(last.started_at);
        let found = &last.found;
        let pause = if last.broken.is_some() {
            interval.min(AGAIN)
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
}

pub(super) fn after(at: Timestamp, pause: SignedDuration) -> Timestamp {
    at.checked_add(pause).unwrap_or(Timestamp::MAX)
}

/// The comparison order for a node.
pub(crate) fn order(
    cluster: &Cluster,
    ring: &Ring<'_>,
    next: &NextComparison,
    node: &Node<'_>,
) -> Option<CompareOrder> {
    let round = next.round.as_ref().filter(|r| r.token == node.token)?;
    let replicas: Vec<Donor> = ring.holders(node.token).map(Node::as_donor).collect();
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

/// The last comparison that a node has led to its end.
pub(crate) fn ended<'n>(node: &'n Node<'_>) -> Option<&'n CompareRound> {
    let last = report_of(node)?.last.as_ref()?;
    last.finished_at.is_some().then_some(last)
}

pub(crate) fn differing_keys(node: &Node<'_>) -> u64 {
    report_of(node).map_or(0, |said| said.left)
}

pub(crate) fn failed<'n>(node: &'n Node<'_>) -> Option<&'n str> {
    let broken = ended(node)?.broken.as_ref()?;
    (!PASSING.contains(&broken.reason.as_str())).then_some(&broken.message)
}
