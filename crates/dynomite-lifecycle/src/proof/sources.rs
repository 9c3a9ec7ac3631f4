//! How an unproven node gets its data. It tries, in this order: the proof on disk, a restore, a
//! grant, a donor.
//!
//! Grants: when a node may serve without a copy, and when a grant is used up.

use dynomite_api::contract::{EngineState, Grant, ProofKind, StoreRole};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use super::validity::Remembered;
use crate::effect::Command;
use crate::event::StoreSight;
use crate::health::store_errors::complains;
use crate::hold::HoldStep;
use crate::lifecycle::Lifecycle;
use crate::record::{ProofRecord, Record};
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
        // A store that is always a primary loses its bookmark before it leads.
        if self.record.resumable && !store.is_fed && self.store_has(Ability::RedisReplication) {
            self.rule_out_resumption(
                "its store was a primary, and may hold writes that never committed",
            );
        }
        if complains(&store) || !self.store_process.is_up() || !self.may_be_proven() {
            self.command_standby(now);
            return None;
        }
        if let Some(load) = self.begin_load(now, None) {
            return Some(load);
        }
        if self.awaits_home_facts() {
            self.command_standby(now);
            return None;
        }
        if let Some(grant) = self.usable_grant(&store) {
            return self.use_grant(now, &grant, &store);
        }
        self.command_standby(now);
        if self.store.is_slow(&self.health_settings()) {
            // A store that does not answer cannot be told to copy a donor.
            return None;
        }
        self.choose_donor(now)
    }

    /// The grant of the desired document, if it is for this pod and has not been used.
    pub(crate) fn unused_grant(&self) -> Option<&Grant> {
        let grant = self.desired()?.grant.as_ref()?;
        (grant.pod_uid() == self.pod_uid && !self.record.used.contains(grant)).then_some(grant)
    }

    /// The unused grant, if its condition holds: a bootstrap needs an empty store, and no home elsewhere.
    fn usable_grant(&self, store: &StoreSight) -> Option<Grant> {
        let grant = self.unused_grant()?;
        (store.empty && !self.follows_home() || matches!(grant, Grant::AcceptLocal { .. }))
            .then(|| grant.clone())
    }

    fn use_grant(&mut self, now: Timestamp, grant: &Grant, store: &StoreSight) -> Option<State> {
        let engine = self.engine_process.incarnation()?.to_owned();
        self.engine.fresh()?;
        let continuation = self.continuation(now, grant);
        // An engine in any other state would begin a new history as soon as it reaches the store.
        if continuation.is_some() && self.engine_state()? != EngineState::Standby {
            self.command_standby(now);
            return None;
        }
        if continuation.is_none() && (store.facts.role != StoreRole::Primary || store.is_fed) {
            self.command(now, Command::Detach);
            return None;
        }

        if self.commands.is_busy() || self.pauses(now) || !self.empty_cache(now) {
            return None;
        }
        let kind = match grant {
            Grant::Bootstrap { .. } => ProofKind::Bootstrap,
            Grant::AcceptLocal { .. } => ProofKind::AcceptedLocal,
        };
        // With replicas, this grant counts only once: a donor repairs the next loss.
        if kind == ProofKind::AcceptedLocal && self.has_replicas() {
            self.record.used.push(grant.clone());
            self.record.accepted = Some(now);
        }
        let proof = ProofRecord {
            pod_uid: self.pod_uid.clone(),
            run_id: store.facts.run_id.clone(),
            engine,
            kind,
            since: now,
            exact: None,
            restore: None,
        };
        self.prove(now, proof, continuation.unwrap_or(OpeningCause::Grant))
    }

    /// Forgets a used `AcceptLocal` that has left the document, so it can be granted again. A
    /// bootstrap stays used: a token that has served may hold data.
    pub(crate) fn forget_used_grant(&mut self) {
        let given = self.desired().and_then(|desired| desired.grant.clone());
        let before = self.record.used.len();
        self.record.used.retain(|used| match used {
            // The bootstraps of earlier pods on this volume are never granted again.
            Grant::Bootstrap { pod_uid } => *pod_uid == self.pod_uid,
            Grant::AcceptLocal { .. } => given.as_ref() == Some(used),
        });
        if self.record.used.len() != before {
            self.save();
        }
    }

    /// This pod's bootstrap grant, if it must now be recorded as used. That is so once there is
    /// data to lose: clients may write, or a peer has forwarded a write. The document need not
    /// contain the grant, because an operator with a stale view could grant it again. Returned
    /// until the record is saved.
    pub(crate) fn spent_bootstrap(&self) -> Option<Grant> {
        let desired = self.desired.as_ref()?;
        let pod_uid = self.pod_uid.clone();
        let grant = Grant::Bootstrap { pod_uid };
        let given = desired.grant.as_ref() == Some(&grant);
        let written = self.store.last().is_some_and(|sight| !sight.empty);
        let spent = desired.serve || (given && written);
        (spent && !self.record.used.contains(&grant)).then_some(grant)
    }

    /// Saves that the bootstrap is used, before the node becomes ready.
    pub(crate) fn command_spent_bootstrap(&mut self, now: Timestamp) -> bool {
        let Some(grant) = self.spent_bootstrap() else {
            return false;
        };
        let mut record = self.record.clone();
        record.used.push(grant);
        self.command(now, Command::Record(Box::new(record)));
        true
    }

    /// Takes in the used bootstraps of a record that is now on disk.
    pub(crate) fn grants_recorded(&mut self, record: &Record) {
        for grant in &record.used {
            let bootstrap = matches!(grant, Grant::Bootstrap { .. });
            if bootstrap && !self.record.used.contains(grant) {
                self.record.used.push(grant.clone());
            }
        }
    }
}
