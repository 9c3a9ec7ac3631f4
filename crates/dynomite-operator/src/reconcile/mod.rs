//! The reconcile of one cluster: observe, plan, apply, publish.

pub mod backoff;
pub mod context;
pub mod interval;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::crd::{ConditionType, DynomiteCluster, set_condition};
use dynomite_planner::{Cluster, Violations, invalid_status, plan, status};
use futures::FutureExt;
use tokio::time::Instant;

use crate::actions::api_errors::NAMESPACE_TERMINATING;
use crate::actions::apply;
use crate::backup::dependents;
use crate::backup::tasks::BucketTasks;
use crate::certificates::cache;
use crate::observation::observe;
use crate::runtime::queue::Priority;
use crate::status::{self, publish};
use crate::watch::cache::ClusterKey;
use backoff::{Went, until_wake, went};
use context::{Context, Memory};

/// When it is looked again whether all of a cluster can be seen; that costs no call.
const HIDDEN_LOOK: Duration = Duration::from_secs(15);

#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The spec is invalid. Only a change of the spec helps.
    #[error("the resource cannot be carried out: {0}")]
    Invalid(Violations),
    /// This operator does not lead; the leader reconciles the cluster.
    #[error("this operator does not lead")]
    NotLeader,
    #[error("publishing the status: {0}")]
    Publish(status::PublishError),
    /// A bug. The other clusters do not suffer from it.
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

/// Reconciles one cluster and returns the pause before its next reconcile. A panic
/// affects no other cluster.
///
/// # Errors
/// `error_policy` decides what follows each error.
pub async fn reconcile(
    resource: Arc<DynomiteCluster>,
    ctx: Arc<Context>,
) -> Result<Duration, ReconcileError> {
    let key = ClusterKey::of_self(resource.as_ref()).unwrap_or_default();
    if !is_seen(&ctx, &key, &resource) {
        return Ok(HIDDEN_LOOK);
    }
    let begun = Instant::now();
    let result = guarded(reconcile_once(&ctx, &key, &resource).boxed()).await;
    let outcome = match &result {
        Ok((went, _)) => went.label(),
        Err(error) => error.label(),
    };
    let took = begun.elapsed();
    ctx.metrics.reconciled(outcome, took);
    if result.is_ok() {
        let asking = ctx.memory(&key).lock().await.asking;
        ctx.metrics.spent(&key, took, asking);
    }
    match &result {
        Ok(_) => ctx.succeeded(&key),
        Err(ReconcileError::Panicked(words)) => {
            // A panic may have left the cached state inconsistent.
            ctx.forget(&key);
            tell_of_panic(&ctx, &resource, words).boxed().await;
        }
        Err(_) => {}
    }
    result.map(|(_, pause)| pause)
}

/// Whether the cache is complete enough to plan from: a missing object would count as
/// deleted. A cluster that is being deleted needs only its namespace's initial lists.
fn is_seen(ctx: &Context, key: &ClusterKey, resource: &DynomiteCluster) -> bool {
    let leaves = resource.metadata.deletion_timestamp.is_some();
    ctx.watches.has_listed(&key.namespace) && (leaves || !ctx.watches.hides(key))
}

async fn guarded<T>(
    work: impl Future<Output = Result<T, ReconcileError>>,
) -> Result<T, ReconcileError> {
    AssertUnwindSafe(work)
        .catch_unwind()
        .await
        .unwrap_or_else(|panic| Err(ReconcileError::Panicked(words_of(panic.as_ref()))))
}

/// Reports a panic in the status. The ring keeps serving, and the next successful
/// reconcile clears the condition.
async fn tell_of_panic(ctx: &Context, resource: &DynomiteCluster, words: &str) {
    let mut status = resource.status.clone().unwrap_or_default();
    let message = format!(
        "the operator failed on this resource and tries again; nodes serve on. \
         Report it with the operator's log: {words}"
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
    key: &ClusterKey,
    resource: &DynomiteCluster,
) -> Result<(Went, Duration), ReconcileError> {
    ctx.leadership
        .check()
        .map_err(|_| ReconcileError::NotLeader)?;
    let began = Instant::now();
    let memory = ctx.memory(key);
    let memory = &mut *memory.lock().await;
    memory.begin(resource);
    // pure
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
    // client
    let observed = Box::pin(observe(ctx, memory, &cluster)).await;
    // pure
    let plan = plan(&cluster, &observed, ctx.now());
    memory.bucket_tasks.confirm(&plan.bucket_tasks, began);
    memory.access.note(&plan, began);
    // Kubernetes deletes the resource next, and until then only its deletion can succeed.
    if !cluster.deleting && memory.namespace_leaves {
        return Ok((Went::Waited, HIDDEN_LOOK));
    }
    // client
    let mut applied = apply(ctx, memory, resource, &cluster, &plan.actions).await;
    let mut failures = applied.outcome.failures.iter();
    memory.namespace_leaves |= failures.any(|it| it.reason == NAMESPACE_TERMINATING);
    cache::guard(ctx, memory, resource, &cluster, Instant::now()).await;
    // pure
    memory.patience.note(&observed, &plan, ctx.now());
    applied.outcome.patience = Some(memory.patience.clone());
    let previous = resource.status.as_ref();
    let outcome = &applied.outcome;
    let status = status(&cluster, &observed, &plan, previous, outcome, ctx.now());
    ctx.metrics.order(key, &status, &observed);
    // client
    let changed = publish(ctx, &mut memory.status_written, resource, &status).await?;
    if applied.deposed {
        return Err(ReconcileError::NotLeader);
    }
    let went = went(&plan, &applied);
    let need = if went == Went::Settled {
        Priority::Nothing
    } else {
        Priority::Help
    };
    ctx.watches.note_need(key, need);
    let asks = !observed.reports.is_empty();
    let crowd = ctx.watches.crowd(asks);
    let pause = memory.pace.next(went, changed, crowd, Instant::now());
    if !crowd.keeps_connections(need)
        && let Some((_, client)) = &memory.nodes
    {
        client.rest();
    }
    let wake_at = plan
        .wake_at
        .into_iter()
        .chain(memory.patience.next(ctx.now()));
    Ok((went, until_wake(wake_at.min(), pause, ctx)))
}

impl Memory {
    /// Resets the state if the cluster was recreated under the same name.
    fn begin(&mut self, resource: &DynomiteCluster) {
        let uid = resource.metadata.uid.as_deref().unwrap_or_default();
        if self.uid != uid {
            *self = Self {
                uid: uid.to_owned(),
                ..Self::default()
            };
        }
    }
}

impl Went {
    fn label(self) -> &'static str {
        match self {
            Self::Acted | Self::Compared => "acted",
            Self::Failed => "action_failed",
            Self::Waited => "waited",
            Self::Settled => "settled",
        }
    }
}

fn words_of(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "without a word".to_owned())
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
        assert!(matches!(&result, Err(ReconcileError::Panicked(words)) if words.contains("a bug")));
        assert!(guarded(async { Ok(which()) }).await.is_ok());
    }
}
