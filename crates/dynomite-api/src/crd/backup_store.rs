//! Defines where backups are stored: buckets, volumes and their HTTP proxies.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// A bucket or volume for backups.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.s3), has(self.google), has(self.azure), has(self.local)].filter(x, x).size() == 1").message("backup.stores[] must have exactly one of s3, google, azure and local"),
    validation = Rule::new("!has(self.proxy) || !has(self.local)").message("a local store is a volume and needs no proxy: leave backup.stores[].proxy out")
)]
pub struct BackupStore {
    /// The name by which backups and restores choose this store.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// The prefix of all object names, as in team/backups. Several rings may share a bucket and a
    /// prefix.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 512))]
    pub prefix: String,
    /// Amazon S3, or a compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Store>,
    /// Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub google: Option<GoogleStore>,
    /// Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureStore>,
    /// A directory of a volume that all pods of the ring mount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local: Option<LocalStore>,
    /// The Secret with the store's credentials, in the cluster's namespace. Entries for s3:
    /// AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN. For google:
    /// GOOGLE_SERVICE_ACCOUNT_KEY (the JSON of a key). For azure: AZURE_STORAGE_KEY, or
    /// AZURE_STORAGE_SAS_TOKEN, or AZURE_CLIENT_ID with AZURE_CLIENT_SECRET and AZURE_TENANT_ID.
    /// For any store: ca.crt, the certificates that sign the endpoint's certificate. Absent: the
    /// identity that the cloud gives the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret: Option<String>,
    /// The HTTP proxy through which the pods reach the bucket. Absent: no proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<StoreProxy>,
}

/// An HTTP proxy in front of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoreProxy {
    /// The URL of the proxy, such as http://proxy.example.com:3128. Without a
    /// scheme it is http.
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(
        validation = Rule::new("!self.contains('@')").message("proxy.url must not hold a user or a password: put them into a Secret as username and password, and name it in proxy.credentialsSecret"),
        validation = Rule::new("self.contains('@') || self.matches('^ *((?i)https?://)?([A-Za-z0-9._-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]{1,5})?/? *$')").message("proxy.url is the address of an HTTP proxy, such as http://proxy.example.com:3128")
    )]
    pub url: String,
    /// The Secret of the cluster's namespace with the entries username and
    /// password. Absent: the proxy asks for no password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret: Option<String>,
}

/// A bucket of Amazon S3, or of a compatible service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct S3Store {
    /// The bucket. It must exist.
    #[schemars(length(min = 3, max = 255))]
    pub bucket: String,
    /// The bucket's region. Absent: the region that the cloud's webhook gives the pods
    /// (AWS_REGION), otherwise us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub region: Option<String>,
    /// The URL of a service other than Amazon's, such as
    /// https://minio.storage:9000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub endpoint: Option<String>,
    /// Whether the bucket's name is in the URL's path instead of its host. Most services other than
    /// Amazon's need this. Over TLS, a bucket with a dot in its name always uses the path, because
    /// no certificate covers such a host.
    #[serde(default)]
    pub path_style: bool,
    /// An IAM role that the pods assume with their ServiceAccount token. Use it if the service's
    /// STS trusts this cluster and no cloud webhook gives pods an identity. Keys in
    /// credentialsSecret take precedence. Adding it replaces the pods one by one. Absent: the
    /// cloud's identity for the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<S3Identity>,
}

/// A role that is assumed with a token of the pods' `ServiceAccount`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct S3Identity {
    /// The role, as in arn:aws:iam::111122223333:role/backups.
    #[schemars(length(min = 1, max = 2048))]
    pub role_arn: String,
    /// The URL of the service that exchanges the token for credentials (AssumeRoleWithWebIdentity),
    /// such as https://minio.storage:9000. Absent: Amazon's service in the region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub sts_endpoint: Option<String>,
    /// The token's audience, as the service expects it. Absent: sts.amazonaws.com.
    #[serde(default = "default_audience")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("!self.contains('kubernetes.default')").message("audience must not be the API server's: pods of a ring carry no token for it"))]
    pub audience: String,
}

fn default_audience() -> String {
    "sts.amazonaws.com".into()
}

/// A bucket of Google Cloud Storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct GoogleStore {
    /// The bucket. It must exist.
    #[schemars(length(min = 3, max = 222))]
    pub bucket: String,
    /// The URL of a service other than Google's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub endpoint: Option<String>,
}

/// A container of Azure Blob Storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct AzureStore {
    /// The storage account.
    #[schemars(length(min = 3, max = 63))]
    pub account: String,
    /// The container. It must exist.
    #[schemars(length(min = 1, max = 63))]
    pub container: String,
    /// The URL of a service other than Azure's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub endpoint: Option<String>,
}

/// A directory of a volume that all pods of the ring mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct LocalStore {
    /// The directory within the volume; it is created if it is missing. Absent: the whole volume.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 512))]
    pub path: String,
    /// The PersistentVolumeClaim. Several pods must be able to write to it at once (ReadWriteMany).
    /// Adding it replaces the pods one by one.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
}
