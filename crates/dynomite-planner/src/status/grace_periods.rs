//! Grace periods for the status: short disturbances are reported mildly or not at all.
//!
//! Each pass records since when a node has been silent and since when a wait has lasted. A
//! restarted operator begins these periods again. Only messages depend on them.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use crate::observed::{Observed, Seen};
use crate::plan_types::Plan;
use crate::wait_reasons::Wait;

/// How long a node with a ready pod may be silent. The kubelet needs up to two minutes to deliver a
/// new certificate, and Kubernetes notices a dead machine within one minute.
const READY_UNHEARD: SignedDuration = SignedDuration::from_mins(2);
/// How long the containers of a pod may take to answer.
const STARTS: SignedDuration = SignedDuration::from_mins(1);
/// How long the scheduler may look for a place, and make a volume there.
const PLACED: SignedDuration = SignedDuration::from_secs(10);
/// How long a wait must last before its command is shown. The command may lose data that waiting
/// would bring back.
const HEALS: SignedDuration = SignedDuration::from_secs(15);

/// The start of each current silence and wait.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GracePeriods {
    since: BTreeMap<String, (Timestamp, SignedDuration)>,
}

impl GracePeriods {
    /// Records the silences and waits of a pass, and forgets those that have ended.
    pub fn note(&mut self, observed: &Observed, plan: &Plan, now: Timestamp) {
        let unheard = observed.reports.iter().filter_map(|(name, report)| {
            let silent = matches!(report, Seen::Unknown(_));
            let uid = observed.pods.get(name)?.metadata.uid.as_deref()?;
            silent.then(|| (unheard(uid), READY_UNHEARD))
        });
        let waits = plan.waits.iter().filter_map(|waiting| key(&waiting.wait));
        let before = std::mem::take(&mut self.since);
        for (key, limit) in unheard.chain(waits) {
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
        self.is_within(&unheard(pod_uid), READY_UNHEARD, now)
    }

    /// Whether the node in this pod has not had the time to answer.
    pub(crate) fn is_starting(&self, pod_uid: &str, now: Timestamp) -> bool {
        self.is_within(&unheard(pod_uid), STARTS, now)
    }

    /// Whether something has been waited for only since a moment ago, and may pass.
    pub(crate) fn is_new(&self, wait: &Wait, now: Timestamp) -> bool {
        key(wait).is_some_and(|(key, limit)| self.is_within(&key, limit, now))
    }

    fn is_within(&self, key: &str, limit: SignedDuration, now: Timestamp) -> bool {
        let noted = self.since.get(key);
        noted.is_some_and(|(since, _)| now.duration_since(*since) < limit)
    }
}

fn unheard(pod_uid: &str) -> String {
    format!("unheard {pod_uid}")
}

/// The key and the grace period of a wait; `None` for a wait that is reported at once.
fn key(wait: &Wait) -> Option<(String, SignedDuration)> {
    let reason = wait.reason();
    match wait {
        Wait::NoProvenReplica(lost) => Some((format!("{reason} {}", lost.token), HEALS)),
        Wait::MayNotReplace { node, .. } => Some((format!("{reason} {node}"), HEALS)),
        // Other blockers need a change of the spec or of the Kubernetes cluster.
        Wait::Blocked { node, .. } if matches!(reason, "Unschedulable" | "VolumeNotBound") => {
            Some((format!("{reason} {node}"), PLACED))
        }
        _ => None,
    }
}
