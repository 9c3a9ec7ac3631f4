//! The `DynomiteBackup`: one backup of one ring, whether requested, running or finished.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Token;

/// A backup of a ring: a snapshot of each token, and a manifest that lists them. It can be restored
/// once its condition Completed is True.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "dynomite.io",
    version = "v1alpha1",
    kind = "DynomiteBackup",
    plural = "dynomitebackups",
    singular = "dynomitebackup",
    shortname = "dynb",
    category = "dynomite",
    category = "databases",
    namespaced,
    status = "DynomiteBackupStatus",
    derive = "PartialEq",
    derive = "Default",
    doc = "A backup of a DynomiteCluster in object storage. Creating it takes the backup, deleting it cancels it while it runs.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Tokens", type_ = "string", json_path = ".status.progress"),
    printcolumn(name = "Stored", type_ = "string", json_path = ".status.size"),
    printcolumn(name = "Completed", type_ = "date", json_path = ".status.completedAt"),
    printcolumn(name = "Verified", type_ = "date", json_path = ".status.verifiedAt"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Store",
        type_ = "string",
        json_path = ".status.store",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.message",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.store) == has(oldSelf.store) && (!has(self.store) || self.store == oldSelf.store)").message("store cannot be changed: create another DynomiteBackup for the other store"),
    validation = Rule::new("has(self.directory) == has(oldSelf.directory) && (!has(self.directory) || self.directory == oldSelf.directory)").message("directory cannot be changed: create another DynomiteBackup"),
    validation = Rule::new("has(self.time) == has(oldSelf.time) && (!has(self.time) || self.time == oldSelf.time)").message("time cannot be changed: create another DynomiteBackup"),
    validation = Rule::new("has(self.sourceCluster) == has(oldSelf.sourceCluster) && (!has(self.sourceCluster) || self.sourceCluster == oldSelf.sourceCluster)").message("sourceCluster cannot be changed: create another DynomiteBackup"),
    validation = Rule::new("!has(self.time) || !has(self.directory)").message("give time or directory, not both"),
    validation = Rule::new("has(self.time) || !has(self.sourceCluster)").message("sourceCluster needs time: without time, the backup has the present data of its own cluster"),
    validation = Rule::new("!has(self.directory) || self.deletionPolicy == 'Retain'").message("deletionPolicy must be Retain where directory is given: a backup that this object did not take is not deleted with it")
)]
pub struct DynomiteBackupSpec {
    /// The DynomiteCluster to back up, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster cannot be changed: create another DynomiteBackup for the other cluster"))]
    pub cluster: String,
    /// The backup store, a name in the cluster's spec.backup.stores. Absent: the first one, or
    /// spec.backup.log.store if time is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub store: Option<String>,
    /// The key prefix of an existing backup, as in
    /// dynomite/shop/ring/0d3f8a6e-1f0b-4c55-9d9e-0a5a3a1c2b3d/20261120T000000Z-00c0ffee00c0ffee-nightly/.
    /// This object then only describes that backup, and never deletes it. Absent: a new backup is
    /// taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub directory: Option<String>,
    /// Derives a point-in-time backup from the archive of spec.backup.log. Give a time, as in
    /// 2026-11-20T17:03:12.345Z, or latest for the last archived moment. Absent: the current data
    /// is backed up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time: Option<String>,
    /// If time is set, the cluster that wrote the archive. Absent: this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_cluster: Option<super::restore::SourceCluster>,
    /// Whether the stored backup is kept (Retain) or deleted (Delete) when this object is deleted.
    #[serde(default)]
    pub deletion_policy: BackupDeletionPolicy,
    /// true exempts the backup from the cluster's retention: it stays until you delete it.
    #[serde(default)]
    pub keep: bool,
    /// Whether a temporary pod test-loads the backup. Absent: the cluster's spec.backup.verify
    /// decides. May be set at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<bool>,
}

/// What happens to a stored backup when its object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BackupDeletionPolicy {
    /// The stored backup stays.
    #[default]
    Retain,
    /// The stored backup is deleted, the manifest first.
    Delete,
}

/// The progress and result of a backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DynomiteBackupStatus {
    /// The phase of the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<BackupPhase>,
    /// The reason for the phase, one CamelCase word.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The reason in full, and what you can do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The UID of the cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_uid: String,
    /// The name of the backup's directory in the backup store. It is chosen once, before anything
    /// is written.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// The backup store, a name in spec.backup.stores.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub store: String,
    /// Which version of the backup store's Secret the nodes use. It reveals no secret.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub credentials: String,
    /// The key prefix of the backup's objects.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub directory: String,
    /// The location of the backup, as a URL.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub location: String,
    /// Internal: the destination that the nodes get, in JSON. It is written once, and emptied when
    /// nothing more will be stored or removed there.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub place: String,
    /// For a point-in-time backup, the moment of its data. It is a string, because Kubernetes
    /// timestamps have only whole seconds.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub time: String,
    /// For a point-in-time backup, the key prefix of the backup that the log is replayed onto.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub base: String,
    /// Internal: the plan for replaying the log, in JSON. It is written once, and emptied at the
    /// end.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub replay: String,
    /// When the backup began. Later writes may be missing from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Since when the backup has been blocked. Its timeout counts from this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_since: Option<Time>,
    /// When the backup was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// When the backup was verified by loading it into a store, if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified_at: Option<Time>,
    /// The progress or result of the verification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<BackupVerification>,
    /// Finished tokens out of all tokens, such as 2/3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub progress: String,
    /// The bytes of data before compression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Bytes in the backup store, after compression and encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// The stored size in readable form, such as 1.5Gi.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub size: String,
    /// The number of keys, summed over all tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// SHA-256 of the manifest, the file that lists the backup's snapshots.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub manifest_digest: String,
    /// Whether files of abandoned attempts have yet to be deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cleaning: bool,
    /// Whether expired backups have been deleted after this one completed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retention_done: bool,
    /// Why deleting the expired backups after this backup did not free all their space. Absent:
    /// nothing was in the way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionNotice>,
    /// The progress of each token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["token"]))]
    pub tokens: Vec<BackupTokenStatus>,
    /// Completed, Failed and Finished, for kubectl wait. In the end Finished is True, with either
    /// Completed or Failed. Verified appears when a verification begins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// Why deleting expired backups did not free all their space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RetentionNotice {
    /// The cause in one word, CamelCase.
    pub reason: String,
    /// The cause, what to do, and when retention runs again.
    pub message: String,
}

/// The verification of a backup, in which a temporary pod loads it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupVerification {
    /// The phase of the verification.
    pub phase: VerificationPhase,
    /// The reason for the phase, one CamelCase word; empty when all goes well.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The reason in full.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// When the verification began.
    pub started_at: Time,
    /// When the last token was loaded, or when the verification began.
    pub updated_at: Time,
    /// Since when the temporary pod, or the backup's credentials or key, have been missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_since: Option<Time>,
    /// When the verification ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// The tokens with snapshots that were loaded and found correct.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub tokens: Vec<Token>,
    /// The number of keys loaded, summed over those tokens.
    #[serde(default)]
    pub keys: u64,
}

/// The phase of a verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VerificationPhase {
    /// A temporary pod loads one token after the other.
    Running,
    /// A store has loaded the whole backup.
    Verified,
    /// The backup cannot be restored as it is, or the verification could not finish. The reason
    /// says which.
    Failed,
}

/// The phase of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BackupPhase {
    /// The backup has not begun. The reason says what it waits for.
    Pending,
    /// Nodes take snapshots and upload them.
    Running,
    /// All snapshots are done, and the manifest that lists them is being written.
    Writing,
    /// The backup can be restored.
    Completed,
    /// The backup cannot be restored. The reason says why.
    Failed,
}

impl BackupPhase {
    /// Whether the phase never changes again.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Completed | Self::Failed)
    }
}

/// The snapshot of one token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupTokenStatus {
    /// The token.
    pub token: Token,
    /// The phase of the snapshot.
    pub phase: BackupTokenPhase,
    /// The reason for the phase, one CamelCase word; empty when all goes well.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The reason in full.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The node that takes or took the snapshot.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The UID of that node's pod.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pod_uid: String,
    /// The attempt, counted from 0. Each attempt writes its own object.
    #[serde(default)]
    pub attempt: u32,
    /// How many attempts have failed.
    #[serde(default)]
    pub failures: u32,
    /// When the next attempt may begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Time>,
    /// When this attempt began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// When this attempt ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// When the byte counts and the speed were last updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated_at: Option<Time>,
    /// Since when the node has not reported on the snapshot, or no node has been available to take
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unheard_since: Option<Time>,
    /// Bytes of data read so far.
    #[serde(default)]
    pub bytes: u64,
    /// Bytes stored so far.
    #[serde(default)]
    pub stored_bytes: u64,
    /// The speed, in bytes per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The finished snapshot's entry in the backup manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("type" = "object", "x-kubernetes-preserve-unknown-fields" = true))]
    pub entry: Option<serde_json::Value>,
}

/// The phase of one token's snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BackupTokenPhase {
    /// No node has been asked yet, or the next attempt waits.
    Waiting,
    /// A node takes and uploads the snapshot.
    Running,
    /// The snapshot's object is complete and was verified.
    Done,
    /// The snapshot has failed and is not retried.
    Failed,
}
