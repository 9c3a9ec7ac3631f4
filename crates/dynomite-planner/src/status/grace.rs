//! Keeps short disturbances out of the status for a grace period. Examples are a briefly
//! unreachable node, a starting pod, or something that the operator has only just begun to wait for
//! (a `Wait`).
//!
//! Each reconcile records since when each node has been unreachable, and when each `Wait` began. A
//! restarted operator starts the grace periods again. They affect only the status, never a
//! decision.

use std::collections::BTreeMap;

use dynomite_api::crd::{DynomiteClusterStatus, NodeStatus};
use jiff::{SignedDuration, Timestamp};

use crate::observed::{Observed, Seen};
use crate::plan::{Plan, Waiting};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::wait::{Notice, Wait};

/// How long a node with a ready pod may be unreachable before the status shows it. The kubelet
/// needs up to two minutes to deliver a new certificate, and Kubernetes notices a dead machine
/// within one minute.
const UNREACHABLE_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(2);
/// How long the containers of a new pod may take to answer.
const STARTUP_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(1);
/// How long scheduling a pod and provisioning its volume may take.
const SCHEDULING_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(10);
/// How long the operator waits for a problem to resolve itself before the status suggests a command
/// to fix it. The command may lose data that waiting would bring back.
const RISKY_ADVICE_DELAY: SignedDuration = SignedDuration::from_secs(15);
/// How long a follower may be out of sync before the status shows it. During a leader change, the
/// replicas briefly report different leaders.
const LEADER_CHANGE_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(2);

/// The disturbances of a ring that are still within their grace period, and that the status
/// therefore hides or tones down.
pub(super) struct Calm<'a> {
    grace_periods: Option<&'a GracePeriods>,
    now: Timestamp,
    /// The previous status of nodes that have a ready pod and are briefly unreachable.
    kept: BTreeMap<String, &'a NodeStatus>,
    /// Nodes that are starting and have not had time to answer yet.
    starting: Vec<String>,
    /// Nodes whose pods have only just been reported as unschedulable.
    unplaced: Vec<String>,
}

impl<'a> Calm<'a> {
    pub(super) fn new(
        ring: &Ring<'_>,
        previous: Option<&'a DynomiteClusterStatus>,
        grace_periods: Option<&'a GracePeriods>,
        now: Timestamp,
    ) -> Self {
        let mut calm = Self {
            grace_periods,
            now,
            kept: BTreeMap::new(),
            starting: Vec::new(),
            unplaced: Vec::new(),
        };
        let Some(grace_periods) = grace_periods else {
            return calm;
        };
        let racks = previous.into_iter().flat_map(|status| &status.racks);
        let before: BTreeMap<&str, &NodeStatus> = racks
            .flat_map(|rack| &rack.nodes)
            .map(|node| (node.name.as_str(), node))
            .collect();
        for node in ring.all() {
            let unheard = node.report.is_err() && node.pod.is_some();
            // Keep the previous status only if the same pod was ready and reachable then.
            let heard = before.get(node.name.as_str()).filter(|before| {
                before.ready && before.phase.is_some() && is_of(before, node.pod_uid())
            });
            if node.pod_ready() && unheard {
                if let Some(before) = heard
                    && grace_periods.is_unheard_briefly(node.pod_uid(), now)
                {
                    calm.kept.insert(node.name.clone(), before);
                }
            } else if node.external_cause().is_some() {
                if grace_periods.is_new(&blocked(node), now) {
                    calm.unplaced.push(node.name.clone());
                }
            } else if unheard && grace_periods.is_starting(node.pod_uid(), now) {
                calm.starting.push(node.name.clone());
            }
        }
        calm
    }

    /// The previous status of a node that is briefly unreachable.
    pub(super) fn kept(&self, node: &Node<'_>) -> Option<&'a NodeStatus> {
        self.kept.get(&node.name).copied()
    }

    pub(super) fn keeps_any(&self) -> bool {
        !self.kept.is_empty()
    }

    pub(crate) fn lacks(&self, node: &Node<'_>) -> String {
        if self.unplaced.contains(&node.name) {
            "its pod waits to be scheduled on a Kubernetes node".to_owned()
        } else if self.starting.contains(&node.name) && !node.terminating() {
            "its containers are starting".to_owned()
        } else {
            node.lacks()
        }
    }

    pub(super) fn waits(&self, waits: &[Waiting]) -> Vec<Waiting> {
        let shown = waits.iter().filter_map(|waiting| {
            let wait = self.softened(&waiting.wait)?;
            Some(Waiting {
                step: waiting.step,
                wait,
            })
        });
        shown.collect()
    }

    fn softened(&self, wait: &Wait) -> Option<Wait> {
        let is_new = self.grace_periods.is_some_and(|p| p.is_new(wait, self.now));
        match wait {
            Wait::ReportUnknown { node, .. } if self.kept.contains_key(node) => None,
            Wait::ReportUnknown { node, .. } if self.starting.contains(node) => {
                Some(Wait::Starting {
                    node: node.clone(),
                    message: "its containers are starting".to_owned(),
                })
            }
            Wait::Blocked { node, .. } if is_new => Some(Wait::Starting {
                node: node.clone(),
                message: "its pod waits to be scheduled on a Kubernetes node".to_owned(),
            }),
            // Hide an unresponsive node at first, because one missed report does not show that it
            // hangs. A pod that has been copying or loading data for a long time is also not ready,
            // and may miss a single report.
            Wait::Silent { .. } if is_new => None,
            Wait::NoProvenReplica(lost) if is_new => Some(passing(
                wait,
                format!(
                    "no replica of token {} has shown yet that its data is complete",
                    lost.token
                ),
            )),
            Wait::MayNotReplace {
                node, why, refusal, ..
            } if is_new => Some(passing(
                wait,
                format!("node {node} is to be replaced ({why}) and stays for now: {refusal}"),
            )),
            _ => Some(wait.clone()),
        }
    }
}

fn is_of(status: &NodeStatus, pod_uid: &str) -> bool {
    status.pod_uid.as_deref() == Some(pod_uid)
}

/// Builds the `Wait` for a node whose pod cannot run for an external reason, such as being
/// unschedulable.
fn blocked(node: &Node<'_>) -> Wait {
    let blocker = node.external_cause();
    Wait::Blocked {
        rack: node.rack.name.clone(),
        node: node.name.clone(),
        reason: blocker.map_or("", |blocker| blocker.reason),
        message: String::new(),
    }
}

/// Turns a `Wait` that usually resolves itself into a plain notice with `message`. The new message
/// omits the suggested command, which would lose data.
fn passing(wait: &Wait, message: String) -> Wait {
    Notice::waits(wait.reason(), message).into()
}

/// The running grace periods. Records when the operator began to wait for each thing, and since
/// when each node has been unreachable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GracePeriods {
    since: BTreeMap<String, (Timestamp, SignedDuration)>,
}

impl GracePeriods {
    /// Starts a grace period for each unreachable node and each `Wait` that is new in this
    /// reconcile. Forgets the problems that have ended.
    pub fn note(&mut self, observed: &Observed, plan: &Plan, now: Timestamp) {
        let unheard = observed.reports.iter().filter_map(|(name, report)| {
            let silent = matches!(report, Seen::Unknown(_));
            let uid = observed.pods.get(name)?.metadata.uid.as_deref()?;
            silent.then(|| (unheard(uid), UNREACHABLE_GRACE_PERIOD))
        });
        let waits = plan.waits.iter().filter_map(|waiting| key(&waiting.wait));
        let before = std::mem::take(&mut self.since);
        for (key, limit) in unheard
            .chain(waits)
            .chain(super::replicas::periods(observed))
        {
            let since = before.get(&key).map_or(now, |(since, _)| *since);
            self.since.insert(key, (since, limit));
        }
    }

    pub fn next(&self, now: Timestamp) -> Option<Timestamp> {
        let ends = self.since.values();
        let ends = ends.filter_map(|(since, limit)| since.checked_add(*limit).ok());
        ends.filter(|end| *end > now).min()
    }

    /// Whether the node in this pod has just stopped answering.
    pub(crate) fn is_unheard_briefly(&self, pod_uid: &str, now: Timestamp) -> bool {
        self.is_within(&unheard(pod_uid), UNREACHABLE_GRACE_PERIOD, now)
    }

    /// Whether the node in this pod is still within the time that it may take to start.
    pub(crate) fn is_starting(&self, pod_uid: &str, now: Timestamp) -> bool {
        self.is_within(&unheard(pod_uid), STARTUP_GRACE_PERIOD, now)
    }

    pub(super) fn is_out_of_step_briefly(&self, node: &str, now: Timestamp) -> bool {
        self.is_within(&out_of_step(node), LEADER_CHANGE_GRACE_PERIOD, now)
    }

    /// Whether the operator has begun to wait for this so recently that the grace period still
    /// runs.
    pub(crate) fn is_new(&self, wait: &Wait, now: Timestamp) -> bool {
        key(wait).is_some_and(|(key, limit)| self.is_within(&key, limit, now))
    }

    pub(super) fn is_within(&self, key: &str, limit: SignedDuration, now: Timestamp) -> bool {
        let noted = self.since.get(key);
        noted.is_some_and(|(since, _)| now.duration_since(*since) < limit)
    }
}

fn unheard(pod_uid: &str) -> String {
    format!("unheard {pod_uid}")
}

fn out_of_step(node: &str) -> String {
    format!("out of step {node}")
}

/// The map key and the length of the grace period for a `Wait`; `None` if the status reports it at
/// once.
fn key(wait: &Wait) -> Option<(String, SignedDuration)> {
    let reason = wait.reason();
    match wait {
        Wait::NoProvenReplica(lost) => {
            Some((format!("{reason} {}", lost.token), RISKY_ADVICE_DELAY))
        }
        Wait::MayNotReplace { node, .. } | Wait::Silent { node, .. } => {
            Some((format!("{reason} {node}"), RISKY_ADVICE_DELAY))
        }
        Wait::Notice(_) if reason == reason::NODE_CUT_OFF => {
            Some((out_of_step(wait.wrong_with()?), LEADER_CHANGE_GRACE_PERIOD))
        }
        // Give a grace period only to scheduling and volume binding. Anything else that blocks a
        // pod needs a change of the spec or of the Kubernetes cluster, so report it at once.
        Wait::Blocked { node, .. }
            if matches!(reason, reason::UNSCHEDULABLE | reason::VOLUME_NOT_BOUND) =>
        {
            Some((format!("{reason} {node}"), SCHEDULING_GRACE_PERIOD))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
