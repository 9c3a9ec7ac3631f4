//! The lapses of a replica that clients do not notice, and for how long the status overlooks them.
//!
//! An outage must show within ten seconds. A settled ring is asked every five seconds, and a silent
//! node delays each reconcile by a second. That leaves two seconds for a lapse that may be an outage.

use dynomite_api::contract::{NodePhase, NodeReport, OrderRole, ProofKind};
use dynomite_api::crd::{ConditionType, condition};
use jiff::SignedDuration;

use super::StatusInput;
use crate::observed::{Observed, Seen};
use crate::ring::Node;
use crate::wait_reasons::Wait;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lapse {
    /// The node does not answer the operator.
    Silence,
    /// The node has its data and fails its health checks, as during a slow request.
    Slowness,
    /// The replica is not part of a majority, as in an election.
    NoVote,
    /// The replica votes, and its store is not in sync, as under a burst of writes.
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
        if facts.role == OrderRole::Classical || !report.ready {
            None
        } else if facts.majority && facts.admitted {
            (!facts.position?.level).then_some(Self::Lag)
        } else {
            Some(Self::NoVote)
        }
    }

    /// The key and the length of the grace period.
    fn period(self, pod_uid: &str) -> (String, SignedDuration) {
        let seconds = if self == Self::Lag { 10 } else { 2 };
        (
            format!("{self:?} {pod_uid}"),
            SignedDuration::from_secs(seconds),
        )
    }
}

/// The grace periods of all present lapses.
pub(super) fn periods(observed: &Observed) -> impl Iterator<Item = (String, SignedDuration)> {
    observed.reports.iter().filter_map(|(name, report)| {
        let uid = observed.pods.get(name)?.metadata.uid.as_deref()?;
        Some(Lapse::of(report)?.period(uid))
    })
}

impl StatusInput<'_> {
    /// Whether a node has had this lapse for only a moment. Nothing is overlooked during an outage:
    /// a new pod or a restarted operator must not announce its end.
    pub(super) fn overlooks(&self, lapse: Lapse, node: &Node<'_>) -> bool {
        let (key, limit) = lapse.period(node.pod_uid());
        let patience = self.outcome.patience.as_ref();
        self.was_available() && patience.is_some_and(|it| it.is_within(&key, limit, self.now))
    }

    pub(super) fn was_available(&self) -> bool {
        let before = self
            .previous
            .and_then(|it| condition(&it.conditions, ConditionType::Available));
        before.is_some_and(|it| it.status == "True")
    }

    pub(super) fn lags_briefly(&self, name: &str) -> bool {
        self.ring
            .node(name)
            .is_some_and(|node| self.overlooks(Lapse::Lag, node))
    }

    pub(super) fn is_about_short_lag(&self, wait: &Wait) -> bool {
        wait.reason() == "NodeCutOff"
            && wait
                .wrong_with()
                .is_some_and(|node| self.lags_briefly(node))
    }
}
