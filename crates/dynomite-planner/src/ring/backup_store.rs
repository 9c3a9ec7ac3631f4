//! Finds the backup store (a bucket or a volume) that a backup or a restore uses: its name, its
//! location (a *place*), and its credentials.

use dynomite_api::contract::{
    BackupPlace, DIR_IDENTITY, Provider, RestorePart, RestoredDatabases, ServiceUrl, TokenRange,
    WebIdentity,
};
use dynomite_api::crd::{BackupStore, DynomiteBackupStatus, DynomiteRestore, SourceCluster};
use dynomite_snapshot::layout::{LayoutError, Place};
use k8s_openapi::api::core::v1::Volume;
use serde::{Deserialize, Serialize};

use super::{Node, Ring};
use crate::observed::{Observed, Seen};
use crate::reason;
use crate::spec::Cluster;
use crate::spec::pod_names::DIR_BACKUPS;

pub(crate) fn named_or_first(
    cluster: &Cluster,
    observed: &Observed,
    store: Option<&str>,
) -> Result<BackupPlace, NoPlace> {
    let backup = cluster.spec.backup.as_ref().ok_or(NoPlace::NoStores)?;
    let first = backup.store(None).map(|first| first.name.as_str());
    place(cluster, observed, store.or(first).unwrap_or_default())
}

/// The prefix of the backups of all rings with this namespace and name.
pub(crate) fn rings_prefix(place: &BackupPlace, namespace: &str, name: &str) -> String {
    match place.prefix.as_str() {
        "" => format!("{namespace}/{name}/"),
        prefix => format!("{prefix}/{namespace}/{name}/"),
    }
}

/// The location of a backup store, with the ID of its credentials.
pub(crate) fn place(
    cluster: &Cluster,
    observed: &Observed,
    store: &str,
) -> Result<BackupPlace, NoPlace> {
    let place = place_with(cluster, store, String::new())?;
    let backup = cluster.spec.backup.as_ref();
    let found = backup.and_then(|backup| backup.store(Some(store)));
    let proxy = found.and_then(|found| found.proxy.as_ref());
    if proxy.is_some()
        && let Some(node) = sidecar_without(observed, BackupPlace::FEATURE_PROXY)
    {
        return Err(NoPlace::Credentials(format!(
            "the sidecar of {node} is too old for a proxy: upgrade the pods with the annotation dynomite.io/update-images"
        )));
    }
    if !needs_secrets(cluster, store) {
        return Ok(place);
    }
    let credentials = match observed.store_credentials.get(store) {
        Some(Seen::Known(id)) => id.clone(),
        Some(Seen::Unknown(why)) => return Err(NoPlace::Credentials(why.clone())),
        None => return Err(NoPlace::Credentials("they were not read yet".to_owned())),
    };
    Ok(BackupPlace {
        credentials,
        ..place
    })
}

/// Whether the nodes need the content of a Secret to use a backup store.
pub(crate) fn needs_secrets(cluster: &Cluster, store: &str) -> bool {
    let backup = cluster.spec.backup.as_ref();
    let found = backup.and_then(|backup| backup.store(Some(store)));
    let proxy = found.and_then(|found| found.proxy.as_ref());
    backup.is_some_and(|backup| backup.encryption.is_some())
        || found.is_some_and(|found| found.credentials_secret.is_some())
        || proxy.is_some_and(|proxy| proxy.credentials_secret.is_some())
}

/// Whether a node's pod has the volume, the service account or the service account token that it
/// needs to access a backup store.
pub(crate) fn opens(cluster: &Cluster, node: &Node<'_>, store: &str) -> bool {
    let backup = cluster.spec.backup.as_ref();
    let found = backup.and_then(|backup| backup.store(Some(store)));
    let (Some(found), Some(pod)) = (found, node.pod_spec()) else {
        // Report no problem in these two cases. An unknown backup store is reported elsewhere, and
        // a node without a pod will get a pod that matches the spec.
        return true;
    };
    let volumes = || pod.volumes.iter().flatten();
    if let Some(local) = &found.local {
        let path = format!("{DIR_BACKUPS}/{store}");
        let containers = pod.init_containers.iter().flatten().chain(&pod.containers);
        let mut mounts = containers.flat_map(|it| it.volume_mounts.iter().flatten());
        let mount = mounts.find(|mount| mount.mount_path == path);
        let volume = mount.and_then(|mount| volumes().find(|it| it.name == mount.name));
        let claim = volume.and_then(|volume| volume.persistent_volume_claim.as_ref());
        return claim.is_some_and(|claim| claim.claim_name == local.claim_name);
    }
    let has_token = |volume: &Volume| {
        let sources = volume.projected.iter().flat_map(|it| &it.sources).flatten();
        sources
            .flat_map(|it| &it.service_account_token)
            .any(|token| token.path == store)
    };
    let needs_token = found.s3.as_ref().is_some_and(|s3| s3.identity.is_some());
    let account = backup.and_then(|backup| backup.service_account_name.as_ref());
    let account = account.filter(|_| needs_token || found.credentials_secret.is_none());
    (!needs_token || volumes().any(has_token))
        && account.is_none_or(|name| pod.service_account_name.as_ref() == Some(name))
}

/// If a running pod cannot access the backup store, because the pod was created before that store
/// was configured, returns the message that the work waits for a rolling restart.
pub(crate) fn awaited_roll(cluster: &Cluster, ring: &Ring<'_>, store: &str) -> Option<String> {
    let mut running = ring
        .nodes
        .iter()
        .filter(|node| node.report.is_ok() || node.pod_ready());
    let node = running.find(|node| !opens(cluster, node, store))?;
    Some(format!(
        "waits for the roll that lets pod {} open store {store}; status.plan of the DynomiteCluster shows what the roll waits for, such as a maintenance window",
        node.name
    ))
}

/// The name of a node whose sidecar does not support `feature`.
pub(crate) fn sidecar_without<'a>(observed: &'a Observed, feature: &str) -> Option<&'a str> {
    let mut reports = observed.reports.values().filter_map(Seen::known);
    Some(&reports.find(|report| !report.has_feature(feature))?.node)
}

/// The location of a backup store, with a credentials ID that the caller already knows.
pub(crate) fn place_with(
    cluster: &Cluster,
    store: &str,
    credentials: String,
) -> Result<BackupPlace, NoPlace> {
    let backup = cluster.spec.backup.as_ref().ok_or(NoPlace::NoStores)?;
    let found = backup.store(Some(store));
    let found = found.ok_or_else(|| NoPlace::NoSuchStore(store.to_owned()))?;
    Ok(BackupPlace {
        store: store.to_owned(),
        provider: provider(found).with_urls(ServiceUrl::for_requests),
        prefix: found.prefix.trim_matches('/').to_owned(),
        credentials,
        proxy: found.proxy.as_ref().map(|proxy| proxy.url.clone()),
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoPlace {
    /// `spec.backup` is absent.
    NoStores,
    NoSuchStore(String),
    /// The credentials are unknown.
    Credentials(String),
}

impl NoPlace {
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::NoStores => reason::NO_STORES,
            Self::NoSuchStore(_) => reason::NO_SUCH_STORE,
            Self::Credentials(_) => reason::CREDENTIALS_UNKNOWN,
        }
    }

    pub(crate) fn message(&self) -> String {
        match self {
            Self::NoStores => {
                "the cluster has no store for backups: name one in its spec.backup.stores"
                    .to_owned()
            }
            Self::NoSuchStore(name) => format!(
                "the cluster's spec.backup.stores has no {name:?}: add it, or name another store"
            ),
            Self::Credentials(why) => format!("the credentials of the store are unknown: {why}"),
        }
    }
}

/// The storage provider of a backup store (S3, Google, Azure or a volume), with its URLs exactly as
/// in the spec.
pub(crate) fn provider(store: &BackupStore) -> Provider {
    if let Some(s3) = &store.s3 {
        let identity = s3.identity.as_ref().map(|identity| WebIdentity {
            role_arn: identity.role_arn.clone(),
            sts_endpoint: identity.sts_endpoint.clone().map(ServiceUrl::from),
            token_file: format!("{DIR_IDENTITY}/{}", store.name),
        });
        return Provider::S3 {
            bucket: s3.bucket.clone(),
            region: s3.region.clone(),
            endpoint: s3.endpoint.clone().map(ServiceUrl::from),
            path_style: s3.path_style,
            identity,
        };
    }
    if let Some(google) = &store.google {
        return Provider::Google {
            bucket: google.bucket.clone(),
            endpoint: google.endpoint.clone().map(ServiceUrl::from),
        };
    }
    if let Some(azure) = &store.azure {
        return Provider::Azure {
            account: azure.account.clone(),
            container: azure.container.clone(),
            endpoint: azure.endpoint.clone().map(ServiceUrl::from),
        };
    }
    let within = store.local.as_ref().map_or("", |local| local.path.as_str());
    let volume = format!("{DIR_BACKUPS}/{}", store.name);
    let path = format!("{volume}/{within}");
    Provider::Local {
        path: path.trim_end_matches('/').to_owned(),
        volume: Some(volume),
    }
}

/// The URL of an object key, for messages.
pub(crate) fn url(place: &BackupPlace, key: &str) -> String {
    match &place.provider {
        Provider::S3 { bucket, .. } => format!("s3://{bucket}/{key}"),
        Provider::Google { bucket, .. } => format!("gs://{bucket}/{key}"),
        Provider::Azure {
            account, container, ..
        } => format!("azure://{account}/{container}/{key}"),
        Provider::Local { path, .. } => format!("file://{path}/{key}"),
    }
}

/// The bucket or volume to which a backup began to write. The status records this location until
/// the backup has ended and is cleaned up.
pub(crate) fn begun_in(cluster: &Cluster, status: &DynomiteBackupStatus) -> Option<BackupPlace> {
    Some(completed(
        cluster,
        &serde_json::from_str(&status.place).ok()?,
    ))
}

/// Completes the location of a backup store that was recorded in a status, so that nodes can use
/// it. The status omits the query strings of URLs, because they may hold secrets. This function
/// takes them from the spec, unless the spec now has another location.
pub(crate) fn completed(cluster: &Cluster, recorded: &BackupPlace) -> BackupPlace {
    let recorded = recorded.public();
    match place_with(cluster, &recorded.store, String::new()) {
        Ok(now) if now.public().provider == recorded.provider => BackupPlace {
            provider: now.provider,
            ..recorded
        },
        _ => recorded,
    }
}

/// The location of a backup. Until the cleanup has ended, this is where the backup began.
/// Afterwards it is the location in the spec, because administrators may move their backups.
pub(crate) fn place_of(
    cluster: &Cluster,
    observed: &Observed,
    status: &DynomiteBackupStatus,
) -> Result<BackupPlace, NoPlace> {
    let now = place(cluster, observed, &status.store)?;
    Ok(match begun_in(cluster, status) {
        Some(begun) => BackupPlace {
            credentials: now.credentials,
            proxy: now.proxy,
            ..begun
        },
        None => now,
    })
}

/// The error for a running backup if the location of its backup store has been changed in the spec.
/// Continuing would split the backup over both locations.
pub(crate) fn moved(cluster: &Cluster, status: &DynomiteBackupStatus) -> Option<String> {
    let begun = begun_in(cluster, status)?;
    let now = place_with(cluster, &status.store, String::new()).ok()?;
    // Compare only the provider and the prefix, because a changed proxy does not change the
    // location.
    ((now.provider, now.prefix) != (begun.provider, begun.prefix)).then(|| {
        format!(
            "store {} of spec.backup.stores was changed since the backup began in {}: create \
             another DynomiteBackup",
            status.store, status.location
        )
    })
}

/// The directory of a backup store that holds this ring's own backups and archived writes.
pub(crate) fn own_ring(cluster: &Cluster, place: &BackupPlace) -> Result<Place, LayoutError> {
    let id = &cluster.id;
    Place::new(&place.prefix, &id.namespace, &id.name, &id.uid)
}

/// The object key prefix of the backups of `source`. Without `source`, the prefix covers all rings
/// that have had this ring's namespace and name.
pub(crate) fn source_prefix(
    cluster: &Cluster,
    place: &BackupPlace,
    source: Option<&SourceCluster>,
) -> String {
    let namespace = source.and_then(|source| source.namespace.as_ref());
    let name = source.map_or(&cluster.id.name, |source| &source.name);
    let rings = rings_prefix(place, namespace.unwrap_or(&cluster.id.namespace), name);
    match source.and_then(|source| source.uid.as_ref()) {
        Some(uid) => format!("{rings}{uid}/"),
        None => rings,
    }
}

/// The name of the backup store that a restore reads. This is the store in the restore's spec, or
/// else the store that holds the requested backup or the archived writes, or else the cluster's
/// first backup store.
pub(crate) fn store_of(
    cluster: &Cluster,
    observed: &Observed,
    restore: &DynomiteRestore,
) -> Result<String, NoPlace> {
    let spec = &restore.spec;
    if let Some(store) = &spec.store {
        return Ok(store.clone());
    }
    let named = spec.from.backup.as_ref();
    let named = named.and_then(|name| observed.backups.get(name)?.status.as_ref());
    if let Some(status) = named.filter(|status| !status.store.is_empty()) {
        return Ok(status.store.clone());
    }
    let backup = cluster.spec.backup.as_ref();
    if let Some(store) = spec.from.time.as_ref().and(cluster.spec.backup_log_store()) {
        return Ok(store.to_owned());
    }
    let first = backup.and_then(|backup| backup.store(None));
    Ok(first.ok_or(NoPlace::NoStores)?.name.clone())
}

/// The backup files that one token must load in a restore, as recorded in the restore's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Pinned {
    /// The recorded location of the files. It is used if the backup store's current location is
    /// unknown.
    pub(crate) place: BackupPlace,
    pub(crate) parts: Vec<RestorePart>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keep: Option<TokenRange>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) databases: Option<RestoredDatabases>,
}
