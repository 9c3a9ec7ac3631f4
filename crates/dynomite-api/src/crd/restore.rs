//! The `DynomiteRestore`: replaces a ring's data with a backup, or with a file of any Redis.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Token;

/// The finalizer that keeps a running restore from being deleted before the operator has ended it.
pub const RESTORE_FINALIZER: &str = "dynomite.io/restore";

/// Replaces a ring's data with a backup. All data is read and verified before anything is changed.
/// If a node cannot load the backup, the ring goes back to its earlier data.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "dynomite.io",
    version = "v1alpha1",
    kind = "DynomiteRestore",
    plural = "dynomiterestores",
    singular = "dynomiterestore",
    shortname = "dynr",
    category = "dynomite",
    category = "databases",
    namespaced,
    status = "DynomiteRestoreStatus",
    derive = "PartialEq",
    derive = "Default",
    doc = "A restore of a DynomiteCluster. A ring has one at a time; clients are not served while the data is exchanged. A restore runs once for each name and spec, even if it is deleted and created again.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Tokens", type_ = "string", json_path = ".status.progress"),
    printcolumn(name = "Completed", type_ = "date", json_path = ".status.completedAt"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Backup",
        type_ = "string",
        json_path = ".status.backup",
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
// The operator stores a digest of this spec. So a new field must not be serialised while it has its
// default, or finished restores would look new.
#[x_kube(
    validation = Rule::new("self.from == oldSelf.from").message("from cannot be changed: create another DynomiteRestore"),
    validation = Rule::new("has(self.store) == has(oldSelf.store) && (!has(self.store) || self.store == oldSelf.store)").message("store cannot be changed: create another DynomiteRestore"),
    validation = Rule::new("has(self.sourceCluster) == has(oldSelf.sourceCluster) && (!has(self.sourceCluster) || self.sourceCluster == oldSelf.sourceCluster)").message("sourceCluster cannot be changed: create another DynomiteRestore"),
    validation = Rule::new("self.tokens == oldSelf.tokens && self.nodes == oldSelf.nodes").message("tokens and nodes cannot be changed: create another DynomiteRestore"),
    validation = Rule::new("size(self.tokens) == 0 || size(self.nodes) == 0").message("give tokens or nodes, not both: a node stands for its token"),
    validation = Rule::new("(has(self.removeExpiry) && self.removeExpiry) == (has(oldSelf.removeExpiry) && oldSelf.removeExpiry)").message("removeExpiry cannot be changed: create another DynomiteRestore"),
    validation = Rule::new("!oldSelf.abort || self.abort").message("abort cannot be taken back: create another DynomiteRestore")
)]
pub struct DynomiteRestoreSpec {
    /// The DynomiteCluster that gets the data, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster cannot be changed: create another DynomiteRestore for the other cluster"))]
    pub cluster: String,
    /// The backup store, a name in spec.backup.stores. Absent: that of the named DynomiteBackup;
    /// for from.time, that of spec.backup.log; otherwise the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub store: Option<String>,
    /// The data to restore.
    pub from: RestoreFrom,
    /// The cluster that took the backup. Absent: the cluster that gets the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_cluster: Option<SourceCluster>,
    /// Restore only these tokens. Their nodes in all racks replace their data, and all other nodes
    /// keep serving. Empty: all tokens.
    #[serde(default)]
    #[schemars(length(max = 128))]
    pub tokens: Vec<Token>,
    /// Restore only the tokens of these pods. All replicas of those tokens are restored. Empty: all
    /// nodes.
    #[serde(default)]
    #[schemars(length(max = 128), inner(length(min = 1, max = 253)))]
    pub nodes: Vec<String>,
    /// true restores every key without its TTL, including keys that have expired since the backup.
    /// Hash fields keep their TTL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_expiry: bool,
    /// true aborts the restore. If the new data is already being loaded, the ring goes back to its
    /// earlier data. A completed restore is not undone.
    #[serde(default)]
    pub abort: bool,
}

/// The data to restore. Give exactly one field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.backup), has(self.id), has(self.latest), has(self.asOf), has(self.time), has(self.file), has(self.files), has(self.manager)].filter(x, x).size() == 1").message("from must have exactly one of backup, id, latest, asOf, time, file, files and manager"),
    validation = Rule::new("!has(self.latest) || self.latest").message("from.latest is true or absent")
)]
pub struct RestoreFrom {
    /// A DynomiteBackup of this namespace, by its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub backup: Option<String>,
    /// A stored backup, by the name of its directory or the name it was given. It needs no
    /// DynomiteBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 300))]
    pub id: Option<String>,
    /// true restores the newest good backup that is not empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<bool>,
    /// The newest good backup that holds nothing written after this time, as in
    /// 2026-11-20T00:00:00Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<Time>,
    /// Point-in-time restore from the archive of spec.backup.log. Give a time, as in
    /// 2026-11-20T17:03:12.345Z, or latest for the last archived moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time: Option<String>,
    /// A file that any Redis or Valkey has saved (dump.rdb), by its full key in the bucket. The
    /// store's prefix is not added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub file: Option<String>,
    /// Several RDB files, from the shards of a Redis Cluster or from stores that share no key. A
    /// key that is in two files is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 128),
        inner(length(min = 1, max = 1024)),
        extend("x-kubernetes-list-type" = "set")
    )]
    pub files: Option<Vec<String>>,
    /// RDB files that Netflix's Dynomite-manager saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager: Option<ManagerBackup>,
}

/// Backups of Netflix's Dynomite-manager, stored as base/datacenter/rack/token/midnight.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ManagerBackup {
    /// The prefix of the files' keys: Dynomite-manager's setting backup.s3.base_dir, which defaults
    /// to backup.
    #[serde(default = "default_base")]
    #[schemars(length(min = 1, max = 512))]
    pub base: String,
    /// The day, as in 2026-11-20, in the time zone of the old machines. Absent:
    /// the newest file of each token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub date: Option<String>,
    /// The datacenter of the files. Absent: the cluster's own datacenter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub datacenter: Option<String>,
    /// The rack of the files. Absent: for each token, the file of any rack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub rack: Option<String>,
    /// The tokens of the old ring. Empty: every token that has files there. Each token must have a
    /// file of the chosen day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub tokens: Vec<Token>,
}

/// The cluster that took a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct SourceCluster {
    /// The cluster's namespace. Absent: this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
    /// The cluster's name.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// The cluster's UID, if several clusters have had that name. Absent: this ring, or the only
    /// other ring of that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub uid: Option<String>,
}

/// The progress and result of a restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DynomiteRestoreStatus {
    /// The phase of the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<RestorePhase>,
    /// The reason for the phase, one CamelCase word.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The reason in full, and what you can do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The UID of the cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_uid: String,
    /// The backup store, a name in spec.backup.stores.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub store: String,
    /// The source of the restore: the name of the backup's directory, or an object's key.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub backup: String,
    /// The key prefix of the backup's objects.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub directory: String,
    /// The newest older backup that is not known to be damaged. The operator suggests it if the
    /// chosen backup turns out to be damaged.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub older_backup: String,
    /// Newer backups that were skipped because they are damaged or incomplete. Only the newest ten
    /// are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped_backups: Vec<String>,
    /// Keys of all tokens in the restored data, expired keys included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// How many of these keys had expired: clients do not see them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_keys: Option<u64>,
    /// The restored files, if they are plain RDB files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["key"]))]
    pub files: Vec<RestoreFileStatus>,
    /// The time of the data: it contains no later write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<Time>,
    /// When the restore began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Since when the restore has made no progress. The timeout of its phase counts from this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_since: Option<Time>,
    /// When the ring stopped serving clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_at: Option<Time>,
    /// With spec.backup.log, the value of from.time that undoes this restore.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub undo_time: String,
    /// Whether the archive may lack the last writes from before this restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undo_incomplete: bool,
    /// Since when the stopped ring has waited for its last writes to be archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rested_at: Option<Time>,
    /// When all tokens were loaded, if the restore still waits for other nodes to answer or to stop
    /// serving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loaded_at: Option<Time>,
    /// When the new data was in place on one node of each token. After that time the restore cannot
    /// be rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed_at: Option<Time>,
    /// When the restore ended, with any result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Restored tokens out of all tokens, such as 2/3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub progress: String,
    /// The progress of each token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["token"]))]
    pub tokens: Vec<RestoreTokenStatus>,
    /// When each node got its proof before the restore. By these times, the operator tells a node's
    /// old data from restored data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["node"]))]
    pub nodes: Vec<RestoreNodeStatus>,
    /// Completed, Failed and Finished, for kubectl wait. In the end Finished is True, with either
    /// Completed or Failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// The phase of a restore.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum RestorePhase {
    /// The restore has not begun. The reason says what it waits for.
    Pending,
    /// The operator looks for the backup and checks that it fits the ring.
    Checking,
    /// Nodes download and verify the backup, and keep serving.
    Staging,
    /// The ring stops serving clients and finishes open requests.
    Holding,
    /// One node of each token loads the backup.
    Loading,
    /// The new data is in place, and the nodes of the other racks copy it.
    Leveling,
    /// The restore is being rolled back. Nodes that have the new data return to the old data.
    RollingBack,
    /// The restore is done.
    Completed,
    /// The restore failed, and nothing was changed.
    Failed,
    /// You aborted the restore before anything was changed.
    Aborted,
    /// A node could not load the backup, or you aborted the restore. The ring has its earlier data.
    RolledBack,
}

impl RestorePhase {
    /// Whether the phase never changes again.
    pub fn is_final(self) -> bool {
        matches!(
            self,
            Self::Completed | Self::Failed | Self::Aborted | Self::RolledBack
        )
    }
}

/// The restore's progress with one token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreTokenStatus {
    /// The token.
    pub token: Token,
    /// The state of the token's node: Waiting, Downloading, Staged, Saving, Loading, Loaded, Lost
    /// (after it was loaded), Reverted or Failed.
    pub state: String,
    /// The node that loads the token's data.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The UID of that node's pod.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pod_uid: String,
    /// The attempt to load, counted from 0.
    #[serde(default)]
    pub attempt: u32,
    /// How many attempts have failed.
    #[serde(default)]
    pub failures: u32,
    /// When the next attempt may begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Time>,
    /// Bytes done in the current step.
    #[serde(default)]
    pub bytes: u64,
    /// Total bytes of the current step, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_total: Option<u64>,
    /// Keys that were loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// How many of these keys had expired when the node read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_keys: Option<u64>,
    /// Since when its node has made no progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_since: Option<Time>,
    /// Whether the token's node has the last copy of the old data, which is not proven complete.
    /// The node saves that copy before it loads.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_copy: bool,
    /// Why its last attempt failed, CamelCase.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Why the token waits or failed, in full.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Internal: what the nodes must load, in JSON. It is saved here, so that an unreachable backup
    /// store cannot keep the ring out of service.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub load: String,
}

/// Describes one plain RDB file that is restored. Unlike a ring's backup, such a file has no
/// manifest.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreFileStatus {
    /// The file's full key in the bucket.
    pub key: String,
    /// The file's token in the old ring, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// The file's size in bytes.
    pub bytes: u64,
    /// The file's format, such as REDIS0009.
    pub rdb: String,
    /// When Redis began to save the file, according to the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_at: Option<Time>,
    /// Bytes of memory that Redis used, according to the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

/// Identifies the data that a node had before the restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreNodeStatus {
    /// The node.
    pub node: String,
    /// The UID of its pod.
    pub pod_uid: String,
    /// When the node got its proof. It is a string, because Kubernetes timestamps have only whole
    /// seconds, and two proofs must never look alike.
    pub proof_since: String,
}

fn default_base() -> String {
    "backup".into()
}
