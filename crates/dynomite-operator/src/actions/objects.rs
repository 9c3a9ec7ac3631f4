//! Applies and deletes a ring's objects, and records the fields that other controllers or users
//! change. Every deletion has the observed UID as a precondition.

use dynomite_api::annotations::{ANNOTATION_APPLIED_HASH, FIELD_MANAGER};
use dynomite_planner::{
    Action, Cluster, FieldDifference, Object, ObjectKind, Planned, differences,
};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Api, DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Resource, ResourceExt};
use serde::Serialize;
use tokio::time::Instant;

use crate::api::errors::is_not_found;
use crate::api::{Namespaced, at_once};
use crate::apply_error::ApplyError;
use crate::context::Context;
use crate::memory::Memory;
use crate::observation::name_owners::{Holder, holder, watched};
use crate::watch::cache::Index;

/// The fields of our object that other controllers or users have changed.
#[derive(Default)]
struct Changed {
    /// Fields that were changed since our last apply.
    before: Vec<FieldDifference>,
    /// Fields that were changed during our own write, as by a mutating admission policy.
    always: Vec<FieldDifference>,
}

/// The digest of the object as we last applied it.
fn said<K: Resource>(object: &K) -> Option<&String> {
    object.annotations().get(ANNOTATION_APPLIED_HASH)
}

pub async fn apply_all(
    ctx: &Context,
    memory: &mut Memory,
    cluster: &Cluster,
    group: &[Planned],
) -> Vec<Result<(), ApplyError>> {
    let namespace = cluster.id.namespace.as_str();
    let makes = |planned: &Planned| match &planned.action {
        Action::Apply(o) => watched(ctx, namespace, o.kind(), o.name()).is_none(),
        _ => false,
    };
    // Lock the namespace before creating objects, because two rings may want the same names. One
    // ring then creates all its objects first, so neither ring ends up with half of them.
    let _turn = if group.iter().any(makes) {
        Some(ctx.turn_to_make(namespace).await)
    } else {
        None
    };
    let mut work = Vec::new();
    for planned in group {
        let apply = async move {
            let Action::Apply(object) = &planned.action else {
                return (Ok(Changed::default()), None);
            };
            match holder(ctx, cluster, object).await {
                Ok(Holder::Nobody) => (apply_object(ctx, namespace, object, None).await, None),
                Ok(Holder::Us(uid)) => (apply_object(ctx, namespace, object, uid).await, None),
                Ok(Holder::Stranger(stranger)) => (Err(ApplyError::Outdated), Some(*stranger)),
                Err(error) => (Err(error.into()), None),
            }
        };
        work.push(apply.boxed());
    }
    let results: Vec<(Result<Changed, ApplyError>, Option<Object>)> = at_once(work).await;
    let now = Instant::now();
    let mut outcomes = Vec::new();
    for (planned, (result, stranger)) in group.iter().zip(results) {
        if let Action::Apply(object) = &planned.action {
            let name = (object.kind(), object.name().to_owned());
            match stranger {
                Some(stranger) => drop(memory.strangers.insert(name, (now, stranger))),
                None if result.is_ok() => drop(memory.strangers.remove(&name)),
                None => {}
            }
        }
        outcomes.push(result.and_then(|changed| {
            let (target, now) = (planned.action.target(), ctx.now());
            let undone = !changed.always.is_empty();
            let replies = &mut memory.tried;
            replies.note_contested(&target, changed.before, false, now);
            replies.note_contested(&target, changed.always, true, now);
            // Treat the write as outdated, because an admission policy has undone a part of it. The
            // next reconcile leaves that field alone and reports it.
            if undone {
                Err(ApplyError::Outdated)
            } else {
                Ok(())
            }
        }));
    }
    outcomes
}

/// Applies `object` to the existing object with this UID. Without a UID, creates the object.
async fn apply_object(
    ctx: &Context,
    namespace: &str,
    object: &Object,
    uid: Option<String>,
) -> Result<Changed, ApplyError> {
    let watches = &ctx.watches;
    match object.clone() {
        Object::StatefulSet(o) => patch(ctx, namespace, o, uid, &watches.stateful_sets).await,
        Object::Service(o) => patch(ctx, namespace, o, uid, &watches.services).await,
        Object::ConfigMap(o) => patch(ctx, namespace, o, uid, &watches.config_maps).await,
        Object::PodDisruptionBudget(o) => patch(ctx, namespace, o, uid, &watches.budgets).await,
        Object::PersistentVolumeClaim(o) => patch(ctx, namespace, o, uid, &watches.claims).await,
    }
}

/// Writes the object with server-side apply. The response goes into the cache, so that the next
/// reconcile sees this write. The apply is forced only if the object was observed to be ours.
/// Otherwise the API server reports a conflict.
async fn patch<K: Namespaced + Serialize>(
    ctx: &Context,
    namespace: &str,
    mut object: K,
    uid: Option<String>,
    index: &Index<K>,
) -> Result<Changed, ApplyError> {
    ctx.leadership.check()?;
    let api: Api<K> = ctx.api(namespace);
    let mut parameters = PatchParams::apply(FIELD_MANAGER);
    parameters.force = uid.is_some();
    object.meta_mut().uid = uid;
    let mut changed = Changed::default();
    let before = index.get(namespace, &object.name_any());
    if let Some(before) = before.filter(|before| said(before.as_ref()) == said(&object)) {
        changed.before = differences(&object, before.as_ref());
    }
    let applied = api
        .patch(&object.name_any(), &parameters, &Patch::Apply(&object))
        .await;
    let written = applied.map_err(ApplyError::of_write)?;
    // The resource version was only a precondition. Clear it, so that it does not count as a field
    // that somebody else has changed.
    object.meta_mut().resource_version = None;
    changed.always = differences(&object, &written);
    index.absorb(written);
    Ok(changed)
}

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
            memory.certificates.forget_secrets();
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
        // Keep the returned object only if it is still terminating. If it is gone already, the API
        // server returns a Status or the object's last state.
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
