//! Writes the status if it has changed, then the Events for the change.
//!
//! If the status cannot be written, the plan's actions have run already and the nodes keep serving.
//! No Event is written. The reconcile fails, and `error_policy` repeats it with backoff.

use std::time::Duration;

use dynomite_api::annotations::FIELD_MANAGER;
use dynomite_api::crd::{DynomiteCluster, DynomiteClusterStatus};
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use kube_runtime::events::EventType;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api_errors::{is_conflict, is_not_found};
use crate::context::Context;
use crate::leadership::NotLeader;
use crate::status_events::{self, StatusEvent};
use crate::watch_cache::ClusterKey;
use crate::write_event::write_event;

#[derive(Debug, thiserror::Error)]
pub enum PublishError {
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    #[error("{0}")]
    Api(#[from] kube::Error),
    #[error("the status cannot be written as JSON: {0}")]
    Json(#[from] serde_json::Error),
}

/// The least time between minor status updates. While a ring starts, every reconcile
/// changes something, and each write costs the API server and the reconcile.
const SMALL_NEWS: Duration = Duration::from_secs(1);

/// Writes `status` if it differs from the resource's; returns whether it wrote.
///
/// `written` is the time of the last write. Shortly after it only urgent changes are
/// written; a later reconcile writes the rest.
pub async fn publish(
    ctx: &Context,
    written: &mut Option<Instant>,
    resource: &DynomiteCluster,
    status: &DynomiteClusterStatus,
) -> Result<bool, PublishError> {
    if let Some(key) = ClusterKey::of_self(resource) {
        ctx.metrics.cluster(&key, status);
    }
    let old = resource.status.clone().unwrap_or_default();
    if same(&old, status)? {
        return Ok(false);
    }
    let now = Instant::now();
    let just_written = written.is_some_and(|at| now.duration_since(at) < SMALL_NEWS);
    if just_written && !is_urgent(&old, status) {
        return Ok(false);
    }
    ctx.leadership.check()?;
    *written = Some(now);
    let name = resource.name_any();
    let namespace = resource.namespace().unwrap_or_default();
    let api: Api<DynomiteCluster> = ctx.api(&namespace);
    // With the UID a successor of the same name cannot be given a foreign status.
    let change = json!({
        "apiVersion": DynomiteCluster::api_version(&()),
        "kind": DynomiteCluster::kind(&()),
        "metadata": {"name": name, "uid": resource.uid()},
        "status": status,
    });
    let parameters = PatchParams::apply(FIELD_MANAGER).force();
    match api
        .patch_status(&name, &parameters, &Patch::Apply(&change))
        .await
    {
        Ok(written) => {
            ctx.watches.clusters.absorb(written);
        }
        // The resource was deleted or replaced.
        Err(error) if is_not_found(&error) || is_conflict(&error) => return Ok(false),
        Err(error) => return Err(error.into()),
    }
    for event in status_events::changes(&old, status) {
        tell(ctx, resource, &event).await;
    }
    Ok(true)
}

/// Whether something changed that somebody may wait for: a condition, the
/// phase, how many nodes are ready, or the generation that was seen. A cluster
/// that settles changes one of them with its last step.
fn is_urgent(old: &DynomiteClusterStatus, new: &DynomiteClusterStatus) -> bool {
    fn heads(status: &DynomiteClusterStatus) -> impl PartialEq {
        let conditions: Vec<(String, String)> = status
            .conditions
            .iter()
            .map(|c| (c.type_.clone(), c.status.clone()))
            .collect();
        (
            conditions,
            status.phase,
            status.nodes.clone(),
            status.racks_ready.clone(),
            status.observed_generation,
            status.served_since.clone(),
            status.plan.is_empty(),
        )
    }
    heads(old) != heads(new)
}

/// Whether two statuses say the same, compared as they are written.
fn same(a: &DynomiteClusterStatus, b: &DynomiteClusterStatus) -> Result<bool, serde_json::Error> {
    let written = |status| -> Result<Value, serde_json::Error> { serde_json::to_value(status) };
    Ok(a == b || written(a)? == written(b)?)
}

async fn tell(ctx: &Context, resource: &DynomiteCluster, event: &StatusEvent) {
    let type_ = if event.warns() {
        EventType::Warning
    } else {
        EventType::Normal
    };
    let about = resource.object_ref(&());
    write_event(ctx, &about, type_, &event.reason.name(), &event.message).await;
}
