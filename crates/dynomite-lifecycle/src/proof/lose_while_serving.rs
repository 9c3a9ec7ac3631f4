//! When a proven node loses its proof, because its store or its engine's state has changed.

use dynomite_api::contract::{EngineState, StoreRole};
use jiff::Timestamp;

use crate::lifecycle::Lifecycle;
use crate::node_record::ProofRecord;
use crate::reason;
use crate::state::{OpeningCause, State};

pub(super) const STATE_CHANGED: &str =
    "somebody changed the engine's state; the node has missed writes";

impl Lifecycle {
    /// The next state of a node that is open.
    pub(crate) fn stay_open(&mut self, now: Timestamp) -> Option<State> {
        let State::Open { proof } = &self.state else {
            return None;
        };
        let proof = proof.clone();
        if let Some((reason, message)) = self.breach(&proof) {
            self.unprove(now, reason, message);
            return None;
        }
        if let Some(held) = self.begin_hold(now, &proof) {
            return Some(held);
        }
        if self.renew(now, &proof) {
            return None;
        }
        let state = self.engine_state();
        let normal = state.is_none_or(|state| state == EngineState::Normal);
        if !normal && self.has_replicas() {
            self.unprove(now, reason::ENGINE_LEFT_NORMAL, STATE_CHANGED.to_owned());
            return None;
        }
        let other_engine = self
            .engine_process
            .incarnation()
            .is_some_and(|incarnation| incarnation != proof.engine);
        if !normal || other_engine {
            return Some(State::Opening {
                proof,
                entry: OpeningCause::Grant,
            });
        }
        if !self.orders.is_busy()
            && !self.order_spent_bootstrap(now)
            && !self.order_consistency(now)
            && !self.order_timeout(now)
            && !self.slow_request.is_running()
        {
            self.order_setting(now);
        }
        None
    }

    /// Why the proof no longer holds, if that is so. A store that refuses writes is no reason: its
    /// replicas may refuse them too, and then this node lacks nothing. See [`renew`](Self::renew).
    pub(crate) fn breach(&self, proof: &ProofRecord) -> Option<(&'static str, String)> {
        let replicas = self.has_replicas();
        if let Some(incarnation) = self.engine_process.incarnation()
            && incarnation != proof.engine
            && replicas
        {
            let message = "another engine runs; the node has missed writes".to_owned();
            return Some((reason::ENGINE_ENDED, message));
        }
        let store = self.store.last()?;
        if store.facts.run_id != proof.run_id {
            let message = "another store runs than the one that was proven".to_owned();
            return Some((reason::STORE_CHANGED, message));
        }
        if store.facts.role == StoreRole::Replica {
            let message = "somebody made the store a replica".to_owned();
            return Some((reason::STORE_REPLICA, message));
        }
        None
    }
}
