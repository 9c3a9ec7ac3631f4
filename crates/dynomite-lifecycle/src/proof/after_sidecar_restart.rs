//! Whether the proof on disk still holds for a restarted sidecar.

use dynomite_api::contract::{EngineState, StoreRole};
use jiff::Timestamp;

use crate::event::StoreSight;
use crate::lifecycle::Lifecycle;
use crate::node_record::ProofRecord;

/// The meaning of the record on disk for the running store.
pub(super) enum Remembered {
    /// The store was proven and has missed nothing.
    Proven(ProofRecord),
    /// The store was proven and is held. `true` if no other node can have taken writes meanwhile.
    Held(ProofRecord, bool),
    /// The store was proven. The engine has restarted, but has missed nothing.
    ProvenBefore(ProofRecord),
    /// Unknown until the launchers and the engine have answered.
    WaitForProcesses,
    /// The record proves nothing.
    Nothing,
}

impl Lifecycle {
    pub(super) fn remembered(&self, store: &StoreSight) -> Remembered {
        let Some(proof) = &self.record.proof else {
            return Remembered::Nothing;
        };
        let same_store = proof.run_id == store.facts.run_id
            && proof.pod_uid == self.pod_uid
            && store.facts.role == StoreRole::Primary;
        if !same_store {
            return Remembered::Nothing;
        }
        if !self.store_process.is_up() {
            return Remembered::WaitForProcesses;
        }
        let Some(incarnation) = self.engine_process.incarnation() else {
            let may_run = !self.engine_process.is_known() || self.engine_process.is_starting();
            return if may_run {
                Remembered::WaitForProcesses
            } else {
                Remembered::Nothing
            };
        };
        if !self.has_replicas() {
            let mut proof = proof.clone();
            if proof.engine == incarnation {
                return Remembered::Proven(proof);
            }
            incarnation.clone_into(&mut proof.engine);
            return Remembered::ProvenBefore(proof);
        }
        if proof.engine != incarnation {
            return Remembered::Nothing;
        }
        let held = self.record.held.as_ref();
        let held = held.filter(|held| held.proof_since == proof.since);
        match (self.engine.fresh(), held) {
            (None, _) => Remembered::WaitForProcesses,
            (Some(sight), Some(held)) if sight.facts.state == EngineState::Standby => {
                Remembered::Held(proof.clone(), held.whole)
            }
            (Some(sight), _) if sight.facts.state == EngineState::Normal => {
                Remembered::Proven(proof.clone())
            }
            (Some(_), _) => Remembered::Nothing,
        }
    }

    /// The time of this pod's proof on disk, while it is unknown whether that proof still holds.
    pub(crate) fn remembered_since(&self) -> Option<Timestamp> {
        let proof = self.record.proof.as_ref();
        let proof = proof.filter(|proof| proof.pod_uid == self.pod_uid)?;
        self.proof().is_none().then_some(proof.since)
    }
}
