//! Object storage: its location, its credentials, and the operations that a node runs there for
//! the operator.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{RestorePart, ServiceUrl};

/// The location of backups. Its URLs may hold a secret, so a status gets only its
/// [`public`](Self::public) form.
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
    /// The [`StoreCredentials::id`] of the credentials for this storage; empty if access uses the
    /// pod's own identity, or is anonymous.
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

/// A role that a pod assumes with a token of its `ServiceAccount`.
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

/// `PUT` to [`PATH_CREDENTIALS`](super::PATH_CREDENTIALS): the credentials of the stores, which the
/// operator reads from Secrets. A node keeps them in memory only.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    /// By the name of the store.
    pub stores: BTreeMap<String, StoreCredentials>,
    /// Encryption keys by their id, 32 bytes each, Base64.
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
    /// The entry with the proxy's user name. The key of a Secret cannot contain a slash, so this
    /// name collides with no other entry.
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

/// An operation on object storage. Keys are full object keys, including the prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum BucketAction {
    /// List the objects under a prefix, after a key, at most [`MAX_LISTED`].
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
    /// Delete objects for retention. A locked object does not prevent the deletion of the other
    /// objects, and [`BucketAnswer::Expired`] reports which objects remain. Needs
    /// [`BucketAction::FEATURE_EXPIRE`].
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
        /// The pod that must load the object.
        pod_uid: String,
        /// The object, with its manifest entry.
        part: Box<RestorePart>,
        /// The bandwidth limit for reads from the backup store.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bytes_per_second: Option<u64>,
    },
    /// Replay a log in this pod's scratch store. Nodes of a ring never do this.
    Replay {
        /// What to replay, and where the result goes.
        order: Box<super::ReplayOrder>,
    },
}

impl BucketAction {
    /// In [`NodeReport::features`](super::NodeReport::features): the sidecar knows `Expire`.
    pub const FEATURE_EXPIRE: &str = "BucketExpire";
}

/// The most objects in one [`BucketAction`].
pub const MAX_LISTED: usize = 1000;

/// The objects in a page of a listing. One extra object is requested to detect whether more follow,
/// and the total must fit into one request.
pub const PAGE_OBJECTS: usize = MAX_LISTED - 1;

/// The bucket has moved the object to cold storage.
pub const FAILURE_OBJECT_ARCHIVED: &str = "ObjectArchived";
/// The largest object that [`BucketAction::Get`] and [`BucketAction::Put`] move, bytes.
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
    /// The size and modification time of an object.
    Facts {
        /// The object's metadata.
        object: ObjectFacts,
    },
    /// The operation succeeded.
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
        /// The file's size in bytes.
        bytes: u64,
        /// The format version from the header, such as `REDIS0009`.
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
        /// The number of keys in the store after loading.
        keys: u64,
    },
    /// A log was replayed, and the snapshot of the result is stored.
    Replayed {
        /// The entry of the manifest, as `dynomite-snapshot` writes it.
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
