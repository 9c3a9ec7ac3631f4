//! The findings in a node's status, and which of them are shown only after a while.

use std::collections::BTreeMap;

use dynomite_api::contract::{FINDING_WRITES_MISSED, Finding};
use dynomite_api::crd::FindingStatus;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use crate::ring::Node;
use crate::ring::missed_writes::NO_WRITE_MISSING;

/// How many findings a node has in its status at most.
const FINDINGS_LIMIT: usize = 16;
/// The finding of a node that lacks no write, and waits for a copy that makes the stores equal.
const COPY_PENDING: &str = "CopyPending";
/// Findings about a copy that the node retries, usually with success.
const PASSING: [&str; 5] = [
    COPY_PENDING,
    "CutNotCovered",
    "CutRefused",
    "StreamBroken",
    "WarmUpFails",
];
/// How long such a finding must last before it is reported.
const PASSED: SignedDuration = SignedDuration::from_mins(1);

impl StatusInput<'_> {
    /// The problems of a node, from the waits and from its report. Each reason appears once.
    pub(super) fn findings(&self, node: &Node<'_>) -> Vec<FindingStatus> {
        let mut found: BTreeMap<String, FindingStatus> = BTreeMap::new();
        let mut add = |reason: &str, message: String, since| {
            let finding = FindingStatus {
                reason: reason.to_owned(),
                message,
                since,
            };
            found.entry(finding.reason.clone()).or_insert(finding);
        };
        for waiting in &self.waits {
            if waiting.wait.wrong_with() == Some(&node.name) {
                add(waiting.wait.reason(), waiting.wait.message(), None);
            }
        }
        let reported = node.report.iter().flat_map(|report| &report.findings);
        for finding in reported.filter(|finding| !passes(finding, self.now)) {
            let since = Some(Time(finding.since));
            add(shown_reason(finding), finding.message.clone(), since);
        }
        found.into_values().take(FINDINGS_LIMIT).collect()
    }
}

/// Whether a finding is too young to be reported.
pub(super) fn passes(finding: &Finding, now: Timestamp) -> bool {
    let age = now.duration_since(finding.since);
    PASSING.contains(&shown_reason(finding)) && age < PASSED
}

/// Sidecars of all releases report each order to copy as `WritesMissed`.
fn shown_reason(finding: &Finding) -> &str {
    if finding.reason == FINDING_WRITES_MISSED && finding.message.contains(NO_WRITE_MISSING) {
        COPY_PENDING
    } else {
        &finding.reason
    }
}
