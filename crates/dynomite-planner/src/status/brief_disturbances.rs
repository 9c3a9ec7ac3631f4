//! Softens the status during short disturbances: a brief silence, a starting pod, a new wait.

use std::collections::BTreeMap;

use dynomite_api::crd::{DynomiteClusterStatus, NodeStatus};
use jiff::Timestamp;

use crate::plan_types::Waiting;
use crate::ring::{Node, Ring};
use crate::status::grace_periods::GracePeriods;
use crate::wait_notice::Notice;
use crate::wait_reasons::Wait;

/// The short disturbances of a ring.
pub(super) struct Calm<'a> {
    patience: Option<&'a GracePeriods>,
    now: Timestamp,
    /// The previous status of nodes that have a ready pod and are briefly silent.
    kept: BTreeMap<String, &'a NodeStatus>,
    /// Nodes that have not had the time to answer.
    starting: Vec<String>,
    /// Nodes that wait for a place since a moment ago.
    unplaced: Vec<String>,
}

impl<'a> Calm<'a> {
    pub(super) fn new(
        ring: &Ring<'_>,
        previous: Option<&'a DynomiteClusterStatus>,
        patience: Option<&'a GracePeriods>,
        now: Timestamp,
    ) -> Self {
        let mut calm = Self {
            patience,
            now,
            kept: BTreeMap::new(),
            starting: Vec::new(),
            unplaced: Vec::new(),
        };
        let Some(patience) = patience else {
            return calm;
        };
        let racks = previous.into_iter().flat_map(|status| &status.racks);
        let before: BTreeMap<&str, &NodeStatus> = racks
            .flat_map(|rack| &rack.nodes)
            .map(|node| (node.name.as_str(), node))
            .collect();
        for node in ring.all() {
            let unheard = node.report.is_err() && node.pod.is_some();
            // A node that was silent before has no status worth keeping.
            let heard = before.get(node.name.as_str()).filter(|before| {
                before.ready && before.phase.is_some() && is_of(before, node.pod_uid())
            });
            if node.pod_ready() && unheard {
                if let Some(before) = heard
                    && patience.is_unheard_briefly(node.pod_uid(), now)
                {
                    calm.kept.insert(node.name.clone(), before);
                }
            } else if node.blocker.is_some() {
                if patience.is_new(&blocked(node), now) {
                    calm.unplaced.push(node.name.clone());
                }
            } else if unheard && patience.is_starting(node.pod_uid(), now) {
                calm.starting.push(node.name.clone());
            }
        }
        calm
    }

    /// The previous status of a node that is briefly silent.
    pub(super) fn kept(&self, node: &Node<'_>) -> Option<&'a NodeStatus> {
        self.kept.get(&node.name).copied()
    }

    pub(super) fn keeps_any(&self) -> bool {
        !self.kept.is_empty()
    }

    pub(super) fn lacks(&self, node: &Node<'_>) -> String {
        if self.unplaced.contains(&node.name) {
            "its pod waits for a place on a Kubernetes node".to_owned()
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
        let is_new = self.patience.is_some_and(|p| p.is_new(wait, self.now));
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
                message: "its pod waits for a place on a Kubernetes node".to_owned(),
            }),
            Wait::NoProvenReplica(lost) if is_new => Some(passing(
                wait,
                format!(
                    "no replica of token {} has shown yet that its data is whole",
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

/// The wait of a node that something outside the ring keeps from running.
fn blocked(node: &Node<'_>) -> Wait {
    let blocker = node.blocker.as_ref();
    Wait::Blocked {
        rack: node.rack.name.clone(),
        node: node.name.clone(),
        reason: blocker.map_or("", |blocker| blocker.reason),
        message: String::new(),
    }
}

/// A wait that usually passes, without its command that would lose data.
fn passing(wait: &Wait, message: String) -> Wait {
    Notice::waits(wait.reason(), message).into()
}

#[cfg(test)]
mod tests;
