//! Decides which replica serves, and when, if a token has no proven replica, as after a power cut.
//!
//! ```text
//! the ring has no volumes          -> start empty, or with a partial copy whose donor is gone
//! the token owns no keys           -> any replica serves, and the others copy it
//! every replica is reachable       -> the freshest serves, and the others copy it
//!   and each is missing writes     -> the freshest first merges in the values of the others
//! a missing replica may be fresher -> wait for spec.recovery.waitSeconds, and then
//!                                     Serve: the freshest reachable replica serves
//!                                     Ask:   an administrator decides
//! every volume is empty            -> an administrator starts it empty, or restores a backup
//! another datacenter is the home   -> nothing to decide: the token resumes, or copies the home
//! the home has lost the data       -> an administrator promotes another datacenter, or
//!                                     accepts the loss
//! ```
//!
//! Only one replica at a time has the permission to serve its own data, and keeps it until it has
//! used it. Otherwise two replicas with different data could each accept writes that the other
//! misses.

use std::collections::BTreeSet;

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_api::contract::{
    CompareOrder, EngineState, Grant, NodePhase, NodeReport, Permission, StoredPosition,
};
use dynomite_api::crd::LossReason;
use dynomite_api::freshness::{
    Basis, Freshest, Volume, clock_lag, ended_empty, freshest, missing_from, was_emptied,
};
use jiff::{SignedDuration, Timestamp, Unit};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

use super::merge;
use crate::capabilities::backup;
use crate::capabilities::warm_up::{accepted_by_person, may_get_proof};
use crate::helpers::kubectl;
use crate::observed::lost_volume::volume_loss;
use crate::observed::pod_status;
use crate::plan::{Action, EventKind, Pass, Step};
use crate::reason;
use crate::ring::recreated_ring::{earlier_racks, has_served_itself};
use crate::ring::{Node, Ring, home};
use crate::spec::Cluster;
use crate::wait::{Lost, Notice, Wait};

/// How long to wait for a missing replica if the reachable replicas are known to have every
/// acknowledged write.
pub(super) const MISSING_REPLICA_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(30);

/// Messages mention a node's clock if it is off by more than this.
const CLOCK_SKEW_THRESHOLD: SignedDuration = SignedDuration::from_mins(2);

/// Kind, reason and message of an Event.
type EventText = (EventKind, &'static str, String);

/// The decision about a token without a proven replica.
enum Decision<'r, 'a> {
    /// This replica serves the data that it has.
    Serves(&'r Node<'a>, EventText),
    /// The token waits for a missing replica until this time. The notice appears only after
    /// `MISSING_REPLICA_GRACE_PERIOD`.
    Waits(Option<Notice>, Timestamp),
    /// This replica first merges in the writes that only the other replicas have, and then serves.
    /// The timestamp is the deadline of the merge.
    Merges(&'r Node<'a>, CompareOrder, Timestamp),
    Asks(Lost),
    /// This ring is the home datacenter and has lost the token's data. Only an administrator may
    /// let this replica serve.
    EmptyHome(&'r Node<'a>),
}

/// For each token without a proven replica, adds to `step` the Event about its recovery, or the
/// reason why the recovery must wait.
pub(crate) fn tell(pass: &Pass<'_>, step: &mut Step) {
    for token in &pass.ring.tokens.by_ordinal {
        match outcome(pass, *token) {
            Some(Decision::Serves(node, (kind, reason, message))) if is_given(pass, node) => {
                let has_lost = kind == EventKind::Warning && !pass.cluster.is_durable()
                    || reason == reason::BEGAN_EMPTY && had_keys(pass, *token)
                    || node.has_unreliable_files();
                if has_lost {
                    let words = format!("the last writes may be lost, because {message}");
                    step.lose(pass, node, (LossReason::WritesPossiblyLost, 0), words);
                }
                let event = Action::event(kind, reason, message);
                step.act_once(event, "no replica of a token had proven data");
            }
            Some(Decision::Waits(notice, until)) => {
                step.wait_all(notice);
                step.wake(until);
            }
            Some(Decision::Merges(leader, _, limit)) => {
                step.wait(merge::notice(pass, leader));
                step.wake(limit);
            }
            Some(Decision::Asks(lost)) => step.wait(Wait::NoProvenReplica(Box::new(lost))),
            Some(Decision::EmptyHome(node)) => {
                step.wait(home::data::loss_notice(*token, &acceptance(pass, node)));
            }
            Some(Decision::Serves(..)) | None => {}
        }
    }
}

/// Whether starting the token empty counts as a loss of data. It does not for a cache, which makes
/// no promise to keep keys. Nor does it for a token that owns no keys, as can happen during a
/// rescale.
fn had_keys(pass: &Pass<'_>, token: Token) -> bool {
    !pass.cluster.store.kind.is_cache() && !pass.ring.rescale.is_vacant(token)
}

/// The permission for `node` to serve its own data, if it was chosen as the freshest replica of its
/// token.
pub(crate) fn grant(pass: &Pass<'_>, node: &Node<'_>) -> Option<Grant> {
    let Some(Decision::Serves(chosen, _)) = outcome(pass, node.token) else {
        return None;
    };
    // Withdraw a grant that the node has already used, because the node must see it withdrawn
    // before it can use a new grant.
    let given = chosen.name == node.name && permission(node) != Some(Permission::Used);
    given.then(|| Grant::AcceptLocal {
        pod_uid: node.pod_uid().to_owned(),
    })
}

pub(crate) fn merge_order(pass: &Pass<'_>, node: &Node<'_>) -> Option<CompareOrder> {
    let Decision::Merges(_, order, _) = outcome(pass, node.token)? else {
        return None;
    };
    let takes_part = order
        .replicas
        .iter()
        .any(|replica| replica.name == node.name);
    takes_part.then(|| CompareOrder {
        pod_uid: node.pod_uid().to_owned(),
        ..order
    })
}

/// Returns the number of racks that count for quorums, and the number of racks that a write must
/// reach before it is acknowledged.
pub(super) fn write_quorum(pass: &Pass<'_>) -> (usize, usize) {
    let counted = &pass.ring.counted;
    let racks = counted.racks(pass.cluster);
    let fewest = counted.in_use.iter().map(Vec::len).min().unwrap_or(racks);
    (racks, pass.cluster.consistency.write.required(fewest))
}

/// Whether the ring was recreated or copied and has only empty volumes, so that the operator may
/// restore the backup in `spec.bootstrap`. This is false once the ring has served since its
/// creation, because that old backup must not silently replace lost data.
pub(crate) fn is_blank(pass: &Pass<'_>) -> bool {
    if has_served_itself(pass.cluster, pass.observed) != Some(false) {
        return false;
    }
    let mut tokens = pass.ring.tokens.by_ordinal.iter();
    let is_empty = |token: &Token| match outcome(pass, *token) {
        Some(Decision::Asks(lost)) => lost.empty,
        Some(Decision::EmptyHome(_)) => true,
        _ => false,
    };
    undeclared_claims(pass, 0).is_empty() && tokens.all(is_empty)
}

/// The replica that has permission to serve its own data, and has not used it yet.
pub(crate) fn permitted<'r, 'a>(ring: &'r Ring<'a>, token: Token) -> Option<&'r Node<'a>> {
    let mut replicas = ring.holders(token);
    replicas.find(|node| permission(node) == Some(Permission::Open))
}

fn permission(node: &Node<'_>) -> Option<Permission> {
    node.heard()?.unproven.as_ref()?.permission
}

/// Decides how a token recovers. `None` while a replica has a proof or may still get one, including
/// by copying the home datacenter.
fn outcome<'r, 'a>(pass: &'r Pass<'a>, token: Token) -> Option<Decision<'r, 'a>> {
    let ring = pass.ring;
    let served = ring.served_since.is_some();
    if ring.home.is_followed_by(token)
        || !served && !home::data::may_begin(pass.cluster, ring, token)
    {
        return None;
    }
    let restored = || pass.underway.restore_at_nodes().is_some();
    let is_absent = |node: &Node<'_>| served && is_unavailable(node) && !restored();
    if ring
        .holders(token)
        .any(|node| !is_absent(node) && may_get_proof(pass, node) || still_serves(node))
    {
        return None;
    }
    let replicas: Vec<&Node<'a>> = ring.holders(token).collect();
    let heard = |node: &&&Node<'a>| {
        node.store().is_some() && !leaves(node) && !node.cannot_serve() && !is_absent(node)
    };
    let heard: Vec<&Node<'a>> = replicas.iter().filter(heard).copied().collect();
    let broken = replicas.iter().all(|node| node.store_is_broken());
    if heard.is_empty() && !broken {
        // Decide nothing yet, because no replica has started and reported its data.
        return None;
    }
    let is_missing = |node: &&Node<'a>| {
        if !pass.cluster.persistent() && !broken {
            return is_absent(node) && may_hold_memory(node);
        }
        let unheard = node.report.is_err()
            || node.cannot_serve()
            || leaves(node)
            || is_absent(node)
            || has_unread_files(node);
        unheard && (broken || node.claim.is_some_and(may_hold_data))
    };
    let missing = replicas.iter().filter(|node| is_missing(node));
    let mut missing: Vec<String> = missing.map(|node| node.name.clone()).collect();
    if pass.cluster.persistent() {
        missing.extend(leaving_without_pod(pass, &replicas));
    }
    let undeclared = undeclared_claims(pass, replicas.first()?.ordinal);
    missing.extend(undeclared.iter().cloned());
    let found = Candidates::new(pass, token, &heard, missing);
    let by_person = replicas.iter().any(|node| accepted_by_person(node));
    if !served || by_person || restored() || !undeclared.is_empty() {
        return Some(Decision::Asks(found.lost(pass)));
    }
    // A node that already has the permission to serve keeps it. If that node's store does not come
    // up, choose nobody for now, so that the permission is withdrawn before another node gets it.
    let holder = permitted(ring, token);
    if holder.is_some_and(|holder| !heard.iter().any(|node| node.name == holder.name)) {
        return None;
    }
    Some(found.outcome(pass, holder))
}

/// Whether a node counts as missing although it has a pod. That is so if its Kubernetes node is
/// down, if its store container has not started, or if its unproven store hangs. `spec.recovery`
/// limits the wait for such a node.
fn is_unavailable(node: &Node<'_>) -> bool {
    match &node.report {
        Ok(_) => !node.may_be_proven() && node.store_is_stuck() && !node.store_is_broken(),
        Err(_) => node.host_is_down || node.is_waiting("store"),
    }
}

fn has_unread_files(node: &Node<'_>) -> bool {
    let unproven = node.heard().and_then(|it| it.unproven.as_ref());
    unproven.is_some_and(|it| it.applied_position == StoredPosition::Unread)
}

/// Whether the store of a missing node may still be running with its data in memory. A Kubernetes
/// node that seems to be down may only be partitioned off.
fn may_hold_memory(node: &Node<'_>) -> bool {
    node.address().is_some() && !node.is_waiting("store") && !leaves(node)
}

/// Lists the volume claims that a recreated `DynomiteCluster` has left out. They belong to racks
/// that served when the old resource was deleted, but that are not in the new spec. No pod reads
/// these volumes, yet they may hold the freshest data.
pub(crate) fn undeclared_claims(pass: &Pass<'_>, ordinal: usize) -> Vec<String> {
    let cluster = pass.cluster;
    let (racks, mut fault) = earlier_racks(cluster, pass.observed);
    racks
        .into_iter()
        .filter(|rack| cluster.persistent() && cluster.rack_spec(rack).is_none())
        .filter_map(|rack| {
            let name = Cluster::claim_name(&cluster.node_name(&rack, ordinal));
            let claim = pass.observed.claims.get(&name)?;
            may_hold_data(claim)
                .then(|| match fault.take() {
                Some(fault) => format!("volume claim {name} (add rack {rack} to spec.racks; any rack may have served last, because {fault})"),
                None => format!("volume claim {name} (add rack {rack} to spec.racks)"),
            })
        })
        .collect()
}

/// Whether a volume claim may hold data. A `Pending` claim cannot, because it has no volume, for
/// example if its rack could never start.
fn may_hold_data(claim: &PersistentVolumeClaim) -> bool {
    pod_status::claim_phase(claim) != Some("Pending")
}

/// The names of the replicas that have no pod at the moment, in racks that were removed from the
/// spec but still count for quorums.
fn leaving_without_pod(pass: &Pass<'_>, replicas: &[&Node<'_>]) -> BTreeSet<String> {
    let counted = pass.ring.counted.in_use.iter().flatten();
    counted
        .filter(|rack| replicas.iter().all(|node| node.rack.name != **rack))
        .filter(|rack| pass.observed.rack_set(pass.cluster, rack).is_some())
        .filter_map(|rack| Some(pass.cluster.node_name(rack, replicas.first()?.ordinal)))
        .collect()
}

/// Whether this reconcile sends the node a new permission to serve its own data. The Event about
/// the recovery is emitted only then.
fn is_given(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    if permission(node).is_some() {
        return false;
    }
    pass.earlier
        .actions
        .iter()
        .any(|planned| match &planned.action {
            Action::Assign {
                node: name,
                desired,
                ..
            } => *name == node.name && matches!(desired.grant, Some(Grant::AcceptLocal { .. })),
            _ => false,
        })
}

/// Whether a node is shutting down. Such a node may still accept writes, which the operator learns
/// of only from the node's next pod.
fn leaves(node: &Node<'_>) -> bool {
    node.terminating() || node.phase() == Some(NodePhase::Draining)
}

/// Whether a node that is shutting down still acknowledges writes. That ends within 30 s, and no
/// other replica may serve its own data meanwhile.
fn still_serves(node: &Node<'_>) -> bool {
    let is_normal = node
        .engine()
        .is_some_and(|it| it.state == EngineState::Normal);
    is_normal && node.phase() == Some(NodePhase::Draining) && node.store().is_some()
}

/// What is known about the data of a token's replicas, when none of them has a proof.
struct Candidates<'r, 'a> {
    token: Token,
    /// The replica with the freshest data. If known, also the reason why it ranks first, and the
    /// time until which it accepted writes.
    best: Option<(&'r Node<'a>, Option<(Basis, Timestamp)>)>,
    /// The other replicas whose data may be worth merging. Each comes with the number of its writes
    /// that the freshest replica is missing.
    others: Vec<(&'r Node<'a>, u64)>,
    /// Whether every reachable replica was shut down cleanly, and the freshest replica's files are
    /// intact.
    in_order: bool,
    /// How many replicas that count for a quorum still have the data that they served.
    witnesses: usize,
    /// Replicas that have a volume but could not be asked about their data.
    missing: Vec<String>,
    /// Replicas that served later than the freshest replica, but have empty stores now.
    emptied: Vec<String>,
    /// Replicas whose clocks are wrong, so that the times that they report had to be corrected.
    corrected: Vec<String>,
}

impl<'r, 'a> Candidates<'r, 'a> {
    fn new(pass: &Pass<'a>, token: Token, heard: &[&'r Node<'a>], missing: Vec<String>) -> Self {
        let reports = heard.iter().filter_map(|node| Some((*node, node.heard()?)));
        let reports: Vec<(&'r Node<'a>, &NodeReport)> = reports.collect();
        let has_lost = |report| was_emptied(report, reports.iter().map(|(_, report)| *report));
        let (emptied, full): (Vec<_>, Vec<_>) =
            reports.iter().copied().partition(|it| has_lost(it.1));
        let volumes = full
            .iter()
            .filter_map(|(node, report)| Volume::of(&node.name, report, pass.now));
        let volumes: Vec<Volume<'_>> = volumes.collect();
        let freshest = freshest(&volumes);
        let known = freshest.and_then(|Freshest { node, basis }| {
            let volume = volumes.iter().find(|volume| volume.node == node)?;
            let (node, _) = full.iter().find(|(found, _)| found.name == node)?;
            Some((*node, Some((basis, volume.until))))
        });
        let most = || {
            // Nothing is known about freshness. Take the node with the most keys, and break ties by
            // name.
            let by_keys = |(node, _): &&(&Node<'_>, &NodeReport)| {
                (node.keys(), std::cmp::Reverse(node.name.clone()))
            };
            full.iter()
                .max_by_key(by_keys)
                .map(|(node, _)| (*node, None))
        };
        let best = known.or_else(most);
        let own = best.and_then(|(node, _)| volumes.iter().find(|own| own.node == node.name));
        let witnesses = full.iter().filter(|(node, report)| {
            let volume = volumes.iter().find(|volume| volume.node == node.name);
            let has_data = if pass.cluster.is_durable() {
                // With durability Disk, the nodes resume the replicated log in their files. So
                // judge a replica by that log, because the engines decide from it whose votes
                // count.
                volume.zip(own).is_some_and(|(it, best)| {
                    (best.has_all_confirmed() || it.has_all_confirmed()) && it.is_ranked_with(best)
                })
            } else {
                report.proof.before && volume.is_some()
            };
            pass.ring.counts(node) && has_data
        });
        let others = own.into_iter().flat_map(|own| missing_from(own, &volumes));
        let others = others.filter_map(|(name, missing)| {
            Some((*heard.iter().find(|node| node.name == name)?, missing))
        });
        let until = best.and_then(|(_, known)| known.map(|(_, until)| until));
        let later = emptied.iter().filter(|(node, report)| {
            Volume::of(&node.name, report, pass.now).map(|volume| volume.until) > until
        });
        let off = full
            .iter()
            .chain(&emptied)
            .filter(|(_, report)| clock_lag(report, pass.now).abs() > CLOCK_SKEW_THRESHOLD);
        Self {
            token,
            best,
            witnesses: witnesses.count(),
            others: others.collect(),
            // Require that every replica has files. A replica without files may have served last,
            // with data that it had copied from a donor and not yet saved to disk.
            in_order: !volumes.is_empty()
                && volumes.len() == reports.len()
                && volumes.iter().all(|volume| volume.complete)
                && own.is_none_or(|it| !it.is_flawed),
            missing,
            emptied: later.map(|(node, _)| node.name.clone()).collect(),
            corrected: off.map(|(node, _)| node.name.clone()).collect(),
        }
    }

    /// Decides how the token recovers, unless an earlier check has already left that to an
    /// administrator. `holder` is the node that already has the permission to serve.
    fn outcome(self, pass: &Pass<'_>, holder: Option<&'r Node<'a>>) -> Decision<'r, 'a> {
        if let Some(holder) = holder {
            let event = (EventKind::Normal, reason::FRESHEST_SERVES, String::new());
            return Decision::Serves(holder, event);
        }
        let Some((node, known)) = self.best else {
            return Decision::Asks(self.lost(pass));
        };
        if pass.ring.rescale.is_vacant(self.token) {
            let message = format!(
                "the nodes of ordinal {} own no keys, and begin without data",
                node.ordinal
            );
            return Decision::Serves(node, (EventKind::Normal, reason::BEGAN_EMPTY, message));
        }
        let in_memory = !pass.cluster.persistent();
        let was_empty = !in_memory && node.heard().is_some_and(ended_empty);
        let may_serve = |found: Self| match known {
            _ if home::data::would_spread_loss(pass.cluster, node, was_empty) => {
                Decision::EmptyHome(node)
            }
            // A cache always starts empty, because it may have missed deletions.
            _ if in_memory && (node.keys() == 0 || pass.cluster.store.kind.is_cache()) => {
                let message = "every node that had a token's data was restarted or is missing, and \
                               the ring keeps its data in memory only: the token starts empty";
                let message = found.with_missing(message.to_owned());
                Decision::Serves(node, (EventKind::Normal, reason::BEGAN_EMPTY, message))
            }
            Some((basis @ Basis::FewestMissing(_), until)) => {
                match merge::progress(pass, node, &found.others) {
                    merge::MergeProgress::Running(order, limit) => {
                        Decision::Merges(node, order, limit)
                    }
                    merge::MergeProgress::Ended(merged) => {
                        let (kind, reason, message) = found.event(node, basis, until);
                        Decision::Serves(node, (kind, reason, format!("{message}. {merged}")))
                    }
                }
            }
            Some((basis, until)) => Decision::Serves(node, found.event(node, basis, until)),
            None if in_memory => {
                let message = found.with_missing(format!(
                    "no node of token {} had proven data: {} has a copy that lost its donor, and may lack the last writes. It serves, and the others copy it",
                    found.token, node.name
                ));
                Decision::Serves(node, (EventKind::Warning, reason::FRESHEST_SERVES, message))
            }
            None => Decision::Asks(found.lost(pass)),
        };
        if self.missing.is_empty() {
            return may_serve(self);
        }
        let since = node.heard().and_then(|report| {
            let since = report.unproven.as_ref()?.since;
            since.checked_add(clock_lag(report, pass.now)).ok()
        });
        // An acknowledged write is on at least `needed` replicas. So if fewer than `needed`
        // replicas are missing, every acknowledged write is on some reachable replica.
        let (racks, needed) = write_quorum(pass);
        let has_all = !in_memory && known.is_some_and(|(basis, _)| basis == Basis::AllWrites);
        let has_all = has_all && self.missing.len() < needed && self.witnesses + needed > racks;
        let recovery = &pass.cluster.spec.recovery;
        // Do not give up on unreachable Kubernetes nodes after a timeout if their replicas form a
        // quorum. They may only be partitioned off, and may still be acknowledging writes. The
        // reachable replicas could not acknowledge a write without them anyway.
        let replicas = pass.ring.holders(self.token);
        let unreached = replicas.filter(|node| node.host_is_down).count();
        let may_go_on = pass.cluster.gives_up_by_timer() && (needed < 2 || unreached < needed);
        let wait = SignedDuration::from_secs(i64::from(recovery.wait_seconds));
        let is_gone = |name: &String| {
            let mut replicas = pass.ring.holders(self.token);
            let claim = replicas.find(|it| it.name == *name).and_then(|it| it.claim);
            claim.is_some_and(|it| volume_loss(pass.observed, it).is_some())
        };
        let wait = if self.missing.iter().all(is_gone) {
            SignedDuration::ZERO
        } else if has_all {
            wait.min(MISSING_REPLICA_GRACE_PERIOD)
        } else {
            wait
        };
        // The deadlines may be unknown, because a sidecar of an older release does not report since
        // when it has been without a proof.
        let after = |wait| since.and_then(|since| since.checked_add(wait).ok());
        match (after(MISSING_REPLICA_GRACE_PERIOD), after(wait)) {
            (Some(notice_at), Some(limit)) if pass.now < limit => {
                // Show no message during the grace period, because after a restart of all pods it
                // is normal that they come back one after the other.
                let serves = (known.is_some() || in_memory) && may_go_on;
                let notice =
                    (pass.now >= notice_at).then(|| self.notice(pass, node, limit, serves));
                let next = if notice.is_some() {
                    limit
                } else {
                    limit.min(notice_at)
                };
                Decision::Waits(notice, next)
            }
            (_, Some(_)) if has_all || may_go_on => may_serve(self),
            _ => Decision::Asks(self.lost(pass)),
        }
    }

    /// Builds the Event that reports which replica serves, and how complete its data is.
    fn event(&self, node: &Node<'_>, basis: Basis, until: Timestamp) -> EventText {
        let (token, name) = (self.token, &node.name);
        let until = seconds(until);
        let whole = self.in_order && basis == Basis::AllWrites && self.missing.is_empty();
        let what = match basis {
            Basis::AllWrites if whole => {
                format!(
                    "{name} shut down cleanly with every write of the token, the last at {until}"
                )
            }
            Basis::AllWrites => format!(
                "{name} has every write that the other nodes noted; its data reaches until {until}"
            ),
            Basis::FewestMissing(missing) => format!(
                "each node lacks some writes; {name} lacks the fewest, {missing} that others noted, and its data reaches until {until}"
            ),
            Basis::LastWrite => format!(
                "{name} took the last write, at {until} (found by time, because not every node has a record of its writes)"
            ),
        };
        let mut message = self.with_missing(format!(
            "no node of token {token} had proven data: {what}. It serves, and the others copy it"
        ));
        if !self.emptied.is_empty() {
            let emptied = self.emptied.join(", ");
            message = format!("{message}. Served later, and have empty stores now: {emptied}");
        }
        let kind = if whole {
            EventKind::Normal
        } else {
            EventKind::Warning
        };
        (kind, reason::FRESHEST_SERVES, message)
    }

    fn with_missing(&self, message: String) -> String {
        if self.missing.is_empty() {
            return message;
        }
        let missing = self.missing.join(", ");
        format!("{message}. Unreachable, and not waited for any longer: {missing}")
    }

    /// Builds the status message which says that the token waits for a missing replica that may
    /// have fresher data.
    fn notice(&self, pass: &Pass<'_>, node: &Node<'_>, limit: Timestamp, serves: bool) -> Notice {
        let (token, missing) = (self.token, self.missing.join(", "));
        let then = if serves {
            format!("node {} serves what it has (spec.recovery)", node.name)
        } else if pass.cluster.is_durable() {
            "you are asked, because with durability Disk no timeout discards a write".to_owned()
        } else {
            "you are asked (spec.recovery)".to_owned()
        };
        let message = format!(
            "no node of token {token} serves: {missing} may have the freshest data, and is waited for until {limit}; after that {then}. Of the other replicas, {name} is the freshest. Bring {missing} back; if you cannot, see docs/runbooks/no-proven-replica.md",
            limit = seconds(limit),
            name = node.name,
        );
        Notice::waits(reason::REPLICA_MISSING, message)
    }

    /// Collects the facts that an administrator needs in order to choose which replica serves.
    fn lost(self, pass: &Pass<'_>) -> Lost {
        let until = self.best.and_then(|(_, known)| Some(seconds(known?.1)));
        let holds = |node: &Node<'_>| node.has_proven_files() || node.keys() > 0;
        let empty = until.is_none() && !self.best.is_some_and(|(node, _)| holds(node));
        let status = backup::cluster_status(pass.cluster, pass.observed, pass.now);
        let backup = status.map(|status| status.last_completed);
        Lost {
            token: self.token,
            proposal: self
                .best
                .map(|(node, _)| (node.name.clone(), node.pod_uid().to_owned())),
            until,
            empty: empty && pass.ring.served_since.is_some(),
            backup: backup.filter(|name| !name.is_empty()),
            corrected: self.corrected,
            emptied: self.emptied,
            unheard: self.missing,
            command: self
                .best
                .map_or_else(String::new, |(node, _)| acceptance(pass, node)),
        }
    }
}

/// Rounds a time to whole seconds, for messages.
fn seconds(time: Timestamp) -> Timestamp {
    time.round(Unit::Second).unwrap_or(time)
}

/// The `kubectl` command that lets a node serve its own data, by setting the annotation
/// `accept-loss`. If the pod still has that annotation from an earlier loss, returns the command
/// that removes it instead, so that the old annotation cannot accept a new loss.
fn acceptance(pass: &Pass<'_>, node: &Node<'_>) -> String {
    let (pod, namespace) = (&node.name, &pass.cluster.id.namespace);
    if accepted_by_person(node) {
        return format!(
            "kubectl annotate pod {pod} --namespace {namespace} {ANNOTATION_ACCEPT_LOSS}-"
        );
    }
    kubectl::annotate(
        "pod",
        pod,
        namespace,
        ANNOTATION_ACCEPT_LOSS,
        node.pod_uid(),
    )
}

#[cfg(test)]
mod tests;
