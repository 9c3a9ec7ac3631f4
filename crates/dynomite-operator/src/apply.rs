//! Carries out a plan's actions and makes no decisions.
//!
//! Every write first checks leadership, and every delete names the observed UID. So a
//! slow or deposed operator destroys nothing.

use std::fmt::Debug;
use std::sync::Arc;

use dynomite_api::annotations::{ANNOTATION_BEGUN, FIELD_MANAGER, FINALIZER};
use dynomite_api::contract::{BackupPlace, CallAnswer, NodeDesired};
use dynomite_api::crd::{DynomiteBackup, DynomiteCluster, DynomiteRestore};
use dynomite_planner::{
    Action, Cluster, EventKind, Failure, ObjectKind, Outcome, Planned, StepName, told,
};
use dynomite_snapshot::errand::Errand;
use either::Either;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{
    Api, DeleteParams, Patch, PatchParams, PostParams, Preconditions, PropagationPolicy,
};
use kube::core::NamespaceResourceScope;
use kube::{Resource, ResourceExt};
use kube_runtime::events::EventType;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::api_errors::{describe, is_conflict, is_not_found};
use crate::certificate_secrets;
use crate::context::{Context, Memory};
use crate::dependents;
use crate::errands::NodeBucket;
use crate::index::{ClusterKey, Index};
use crate::leadership::NotLeader;
use crate::node_client::{Assigned, NodeClient, NodeError, Target};
use crate::observe::node_client;
use crate::write_event::write_event;
use crate::{access_objects, evict_resize, objects, replacement_check};

/// How many actions of one kind run concurrently for a cluster.
const UNDER_WAY_MAX: usize = 8;

/// Why an action was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// This operator does not lead.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The API server refused.
    #[error("{0}")]
    Api(#[from] kube::Error),
    /// The node refused or could not be reached.
    #[error("{0}")]
    Node(#[from] NodeError),
    /// There is no client or no valid address for the node.
    #[error("{0}")]
    NoClient(String),
    /// A certificate could not be made.
    #[error("{0}")]
    Certificate(#[from] crate::certificates::CertificateError),
    /// The node rejected its desired document, usually because it already holds another.
    /// Repeated rejections reach the status.
    #[error("{0}")]
    Refused(String),
    /// Another object already has the name.
    #[error("{0}")]
    Taken(String),
    /// The object changed since it was observed. The next reconcile plans again.
    #[error("it has changed meanwhile")]
    Outdated,
}

/// The result of applying a plan.
#[derive(Debug, Default)]
pub struct Applied {
    /// The input for the status.
    pub outcome: Outcome,
    /// How many actions were tried.
    pub tried: usize,
    /// Whether the operator lost leadership meanwhile.
    pub deposed: bool,
}

/// Carries out the actions in order. Consecutive applies, and consecutive assignments,
/// run concurrently.
pub async fn apply(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    cluster: &Cluster,
    actions: &[Planned],
) -> Applied {
    let mut applied = Applied::default();
    // The step of the last action, and whether it was done.
    let mut last: Option<(StepName, bool)> = None;
    for group in actions.chunk_by(|a, b| class(&a.action) == class(&b.action)) {
        let results = match class(&group[0].action) {
            Class::Apply => objects::apply_all(ctx, memory, cluster, group).await,
            Class::Assign => assign_all(ctx, memory, group).await,
            Class::Event => tell_all(ctx, memory, resource, group, last).await,
            Class::Other => one_by_one(ctx, memory, resource, cluster, group).await,
        };
        if class(&group[0].action) != Class::Event {
            let done = results.last().is_some_and(Result::is_ok);
            last = group.last().map(|planned| (planned.step, done));
        }
        for (planned, result) in group.iter().zip(results) {
            applied.tried += 1;
            note(ctx, cluster, planned, result, &mut applied);
        }
        if applied.deposed {
            break;
        }
    }
    applied
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Apply,
    Assign,
    Event,
    Other,
}

fn class(action: &Action) -> Class {
    match action {
        Action::Apply(_) => Class::Apply,
        Action::Assign { .. } => Class::Assign,
        Action::Event { .. } => Class::Event,
        _ => Class::Other,
    }
}

/// Logs and counts an action's result. Failures go into the outcome.
fn note(
    ctx: &Context,
    cluster: &Cluster,
    planned: &Planned,
    result: Result<(), ApplyError>,
    applied: &mut Applied,
) {
    let (namespace, name) = (&cluster.id.namespace, &cluster.id.name);
    let target = planned.action.target();
    let step = planned.step.name();
    let (reason, message) = match result {
        Ok(()) => {
            ctx.metrics.acted(step);
            tracing::info!(%namespace, cluster = %name, step, object = %target, why = %planned.why, "carried out an action");
            return;
        }
        Err(ApplyError::NotLeader(_)) => {
            applied.deposed = true;
            return;
        }
        Err(ApplyError::Outdated | ApplyError::Refused(_)) => {
            tracing::debug!(%namespace, cluster = %name, step, object = %target, "skipped an action: the object changed meanwhile");
            return;
        }
        Err(ApplyError::Api(error)) => {
            let described = describe(&error);
            (described.reason, described.message)
        }
        Err(error @ (ApplyError::Node(_) | ApplyError::NoClient(_))) => {
            ("NodeUnreachable".to_owned(), error.to_string())
        }
        // Only a person can help.
        Err(ApplyError::Taken(why)) => ("NameTaken".to_owned(), why),
        Err(error @ ApplyError::Certificate(_)) => {
            ("CertificateNotMade".to_owned(), error.to_string())
        }
    };
    ctx.metrics.call_failed(step, &reason);
    tracing::warn!(%namespace, cluster = %name, step, object = %target, %reason, %message, "an action failed");
    applied.outcome.failures.push(Failure {
        step: planned.step,
        target,
        reason,
        message,
    });
}

async fn assign_all(
    ctx: &Context,
    memory: &mut Memory,
    group: &[Planned],
) -> Vec<Result<(), ApplyError>> {
    let client = node_client(memory);
    let mut work = Vec::new();
    for planned in group {
        let client = client.clone();
        let assign = async move {
            let Action::Assign {
                address, desired, ..
            } = &planned.action
            else {
                return Ok(());
            };
            let client = client.map_err(ApplyError::NoClient)?;
            assign(ctx, &client, address, desired).await
        };
        work.push(assign.boxed());
    }
    let results = at_once(work).await;
    for (planned, result) in group.iter().zip(&results) {
        if let Action::Assign { node, desired, .. } = &planned.action {
            match result {
                Ok(()) => drop(memory.refusals.remove(node)),
                Err(ApplyError::Refused(why)) => {
                    let refused = memory.refusals.entry(node.clone()).or_default();
                    refused.note(&desired.node.pod_uid, why);
                }
                Err(_) => {}
            }
        }
    }
    results
}

/// Runs futures with limited concurrency and returns their results in order.
pub(crate) async fn at_once<T>(work: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    stream::iter(work).buffered(UNDER_WAY_MAX).collect().await
}

async fn assign(
    ctx: &Context,
    client: &NodeClient,
    address: &str,
    desired: &NodeDesired,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let address = address
        .parse()
        .map_err(|_| ApplyError::NoClient(format!("{address:?} is not an address")))?;
    let target = Target {
        pod_uid: desired.node.pod_uid.clone(),
        address,
        host: desired.node.host.clone(),
    };
    match client.assign(&target, desired).await? {
        Assigned::Accepted => Ok(()),
        Assigned::Conflict(why) => Err(ApplyError::Refused(why)),
    }
}

fn target(
    cluster: &Cluster,
    node: &str,
    pod_uid: &str,
    address: &str,
) -> Result<Target, ApplyError> {
    let parsed = address.parse();
    let address =
        parsed.map_err(|_| ApplyError::NoClient(format!("{address:?} is not an address")))?;
    Ok(Target {
        pod_uid: pod_uid.to_owned(),
        address,
        host: cluster.host(node),
    })
}

async fn hand_credentials(
    ctx: &Context,
    memory: &mut Memory,
    target: &Target,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let client = node_client(memory).map_err(ApplyError::NoClient)?;
    let Some(held) = &memory.stores else {
        return Err(ApplyError::Outdated);
    };
    Ok(client.hand_credentials(target, &held.credentials).await?)
}

async fn answer_call(
    ctx: &Context,
    memory: &mut Memory,
    target: &Target,
    answer: &CallAnswer,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let client = node_client(memory).map_err(ApplyError::NoClient)?;
    Ok(client.answer_call(target, answer).await?)
}

fn run_errand(
    ctx: &Context,
    memory: &mut Memory,
    cluster: &Cluster,
    target: Target,
    place: &BackupPlace,
    (id, errand): (&str, &Errand),
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let client = node_client(memory).map_err(ApplyError::NoClient)?;
    let place = place.clone();
    let bucket = NodeBucket {
        client,
        target,
        place,
    };
    let world = Arc::clone(&ctx.world);
    let key = ClusterKey {
        namespace: cluster.id.namespace.clone(),
        name: cluster.id.name.clone(),
    };
    let wake = move || world.wake(Some(key.clone()));
    memory
        .errands
        .start(id, errand.clone(), bucket, &ctx.leadership, wake);
    Ok(())
}

async fn one_by_one(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    cluster: &Cluster,
    group: &[Planned],
) -> Vec<Result<(), ApplyError>> {
    let namespace = cluster.id.namespace.as_str();
    let mut results: Vec<Result<(), ApplyError>> = Vec::new();
    for planned in group {
        results.push(match &planned.action {
            Action::Delete {
                kind,
                name,
                uid,
                resource_version,
            } => {
                let seen = Preconditions {
                    uid: Some(uid.clone()),
                    resource_version: resource_version.clone(),
                };
                delete_kind(ctx, memory, namespace, *kind, name, seen).await
            }
            // A scratch pod holds no data, and on a dead machine it would block its name for ever.
            Action::DeleteAtOnce { name, uid } | Action::EndScratch { name, uid } => {
                let seen = Preconditions {
                    uid: Some(uid.clone()),
                    resource_version: None,
                };
                let at_once = DeleteParams {
                    grace_period_seconds: Some(0),
                    preconditions: Some(seen),
                    ..DeleteParams::default()
                };
                let pods = &ctx.world.pods;
                delete::<Pod>(ctx, namespace, name, at_once, Some(pods)).await
            }
            Action::Orphan { name, uid } => {
                let seen = Preconditions {
                    uid: Some(uid.clone()),
                    resource_version: None,
                };
                let alone = DeleteParams {
                    propagation_policy: Some(PropagationPolicy::Orphan),
                    preconditions: Some(seen),
                    ..DeleteParams::default()
                };
                let sets = &ctx.world.stateful_sets;
                delete::<StatefulSet>(ctx, namespace, name, alone, Some(sets)).await
            }
            Action::Resize {
                pod,
                uid,
                resources,
                said,
            } => evict_resize::resize(ctx, memory, namespace, pod, uid, (resources, said)).await,
            Action::Evict {
                name,
                uid,
                resource_version,
            } => {
                let version = resource_version.as_ref();
                evict_resize::evict(ctx, memory, namespace, (name, uid), version).await
            }
            Action::TrySuccessor { node, uid, pod } => {
                replacement_check::successor(ctx, memory, cluster, (node, uid), pod).await
            }
            Action::IssueCertificates(wanted) => {
                certificate_secrets::certificates(ctx, memory, resource, wanted).await
            }
            Action::WriteAccess(write) => access_objects::write(ctx, memory, write).await,
            Action::SetFinalizer { present } => set_finalizer(ctx, resource, *present).await,
            Action::HandCredentials {
                node,
                pod_uid,
                address,
            } => match target(cluster, node, pod_uid, address) {
                Ok(target) => hand_credentials(ctx, memory, &target).await,
                Err(error) => Err(error),
            },
            Action::RunErrand {
                id,
                node,
                pod_uid,
                address,
                place,
                errand,
            } => match target(cluster, node, pod_uid, address) {
                Ok(target) => run_errand(ctx, memory, cluster, target, place, (id, errand)),
                Err(error) => Err(error),
            },
            Action::AnswerCall {
                node,
                pod_uid,
                address,
                answer,
            } => match target(cluster, node, pod_uid, address) {
                Ok(target) => answer_call(ctx, memory, &target, answer).await,
                Err(error) => Err(error),
            },
            Action::WriteBackup { seen, status } => {
                dependents::write::<DynomiteBackup>(ctx, namespace, seen, status).await
            }
            Action::MakeBackup(backup) => dependents::make(ctx, &**backup).await,
            Action::TakeAnnotation { annotation, value } => {
                let written = take_annotation(ctx, resource, annotation, value).await;
                written.map(|written| ctx.world.clusters.absorb(written))
            }
            Action::TakePodAnnotation {
                pod,
                uid,
                annotation,
                value,
            } => take_pod_annotation(ctx, namespace, pod, uid, (annotation, value)).await,
            Action::MakeRestore(restore) => dependents::make(ctx, &**restore).await,
            Action::WriteRestore { seen, status } => {
                dependents::write::<DynomiteRestore>(ctx, namespace, seen, status).await
            }
            Action::SetRestoreFinalizer {
                name,
                uid,
                present,
                mark,
            } => {
                let mark = mark.as_deref().map(|mark| (ANNOTATION_BEGUN, mark));
                dependents::set_finalizer_with::<DynomiteRestore>(
                    ctx, namespace, name, uid, *present, mark,
                )
                .await
            }
            Action::SetBackupFinalizer { name, uid, present } => {
                dependents::set_finalizer::<DynomiteBackup>(ctx, namespace, name, uid, *present)
                    .await
            }
            Action::AnnotateBackup {
                name,
                uid,
                annotations,
            } => {
                dependents::annotate::<DynomiteBackup>(ctx, namespace, name, uid, annotations).await
            }
            Action::MakeScratch(pod) => make_scratch(ctx, memory, namespace, pod).await,
            Action::Apply(_) | Action::Assign { .. } | Action::Event { .. } => Ok(()),
        });
    }
    results
}

/// Writes Events. An Event reports the preceding action of its step, so it is skipped if
/// that action failed. The reconcile in which the action succeeds writes the Event.
async fn tell_all(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    group: &[Planned],
    last: Option<(StepName, bool)>,
) -> Vec<Result<(), ApplyError>> {
    let mut results = Vec::new();
    for planned in group {
        results.push(match &planned.action {
            Action::Event {
                kind,
                reason,
                message,
            } if last != Some((planned.step, false)) => {
                memory.tried.note_told(told(reason, message));
                tell(ctx, resource, *kind, reason, message).await
            }
            _ => Err(ApplyError::Outdated),
        });
    }
    results
}

/// Creates the scratch pod. If the pod exists already, the next reconcile checks its
/// owner.
async fn make_scratch(
    ctx: &Context,
    memory: &mut Memory,
    namespace: &str,
    pod: &Pod,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let api: Api<Pod> = Api::namespaced(ctx.client.clone(), namespace);
    let parameters = PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    };
    match api.create(&parameters, pod).await {
        Ok(mut made) => {
            made.metadata.managed_fields = None;
            memory.tried.note_refused_pod(None);
            ctx.world.pods.absorb(made);
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
            let name = pod.metadata.name.clone().unwrap_or_default();
            memory
                .tried
                .note_refused_pod(Some((name, status.message.clone())));
            Err(kube::Error::Api(status).into())
        }
        Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
            Err(ApplyError::Outdated)
        }
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn delete_kind(
    ctx: &Context,
    memory: &mut Memory,
    namespace: &str,
    kind: ObjectKind,
    name: &str,
    seen: Preconditions,
) -> Result<(), ApplyError> {
    let world = &ctx.world;
    let seen = DeleteParams {
        preconditions: Some(seen),
        ..DeleteParams::default()
    };
    match kind {
        ObjectKind::StatefulSet => {
            delete::<StatefulSet>(ctx, namespace, name, seen, Some(&world.stateful_sets)).await
        }
        ObjectKind::Service => {
            delete::<Service>(ctx, namespace, name, seen, Some(&world.services)).await
        }
        ObjectKind::ConfigMap => {
            delete::<ConfigMap>(ctx, namespace, name, seen, Some(&world.config_maps)).await
        }
        ObjectKind::PodDisruptionBudget => {
            delete::<PodDisruptionBudget>(ctx, namespace, name, seen, Some(&world.budgets)).await
        }
        ObjectKind::PersistentVolumeClaim => {
            delete::<PersistentVolumeClaim>(ctx, namespace, name, seen, Some(&world.claims)).await
        }
        ObjectKind::Pod => delete::<Pod>(ctx, namespace, name, seen, Some(&world.pods)).await,
        ObjectKind::DynomiteBackup => {
            delete::<DynomiteBackup>(ctx, namespace, name, seen, Some(&world.backups)).await
        }
        ObjectKind::DynomiteRestore => {
            delete::<DynomiteRestore>(ctx, namespace, name, seen, Some(&world.restores)).await
        }
        ObjectKind::Secret => {
            memory.secrets = None;
            delete::<Secret>(ctx, namespace, name, seen, None).await
        }
    }
}

/// Deletes an object, subject to the preconditions in `parameters`.
async fn delete<K>(
    ctx: &Context,
    namespace: &str,
    name: &str,
    parameters: DeleteParams,
    index: Option<&Index<K>>,
) -> Result<(), ApplyError>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + DeserializeOwned + Debug,
{
    ctx.leadership.check()?;
    let api: Api<K> = Api::namespaced(ctx.client.clone(), namespace);
    let seen = parameters.preconditions.as_ref();
    let uid = seen.and_then(|seen| seen.uid.clone()).unwrap_or_default();
    match api.delete(name, &parameters).await.map(Either::left) {
        Ok(Some(mut leaving)) if leaving.meta().deletion_timestamp.is_some() => {
            leaving.meta_mut().managed_fields = None;
            if let Some(index) = index {
                index.absorb(leaving);
            }
            Ok(())
        }
        // Already gone: the answer is a Status, or the object's last state.
        Ok(_) => {
            if let Some(index) = index {
                index.forget(namespace, name, &uid);
            }
            Ok(())
        }
        Err(error) if is_not_found(&error) => {
            if let Some(index) = index {
                index.forget(namespace, name, &uid);
            }
            Ok(())
        }
        Err(error) if is_conflict(&error) => Err(ApplyError::Outdated),
        Err(error) => Err(error.into()),
    }
}

async fn set_finalizer(
    ctx: &Context,
    resource: &DynomiteCluster,
    present: bool,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let namespace = resource.namespace().unwrap_or_default();
    let api: Api<DynomiteCluster> = Api::namespaced(ctx.client.clone(), &namespace);
    let written = dependents::finalize(&api, resource, (FINALIZER, present), None).await?;
    if let Some(written) = written {
        ctx.world.clusters.absorb(written);
    }
    Ok(())
}

/// Removes an annotation, if the object is unchanged and the annotation has this value.
/// Returns the updated object.
async fn take_annotation<K>(
    ctx: &Context,
    seen: &K,
    annotation: &str,
    value: &str,
) -> Result<K, ApplyError>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned,
{
    ctx.leadership.check()?;
    if seen.annotations().get(annotation).map(String::as_str) != Some(value) {
        return Err(ApplyError::Outdated);
    }
    let change = json!({"metadata": {
        "resourceVersion": seen.resource_version(),
        "annotations": {annotation: null},
    }});
    let namespace = seen.namespace().unwrap_or_default();
    let api: Api<K> = Api::namespaced(ctx.client.clone(), &namespace);
    let patch = Patch::Merge(&change);
    api.patch(&seen.name_any(), &PatchParams::default(), &patch)
        .await
        .map_err(|error| {
            if is_conflict(&error) {
                ApplyError::Outdated
            } else {
                error.into()
            }
        })
}

/// Removes an annotation from the pod with this UID.
async fn take_pod_annotation(
    ctx: &Context,
    namespace: &str,
    pod: &str,
    uid: &str,
    (annotation, value): (&str, &str),
) -> Result<(), ApplyError> {
    let seen = ctx.world.pods.get(namespace, pod);
    let seen = seen.filter(|seen| seen.metadata.uid.as_deref() == Some(uid));
    let seen = seen.ok_or(ApplyError::Outdated)?;
    let mut written = take_annotation(ctx, &*seen, annotation, value).await?;
    written.metadata.managed_fields = None;
    ctx.world.pods.absorb(written);
    Ok(())
}

async fn tell(
    ctx: &Context,
    resource: &DynomiteCluster,
    kind: EventKind,
    reason: &str,
    message: &str,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let type_ = match kind {
        EventKind::Normal => EventType::Normal,
        EventKind::Warning => EventType::Warning,
    };
    write_event(ctx, &resource.object_ref(&()), type_, reason, message).await;
    Ok(())
}
