//! Findings: the node's current problems, and the limited remedies that it tries.
//!
//! A hung process is restarted only when that loses nothing: a replica has agreed to a copy, or
//! there is no data. Stalled storage or a slow command hangs all replicas at once, and then each of
//! them may be the last copy. The pauses between restarts double, and after the last restart a
//! person has to look. All other problems are only reported.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::contract::{Finding, Peer, Remedy, StoreFacts};
use jiff::Timestamp;

use crate::event::ProcessName;
use crate::keep_running::Process;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::restore::LoadStage;
use crate::state::State;
use crate::time::{after, elapsed};

/// How long a process may be silent before it counts as hung.
const HANG: Duration = Duration::from_secs(10);
/// How long a store may load its files before that is a finding.
const LOADING_LONG: Duration = Duration::from_mins(10);
/// How long peers may be disconnected before that is a finding. Peers restart too.
const PEERS_AWAY: Duration = Duration::from_secs(30);
/// The wait before the first restart of a hung process. It doubles each time.
const RESTART_FIRST: Duration = Duration::from_mins(1);
/// The most restarts of a hung process.
const RESTARTS: u32 = 5;
/// How long a resolved finding keeps its count of remedies, in case it comes back.
const REMEMBERED_FOR: Duration = Duration::from_hours(1);
/// How many remedies the report lists.
const REMEDIES_REPORTED: usize = 4;
/// The time that a hung process gets to exit.
const RESTART_GRACE: Duration = Duration::from_secs(5);

/// A problem that is observed right now.
struct Symptom {
    reason: &'static str,
    message: String,
    /// How long it must last before it is a finding.
    after: Duration,
    /// The restart that may help.
    restart: Option<Restart>,
}

/// A restart that may help.
#[derive(Clone, Copy)]
struct Restart {
    process: ProcessName,
    /// Whether the restart loses data that a donor must replace.
    needs_donor: bool,
}

impl Symptom {
    fn new(reason: &'static str, message: String) -> Self {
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
    /// When it was last seen.
    seen: Timestamp,
    gone: bool,
}

/// The symptoms of the node, and the remedies that it has tried.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    by_reason: BTreeMap<&'static str, TrackedFinding>,
    /// The newest remedy comes last.
    pub(super) remedies: Vec<Remedy>,
    /// When the symptoms were last checked.
    looked_at: Timestamp,
}

impl Lifecycle {
    /// The current findings, for the report.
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
            let pause = RESTART_FIRST.saturating_mul(1 << tracked.remedies.min(10));
            let due = tracked.remedies < RESTARTS && after(tracked.since, pause) <= now;
            if let Some(restart) = symptom.restart.filter(|_| due) {
                self.try_restart(now, restart, symptom.reason);
            }
        }
        self.findings
            .by_reason
            .retain(|_, tracked| !tracked.gone || elapsed(now, tracked.seen) < REMEMBERED_FOR);
        self.findings.looked_at = now;
    }

    /// Restarts a process. If the restart needs a donor, it waits for one.
    fn try_restart(&mut self, now: Timestamp, restart: Restart, reason: &'static str) {
        if restart.needs_donor && self.find_donor(now).is_none() {
            return;
        }
        if let Some(tracked) = self.findings.by_reason.get_mut(reason) {
            tracked.remedies += 1;
        }
        let name = restart.process;
        let message = format!("{} is restarted: it answers nothing", name.name());
        self.remedied(now, reason, message);
        self.stop(now, name, RESTART_GRACE);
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
        let mut symptoms = Vec::new();
        if let Some((reason, message)) = self.spoilt_why() {
            symptoms.push(Symptom::new(reason, message));
        } else if let Some(message) = crashing(&self.store_process) {
            symptoms.push(Symptom::new(reason::STORE_CRASHING, message));
        }
        if let Some(message) = crashing(&self.engine_process) {
            symptoms.push(Symptom::new(reason::ENGINE_CRASHING, message));
        }
        if let Some((reason, message)) = self.refused_why() {
            symptoms.push(Symptom::new(reason, message));
        }
        symptoms.extend(self.hung());
        let facts = self.store.last().map(|sight| &sight.facts);
        if let Some(facts) = facts.filter(|_| self.store_process.is_up()) {
            symptoms.extend(complaint(facts));
        }
        symptoms.extend(self.peers_lost());
        if let Some((reason, message)) = self.renewal_why() {
            symptoms.push(Symptom::new(reason, message));
        }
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

    /// Processes that run but do not answer.
    fn hung(&self) -> Vec<Symptom> {
        let patience = self.health_settings();
        let (store, engine) = (ProcessName::Store, ProcessName::Engine);
        let mut symptoms = Vec::new();
        if self.store_process.is_up() && self.store.is_slow(&patience) {
            // A store that loads a copy may just be busy. The copy has its own timeout.
            let copies = matches!(self.state, State::WarmUp(_) | State::Loading(_));
            symptoms.push(if copies {
                let remedy = "it is loading a copy, and is given time for that";
                hangs(store, reason::STORE_HANGS, remedy, None)
            } else {
                self.hung_process(store, reason::STORE_HANGS, !self.store_has_nothing())
            });
        }
        if self.engine_process.is_up() && self.engine.is_slow(&patience) {
            let needs_donor = self.has_replicas() && !self.is_unproven();
            symptoms.push(self.hung_process(engine, reason::ENGINE_HANGS, needs_donor));
        }
        symptoms
    }

    /// The symptom of a hung process, with the restart that is safe.
    fn hung_process(
        &self,
        process: ProcessName,
        reason: &'static str,
        needs_donor: bool,
    ) -> Symptom {
        let restart = Some(Restart {
            process,
            needs_donor,
        });
        if !needs_donor {
            let remedy = "it is restarted when that lasts";
            return hangs(process, reason, remedy, restart);
        }
        if self.donors().is_empty() {
            let remedy = "restarting it could lose the only copy: look at its machine, or delete \
                          the pod";
            return hangs(process, reason, remedy, None);
        }
        let remedy = match self.search_refusal() {
            None => "it is restarted when that lasts and a replica can be copied".to_owned(),
            Some(refusal) => format!(
                "restarting it could lose the only copy, so it waits until a replica can be \
                 copied: {refusal}"
            ),
        };
        hangs(process, reason, &remedy, restart)
    }

    /// Whether no proof can be lost, including a proof on disk that a new sidecar has not checked
    /// yet.
    fn is_unproven(&self) -> bool {
        self.proof().is_none() && self.remembered_since().is_none()
    }

    /// Whether the store holds nothing of value beyond its files. That is so if it has never
    /// served, or holds half of a restore. Without replicas, an unproven store has taken no write
    /// since its start.
    fn store_has_nothing(&self) -> bool {
        let load = self.record.load.as_ref();
        let half = load.is_some_and(|load| !matches!(load.stage, LoadStage::Done { .. }));
        let never_served = self.record.served_until.is_none();
        let replaceable = never_served || !self.has_replicas() || (half && !self.record.before);
        self.is_unproven() && replaceable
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
}

/// A process that runs but does not answer.
fn hangs(
    process: ProcessName,
    reason: &'static str,
    remedy: &str,
    restart: Option<Restart>,
) -> Symptom {
    let message = format!("{} runs and answers nothing; {remedy}", process.name());
    Symptom {
        after: HANG,
        restart,
        ..Symptom::new(reason, message)
    }
}

fn crashing(process: &Process) -> Option<String> {
    (process.is_crashing() && !process.is_up()).then(|| {
        let (_, message) = process.why_down();
        format!("{message}; it is started again every 10 s: look at its log and its settings")
    })
}

/// The problem that the store itself reports.
fn complaint(facts: &StoreFacts) -> Option<Symptom> {
    if facts.loading {
        let message = "the store is still reading its files; a large volume or a slow disk needs \
                       its time, and a copy of a replica may be faster: delete the pod's volume"
            .to_owned();
        return Some(Symptom {
            after: LOADING_LONG,
            ..Symptom::new(reason::STORE_LOADING_LONG, message)
        });
    }
    let text = facts.complaint.as_deref().filter(|text| !text.is_empty())?;
    let (reason, remedy) = if text.starts_with("OOM") {
        let remedy = "give it more memory, let keys expire, or set maxmemory-policy";
        (reason::STORE_FULL, remedy)
    } else if text.starts_with("MISCONF") {
        let remedy = "it cannot save: check that the data volume has space and can be written";
        (reason::STORE_CANNOT_SAVE, remedy)
    } else if text.starts_with("LOADING") {
        return None;
    } else {
        (reason::STORE_COMPLAINS, "look at the store's log")
    };
    Some(Symptom::new(reason, format!("{text}; {remedy}")))
}
