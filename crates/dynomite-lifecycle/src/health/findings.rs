//! Findings: the node's current problems, such as a volume that fills up, and the remedies that it
//! has tried.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::contract::{Finding, Peer, Persistence, Remedy};
use jiff::Timestamp;

use super::hung_process::{RESTARTS, Restart, restart_is_due};
use super::store_errors::complaint;
use crate::lifecycle::Lifecycle;
use crate::process::Process;
use crate::reason;
use crate::state::State;
use crate::time::elapsed;

/// How long peers may be disconnected before that is a finding. Peers restart too.
const PEERS_AWAY: Duration = Duration::from_secs(30);
/// How long a resolved finding keeps its count of remedies, in case it comes back.
const REMEMBERED_FOR: Duration = Duration::from_hours(1);
const REMEDIES_REPORTED: usize = 4;

const WARN_PERCENT: u64 = 80;
/// The warning ends at a lower level, so that a volume near the limit causes no series of Events.
const CLEAR_PERCENT: u64 = 75;

/// A problem that is observed right now.
pub(super) struct Symptom {
    pub(super) reason: &'static str,
    pub(super) message: String,
    /// How long it must last before it is a finding.
    pub(super) after: Duration,
    pub(super) restart: Option<Restart>,
}

impl Symptom {
    pub(super) fn new(reason: &'static str, message: String) -> Self {
        Self {
            reason,
            message,
            after: Duration::ZERO,
            restart: None,
        }
    }
}

/// The history of one symptom.
#[derive(Clone, Debug)]
struct TrackedFinding {
    message: String,
    since: Timestamp,
    after: Duration,
    remedies: u32,
    seen: Timestamp,
    gone: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    by_reason: BTreeMap<&'static str, TrackedFinding>,
    /// The newest remedy comes last.
    pub(super) remedies: Vec<Remedy>,
    /// When the symptoms were last checked.
    looked_at: Timestamp,
}

impl Lifecycle {
    pub(crate) fn findings(&self, now: Timestamp) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (reason, tracked) in &self.findings.by_reason {
            if tracked.gone || elapsed(now, tracked.since) < tracked.after {
                continue;
            }
            let mut message = tracked.message.clone();
            if tracked.remedies >= RESTARTS {
                message.push_str("; restarting it did not help: look at its log and its machine");
            }
            findings.push(Finding {
                reason: (*reason).to_owned(),
                message,
                since: tracked.since,
                remedies: tracked.remedies,
            });
        }
        findings
    }

    /// Updates the findings, and tries the remedies that are due.
    pub(crate) fn note_findings(&mut self, now: Timestamp) {
        let symptoms = if matches!(self.state, State::Draining(_) | State::Stopped { .. }) {
            Vec::new()
        } else {
            self.symptoms()
        };
        for tracked in self.findings.by_reason.values_mut() {
            tracked.gone = true;
        }
        for symptom in symptoms {
            let tracked = self
                .findings
                .by_reason
                .entry(symptom.reason)
                .or_insert_with(|| TrackedFinding {
                    message: String::new(),
                    since: now,
                    after: symptom.after,
                    remedies: 0,
                    seen: now,
                    gone: false,
                });
            // The last check did not see this symptom, so it has come back.
            if tracked.seen < self.findings.looked_at {
                tracked.since = now;
            }
            tracked.message = symptom.message;
            tracked.seen = now;
            tracked.gone = false;
            let due = restart_is_due(now, tracked.since, tracked.remedies);
            if let Some(restart) = symptom.restart.filter(|_| due)
                && self.try_restart(now, restart, symptom.reason)
                && let Some(tracked) = self.findings.by_reason.get_mut(symptom.reason)
            {
                tracked.remedies += 1;
            }
        }
        self.findings
            .by_reason
            .retain(|_, tracked| !tracked.gone || elapsed(now, tracked.seen) < REMEMBERED_FOR);
        self.findings.looked_at = now;
    }

    /// Records a remedy. The operator reports it to people.
    pub(crate) fn remedied(&mut self, now: Timestamp, reason: &'static str, message: String) {
        if self.findings.remedies.len() >= REMEDIES_REPORTED {
            self.findings.remedies.remove(0);
        }
        self.findings.remedies.push(Remedy {
            reason: reason.to_owned(),
            message: message.clone(),
            at: now,
        });
        self.note(true, reason, message);
    }

    fn symptoms(&self) -> Vec<Symptom> {
        let plain = |(reason, message)| Symptom::new(reason, message);
        let mut symptoms = Vec::new();
        if let Some((reason, message)) = self.spoilt_why() {
            symptoms.push(Symptom::new(reason, message));
        } else if let Some(message) = crashing(&self.store_process) {
            symptoms.push(Symptom::new(reason::STORE_CRASHING, message));
        }
        if let Some(message) = crashing(&self.engine_process) {
            symptoms.push(Symptom::new(reason::ENGINE_CRASHING, message));
        }
        symptoms.extend(self.refused_why().map(plain));
        symptoms.extend(self.hung());
        symptoms.extend(self.slow_request_symptom());
        let facts = self.store.last().map(|sight| &sight.facts);
        if let Some(facts) = facts.filter(|_| self.store_process.is_up()) {
            symptoms.extend(complaint(facts));
        }
        symptoms.extend(self.volume_nearly_full());
        symptoms.extend(self.peers_lost());
        symptoms.extend(self.renewal_why().map(plain));
        if let Some(failure) = &self.failure
            && self.warm_ups.failed > 0
        {
            let attempts = self.warm_ups.failed;
            let message = format!("{} ({attempts} attempts failed)", failure.message);
            symptoms.push(Symptom::new(reason::WARM_UP_FAILS, message));
        }
        if let State::WarmUp(copy) = &self.state
            && let Some((reason, why)) = &copy.trouble
        {
            symptoms.push(Symptom::new(reason, why.clone()));
        }
        symptoms
    }

    fn peers_lost(&self) -> Option<Symptom> {
        let State::Open { .. } = &self.state else {
            return None;
        };
        let connected = self.engine.last()?.facts.peers_connected? as usize;
        let desired = self.desired.as_ref()?;
        let near = |peer: &&Peer| peer.datacenter == desired.node.datacenter;
        let peers = desired.peers.iter().filter(near).count();
        (connected < peers).then(|| Symptom {
            message: format!(
                "the engine is connected to {connected} peers of the {peers} of its datacenter: writes for the others \
                 are refused or missed there; check those peers and the network"
            ),
            after: PEERS_AWAY,
            ..Symptom::new(reason::PEERS_LOST, String::new())
        })
    }

    fn volume_nearly_full(&self) -> Option<Symptom> {
        // A memory-only node measures the disk of its machine, and its store writes nothing there.
        let saves = self.desired()?.store.persistence != Persistence::None;
        (saves && self.volume.is_high).then(|| {
            let message = format!("the data volume has reached {WARN_PERCENT} % of its space or inodes, and a store with a full volume refuses writes: raise spec.storage.size");
            Symptom::new(reason::VOLUME_NEARLY_FULL, message)
        })
    }
}

fn crashing(process: &Process) -> Option<String> {
    (process.is_crashing() && !process.is_up()).then(|| {
        let (_, message) = process.why_down();
        format!("{message}; it is started again every 10 s: check its settings")
    })
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VolumeUse {
    is_high: bool,
}

impl VolumeUse {
    pub(crate) fn measured(&mut self, percent: u64) {
        let limit = if self.is_high {
            CLEAR_PERCENT
        } else {
            WARN_PERCENT
        };
        self.is_high = percent >= limit;
    }
}
