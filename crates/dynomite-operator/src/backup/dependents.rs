//! Writes the status, annotations and finalizer of backup and restore resources. Each write applies
//! only to the observed version, and fails with [`ApplyError::Outdated`] if the object has changed.

use std::collections::BTreeMap;

use dynomite_api::annotations::BACKUP_FINALIZER;
use dynomite_api::crd::{BackupDeletionPolicy, DynomiteBackup, DynomiteRestore, RESTORE_FINALIZER};
use dynomite_planner::{
    Action, AsSeen, Orphaned, Violations, blocked_by_spec, orphaned_backup, orphaned_restore,
};
use jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, Patch, PatchParams};
use serde::Serialize;
use serde_json::json;

use crate::api::errors::is_not_found;
use crate::api::{Namespaced, post_parameters};
use crate::apply_error::ApplyError;
use crate::cluster_key::ClusterKey;
use crate::context::Context;
use crate::status::set_status;
use crate::watch::Watches;
use crate::watch::cache::Index;

/// A backup or restore resource. It is watched, refers to a cluster, and carries the operator's
/// finalizer.
pub trait Dependent: Namespaced + Serialize + Send + Sync + 'static {
    const FINALIZER: &'static str;

    fn index(watches: &Watches) -> &Index<Self>;

    fn cluster(&self) -> &str;

    fn is_new(&self) -> bool;

    /// A warning that backup data will stay in the backup store, because this resource's cluster is
    /// already gone.
    fn leaves(&self) -> Option<String>;

    /// The resource's next state while its cluster does not exist.
    fn orphaned(&self, now: Timestamp) -> Orphaned<impl Serialize + Send + Sync>;
}

/// Caches the result of a patch. Fails with [`ApplyError::Outdated`] if the resource is gone or has
/// changed.
fn patched<K: Dependent>(ctx: &Context, result: Result<K, kube::Error>) -> Result<(), ApplyError> {
    match result {
        Ok(written) => K::index(&ctx.watches).absorb(written),
        Err(error) if is_not_found(&error) => return Err(ApplyError::Outdated),
        Err(error) => return Err(ApplyError::of_write(error)),
    }
    Ok(())
}

/// Creates the resource. An existing resource of the same name and cluster counts as
/// success.
///
/// # Errors
/// [`ApplyError::Taken`] if the name belongs to another cluster, or an API error.
pub async fn make<K: Dependent>(ctx: &Context, wanted: &K) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let api = ctx.api::<K>(&wanted.namespace().unwrap_or_default());
    match api.create(&post_parameters(), wanted).await {
        Ok(made) => {
            K::index(&ctx.watches).absorb(made);
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
            let name = wanted.name_any();
            let there = api.get(&name).await?;
            if there.cluster() != wanted.cluster() {
                let (kind, of) = (K::kind(&()), there.cluster());
                return Err(ApplyError::Taken(format!(
                    "{kind} {name} belongs to cluster {of}: delete it when it has ended and nobody \
                     needs it, or choose another name"
                )));
            }
            K::index(&ctx.watches).absorb(there);
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

/// Writes a status, but only to the observed version: the status was derived from that
/// version, and the next reconcile acts on it.
pub async fn write<K: Dependent>(
    ctx: &Context,
    namespace: &str,
    seen: &AsSeen,
    status: &impl Serialize,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let metadata = json!({"name": seen.name, "uid": seen.uid, "resourceVersion": seen.version});
    let api: Api<K> = ctx.api(namespace);
    patched(
        ctx,
        Box::pin(set_status(&api, metadata, &seen.version, json!(status))).await,
    )
}

/// Adds annotations to the resource with this UID; other annotations stay.
pub async fn annotate<K: Dependent>(
    ctx: &Context,
    namespace: &str,
    name: &str,
    uid: &str,
    annotations: &BTreeMap<String, String>,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let held = K::index(&ctx.watches).get_exactly(namespace, name, uid);
    let held = held.ok_or(ApplyError::Outdated)?;
    let change = json!({"metadata": {
        "resourceVersion": held.resource_version(),
        "annotations": annotations,
    }});
    let patch = Patch::Merge(&change);
    let api: Api<K> = ctx.api(namespace);
    patched(ctx, api.patch(name, &PatchParams::default(), &patch).await)
}

/// Sets or removes the finalizer of the resource with this UID. An optional annotation is set in
/// the same write, so that a crash cannot separate the two.
pub async fn set_finalizer<K: Dependent>(
    ctx: &Context,
    namespace: &str,
    name: &str,
    uid: &str,
    present: bool,
    annotation: Option<(&str, &str)>,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let held = K::index(&ctx.watches).get_exactly(namespace, name, uid);
    let held = held.ok_or(ApplyError::Outdated)?;
    let finalizer = (K::FINALIZER, present);
    let written = finalize(&ctx.api::<K>(namespace), &*held, finalizer, annotation).await?;
    if let Some(written) = written {
        K::index(&ctx.watches).absorb(written);
    }
    Ok(())
}

/// Sets or removes a finalizer on the observed version, with an optional annotation.
/// Returns the object if it still exists.
pub(crate) async fn finalize<K: Namespaced>(
    api: &Api<K>,
    seen: &K,
    (finalizer, present): (&str, bool),
    annotation: Option<(&str, &str)>,
) -> Result<Option<K>, ApplyError> {
    let mut finalizers: Vec<String> = seen.finalizers().to_vec();
    finalizers.retain(|name| name != finalizer);
    if present {
        finalizers.push(finalizer.to_owned());
    }
    // Send the resource version, because the patch replaces the whole list and could otherwise drop
    // a finalizer that another controller has just added.
    let mut change = json!({"metadata": {
        "resourceVersion": seen.resource_version(),
        "finalizers": finalizers,
    }});
    if let Some((name, value)) = annotation {
        change["metadata"]["annotations"] = json!({name: value});
    }
    let parameters = PatchParams::default();
    match api
        .patch(&seen.name_any(), &parameters, &Patch::Merge(&change))
        .await
    {
        Ok(written) => {
            let stays = written.meta().deletion_timestamp.is_none() || present;
            Ok(stays.then_some(written))
        }
        Err(error) if is_not_found(&error) && !present => Ok(None),
        Err(error) => Err(ApplyError::of_write(error)),
    }
}

fn blocked(ctx: &Context, cluster: &ClusterKey, why: &str, now: Timestamp) -> Vec<Action> {
    let backups = ctx.watches.backups.of_cluster(cluster);
    let restores = ctx.watches.restores.of_cluster(cluster);
    let backups = backups.iter().map(AsRef::as_ref);
    blocked_by_spec(backups, restores.iter().map(AsRef::as_ref), why, now)
}

/// Whether any backup or restore of a cluster has yet to begin.
pub fn any_pending(ctx: &Context, cluster: &ClusterKey) -> bool {
    !blocked(ctx, cluster, "", Timestamp::MAX).is_empty()
}

/// Records in the status of new backups and restores that they are blocked, because the spec of
/// their cluster is invalid.
pub async fn block(ctx: &Context, cluster: &ClusterKey, violations: &Violations) {
    let why = format!("the spec of the DynomiteCluster is invalid: {violations}");
    let namespace = &cluster.namespace;
    for action in blocked(ctx, cluster, &why, ctx.now()) {
        let written = match &action {
            Action::WriteBackup { seen, status } => {
                write::<DynomiteBackup>(ctx, namespace, seen, status).await
            }
            Action::WriteRestore { seen, status } => {
                write::<DynomiteRestore>(ctx, namespace, seen, status).await
            }
            _ => Ok(()),
        };
        if let Err(error) = written {
            tracing::warn!(%cluster, object = action.target(), %error, "could not mark an object as blocked");
        }
    }
}

impl Dependent for DynomiteBackup {
    const FINALIZER: &'static str = BACKUP_FINALIZER;

    fn index(watches: &Watches) -> &Index<Self> {
        &watches.backups
    }

    fn cluster(&self) -> &str {
        &self.spec.cluster
    }

    fn is_new(&self) -> bool {
        self.status.is_none()
    }

    fn orphaned(&self, now: Timestamp) -> Orphaned<impl Serialize + Send + Sync> {
        orphaned_backup(self, now)
    }

    fn leaves(&self) -> Option<String> {
        let status = self.status.as_ref()?;
        let goes = self.spec.deletion_policy == BackupDeletionPolicy::Delete;
        (goes && !status.directory.is_empty()).then(|| {
            format!(
                "its cluster is gone, and with it the credentials for the store: {} stays there when this object is \
                 deleted",
                status.directory
            )
        })
    }
}

impl Dependent for DynomiteRestore {
    const FINALIZER: &'static str = RESTORE_FINALIZER;

    fn index(watches: &Watches) -> &Index<Self> {
        &watches.restores
    }

    fn cluster(&self) -> &str {
        &self.spec.cluster
    }

    fn is_new(&self) -> bool {
        self.status.is_none()
    }

    fn orphaned(&self, now: Timestamp) -> Orphaned<impl Serialize + Send + Sync> {
        orphaned_restore(self, now)
    }

    fn leaves(&self) -> Option<String> {
        None
    }
}
