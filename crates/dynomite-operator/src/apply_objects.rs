//! Applies a ring's objects, and records the fields that others change.

use dynomite_api::annotations::{ANNOTATION_APPLIED_HASH, FIELD_MANAGER};
use dynomite_planner::{Action, Cluster, FieldDifference, Object, Planned, differences};
use futures::FutureExt;
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use serde::Serialize;
use tokio::time::Instant;

use crate::apply::{ApplyError, at_once};
use crate::context::{Context, Memory, Namespaced};
use crate::look_up_name_owners::{Holder, holder, watched};
use crate::watch_cache::Index;

/// The fields of our object that others have changed.
#[derive(Default)]
struct Changed {
    /// Fields that somebody changed since.
    before: Vec<FieldDifference>,
    /// Fields that were changed in the same write, as a policy does.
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
    // Two rings may want the same names. The lock lets one ring create all its objects
    // first, so that neither ends with half of them.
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
            // The next reconcile leaves the field alone and reports it.
            if undone {
                Err(ApplyError::Outdated)
            } else {
                Ok(())
            }
        }));
    }
    outcomes
}

/// Applies to the object with this UID; without a UID, creates the object.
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

/// Server-side apply. The answer goes into the index, so that the next reconcile sees
/// this write. Force is used only for objects observed to be ours; otherwise the API
/// server reports a conflict.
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
    changed.always = differences(&object, &written);
    index.absorb(written);
    Ok(changed)
}
