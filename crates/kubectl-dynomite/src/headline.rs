//! The first line of the status: the ring's worst problem, its cause, and the runbook for it.

use std::process::ExitCode;

use dynomite_api::crd::{ConditionType, DynomiteClusterStatus, condition};
use serde::Serialize;

use crate::ring::Ring;
use crate::scrape::Scrapes;

/// An operator asks each node every few seconds, and about once a minute if it has 600 rings.
const OPERATOR_SILENCE_SECONDS: u64 = 120;
/// The limit while a node is silent too, because both may have run on one machine.
const SHARED_SILENCE_SECONDS: u64 = 20;

/// Findings that explain other findings, with their runbooks, the deepest cause first. For example,
/// a full volume at a donor keeps another node from copying.
const CAUSES: [(&str, &str); 20] = [
    ("MachineDown", "lost-zone"),
    ("Unschedulable", "pod-cannot-start"),
    ("ZoneWithoutNodes", "pod-cannot-start"),
    ("VolumeNotBound", "pod-cannot-start"),
    ("ImageNotPulled", "pod-cannot-start"),
    ("PodNotStarted", "pod-cannot-start"),
    ("VolumeFails", "node-fails"),
    ("VolumeFull", "full"),
    ("StoreCannotSave", "full"),
    ("StoreFull", "full"),
    ("FilesNotWhole", "full"),
    ("VolumeNearlyFull", "full"),
    ("MemoryNearlyFull", "full"),
    ("FilesSpoilt", "node-fails"),
    ("CrashLoop", "pod-cannot-start"),
    ("StoreCrashing", "node-fails"),
    ("EngineCrashing", "node-fails"),
    ("NodeUnknown", "unreachable"),
    ("ShortOfMemory", "node-fails"),
    ("ShortOfProcessor", "node-fails"),
];

/// Conditions that can be false while every node serves, with their runbooks.
const LESSER: [(ConditionType, &str); 7] = [
    (ConditionType::Durable, "change-waits"),
    (ConditionType::ReplicasLevel, "replicas-differ"),
    (ConditionType::RemotesKnown, "unreachable"),
    (ConditionType::BackupHealthy, "backup-fails"),
    (ConditionType::LogArchived, "archive-lags"),
    (ConditionType::WritesForwarded, "missed-writes"),
    (ConditionType::Rescaled, "rescale"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Health {
    Healthy,
    Stopped,
    Warning,
    Critical,
}

impl From<Health> for ExitCode {
    fn from(health: Health) -> Self {
        match health {
            Health::Healthy | Health::Stopped => Self::SUCCESS,
            Health::Warning => Self::from(3),
            Health::Critical => Self::from(4),
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Headline {
    pub health: Health,
    pub reason: String,
    pub message: String,
    pub runbook: Option<String>,
}

impl Headline {
    pub(crate) fn of(ring: &Ring, scrapes: &Scrapes) -> Self {
        let silences = scrapes
            .values()
            .flatten()
            .filter_map(|it| it.gauge("dynomite_operator_silence_seconds"));
        let is_unnoticed = ring
            .nodes()
            .any(|node| node.ready && scrapes.get(&node.name).is_some_and(Result::is_err));
        let limit = if is_unnoticed {
            SHARED_SILENCE_SECONDS
        } else {
            OPERATOR_SILENCE_SECONDS
        };
        let silence = silences.min().filter(|it| *it > limit);
        let Some(status) = ring.current_status() else {
            let message = "the operator has not seen the newest spec: if this lasts, check that the operator runs and watches this namespace";
            return Self::warning("StatusOutdated", message, "unreachable");
        };
        if let Some(stalled) = with_status(status, ConditionType::Stalled, "True", "index") {
            return Self {
                health: Health::Critical,
                ..change_of_size(status, &stalled)
                    .or_else(|| {
                        finding(
                            ring,
                            |it| it == "VolumeFull" && it == stalled.reason,
                            "full",
                        )
                    })
                    .unwrap_or(stalled)
            };
        }
        if let Some(seconds) = silence {
            let message = format!(
                "no node has heard the operator for {seconds} s, so this status may be outdated: check the operator's pod"
            );
            return Self::warning("OperatorSilent", &message, "unreachable");
        }
        outage(ring, status)
            .or_else(|| problem(ring, status, scrapes))
            .unwrap_or_else(|| Self {
                health: Health::Healthy,
                reason: "Healthy".to_owned(),
                message: format!(
                    "{} nodes are ready, and every token is served",
                    status.nodes
                ),
                runbook: None,
            })
    }

    fn warning(reason: &str, message: &str, runbook: &str) -> Self {
        Self {
            health: Health::Warning,
            reason: reason.to_owned(),
            message: message.to_owned(),
            runbook: Some(format!("docs/runbooks/{runbook}.md")),
        }
    }
}

fn with_status(
    status: &DynomiteClusterStatus,
    of: ConditionType,
    value: &str,
    runbook: &str,
) -> Option<Headline> {
    let found = condition(&status.conditions, of).filter(|it| it.status == value)?;
    Some(Headline::warning(&found.reason, &found.message, runbook))
}

fn outage(ring: &Ring, status: &DynomiteClusterStatus) -> Option<Headline> {
    let mut outage = with_status(status, ConditionType::Available, "False", "unavailable")?;
    if status.hibernates() {
        return Some(Headline {
            health: Health::Stopped,
            runbook: None,
            ..outage
        });
    }
    // A new ring has no clients yet, and its condition `Ready` says what it waits for.
    status.served_since.as_ref()?;
    if let Some(apart) = datacenters_apart(status).filter(|it| it.reason == outage.reason) {
        outage = apart;
    }
    let refuses = |reason: &str| ["VolumeFull", "StoreCannotSave", "StoreFull"].contains(&reason);
    let refusal = finding(ring, refuses, "full").filter(|_| outage.reason == "WritesRefused");
    if let Some(refusal) = refusal {
        // The condition only points to this finding.
        (outage.message, outage.runbook) = (refusal.message, refusal.runbook);
    } else if let Some(cause) = deepest_cause(ring) {
        outage.message = format!("{}. Meanwhile {}", cause.message, outage.message);
    }
    Some(Headline {
        health: Health::Critical,
        ..outage
    })
}

fn problem(ring: &Ring, status: &DynomiteClusterStatus, scrapes: &Scrapes) -> Option<Headline> {
    let unready = |value| with_status(status, ConditionType::Ready, value, "not-ready");
    deepest_cause(ring)
        .or_else(|| datacenters_apart(status))
        .or_else(|| unready("False").map(|it| change_of_size(status, &it).unwrap_or(it)))
        .or_else(|| unready("Unknown"))
        .or_else(|| finding(ring, |_| true, "index"))
        .or_else(|| unnoticed_failure(scrapes))
        .or_else(|| {
            LESSER
                .iter()
                .find_map(|(of, runbook)| with_status(status, *of, "False", runbook))
        })
        .or_else(|| with_status(status, ConditionType::Paused, "True", "not-ready"))
}

/// The same headline with the runbook for changes of size, if such a change is its cause.
fn change_of_size(status: &DynomiteClusterStatus, headline: &Headline) -> Option<Headline> {
    with_status(status, ConditionType::Rescaled, "False", "rescale")
        .filter(|it| it.reason == headline.reason)
}

fn datacenters_apart(status: &DynomiteClusterStatus) -> Option<Headline> {
    with_status(
        status,
        ConditionType::DatacentersLevel,
        "False",
        "datacenters",
    )
}

fn deepest_cause(ring: &Ring) -> Option<Headline> {
    CAUSES
        .iter()
        .find_map(|(cause, runbook)| finding(ring, |reason| reason == *cause, runbook))
}

fn finding(ring: &Ring, is_wanted: impl Fn(&str) -> bool, runbook: &str) -> Option<Headline> {
    ring.nodes().find_map(|node| {
        let found = node.findings.iter().find(|it| is_wanted(&it.reason))?;
        let mut headline = Headline::warning(&found.reason, &found.message, runbook);
        if !found.message.contains(&node.name) {
            headline.message = format!("node {}: {}", node.name, found.message);
        }
        Some(headline)
    })
}

fn unnoticed_failure(scrapes: &Scrapes) -> Option<Headline> {
    scrapes.iter().find_map(|(node, scrape)| {
        (scrape.as_ref().ok()?.gauge("dynomite_node_ready")? == 0).then(|| {
            let message = format!("node {node} is not ready, and the operator has not reported why: if this lasts, check the operator's pod");
            Headline::warning("NodesNotReady", &message, "not-ready")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_the_runbook_that_the_manual_names() {
        let index = include_str!("../../../docs/runbooks/index.md");
        for (reason, runbook) in CAUSES {
            let row = index
                .lines()
                .find(|row| row.contains(&format!("`{reason}`")));
            assert!(
                row.is_some_and(|row| row.contains(&format!("({runbook}.md)"))),
                "{reason}"
            );
        }
    }
}
