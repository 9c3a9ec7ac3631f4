//! Reports why a node is not ready, and whether it counts as starting or as failed.

use dynomite_api::contract::{NodePhase, REASON_DONOR_UNAVAILABLE};
use jiff::{SignedDuration, Timestamp};

use crate::pod_blockers::Blocker;
use crate::ring::Node;
use crate::step::{Pass, Step};
use crate::wait_reasons::Wait;
use crate::warm_up::parallel_copy_queue::waits_for_turn;

/// How long a node may find no donor before that counts as a failure. After an outage the replicas
/// start one by one, and their names resolve only seconds later.
const DONORS_START_WITHIN: SignedDuration = SignedDuration::from_mins(1);

/// The message of a node that shuts down normally, as in a rolling restart. Its Event is no warning.
pub const POD_TERMINATES: &str = "its pod is terminating";

/// Reports why a node is not ready, unless it only waits for the gate.
pub(crate) fn progress(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    if let Some(blocker) = node.external_cause() {
        step.wait(Wait::Blocked {
            rack: node.rack.name.clone(),
            node: node.name.clone(),
            reason: blocker.reason,
            message: blocker.message.clone(),
        });
        return;
    }
    let name = node.name.clone();
    let Ok(report) = &node.report else {
        // No other step reports a terminating pod.
        if node.address().is_none() || node.terminating() {
            step.wait(Wait::Starting {
                node: name,
                message: node.lacks(),
            });
        }
        return;
    };
    match report.phase {
        _ if node.ready() => {}
        NodePhase::WarmingUp | NodePhase::CatchingUp => step.wait(Wait::WarmingUp {
            node: name,
            donor: report
                .warm_up
                .as_ref()
                .map(|w| w.donor.clone())
                .unwrap_or_default(),
        }),
        _ if node.held() => step.wait(Wait::NodeHeld {
            node: name,
            message: report.message.clone(),
        }),
        NodePhase::Failed if node.awaits_donor_since().is_none() => step.wait(Wait::NodeFailed {
            node: name,
            message: report.message.clone(),
        }),
        _ if pass.ring.served_since.is_none() && node.poised() => {}
        _ if waits_for_turn(pass, node) => step.wait(Wait::WarmUpQueued {
            node: name,
            limit: pass.cluster.max_parallel,
        }),
        _ => step.wait(Wait::Starting {
            node: name,
            message: node.lacks(),
        }),
    }
    if !report.restart_required.is_empty() {
        step.wait(Wait::RestartRequired {
            node: node.name.clone(),
            settings: crate::settings::field_names(&report.restart_required),
        });
    }
}

impl Node<'_> {
    /// The best known cause outside the ring that keeps the node from running.
    pub(super) fn external_cause(&self) -> Option<&Blocker> {
        self.silence.as_ref().or(self.blocker.as_ref())
    }

    /// Since when the node has needed a donor, if it finds no donor and that is still normal.
    pub(crate) fn awaits_donor_since(&self) -> Option<Timestamp> {
        let report = self.heard()?;
        let since = report.unproven.as_ref()?.since;
        let finds_none =
            report.phase == NodePhase::Failed && report.reason == REASON_DONOR_UNAVAILABLE;
        (finds_none && report.at.duration_since(since) < DONORS_START_WITHIN).then_some(since)
    }

    /// Why the node is not ready; empty if it is ready.
    pub fn lacks(&self) -> String {
        if self.ready() {
            return String::new();
        }
        if let Some(blocker) = self.external_cause() {
            return blocker.message.clone();
        }
        if self.pod.is_none() {
            return "its pod does not exist yet".to_owned();
        }
        if self.terminating() {
            return POD_TERMINATES.to_owned();
        }
        if self.awaits_donor_since().is_some() {
            return "it waits for a replica that it can copy".to_owned();
        }
        match &self.report {
            Err(why) => format!("its sidecar does not answer the operator: {why}"),
            Ok(report) if !report.message.is_empty() => report.message.clone(),
            Ok(report) if report.ready => "its pod is not ready yet".to_owned(),
            Ok(report) => format!("it is {:?}", report.phase),
        }
    }
}
