//! Chooses the first line of `kubectl dynomite status`: the worst problem, its cause, and its
//! runbook.

use std::process::ExitCode;

use serde::Serialize;

use super::{ClusterPhase, ConditionType, DynomiteClusterStatus, condition};

/// If the operator has contacted no node for this long, the status counts as outdated. The operator
/// polls each node every few seconds, or about once a minute with 600 rings.
const OPERATOR_SILENCE_THRESHOLD_SECONDS: u64 = 120;
/// The same limit while a node is unreachable too. It is shorter, because the operator may have run
/// on that node's failed machine.
const SHARED_SILENCE_THRESHOLD_SECONDS: u64 = 20;

/// The node problems that can cause other problems, each with its runbook, root causes first. For
/// example, a donor's full volume keeps another node from copying.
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
const LESSER: [(ConditionType, &str); 8] = [
    (ConditionType::Durable, "change-waits"),
    (ConditionType::ReplicasLevel, "replicas-differ"),
    (ConditionType::RemotesKnown, "unreachable"),
    (ConditionType::BackupHealthy, "backup-fails"),
    (ConditionType::LogArchived, "archive-lags"),
    (ConditionType::LogReplayed, "archive-lags"),
    (ConditionType::WritesForwarded, "missed-writes"),
    (ConditionType::Rescaled, "rescale"),
];

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Health {
    /// Every request that the spec promises is served.
    Healthy,
    /// The ring hibernates.
    Stopped,
    /// Something needs attention.
    Warning,
    /// Requests fail, or the operator needs an administrator.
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

/// What the nodes say when asked directly, used to detect an outdated status.
#[derive(Default)]
pub struct NodeHints<'a> {
    /// The seconds since the operator last contacted any node.
    pub operator_silence: Option<u64>,
    /// Whether a node is unreachable although the status shows it as ready.
    pub has_silent_node: bool,
    /// A node that says that it is not ready.
    pub unready: Option<&'a str>,
}

/// The worst problem of a ring.
#[derive(Serialize)]
pub struct Headline {
    /// How bad it is.
    pub health: Health,
    /// The problem in one `CamelCase` word.
    pub reason: String,
    /// The problem and its cause.
    pub message: String,
    /// The page of the manual that helps.
    pub runbook: Option<String>,
}

impl Headline {
    /// Picks the worst problem. Pass `None` as `status` if the status does not describe the newest
    /// spec yet.
    pub fn of(status: Option<&DynomiteClusterStatus>, hints: &NodeHints<'_>) -> Self {
        let limit = if hints.has_silent_node {
            SHARED_SILENCE_THRESHOLD_SECONDS
        } else {
            OPERATOR_SILENCE_THRESHOLD_SECONDS
        };
        let silence = hints.operator_silence.filter(|it| *it > limit);
        let Some(status) = status else {
            let message = "the operator has not seen the newest spec: if this lasts, check that the operator runs and watches this namespace";
            return Self::warning("StatusOutdated", message, "unreachable");
        };
        if let Some(stalled) = with_status(status, ConditionType::Stalled, "True", "index") {
            return Self {
                health: Health::Critical,
                ..change_of_size(status, &stalled)
                    .or_else(|| {
                        finding(
                            status,
                            |it| it == "VolumeFull" && it == stalled.reason,
                            "full",
                        )
                    })
                    .unwrap_or(stalled)
            };
        }
        if let Some(seconds) = silence {
            let message = format!(
                "the operator has not reached any node for {seconds} s, so this status may be outdated: check the operator's pod"
            );
            return Self::warning("OperatorSilent", &message, "unreachable");
        }
        outage(status)
            .or_else(|| problem(status, hints))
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

fn outage(status: &DynomiteClusterStatus) -> Option<Headline> {
    let mut outage = with_status(status, ConditionType::Available, "False", "unavailable")?;
    if status.hibernates() {
        return Some(Headline {
            health: Health::Stopped,
            runbook: None,
            ..outage
        });
    }
    // Report no outage for a ring that has never served. It has no clients yet, and its condition
    // `Ready` says what it waits for.
    status.served_since.as_ref()?;
    if let Some(apart) = datacenters_apart(status).filter(|it| it.reason == outage.reason) {
        outage = apart;
    }
    let refuses = |reason: &str| ["VolumeFull", "StoreCannotSave", "StoreFull"].contains(&reason);
    let refusal = finding(status, refuses, "full").filter(|_| outage.reason == "WritesRefused");
    if let Some(refusal) = refusal {
        // Show the node's problem itself, because the condition's message only refers to it.
        (outage.message, outage.runbook) = (refusal.message, refusal.runbook);
    } else if let Some(cause) = deepest_cause(status) {
        outage.message = format!("{}. Meanwhile {}", cause.message, outage.message);
    }
    Some(Headline {
        health: Health::Critical,
        ..outage
    })
}

fn problem(status: &DynomiteClusterStatus, hints: &NodeHints<'_>) -> Option<Headline> {
    let unready = |value| with_status(status, ConditionType::Ready, value, "not-ready");
    let databases = with_status(status, ConditionType::Databases, "False", "change-waits");
    deepest_cause(status)
        .or(databases.filter(|it| it.reason == "KeysHidden"))
        .or_else(|| datacenters_apart(status))
        .or_else(|| {
            unready("False")
                .map(|it| change_of_size(status, &it).unwrap_or_else(|| as_planned(status, it)))
        })
        .or_else(|| unready("Unknown"))
        .or_else(|| with_status(status, ConditionType::Available, "Unknown", "unreachable"))
        .or_else(|| finding(status, |_| true, "index"))
        .or_else(|| hints.unready.map(unnoticed_failure))
        .or_else(|| {
            LESSER
                .iter()
                .find_map(|(of, runbook)| with_status(status, *of, "False", runbook))
        })
        .or_else(|| with_status(status, ConditionType::Paused, "True", "not-ready"))
}

fn as_planned(status: &DynomiteClusterStatus, mut headline: Headline) -> Headline {
    if status.phase == Some(ClusterPhase::Updating) {
        headline
            .message
            .insert_str(0, "a planned change is under way: ");
    }
    headline
}

/// The headline with the runbook for rescales, if a rescale is its cause.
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

fn deepest_cause(status: &DynomiteClusterStatus) -> Option<Headline> {
    CAUSES
        .iter()
        .find_map(|(cause, runbook)| finding(status, |reason| reason == *cause, runbook))
}

fn finding(
    status: &DynomiteClusterStatus,
    is_wanted: impl Fn(&str) -> bool,
    runbook: &str,
) -> Option<Headline> {
    status.all_nodes().find_map(|node| {
        let found = node.findings.iter().find(|it| is_wanted(&it.reason))?;
        let mut headline = Headline::warning(&found.reason, &found.message, runbook);
        if !found.message.contains(&node.name) {
            headline.message = format!("node {}: {}", node.name, found.message);
        }
        Some(headline)
    })
}

fn unnoticed_failure(node: &str) -> Headline {
    let message = format!(
        "node {node} is not ready, and the operator has not reported why: if this lasts, check the operator's pod"
    );
    Headline::warning("NodesNotReady", &message, "not-ready")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_the_runbook_that_the_manual_names() {
        let index = include_str!("../../../../docs/runbooks/index.md");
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
