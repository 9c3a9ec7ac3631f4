//! The proof: the node's evidence that its data is complete.
//!
//! This file handles the state `Unproven`. It tries, in this order: the proof on disk, a restore, a
//! grant, a donor.

pub(crate) mod account_of_writes;
mod after_sidecar_restart;
mod after_store_or_engine_restart;
mod begin_serving;
mod grant_without_copy;
mod lose_while_serving;

use dynomite_api::contract::ProofKind;
use jiff::Timestamp;

use crate::effect::Order;
use crate::health::store_oom_or_errors::complains;
use crate::held_node::HoldStep;
use crate::lifecycle::Lifecycle;
use crate::node_record::ProofRecord;
use crate::proof::after_sidecar_restart::Remembered;
use crate::reason;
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

    /// Saves the proof. The node opens when it is on disk.
    pub(crate) fn prove(
        &mut self,
        now: Timestamp,
        proof: ProofRecord,
        entry: OpeningCause,
    ) -> Option<State> {
        if self.orders.is_busy() {
            return None;
        }
        self.record.proof = Some(proof.clone());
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
        self.order(now, Order::Record(Box::new(record)));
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
}
