//! Grants: when a node may serve without a copy, and when a grant is used up.

use dynomite_api::contract::{Grant, ProofKind, StoreRole};
use jiff::Timestamp;

use crate::effect::Order;
use crate::event::StoreSight;
use crate::lifecycle::Lifecycle;
use crate::node_record::{ProofRecord, Record};
use crate::state::{OpeningCause, State};

impl Lifecycle {
    /// The grant of the desired document, if it is for this pod and has not been used.
    pub(crate) fn unused_grant(&self) -> Option<&Grant> {
        let grant = self.desired()?.grant.as_ref()?;
        (grant.pod_uid() == self.pod_uid && !self.record.used.contains(grant)).then_some(grant)
    }

    /// The unused grant, if its condition holds: a bootstrap needs an empty store.
    pub(super) fn usable_grant(&self, store: &StoreSight) -> Option<Grant> {
        let grant = self.unused_grant()?;
        (store.empty || matches!(grant, Grant::AcceptLocal { .. })).then(|| grant.clone())
    }

    pub(super) fn use_grant(
        &mut self,
        now: Timestamp,
        grant: &Grant,
        store: &StoreSight,
    ) -> Option<State> {
        let engine = self.engine_process.incarnation()?.to_owned();
        self.engine.fresh()?;
        if store.facts.role != StoreRole::Primary {
            self.order(now, Order::Detach);
            return None;
        }

        if self.orders.is_busy() || self.pauses(now) {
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
        self.prove(now, proof, OpeningCause::Grant)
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
    pub(crate) fn order_spent_bootstrap(&mut self, now: Timestamp) -> bool {
        let Some(grant) = self.spent_bootstrap() else {
            return false;
        };
        let mut record = self.record.clone();
        record.used.push(grant);
        self.order(now, Order::Record(Box::new(record)));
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
