//! A proven node: brings the engine to NORMAL, and then opens.

use dynomite_api::contract::EngineState;
use jiff::Timestamp;

use crate::effect::Order;
use crate::event::PingAnswer;
use crate::health::store_oom_or_errors::complains;
use crate::lifecycle::Lifecycle;
use crate::node_record::ProofRecord;
use crate::proof::lose_while_serving::STATE_CHANGED;
use crate::reason;
use crate::state::{OpeningCause, State};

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
        if self.orders.is_busy() {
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
            self.order(now, Order::Expose);
            return None;
        }
        let state = self.engine_state()?;
        let expected = match &entry {
            OpeningCause::Grant => true,
            OpeningCause::Copy {
                commit: Some(received),
                ..
            } => {
                if state == EngineState::WritesOnly {
                    let order = Order::CommitCapture(received.clone());
                    self.order(now, order);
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
                    self.order(now, Order::EngineState(EngineState::Normal));
                }
                return None;
            }
            EngineState::Standby | EngineState::WritesOnly | EngineState::Other => {
                self.order(now, Order::EngineState(EngineState::Resuming));
                return None;
            }
        }
        if self.order_consistency(now) || ping != PingAnswer::Pong {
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
        if let State::Opening { .. } = self.state {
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
}
