//! Opens a bucket with its provider's credentials and TLS settings, and sends the single requests
//! that read, write, list and delete objects. A deletion also reports what the bucket keeps anyway,
//! which is locked objects and old versions.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path as File;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use dynomite_api::contract::{BackupPlace, ObjectFacts, Provider, ServiceUrl, StoreCredentials};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpConnector as _;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt as _};
use url::Url;

use crate::credentials::{
    ENTRIES_AZURE, ENTRIES_S3, IDENTITY_AZURE, IDENTITY_S3, METADATA_AZURE, METADATA_S3,
    PodIdentity, REGION_S3, chosen, with_google_key,
};
use crate::diagnosis::explain;
use crate::error::{BucketError, FailureReason};
use crate::incomplete_uploads::UploadListing;
use crate::retry_policy::RetryPolicy;
use crate::s3::{S3Connector, S3State};
use crate::secrets::Secrets;
use crate::transport::Connector;

/// The Secret's key that holds PEM certificates, which are trusted in addition to the public CAs.
pub const ENTRY_CA: &str = "ca.crt";

const DELETIONS: usize = 16;

/// An open bucket, container or directory. Clones share its connections.
#[derive(Clone)]
pub struct Bucket {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) retry_policy: RetryPolicy,
    pub(crate) uploads: UploadListing,
    /// Whether listings are sorted by key.
    pub(crate) sorted: bool,
    /// The name by which error messages refer to this bucket.
    name: String,
    secrets: Secrets,
}

// Written by hand, because a derived `Debug` would print the credentials in the storage client.
impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bucket")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Bucket {
    /// Opens the storage that `place` describes, with its credentials. Sends no request yet.
    ///
    /// # Errors
    /// `CredentialsMissing` if `place` refers to credentials other than those given;
    /// `CredentialsInvalid` or `Invalid` if the credentials or `place` are unusable.
    pub fn open(
        place: &BackupPlace,
        credentials: Option<&StoreCredentials>,
    ) -> Result<Self, BucketError> {
        Self::open_with(place, credentials, RetryPolicy::default())
    }

    /// Like [`open`](Self::open), with custom retries and timeouts.
    pub fn open_with(
        place: &BackupPlace,
        credentials: Option<&StoreCredentials>,
        retry_policy: RetryPolicy,
    ) -> Result<Self, BucketError> {
        Self::open_as(
            place,
            credentials,
            retry_policy,
            &PodIdentity::of_environment(),
        )
    }

    /// Like [`open_with`](Self::open_with), but the caller passes in the pod's cloud identity. That
    /// identity is used if `credentials` holds no access keys.
    pub fn open_as(
        place: &BackupPlace,
        credentials: Option<&StoreCredentials>,
        retry_policy: RetryPolicy,
        identity: &PodIdentity,
    ) -> Result<Self, BucketError> {
        let none = BTreeMap::new();
        let entries = match credentials {
            _ if place.credentials.is_empty() => &none,
            Some(held) if held.id == place.credentials => &held.entries,
            _ => {
                let what = format!(
                    "the credentials of store `{}` are not available",
                    place.store
                );
                return Err(BucketError::new(FailureReason::CredentialsMissing, what));
            }
        };
        // Ignore the result, because this fails only if a rustls crypto provider is already
        // installed.
        let _ = dynomite_tls::provider().install_default();
        let provider = place.provider.with_urls(ServiceUrl::for_requests);
        let client = client(&provider)?;
        let connector = Connector::new(place, entries, identity, retry_policy.read_timeout)?;
        let name = match &place.proxy {
            Some(proxy) => format!("{} (through proxy {proxy})", name_of(&place.provider)),
            None => name_of(&place.provider),
        };
        let secrets = Secrets::new(entries, &provider);
        let opened = match &provider {
            Provider::S3 {
                bucket,
                region,
                endpoint,
                path_style,
                identity: role,
            } => s3(&S3 {
                bucket,
                region: region.as_ref().or(identity.get(REGION_S3)),
                endpoint: endpoint.as_ref().map(ServiceUrl::reveal),
                path_style: *path_style,
                entries,
                identity: &identity.unless_role(role.as_ref()),
                client,
                connector,
                retry_policy,
            }),
            Provider::Google { bucket, endpoint } => {
                let endpoint = endpoint.as_ref().map(ServiceUrl::reveal);
                google(bucket, endpoint, entries, client, connector, retry_policy).map(hidden)
            }
            Provider::Azure {
                account,
                container,
                endpoint,
            } => {
                let mut builder = MicrosoftAzureBuilder::new()
                    .with_account(account)
                    .with_container_name(container)
                    .with_client_options(client)
                    .with_http_connector(connector)
                    .with_retry(retry_policy.retry());
                if let Some(endpoint) = endpoint {
                    builder = builder.with_endpoint(endpoint.reveal().to_owned());
                }
                if let Some(endpoint) = identity.get(METADATA_AZURE) {
                    builder = builder.with_msi_endpoint(endpoint);
                }
                for (key, value) in chosen(&ENTRIES_AZURE, entries, &IDENTITY_AZURE, identity) {
                    builder = builder.with_config(key, value);
                }
                builder.build().map(hidden)
            }
            Provider::Local { path, volume } => {
                ensure_directory(path, volume.as_deref())?;
                LocalFileSystem::new_with_prefix(path).map(|store| {
                    let store = store.with_fsync(true).with_automatic_cleanup(true);
                    (Arc::new(store) as _, UploadListing::Local(path.into()))
                })
            }
        };
        let (store, uploads) = opened.map_err(|error| {
            let doing = format!("cannot open {name}");
            let explained = explain(&error, &doing, &secrets);
            BucketError::new(FailureReason::CredentialsInvalid, explained.what)
        })?;
        Ok(Self {
            store,
            retry_policy,
            uploads,
            sorted: !matches!(place.provider, Provider::Local { .. }),
            name,
            secrets,
        })
    }

    pub(crate) fn explain(
        &self,
        doing: &str,
        key: &str,
        error: &object_store::Error,
    ) -> BucketError {
        let doing = format!("cannot {doing} {key} in {}", self.name);
        explain(error, &doing, &self.secrets)
    }

    pub(crate) fn failure(
        &self,
        reason: FailureReason,
        doing: &str,
        key: &str,
        why: &str,
    ) -> BucketError {
        let what = format!("cannot {doing} {key} in {}: {why}", self.name);
        BucketError::new(reason, what)
    }

    pub(crate) fn path(&self, key: &str) -> Result<Path, BucketError> {
        Path::parse(key.trim_matches('/')).map_err(|error| {
            let why = error.to_string();
            self.failure(FailureReason::Invalid, "use the key", key, &why)
        })
    }

    /// Writes a small object; an existing object is replaced.
    pub async fn put(&self, key: &str, content: Bytes) -> Result<(), BucketError> {
        let path = self.path(key)?;
        let Err(error) = self.store.put(&path, content.clone().into()).await else {
            return Ok(());
        };
        let error = self.explain("write", key, &error);
        // Treat the rejection as success if the object already has this content. The HTTP client
        // retries a write whose response was lost, and a write-once bucket rejects that retry.
        if (error.denied || error.reason == FailureReason::ObjectLocked)
            && self.get(key, content.len()).await == Ok(Some(content))
        {
            return Ok(());
        }
        Err(error)
    }

    /// Reads a small object of at most `limit` bytes. Returns `None` if the object does not exist.
    ///
    /// # Errors
    /// `TooLarge` above the limit; any error of the storage.
    pub async fn get(&self, key: &str, limit: usize) -> Result<Option<Bytes>, BucketError> {
        let path = self.path(key)?;
        let explain = |error| self.explain("read", key, &error);
        let found = match self.store.get(&path).await {
            Ok(found) => found,
            Err(error) => return missing(self.explain_read("read", key, &error).await),
        };
        let too_large = || {
            let why = format!("it has more than {limit} bytes");
            self.failure(FailureReason::TooLarge, "read", key, &why)
        };
        if found.meta.size > limit as u64 {
            return Err(too_large());
        }
        let mut content = BytesMut::new();
        let mut stream = found.into_stream();
        while let Some(piece) = stream.next().await {
            let piece = piece.map_err(explain)?;
            if content.len() + piece.len() > limit {
                return Err(too_large());
            }
            content.extend_from_slice(&piece);
        }
        Ok(Some(content.freeze()))
    }

    /// The size and modification time of an object, or `None` if the object does not exist.
    pub async fn head(&self, key: &str) -> Result<Option<ObjectFacts>, BucketError> {
        let path = self.path(key)?;
        match self.store.head(&path).await {
            Ok(found) => Ok(Some(facts(&found))),
            Err(error) => missing(self.explain_read("inspect", key, &error).await),
        }
    }

    /// Lists up to `limit` objects under a prefix of whole path segments, sorted by key and
    /// starting after `after`. Also returns whether there are more.
    pub async fn list(
        &self,
        under: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<ObjectFacts>, bool), BucketError> {
        let path = self.path(under)?;
        let prefix = (!path.as_ref().is_empty()).then_some(&path);
        let after = after.map(|after| self.path(after)).transpose()?;
        let mut listed = match &after {
            Some(after) => self.store.list_with_offset(prefix, after),
            None => self.store.list(prefix),
        };
        let mut found = BTreeMap::new();
        while let Some(object) = listed.next().await {
            let object = object.map_err(|error| self.explain("list", under, &error))?;
            // Skip the keys up to `after`, because some services ignore the start offset and always
            // list from the first key.
            if after
                .as_ref()
                .is_some_and(|it| object.location.as_ref() <= it.as_ref())
            {
                continue;
            }
            found.insert(object.location.as_ref().to_owned(), facts(&object));
            if found.len() > limit {
                if self.sorted {
                    break;
                }
                // The listing is unsorted: keep the smallest keys, plus one to show that there are
                // more.
                if found.len() > limit + 1 {
                    found.pop_last();
                }
            }
        }
        let more = found.len() > limit;
        Ok((found.into_values().take(limit).collect(), more))
    }

    /// Deletes an object; a missing object is no error.
    pub async fn delete(&self, key: &str) -> Result<(), BucketError> {
        let Err(error) = self.store.delete(&self.path(key)?).await else {
            return Ok(());
        };
        let error = self.explain("delete", key, &error);
        if error.denied {
            return Err(error.with_remedy(
                "the object is locked, or the credentials may not delete: wait until the lock \
                 expires, or grant that permission",
            ));
        }
        missing::<()>(error).map(|_| ())
    }

    /// Deletes objects, several concurrently. A missing object is not an error.
    /// After an error, some of the objects may already be deleted.
    pub async fn delete_all(&self, keys: &[String]) -> Result<(), BucketError> {
        self.deletions(keys.to_vec()).try_collect().await
    }

    /// Deletes the objects that are not locked, and reports what remains. Old versions are never
    /// deleted: they are the owner's protection against a wrong deletion.
    /// After an error, some of the objects may already be deleted.
    pub async fn expire(&self, keys: &[String]) -> Result<Expired, BucketError> {
        let sample = self.sample_version(keys).await;
        let mut locked = Vec::new();
        let mut deletions = self
            .deletions(keys.to_vec())
            .zip(futures::stream::iter(keys));
        while let Some((deleted, key)) = deletions.next().await {
            match deleted {
                // Count "access denied" as a lock, because some services report a locked object
                // that way.
                Err(error) if error.denied || error.reason == FailureReason::ObjectLocked => {
                    locked.push(key.clone());
                }
                other => other?,
            }
        }
        let versions_kept = match (&self.uploads, sample) {
            (UploadListing::S3(.., session), _) => session.keeps_versions.load(Ordering::Relaxed),
            (_, Some((path, version))) if locked.first() != keys.first() => {
                let options = GetOptions {
                    version: Some(version),
                    head: true,
                    ..GetOptions::default()
                };
                self.store.get_opts(&path, options).await.is_ok()
            }
            _ => false,
        };
        Ok(Expired {
            locked,
            versions_kept,
        })
    }

    fn deletions(&self, keys: Vec<String>) -> impl Stream<Item = Result<(), BucketError>> {
        let delete = move |key: String| async move { self.delete(&key).await };
        futures::stream::iter(keys).map(delete).buffered(DELETIONS)
    }

    /// Returns the path and version ID of the first object in `keys`. Google and Azure do not
    /// report whether a deletion keeps the old version, so the caller checks after the deletion
    /// whether this version still exists.
    async fn sample_version(&self, keys: &[String]) -> Option<(Path, String)> {
        if !matches!(self.uploads, UploadListing::Hidden) {
            return None;
        }
        let path = self.path(keys.first()?).ok()?;
        let version = self.store.head(&path).await.ok()?.version?;
        Some((path, version))
    }
}

/// Creates the directory if its volume is mounted.
fn ensure_directory(path: &str, volume: Option<&str>) -> Result<(), BucketError> {
    if File::new(path).is_dir() {
        return Ok(());
    }
    let why = match volume.filter(|volume| File::new(volume).is_dir()) {
        Some(_) => match std::fs::create_dir_all(path) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                return Err(BucketError::of_file_permissions(&format!(
                    "{path} cannot be created: {error}"
                )));
            }
            Err(error) => format!(", and it cannot be created: {error}"),
        },
        None => String::new(),
    };
    let what = format!("there is no directory {path}{why}");
    Err(BucketError::new(FailureReason::NoSuchBucket, what))
}

fn hidden(store: impl ObjectStore) -> (Arc<dyn ObjectStore>, UploadListing) {
    (Arc::new(store), UploadListing::Hidden)
}

fn name_of(provider: &Provider) -> String {
    match provider {
        Provider::S3 { bucket, .. } | Provider::Google { bucket, .. } => {
            format!("bucket {bucket}")
        }
        Provider::Azure { container, .. } => format!("container {container}"),
        Provider::Local { path, .. } => format!("directory {path}"),
    }
}

fn client(provider: &Provider) -> Result<ClientOptions, BucketError> {
    let endpoint = provider.endpoint().map(|given| {
        let url = Url::parse(given.reveal()).ok();
        let usable = url.filter(|url| url.has_host() && matches!(url.scheme(), "http" | "https"));
        usable.ok_or_else(|| {
            // The error does not quote the URL: it may hold a password, which cannot be redacted
            // reliably if the URL is malformed.
            let what = "the store's endpoint is not a URL such as https://storage.example.com";
            BucketError::new(FailureReason::Invalid, what)
        })
    });
    let plain = endpoint
        .transpose()?
        .is_some_and(|url| url.scheme() == "http");
    Ok(ClientOptions::new().with_allow_http(plain))
}

struct S3<'a> {
    bucket: &'a str,
    region: Option<&'a String>,
    endpoint: Option<&'a str>,
    path_style: bool,
    entries: &'a BTreeMap<String, String>,
    identity: &'a PodIdentity,
    client: ClientOptions,
    connector: Connector,
    retry_policy: RetryPolicy,
}

fn s3(place: &S3<'_>) -> object_store::Result<(Arc<dyn ObjectStore>, UploadListing)> {
    let session = Arc::new(S3State {
        region: place.region.map_or("us-east-1", String::as_str).to_owned(),
        ..S3State::default()
    });
    let connector = S3Connector(place.connector.clone(), Arc::clone(&session));
    let client = connector.connect(&place.client)?;
    let mut builder = AmazonS3Builder::new().with_http_connector(connector)
        .with_bucket_name(place.bucket)
        .with_region(&session.region)
        // Delete objects one by one, because not every S3-compatible service supports bulk
        // deletion.
        .with_disable_bulk_delete(true)
        .with_client_options(place.client.clone())
        .with_retry(place.retry_policy.retry());
    let endpoint = place
        .endpoint
        .and_then(|endpoint| Url::parse(endpoint).ok());
    // Sign the payload only without TLS, because signing costs one more hash of each uploaded part.
    // With TLS, the payload's integrity is already protected.
    let protected = endpoint
        .as_ref()
        .is_none_or(|endpoint| endpoint.scheme() == "https");
    builder = builder.with_unsigned_payload(protected);
    // With TLS, keep a bucket name that has a dot out of the host name, because a certificate for
    // `*.host` would not cover it.
    let certified = !protected || !place.bucket.contains('.');
    let mut virtual_hosted = !place.path_style && certified;
    if let Some(mut endpoint) = endpoint {
        let host = endpoint.host_str().unwrap_or_default().to_owned();
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        // Keep the bucket name out of the host if the host is an IP address or `localhost`, because
        // these have no subdomains.
        virtual_hosted &= !address && host != "localhost";
        if virtual_hosted {
            let host = format!("{}.{host}", place.bucket);
            // Ignore an invalid host name here, because the first request will fail and report it.
            let _ = endpoint.set_host(Some(&host));
        }
        builder = builder.with_endpoint(endpoint.as_str().trim_end_matches('/'));
    }
    builder = builder.with_virtual_hosted_style_request(virtual_hosted);
    for (key, value) in chosen(&ENTRIES_S3, place.entries, &IDENTITY_S3, place.identity) {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = place.identity.get(METADATA_S3) {
        builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
    }
    let store = Arc::new(builder.build()?);
    session.store.get_or_init(|| Arc::downgrade(&store));
    let uploads = UploadListing::S3(Arc::clone(&store), client, session);
    Ok((store, uploads))
}

fn google(
    bucket: &str,
    endpoint: Option<&str>,
    entries: &BTreeMap<String, String>,
    client: ClientOptions,
    connector: Connector,
    retry_policy: RetryPolicy,
) -> object_store::Result<GoogleCloudStorage> {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        // Delete objects one by one, because bulk deletion needs Google's JSON API. All our other
        // requests use Google's XML API.
        .with_disable_bulk_delete(true)
        .with_client_options(client)
        .with_http_connector(connector)
        .with_retry(retry_policy.retry());
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(endpoint);
    }
    let builder = with_google_key(builder, entries, endpoint.is_some());
    builder.build()
}

pub(crate) fn missing<T>(error: BucketError) -> Result<Option<T>, BucketError> {
    match error.reason {
        FailureReason::NoSuchObject => Ok(None),
        _ => Err(error),
    }
}

fn facts(object: &ObjectMeta) -> ObjectFacts {
    let modified = object.last_modified.timestamp_millis();
    ObjectFacts {
        key: object.location.as_ref().to_owned(),
        bytes: object.size,
        modified: Timestamp::from_millisecond(modified).unwrap_or(Timestamp::UNIX_EPOCH),
    }
}

/// The data that remains after [`Bucket::expire`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expired {
    /// The keys that the storage refuses to delete, in the order given.
    pub locked: Vec<String>,
    /// Whether the bucket keeps deleted objects as old versions.
    pub versions_kept: bool,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use object_store::path::Path;
    use object_store::signer::{Method, Signer as _};

    use super::*;

    #[tokio::test]
    async fn the_bucket_is_in_the_host_name_only_if_a_certificate_can_cover_it() {
        let held = [
            ("AWS_ACCESS_KEY_ID", "key"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        let held = StoreCredentials {
            id: "1".to_owned(),
            entries: held.map(|(key, of)| (key.to_owned(), of.to_owned())).into(),
        };
        for (bucket, endpoint, want) in [
            ("plain", None, "https://plain.s3.us-east-1.amazonaws.com/x"),
            (
                "us-east-1.dynomite-backup",
                None,
                "https://s3.us-east-1.amazonaws.com/us-east-1.dynomite-backup/x",
            ),
            (
                "a.b",
                Some("https://s3.example.com"),
                "https://s3.example.com/a.b/x",
            ),
            (
                "a.b",
                Some("http://s3.example.com"),
                "http://a.b.s3.example.com/x",
            ),
        ] {
            let place = BackupPlace {
                store: "main".to_owned(),
                provider: Provider::S3 {
                    bucket: bucket.to_owned(),
                    region: None,
                    endpoint: endpoint.map(ServiceUrl::from),
                    path_style: false,
                    identity: None,
                },
                prefix: String::new(),
                credentials: held.id.clone(),
                proxy: None,
            };
            let opened = Bucket::open_as(
                &place,
                Some(&held),
                RetryPolicy::default(),
                &PodIdentity::default(),
            );
            let UploadListing::S3(store, ..) = opened.expect("it can be opened").uploads else {
                panic!("it is one of S3");
            };
            let (path, minute) = (Path::from("x"), Duration::from_mins(1));
            let url = store.signed_url(Method::GET, &path, minute).await;
            let mut url = url.expect("it needs no network");
            url.set_query(None);
            assert_eq!(url.as_str(), want);
        }
    }
}
