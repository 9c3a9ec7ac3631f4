//! Writes the status if it has changed, then the Events for the change.
//!
//! If the status cannot be written, the plan's actions have run already and the nodes keep serving.
//! The reconcile fails, and `error_policy` retries it with backoff. An Event reports the failure
//! only if the API server has rejected the status permanently.

pub mod events;
pub mod recorder;

use std::time::Duration;

use dynomite_api::annotations::FIELD_MANAGER;
use dynomite_api::crd::{DynomiteCluster, DynomiteClusterStatus};
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use kube_runtime::events::EventType;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::errors::{describe, is_conflict, is_final, is_not_found};
use crate::api::{Namespaced, patch_parameters};
use crate::cluster_key::ClusterKey;
use crate::context::Context;
use crate::leadership::NotLeader;
use events::{EventReason, StatusEvent};
use recorder::write_event;

#[derive(Debug, thiserror::Error)]
pub enum PublishError {
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    #[error("{0}")]
    Api(#[from] kube::Error),
    #[error("the status cannot be written as JSON: {0}")]
    Json(#[from] serde_json::Error),
}

/// The shortest time between status writes that are not urgent. While a ring starts, every
/// reconcile changes something, and each write loads the API server and slows the reconcile.
const MINOR_STATUS_UPDATE_INTERVAL: Duration = Duration::from_secs(1);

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
    let just_written =
        written.is_some_and(|at| now.duration_since(at) < MINOR_STATUS_UPDATE_INTERVAL);
    if just_written && !is_urgent(&old, status) {
        return Ok(false);
    }
    ctx.leadership.check()?;
    *written = Some(now);
    let api: Api<DynomiteCluster> = ctx.api(&resource.namespace().unwrap_or_default());
    // The UID keeps this status from being written to a recreated cluster of the same name.
    let metadata = json!({"name": resource.name_any(), "uid": resource.uid()});
    let version = resource.resource_version().unwrap_or_default();
    match Box::pin(set_status(&api, metadata, &version, json!(status))).await {
        Ok(written) => {
            ctx.watches.clusters.absorb(written);
        }
        // This is no error, because the resource was deleted or replaced.
        Err(error) if is_not_found(&error) || is_conflict(&error) => return Ok(false),
        Err(error) => {
            if is_final(&error) {
                tell(ctx, resource, &refusal(&error)).await;
            }
            return Err(error.into());
        }
    }
    for event in events::changes(&old, status) {
        tell(ctx, resource, &event).await;
    }
    Ok(true)
}

fn refusal(error: &kube::Error) -> StatusEvent {
    let message = format!(
        "the status is outdated, because the API server refuses to change it. Check that the CRDs and the RBAC permissions match this operator's release: {}",
        describe(error).message
    );
    StatusEvent {
        is_planned: false,
        reason: EventReason::Stalled,
        message,
    }
}

/// Sets `status` as the entire status of the object in `metadata`, which was observed at resource
/// version `version`.
///
/// Server-side apply cannot remove a field that another manager owns, as after `kubectl edit`. Such
/// a field stays, or makes every apply invalid. In both cases this function replaces the whole
/// status with a JSON patch.
pub(crate) async fn set_status<K: Namespaced + Serialize>(
    api: &Api<K>,
    metadata: Value,
    version: &str,
    status: Value,
) -> Result<K, kube::Error> {
    let name = metadata["name"].as_str().unwrap_or_default();
    let apply = Patch::Apply(json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "metadata": metadata,
        "status": status,
    }));
    let applied = api
        .patch_status(name, &PatchParams::apply(FIELD_MANAGER).force(), &apply)
        .await;
    let version = match &applied {
        Ok(written) if has_surplus(&json!(written)["status"], &status) => {
            json!(written.resource_version())
        }
        Err(kube::Error::Api(refusal)) if refusal.code == 422 => json!(version),
        _ => return applied,
    };
    tracing::info!(kind = %K::kind(&()), name, "replacing a status that an apply could not set");
    let operations = serde_json::from_value(json!([
        {"op": "replace", "path": "/metadata/resourceVersion", "value": version},
        {"op": "add", "path": "/status", "value": status},
    ]));
    let replace = Patch::<()>::Json(operations.map_err(kube::Error::SerdeError)?);
    match api.patch_status(name, &patch_parameters(), &replace).await {
        // The apply succeeded, so report success. Otherwise the caller would not write the Events
        // for that change.
        Err(_) if applied.is_ok() => applied,
        replaced => replaced,
    }
}

/// Whether `written` has a field or an item that `wanted` lacks.
fn has_surplus(written: &Value, wanted: &Value) -> bool {
    match written {
        Value::Null => false,
        _ if wanted.is_null() => true,
        Value::Object(fields) => fields.iter().any(|(key, it)| has_surplus(it, &wanted[key])),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .any(|(at, it)| has_surplus(it, &wanted[at])),
        _ => false,
    }
}

/// Whether something changed that a user or a tool may wait for: a condition, the phase, the number
/// of ready nodes, or the observed generation. The last step before a cluster settles always
/// changes one of them, so the final status is not delayed.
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
            status.lost_writes.clone(),
        )
    }
    heads(old) != heads(new)
}

/// Whether two statuses are equal once serialised.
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
