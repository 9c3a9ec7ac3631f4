//! The desired document: what the operator wants of one node, and its digest.
//!
//! The operator sends a node its document until the node reports the same digest. A sidecar
//! computes the digest from the fields that it knows. So a new field must be excluded from the
//! digest, or be absent from documents for older sidecars. Otherwise the digests would never match,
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

/// Everything one node has to know, as the operator last decided it.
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
    /// The sequence number of this node's documents. A node accepts only the next number, so an
    /// operator replica that has lost its lease cannot overwrite the documents of its successor.
    pub generation: u64,
    /// The node's identity.
    pub node: NodeIdentity,
    /// Every other node of the ring, in this datacenter and in others.
    pub peers: Vec<Peer>,
    /// The linked datacenters, which have the same home datacenter as this node. Only a sidecar
    /// that supports homes gets them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<super::DatacenterLink>,
    /// The nodes to copy from, best first. They have the same token.
    #[serde(default)]
    pub donors: Vec<Donor>,
    /// The node starts no copy before this time, which limits the number of parallel copies. It is
    /// a time and not a flag, so that the node does not wait for ever if the operator is down.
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
    /// Where the log is archived. Only a sidecar with [`ArchiveOrder::FEATURE`](super::ArchiveOrder::FEATURE) gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<super::ArchiveOrder>,
    /// A backup to stage or to load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<super::RestoreOrder>,
    /// A comparison with the other replicas to take part in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compare: Option<super::CompareOrder>,
    /// Whether the node may get client traffic once its data is proven.
    pub serve: bool,
    /// Whether other nodes can serve the requests that fail on this node. A partitioned node cannot
    /// know that itself. Set only after the node has reported `refusesQuorum` or `missesToken`,
    /// which older sidecars never do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub majority_elsewhere: bool,
    /// How many replicas must agree.
    pub consistency: ReadWriteConsistency,
    /// The racks of the datacenter that count for a quorum, in alphabetical order; empty means all.
    /// The other racks get every write, but no request waits for them. The report repeats this
    /// list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quorum_racks: Vec<String>,
    /// Whether the writes of a token go through one leader. The report repeats this field.
    #[serde(
        default,
        skip_serializing_if = "super::DesiredWriteOrder::is_classical"
    )]
    pub order: super::DesiredWriteOrder,
    /// How the node keeps its log. The report repeats this field.
    #[serde(default, skip_serializing_if = "super::DesiredLog::is_default")]
    pub log: super::DesiredLog,
    /// The token map and this node's task in a ring that is being rescaled, or has been. Only a
    /// sidecar with [`Self::FEATURE_RESCALE`] gets this field. Once a node has received it, the
    /// node refuses documents without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescale: Option<DesiredRescale>,
    /// The epoch of a rescale in which all migrating keys have reached this node's group. The node
    /// saves them to disk once, and then reports [`saved_copy`](super::NodeReport::saved_copy).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub save_copy: Option<u64>,
    /// The store's modules that have been removed from the spec. The node reports whether it still
    /// needs them. Only a sidecar with [`Self::FEATURE_MODULES`] gets this field.
    #[serde(default, skip_serializing_if = "Modules::is_empty")]
    pub leaving_modules: Modules,
    /// The node's users and keys. Without this field the node keeps its current settings, so that
    /// an older operator does not turn authentication off. The report repeats the id of this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<super::NodeAccess>,
    /// The ring's last backup and restore. The report repeats this field.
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
    /// The node's token, which never changes. In a rescaled ring it only identifies the node's
    /// replica group, not its range of keys.
    pub token: Token,
    /// The host name under which peers reach it.
    pub host: String,
}

/// Another node of the ring, as a seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Peer {
    /// The host name, stable over restarts.
    pub host: String,
    /// The address the operator last saw, if it has one now.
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
    /// The address the operator last saw, if it has one now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The port of its sidecar's mutual-TLS listener.
    pub port: u16,
    /// Present for a donor in another datacenter, which is reached through the link. Its `name` is
    /// then only a label, and it has no host, address or port.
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

/// A permission to treat data as proven without a donor.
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
    /// is told to serve, or has held a key.
    Bootstrap {
        /// The pod this is for.
        pod_uid: String,
    },
    /// The store's data is the best that exists: the ring has no second rack, or an administrator
    /// has accepted the loss. If other racks have the token, the grant works only once. To renew
    /// it, the operator first sends a document without the grant.
    AcceptLocal {
        /// The pod this is for.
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
/// It identifies one particular proof. So if it is sent again, it does not revoke the new proof
/// that the node got from the warm-up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Distrust {
    /// The pod that has the proof.
    pub pod_uid: String,
    /// [`Proof::since`](super::Proof::since) of that proof.
    pub proof_since: jiff::Timestamp,
    /// A human-readable reason.
    pub why: String,
    /// How many of the node's numbered writes its donors were missing when the operator decided.
    /// Only that many writes have been repaired or accepted as lost. Absent if the write numbers do
    /// not show it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drops: Option<u64>,
}

/// Keeps a node out of service: it leaves the endpoints, finishes its open requests, and puts its
/// engine on standby, where it accepts no request.
///
/// The proof of the data stays valid while the store runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hold {
    /// A human-readable reason.
    pub why: String,
    /// Whether the store runs during the hold.
    pub store: HoldStore,
    /// Whether all nodes of the datacenter are held together, from before the first node is held
    /// until after the last is released. Then no node accepts or misses a write, so this node
    /// serves again without a copy, and may be a donor meanwhile. Otherwise the node needs a
    /// warm-up before it serves again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ring: bool,
}

/// Whether the store of a held node runs.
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
    /// The replica in the coordinator's own rack answers; the other replicas get the write
    /// asynchronously.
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

// Not derived: a value may be a password under a mistyped name, such as `requirepas`.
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
    /// The feature of a sidecar that knows [`rescale`](Self::rescale) and [`save_copy`](Self::save_copy).
    pub const FEATURE_RESCALE: &str = "rescale";
    /// The feature of a sidecar that loads modules, and knows [`leaving_modules`](Self::leaving_modules).
    pub const FEATURE_MODULES: &str = "modules";

    /// The feature of a sidecar that loads the module `Search`.
    pub const FEATURE_SEARCH: &str = "search";

    /// A digest of the document: two documents with the same digest ask for the same thing.
    ///
    /// Outside the digest are [`generation`](Self::generation), [`compare`](Self::compare),
    /// [`quorum_racks`](Self::quorum_racks), [`order`](Self::order), [`access`](Self::access),
    /// [`log`](Self::log), [`history`](Self::history), [`ClusterRef::created`], [`Distrust::drops`],
    /// [`RestoreOrder::direct`] and [`RestoreOrder::remove_expiry`].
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
            log: super::DesiredLog::default(),
            history: super::RingHistory::default(),

            // Partly outside the digest: the excluded parts change only when the cluster's UID, the
            // restore's attempt or the rest of `distrust` changes, and those are in the digest.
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

            // Inside the digest.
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
