//! Takes the credentials for object storage from the entries of a Secret, or from the pod's
//! environment.

use std::collections::BTreeMap;
use std::sync::Arc;

use dynomite_api::contract::{Provider, WebIdentity};
use object_store::StaticCredentialProvider;
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};

/// The keys of a Secret that hold storage credentials, for all providers.
pub fn entry_names() -> impl Iterator<Item = &'static str> {
    let s3 = ENTRIES_S3.iter().map(|(name, _)| *name);
    let azure = ENTRIES_AZURE.iter().map(|(name, _)| *name);
    s3.chain([ENTRY_GOOGLE]).chain(azure)
}

/// Entries of a Secret for Amazon S3 and compatible services.
pub(crate) const ENTRIES_S3: [(&str, AmazonS3ConfigKey); 3] = [
    ("AWS_ACCESS_KEY_ID", AmazonS3ConfigKey::AccessKeyId),
    ("AWS_SECRET_ACCESS_KEY", AmazonS3ConfigKey::SecretAccessKey),
    ("AWS_SESSION_TOKEN", AmazonS3ConfigKey::Token),
];
/// The environment variables of a pod whose `ServiceAccount` has an AWS identity.
pub(crate) const IDENTITY_S3: [(&str, AmazonS3ConfigKey); 6] = [
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    (
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        AmazonS3ConfigKey::WebIdentityTokenFile,
    ),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    (
        CONTAINER_URI,
        AmazonS3ConfigKey::ContainerCredentialsFullUri,
    ),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
    ),
];
/// The variable with the URL of the EKS Pod Identity agent.
pub(crate) const CONTAINER_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
/// The variable that overrides the address of Amazon's metadata service.
pub(crate) const METADATA_S3: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
/// The variable that overrides the address of Azure's metadata service.
pub(crate) const METADATA_AZURE: &str = "IDENTITY_ENDPOINT";
/// If this variable is `true`, Amazon's metadata service is not queried.
const METADATA_OFF_S3: &str = "AWS_EC2_METADATA_DISABLED";
/// If this variable is `true`, Google's metadata service is not queried.
const METADATA_OFF_GOOGLE: &str = "NO_GCE_CHECK";
/// The environment variable with the pod's AWS region, which Amazon's webhook sets.
pub(crate) const REGION_S3: &str = "AWS_REGION";
/// The key of the Secret entry that holds a Google service account key in JSON.
const ENTRY_GOOGLE: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
/// Entries of a Secret for Azure: a key, a shared access signature, or a service principal.
pub(crate) const ENTRIES_AZURE: [(&str, AzureConfigKey); 5] = [
    ("AZURE_STORAGE_KEY", AzureConfigKey::AccessKey),
    ("AZURE_STORAGE_SAS_TOKEN", AzureConfigKey::SasKey),
    ("AZURE_CLIENT_ID", AzureConfigKey::ClientId),
    ("AZURE_CLIENT_SECRET", AzureConfigKey::ClientSecret),
    ("AZURE_TENANT_ID", AzureConfigKey::AuthorityId),
];
/// The environment variables of a pod whose `ServiceAccount` has an Azure identity.
pub(crate) const IDENTITY_AZURE: [(&str, AzureConfigKey); 4] = [
    ("AZURE_CLIENT_ID", AzureConfigKey::ClientId),
    ("AZURE_TENANT_ID", AzureConfigKey::AuthorityId),
    (
        "AZURE_FEDERATED_TOKEN_FILE",
        AzureConfigKey::FederatedTokenFile,
    ),
    ("AZURE_AUTHORITY_HOST", AzureConfigKey::AuthorityHost),
];

/// The pod's cloud identity: file names and addresses that the cloud's webhook puts into the
/// environment.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PodIdentity(BTreeMap<String, String>);

// Written by hand, because a derived `Debug` would print URLs that may hold a secret.
impl std::fmt::Debug for PodIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PodIdentity").field(&self.0.keys()).finish()
    }
}

impl PodIdentity {
    pub fn of_environment() -> Self {
        let s3 = IDENTITY_S3.iter().map(|(name, _)| *name);
        let names = s3.chain(IDENTITY_AZURE.iter().map(|(name, _)| *name));
        let names = names.chain([
            REGION_S3,
            METADATA_S3,
            METADATA_AZURE,
            METADATA_OFF_S3,
            METADATA_OFF_GOOGLE,
        ]);
        let found = names.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?)));
        Self(found.filter(|(_, value)| !value.is_empty()).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&String> {
        self.0.get(name)
    }

    /// The name of the variable that disables this provider's metadata service, if it is set.
    pub(crate) fn metadata_off(&self, provider: &Provider) -> Option<&'static str> {
        let name = match provider {
            Provider::S3 { .. } => METADATA_OFF_S3,
            Provider::Google { .. } => METADATA_OFF_GOOGLE,
            Provider::Azure { .. } | Provider::Local { .. } => return None,
        };
        let value = self.get(name)?.trim();
        (value.eq_ignore_ascii_case("true") || value == "1").then_some(name)
    }

    /// Returns an identity that assumes the AWS role `role`. Without a role, returns `self`, which
    /// is the identity that the cloud's webhook injected.
    pub(crate) fn unless_role(&self, role: Option<&WebIdentity>) -> Self {
        let Some(role) = role else {
            return self.clone();
        };
        let mut identity = Self::from([
            ("AWS_ROLE_ARN", role.role_arn.clone()),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", role.token_file.clone()),
        ]);
        if let Some(endpoint) = &role.sts_endpoint {
            let name = "AWS_ENDPOINT_URL_STS".to_owned();
            identity.0.insert(name, endpoint.reveal().to_owned());
        }
        identity
    }
}

impl<const N: usize> From<[(&str, String); N]> for PodIdentity {
    fn from(entries: [(&str, String); N]) -> Self {
        let entries = entries.map(|(name, value)| (name.to_owned(), value));
        Self(entries.into())
    }
}

/// The credentials to use: the Secret's entries if it has any, otherwise the pod's identity.
pub(crate) fn chosen<K: Copy>(
    entries: &[(&'static str, K)],
    secret: &BTreeMap<String, String>,
    names: &[(&'static str, K)],
    identity: &PodIdentity,
) -> Vec<(K, String)> {
    let of_secret = entries.iter().filter_map(|(name, key)| {
        let value = secret.get(*name)?.trim();
        Some((*key, value.to_owned()))
    });
    let found: Vec<(K, String)> = of_secret.collect();
    if !found.is_empty() {
        return found;
    }
    let of_pod = names
        .iter()
        .filter_map(|(name, key)| Some((*key, identity.0.get(*name)?.clone())));
    of_pod.collect()
}

/// Configures the Google client with the Secret's service account key. Without a key, requests to a
/// self-hosted service go unsigned, because that service has no Google identities.
pub(crate) fn with_google_key(
    builder: GoogleCloudStorageBuilder,
    entries: &BTreeMap<String, String>,
    is_self_hosted: bool,
) -> GoogleCloudStorageBuilder {
    match entries.get(ENTRY_GOOGLE) {
        Some(key) => builder.with_service_account_key(key.trim()),
        None if is_self_hosted => {
            // The client fetches a token even for unsigned writes, and no service would issue it.
            // So supply an empty token.
            let token = StaticCredentialProvider::new(GcpCredential {
                bearer: String::new(),
            });
            builder
                .with_skip_signature(true)
                .with_credentials(Arc::new(token))
        }
        None => builder,
    }
}
