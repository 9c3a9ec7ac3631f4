//! Builds the messages that explain why a node is not ready.

use dynomite_api::contract::{NodePhase, REASON_DONOR_UNAVAILABLE};
use jiff::{SignedDuration, Timestamp};

use super::Node;
use crate::observed::pod_blockers::Blocker;

/// How long a node may find no donor before that counts as a failure. After an outage the replicas
/// start one by one, and their names resolve only seconds later.
const NO_DONOR_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(1);

/// The message of a node that shuts down normally, as in a rolling restart. Its Event is not a
/// warning.
pub const POD_TERMINATES: &str = "its pod is terminating";

/// Endings of the messages of older sidecars (up to commit e9e14e81). Each ending advises a step
/// that loses data, although waiting may be enough. So the operator strips these endings.
const HASTY_ADVICE: [&str; 7] = [
    ", or accept the loss of what only they had",
    ", and a copy of a replica may be faster: delete the pod's volume",
    ", or delete the pod",
    "; delete the pod if the request never ends",
    "; deleting the pod ends the script at once, but loses what the store has not saved",
    ", or replace the node to give those writes up",
    ", restore a backup, or remove them from the data volume to begin without them",
];

/// A sidecar's message without any ending from `HASTY_ADVICE`, for the status.
pub(crate) fn without_hasty_advice(message: &str) -> &str {
    let shortened = HASTY_ADVICE.iter().find_map(|it| message.strip_suffix(it));
    shortened.unwrap_or(message)
}

impl Node<'_> {
    /// The best known cause outside the ring that keeps the node from running.
    pub(crate) fn external_cause(&self) -> Option<&Blocker> {
        self.silence.as_ref().or(self.blocker.as_ref())
    }

    /// If the node has found no donor yet, but `NO_DONOR_GRACE_PERIOD` has not passed, returns
    /// since when it has needed one.
    pub(crate) fn awaits_donor_since(&self) -> Option<Timestamp> {
        let report = self.heard()?;
        let since = report.unproven.as_ref()?.since;
        let finds_none =
            report.phase == NodePhase::Failed && report.reason == REASON_DONOR_UNAVAILABLE;
        (finds_none && report.at.duration_since(since) < NO_DONOR_GRACE_PERIOD).then_some(since)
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
        if let Some(cause) = self.why_sidecar_waits() {
            return cause;
        }
        if self.awaits_donor_since().is_some() {
            return "it waits for a replica that it can copy".to_owned();
        }
        match &self.report {
            // The operator does not contact a pod without an address, so do not blame the sidecar.
            Err(why) if self.address().is_none() => why.clone(),
            Err(why) => format!("its sidecar does not answer the operator: {why}"),
            Ok(report) if !report.message.is_empty() => {
                without_hasty_advice(&report.message).to_owned()
            }
            Ok(report) if report.ready => self.kept_out_by().map_or_else(
                || "its pod is not ready yet".to_owned(),
                |name| {
                    format!(
                        "container {name} is not ready, so the pod is in no Service: see its log"
                    )
                },
            ),
            Ok(report) => format!("it is {:?}", report.phase),
        }
    }
}
