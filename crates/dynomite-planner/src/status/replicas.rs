//! Decides for the status which replicas serve their token, lead it and vote for it. If the
//! operator cannot reach a node, it uses what the engines of the other replicas report about that
//! node.
//!
//! A *lapse* is a short fault of a replica that clients do not notice. The status ignores it during
//! a grace period.
//!
//! An outage must show within ten seconds. A settled ring is polled every five seconds, and an
//! unreachable node delays each reconcile by a second. That leaves a grace period of two seconds
//! for a lapse that may be an outage.

use dynomite_api::Token;
use dynomite_api::contract::{NodePhase, NodeReport, OrderFacts, OrderRole, ProofKind};
use dynomite_api::crd::{ConditionType, condition};
use jiff::SignedDuration;

use super::StatusInput;
use crate::observed::{Observed, Seen};
use crate::reason;
use crate::ring::Node;
use crate::ring::write_order::leads;
use crate::wait::Wait;

/// How long to wait for the kubelet to mark a pod ready, after its node has reported that it is
/// ready. After this time, the node counts as running anyway.
const POD_READY_TIMEOUT: SignedDuration = SignedDuration::from_secs(5);

impl<'a> StatusInput<'a> {
    /// Whether a replica helps to serve its token at the ring's consistency; `None` if unknown.
    pub(super) fn serves_token(&self, node: &Node<'_>) -> Option<bool> {
        if node.report.is_err() {
            return self.serves_in_silence(node);
        }
        if self.is_cut_from_quorum(node) && !self.overlooks(Lapse::NoVote, node) {
            return Some(false);
        }
        // Do not count a replica that is neither leader nor follower, because it accepts no writes
        // even at `DC_ONE`.
        if node.refuses_quorum() && node.order().is_some_and(|it| it.role == OrderRole::Waiting) {
            return Some(false);
        }
        let only_waits = node
            .order()
            .is_some_and(|it| !it.needs_copy && !it.refuses_quorum);
        let elects = only_waits && self.overlooks(Lapse::NoVote, node);
        // Also count a node that replicates from the home. It serves until its full resync begins,
        // even if its data may differ from the home's.
        Some(self.runs(node) && (node.takes_part(self.cluster) || elects || node.reaches_home()))
    }

    /// Whether the engine of a leaderless ring reaches too few replicas for the ring's consistency
    /// level.
    pub(super) fn is_cut_from_quorum(&self, node: &Node<'_>) -> bool {
        self.cluster.needs_majority() && node.order().is_none() && node.refuses_quorum()
    }

    /// Whether a node's store and engine work, and clients can reach them. The node's own pod need
    /// not be marked ready, because any ready pod of the ring can forward requests to it. So a slow
    /// or dead kubelet causes no outage.
    pub(super) fn runs(&self, node: &Node<'_>) -> bool {
        let Some(report) = node.heard().filter(|_| !node.terminating()) else {
            return false;
        };
        if self.overlooks(Lapse::Slowness, node) {
            return true;
        }
        let works = node.proven() && report.ready
            || node.waits_for_gate() && report.phase == NodePhase::CatchingUp;
        // After an outage, wait a moment for the pod to become ready, so that the racks' Services
        // have endpoints before the ring is reported as available.
        let is_due =
            self.was_available() || report.at.duration_since(report.since) >= POD_READY_TIMEOUT;
        works && (node.pod_ready() || is_due && self.ring.all().any(Node::pod_ready))
    }

    fn serves_in_silence(&self, node: &Node<'_>) -> Option<bool> {
        if node.live_address().is_none() {
            return Some(false);
        }
        let rack = &node.rack.name;
        let witnesses = || self.witnesses(node.token);
        if let Some(voters) = witnesses().find_map(|it| it.voters.as_ref()) {
            return Some(voters.contains(rack));
        }
        let is_brief = self.calm.kept(node).is_some() && self.overlooks(Lapse::Silence, node);
        if is_brief || witnesses().any(|it| it.leader == *rack) {
            return Some(true);
        }
        (!node.pod_ready()).then_some(false)
    }

    /// The replication state that the token's engines report, from the running engines that see a
    /// majority. Other engines are ignored, because a hung engine's report is stale.
    fn witnesses(&self, token: Token) -> impl Iterator<Item = &'a OrderFacts> {
        let running = self.ring.holders(token).filter(|node| self.runs(node));
        running.filter_map(Node::order).filter(|it| it.majority)
    }

    pub(super) fn has_majority(&self, token: Token) -> bool {
        self.witnesses(token).next().is_some()
    }

    /// The token's leader as the majority sees it. Without a majority, a replica that leads alone
    /// at `DC_ONE`.
    pub(super) fn leader(&self, token: Token) -> Option<&'a Node<'a>> {
        let mut holders = self.ring.holders(token);
        if let Some(facts) = self.witnesses(token).next() {
            return holders.find(|node| node.rack.name == facts.leader);
        }
        let before = self.previous_token(token).and_then(|it| it.leader.as_ref());
        holders.find(|node| {
            let has_led = node.report.is_err() && before == Some(&node.name);
            (leads(node) || has_led) && self.serves_token(node) == Some(true)
        })
    }

    /// The replicas that form the token's majority. Without a majority, the replicas that could
    /// vote.
    pub(super) fn voters(&self, token: Token) -> impl Iterator<Item = &'a Node<'a>> {
        let has_majority = self.has_majority(token);
        let before = self.previous_token(token);
        let counted = self
            .counted(token)
            .filter(|node| !self.ring.home.is_followed_by(node.token));
        counted.filter(move |node| {
            let serves = || self.serves_token(node) == Some(true);
            let has_voted = before.is_some_and(|it| it.voters.contains(&node.name));
            match node.order() {
                Some(facts) => {
                    let follows =
                        facts.majority || !has_majority || self.overlooks(Lapse::NoVote, node);
                    self.runs(node) && facts.admitted && !facts.needs_copy && follows
                }
                None => node.report.is_err() && (has_majority || has_voted) && serves(),
            }
        })
    }

    pub(super) fn is_behind(&self, node: &Node<'_>) -> bool {
        let (sync, name) = (&self.ring.sync, &node.name);
        sync.behind(name).is_some()
            || node.order().is_some_and(|it| it.needs_copy)
            || sync.cut_off_from(name).is_some() && !self.lags_briefly(name)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lapse {
    /// The node does not answer the operator.
    Silence,
    /// The node has its data but fails its health checks, for example during a slow request.
    Slowness,
    /// The replica is not part of a majority, as in an election.
    NoVote,
    /// The replica votes, but its store lags behind the leader, for example under a burst of
    /// writes.
    Lag,
}

impl Lapse {
    fn of(report: &Seen<NodeReport>) -> Option<Self> {
        let Seen::Known(report) = report else {
            return Some(Self::Silence);
        };
        if report.phase == NodePhase::Failed && report.proof.kind != ProofKind::Unproven {
            return Some(Self::Slowness);
        }
        let facts = report.engine.as_ref()?.order.as_ref()?;
        if !report.ready {
            None
        } else if facts.role == OrderRole::Classical {
            facts.refuses_quorum.then_some(Self::NoVote)
        } else if facts.majority && facts.admitted {
            (!facts.position?.in_sync).then_some(Self::Lag)
        } else {
            Some(Self::NoVote)
        }
    }

    /// The key under which this fault's grace period is recorded for a pod, and the length of that
    /// period.
    fn period(self, pod_uid: &str) -> (String, SignedDuration) {
        let seconds = if self == Self::Lag { 10 } else { 2 };
        (
            format!("{self:?} {pod_uid}"),
            SignedDuration::from_secs(seconds),
        )
    }
}

/// The key and length of the grace period for each node that currently has a short fault (a
/// `Lapse`).
pub(super) fn periods(observed: &Observed) -> impl Iterator<Item = (String, SignedDuration)> {
    observed.reports.iter().filter_map(|(name, report)| {
        let uid = observed.pods.get(name)?.metadata.uid.as_deref()?;
        Some(Lapse::of(report)?.period(uid))
    })
}

impl StatusInput<'_> {
    /// Whether the status ignores a node's short fault, because the fault is still within its grace
    /// period. There is no grace period during an outage. A new pod or a restarted operator starts
    /// a new period, which would otherwise make the outage look as if it had ended.
    fn overlooks(&self, lapse: Lapse, node: &Node<'_>) -> bool {
        let (key, limit) = lapse.period(node.pod_uid());
        let grace_periods = self.outcome.grace_periods.as_ref();
        self.was_available() && grace_periods.is_some_and(|it| it.is_within(&key, limit, self.now))
    }

    fn was_available(&self) -> bool {
        let before = self
            .previous
            .and_then(|it| condition(&it.conditions, ConditionType::Available));
        before.is_some_and(|it| it.status == "True")
    }

    pub(super) fn lags_briefly(&self, name: &str) -> bool {
        let grace_periods = self.outcome.grace_periods.as_ref();
        let lags = |node| self.overlooks(Lapse::Lag, node);
        grace_periods.is_some_and(|it| it.is_out_of_step_briefly(name, self.now))
            || self.ring.node(name).is_some_and(lags)
    }

    pub(super) fn is_about_short_lag(&self, wait: &Wait) -> bool {
        wait.reason() == reason::NODE_CUT_OFF
            && wait
                .wrong_with()
                .is_some_and(|node| self.lags_briefly(node))
    }
}
