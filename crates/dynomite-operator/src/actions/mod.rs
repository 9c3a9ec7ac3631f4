//! Carries out a plan's actions and makes no decisions.
//!
//! Every write first checks leadership, and every delete has the observed UID as a precondition. So
//! a slow or deposed operator destroys nothing.

pub mod dry_run;
pub mod objects;
pub mod pods;

use std::sync::Arc;

use dynomite_api::annotations::{ANNOTATION_BEGUN, FINALIZER};
use dynomite_api::contract::NodeDesired;
use dynomite_api::crd::{DynomiteBackup, DynomiteCluster, DynomiteRestore};
use dynomite_planner::{
    Action, Cluster, EventKind, Failure, Outcome, Planned, StepName, event_digest,
};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, Patch, PatchParams, PropagationPolicy};
use kube::{Resource, ResourceExt};
use kube_runtime::events::EventType;
use serde_json::json;
use tokio::time::Instant;

use crate::access;
use crate::api::errors::describe;
use crate::api::{Namespaced, at_once, post_parameters};
use crate::apply_error::ApplyError;
use crate::backup::dependents;
use crate::backup::tasks::NodeBucket;
use crate::certificates::secrets;
use crate::cluster_key::ClusterKey;
use crate::context::Context;
use crate::memory::Memory;
use crate::nodes::client::{Assigned, NodeClient, Target};
use crate::status::recorder::write_event;
use crate::watch::cache::Index;
use objects::{delete, delete_kind, only};

#[derive(Debug, Default)]
pub struct Applied {
    /// The failed actions, from which the status is computed.
    pub outcome: Outcome,
    pub tried: usize,
    pub deposed: bool,
}

/// Carries out the actions in order. Consecutive `Apply` actions run concurrently, and so do
/// consecutive `Assign` actions.
pub async fn apply(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    cluster: &Cluster,
    actions: &[Planned],
) -> Applied {
    let mut applied = Applied::default();
    // The planner step that the previous action belongs to, and whether that action succeeded.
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
            tracing::debug!(%namespace, cluster = %name, step, object = %target, "skipped an action: the object changed meanwhile, or must wait");
            return;
        }
        Err(ApplyError::Api(error)) => {
            let described = describe(&error);
            (described.reason, described.message)
        }
        Err(error @ (ApplyError::Node(_) | ApplyError::NoClient(_))) => {
            ("NodeUnreachable".to_owned(), error.to_string())
        }
        // Report a name collision in the status, because only an administrator can resolve it.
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
    let client = memory.certificates.node_client();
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
    let asked = Instant::now();
    let results = at_once(work).await;
    memory.asking += asked.elapsed();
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

async fn assign(
    ctx: &Context,
    client: &NodeClient,
    address: &str,
    desired: &NodeDesired,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let target = target(desired.node.host.clone(), &desired.node.pod_uid, address)?;
    match client.assign(&target, desired).await? {
        Assigned::Accepted => Ok(()),
        Assigned::Conflict(why) => Err(ApplyError::Refused(why)),
    }
}

fn target(host: String, pod_uid: &str, address: &str) -> Result<Target, ApplyError> {
    let parsed = address.parse();
    let address =
        parsed.map_err(|_| ApplyError::NoClient(format!("{address:?} is not an address")))?;
    Ok(Target {
        pod_uid: pod_uid.to_owned(),
        address,
        host,
    })
}

async fn one_by_one(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    cluster: &Cluster,
    group: &[Planned],
) -> Vec<Result<(), ApplyError>> {
    let mut results = Vec::new();
    for planned in group {
        results.push(carry_out(ctx, memory, resource, cluster, &planned.action).await);
    }
    results
}

async fn carry_out(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    cluster: &Cluster,
    action: &Action,
) -> Result<(), ApplyError> {
    let namespace = cluster.id.namespace.as_str();
    let reach = |memory: &mut Memory, node: &str, pod_uid: &str, address: &str| {
        let target = target(cluster.host(node), pod_uid, address)?;
        ctx.leadership.check()?;
        let client = memory
            .certificates
            .node_client()
            .map_err(ApplyError::NoClient)?;
        Ok::<_, ApplyError>((client, target))
    };
    match action {
        Action::Delete {
            kind,
            name,
            uid,
            resource_version,
        } => {
            let seen = only(uid, resource_version.as_ref());
            delete_kind(ctx, memory, namespace, *kind, name, seen).await
        }
        // Delete without a grace period. On a dead machine, the pod would otherwise stay
        // terminating and block its name for ever. A scratch pod is a temporary helper that holds
        // no data.
        Action::DeleteAtOnce { name, uid } | Action::EndScratch { name, uid } => {
            let at_once = only(uid, None).grace_period(0);
            delete(ctx, namespace, name, at_once, Some(&ctx.watches.pods)).await
        }
        Action::Orphan { name, uid } => {
            let mut alone = only(uid, None);
            alone.propagation_policy = Some(PropagationPolicy::Orphan);
            delete(
                ctx,
                namespace,
                name,
                alone,
                Some(&ctx.watches.stateful_sets),
            )
            .await
        }
        Action::Resize {
            pod,
            uid,
            resources,
            said,
        } => pods::resize(ctx, memory, namespace, pod, uid, (resources, said)).await,
        Action::Evict {
            name,
            uid,
            resource_version,
        } => {
            let version = resource_version.as_ref();
            pods::evict(ctx, memory, namespace, (name, uid), version).await
        }
        Action::TrySuccessor { node, uid, pod } => {
            dry_run::successor(ctx, memory, cluster, (node, uid), pod).await
        }
        Action::TryGrowth(growth) => dry_run::growth(ctx, memory, cluster, growth).await,
        Action::IssueCertificates(wanted) => {
            secrets::certificates(ctx, &mut memory.certificates, resource, wanted).await
        }
        Action::SetSecretOwners { seen, owners } => {
            // Expire the cache of access control objects, because it holds some of these Secrets
            // too.
            memory.access.expire();
            secrets::set_owners(ctx, &mut memory.certificates, namespace, seen, owners).await
        }
        Action::WriteAccess(write) => {
            access::write(ctx, &mut memory.access, &memory.certificates, write).await
        }
        Action::SetFinalizer { present } => set_finalizer(ctx, resource, *present).await,
        Action::HandCredentials {
            node,
            pod_uid,
            address,
        } => {
            let (client, target) = reach(memory, node, pod_uid, address)?;
            let held = memory.stores.credentials().ok_or(ApplyError::Outdated)?;
            Ok(client.hand_credentials(&target, held).await?)
        }
        Action::RunBucketTask {
            id,
            node,
            pod_uid,
            address,
            place,
            task,
        } => {
            let (client, target) = reach(memory, node, pod_uid, address)?;
            let bucket = NodeBucket {
                client,
                target,
                place: (**place).clone(),
            };
            let (watches, key) = (Arc::clone(&ctx.watches), ClusterKey::of(cluster));
            let wake = move || watches.wake(Some(key.clone()));
            let bucket_tasks = &mut memory.bucket_tasks;
            let bucket = (bucket, bucket_tasks.indexes(place));
            bucket_tasks.start(id, (**task).clone(), bucket, &ctx.leadership, wake);
            Ok(())
        }
        Action::AnswerCall {
            node,
            pod_uid,
            address,
            answer,
        } => {
            let (client, target) = reach(memory, node, pod_uid, address)?;
            Ok(client.answer_call(&target, answer).await?)
        }
        Action::WriteBackup { seen, status } => {
            dependents::write::<DynomiteBackup>(ctx, namespace, seen, status).await
        }
        Action::MakeBackup(backup) => dependents::make(ctx, &**backup).await,
        Action::TakeAnnotation { annotation, value } => {
            take_annotation(ctx, &ctx.watches.clusters, resource, annotation, value).await
        }
        Action::TakePodAnnotation {
            pod,
            uid,
            annotation,
            value,
        } => {
            let pods = &ctx.watches.pods;
            let seen = pods.get_exactly(namespace, pod, uid);
            let seen = seen.ok_or(ApplyError::Outdated)?;
            take_annotation(ctx, pods, &seen, annotation, value).await
        }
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
            let set = dependents::set_finalizer::<DynomiteRestore>;
            set(ctx, namespace, name, uid, *present, mark).await
        }
        Action::SetBackupFinalizer { name, uid, present } => {
            dependents::set_finalizer::<DynomiteBackup>(ctx, namespace, name, uid, *present, None)
                .await
        }
        Action::AnnotateBackup {
            name,
            uid,
            annotations,
        } => dependents::annotate::<DynomiteBackup>(ctx, namespace, name, uid, annotations).await,
        Action::MakeScratch(pod) => make_scratch(ctx, memory, namespace, pod).await,
        Action::Apply(_) | Action::Assign { .. } | Action::Event { .. } => Ok(()),
    }
}

/// Writes the plan's Events. An Event reports the preceding action of the same planner step, so the
/// Event is skipped if that action failed. A later reconcile writes the Event once the action
/// succeeds.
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
                memory
                    .tried
                    .note_written_event(event_digest(reason, message));
                tell(ctx, resource, *kind, reason, message).await
            }
            _ => Err(ApplyError::Outdated),
        });
    }
    results
}

/// Creates the scratch pod, a temporary helper pod that holds no data. If the pod exists already,
/// the next reconcile checks its owner.
async fn make_scratch(
    ctx: &Context,
    memory: &mut Memory,
    namespace: &str,
    pod: &Pod,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let api: Api<Pod> = ctx.api(namespace);
    match api.create(&post_parameters(), pod).await {
        Ok(made) => {
            memory.tried.replies.refused_pod = None;
            ctx.watches.pods.absorb(made);
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
            let name = pod.metadata.name.clone().unwrap_or_default();
            let refusal = (name, status.message.clone());
            memory.tried.replies.refused_pod = Some(refusal);
            Err(kube::Error::Api(status).into())
        }
        Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
            Err(ApplyError::Outdated)
        }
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
    let api: Api<DynomiteCluster> = ctx.api(&namespace);
    let written = dependents::finalize(&api, resource, (FINALIZER, present), None).await?;
    if let Some(written) = written {
        ctx.watches.clusters.absorb(written);
    }
    Ok(())
}

/// Removes an annotation, if the object is unchanged and the annotation has this value.
async fn take_annotation<K: Namespaced>(
    ctx: &Context,
    index: &Index<K>,
    seen: &K,
    annotation: &str,
    value: &str,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    if seen.annotations().get(annotation).map(String::as_str) != Some(value) {
        return Err(ApplyError::Outdated);
    }
    let change = json!({"metadata": {
        "resourceVersion": seen.resource_version(),
        "annotations": {annotation: null},
    }});
    let namespace = seen.namespace().unwrap_or_default();
    let api: Api<K> = ctx.api(&namespace);
    let patch = Patch::Merge(&change);
    let written = api
        .patch(&seen.name_any(), &PatchParams::default(), &patch)
        .await;
    index.absorb(written.map_err(ApplyError::of_write)?);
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
