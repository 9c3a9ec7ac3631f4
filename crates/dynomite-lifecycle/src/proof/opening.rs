//! A newly proven node: saves the proof, brings the engine to NORMAL, and then opens.

use std::time::Duration;

use dynomite_api::contract::{EngineState, ProofKind};
use jiff::Timestamp;

use crate::effect::Command;
use crate::event::PingAnswer;
use crate::health::store_errors::complains;
use crate::lifecycle::Lifecycle;
use crate::proof::validity::STATE_CHANGED;
use crate::reason;
use crate::record::ProofRecord;
use crate::state::{OpeningCause, State};

/// The pause before a failed write of the proof is retried.
const RECORD_PAUSE: Duration = Duration::from_secs(1);

impl Lifecycle {
    /// The next state of a node that is proven and not open yet.
    pub(crate) fn open(&mut self, now: Timestamp) -> Option<State> {
        let State::Opening { proof, entry } = &self.state else {
            return None;
        };
        let (proof, entry) = (proof.clone(), entry.clone());
        if let Some((reason, message)) = self.breach(&proof) {
            self.unprove(now, reason, message);
            return None;
        }
        if let (OpeningCause::Copy { .. }, Some(store)) = (&entry, self.store.last())
            && complains(store)
        {
            // The store would refuse the writes that the engine holds. The donor has them.
            let complaint = store.facts.complaint.as_deref().unwrap_or_default();
            let message = format!("the store returns errors, so it misses writes: {complaint}");
            self.unprove(now, reason::STORE_COMPLAINS, message);
            return None;
        }
        if let OpeningCause::Copy { resume_by, .. } = entry
            && resume_by <= now
            && !self.engine_takes_writes()
        {
            let message =
                "the engine held writes for too long and may have dropped them".to_owned();
            self.unprove(now, reason::ENGINE_SLOW_TO_RESUME, message);
            return None;
        }
        self.store.fresh()?;
        let incarnation = self.engine_process.incarnation()?.to_owned();
        if self.commands.is_busy() {
            return None;
        }
        if proof.engine != incarnation {
            let proof = ProofRecord {
                engine: incarnation,
                ..*proof
            };
            return self.prove(now, proof, OpeningCause::Grant);
        }
        if !self.exposed {
            self.command(now, Command::Expose);
            return None;
        }
        let state = self.engine_state()?;
        let expected = match &entry {
            OpeningCause::Grant => true,
            OpeningCause::Continuation { until } => {
                let entry = self.continue_log(now, *until)?;
                return Some(State::Opening { proof, entry });
            }
            // Outside the order, a node on standby misses writes.
            OpeningCause::Resumption => {
                state != EngineState::Standby
                    || self.order_facts().is_some_and(|it| it.position.is_some())
            }
            OpeningCause::Copy {
                commit: Some(received),
                ..
            } => {
                if state == EngineState::WritesOnly {
                    let command = Command::CommitCapture(received.clone());
                    self.command(now, command);
                    return None;
                }
                false
            }
            OpeningCause::Copy { commit: None, .. } => {
                !matches!(state, EngineState::Standby | EngineState::Other)
            }
            OpeningCause::Memory => state == EngineState::Normal || !self.has_replicas(),
        };
        if !expected {
            self.unprove(now, reason::ENGINE_LEFT_NORMAL, STATE_CHANGED.to_owned());
            return None;
        }
        // A node that stayed open during a sidecar restart first drains its clients.
        let was_open = entry == OpeningCause::Memory && state == EngineState::Normal;
        if self.hold_request().is_some() && !was_open {
            return self.open_to_hold(now, &proof);
        }
        self.bring_to_normal(now, proof)
    }

    fn bring_to_normal(&mut self, now: Timestamp, proof: Box<ProofRecord>) -> Option<State> {
        let sight = self.engine.fresh()?;
        let has_store = sight.facts.store_connected.unwrap_or(true);
        let (state, ping) = (sight.facts.state, sight.ping.clone());
        match state {
            EngineState::Normal => {}
            EngineState::Resuming => {
                // RESUMING holds writes until the store is connected. NORMAL would lose them.
                if has_store {
                    self.command(now, Command::EngineState(EngineState::Normal));
                }
                return None;
            }
            EngineState::Standby | EngineState::WritesOnly | EngineState::Other => {
                self.command(now, Command::EngineState(EngineState::Resuming));
                return None;
            }
        }
        if self.command_consistency(now) || ping != PingAnswer::Pong {
            return None;
        }
        let patience = self.health_settings();
        self.store.health(now, &patience).ok()?;
        self.engine.health(now, &patience).ok()?;
        Some(State::Open { proof })
    }

    /// The engine has adopted the donor's received writes, and releases the later ones.
    pub(crate) fn committed(&mut self) {
        if let State::Opening {
            entry: OpeningCause::Copy { commit, .. },
            ..
        } = &mut self.state
        {
            *commit = None;
        }
    }

    /// The engine could not adopt the donor's received writes, so its capture may be incomplete.
    pub(crate) fn commit_failed(&mut self, now: Timestamp, why: &str) {
        if let State::Opening { .. } | State::WarmUp(_) = self.state {
            let message = format!("the engine could not take over from the donor: {why}");
            self.unprove(now, reason::CAPTURE_LOST, message);
        }
    }

    fn engine_takes_writes(&self) -> bool {
        self.engine.last().is_some_and(|sight| {
            matches!(
                sight.facts.state,
                EngineState::Resuming | EngineState::Normal
            )
        })
    }

    /// Saves the proof. The node opens when it is on disk.
    pub(crate) fn prove(
        &mut self,
        now: Timestamp,
        proof: ProofRecord,
        entry: OpeningCause,
    ) -> Option<State> {
        if self.commands.is_busy() {
            return None;
        }
        self.record.proof = Some(proof.clone());
        self.record.resumable &= entry == OpeningCause::Resumption;
        self.record.outlived = self.writes_no_files();
        self.record.before = match (&entry, proof.kind) {
            _ if self.record.outlived => false,
            // Copied data is only in memory until the store has rewritten its files.
            (OpeningCause::Copy { .. }, _) => false,
            (_, ProofKind::WarmUp) => self.record.before,
            _ => true,
        };
        self.begin_account(proof.since);
        let mut record = self.record.clone();
        record.set_aside = false;
        if proof.kind != ProofKind::Bootstrap {
            // Saved together with the proof, so the node needs no second write before it serves.
            record.used.extend(self.spent_bootstrap());
        }
        self.command(now, Command::Record(Box::new(record)));
        Some(State::Recording {
            proof: Box::new(proof),
            entry,
        })
    }

    /// The proof is on disk.
    pub(crate) fn recorded(&mut self) {
        self.record.set_aside = false;
        if let State::Recording { proof, entry } = &self.state {
            let (proof, entry) = (proof.clone(), entry.clone());
            let message = format!("the data is proven by {:?}", proof.kind);
            self.note(false, reason::PROVEN, message);
            self.state = State::Opening { proof, entry };
        }
    }

    /// A node that cannot save its new proof stays unproven, and tries again after a pause.
    pub(crate) fn record_failed(&mut self, now: Timestamp, why: &str) {
        let message = format!(
            "the proof could not be written to disk ({why}); check that the data volume has space"
        );
        if let State::Recording { .. } = self.state {
            self.unprove_for(now, RECORD_PAUSE, reason::RECORD_FAILED, message);
        } else {
            self.note(true, reason::RECORD_FAILED, message);
        }
    }

    pub(crate) fn exposed_failed(&mut self, now: Timestamp, why: &str) {
        self.withdraw();
        if let State::Opening { .. } | State::WarmUp(_) = self.state {
            let message = format!("the store's socket could not be opened to the engine: {why}");
            self.unprove(now, reason::STORE_UNRESPONSIVE, message);
        }
    }
}
