//! Decides when a proof stops being valid. A proof is tied to one run (incarnation) of the store
//! and of the engine.
//!
//! A restarted store is unproven, and a restarted engine has missed writes. For example, the engine
//! is down for a second while the other racks acknowledge `SET a 2`. The store has not restarted,
//! but still has `a = 1`, so the proof ends. Without replicas no node could accept that write, and
//! the proof stays valid.
//!
//! A restarted sidecar checks the proof on disk against the running processes.

use dynomite_api::contract::{EngineState, StoreRole};

use super::Next;
use super::opening::OpeningCause;
use crate::context::Context;
use crate::effect::Why;
use crate::event::StoreInfo;
use crate::reason;
use crate::record::ProofRecord;

/// Whether the proof that a restarted sidecar finds on disk is valid for the running store.
pub(crate) enum Remembered {
    /// The proof is valid, and the node continues in this state.
    Valid(Next),
    /// The engine has restarted, but has missed no write. This proof refers to the new engine.
    NewEngine(ProofRecord),
    /// The sidecar cannot decide yet, because it does not know the state of the store and the
    /// engine.
    WaitForProcesses,
    /// There is no valid proof on disk.
    Nothing,
}

/// Checks the proof on disk. It is valid only for the same pod and the same run of the store.
pub(crate) fn remembered(cx: &Context, store: &StoreInfo) -> Remembered {
    let Some(proof) = &cx.record.proof else {
        // If the engine can still reach the store, wait for news from the store's container. A node
        // that is shutting down has already dropped its proof, but still serves. A restarted
        // sidecar learns of that shutdown only from the other containers.
        let may_leave = cx.outbox.is_exposed() && !cx.store_process.is_known();
        return if may_leave {
            Remembered::WaitForProcesses
        } else {
            Remembered::Nothing
        };
    };
    let same_store = proof.run_id == store.facts.run_id
        && proof.pod_uid == cx.desired.pod_uid()
        && store.facts.role == StoreRole::Primary;
    if !same_store {
        return Remembered::Nothing;
    }
    if !cx.store_process.is_up() {
        return Remembered::WaitForProcesses;
    }
    let Some(incarnation) = cx.engine_process.incarnation() else {
        let may_run = !cx.engine_process.is_known() || cx.engine_process.is_starting();
        return if may_run {
            Remembered::WaitForProcesses
        } else {
            Remembered::Nothing
        };
    };
    if !cx.desired.has_replicas() {
        let mut proof = proof.clone();
        if proof.engine == incarnation {
            return Remembered::Valid(Next::Opening(proof, OpeningCause::SidecarRestart));
        }
        incarnation.clone_into(&mut proof.engine);
        return Remembered::NewEngine(proof);
    }
    if proof.engine != incarnation {
        return Remembered::Nothing;
    }
    let held = cx.record.held.as_ref();
    let held = held.filter(|held| held.proof_since == proof.since);
    match (cx.engine.fresh(), held) {
        (None, _) => Remembered::WaitForProcesses,
        (Some(info), Some(held)) if info.facts.state == EngineState::Standby => {
            Remembered::Valid(Next::Held(proof.clone(), held.whole))
        }
        (Some(info), _) if info.facts.state == EngineState::Normal => {
            Remembered::Valid(Next::Opening(proof.clone(), OpeningCause::SidecarRestart))
        }
        (Some(_), _) => Remembered::Nothing,
    }
}

/// Why the proof is invalid, or `None` if it is valid. A store that refuses writes keeps its proof.
/// The replicas may refuse them too, and then this node has missed nothing. See
/// `warm_up/renewal.rs`.
pub(crate) fn breach(cx: &Context, proof: &ProofRecord) -> Option<Why> {
    let replicas = cx.desired.has_replicas();
    if let Some(incarnation) = cx.engine_process.incarnation()
        && incarnation != proof.engine
        && replicas
    {
        let message = "the engine has restarted; the node has missed writes".to_owned();
        return Some((reason::ENGINE_ENDED, message));
    }
    let store = cx.store.last()?;
    if store.facts.run_id != proof.run_id {
        let message = "the store has restarted since its data was proven".to_owned();
        return Some((reason::STORE_CHANGED, message));
    }
    if store.facts.role == StoreRole::Replica {
        let message = "somebody made the store a replica".to_owned();
        return Some((reason::STORE_REPLICA, message));
    }
    None
}

/// Leaves the state `Open` if the engine is no longer in its serving state NORMAL, or has
/// restarted.
pub(crate) fn check_open_engine(cx: &Context, proof: &ProofRecord) -> Option<Next> {
    let is_normal = cx.engine_state().is_none_or(|it| it == EngineState::Normal);
    if !is_normal && cx.desired.has_replicas() {
        return Some(engine_state_changed());
    }
    let running = cx.engine_process.incarnation();
    let reopens = !is_normal || running.is_some_and(|it| it != proof.engine);
    reopens.then(|| Next::Opening(proof.clone(), OpeningCause::InSync))
}

pub(super) fn engine_state_changed() -> Next {
    let message = "somebody changed the engine's state; the node has missed writes";
    Next::Unproven(reason::ENGINE_LEFT_NORMAL, message.to_owned())
}
