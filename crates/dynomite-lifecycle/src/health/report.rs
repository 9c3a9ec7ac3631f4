//! The machine's part of the node report: the phase and its reason.

use dynomite_api::contract::{
    Awaiting, EngineFacts, Finding, Grant, NodePhase, ProcessFacts, Proof, ProofKind, Remedy,
    StoreFacts, Unproven, WarmUpProgress, WarmUpStage,
};
use dynomite_protocol::rescale::RescaleWish;
use jiff::Timestamp;

use crate::health::readiness::Why;
use crate::health::store_errors::complains;
use crate::lifecycle::Lifecycle;
use crate::process::Process;
use crate::reason;
use crate::state::State;
use crate::warm_up::attempt::{WarmUp, WarmUpStep};

/// The parts of a [`NodeReport`](dynomite_api::contract::NodeReport) that the
/// machine knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    pub phase: NodePhase,
    /// The reason for the phase, one word; empty when there is nothing to explain.
    pub reason: &'static str,
    pub message: String,
    /// The input that the node needs from the operator.
    pub awaiting: Option<Awaiting>,
    pub proof: Proof,
    pub unproven: Option<Unproven>,
    pub warm_up: Option<WarmUpProgress>,
    /// The store's facts, while it answers.
    pub store: Option<StoreFacts>,
    /// The engine's facts, while it answers.
    pub engine: Option<EngineFacts>,
    pub store_process: ProcessFacts,
    pub engine_process: ProcessFacts,
    /// The progress of a load. It is reported even when the order says only to stage, because that
    /// order does not undo a load.
    pub restore: Option<dynomite_api::contract::RestoreReport>,
    pub findings: Vec<Finding>,
    pub remedies: Vec<Remedy>,
    pub last_warm_up: Option<Remedy>,
    pub rescale: Option<RescaleWish>,
    pub saved_copy: Option<u64>,
}

impl Lifecycle {
    /// The node's state at `now`, for the report.
    pub fn outline(&self, now: Timestamp) -> Outline {
        let (phase, (reason, message), awaiting) = self.position(now);
        let patience = self.health_settings();
        Outline {
            phase,
            reason,
            message,
            awaiting,
            proof: self.proof_facts(),
            unproven: self.unproven(now),
            warm_up: self.progress(now),
            store: self
                .store
                .last()
                .filter(|_| self.store.health(now, &patience).is_ok())
                .map(|sight| sight.facts.clone()),
            engine: self
                .engine
                .last()
                .filter(|_| !self.engine.is_gone())
                .map(|sight| sight.facts.clone()),
            store_process: self.store_process.facts(),
            engine_process: self.engine_process.facts(),
            restore: self.load_report(),
            findings: self.findings(now),
            remedies: self.findings.remedies.clone(),
            last_warm_up: self.warm_ups.last().cloned(),
            rescale: self.rescale().cloned(),
            saved_copy: self.saved_copy(),
        }
    }

    fn position(&self, now: Timestamp) -> (NodePhase, Why, Option<Awaiting>) {
        match &self.state {
            State::Unproven => self.unproven_position(),
            State::WarmUp(_) if self.why_copy().is_none() => {
                (NodePhase::CatchingUp, self.resuming_why(), None)
            }
            State::WarmUp(copy) => {
                let phase = match copy.step.stage() {
                    WarmUpStage::Connecting | WarmUpStage::Copying => NodePhase::WarmingUp,
                    _ => NodePhase::CatchingUp,
                };
                (phase, copying(copy), None)
            }
            State::Recording { .. } => {
                let message = "the proof is being written to disk".to_owned();
                (self.opening_phase(), (reason::RECORDING, message), None)
            }
            State::Opening { .. } => {
                let why = self.opening_why(now);
                (self.opening_phase(), why, None)
            }
            State::Open { .. } => self.open_position(now),
            State::Held { .. } => {
                let why = self.readiness(now).err().unwrap_or_default();
                (NodePhase::Held, why, None)
            }
            State::Loading(_) => {
                let why = self.load_why().unwrap_or_default();
                (NodePhase::Restoring, why, None)
            }
            State::Draining(_) | State::Stopped { .. } => {
                let message = "the node leaves".to_owned();
                (NodePhase::Draining, (reason::TERMINATING, message), None)
            }
        }
    }

    fn open_position(&self, now: Timestamp) -> (NodePhase, Why, Option<Awaiting>) {
        match self.readiness(now) {
            Ok(()) => (NodePhase::Serving, self.serving_why(), None),
            Err(why) if why.0 == reason::AWAITING_SERVE => {
                (NodePhase::Held, why, Some(Awaiting::Serve))
            }
            // Its data stays proven, and its open connections are served as well as they can be.
            Err(why) if why.0 == reason::LEFT_OUT => (NodePhase::Serving, why, None),
            Err(why) if why.0 == reason::RECORDING => (NodePhase::Starting, why, None),
            Err(why) if why.0 == reason::WRITES_MISSED => (NodePhase::WarmingUp, why, None),
            Err(why) if why.0 == reason::WITHDRAWAL_UNSEEN => (NodePhase::CatchingUp, why, None),
            Err(why) => (NodePhase::Failed, why, None),
        }
    }

    /// A warning about a node that serves, if there is one.
    fn serving_why(&self) -> Why {
        if let Some(why) = &self.settings.invalid {
            return (reason::SETTINGS_INVALID, why.clone());
        }
        if let Some(why) = self.renewal_why() {
            return why;
        }
        if self.proof().is_some_and(|proof| proof.exact == Some(false)) {
            let message = "the copy did not take over exactly, because not every engine of the datacenter numbers its writes: some may be here twice";
            return (reason::CUT_NOT_EXACT, message.to_owned());
        }
        ("", String::new())
    }

    fn opening_phase(&self) -> NodePhase {
        match &self.record.proof {
            Some(proof) if proof.kind == ProofKind::WarmUp => NodePhase::CatchingUp,
            _ => NodePhase::Starting,
        }
    }

    fn opening_why(&self, now: Timestamp) -> Why {
        for process in [&self.store_process, &self.engine_process] {
            if !process.is_up() {
                return process.why_down();
            }
        }
        if let Err(why) = self.engine.health(now, &self.health_settings()) {
            return (reason::ENGINE_UNRESPONSIVE, format!("the engine {why}"));
        }
        let message = "the engine is being brought to NORMAL".to_owned();
        (reason::OPENING, message)
    }

    pub(super) fn unproven_position(&self) -> (NodePhase, Why, Option<Awaiting>) {
        let starting = |why| (NodePhase::Starting, why, None);
        let Some(desired) = &self.desired else {
            let message = "it waits for its configuration from the operator".to_owned();
            let why = (reason::AWAITING_DESIRED, message);
            return (NodePhase::Starting, why, Some(Awaiting::Desired));
        };
        if let (None, Some(why)) = (&self.settings.rendered, &self.settings.invalid) {
            let why = (reason::SETTINGS_INVALID, why.clone());
            return (NodePhase::Failed, why, None);
        }
        let waits = !self.may_be_proven() || self.stopped() != (false, false);
        if let Some(why) = self.hold_why().filter(|_| waits) {
            return (NodePhase::Held, why, None);
        }
        if !self.store_process.is_up() {
            if let Some(why) = self.spoilt_why().or_else(|| self.failed_move_why()) {
                return (NodePhase::Failed, why, None);
            }
            return process_position(&self.store_process);
        }
        let Some(store) = self.store.last() else {
            let message = "the store does not answer yet".to_owned();
            return starting((reason::STORE_UNRESPONSIVE, message));
        };
        if self.store.is_slow(&self.health_settings()) {
            let message = "the store answers nothing".to_owned();
            return starting((reason::STORE_UNRESPONSIVE, message));
        }
        if store.facts.loading {
            let message = "the store is reading its files".to_owned();
            return starting((reason::STORE_LOADING, message));
        }
        if complains(store) {
            let complaint = store.facts.complaint.clone().unwrap_or_default();
            let why = (reason::STORE_COMPLAINS, complaint);
            return (NodePhase::Failed, why, None);
        }
        if let Some(position) = self.load_position() {
            return position;
        }
        if self.awaits_home_facts() {
            if !self.engine_process.is_up() {
                return process_position(&self.engine_process);
            }
            let message = "the engine has not said yet which datacenter is the home".to_owned();
            return starting((reason::ENGINE_UNRESPONSIVE, message));
        }
        match self.unused_grant() {
            Some(Grant::Bootstrap { .. }) if !store.empty => {
                let message = format!(
                    "the node was to begin empty, but its store holds {} keys; \
                     it needs a donor, or a permission to keep what it has",
                    store.facts.keys
                );
                let awaiting = desired.donors.is_empty().then_some(Awaiting::DonorOrGrant);
                let why = (reason::BOOTSTRAP_NOT_EMPTY, message);
                return (NodePhase::Failed, why, awaiting);
            }
            Some(_) => return process_position(&self.engine_process),
            None => {}
        }
        if let Some(failure) = &self.failure
            && self.warm_ups.failed > 0
        {
            let all = self.warm_ups.failed as usize >= desired.donors.len();
            let (cause, aside) = (&failure.message, self.set_aside_hint());
            let remedy = if failure.reason == reason::COPY_NOT_TAKEN && !desired.donors.is_empty() {
                "; it is tried again"
            } else {
                remedy(desired.donors.is_empty())
            };
            let why = (failure.reason, format!("{cause}{aside}{remedy}"));
            let awaiting = all.then_some(Awaiting::DonorOrGrant);
            return (NodePhase::Failed, why, awaiting);
        }
        if !desired.donors.is_empty() {
            let message = "about to copy a donor".to_owned();
            return starting((reason::COPYING, message));
        }
        let cause = self.failure.as_ref().map_or_else(
            || "the data is not proven".to_owned(),
            |failure| failure.message.clone(),
        );
        let aside = self.set_aside_hint();
        let why = (
            reason::AWAITING_DONOR,
            format!("{cause}{aside}{}", remedy(true)),
        );
        (NodePhase::Starting, why, Some(Awaiting::DonorOrGrant))
    }

    /// A hint where the node's data may still be, for the case that no donor is available.
    fn set_aside_hint(&self) -> &'static str {
        if self.record.set_aside {
            "; the files that the store could not load are kept in set-aside on the data volume, \
             to be repaired and put back"
        } else {
            ""
        }
    }

    fn proof_facts(&self) -> Proof {
        let proof = self.proof();
        Proof {
            kind: proof.map_or(ProofKind::Unproven, |proof| proof.kind),
            since: proof.map(|proof| proof.since),
            exact: proof.and_then(|proof| proof.exact),
            before: self.record.before,
            remembered: self.remembered_since(),
            served_until: self.record.served_until.filter(|_| proof.is_none()),
            accepted: self.record.accepted.filter(|_| proof.is_some()),
        }
    }
}

fn copying(copy: &WarmUp) -> Why {
    let donor = &copy.donor.name;
    if let WarmUpStep::Introduce { .. } = copy.step {
        let message = format!(
            "copied {donor}; waits until other nodes know its new address: {}",
            copy.unaware.join(", ")
        );
        return (reason::INTRODUCING, message);
    }
    match &copy.trouble {
        Some((reason, why)) => {
            let message = format!("copying {donor}; the cut is tried again: {why}");
            (reason, message)
        }
        None => (reason::COPYING, format!("copying {donor}")),
    }
}

/// Advice for a person when the node finds no donor.
fn remedy(no_donors: bool) -> &'static str {
    if no_donors {
        "; no node of the same token can be copied: bring one back, \
         or accept the loss of what only they had"
    } else {
        "; it is tried again: check the donors, or accept the loss of what only they had"
    }
}

fn process_position(process: &Process) -> (NodePhase, Why, Option<Awaiting>) {
    let phase = if process.is_crashing() {
        NodePhase::Failed
    } else {
        NodePhase::Starting
    };
    (phase, process.why_down(), None)
}
