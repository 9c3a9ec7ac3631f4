//! The digest of a desired document, and the fields that stand outside it.
//!
//! The operator sends a node its document until the node reports the same digest. A sidecar
//! computes the digest from the fields that it knows. So a new field must stay outside the digest,
//! or be absent from documents for older sidecars: they would get the document again and again.

use std::fmt::Write as _;

use sha2::{Digest, Sha256};

use super::{ClusterRef, DesiredWriteOrder, NodeDesired, RestoreOrder};

impl NodeDesired {
    /// A digest of the document: two documents with the same digest ask for the same thing.
    ///
    /// Outside the digest are [`generation`](Self::generation), [`compare`](Self::compare),
    /// [`quorum_racks`](Self::quorum_racks), [`order`](Self::order), [`access`](Self::access),
    /// [`ClusterRef::created`], [`RestoreOrder::direct`] and [`RestoreOrder::remove_expiry`].
    pub fn digest(&self) -> String {
        // A struct of strings, numbers and string maps always serialises.
        let bytes = serde_json::to_vec(&self.clone().digested()).unwrap_or_default();
        let mut digest = String::with_capacity(32);
        for byte in Sha256::digest(&bytes).iter().take(16) {
            // Writing to a string cannot fail.
            let _ = write!(digest, "{byte:02x}");
        }
        digest
    }

    /// The document that is hashed. Every top-level field is named here, so a new field does not
    /// compile until it is put into one of the groups.
    fn digested(self) -> Self {
        Self {
            // Outside the digest: the node reports each of these on its own.
            generation: 0,
            access: None,
            compare: None,
            quorum_racks: Vec::new(),
            order: DesiredWriteOrder::Classical,

            // Partly outside: these parts change only with the UID, or with the restore's attempt.
            cluster: ClusterRef {
                created: None,
                ..self.cluster
            },
            restore: self.restore.map(|order| RestoreOrder {
                direct: false,
                remove_expiry: false,
                ..order
            }),

            // Inside the digest.
            cluster_generation: self.cluster_generation,
            node: self.node,
            peers: self.peers,
            donors: self.donors,
            copy_not_before: self.copy_not_before,
            grant: self.grant,
            distrust: self.distrust,
            hold: self.hold,
            snapshot: self.snapshot,
            serve: self.serve,
            majority_elsewhere: self.majority_elsewhere,
            consistency: self.consistency,
            engine: self.engine,
            store: self.store,
            health: self.health,
        }
    }
}
