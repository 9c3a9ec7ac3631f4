//! Reads the credentials of backup stores from Secrets, by name.
//!
//! Credentials stay in memory and go only to nodes. They are never logged: their types
//! print no values.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dynomite_api::contract::{Credentials, StoreCredentials};
use dynomite_api::crd::{BackupSpec, DynomiteBackup};
use dynomite_planner::{Cluster, Seen, backups_need_stores};
use dynomite_snapshot::sha256::Sha256;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::Api;
use tokio::time::Instant;

use crate::context::Context;

/// How often the Secrets are read again while a backup or a restore needs them.
const CREDENTIALS_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How often the Secrets are read again while only the continuous archiving of writes needs them.
/// That need never ends, so the interval is longer.
const ARCHIVE_CREDENTIALS_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// How often a missing Secret is checked while nothing needs it.
const UNREADABLE_SECRET_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The length of an encryption key, bytes.
const KEY_BYTES: usize = 32;

#[derive(Default)]
pub struct CredentialCache {
    /// The credentials that were last read. They are kept only while they are needed.
    held: Option<CachedCredentials>,
    checked: Option<Checked>,
}

impl CredentialCache {
    pub(crate) fn credentials(&self) -> Option<&Credentials> {
        Some(&self.held.as_ref()?.credentials)
    }
}

/// The result of checking the credentials that a spec names.
struct Checked {
    at: Instant,
    generation: i64,
    /// For each backup store whose credentials cannot be read, the reason.
    closed: BTreeMap<String, Seen<String>>,
}

struct CachedCredentials {
    at: Instant,
    /// The spec that named the Secrets.
    spec: BackupSpec,
    /// The credentials that are sent to the nodes.
    credentials: Credentials,
    /// For each backup store, an ID for the current version of its credentials, or the reason why
    /// they could not be read.
    ids: BTreeMap<String, Seen<String>>,
}

/// Reads the backup stores' Secrets while they are needed, and drops them afterwards. Also checks
/// the Secrets when the spec changes, so that a mistake shows before the first nightly backup.
pub async fn look_at_stores(
    ctx: &Context,
    cache: &mut CredentialCache,
    cluster: &Cluster,
    backups: &BTreeMap<String, DynomiteBackup>,
    needed: bool,
    now: Instant,
) -> BTreeMap<String, Seen<String>> {
    let Some(spec) = &cluster.spec.backup else {
        (cache.held, cache.checked) = (None, None);
        return BTreeMap::new();
    };
    let fresh = if needed || backups_need_stores(cluster, backups) {
        CREDENTIALS_POLL_INTERVAL
    } else if spec.log.is_some() {
        ARCHIVE_CREDENTIALS_POLL_INTERVAL
    } else {
        cache.held = None;
        return check(ctx, cache, cluster, spec, now).await;
    };
    if let Some(held) = &cache.held
        && held.spec == *spec
        && now.duration_since(held.at) < fresh
    {
        return held.ids.clone();
    }
    let held = read(ctx, &cluster.id.namespace, spec, now).await;
    let ids = held.ids.clone();
    cache.held = Some(held);
    ids
}

/// Returns each backup store whose credentials cannot be read, with the reason. Once all
/// credentials are readable, they are checked again only when the spec changes.
async fn check(
    ctx: &Context,
    cache: &mut CredentialCache,
    cluster: &Cluster,
    spec: &BackupSpec,
    now: Instant,
) -> BTreeMap<String, Seen<String>> {
    let generation = cluster.generation;
    if let Some(checked) = &cache.checked
        && checked.generation == generation
        && (checked.closed.is_empty()
            || now.duration_since(checked.at) < UNREADABLE_SECRET_POLL_INTERVAL)
    {
        return checked.closed.clone();
    }
    let mut closed = read(ctx, &cluster.id.namespace, spec, now).await.ids;
    closed.retain(|_, id| matches!(id, Seen::Unknown(_)));
    cache.checked = Some(Checked {
        at: now,
        generation,
        closed: closed.clone(),
    });
    closed
}

/// The ids of the encryption keys that were read, including old keys.
pub fn key_ids(cache: &CredentialCache) -> BTreeSet<String> {
    let held = cache.held.iter();
    let keys = held.flat_map(|held| held.credentials.encryption_keys.keys());
    keys.cloned().collect()
}

async fn read(
    ctx: &Context,
    namespace: &str,
    spec: &BackupSpec,
    now: Instant,
) -> CachedCredentials {
    let api: Api<Secret> = ctx.api(namespace);
    let secret = async |name: &str| match api.get_opt(name).await {
        Ok(Some(secret)) => Ok(secret),
        Ok(None) => Err(format!("Secret {name} does not exist: create it")),
        Err(error) => {
            let failure = ctx.failed("observe", &error);
            Err(format!("Secret {name} cannot be read: {}", failure.message))
        }
    };
    let mut credentials = Credentials::default();
    let mut keys = Ok(None);
    if let Some(encryption) = &spec.encryption {
        keys = match secret(&encryption.key_secret).await {
            Ok(secret) => encryption_keys(&secret, &encryption.key_id).map(|keys| {
                credentials.encryption_keys = keys;
                Some(version(&secret))
            }),
            Err(why) => Err(why),
        };
    }
    let mut ids = BTreeMap::new();
    for store in &spec.stores {
        let opens = match &store.credentials_secret {
            Some(name) => secret(name)
                .await
                .and_then(|secret| Ok((Some(version(&secret)), entries(&secret)?))),
            None => Ok((None, BTreeMap::new())),
        };
        let proxy = store.proxy.as_ref();
        let login = match proxy.and_then(|proxy| proxy.credentials_secret.as_ref()) {
            Some(name) => secret(name)
                .await
                .and_then(|secret| Ok((Some(version(&secret)), proxy_login(&secret)?))),
            None => Ok((None, BTreeMap::new())),
        };
        let id = match (opens, login, keys.clone()) {
            (Err(why), ..) | (_, Err(why), _) | (.., Err(why)) => Seen::Unknown(why),
            (Ok((version, mut entries)), Ok((login_version, login)), Ok(key_version)) => {
                entries.extend(login);
                // Include the backup store's name in the ID, because nodes report only the IDs of
                // their credentials. Otherwise a node with the credentials for one backup store
                // would seem to have them for every backup store that shares the Secret.
                let id = id(&[
                    Some(&store.name),
                    version.as_deref(),
                    key_version.as_deref(),
                    login_version.as_deref(),
                ]);
                let opened = StoreCredentials {
                    id: id.clone(),
                    entries,
                };
                credentials.stores.insert(store.name.clone(), opened);
                Seen::Known(id)
            }
        };
        ids.insert(store.name.clone(), id);
    }
    CachedCredentials {
        at: now,
        spec: spec.clone(),
        credentials,
        ids,
    }
}

/// Identifies a version of a Secret without its content.
fn version(secret: &Secret) -> String {
    let uid = secret.uid().unwrap_or_default();
    format!("{uid}/{}", secret.resource_version().unwrap_or_default())
}

/// A short digest of these Secret versions, which identifies a set of credentials.
fn id(versions: &[Option<&str>]) -> String {
    let text: Vec<&str> = versions.iter().map(|v| v.unwrap_or("-")).collect();
    let mut id = Sha256::of(text.join(" ").as_bytes()).to_string();
    id.truncate(16);
    id
}

fn entries(secret: &Secret) -> Result<BTreeMap<String, String>, String> {
    let data = secret.data.iter().flatten();
    data.map(|(key, value)| match String::from_utf8(value.0.clone()) {
        Ok(text) => Ok((key.clone(), text)),
        Err(_) => Err(format!(
            "entry {key} of Secret {} is not text",
            secret.name_any()
        )),
    })
    .collect()
}

/// Reads a proxy's user name and password from its Secret, and renames the two entries to the names
/// that nodes expect.
fn proxy_login(secret: &Secret) -> Result<BTreeMap<String, String>, String> {
    let mut entries = entries(secret)?;
    let names = [
        ("username", StoreCredentials::PROXY_USERNAME),
        ("password", StoreCredentials::PROXY_PASSWORD),
    ];
    let renamed = names
        .into_iter()
        .map(|(entry, name)| match entries.remove(entry) {
            Some(value) => Ok((name.to_owned(), value)),
            None => Err(format!(
                "Secret {} of the proxy has no entry {entry}: add it",
                secret.name_any()
            )),
        });
    renamed.collect()
}

/// The encryption keys in a Secret, each as Base64 of 32 bytes. Skips invalid entries. Fails if the
/// `wanted` key is missing or invalid.
fn encryption_keys(secret: &Secret, wanted: &str) -> Result<BTreeMap<String, String>, String> {
    let mut keys = BTreeMap::new();
    for (id, value) in secret.data.iter().flatten() {
        if let Some(key) = encryption_key(&value.0) {
            keys.insert(id.clone(), STANDARD.encode(key));
        }
    }
    if keys.contains_key(wanted) {
        return Ok(keys);
    }
    Err(format!(
        "Secret {} has no key {wanted} of {KEY_BYTES} bytes: add it, as in `openssl rand 32`",
        secret.name_any()
    ))
}

/// Decodes an encryption key, which is either 32 raw bytes or their Base64.
fn encryption_key(value: &[u8]) -> Option<Vec<u8>> {
    if value.len() == KEY_BYTES {
        return Some(value.to_vec());
    }
    let text = std::str::from_utf8(value).ok()?;
    let key = STANDARD.decode(text.trim()).ok()?;
    (key.len() == KEY_BYTES).then_some(key)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    fn secret(entries: &[(&str, &[u8])]) -> Secret {
        let data = entries.iter();
        let data = data.map(|(key, value)| ((*key).to_owned(), ByteString(value.to_vec())));
        Secret {
            data: Some(data.collect()),
            ..Secret::default()
        }
    }

    #[test]
    fn keys_are_bytes_or_base64_and_the_wanted_one_must_be_one() {
        let text = STANDARD.encode([7_u8; 32]);
        let held = secret(&[("a", &[7; 32]), ("b", text.as_bytes()), ("note", b"short")]);
        let keys = encryption_keys(&held, "b").expect("it is there");
        assert_eq!(keys["a"], keys["b"]);
        assert_eq!(keys.len(), 2);
        for wanted in ["note", "c"] {
            let why = encryption_keys(&held, wanted).expect_err("it is no key");
            assert!(why.contains(wanted) && !why.contains("short"), "{why}");
        }
    }

    #[test]
    fn an_id_changes_with_the_state_of_each_secret_and_tells_nothing_of_it() {
        let (one, other) = (id(&[Some("u/1"), None]), id(&[Some("u/2"), None]));
        assert!(one != other && one != id(&[None, Some("u/1")]));
        assert!(!one.contains('u'));
    }

    #[test]
    fn cached_credentials_are_never_printed() {
        let entries = [("AWS_SECRET_ACCESS_KEY".to_owned(), "canary".to_owned())];
        let credentials = Credentials {
            stores: BTreeMap::from([(
                "s".to_owned(),
                StoreCredentials {
                    id: "1".to_owned(),
                    entries: entries.into(),
                },
            )]),
            encryption_keys: BTreeMap::from([("k".to_owned(), "canary".to_owned())]),
        };
        let printed = format!("{credentials:?}");
        assert!(printed.contains("AWS_SECRET_ACCESS_KEY") && !printed.contains("canary"));
    }
}
