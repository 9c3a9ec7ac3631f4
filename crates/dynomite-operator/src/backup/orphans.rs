//! Handles the backups and restores of a deleted cluster: removes their finalizers, and marks
//! unfinished ones as failed.

use std::time::Duration;

use dynomite_planner::{AsSeen, Orphaned};
use kube::ResourceExt;
use kube_runtime::events::EventType;

use super::dependents::{Dependent, set_finalizer, write};
use crate::cluster_key::ClusterKey;
use crate::context::Context;
use crate::status::recorder::write_event;

/// The retry delay for writes to the resources of a deleted cluster.
const WRITE_BACKOFF: Duration = Duration::from_secs(5);

/// Removes the finalizers from the resources of a deleted cluster, so that they never block the
/// deletion of their namespace or CRD. If the cluster exists but cannot be decoded, its resources
/// keep their finalizers.
pub async fn release_orphaned<K: Dependent>(ctx: &Context, cluster: &ClusterKey) {
    if ctx.leadership.check().is_err() || !ctx.watches.lacks(cluster) {
        return;
    }
    for held in K::index(&ctx.watches).of_cluster(cluster) {
        let ours = held.finalizers().iter().any(|name| name == K::FINALIZER);
        if held.is_new() {
            let message = format!(
                "there is no DynomiteCluster {} in this namespace: correct spec.cluster, or create it",
                cluster.name
            );
            warn(ctx, &*held, "NoSuchCluster", &message).await;
        }
        if !ours {
            continue;
        }
        if let Some(message) = held.leaves() {
            warn(ctx, &*held, "BackupObjectsLeft", &message).await;
        }
        let (name, uid) = (held.name_any(), held.uid().unwrap_or_default());
        let done = set_finalizer::<K>(ctx, &cluster.namespace, &name, &uid, false, None).await;
        if let Err(error) = done {
            tracing::warn!(%cluster, kind = %K::kind(&()), name, %error, "could not remove the finalizer");
            tokio::time::sleep(WRITE_BACKOFF).await;
            ctx.watches.wake(Some(cluster.clone()));
        }
    }
}

async fn warn<K: Dependent>(ctx: &Context, about: &K, reason: &str, message: &str) {
    let about = about.object_ref(&());
    write_event(ctx, &about, EventType::Warning, reason, message).await;
}

/// Marks the unfinished backups or restores of a cluster that does not exist as failed. Returns the
/// delay after which to requeue.
pub async fn fail_orphaned<K: Dependent>(ctx: &Context, cluster: &ClusterKey) -> Option<Duration> {
    if ctx.leadership.check().is_err() || !ctx.watches.lacks(cluster) {
        return None;
    }
    let (now, mut pauses) = (ctx.now(), Vec::new());
    for held in K::index(&ctx.watches).of_cluster(cluster) {
        match held.orphaned(now) {
            Orphaned::Stays => {}
            Orphaned::Waits(until) => pauses.push(until.duration_since(now).unsigned_abs()),
            Orphaned::Fails(status) => {
                let seen = AsSeen::of(held.meta());
                if let Err(error) = write::<K>(ctx, &cluster.namespace, &seen, &status).await {
                    tracing::warn!(%cluster, name = seen.name, %error, "could not mark an orphaned object as failed");
                    pauses.push(WRITE_BACKOFF);
                }
            }
        }
    }
    pauses.into_iter().min()
}
