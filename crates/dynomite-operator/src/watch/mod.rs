//! Runs one watch for each kind of object, shared by all clusters. Each change enqueues the cluster
//! that the object belongs to.

pub mod cache;
pub mod compression;
pub mod decoding;
mod machines;
mod restart;
pub mod restore_sources;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dynomite_api::annotations::{
    APP_NAME, APP_SCRATCH, FIELD_MANAGER, LABEL_MANAGED_BY, LABEL_NAME,
};
use dynomite_api::crd::{DynomiteBackup, DynomiteCluster, DynomiteRestore};
use dynomite_planner::{KubernetesNode, Seen, pod_status};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::Api;
use kube::{Client, Resource, ResourceExt};
use kube_runtime::WatchStreamExt;
use kube_runtime::watcher::{Config, Error, Event, watcher};
use serde::Serialize;
use tokio::sync::{Notify, watch};

use crate::api::Namespaced;
use crate::api::errors::is_final;
use crate::cluster_key::ClusterKey;
use crate::locks::lock;
use crate::metrics::Metrics;
use crate::queue::{Priority, Queue, priority_of};
use crate::requeue::interval::OperatorLoad;
use cache::{Change, Index, Scope};
use decoding::{Decoded, Undecodable, sorted};
use machines::node_facts;
use restore_sources::{being_restored, unreadable_restore};

/// How many objects one page of a list holds. Paging limits the memory use at startup.
const PAGE_SIZE: u32 = 50;

pub struct Watches {
    /// The `DynomiteCluster`s.
    pub clusters: Index<DynomiteCluster>,
    pub stateful_sets: Index<StatefulSet>,
    pub services: Index<Service>,
    /// Each ConfigMap that records the nodes' tokens, or that signals the deletion of a
    /// certificate's Secret.
    pub config_maps: Index<ConfigMap>,
    pub budgets: Index<PodDisruptionBudget>,
    pub claims: Index<PersistentVolumeClaim>,
    /// The pods of the rings' nodes, and the temporary (scratch) pods that verify backups or check
    /// images.
    pub pods: Index<Pod>,
    pub backups: Index<DynomiteBackup>,
    pub restores: Index<DynomiteRestore>,
    /// Kubernetes nodes; `None` when the operator may not read them.
    pub nodes: Option<Index<Node>>,
    pub queue: Queue,
    /// The clusters that do not match their spec, according to their last status.
    in_need: Mutex<HashMap<ClusterKey, Priority>>,
    /// The zone, taints and host labels of each Kubernetes node. They are cached, because every
    /// plan needs them and heartbeats change the Node objects constantly.
    hosts: Mutex<BTreeMap<String, KubernetesNode>>,
    /// The cached result of [`being_restored`].
    restored: Mutex<Restored>,
    scopes: watch::Sender<BTreeMap<Scope, ListProgress>>,
    restarts: Notify,
    metrics: Arc<Metrics>,
}

/// A cache of the bucket directories of the backups that are being restored.
#[derive(Default)]
struct Restored {
    of: Option<(u64, u64)>,
    directories: BTreeSet<String>,
}

/// How far the watches of one namespace, or of all namespaces, are with their initial lists.
#[derive(Clone, Copy, Debug, Default)]
struct ListProgress {
    /// How many watches have not finished their initial list.
    pending: usize,
    /// Whether a watch was refused, as when a namespace is deleted together with its
    /// Role.
    refused: bool,
}

impl Watches {
    /// Empty caches; `nodes` says whether Kubernetes nodes may be read.
    pub fn new(nodes: bool, metrics: Arc<Metrics>) -> Self {
        Self {
            clusters: Index::new(ClusterKey::of_self),
            stateful_sets: Index::new(ClusterKey::of_child),
            services: Index::new(ClusterKey::of_child),
            config_maps: Index::new(ClusterKey::of_child),
            budgets: Index::new(ClusterKey::of_child),
            claims: Index::new(ClusterKey::of_child),
            pods: Index::new(ClusterKey::of_child),
            backups: Index::new(|backup: &DynomiteBackup| {
                ClusterKey::named_by(backup, &backup.spec.cluster)
            }),
            restores: Index::new(|restore: &DynomiteRestore| {
                ClusterKey::named_by(restore, &restore.spec.cluster)
            }),
            nodes: nodes.then(|| Index::new(ClusterKey::none)),
            queue: Queue::default(),
            in_need: Mutex::default(),
            hosts: Mutex::default(),
            restored: Mutex::default(),
            scopes: watch::Sender::default(),
            restarts: Notify::new(),
            metrics,
        }
    }

    /// Returns the futures that run the watches, for each namespace in `scopes` (`None` for all).
    /// They never complete.
    ///
    /// Volume claims and pods are selected by `app.kubernetes.io/name`, one of the selector labels
    /// that never change. The ring's other objects are selected by `app.kubernetes.io/managed-by`.
    pub fn start(
        self: &Arc<Self>,
        client: &Client,
        scopes: &[Scope],
    ) -> Vec<BoxFuture<'static, ()>> {
        let ours = format!("{LABEL_MANAGED_BY}={FIELD_MANAGER}");
        let app = format!("{LABEL_NAME}={APP_NAME}");
        let pods = format!("{LABEL_NAME} in ({APP_NAME},{APP_SCRATCH})");
        let mut running = Vec::new();
        for scope in scopes {
            running.push(self.watch(client, scope, "", |all| &all.clusters));
            running.push(self.watch(client, scope, "", |all| &all.backups));
            running.push(self.watch(client, scope, "", |all| &all.restores));
            running.push(self.watch(client, scope, &ours, |all| &all.stateful_sets));
            running.push(self.watch(client, scope, &ours, |all| &all.services));
            running.push(self.watch(client, scope, &ours, |all| &all.config_maps));
            running.push(self.watch(client, scope, &ours, |all| &all.budgets));
            running.push(self.watch(client, scope, &app, |all| &all.claims));
            running.push(self.watch(client, scope, &pods, |all| &all.pods));
        }
        if self.nodes.is_some() {
            running.push(self.watch_nodes(client));
        }
        running
    }

    /// Makes every watch list its objects again.
    pub fn restart(&self) {
        self.restarts.notify_waiters();
    }

    /// Waits until all permitted watches have finished their initial list.
    pub async fn synced(&self) {
        let mut scopes = self.scopes.subscribe();
        // Ignore the result: the wait cannot fail, because the sender lives as long as `self`.
        let _ = scopes.wait_for(may_begin).await;
    }

    pub fn is_synced(&self) -> bool {
        may_begin(&self.scopes.borrow())
    }

    /// Whether the watches have finished their initial lists for this namespace. The operator never
    /// plans from a partial list.
    pub fn has_listed(&self, namespace: &str) -> bool {
        let scopes = self.scopes.borrow();
        let own = scopes.get(&Some(namespace.to_owned()));
        let progress = own.or_else(|| scopes.get(&None)).copied();
        progress.is_none_or(|progress| progress.pending == 0)
    }

    /// Whether an object that the cluster's plan depends on cannot be decoded.
    pub fn hides(&self, cluster: &ClusterKey) -> bool {
        self.clusters.hides(cluster)
            || self.stateful_sets.hides(cluster)
            || self.services.hides(cluster)
            || self.config_maps.hides(cluster)
            || self.budgets.hides(cluster)
            || self.claims.hides(cluster)
            || self.pods.hides(cluster)
            || self.backups.hides(cluster)
            || self.restores.hides(cluster)
    }

    /// Whether a cluster that is missing from the cache is really gone, and not
    /// undecodable or still unlisted.
    pub fn lacks(&self, cluster: &ClusterKey) -> bool {
        self.has_listed(&cluster.namespace) && !self.clusters.hides(cluster)
    }

    /// How many objects of each kind cannot be read.
    pub fn unreadable(&self) -> Vec<(String, usize)> {
        fn of<K: Resource<DynamicType = ()> + Clone>(index: &Index<K>) -> (String, usize) {
            (K::kind(&()).into_owned(), index.unread().len())
        }
        let mut counts = vec![
            of(&self.clusters),
            of(&self.stateful_sets),
            of(&self.services),
            of(&self.config_maps),
            of(&self.budgets),
            of(&self.claims),
            of(&self.pods),
            of(&self.backups),
            of(&self.restores),
        ];
        counts.extend(self.nodes.as_ref().map(of));
        counts
    }

    fn watch<K: Namespaced + Serialize + Send + Sync + 'static>(
        self: &Arc<Self>,
        client: &Client,
        scope: &Scope,
        labels: &str,
        index: fn(&Watches) -> &Index<K>,
    ) -> BoxFuture<'static, ()> {
        let api: Api<Decoded<K>> = match scope {
            Some(namespace) => Api::namespaced(client.clone(), namespace),
            None => Api::all(client.clone()),
        };
        let config = Config::default().labels(labels).page_size(PAGE_SIZE);
        let (watches, scope) = (Arc::clone(self), scope.clone());
        self.await_list(&scope);
        async move {
            let begin = || watcher(api.clone(), config.clone()).default_backoff();
            let events = restart::restarted(&watches.restarts, begin);
            let mut events = std::pin::pin!(events);
            let mut listed = false;
            while let Some(event) = events.next().await {
                let Some(event) = watches.sort_out(&scope, event) else {
                    continue;
                };
                let complete = matches!(event, Event::InitDone);
                for change in watches.take_in(index(&watches), &scope, event) {
                    watches.note_change(&change);
                    watches.wake(index(&watches).cluster_of(change.object()));
                }
                watches.note_listed(&scope, complete, &mut listed);
            }
        }
        .boxed()
    }

    fn watch_nodes(self: &Arc<Self>, client: &Client) -> BoxFuture<'static, ()> {
        let api: Api<Decoded<Node>> = Api::all(client.clone());
        let config = Config::default().page_size(PAGE_SIZE);
        let watches = Arc::clone(self);
        self.await_list(&None);
        async move {
            let begin = || watcher(api.clone(), config.clone()).default_backoff();
            let events = restart::restarted(&watches.restarts, begin);
            let mut events = std::pin::pin!(events);
            let mut listed = false;
            while let Some(event) = events.next().await {
                let (Some(event), Some(nodes)) = (watches.sort_out(&None, event), &watches.nodes)
                else {
                    continue;
                };
                let complete = matches!(event, Event::InitDone);
                let changes = watches.take_in(nodes, &None, event.modify(keep_what_matters));
                // Heartbeats change a node all the time. Requeue the clusters only if a fact that
                // the planner uses has changed.
                if watches.note_hosts(&changes) {
                    watches.wake_each(&watches.clusters);
                }
                watches.note_listed(&None, complete, &mut listed);
            }
        }
        .boxed()
    }

    /// The zone, taints and host labels of each Kubernetes node. `None` unless all nodes can be
    /// read, because the planner would take a missing node for gone.
    pub fn kubernetes_nodes(&self) -> Option<BTreeMap<String, KubernetesNode>> {
        let is_whole = self.nodes.as_ref()?.unread().is_empty();
        is_whole.then(|| lock(&self.hosts).clone())
    }

    /// Records changes of Kubernetes nodes. Returns whether anything changed that the planner uses.
    fn note_hosts(&self, changes: &[Change<Node>]) -> bool {
        let mut hosts = lock(&self.hosts);
        let mut matters = false;
        for change in changes {
            let name = change.object().name_any();
            let now = match change {
                Change::Applied(node) => Some(node_facts(node)),
                Change::Deleted(_) => None,
            };
            if hosts.get(&name) == now.as_ref() {
                continue;
            }
            matters = true;
            match now {
                Some(now) => drop(hosts.insert(name, now)),
                None => drop(hosts.remove(&name)),
            }
        }
        matters
    }

    /// The bucket directories of the backups that are being restored into any ring. The result is
    /// cached, because every ring with a backup retention policy needs it in every reconcile.
    pub fn being_restored(&self) -> Seen<BTreeSet<String>> {
        if let Some(why) = unreadable_restore(self) {
            return Seen::Unknown(why);
        }
        let mut held = lock(&self.restored);
        let state = (self.restores.changes(), self.backups.changes());
        if held.of != Some(state) {
            *held = Restored {
                of: Some(state),
                directories: being_restored(self),
            };
        }
        Seen::Known(held.directories.clone())
    }

    fn sort_out<K: Resource<DynamicType = ()>>(
        &self,
        scope: &Scope,
        event: Result<Event<K>, Error>,
    ) -> Option<Event<K>> {
        match event {
            Ok(event) => Some(event),
            Err(error) => {
                let kind = K::kind(&()).into_owned();
                tracing::warn!(%kind, %error, "a watch failed and is retried");
                self.metrics.watch_failed(kind);
                if is_refused(&error) {
                    self.progress(scope, |progress| progress.refused = true);
                }
                None
            }
        }
    }

    /// Applies a watch event and returns the changes.
    fn take_in<K>(
        &self,
        index: &Index<K>,
        scope: &Scope,
        event: Event<Decoded<K>>,
    ) -> Vec<Change<K>>
    where
        K: Resource<DynamicType = ()> + Clone,
    {
        let event = match sorted(event) {
            Ok(event) => return index.handle(scope, event),
            Err(event) => event,
        };
        let cluster = match &event {
            Event::InitApply(object) | Event::Apply(object) => {
                tell_of(index, object);
                object.cluster.clone()
            }
            Event::Delete(object) => object.cluster.clone(),
            Event::Init | Event::InitDone => None,
        };
        let changes = index.handle_unread(scope, event);
        // Enqueue the cluster, because this undecodable object may have blocked its reconciles.
        self.wake(cluster);
        changes
    }

    fn await_list(&self, scope: &Scope) {
        self.progress(scope, |progress| progress.pending += 1);
    }

    fn note_listed(&self, scope: &Scope, complete: bool, listed: &mut bool) {
        if !complete || std::mem::replace(listed, true) {
            return;
        }
        let pending = self.progress(scope, |progress| progress.pending -= 1);
        if pending == 0 {
            // Clusters that were enqueued before the lists were complete were skipped, so enqueue
            // them again.
            self.wake_each(&self.clusters);
            self.wake_each(&self.backups);
            self.wake_each(&self.restores);
        }
    }

    /// Updates how far the watches of a namespace are with their initial lists. Returns how many of
    /// them have not finished.
    fn progress(&self, scope: &Scope, note: impl FnOnce(&mut ListProgress)) -> usize {
        let mut pending = 0;
        self.scopes.send_modify(|scopes| {
            let progress = scopes.entry(scope.clone()).or_default();
            note(progress);
            pending = progress.pending;
        });
        pending
    }

    fn wake_each<K: Resource<DynamicType = ()> + Clone>(&self, index: &Index<K>) {
        for cluster in index.clusters() {
            self.wake(Some(cluster));
        }
    }

    pub fn wake(&self, cluster: Option<ClusterKey>) {
        if let Some(cluster) = cluster {
            let need = self.need(&cluster);
            self.queue.push(cluster, need);
        }
    }

    /// Schedules all clusters now, urgent clusters first.
    pub fn wake_all(&self) {
        self.wake_each(&self.clusters);
    }

    /// Ends a cluster's reconcile, and requeues the cluster after the delay, if one is given.
    pub fn requeue(&self, cluster: ClusterKey, pause: Option<Duration>) {
        let need = self.need(&cluster);
        self.queue.end(cluster, pause.map(|pause| (pause, need)));
    }

    fn need(&self, cluster: &ClusterKey) -> Priority {
        lock(&self.in_need)
            .get(cluster)
            .copied()
            .unwrap_or(Priority::Resync)
    }

    pub fn operator_load(&self, asks: bool) -> OperatorLoad {
        OperatorLoad {
            rings: self.clusters.len(),
            unhealthy: lock(&self.in_need).len(),
            has_nodes_to_poll: asks,
        }
    }

    pub fn set_priority(&self, cluster: &ClusterKey, need: Priority) {
        let mut in_need = lock(&self.in_need);
        match need {
            Priority::Change | Priority::Unhealthy => in_need.insert(cluster.clone(), need),
            Priority::Resync => in_need.remove(cluster),
        };
    }

    /// Updates a cluster's queue priority. It is raised when the spec has changed, the last status
    /// shows a problem, or a pod is not ready.
    fn note_change<K: Resource<DynamicType = ()> + Send + Sync + 'static>(
        &self,
        change: &Change<K>,
    ) {
        let object: &dyn Any = change.object().as_ref();
        if let Some(cluster) = object.downcast_ref::<DynomiteCluster>()
            && let Some(key) = ClusterKey::of_self(cluster)
        {
            let gone = matches!(change, Change::Deleted(_));
            let need = if gone {
                Priority::Resync
            } else {
                priority_of(cluster)
            };
            self.set_priority(&key, need);
        } else if let Some(pod) = object.downcast_ref::<Pod>()
            && let Some(key) = ClusterKey::of_child(pod)
            && !pod_status::is(pod, "Ready")
        {
            self.set_priority(&key, self.need(&key).min(Priority::Unhealthy));
        }
    }
}

/// Whether reconciles may begin. A namespace that the operator may not list does not block the
/// other namespaces, but at least one namespace must be completely listed.
fn may_begin(scopes: &BTreeMap<Scope, ListProgress>) -> bool {
    let awaited = |scope: &ListProgress| scope.pending > 0 && !scope.refused;
    let listed = |scope: &ListProgress| scope.pending == 0;
    scopes.is_empty() || (!scopes.values().any(awaited) && scopes.values().any(listed))
}

/// Whether the API server has permanently refused a list, for example as forbidden or not found.
fn is_refused(error: &Error) -> bool {
    matches!(error, Error::InitialListFailed(error) if is_final(error))
}

/// Logs an undecodable object once, with the fix.
fn tell_of<K: Resource<DynamicType = ()> + Clone>(index: &Index<K>, object: &Undecodable) {
    let meta = &object.metadata;
    let is_same = |known: &Undecodable| known.metadata.uid == meta.uid && known.why == object.why;
    if index.unread().iter().any(is_same) {
        return;
    }
    tracing::warn!(
        kind = %K::kind(&()),
        namespace = meta.namespace.as_deref().unwrap_or_default(),
        name = meta.name.as_deref().unwrap_or_default(),
        reason = %object.why,
        "an object cannot be read: correct it, or delete it and remove its finalizers, or run \
         the version of the operator that knows it. Until then a ring that depends on it stays \
         as it is"
    );
}

/// Drops the parts of a Kubernetes node that are not needed here. Its status is large, because it
/// lists every image on the node.
fn keep_what_matters(node: &mut Decoded<Node>) {
    if let Ok(node) = &mut node.0 {
        node.status = None;
        node.metadata.annotations = None;
    }
}
