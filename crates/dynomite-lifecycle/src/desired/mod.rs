//! Holds the node's desired state, which is the last configuration document from the operator, and
//! answers questions about it.

mod acceptance;

use dynomite_api::contract::{
    Distrust, Donor, HealthSettings, NodeDesired, RestoreGoal, RestoreOrder,
};
use dynomite_protocol::store::Ability;

use crate::record::ProofRecord;

pub use acceptance::{DesiredRefusal, accept};

#[derive(Clone, Debug)]
pub(crate) struct Desired {
    pod_uid: String,
    document: Option<Box<NodeDesired>>,
}

impl Desired {
    pub(crate) fn new(pod_uid: String, document: Option<Box<NodeDesired>>) -> Self {
        Self { pod_uid, document }
    }

    /// Replaces the operator's desired document, and returns the previous one.
    pub(crate) fn replace(&mut self, document: Box<NodeDesired>) -> Option<Box<NodeDesired>> {
        self.document.replace(document)
    }

    pub(crate) fn get(&self) -> Option<&NodeDesired> {
        self.document.as_deref()
    }

    pub(crate) fn pod_uid(&self) -> &str {
        &self.pod_uid
    }

    pub(crate) fn store_has(&self, ability: Ability) -> bool {
        self.get().is_none_or(|it| it.store.kind.has(ability))
    }

    /// Whether the ring has `durability: Disk`, and the store saves its applied log position in its
    /// files.
    pub(crate) fn recovers_from_disk(&self) -> bool {
        self.get()
            .is_some_and(|it| it.log.is_durable && it.keeps_position())
    }

    /// Whether the ring is classical (leaderless). It then has no log from which a node could
    /// resume.
    pub(crate) fn is_classical(&self) -> bool {
        self.get().is_some_and(|it| it.order.is_classical())
    }

    pub(crate) fn health(&self) -> HealthSettings {
        self.get().map_or_default(|it| it.health.clone())
    }

    /// Whether another node has the same token, either in this datacenter or in the home
    /// datacenter.
    pub(crate) fn has_replicas(&self) -> bool {
        self.has_remote_donors() || self.get().is_none() || self.replicas() > 0
    }

    /// The number of the other nodes with the same token in this datacenter.
    pub(crate) fn replicas(&self) -> usize {
        self.get().map_or(0, |desired| {
            let (own, peers) = (&desired.node, desired.peers.iter());
            peers
                .filter(|peer| peer.token == own.token && peer.datacenter == own.datacenter)
                .count()
        })
    }

    /// The possible donors that the operator has listed, the best first.
    pub(crate) fn donors(&self) -> &[Donor] {
        self.get().map_or(&[], |desired| &desired.donors)
    }

    pub(crate) fn has_remote_donors(&self) -> bool {
        self.donors().iter().any(|donor| donor.remote.is_some())
    }

    /// The donor to try after `tried` attempts, in round-robin order.
    pub(crate) fn donor_in_turn(&self, tried: u32) -> Option<&Donor> {
        self.donors().get((tried % self.donors_in_round()) as usize)
    }

    /// The number of donors, but at least 1.
    pub(crate) fn donors_in_round(&self) -> u32 {
        u32::try_from(self.donors().len()).map_or(u32::MAX, |count| count.max(1))
    }

    /// The operator's instruction to stop trusting this proof, if it has sent one.
    pub(crate) fn distrust(&self, proof: &ProofRecord) -> Option<Distrust> {
        let distrust = self.get()?.distrust.as_ref()?;
        let meant = distrust.pod_uid == self.pod_uid && distrust.proof_since == proof.since;
        meant.then(|| distrust.clone())
    }

    /// The operator's instruction to load a backup, if the node may carry it out now. No client may
    /// write during a load, so the whole ring must be out of service, or must never have served.
    pub(crate) fn load_order(&self) -> Option<&RestoreOrder> {
        let desired = self.get()?;
        let order = desired.restore.as_ref()?;
        let loads = order.goal != RestoreGoal::Stage && order.pod_uid == self.pod_uid;
        let quiet = desired.hold.as_ref().is_some_and(|hold| hold.ring) || !desired.serve;
        (loads && quiet).then_some(order)
    }
}
