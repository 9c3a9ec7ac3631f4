//! The context of a reconcile: the client, the watches, and disposable state for each
//! cluster.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dynomite_api::annotations::FIELD_MANAGER;
use dynomite_planner::{
    Defaults, GracePeriods, Object, ObjectKind, ResizeRefused, Seen, VolumeFacts,
};
use jiff::Timestamp;
use kube::api::{Api, PatchParams, PostParams};
use kube::core::NamespaceResourceScope;
use kube::{Client, Resource};
use kube_runtime::events::Recorder;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::backoff::Pace;
use crate::actions::api_errors::{DescribedError, describe};
use crate::actions::api_replies::ApiReplies;
use crate::backup::credentials::{CachedCredentials, Checked};
use crate::backup::tasks::BucketTasks;
use crate::certificates::cache::Secrets;
use crate::metrics::Metrics;
use crate::nodes::client::NodeClient;
use crate::nodes::polling::Pauses;
use crate::nodes::refusals::Refusals;
use crate::observation::remotes::Remotes;
use crate::runtime::leadership::Leadership;
use crate::watch::Watches;
use crate::watch::cache::ClusterKey;

pub trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
{
}

pub(crate) fn post_parameters() -> PostParams {
    PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    }
}

pub(crate) fn patch_parameters() -> PatchParams {
    PatchParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PatchParams::default()
    }
}

/// Locks a mutex, also after a reconcile has panicked with it.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The state that all reconciles share.
pub struct Context {
    pub client: Client,
    pub defaults: Defaults,
    /// The right to write.
    pub leadership: Leadership,
    pub watches: Arc<Watches>,
    pub metrics: Arc<Metrics>,
    pub recorder: Recorder,
    memories: Mutex<HashMap<ClusterKey, Arc<tokio::sync::Mutex<Memory>>>>,
    /// Serialises the creation of objects within each namespace.
    turns: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
    /// How often in a row a cluster could not be reconciled at all.
    failures: Mutex<HashMap<ClusterKey, u32>>,
}

impl Context {
    pub fn new(
        client: Client,
        defaults: Defaults,
        leadership: Leadership,
        watches: Arc<Watches>,
        metrics: Arc<Metrics>,
        recorder: Recorder,
    ) -> Self {
        Self {
            client,
            defaults,
            leadership,
            watches,
            metrics,
            recorder,
            memories: Mutex::default(),
            turns: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    pub fn api<K: Namespaced>(&self, namespace: &str) -> Api<K> {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Counts a failed call of this step, and describes the error.
    pub fn failed(&self, step: &'static str, error: &kube::Error) -> DescribedError {
        let failure = describe(error);
        self.metrics.call_failed(step, &failure.reason);
        failure
    }

    pub fn memory(&self, key: &ClusterKey) -> Arc<tokio::sync::Mutex<Memory>> {
        Arc::clone(lock(&self.memories).entry(key.clone()).or_default())
    }

    /// Drops the cached state of a cluster, after its deletion or a panic.
    pub fn forget(&self, key: &ClusterKey) {
        lock(&self.memories).remove(key);
    }

    /// Takes the namespace's lock for creating objects.
    pub async fn turn_to_make(&self, namespace: &str) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = Arc::clone(lock(&self.turns).entry(namespace.to_owned()).or_default());
        turn.lock_owned().await
    }

    /// Counts a reconcile that failed; returns how many had failed before it.
    pub fn failed_again(&self, key: &ClusterKey) -> u32 {
        let mut failures = lock(&self.failures);
        let count = failures.entry(key.clone()).or_default();
        *count = count.saturating_add(1);
        *count - 1
    }

    pub fn succeeded(&self, key: &ClusterKey) {
        lock(&self.failures).remove(key);
    }

    pub fn now(&self) -> Timestamp {
        Timestamp::now()
    }
}

/// State cached between reconciles of one cluster, to save calls. No decision depends on
/// it: a restarted operator starts without it.
#[derive(Default)]
pub struct Memory {
    /// The API server has said that the namespace is being deleted.
    pub(crate) namespace_leaves: bool,
    /// The cluster's UID. A different UID resets this state.
    pub uid: String,
    pub secrets: Option<Secrets>,
    /// The objects that access is made from.
    pub access: crate::access::AccessCache,
    /// When the write of the `ConfigMap` that signals deleted Secrets was last refused.
    pub guard_refused: Option<Instant>,
    /// Since when nodes have been silent and waits have lasted.
    pub patience: GracePeriods,
    /// A digest of the CA's Secret, and the node client made from it.
    pub nodes: Option<(String, Arc<NodeClient>)>,
    pub pauses: Pauses,
    /// Objects without our label that occupy names which the ring needs.
    pub strangers: BTreeMap<(ObjectKind, String), (Instant, Object)>,
    /// The volumes that were read, and when.
    pub volumes: BTreeMap<String, (Instant, Seen<VolumeFacts>)>,
    /// The newest warning of each `StatefulSet`, pod and claim that is stuck.
    pub warnings: Option<(Instant, BTreeMap<String, String>)>,
    pub status_written: Option<Instant>,
    /// In-place resizes that the API server refused, by pod name.
    pub resizes_refused: BTreeMap<String, ResizeRefused>,
    /// The API server's answers to earlier dry runs, evictions and writes.
    pub tried: ApiReplies,
    /// Rejections of desired documents, by node name.
    pub refusals: BTreeMap<String, Refusals>,
    /// The credentials of the backup stores, while they are needed.
    pub stores: Option<CachedCredentials>,
    pub stores_checked: Option<Checked>,
    pub bucket_tasks: BucketTasks,
    pub remotes: Remotes,
    /// How long the last pass waited for the nodes' answers.
    pub asking: Duration,
    pub pace: Pace,
}
