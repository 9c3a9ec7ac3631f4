//! Defines the desired document, which is the configuration that the operator sends to one node's
//! sidecar, and computes its digest.
//!
//! The operator resends the document until the node reports the same digest. A sidecar computes the
//! digest only from the fields that it knows. So a new field must either be excluded from the
//! digest, or be left out of documents for older sidecars. Otherwise the digests would never match,
//! and the operator would resend the document for ever.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use dynomite_protocol::rescale::DesiredRescale;
use dynomite_protocol::store::Modules;
pub use dynomite_protocol::store::StoreKind;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{DesiredWriteOrder, RestoreOrder};
use crate::Token;

/// Further settings by name, as text: values of `dynomite.yml` or of the store.
pub type SettingsByName = BTreeMap<String, String>;

/// The desired document: the configuration and the instructions that the operator sends to one
/// node.
///
/// The node keeps the document on disk and follows it while the operator is down. Some fields are
/// excluded from its [`digest`](Self::digest).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeDesired {
    /// The cluster the node belongs to.
    pub cluster: ClusterRef,
    /// `metadata.generation` of the resource that this document comes from. A node rejects a
    /// document from an older generation.
    pub cluster_generation: i64,
    /// The sequence number of this document among the node's documents. A node accepts only the
    /// next number. So an operator instance that has lost its leader lease cannot overwrite what
    /// the new instance has sent.
    pub generation: u64,
    /// The node's identity.
    pub node: NodeIdentity,
    /// Every other node of the ring, in this datacenter and in others.
    pub peers: Vec<Peer>,
    /// How to reach the other datacenters that have the same home as this node. The operator sends
    /// them only to a sidecar that supports a home.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<super::DatacenterLink>,
    /// The nodes to copy from, best first. They have the same token.
    #[serde(default)]
    pub donors: Vec<Donor>,
    /// The node must not start to copy a donor before this time. The operator uses it to limit the
    /// number of parallel warm-ups. It is a time and not a flag, so that the node does not wait for
    /// ever if the operator is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_not_before: Option<jiff::Timestamp>,
    /// Permission to treat the data as proven complete without copying a donor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant: Option<Grant>,
    /// Revokes the node's proof of complete data, so that the node warms up again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub distrust: Option<Distrust>,
    /// Keeps the node out of service for now, with its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// A snapshot to take and upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<super::SnapshotOrder>,
    /// Tells the node to archive its log of writes. The operator sends this field only to a sidecar
    /// that reports [`ArchiveOrder::FEATURE`](super::ArchiveOrder::FEATURE).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<super::ArchiveOrder>,
    /// A backup that the node must download, or load into its store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<super::RestoreOrder>,
    /// Tells the node to take part in a key-by-key comparison with the other replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compare: Option<super::CompareOrder>,
    /// Whether the node may get client traffic once its data is proven.
    pub serve: bool,
    /// Whether other nodes can serve the requests that fail on this node. The operator must say so,
    /// because a partitioned node cannot know it. The operator sets the flag only after the node
    /// has reported `refusesQuorum` or `missesToken`, so older sidecars never get it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub majority_elsewhere: bool,
    /// How many replicas must agree.
    pub consistency: ReadWriteConsistency,
    /// The racks of the datacenter that count for a quorum, in alphabetical order; empty means all.
    /// The other racks get every write, but no request waits for them. The node echoes this list in
    /// its report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quorum_racks: Vec<String>,
    /// Whether the writes of a token go through one leader. The node echoes this field in its
    /// report.
    #[serde(
        default,
        skip_serializing_if = "super::DesiredWriteOrder::is_classical"
    )]
    pub order: super::DesiredWriteOrder,
    /// The settings of the node's replicated log. The node echoes this field in its report.
    #[serde(default, skip_serializing_if = "super::DesiredLog::is_default")]
    pub log: super::DesiredLog,
    /// Which nodes own which key ranges during or after a rescale, and this node's task in the key
    /// migration. The operator sends this field only to a sidecar that reports
    /// [`Self::FEATURE_RESCALE`]. Once a node has received the field, it refuses documents without
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescale: Option<DesiredRescale>,
    /// Tells the node to save its data to disk once, because all keys that migrate to it in a
    /// rescale have arrived. The value is the ring map's epoch (its version number) at that point.
    /// The node confirms the save with [`saved_copy`](super::NodeReport::saved_copy).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub save_copy: Option<u64>,
    /// The Redis modules that have been removed from the spec. The node reports whether its data
    /// still needs them. The operator sends this field only to a sidecar that reports
    /// [`Self::FEATURE_MODULES`].
    #[serde(default, skip_serializing_if = "Modules::is_empty")]
    pub leaving_modules: Modules,
    /// The node's users, keys and TLS settings. Without this field the node keeps its current
    /// settings, so that an older operator does not turn authentication off. The node echoes the
    /// settings' id in its report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<super::NodeAccess>,
    /// The ring's last backup and restore. The node echoes this field in its report.
    #[serde(default, skip_serializing_if = "super::RingHistory::is_empty")]
    pub history: super::RingHistory,
    /// How the engine runs.
    pub engine: EngineSettings,
    /// How the store runs.
    pub store: StoreSettings,
    /// The interval, timeout and failure threshold of health checks.
    pub health: HealthSettings,
}

/// Identifies a `DynomiteCluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its UID, which distinguishes it from a deleted cluster of the same name.
    pub uid: String,
    /// When the resource was created, in whole seconds. Of two clusters with the same name, the
    /// newer cluster wins. Older operators do not send this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<jiff::Timestamp>,
}

/// A node's name and its place in the ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeIdentity {
    /// The node's name, which is its pod's name.
    pub name: String,
    /// The UID of the pod this document is for; empty outside Kubernetes.
    #[serde(default)]
    pub pod_uid: String,
    /// Datacenter.
    pub datacenter: String,
    /// Rack.
    pub rack: String,
    /// The node's token, which never changes. After a rescale, the token no longer determines the
    /// node's range of keys, and only says which nodes are its replicas.
    pub token: Token,
    /// The host name under which peers reach it.
    pub host: String,
}

/// Another node of the ring: where to connect to it, and its place in the ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Peer {
    /// The host name, stable over restarts.
    pub host: String,
    /// The address at which the operator last saw the peer; absent if none is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The peer port.
    pub port: u16,
    /// Datacenter.
    pub datacenter: String,
    /// Rack.
    pub rack: String,
    /// Token.
    pub token: Token,
}

/// A node to copy from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Donor {
    /// The donor's node name. The node that answers at the donor's address must report this name.
    pub name: String,
    /// The host name, stable over restarts.
    pub host: String,
    /// The address at which the operator last saw the donor; absent if none is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The port of its sidecar's mutual-TLS listener.
    pub port: u16,
    /// Present for a donor in another datacenter, which the node reaches through that datacenter's
    /// gateway. Such a donor has no host, address or port, and its `name` is only a label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteReplica>,
}

impl Donor {
    /// A replica of the node's token in another datacenter.
    pub fn in_datacenter(datacenter: &str, index: usize) -> Self {
        Self {
            name: format!("{datacenter}/{index}"),
            host: String::new(),
            address: None,
            port: 0,
            remote: Some(RemoteReplica {
                datacenter: datacenter.to_owned(),
                index,
            }),
        }
    }
}

/// A replica of the node's own token in another datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoteReplica {
    /// Its datacenter.
    pub datacenter: String,
    /// Its index among the token's replicas in that datacenter, from 0.
    pub index: usize,
}

/// The operator's permission for a node to treat its data as complete without copying a donor.
///
/// A grant is valid for one pod. A replacement pod needs a new grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum Grant {
    /// The token has never served, so an empty store is complete. The grant expires once the node
    /// is told to serve, or once its store has contained a key.
    Bootstrap {
        /// The UID of the pod that may use the grant.
        pod_uid: String,
    },
    /// The node may serve whatever its store has, because the ring has no second rack or an
    /// administrator has accepted a possible loss of writes. If the token has replicas in other
    /// racks, the grant works only once. To renew it, the operator first sends a document without
    /// the grant.
    AcceptLocal {
        /// The UID of the pod that may use the grant.
        pod_uid: String,
    },
}

impl Grant {
    /// The pod the permission was given to.
    pub fn pod_uid(&self) -> &str {
        match self {
            Self::Bootstrap { pod_uid } | Self::AcceptLocal { pod_uid } => pod_uid,
        }
    }
}

/// Tells a node that it has missed writes that its replicas have. The node discards its proof and
/// copies a donor.
///
/// The instruction identifies one particular proof. So if the operator sends it again, it does not
/// revoke the new proof that the node has got from the warm-up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Distrust {
    /// The pod that has the proof.
    pub pod_uid: String,
    /// [`Proof::since`](super::Proof::since) of that proof.
    pub proof_since: jiff::Timestamp,
    /// A human-readable reason.
    pub why: String,
    /// How many writes the node had that its donors did not have, when the operator revoked the
    /// proof. Only that many writes have been copied to the donors or accepted as lost. Absent if
    /// the writes' sequence numbers do not show the count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drops: Option<u64>,
}

/// Tells a node to stay out of service. The node leaves the Services' endpoints and finishes its
/// open requests. It then puts its engine on standby, where the engine accepts no request.
///
/// The proof of the data stays valid while the store runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hold {
    /// A human-readable reason.
    pub why: String,
    /// Whether the store runs while the node is out of service.
    pub store: HoldStore,
    /// Whether the whole datacenter is out of service. The flag is set from before the first node
    /// stops serving until all nodes serve again. No node accepts a write in that time, so this
    /// node misses none. It may then be a donor, and later serves again without a warm-up. Without
    /// the flag, the node needs a warm-up before it serves again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ring: bool,
}

/// Whether the store runs while its node is kept out of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HoldStore {
    /// It runs, and its data stays proven.
    Running,
    /// It is stopped, and its data is unproven afterwards.
    Stopped,
}

/// How many replicas of a datacenter must agree before a client is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "crd", derive(schemars::JsonSchema))]
pub enum ConsistencyLevel {
    /// One replica is enough: the one in the rack of the node that received the request. The other
    /// replicas get the write asynchronously.
    #[default]
    #[serde(rename = "DC_ONE")]
    DcOne,
    /// A majority of the racks of the datacenter answers.
    #[serde(rename = "DC_QUORUM")]
    DcQuorum,
    /// A majority answers, and the answers are the same.
    #[serde(rename = "DC_SAFE_QUORUM")]
    DcSafeQuorum,
}

impl ConsistencyLevel {
    /// The name that `dynomite.yml` uses. The engine's REST paths use it in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::DcOne => "DC_ONE",
            Self::DcQuorum => "DC_QUORUM",
            Self::DcSafeQuorum => "DC_SAFE_QUORUM",
        }
    }

    /// How many same-token nodes must be up in a datacenter of `racks` racks.
    pub fn required(self, racks: usize) -> usize {
        match self {
            Self::DcOne => 1,
            Self::DcQuorum | Self::DcSafeQuorum => racks / 2 + 1,
        }
    }
}

/// The consistency of reads and of writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReadWriteConsistency {
    /// For reads.
    pub read: ConsistencyLevel,
    /// For writes.
    pub write: ConsistencyLevel,
}

/// How the engine runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EngineSettings {
    /// `timeout` of `dynomite.yml`, milliseconds.
    pub timeout_ms: u32,
    /// Further keys of `dynomite.yml`; they take effect when the engine starts.
    #[serde(default)]
    pub settings: SettingsByName,
}

/// How much data survives the loss of all replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "crd", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Persistence {
    /// Nothing: memory only.
    None,
    /// A periodic snapshot.
    Rdb,
    /// Every write, appended to a log that is synced each second.
    #[default]
    Aof,
}

impl Persistence {
    /// The name that the spec uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Rdb => "rdb",
            Self::Aof => "aof",
        }
    }
}

/// How the store runs.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreSettings {
    /// Which store.
    pub kind: StoreKind,
    /// The persistence mode.
    pub persistence: Persistence,
    /// `maxmemory`, bytes; 0 leaves the store unlimited.
    pub max_memory_bytes: u64,
    /// Further settings. They apply at once if the running store accepts them, otherwise at its
    /// next start.
    #[serde(default)]
    pub settings: SettingsByName,
}

// Implement `Debug` by hand to hide the settings' values, because a value may be a password under a
// mistyped name, such as `requirepas`.
impl std::fmt::Debug for StoreSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreSettings")
            .field("kind", &self.kind)
            .field("persistence", &self.persistence)
            .field("max_memory_bytes", &self.max_memory_bytes)
            .field("settings", &self.settings.keys())
            .finish()
    }
}

/// The interval, timeout and failure threshold of a node's health checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthSettings {
    /// The interval between two checks, milliseconds.
    pub interval_ms: u32,
    /// How long one PING may take, milliseconds.
    pub timeout_ms: u32,
    /// How many failed checks in a row make a node unhealthy.
    pub failure_threshold: u32,
}

impl Default for HealthSettings {
    fn default() -> Self {
        Self {
            interval_ms: 500,
            timeout_ms: 1000,
            failure_threshold: 2,
        }
    }
}

impl NodeDesired {
    /// The feature name that a sidecar reports if it supports [`rescale`](Self::rescale) and
    /// [`save_copy`](Self::save_copy).
    pub const FEATURE_RESCALE: &str = "rescale";
    /// The feature name that a sidecar reports if it can load Redis modules, and supports
    /// [`leaving_modules`](Self::leaving_modules).
    pub const FEATURE_MODULES: &str = "modules";

    /// The feature name that a sidecar reports if it can load the module `Search`.
    pub const FEATURE_SEARCH: &str = "search";

    /// A digest of the document: two documents with the same digest ask for the same thing.
    ///
    /// Outside the digest are [`generation`](Self::generation), [`compare`](Self::compare),
    /// [`quorum_racks`](Self::quorum_racks), [`order`](Self::order), [`access`](Self::access),
    /// [`log`](Self::log), [`history`](Self::history), [`ClusterRef::created`], [`Distrust::drops`],
    /// [`RestoreOrder::direct`] and [`RestoreOrder::remove_expiry`].
    pub fn digest(&self) -> String {
        // Ignore the error, because a struct of strings, numbers and string maps always serialises.
        let bytes = serde_json::to_vec(&self.clone().digested()).unwrap_or_default();
        let mut digest = String::with_capacity(32);
        for byte in Sha256::digest(&bytes).iter().take(16) {
            // Ignore the error, because writing to a string cannot fail.
            let _ = write!(digest, "{byte:02x}");
        }
        digest
    }

    /// This document with the fields that the digest excludes set to their defaults. Every
    /// top-level field is listed here, so a new field does not compile until its author has decided
    /// whether the digest covers it.
    fn digested(self) -> Self {
        Self {
            // Exclude these fields from the digest, because the node reports each of them
            // separately.
            generation: 0,
            access: None,
            compare: None,
            quorum_racks: Vec::new(),
            order: DesiredWriteOrder::Classical,
            log: super::DesiredLog::default(),
            history: super::RingHistory::default(),

            // Exclude parts of these fields from the digest. No change is missed, because the
            // excluded parts change only together with something that the digest covers: the
            // cluster's UID, the restore's attempt, or the rest of `distrust`.
            cluster: ClusterRef {
                created: None,
                ..self.cluster
            },
            restore: self.restore.map(|order| RestoreOrder {
                direct: false,
                remove_expiry: false,
                ..order
            }),
            distrust: self.distrust.map(|it| Distrust { drops: None, ..it }),

            // The digest covers all remaining fields.
            cluster_generation: self.cluster_generation,
            node: self.node,
            peers: self.peers,
            links: self.links,
            donors: self.donors,
            copy_not_before: self.copy_not_before,
            grant: self.grant,
            hold: self.hold,
            snapshot: self.snapshot,
            archive: self.archive,
            serve: self.serve,
            majority_elsewhere: self.majority_elsewhere,
            consistency: self.consistency,
            rescale: self.rescale,
            save_copy: self.save_copy,
            leaving_modules: self.leaving_modules,
            engine: self.engine,
            store: self.store,
            health: self.health,
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_hold_leaves_default_fields_out_of_its_json() {
        let apart = Hold {
            why: "restore r1".to_owned(),
            store: HoldStore::Running,
            ring: false,
        };
        let json = serde_json::to_value(&apart).expect("serialises");
        let expected = serde_json::json!({"why": "restore r1", "store": "running"});
        assert_eq!(json, expected);
        let read: Hold = serde_json::from_value(json).expect("reads");
        assert_eq!(read, apart);
    }
}
