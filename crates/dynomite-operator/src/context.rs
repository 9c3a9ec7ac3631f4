//! Defines what every part of a reconcile may use: the Kubernetes client, the watch caches, and the
//! leadership check.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use dynomite_planner::Defaults;
use jiff::Timestamp;
use kube::Client;
use kube::api::Api;
use kube_runtime::events::Recorder;

use crate::api::Namespaced;
use crate::api::errors::{DescribedError, describe};
use crate::leadership::Leadership;
use crate::locks::lock;
use crate::metrics::Metrics;
use crate::watch::Watches;

/// The state that all reconciles share.
pub struct Context {
    pub client: Client,
    pub defaults: Defaults,
    /// Whether this operator is the leader, and so may write.
    pub leadership: Leadership,
    pub watches: Arc<Watches>,
    pub metrics: Arc<Metrics>,
    pub recorder: Recorder,
    /// One lock for each namespace, so that only one reconcile at a time creates objects there.
    turns: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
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
            turns: Mutex::default(),
        }
    }

    pub fn api<K: Namespaced>(&self, namespace: &str) -> Api<K> {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Counts a failed API call in the metrics under the label `step`, and describes the error.
    pub fn failed(&self, step: &'static str, error: &kube::Error) -> DescribedError {
        let failure = describe(error);
        self.metrics.call_failed(step, &failure.reason);
        failure
    }

    /// Takes the namespace's lock for creating objects.
    pub async fn turn_to_make(&self, namespace: &str) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = Arc::clone(lock(&self.turns).entry(namespace.to_owned()).or_default());
        turn.lock_owned().await
    }

    pub fn now(&self) -> Timestamp {
        Timestamp::now()
    }
}
