//! Describes the object storage for backups: its location, its credentials, and the operations that
//! a node runs there for the operator.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{RestorePart, ServiceUrl};

/// Where backups are stored. Its URLs may contain a secret, so only the [`public`](Self::public)
/// form may be written to a resource's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupPlace {
    /// The name of the backup store in `spec.backup.stores`.
    pub store: String,
    /// The provider of the storage.
    pub provider: Provider,
    /// The prefix of all object keys, without a slash at either end; may be empty.
    #[serde(default)]
    pub prefix: String,
    /// The [`StoreCredentials::id`] of the credentials for this storage; empty if access uses the
    /// pod's own identity, or is anonymous.
    #[serde(default)]
    pub credentials: String,
    /// The URL of the HTTP proxy in front of the storage. The proxy's login is in
    /// [`StoreCredentials::entries`]. The sidecar must report [`BackupPlace::FEATURE_PROXY`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

impl BackupPlace {
    /// The feature name that a sidecar reports in
    /// [`NodeReport::features`](super::NodeReport::features) if it supports `proxy`.
    pub const FEATURE_PROXY: &str = "BucketProxy";

    /// This location without the secrets in its URLs.
    #[must_use]
    pub fn public(&self) -> Self {
        Self {
            provider: self.provider.with_urls(ServiceUrl::public),
            ..self.clone()
        }
    }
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
        endpoint: Option<ServiceUrl>,
        /// Whether the bucket's name is in the URL's path instead of its host.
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
        endpoint: Option<ServiceUrl>,
    },
    /// Azure Blob Storage.
    Azure {
        /// The storage account.
        account: String,
        /// The container.
        container: String,
        /// The URL of a service other than Azure's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<ServiceUrl>,
    },
    /// A directory of a volume that every node mounts.
    Local {
        /// The directory's path inside the pods.
        path: String,
        /// The mount point of the volume that contains the directory. Missing directories between
        /// the mount point and `path` are created. If this field is absent, no directory is
        /// created.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        volume: Option<String>,
    },
}

impl Provider {
    /// The provider with each of its URLs changed.
    #[must_use]
    pub fn with_urls(&self, change: impl Fn(&ServiceUrl) -> ServiceUrl) -> Self {
        let mut changed = self.clone();
        let (endpoint, identity) = match &mut changed {
            Self::S3 {
                endpoint, identity, ..
            } => (endpoint, identity.as_mut()),
            Self::Google { endpoint, .. } | Self::Azure { endpoint, .. } => (endpoint, None),
            Self::Local { .. } => return changed,
        };
        let sts = identity.and_then(|it| it.sts_endpoint.as_mut());
        for url in endpoint.iter_mut().chain(sts) {
            *url = change(url);
        }
        changed
    }

    /// The URL of the storage, if it is not the cloud's own.
    pub fn endpoint(&self) -> Option<&ServiceUrl> {
        match self {
            Self::S3 { endpoint, .. }
            | Self::Google { endpoint, .. }
            | Self::Azure { endpoint, .. } => endpoint.as_ref(),
            Self::Local { .. } => None,
        }
    }
}

/// An AWS IAM role that a pod assumes with a token of its `ServiceAccount`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebIdentity {
    /// The role.
    pub role_arn: String,
    /// The URL of the token service; Amazon's for the region when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_endpoint: Option<ServiceUrl>,
    /// The path of the token inside the pods. The token is rotated before it expires.
    pub token_file: String,
}

/// The credentials of the backup stores, and the keys that encrypt backups. The operator reads them
/// from Secrets, and sends them with `PUT` to [`PATH_CREDENTIALS`](super::PATH_CREDENTIALS). A node
/// keeps them in memory only.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    /// The credentials of each backup store, by the store's name.
    pub stores: BTreeMap<String, StoreCredentials>,
    /// Encryption keys by their id, 32 bytes each, Base64.
    #[serde(default)]
    pub encryption_keys: BTreeMap<String, String>,
}

/// The credentials of one backup store.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreCredentials {
    /// A digest that changes with the content but reveals nothing of it.
    pub id: String,
    /// The entries of the Secret, by their keys.
    pub entries: BTreeMap<String, String>,
}

impl StoreCredentials {
    /// The entry with the proxy's user name. The key of a Secret cannot contain a slash, so this
    /// name collides with no other entry.
    pub const PROXY_USERNAME: &str = "proxy/username";
    /// The entry with the proxy's password.
    pub const PROXY_PASSWORD: &str = "proxy/password";
}

// Implement `Debug` by hand to hide the secrets, because `Debug` output ends up in logs.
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

/// Asks a node to run a small operation on object storage. The operator sends it with `POST` to
/// [`PATH_BUCKET`](super::PATH_BUCKET). The operator cannot run it itself, because only the nodes
/// have the cloud identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BucketRequest {
    /// The storage.
    pub place: BackupPlace,
    /// The operation.
    pub action: BucketAction,
}

/// An operation on object storage. Keys are full object keys, including the prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum BucketAction {
    /// List at most [`MAX_LISTED`] objects under a prefix, starting after a given key.
    List {
        /// The prefix, which must consist of complete path segments.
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
    /// Get the size and modification time of an object.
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
    /// Delete the objects of backups that have expired. A locked object does not prevent the
    /// deletion of the other objects, and [`BucketAnswer::Expired`] reports which objects remain.
    /// The sidecar must report [`BucketAction::FEATURE_EXPIRE`].
    Expire {
        /// Their keys, at most [`MAX_LISTED`].
        keys: Vec<String>,
    },
    /// Read the header of a plain RDB file, which has no backup manifest, and describe the file.
    Inspect {
        /// Its key.
        key: String,
    },
    /// Verify one snapshot of a backup: load it into this pod's store, and compare the result with
    /// the backup manifest. Only a temporary pod does this, never a node of a ring.
    Load {
        /// The pod that must load the object.
        pod_uid: String,
        /// The snapshot's object, with its entry in the backup manifest.
        part: Box<RestorePart>,
        /// The bandwidth limit for reads from the backup store.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bytes_per_second: Option<u64>,
    },
    /// Replay archived writes in this pod's store. Only a temporary pod does this, never a node of
    /// a ring.
    Replay {
        /// What to replay, and where the result goes.
        order: Box<super::ReplayOrder>,
    },
}

impl BucketAction {
    /// The feature name that a sidecar reports in
    /// [`NodeReport::features`](super::NodeReport::features) if it supports `Expire`.
    pub const FEATURE_EXPIRE: &str = "BucketExpire";
}

/// The most objects in one [`BucketAction`].
pub const MAX_LISTED: usize = 1000;

/// The number of objects in a page of a listing. It is one less than the limit of a request,
/// because the caller asks for one extra object to detect whether more follow.
pub const PAGE_OBJECTS: usize = MAX_LISTED - 1;

/// Reason of a failure: the bucket has moved the object to cold storage.
pub const FAILURE_OBJECT_ARCHIVED: &str = "ObjectArchived";
/// The size limit in bytes for an object that [`BucketAction::Get`] reads or [`BucketAction::Put`]
/// writes.
pub const MAX_SMALL_OBJECT: usize = 4 << 20;

/// The failure reasons for rejected credentials. They are worth a retry, because the credentials
/// may be in the middle of a rotation, or an administrator may correct them.
pub const BUCKET_REFUSALS: [&str; 4] = [
    "CredentialsInvalid",
    "Forbidden",
    "IdentityRefused",
    "ProxyRefused",
];

/// Reason of a failure: an object cannot be unpacked or decrypted.
pub const FAILURE_DAMAGED: &str = "Damaged";
/// Reason of a failure: an object has another digest than expected.
pub const FAILURE_DIGEST_DIFFERS: &str = "DigestDiffers";
/// Reason of a failure: an object is missing.
pub const FAILURE_NO_SUCH_OBJECT: &str = "NoSuchObject";
/// Reason of a failure: the data is not a complete RDB file.
pub const FAILURE_NOT_WHOLE: &str = "NotWhole";

/// The answer to a [`BucketRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum BucketAnswer {
    /// One page of a listing, sorted by key.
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
    /// The size and modification time of an object.
    Facts {
        /// The object's metadata.
        object: ObjectFacts,
    },
    /// The operation succeeded.
    Done,
    /// The objects are deleted, except the locked ones.
    Expired {
        /// The keys of the objects that remain, because the bucket protects them with an object
        /// lock, a legal hold or a retention policy.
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
        /// The file's size in bytes.
        bytes: u64,
        /// The format version from the header, such as `REDIS0009`.
        rdb: String,
        /// When the Redis server began to save the file, according to the header.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        saved_at: Option<Timestamp>,
        /// How many bytes of memory that server used, according to the header.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        memory_bytes: Option<u64>,
    },
    /// The snapshot was loaded into a store, and the result matches the backup manifest.
    Loaded {
        /// The number of keys in the store after loading.
        keys: u64,
    },
    /// The archived writes were replayed, and a snapshot of the result was uploaded.
    Replayed {
        /// The new snapshot's entry for the backup manifest, in the format of the crate
        /// `dynomite-snapshot`.
        entry: serde_json::Value,
    },
    /// The operation failed.
    Failed {
        /// One word, `CamelCase`: `CredentialsMissing`, `Forbidden`, `NoSuchBucket`, `Unavailable`, ...
        reason: String,
        /// A human-readable explanation, with what to do.
        message: String,
        /// Whether a retry may succeed.
        retry: bool,
    },
}

/// The metadata of a stored object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObjectFacts {
    /// Its full key, including the prefix.
    pub key: String,
    /// Bytes.
    pub bytes: u64,
    /// When it was written, by the clock of the storage.
    pub modified: Timestamp,
}
