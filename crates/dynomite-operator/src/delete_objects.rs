//! Deletes objects. Every deletion names the UID that was observed.

use dynomite_planner::ObjectKind;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Api, DeleteParams, Preconditions};

use crate::api_errors::is_not_found;
use crate::apply::ApplyError;
use crate::context::{Context, Memory, Namespaced};
use crate::watch_cache::Index;

/// The parameters that delete only the object with this UID and, if given, this version.
pub(crate) fn only(uid: &str, version: Option<&String>) -> DeleteParams {
    DeleteParams::default().preconditions(Preconditions {
        uid: Some(uid.to_owned()),
        resource_version: version.cloned(),
    })
}

pub(crate) async fn delete_kind(
    ctx: &Context,
    memory: &mut Memory,
    namespace: &str,
    kind: ObjectKind,
    name: &str,
    seen: DeleteParams,
) -> Result<(), ApplyError> {
    let watches = &ctx.watches;
    match kind {
        ObjectKind::StatefulSet => {
            delete(ctx, namespace, name, seen, Some(&watches.stateful_sets)).await
        }
        ObjectKind::Service => delete(ctx, namespace, name, seen, Some(&watches.services)).await,
        ObjectKind::ConfigMap => {
            delete(ctx, namespace, name, seen, Some(&watches.config_maps)).await
        }
        ObjectKind::PodDisruptionBudget => {
            delete(ctx, namespace, name, seen, Some(&watches.budgets)).await
        }
        ObjectKind::PersistentVolumeClaim => {
            delete(ctx, namespace, name, seen, Some(&watches.claims)).await
        }
        ObjectKind::Pod => delete(ctx, namespace, name, seen, Some(&watches.pods)).await,
        ObjectKind::DynomiteBackup => {
            delete(ctx, namespace, name, seen, Some(&watches.backups)).await
        }
        ObjectKind::DynomiteRestore => {
            delete(ctx, namespace, name, seen, Some(&watches.restores)).await
        }
        ObjectKind::Secret => {
            memory.secrets = None;
            delete::<Secret>(ctx, namespace, name, seen, None).await
        }
    }
}

/// Deletes an object, subject to the preconditions in `parameters`.
pub(crate) async fn delete<K: Namespaced>(
    ctx: &Context,
    namespace: &str,
    name: &str,
    parameters: DeleteParams,
    index: Option<&Index<K>>,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let api: Api<K> = ctx.api(namespace);
    let leaving = match api.delete(name, &parameters).await {
        // If the object is gone already, the answer is a Status or the object's last state.
        Ok(answer) => answer
            .left()
            .filter(|it| it.meta().deletion_timestamp.is_some()),
        Err(error) if is_not_found(&error) => None,
        Err(error) => return Err(ApplyError::of_write(error)),
    };
    let uid = parameters.preconditions.and_then(|seen| seen.uid);
    match (index, leaving) {
        (Some(index), Some(leaving)) => index.absorb(leaving),
        (Some(index), None) => index.forget(namespace, name, &uid.unwrap_or_default()),
        (None, _) => {}
    }
    Ok(())
}
