//! Evicts running pods, and resizes them in place.

use dynomite_api::annotations::ANNOTATION_RESOURCES;
use dynomite_planner::{ByContainer, ObjectKind, ResizeRefused, Resources};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, Patch, PatchParams, PostParams};
use serde_json::json;

use super::objects::{delete_kind, only};
use crate::api::errors::{describe, is_conflict, is_final};
use crate::api::patch_parameters;
use crate::apply_error::ApplyError;
use crate::context::Context;
use crate::memory::Memory;

/// Evicts the pod that the plan observed. A refusal by a PodDisruptionBudget is recorded, so that
/// the planner waits.
///
/// An operator whose Role lacks `pods/eviction` deletes the pod instead.
pub async fn evict(
    ctx: &Context,
    memory: &mut Memory,
    namespace: &str,
    (name, uid): (&str, &str),
    resource_version: Option<&String>,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let api: Api<Pod> = ctx.api(namespace);
    // Keep the preconditions. A StatefulSet reuses pod names, so an eviction by name alone could
    // remove the replacement of the pod that the plan observed. With them, the API server answers
    // 409 instead. kube's `Api::evict` sends no preconditions by default: do not switch to it
    // without passing `only(uid, resource_version)` as `EvictParams::delete_options`.
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": {"name": name, "namespace": namespace},
        "deleteOptions": {"preconditions": {"uid": uid, "resourceVersion": resource_version}},
    });
    let parameters = PostParams::default();
    let answer = api
        .create_subresource::<_, serde_json::Value>("eviction", name, &parameters, &eviction)
        .await;
    let status = match answer {
        Ok(_) => {
            memory.tried.note_eviction(name, uid, Ok(()), ctx.now());
            return Ok(());
        }
        Err(kube::Error::Api(status)) => status,
        Err(error) => return Err(error.into()),
    };
    let why = match status.code {
        404 | 409 => return Err(ApplyError::Outdated),
        429 if status.message.contains("disruption budget") => {
            "the disruption budget of its token allows no further eviction now, as when a Kubernetes \
             node is drained at the same time; the pod is evicted once the other replica is ready again"
        }
        500 if status.message.contains("more than one") => {
            "more than one PodDisruptionBudget selects this pod, and Kubernetes evicts no such \
             pod. The ring has its own for each token: delete the other one (kubectl get pdb)"
        }
        // Delete the pod instead, because the operator may not evict. That happens if the operator
        // was upgraded but its Role was not.
        403 if status.message.contains("pods/eviction") => {
            let seen = only(uid, resource_version);
            return delete_kind(ctx, memory, namespace, ObjectKind::Pod, name, seen).await;
        }
        _ => return Err(kube::Error::Api(status).into()),
    };
    memory.tried.note_eviction(name, uid, Err(why), ctx.now());
    Err(ApplyError::Outdated)
}

/// Resizes a running pod in place, and then records the pod template's resources in an annotation
/// of the pod. A permanent refusal is remembered, so that the planner stops trying that resize.
pub async fn resize(
    ctx: &Context,
    memory: &mut Memory,
    namespace: &str,
    pod: &str,
    uid: &str,
    (resources, said): (&Resources, &str),
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let list = |of: &ByContainer| -> Vec<serde_json::Value> {
        of.iter()
            .map(|(name, resources)| json!({"name": name, "resources": resources}))
            .collect()
    };
    // The UID keeps the patch from changing a replacement pod of the same name.
    let change = json!({
        "metadata": {"uid": uid},
        "spec": {"initContainers": list(&resources.init), "containers": list(&resources.main)},
    });
    let api: Api<Pod> = ctx.api(namespace);
    let parameters = patch_parameters();
    let patch = Patch::Strategic(&change);
    match api
        .patch_subresource("resize", pod, &parameters, &patch)
        .await
    {
        Ok(_) => note_said(ctx, &api, pod, uid, said).await,
        Err(error) if is_conflict(&error) => Err(ApplyError::Outdated),
        Err(error) => {
            if is_final(&error) {
                let refused = ResizeRefused {
                    pod_uid: uid.to_owned(),
                    resources: resources.digest(),
                    why: describe(&error).message,
                };
                memory.resizes_refused.insert(pod.to_owned(), refused);
            }
            Err(error.into())
        }
    }
}

/// Records the pod template's resources in an annotation of the pod. The operator then leaves the
/// pod alone if somebody else resizes it later. Until this write succeeds, the operator repeats its
/// resize.
async fn note_said(
    ctx: &Context,
    api: &Api<Pod>,
    pod: &str,
    uid: &str,
    said: &str,
) -> Result<(), ApplyError> {
    let change = json!({
        "metadata": {"uid": uid, "annotations": {ANNOTATION_RESOURCES: said}},
    });
    let patch = Patch::Merge(&change);
    let written = api.patch(pod, &PatchParams::default(), &patch).await;
    let written = written.map_err(ApplyError::of_write)?;
    ctx.watches.pods.absorb(written);
    Ok(())
}
