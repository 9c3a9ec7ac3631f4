//! Builds the lifecycle's part of the status report that the operator reads, above all the node's
//! phase and the reason for it.

use dynomite_api::contract::{
    Awaiting, EngineFacts, Finding, Grant, NodePhase, ProcessFacts, Proof, ProofKind, Remedy,
    StoreFacts, Unproven, WarmUpProgress,
};
use dynomite_protocol::rescale::DesiredRescale;
use jiff::Timestamp;

use super::View;
use crate::effect::Why;
use crate::process::{Process, complains};
use crate::proof::{Opening, unused_grant};
use crate::reason;
use crate::rescale::Rescale;
use crate::state::State;

/// The parts of a [`NodeReport`](dynomite_api::contract::NodeReport) that the state machine knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    pub phase: NodePhase,
    /// The reason for the phase, one word; empty when there is nothing to explain.
    pub reason: &'static str,
    pub message: String,
    /// What the node is waiting for from the operator, if anything.
    pub awaiting: Option<Awaiting>,
    pub proof: Proof,
    pub unproven: Option<Unproven>,
    pub warm_up: Option<WarmUpProgress>,
    /// The store's last reported state; `None` while it does not answer.
    pub store: Option<StoreFacts>,
    /// The engine's last reported state; `None` while it is unreachable.
    pub engine: Option<EngineFacts>,
    pub store_process: ProcessFacts,
    pub engine_process: ProcessFacts,
    /// The progress of loading a backup. It is reported even if the operator currently asks only
    /// for the backup's download, because that does not undo an earlier load.
    pub restore: Option<dynomite_api::contract::RestoreReport>,
    pub findings: Vec<Finding>,
    pub remedies: Vec<Remedy>,
    pub last_warm_up: Option<Remedy>,
    pub rescale: Option<DesiredRescale>,
    pub saved_copy: Option<u64>,
}

impl View<'_> {
    /// The node's state at `now`, for its status report.
    pub(crate) fn outline(&self, now: Timestamp, rescale: &Rescale) -> Outline {
        let cx = self.cx;
        let (phase, (reason, message), awaiting) = self.phase(now);
        let proof = self.state.proof();
        let is_store_healthy = cx.store.health(now, &cx.desired.health()).is_ok();
        let store = cx.store.last().filter(|_| is_store_healthy);
        let engine = cx.engine.last().filter(|_| !cx.engine.is_gone());
        Outline {
            phase,
            reason,
            message,
            awaiting,
            proof: self.proof_facts(),
            unproven: proof.is_none().then(|| self.prover.report(cx, now)),
            warm_up: self.state.warm_up().and_then(|it| it.progress(cx, now)),
            store: store.map(|it| it.facts.clone()),
            engine: engine.map(|it| it.facts.clone()),
            store_process: cx.store_process.facts(),
            engine_process: cx.engine_process.facts(),
            restore: match self.state {
                State::Loading(load) => Some(load.report()),
                state => self
                    .restore
                    .report(cx, proof, matches!(state, State::Recording(_))),
            },
            findings: self.findings.list(now),
            remedies: cx.outbox.remedies().to_vec(),
            last_warm_up: self.warm_ups.last().cloned(),
            rescale: rescale.saved().cloned(),
            saved_copy: proof.and_then(|proof| rescale.saved_copy(proof)),
        }
    }

    fn phase(&self, now: Timestamp) -> (NodePhase, Why, Option<Awaiting>) {
        match self.state {
            State::Unproven => self.unproven_phase(),
            State::WarmUp(attempt) => {
                let (phase, why) = attempt.phase(self.cx);
                (phase, why, None)
            }
            State::Recording(_) => {
                let message = "the proof is being written to disk".to_owned();
                (self.opening_phase(), (reason::RECORDING, message), None)
            }
            State::Opening(it) => (self.opening_phase(), self.opening_why(it, now), None),
            State::Open(_) => self.open_phase(now),
            State::Held(_) => {
                let why = self.check_ready(now).err().unwrap_or_default();
                (NodePhase::Held, why, None)
            }
            State::Loading(load) => (NodePhase::Restoring, load.why(), None),
            State::Draining(_) => {
                let message = "the node is shutting down".to_owned();
                (NodePhase::Draining, (reason::TERMINATING, message), None)
            }
        }
    }

    fn open_phase(&self, now: Timestamp) -> (NodePhase, Why, Option<Awaiting>) {
        match self.check_ready(now) {
            Ok(()) => (NodePhase::Serving, self.serving_why(), None),
            Err(why) if why.0 == reason::AWAITING_SERVE => {
                (NodePhase::Held, why, Some(Awaiting::Serve))
            }
            // Report `Serving` although the node is not ready. Its data is still complete, and the
            // node serves its open connections as best it can.
            Err(why) if why.0 == reason::LEFT_OUT => (NodePhase::Serving, why, None),
            Err(why) if why.0 == reason::RECORDING => (NodePhase::Starting, why, None),
            Err(why) if why.0 == reason::WRITES_MISSED => (NodePhase::WarmingUp, why, None),
            Err(why) if why.0 == reason::WITHDRAWAL_UNSEEN => (NodePhase::CatchingUp, why, None),
            Err(why) => (NodePhase::Failed, why, None),
        }
    }

    /// The warning to report for a node that serves; empty if there is none.
    fn serving_why(&self) -> Why {
        let invalid = self.settings.invalid_why();
        if let Some(why) = invalid.or_else(|| self.renewal.why(self.search)) {
            return why;
        }
        if self.state.proof().and_then(|proof| proof.exact) == Some(false) {
            let message = "the switch from the copy to live writes was not exact, because not every engine of the datacenter numbers its writes: some writes may have been applied twice";
            return (reason::CUT_NOT_EXACT, message.to_owned());
        }
        ("", String::new())
    }

    fn opening_phase(&self) -> NodePhase {
        match &self.cx.record.proof {
            Some(proof) if proof.kind == ProofKind::WarmUp => NodePhase::CatchingUp,
            _ => NodePhase::Starting,
        }
    }

    fn opening_why(&self, opening: &Opening, now: Timestamp) -> Why {
        let cx = self.cx;
        for process in [&cx.store_process, &cx.engine_process] {
            if !process.is_up() {
                return process.why_down();
            }
        }
        // Do not report the engine as unresponsive while it resumes its log from the store's files.
        // It is then on standby, and is expected to refuse `PING`.
        let hangs = cx.engine.is_slow(&cx.desired.health());
        if opening.is_continuation() && cx.desired.recovers_from_disk() && !hangs {
            let message = "the engine resumes from the store's files. A former leader first waits for \
                           another replica, which would detect an outdated copy of this volume. If no other \
                           replica can return, replace one; that loses any writes which only that replica has";
            return (reason::OPENING, message.to_owned());
        }
        if let Err(why) = cx.engine.health(now, &cx.desired.health()) {
            return (reason::ENGINE_UNRESPONSIVE, format!("the engine {why}"));
        }
        let message = "the engine is being brought to NORMAL".to_owned();
        (reason::OPENING, message)
    }

    pub(super) fn unproven_phase(&self) -> (NodePhase, Why, Option<Awaiting>) {
        let cx = self.cx;
        let starting = |why| (NodePhase::Starting, why, None);
        let Some(desired) = cx.desired.get() else {
            let message = "it waits for its configuration from the operator".to_owned();
            let why = (reason::AWAITING_DESIRED, message);
            return (NodePhase::Starting, why, Some(Awaiting::Desired));
        };
        if let (false, Some(why)) = (self.settings.is_rendered(), self.settings.invalid_why()) {
            return (NodePhase::Failed, why, None);
        }
        let waits = cx.is_held_alone() || self.state.halted(cx) != (false, false);
        if let Some(why) = cx.hold_why().filter(|_| waits) {
            return (NodePhase::Held, why, None);
        }
        if !cx.store_process.is_up() {
            let unloadable = self.files.unloadable_why(cx);
            if let Some(why) = unloadable.or_else(|| self.files.failed_move_why()) {
                return (NodePhase::Failed, why, None);
            }
            return process_phase(&cx.store_process);
        }
        let Some(store) = cx.store.last() else {
            let message = "the store does not answer yet".to_owned();
            return starting((reason::STORE_UNRESPONSIVE, message));
        };
        if cx.store.is_slow(&cx.desired.health()) {
            let message = "the store does not respond".to_owned();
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
        if let Some(phase) = self.restore.phase(cx) {
            return phase;
        }
        if cx.awaits_home_facts() {
            if !cx.engine_process.is_up() {
                return process_phase(&cx.engine_process);
            }
            let message = "the engine has not reported yet which datacenter is the home".to_owned();
            return starting((reason::ENGINE_UNRESPONSIVE, message));
        }
        if cx.desired.recovers_from_disk() && !cx.engine_process.is_up() {
            return process_phase(&cx.engine_process);
        }
        let unsaved = self
            .prover
            .failure()
            .filter(|it| it.0 == reason::RECORD_FAILED);
        let unsaved = unsaved.map(|why| (NodePhase::Failed, why.clone(), None));
        match unused_grant(cx) {
            Some(Grant::Bootstrap { .. }) if !store.empty => {
                let message = format!(
                    "the node should start empty, but its store holds {} keys; \
                     it needs a donor, or permission to keep its data",
                    store.facts.keys
                );
                let awaiting = desired.donors.is_empty().then_some(Awaiting::DonorOrGrant);
                let why = (reason::BOOTSTRAP_NOT_EMPTY, message);
                return (NodePhase::Failed, why, awaiting);
            }
            Some(_) => return unsaved.unwrap_or_else(|| process_phase(&cx.engine_process)),
            None => {}
        }
        if let Some((failure, cause)) = self.prover.failure()
            && self.warm_ups.failed() > 0
        {
            let all = self.warm_ups.failed() as usize >= desired.donors.len();
            let aside = self.set_aside_hint();
            let remedy = if *failure == reason::COPY_NOT_TAKEN && !desired.donors.is_empty() {
                "; it is tried again"
            } else {
                remedy(desired.donors.is_empty())
            };
            let why = (*failure, format!("{cause}{aside}{remedy}"));
            let awaiting = all.then_some(Awaiting::DonorOrGrant);
            return (NodePhase::Failed, why, awaiting);
        }
        if !desired.donors.is_empty() {
            let message = "about to copy a donor".to_owned();
            return unsaved.unwrap_or_else(|| starting((reason::COPYING, message)));
        }
        let failure = self.prover.failure();
        let cause = failure.map_or("the data is not proven", |(_, cause)| cause);
        let aside = self.set_aside_hint();
        let message = format!("{cause}{aside}{}", remedy(true));
        let why = (reason::AWAITING_DONOR, message);
        (NodePhase::Starting, why, Some(Awaiting::DonorOrGrant))
    }

    /// Text for the status message that says where the store's unloadable files were moved; empty
    /// if none were. An administrator may need them if no donor is available.
    fn set_aside_hint(&self) -> &'static str {
        if self.cx.record.set_aside {
            "; the files that the store could not load are kept in set-aside on the data volume, \
             to be repaired and put back"
        } else {
            ""
        }
    }

    fn proof_facts(&self) -> Proof {
        let cx = self.cx;
        let proof = self.state.proof();
        let is_partial = cx.record.is_partial && proof.is_some() && cx.desired.is_classical();
        Proof {
            kind: proof.map_or(ProofKind::Unproven, |proof| proof.kind),
            since: proof.map(|proof| proof.since),
            exact: proof.and_then(|proof| proof.exact),
            before: cx.record.before,
            remembered: self.state.remembered_since(cx),
            served_until: cx.record.served_until.filter(|_| proof.is_none()),
            accepted: cx
                .record
                .accepted
                .filter(|_| proof.is_some() || self.state.donates()),
            is_approximate: cx.record.rejoined.is_some_and(|it| it.is_approximate),
            is_partial,
        }
    }
}

/// Advice for an administrator when the node finds no donor. It never suggests accepting data loss,
/// because this node cannot know whether waiting helps. Only the operator sees all replicas.
fn remedy(no_donors: bool) -> &'static str {
    if no_donors {
        "; no node of the same token can be copied: bring one back"
    } else {
        "; it is tried again: check the donors if this lasts"
    }
}

fn process_phase(process: &Process) -> (NodePhase, Why, Option<Awaiting>) {
    let phase = if process.is_crashing() {
        NodePhase::Failed
    } else {
        NodePhase::Starting
    };
    (phase, process.why_down(), None)
}
