//! Tracks the node's *findings*, which are the current problems that it reports in the status, such
//! as a volume that fills up. Also counts the automatic fixes that the node has tried for each.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::contract::{Finding, Peer};
use jiff::Timestamp;

use super::View;
use super::hung_process::{RESTARTS, Restart, restart_is_due};
use super::store_errors::{complaint, refusal};
use crate::context::Context;
use crate::donor_search::DonorSearch;
use crate::event::StoreInfo;
use crate::process::Process;
use crate::reason;
use crate::time::elapsed;
use crate::warm_up::WarmUp;

/// How long peers may be disconnected before the node reports that as a problem. This allows for a
/// normal restart of a peer.
const PEERS_LOST_THRESHOLD: Duration = Duration::from_secs(30);
/// How long the node remembers how many fixes it has tried for a resolved problem, in case the
/// problem comes back.
const RESOLVED_FINDING_RETENTION: Duration = Duration::from_hours(1);

/// How long the node keeps reporting that its store has refused a write for lack of memory.
const REFUSAL_FINDING_TTL: Duration = Duration::from_mins(1);

/// A problem that is observed right now. If it lasts, the node reports it as a finding.
pub(crate) struct Symptom {
    pub(super) reason: &'static str,
    pub(super) message: String,
    /// How long the problem must last before the node reports it.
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

    /// Has the problem reported only once it has lasted this long.
    pub(super) fn after(self, after: Duration) -> Self {
        Self { after, ..self }
    }
}

/// The history of one problem: since when it exists, and how many automatic fixes were tried.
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
    /// When the store last refused a write for lack of memory.
    refused_at: Option<Timestamp>,
    /// When the node last checked for problems.
    looked_at: Timestamp,
}

impl Findings {
    pub(super) fn list(&self, now: Timestamp) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (reason, tracked) in &self.by_reason {
            if tracked.gone || elapsed(now, tracked.since) < tracked.after {
                continue;
            }
            let mut message = tracked.message.clone();
            if tracked.remedies >= RESTARTS {
                message.push_str("; restarting it did not help: check its log and its machine");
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

    pub(crate) fn is_store_stuck(&self, now: Timestamp) -> bool {
        let stuck = [reason::STORE_HANGS, reason::STORE_CRASHING];
        self.list(now).iter().any(|it| stuck.contains(&&*it.reason))
    }

    /// Updates the list of problems from the current `symptoms`, and tries the automatic fixes that
    /// are due.
    pub(crate) fn update(
        &mut self,
        cx: &mut Context,
        search: &mut DonorSearch,
        symptoms: Vec<Symptom>,
    ) {
        for tracked in self.by_reason.values_mut() {
            tracked.gone = true;
        }
        for symptom in symptoms {
            let entry = self.by_reason.entry(symptom.reason);
            let tracked = entry.or_insert_with(|| TrackedFinding {
                message: String::new(),
                since: cx.now,
                after: symptom.after,
                remedies: 0,
                seen: cx.now,
                gone: false,
            });
            // The last check did not see this symptom, so it has come back. Count its duration from
            // now.
            if tracked.seen < self.looked_at {
                tracked.since = cx.now;
            }
            tracked.message = symptom.message;
            tracked.seen = cx.now;
            tracked.gone = false;
            let due = restart_is_due(cx.now, tracked.since, tracked.remedies);
            if let Some(restart) = symptom.restart.filter(|_| due)
                && restart.attempt(cx, search, symptom.reason)
            {
                tracked.remedies += 1;
            }
        }
        self.by_reason.retain(|_, tracked| {
            !tracked.gone || elapsed(cx.now, tracked.seen) < RESOLVED_FINDING_RETENTION
        });
        self.looked_at = cx.now;
    }

    /// Notes whether the store has refused more writes for lack of memory. Call this before `store`
    /// replaces the last observation in `cx`.
    pub(crate) fn track_refusals(&mut self, cx: &Context, store: &StoreInfo) {
        let has_more = |last: &StoreInfo| last.refused_writes < store.refused_writes;
        // Ignore the counter of a store without a memory limit. Such a store counts only the `OOM`
        // errors that scripts return themselves.
        if cx.store.last().is_some_and(has_more) && store.facts.max_memory_bytes > 0 {
            self.refused_at = Some(cx.now);
        }
    }
}

impl View<'_> {
    pub(crate) fn symptoms(&self) -> Vec<Symptom> {
        let cx = self.cx;
        if self.state.is_draining() {
            return Vec::new();
        }
        let plain = |(reason, message)| Symptom::new(reason, message);
        let mut symptoms = Vec::new();
        if let Some((reason, message)) = self.files.unloadable_why(cx) {
            symptoms.push(Symptom::new(reason, message));
        } else if let Some(message) = crashing(&cx.store_process) {
            symptoms.push(Symptom::new(reason::STORE_CRASHING, message));
        }
        if let Some(message) = crashing(&cx.engine_process) {
            symptoms.push(Symptom::new(reason::ENGINE_CRASHING, message));
        }
        symptoms.extend(self.settings.refused_why(cx).map(plain));
        symptoms.extend(self.hung());
        symptoms.extend(self.shortage_symptoms());
        symptoms.extend(self.slow_request_symptom());
        let facts = cx.store.last().map(|info| &info.facts);
        if let Some(facts) = facts.filter(|_| cx.store_process.is_up()) {
            let has_refused = |at| elapsed(cx.now, at) < REFUSAL_FINDING_TTL;
            let refusal = self
                .findings
                .refused_at
                .filter(|at| has_refused(*at))
                .and_then(|_| refusal(facts));
            symptoms.extend(complaint(facts, cx.volume.percent()).or(refusal));
        }
        symptoms.extend(self.volume_symptoms());
        if self.state.is_open() {
            symptoms.extend(self.peers_lost());
            symptoms.extend(self.renewal.why(self.search).map(plain));
        }
        let attempts = self.warm_ups.failed();
        if let Some((_, cause)) = self.prover.failure().filter(|_| attempts > 0) {
            let message = format!("{cause} ({attempts} attempts failed)");
            symptoms.push(Symptom::new(reason::WARM_UP_FAILS, message));
        }
        symptoms.extend(self.state.warm_up().and_then(WarmUp::trouble).map(plain));
        symptoms
    }

    fn peers_lost(&self) -> Option<Symptom> {
        let connected = self.cx.engine.last()?.facts.peers_connected? as usize;
        let desired = self.cx.desired.get()?;
        let near = |peer: &&Peer| peer.datacenter == desired.node.datacenter;
        let peers = desired.peers.iter().filter(near).count();
        (connected < peers).then(|| { let message = format!(
                "the engine is connected to {connected} peers of the {peers} of its datacenter: writes for the others \
                 are refused or missed there; check those peers and the network"
            ); Symptom::new(reason::PEERS_LOST, message).after(PEERS_LOST_THRESHOLD)
        })
    }
}

fn crashing(process: &Process) -> Option<String> {
    (process.is_crashing() && !process.is_up()).then(|| {
        let (_, message) = process.why_down();
        format!("{message}; it is started again every 10 s: check its settings")
    })
}
