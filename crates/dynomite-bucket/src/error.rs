//! Errors of object storage, each with a reason and a suggested fix.

use dynomite_api::contract::FAILURE_NO_SUCH_OBJECT;

/// The kind of a failure. It appears as a `CamelCase` reason in the status and in reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureReason {
    /// No Secret was provided, or the pod has no cloud identity.
    CredentialsMissing,
    CredentialsInvalid,
    /// The cloud rejects the pod's identity.
    IdentityRefused,
    /// The storage rejects the credentials or denies access.
    Forbidden,
    /// There is no such bucket, container or directory.
    NoSuchBucket,
    NoSuchObject,
    Changed,
    Full,
    /// The object exceeds the caller's limit.
    TooLarge,
    /// The storage is unreachable or temporarily failing.
    Unavailable,
    /// An invalid key, endpoint or proxy address.
    Invalid,
    WrongRegion,
    CertificateRefused,
    /// The proxy rejects the username and password, or requires them.
    ProxyRefused,
    /// An object lock, a legal hold or a retention policy protects the object.
    ObjectLocked,
    /// The object is in an archive tier, where it cannot be read.
    ObjectArchived,
    RequestRejected,
}

impl FailureReason {
    /// The `CamelCase` reason for the status and for reports.
    pub fn word(self) -> &'static str {
        match self {
            Self::CredentialsMissing => "CredentialsMissing",
            Self::CredentialsInvalid => "CredentialsInvalid",
            Self::IdentityRefused => "IdentityRefused",
            Self::Forbidden => "Forbidden",
            Self::NoSuchBucket => "NoSuchBucket",
            Self::NoSuchObject => FAILURE_NO_SUCH_OBJECT,
            Self::Changed => "Changed",
            Self::Full => "StorageFull",
            Self::TooLarge => "TooLarge",
            Self::Unavailable => "Unavailable",
            Self::Invalid => "Invalid",
            Self::WrongRegion => "WrongRegion",
            Self::CertificateRefused => "CertificateRefused",
            Self::ProxyRefused => "ProxyRefused",
            Self::ObjectLocked => "ObjectLocked",
            Self::ObjectArchived => dynomite_api::contract::FAILURE_OBJECT_ARCHIVED,
            Self::RequestRejected => "RequestRejected",
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::CredentialsMissing => {
                "name a Secret with credentials (AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
                 GOOGLE_SERVICE_ACCOUNT_KEY, or AZURE_STORAGE_KEY), or give the pods' \
                 ServiceAccount an identity that may use the bucket"
            }
            Self::CredentialsInvalid => "correct the Secret",
            Self::IdentityRefused => {
                "let the role trust the issuer, the ServiceAccount and the audience of the pods' \
                 token, or annotate the ServiceAccount with another role"
            }
            Self::Forbidden => {
                "check that the credentials are right, have not expired, and may read, write, list \
                 and delete there"
            }
            Self::NoSuchBucket => "create it, or correct the name, region and endpoint",
            Self::NoSuchObject => "it was deleted, or was never there",
            Self::Changed => "another writer changed the object: try again",
            Self::Full => "free up space there",
            Self::TooLarge => "check that the key names the right object",
            Self::Unavailable => "if this lasts, look at the storage's status and logs",
            Self::Invalid => "correct it",
            Self::WrongRegion => "set the store's region to the region of the bucket",
            Self::CertificateRefused => {
                "put the certificate, or the authority that signed it, into entry ca.crt of the \
                 store's credentialsSecret"
            }
            Self::ProxyRefused => {
                "name a Secret with the right username and password in proxy.credentialsSecret"
            }
            Self::ObjectLocked => "wait until the lock expires, or release the hold",
            Self::ObjectArchived => "restore the object from the archive tier",
            Self::RequestRejected => {
                "check that the endpoint is the storage's API, and the bucket setting that the \
                 response mentions"
            }
        }
    }
}

/// A failure with a message for administrators. The message never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {remedy}")]
pub struct BucketError {
    pub reason: FailureReason,
    /// What failed: the operation, the object's name, and the storage's response.
    pub what: String,
    remedy: &'static str,
    /// Whether the storage accepted the credentials but denied access.
    pub(crate) denied: bool,
}

impl BucketError {
    pub fn new(reason: FailureReason, what: impl Into<String>) -> Self {
        Self {
            reason,
            what: what.into(),
            remedy: reason.remedy(),
            denied: false,
        }
    }

    /// The error for a local directory that denies access. It points to file permissions, because a
    /// directory has no credentials. For example, a network share ignores `fsGroup`, so only the
    /// directory's owner may write there.
    pub(crate) fn of_file_permissions(what: &str) -> Self {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ids = status.lines().find_map(|it| it.strip_prefix("Uid:"));
        let user = ids.and_then(|it| it.split_whitespace().next());
        let what = format!("{what}; the user id is {}", user.unwrap_or("unknown"));
        Self::new(FailureReason::Forbidden, what).with_remedy(
            "let that user write there, or set spec.pod.runAsUser to the directory's owner",
        )
    }

    /// The same failure, with a more specific suggested fix than the default for its reason.
    #[must_use]
    pub fn with_remedy(self, remedy: &'static str) -> Self {
        Self { remedy, ..self }
    }

    /// The message for a status: the cause, the suggested fix, and whether a retry follows.
    pub fn for_status(&self) -> String {
        if self.reason.is_passing() {
            format!("{self}; such a failure is tried again")
        } else {
            format!("{self}; retrying alone does not help")
        }
    }
}
