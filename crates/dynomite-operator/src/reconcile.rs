//! Reconciles one cluster: observes it, plans actions, carries them out, and publishes the status.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dynomite_api::crd::{
    ConditionType, DynomiteBackup, DynomiteCluster, DynomiteRestore, set_condition,
};
use dynomite_planner::{
    Cluster, Plan, Planned, StepName, Violations, invalid_status, plan, status,
};
use futures::FutureExt;
use jiff::Timestamp;
use tokio::time::Instant;

use crate::actions::{Applied, apply};
use crate::api::errors::NAMESPACE_TERMINATING;
use crate::backup::tasks::BucketTasks;
use crate::backup::{dependents, orphans};
use crate::certificates::cache;
use crate::cluster_key::ClusterKey;
use crate::context::Context;
use crate::locks::lock;
use crate::memory::Memory;
use crate::observation::observe;
use crate::queue::Priority;
use crate::requeue::{ReconcileOutcome, backoff};
use crate::status::{self, publish};

/// The requeue interval while this operator is not the leader.
const NOT_LEADER_REQUEUE_INTERVAL: Duration = Duration::from_secs(15);
/// The requeue interval of a cluster with an invalid spec, while backups or restores wait for it.
const INVALID_SPEC_REQUEUE_INTERVAL: Duration = Duration::from_mins(1);
/// The requeue interval while the cache of a cluster's objects is incomplete, or its namespace is
/// being deleted.
const SKIPPED_REQUEUE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The spec is invalid. Only a change of the spec helps.
    #[error("the resource is invalid: {0}")]
    Invalid(Violations),
    /// This operator does not lead; the leader reconciles the cluster.
    #[error("this operator is not the leader")]
    NotLeader,
    #[error("publishing the status: {0}")]
    Publish(status::PublishError),
    /// The reconcile panicked, which is a bug. The other clusters are not affected.
    #[error("panicked: {0}")]
    Panicked(String),
}

impl ReconcileError {
    pub fn label(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "invalid",
            Self::NotLeader => "not_leader",
            Self::Publish(_) => "publish_failed",
            Self::Panicked(_) => "panicked",
        }
    }
}

impl From<status::PublishError> for ReconcileError {
    fn from(error: status::PublishError) -> Self {
        match error {
            status::PublishError::NotLeader(_) => Self::NotLeader,
            error => Self::Publish(error),
        }
    }
}

/// Runs the reconciles, and owns what they keep for each cluster.
pub struct Reconciler {
    ctx: Context,
    memories: Mutex<HashMap<ClusterKey, Arc<tokio::sync::Mutex<Memory>>>>,
    /// For each cluster, how many reconciles in a row have failed with an error.
    failures: Mutex<HashMap<ClusterKey, u32>>,
}

impl Reconciler {
    pub fn new(ctx: Context) -> Self {
        Self {
            ctx,
            memories: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    pub fn context(&self) -> &Context {
        &self.ctx
    }

    /// Reconciles a cluster that was taken from the queue, and requeues it.
    pub async fn reconcile_and_requeue(&self, key: ClusterKey) {
        let watches = &self.ctx.watches;
        let requeue_after = match watches.clusters.get(&key.namespace, &key.name) {
            Some(resource) => match self.reconcile(&resource).await {
                Ok(requeue_after) => Some(requeue_after),
                Err(error) => self.error_policy(&key, &error),
            },
            None => self.clean_up(&key).await,
        };
        watches.requeue(key, requeue_after);
    }

    /// Reconciles one cluster and returns its requeue delay. A panic affects no other cluster.
    pub async fn reconcile(&self, resource: &DynomiteCluster) -> Result<Duration, ReconcileError> {
        let (ctx, key) = (&self.ctx, ClusterKey::of_self(resource).unwrap_or_default());
        if !is_cache_complete(ctx, &key, resource) {
            return Ok(SKIPPED_REQUEUE_INTERVAL);
        }
        let begun = Instant::now();
        let memory = Arc::clone(lock(&self.memories).entry(key.clone()).or_default());
        let memory = &mut *memory.lock().await;
        let result = guarded(reconcile_once(ctx, memory, &key, resource).boxed()).await;
        let outcome = match &result {
            Ok((reconcile_outcome, _)) => reconcile_outcome.label(),
            Err(error) => error.label(),
        };
        ctx.metrics.reconciled(outcome, begun.elapsed());
        match &result {
            Ok(_) => {
                ctx.metrics.spent(&key, begun.elapsed(), memory.asking);
                lock(&self.failures).remove(&key);
            }
            Err(ReconcileError::Panicked(panic_text)) => {
                // Drop the cluster's cached state, because the panic may have left it inconsistent.
                lock(&self.memories).remove(&key);
                report_panic(ctx, resource, panic_text).boxed().await;
            }
            Err(_) => {}
        }
        result.map(|(_, requeue_after)| requeue_after)
    }

    /// The requeue delay after an error; `None` if only a change of the resource can help. An
    /// operator that is not the leader requeues only rarely, because it requeues all clusters when
    /// it takes over. Its reconciles cost nothing, because they stop at the leadership check.
    fn error_policy(&self, cluster: &ClusterKey, error: &ReconcileError) -> Option<Duration> {
        match error {
            ReconcileError::NotLeader => Some(NOT_LEADER_REQUEUE_INTERVAL),
            ReconcileError::Invalid(violations) => {
                tracing::warn!(%cluster, %violations, "the resource is invalid");
                // Requeue while backups or restores wait for a valid spec, so that they can time
                // out.
                dependents::any_pending(&self.ctx, cluster).then_some(INVALID_SPEC_REQUEUE_INTERVAL)
            }
            ReconcileError::Publish(_) | ReconcileError::Panicked(_) => {
                tracing::error!(%cluster, %error, "reconcile failed");
                let mut failures = lock(&self.failures);
                let count = failures.entry(cluster.clone()).or_default();
                *count = count.saturating_add(1);
                Some(backoff(*count - 1))
            }
        }
    }

    /// Forgets a deleted cluster, and removes the finalizers of its backups and restores.
    async fn clean_up(&self, cluster: &ClusterKey) -> Option<Duration> {
        let ctx = &self.ctx;
        lock(&self.memories).remove(cluster);
        lock(&self.failures).remove(cluster);
        ctx.metrics.forget(cluster);
        ctx.watches.set_priority(cluster, Priority::Resync);
        orphans::release_orphaned::<DynomiteBackup>(ctx, cluster).await;
        orphans::release_orphaned::<DynomiteRestore>(ctx, cluster).await;
        let backups = orphans::fail_orphaned::<DynomiteBackup>(ctx, cluster).await;
        let restores = orphans::fail_orphaned::<DynomiteRestore>(ctx, cluster).await;
        backups.into_iter().chain(restores).min()
    }
}

/// Whether the cache is complete enough to plan from. The planner would take an object that is
/// missing from the cache for deleted. For a cluster that is being deleted, it is enough that the
/// watches have listed its namespace.
fn is_cache_complete(ctx: &Context, key: &ClusterKey, resource: &DynomiteCluster) -> bool {
    let leaves = resource.metadata.deletion_timestamp.is_some();
    ctx.watches.has_listed(&key.namespace) && (leaves || !ctx.watches.hides(key))
}

async fn guarded<T>(
    work: impl Future<Output = Result<T, ReconcileError>>,
) -> Result<T, ReconcileError> {
    AssertUnwindSafe(work)
        .catch_unwind()
        .await
        .unwrap_or_else(|panic| Err(ReconcileError::Panicked(panic_message(panic.as_ref()))))
}

/// Reports a panic in the status. The ring keeps serving, and the next successful
/// reconcile clears the condition.
async fn report_panic(ctx: &Context, resource: &DynomiteCluster, panic_text: &str) {
    let mut status = resource.status.clone().unwrap_or_default();
    let message = format!(
        "the operator failed on this resource and retries; the nodes keep serving. \
         Report it with the operator's log: {panic_text}"
    );
    set_condition(
        &mut status.conditions,
        ConditionType::Stalled,
        Some(true),
        "OperatorPanicked",
        &message,
        resource.metadata.generation,
        ctx.now(),
    );
    let published = Box::pin(guarded(async {
        Ok(publish(ctx, &mut None, resource, &status).await?)
    }))
    .await;
    if let Err(error) = published {
        tracing::warn!(%error, "could not write a panic into the status");
    }
}

async fn reconcile_once(
    ctx: &Context,
    memory: &mut Memory,
    key: &ClusterKey,
    resource: &DynomiteCluster,
) -> Result<(ReconcileOutcome, Duration), ReconcileError> {
    ctx.leadership
        .check()
        .map_err(|_| ReconcileError::NotLeader)?;
    let began = Instant::now();
    memory.begin(resource);
    let cluster = match Cluster::new(resource, &ctx.defaults) {
        Ok(cluster) => cluster,
        Err(violations) => {
            // Deletion goes ahead even if the spec is invalid.
            if let Some(cluster) = Cluster::leaving(resource, &ctx.defaults) {
                cluster
            } else {
                memory.bucket_tasks = BucketTasks::default();
                let status = invalid_status(resource, &violations, ctx.now());
                publish(ctx, &mut memory.status_written, resource, &status).await?;
                dependents::block(ctx, key, &violations).await;
                return Err(ReconcileError::Invalid(violations));
            }
        }
    };
    let observed = Box::pin(observe(ctx, memory, &cluster)).await;
    let cluster = cluster.given(&observed);
    let plan = plan(&cluster, &observed, ctx.now());
    memory.bucket_tasks.confirm(&plan.bucket_tasks, began);
    memory.access.note(&plan, began);
    // Do nothing while the namespace is being deleted, because every action would fail. Kubernetes
    // deletes this resource next.
    if !cluster.deleting && memory.namespace_leaves {
        return Ok((ReconcileOutcome::Waiting, SKIPPED_REQUEUE_INTERVAL));
    }
    let mut applied = apply(ctx, memory, resource, &cluster, &plan.actions).await;
    let mut failures = applied.outcome.failures.iter();
    memory.namespace_leaves |= failures.any(|it| it.reason == NAMESPACE_TERMINATING);
    cache::guard(
        ctx,
        &mut memory.certificates,
        resource,
        &cluster,
        Instant::now(),
    )
    .await;
    memory.grace_periods.note(&observed, &plan, ctx.now());
    applied.outcome.grace_periods = Some(memory.grace_periods.clone());
    let previous = resource.status.as_ref();
    let outcome = &applied.outcome;
    let status = status(&cluster, &observed, &plan, previous, outcome, ctx.now());
    ctx.metrics.order(key, &status, &observed);
    let changed = publish(ctx, &mut memory.status_written, resource, &status).await?;
    if applied.deposed {
        return Err(ReconcileError::NotLeader);
    }
    let reconcile_outcome = reconcile_outcome(&plan, &applied);
    let priority = if reconcile_outcome == ReconcileOutcome::Settled {
        Priority::Resync
    } else {
        Priority::Unhealthy
    };
    ctx.watches.set_priority(key, priority);
    let has_nodes_to_poll = !observed.reports.is_empty();
    let load = ctx.watches.operator_load(has_nodes_to_poll);
    let requeue_after = memory
        .requeue
        .next(reconcile_outcome, changed, load, Instant::now());
    if !load.keeps_connections(priority) {
        memory.certificates.rest();
    }
    let wake_at = plan
        .wake_at
        .into_iter()
        .chain(memory.grace_periods.next(ctx.now()));
    Ok((
        reconcile_outcome,
        earliest_requeue(wake_at.min(), requeue_after, ctx),
    ))
}

fn reconcile_outcome(plan: &Plan, applied: &Applied) -> ReconcileOutcome {
    let settled = plan.waits.iter().all(|waiting| waiting.wait.informs());
    let compares = |planned: &Planned| planned.step == StepName::Compare;
    if !applied.outcome.failures.is_empty() {
        ReconcileOutcome::Failed
    } else if applied.tried > 0 && settled && plan.actions.iter().all(compares) {
        ReconcileOutcome::ComparisonStarted
    } else if applied.tried > 0 {
        ReconcileOutcome::ActionsApplied
    } else if settled {
        ReconcileOutcome::Settled
    } else {
        ReconcileOutcome::Waiting
    }
}

/// The requeue delay, shortened if the plan needs a reconcile before then.
fn earliest_requeue(
    wake_at: Option<Timestamp>,
    requeue_after: Duration,
    ctx: &Context,
) -> Duration {
    let Some(wake_at) = wake_at else {
        return requeue_after;
    };
    let until = wake_at.duration_since(ctx.now());
    Duration::try_from(until).map_or(Duration::ZERO, |until| until.min(requeue_after))
}

impl ReconcileOutcome {
    fn label(self) -> &'static str {
        match self {
            Self::ActionsApplied | Self::ComparisonStarted => "acted",
            Self::Failed => "action_failed",
            Self::Waiting => "waited",
            Self::Settled => "settled",
        }
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no panic message".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_becomes_an_error_with_its_words() {
        let which = || std::hint::black_box(7);
        let panics = guarded(async {
            assert_eq!(which(), 8, "a bug");
            Ok(())
        });
        let result = panics.await;
        assert!(
            matches!(&result, Err(ReconcileError::Panicked(panic_text)) if panic_text.contains("a bug"))
        );
        assert!(guarded(async { Ok(which()) }).await.is_ok());
    }
}
