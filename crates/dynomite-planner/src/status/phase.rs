//! Decides a cluster's phase. This includes whether the cluster is `Stalled` (needs an
//! administrator), and whether it is settled (nothing is left to do).

use dynomite_api::crd::ClusterPhase;

use super::{Failure, StatusInput};
use crate::capabilities::hibernation;
use crate::plan::{Action, Planned, StepName};
use crate::reason;
use crate::ring::{Node, home};
use crate::wait::{LeaveRefusal, Notice, Wait, Weight};

impl StatusInput<'_> {
    pub(super) fn phase(&self) -> ClusterPhase {
        let all_ready = self.all_serve();
        let rolling = |wait: &Wait| {
            matches!(
                wait,
                Wait::MayNotLeave { .. }
                    | Wait::RackStays { .. }
                    | Wait::RevisionPending { .. }
                    | Wait::Resizing { .. }
            )
        };
        if self.cluster.deleting {
            ClusterPhase::Deleting
        } else if self.cluster.paused() {
            ClusterPhase::Paused
        } else if let Some(wait) = hibernation::wait(self.plan) {
            match wait.reason() {
                reason::HIBERNATED => ClusterPhase::Hibernated,
                _ => ClusterPhase::Hibernating,
            }
        } else if self.stalling().is_some() {
            ClusterPhase::Stalled
        } else if self.ring.served_since.is_none() {
            ClusterPhase::Provisioning
        } else if self.available() == Some(false)
            || self.writes_refused().is_some()
            || home::notices::outage(self.cluster, self.ring).is_some()
        {
            ClusterPhase::Unavailable
        } else if all_ready && self.settled() {
            ClusterPhase::Ready
        } else if self
            .owning_tokens()
            .flat_map(|it| self.ring.replicas(it))
            .all(|node| self.serves(node))
            || self.obstacles().any(rolling)
            || self.changes().any(|p| p.action.disrupts())
            || self.last_pod_rolls()
        {
            ClusterPhase::Updating
        } else {
            ClusterPhase::Degraded
        }
    }

    /// Whether the last pod of a rolling restart is restarting. The plan has nothing left to wait
    /// for then, so only the previous phase, `Updating`, shows that the pod is down on purpose.
    fn last_pod_rolls(&self) -> bool {
        let Some(previous) = self.previous else {
            return false;
        };
        let has_failed = |node: &Node<'_>| {
            let uid = Some(node.pod_uid());
            let mut before = previous.racks.iter().flat_map(|rack| &rack.nodes);
            let was_ready = before.any(|it| it.ready && it.pod_uid.as_deref() == uid);
            node.blocker.is_some() || node.host_is_down || was_ready && !node.terminating()
        };
        let mut missing = self.ring.nodes.iter().filter(|node| !self.serves(node));
        previous.phase == Some(ClusterPhase::Updating) && !missing.any(has_failed)
    }

    /// The planned actions that change the ring. Events, backups and the like are left out.
    pub(super) fn changes(&self) -> impl Iterator<Item = &Planned> {
        let actions = self.plan.actions.iter();
        actions.filter(|planned| {
            !leaves_ring_unchanged(planned.step) && !matches!(planned.action, Action::Event { .. })
        })
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = &Failure> {
        let failures = self.outcome.failures.iter();
        failures.filter(|failure| !leaves_ring_unchanged(failure.step))
    }

    /// What the operator must wait for before the cluster matches its spec. Purely informational
    /// notices are left out.
    pub(super) fn obstacles(&self) -> impl Iterator<Item = &Wait> {
        let waits = self.waits.iter().map(|waiting| &waiting.wait);
        waits.filter(|wait| !wait.informs())
    }

    /// The problem that makes the cluster `Stalled`, because it needs an administrator. If there
    /// are several, a decision that would end an outage comes first.
    pub(super) fn stalling(&self) -> Option<&Wait> {
        let outages = [reason::NO_PROVEN_REPLICA, reason::AWAITING_ADMISSION];
        let stalling = self.obstacles().filter(|wait| wait.stalls());
        stalling.min_by_key(|wait| !outages.contains(&wait.reason()))
    }

    /// The main reason why the cluster does not match its spec. In order of priority: a problem
    /// that needs an administrator, a pod that cannot run, a failed action, anything else that the
    /// operator waits for.
    pub(super) fn explanation(&self) -> Option<(String, String)> {
        let said = |wait: &Wait| (wait.reason().to_owned(), wait.message());
        let rank = |wait: &&Wait| match wait {
            Wait::Blocked { .. } => 1,
            Wait::NodeFailed { .. }
            | Wait::DocumentRefused { .. }
            | Wait::PreviousOwner { .. }
            | Wait::SettingRefused { .. } => 2,
            Wait::MayNotLeave { .. } | Wait::RackStays { .. } => 4,
            _ => 3,
        };
        let worst = self.obstacles().min_by_key(rank);
        if let Some(wait) = self.stalling().or(worst.filter(|wait| rank(wait) < 2)) {
            return Some(said(wait));
        }
        if let Some(failure) = self.failures().next() {
            let message = format!("{}: {}", failure.target, failure.message);
            return Some((failure.reason.clone(), message));
        }
        if let Some(wait) = worst {
            return Some(said(wait));
        }
        let planned = self.changes().next()?;
        let message = format!("{}: {}", planned.action.target(), planned.why);
        Some((reason::CHANGING.to_owned(), message))
    }

    pub(super) fn settled(&self) -> bool {
        self.changes().next().is_none()
            && self.obstacles().next().is_none()
            && self.failures().next().is_none()
    }
}

/// Whether the cluster's status ignores the actions of a planner step, because they do not change
/// the ring. For example, backups have their own status, and REST calls get their own response.
fn leaves_ring_unchanged(step: StepName) -> bool {
    matches!(
        step,
        StepName::Bind | StepName::Snapshot | StepName::Answer | StepName::Compare
    )
}

impl Wait {
    /// Whether the operator cannot continue until an administrator acts.
    pub fn stalls(&self) -> bool {
        matches!(
            self,
            Self::Notice(Notice {
                weight: Weight::AsksPerson,
                ..
            }) | Self::NameTaken { .. }
                | Self::Restoring {
                    for_person: true,
                    ..
                }
                | Self::TokenMismatch { .. }
                | Self::NoProvenReplica(_)
                | Self::Silent { .. }
                | Self::MayNotLeave {
                    refusal: LeaveRefusal::WouldLoseData,
                    ..
                }
                | Self::MayNotReplace {
                    command: Some(_),
                    ..
                }
        )
    }

    /// Whether this is only information for the user, and the cluster still matches its spec.
    pub fn informs(&self) -> bool {
        matches!(
            self,
            Self::Notice(Notice {
                weight: Weight::Informs,
                ..
            }) | Self::CutOff { .. }
        )
    }
}
