//! How an unproven node gets its data. It tries, in this order: the proof on disk, a restore, a
//! grant, a donor.

use jiff::Timestamp;

use super::after_sidecar_restart::Remembered;
use crate::health::store_oom_or_errors::complains;
use crate::held_node::HoldStep;
use crate::lifecycle::Lifecycle;
use crate::state::{OpeningCause, State};

impl Lifecycle {
    /// The next state of a node with unproven data.
    pub(crate) fn decide(&mut self, now: Timestamp) -> Option<State> {
        self.desired()?;
        let store = self.store.fresh()?.clone();
        if store.facts.loading {
            return None;
        }
        match self.remembered(&store) {
            Remembered::WaitForProcesses => return None,
            Remembered::Proven(proof) => {
                return Some(State::Opening {
                    proof: Box::new(proof),
                    entry: OpeningCause::Memory,
                });
            }
            Remembered::Held(proof, whole) => {
                return Some(State::Held {
                    proof: Box::new(proof),
                    step: HoldStep::Standby,
                    whole,
                });
            }
            Remembered::ProvenBefore(proof) => return self.prove(now, proof, OpeningCause::Grant),
            Remembered::Nothing => {}
        }
        self.withdraw();
        let forgotten = self.record.proof.take().is_some() || self.record.held.take().is_some();
        if forgotten {
            let account = self.record.account.as_mut();
            if let Some(account) = account.filter(|account| !account.complete) {
                account.written.get_or_insert(account.at);
            }
            self.save();
        }
        if complains(&store) || !self.store_process.is_up() || !self.may_be_proven() {
            self.order_standby(now);
            return None;
        }
        if let Some(load) = self.begin_load(now, None) {
            return Some(load);
        }
        if let Some(grant) = self.usable_grant(&store) {
            return self.use_grant(now, &grant, &store);
        }
        self.order_standby(now);
        if self.store.is_slow(&self.health_settings()) {
            // A store that does not answer cannot be told to copy a donor.
            return None;
        }
        self.choose_donor(now)
    }
}
