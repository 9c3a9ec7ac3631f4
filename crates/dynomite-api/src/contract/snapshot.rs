//! The orders and reports for snapshots, restores and object storage.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Token;

/// The location of backups, without any secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupPlace {
    /// The name of the store in `spec.backup.stores`.
    pub store: String,
    /// The provider of the storage.
    pub provider: Provider,
    /// The prefix of all keys, without a slash at either end; may be empty.
    #[serde(default)]
    pub prefix: String,
    /// The [`StoreCredentials::id`] with which it is opened; empty when the pod's
    /// own identity, or no identity, opens it.
    #[serde(default)]
    pub credentials: String,
    /// The URL of the HTTP proxy in front of the storage. Its login is in
    /// [`StoreCredentials::entries`]. Needs [`BackupPlace::FEATURE_PROXY`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

impl BackupPlace {
    /// In [`NodeReport::features`](super::NodeReport::features): the sidecar uses the proxy.
    pub const FEATURE_PROXY: &str = "BucketProxy";
}

/// A provider of object storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Provider {
    /// Amazon S3, or a compatible service.
    S3 {
        /// The bucket.
        bucket: String,
        /// Its region; that of the pod's environment when absent, else `us-east-1`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        region: Option<String>,
        /// The URL of a service other than Amazon's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<String>,
        /// Whether the bucket stands in the path of a URL instead of its host.
        #[serde(default)]
        path_style: bool,
        /// The role to assume, instead of the identity from the environment.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        identity: Option<WebIdentity>,
    },
    /// Google Cloud Storage.
    Google {
        /// The bucket.
        bucket: String,
        /// The URL of a service other than Google's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<String>,
    },
    /// Azure Blob Storage.
    Azure {
        /// The storage account.
        account: String,
        /// The container.
        container: String,
        /// The URL of a service other than Azure's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<String>,
    },
    /// A directory of a volume that every node mounts.
    Local {
        /// Where the pods see it.
        path: String,
        /// The volume that contains the directory. Missing directories of `path` below it are
        /// created; if absent, none are.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        volume: Option<String>,
    },
}

/// A role that a pod takes with a token of its `ServiceAccount`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebIdentity {
    /// The role.
    pub role_arn: String,
    /// The URL of the token service; Amazon's for the region when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_endpoint: Option<String>,
    /// Where the pods see the token, which is replaced before it expires.
    pub token_file: String,
}

/// `PUT` to [`PATH_CREDENTIALS`](super::PATH_CREDENTIALS): the credentials of the stores, which the
/// operator reads from Secrets. A node keeps them in memory only.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    /// By the name of the store.
    pub stores: BTreeMap<String, StoreCredentials>,
    /// Keys of encryption by their id, 32 bytes each, Base64.
    #[serde(default)]
    pub encryption_keys: BTreeMap<String, String>,
}

/// The credentials of one store.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreCredentials {
    /// A digest that changes with the content but reveals nothing of it.
    pub id: String,
    /// The entries of the Secret, by their keys.
    pub entries: BTreeMap<String, String>,
}

impl StoreCredentials {
    /// The entry with the proxy's user. No key of a Secret has a slash, so it hides no other entry.
    pub const PROXY_USERNAME: &str = "proxy/username";
    /// The entry with the proxy's password.
    pub const PROXY_PASSWORD: &str = "proxy/password";
}

// Not derived, because `Debug` output ends up in logs.
impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let keys: Vec<&String> = self.encryption_keys.keys().collect();
        f.debug_struct("Credentials")
            .field("stores", &self.stores)
            .field("encryption_keys", &keys)
            .finish()
    }
}

impl std::fmt::Debug for StoreCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let keys: Vec<&String> = self.entries.keys().collect();
        f.debug_struct("StoreCredentials")
            .field("id", &self.id)
            .field("entries", &keys)
            .finish()
    }
}

/// Take a snapshot of this node's data and upload it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotOrder {
    /// The pod that is to do it.
    pub pod_uid: String,
    /// The name of the backup's directory; with `attempt` it names the work.
    pub backup: String,
    /// Counts from 0 the snapshots of this token within the backup.
    pub attempt: u32,
    /// The destination.
    pub place: BackupPlace,
    /// Where the data comes from.
    pub source: SnapshotSource,
    /// Whether to compress with Zstandard.
    pub compress: bool,
    /// The key of encryption, if any, by its id in [`Credentials`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
    /// At most so many bytes per second leave the store; unlimited when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}

/// How a node takes a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "crd", derive(schemars::JsonSchema))]
pub enum SnapshotSource {
    /// The stream that a replica would get: no disk is needed.
    #[default]
    Replication,
    /// A file that the store has saved: nothing waits for a slow upload.
    File,
}

/// The node's progress with its [`SnapshotOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotReport {
    /// [`SnapshotOrder::backup`].
    pub backup: String,
    /// [`SnapshotOrder::attempt`].
    pub attempt: u32,
    /// When the node began.
    pub started_at: Timestamp,
    /// Bytes of data read so far.
    pub bytes: u64,
    /// Bytes stored so far.
    pub stored_bytes: u64,
    /// The snapshot's state.
    pub state: SnapshotState,
}

/// The state of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum SnapshotState {
    /// It has not begun: credentials or memory are missing, or a warm-up goes first.
    Waiting {
        /// One word, `CamelCase`.
        reason: String,
        /// For people.
        message: String,
    },
    /// The snapshot is being taken and uploaded.
    Running,
    /// The object is complete and was verified.
    Done {
        /// The entry of the manifest, as `dynomite-snapshot` writes it.
        entry: serde_json::Value,
    },
    /// The snapshot failed, and its partial upload is removed.
    Failed {
        /// One word, `CamelCase`.
        reason: String,
        /// For people, with what they can do.
        message: String,
        /// Whether another attempt, or another node, may succeed.
        retry: bool,
    },
}

/// Get data from a backup, and replace the node's data with it when the goal says so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreOrder {
    /// The pod that is to do it.
    pub pod_uid: String,
    /// The UID of the `DynomiteRestore`.
    pub restore: String,
    /// A new number orders a new attempt to load. Staged data stays.
    pub attempt: u32,
    /// How far to go.
    pub goal: RestoreGoal,
    /// The source.
    pub place: BackupPlace,
    /// The objects to read, in this order.
    pub parts: Vec<RestorePart>,
    /// The keys to keep; all when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<TokenRange>,
    /// At most so many bytes per second are read from the place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Whether the node saves its own data before it loads, because it has the only copy.
    pub save_previous: bool,
    /// Whether the store may load the data as it arrives, without staging it on disk. Only for a
    /// store that has no data to lose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub direct: bool,
    /// Whether keys lose their expiry. An older node ignores it, and reports keys that expire.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_expiry: bool,
}

/// How far a [`RestoreOrder`] goes. A node never goes further than told, and each
/// includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreGoal {
    /// Download, verify, and store beside the live data. The node keeps serving.
    Stage,
    /// Replace the live data. Only while the node is held.
    Load,
    /// Put the saved data back.
    Revert,
}

/// One object of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorePart {
    /// Its whole key, prefix included.
    pub key: String,
    /// The entry of the manifest; absent for a file without a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<serde_json::Value>,
    /// The context that an encrypted object is bound to: `UID/BACKUP-ID`, without the token.
    #[serde(default)]
    pub context: String,
    /// The part of the ring that the object held; absent for data without a ring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owned: Option<TokenRange>,
    /// Whether the object's ring may have hashed whole keys, although this ring has a hash tag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untagged: bool,
}

/// The keys that one token owns in a ring with the given tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TokenRange {
    /// Tokens of a rack, ascending.
    pub tokens: Vec<Token>,
    /// The owner's token.
    pub own: Token,
}

/// The node's progress with its [`RestoreOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreReport {
    /// [`RestoreOrder::restore`].
    pub restore: String,
    /// [`RestoreOrder::attempt`].
    pub attempt: u32,
    /// When the node began.
    pub started_at: Timestamp,
    /// Bytes done of the step it is at.
    pub bytes: u64,
    /// Bytes of that step, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_total: Option<u64>,
    /// Keys that had expired when the node read the data; absent until it has read all of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<u64>,
    /// The restore's state.
    pub state: RestoreState,
}

/// The state of a restore on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum RestoreState {
    /// It cannot go on yet.
    Waiting {
        /// One word, `CamelCase`.
        reason: String,
        /// For people.
        message: String,
    },
    /// Objects are being read and verified.
    Downloading,
    /// All data is downloaded and verified.
    Staged {
        /// Keys that will be loaded, those that expire meanwhile included.
        keys: u64,
        /// How many of the keys have an expiry.
        expiring: u64,
        /// How many of them lie outside of database 0.
        #[serde(default)]
        elsewhere: u64,
    },
    /// The node saves its own data.
    Saving,
    /// The store loads the data.
    Loading,
    /// The store has the restored data, and it is proven.
    Loaded {
        /// Keys in the store at that moment.
        keys: u64,
    },
    /// The store has its earlier data again, and it is proven.
    Reverted,
    /// The restore failed. The store's data is unchanged, unless a load had begun.
    Failed {
        /// One word, `CamelCase`.
        reason: String,
        /// For people, with what they can do.
        message: String,
        /// Whether another attempt may succeed.
        retry: bool,
        /// Whether the store's data is no longer what it was.
        touched: bool,
    },
}

/// `POST` to [`PATH_BUCKET`](super::PATH_BUCKET), by the operator: a small operation on object
/// storage. A node runs it, because the nodes have the cloud identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BucketRequest {
    /// The storage.
    pub place: BackupPlace,
    /// The operation.
    pub action: BucketAction,
}

/// An operation on object storage. Keys are whole keys, prefix included.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum BucketAction {
    /// List the objects under a prefix, after a key, at most [`MAX_LISTED`].
    List {
        /// The prefix, whole path segments.
        under: String,
        /// Where the last listing ended.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
    },
    /// Read a small object, up to [`MAX_SMALL_OBJECT`].
    Get {
        /// Its key.
        key: String,
    },
    /// Size and time of an object.
    Head {
        /// Its key.
        key: String,
    },
    /// Write a small object; an object of that key is replaced.
    Put {
        /// Its key.
        key: String,
        /// Its content as text.
        text: String,
    },
    /// Delete at most [`MAX_LISTED`] objects. A missing object is no error.
    Delete {
        /// Their keys.
        keys: Vec<String>,
    },
    /// Delete objects for retention: a locked object does not stop the others, and
    /// [`BucketAnswer::Expired`] says what stays. Needs [`BucketAction::FEATURE_EXPIRE`].
    Expire {
        /// Their keys, at most [`MAX_LISTED`].
        keys: Vec<String>,
    },
    /// Read the header of an RDB file that has no manifest, and describe the file.
    Inspect {
        /// Its key.
        key: String,
    },
    /// Load an object of a backup into this pod's scratch store, and compare the result with the
    /// manifest's entry. Nodes of a ring never do this.
    Load {
        /// The pod that is to do it.
        pod_uid: String,
        /// The object, with its entry of the manifest.
        part: Box<RestorePart>,
        /// At most so many bytes per second are read from the place.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bytes_per_second: Option<u64>,
    },
}

impl BucketAction {
    /// In [`NodeReport::features`](super::NodeReport::features): the sidecar knows `Expire`.
    pub const FEATURE_EXPIRE: &str = "BucketExpire";
}

/// How many objects one [`BucketAction`] may name.
pub const MAX_LISTED: usize = 1000;
/// The largest object that [`BucketAction::Get`] and [`BucketAction::Put`] move, bytes.
pub const MAX_SMALL_OBJECT: usize = 4 << 20;

/// The reasons with which a storage rejects credentials that may soon be right: they are being
/// rotated, or a person corrects them.
pub const BUCKET_REFUSALS: [&str; 4] = [
    "CredentialsInvalid",
    "Forbidden",
    "IdentityRefused",
    "ProxyRefused",
];

/// The answer to a [`BucketRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum BucketAnswer {
    /// Objects, by key.
    Listed {
        /// The objects.
        objects: Vec<ObjectFacts>,
        /// Whether more follow after the last.
        more: bool,
    },
    /// The content, as text.
    Text {
        /// The content.
        text: String,
    },
    /// Size and time.
    Facts {
        /// The object's facts.
        object: ObjectFacts,
    },
    /// It is done.
    Done,
    /// The objects are deleted, except the locked ones.
    Expired {
        /// The keys that a lock, a hold or a retention policy of the bucket protects.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        locked: Vec<String>,
        /// Whether the bucket keeps deleted objects as old versions, so that no space was freed.
        #[serde(default)]
        versions_kept: bool,
    },
    /// There is no such object.
    Missing,
    /// The header of an RDB file. The rest of the file was not read.
    Inspected {
        /// Its bytes.
        bytes: u64,
        /// Its format, as it stands in the file: `REDIS0009`.
        rdb: String,
        /// When its store began to save it, according to the header.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        saved_at: Option<Timestamp>,
        /// Bytes of memory that its store used, according to the header.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        memory_bytes: Option<u64>,
    },
    /// A store has loaded the object, and the result matches the manifest.
    Loaded {
        /// Keys that the store had then.
        keys: u64,
    },
    /// The operation failed.
    Failed {
        /// One word, `CamelCase`: `CredentialsMissing`, `Forbidden`, `NoSuchBucket`, `Unavailable`, ...
        reason: String,
        /// For people, with what they can do.
        message: String,
        /// Whether it may work later.
        retry: bool,
    },
}

/// An object in a place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObjectFacts {
    /// Its whole key.
    pub key: String,
    /// Bytes.
    pub bytes: u64,
    /// When it was written, by the clock of the storage.
    pub modified: Timestamp,
}
