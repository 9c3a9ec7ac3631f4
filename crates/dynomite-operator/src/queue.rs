//! Queues the clusters that need a reconcile. Urgent clusters come first, and each cluster is
//! queued at most once.

use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;
use std::time::Duration;

use dynomite_api::crd::{ClusterPhase, DynomiteCluster};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::cluster_key::ClusterKey;
use crate::locks::lock;

/// How many clusters are reconciled concurrently. This limits memory, because each reconcile holds
/// all objects of its ring decompressed.
const MAX_CONCURRENT_RECONCILES: usize = 24;
/// How many of those clusters may be healthy, so that an unhealthy ring always finds a free slot.
const MAX_CONCURRENT_RESYNCS: usize = 8;
/// The delay before a reconcile starts, so that several changes in quick succession cause only one
/// reconcile.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(10);

/// The priority of a cluster, highest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// The cluster is new or being deleted, or its spec has changed.
    Change,
    /// The cluster does not match its spec.
    Unhealthy,
    /// The cluster was healthy at its last reconcile.
    Resync,
}

const PRIORITIES: [Priority; 3] = [Priority::Change, Priority::Unhealthy, Priority::Resync];

/// The time and priority of a cluster's next reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ScheduledReconcile {
    at: Instant,
    need: Priority,
}

impl ScheduledReconcile {
    /// The earlier time and the higher priority of the two.
    fn merged(self, other: Option<Self>) -> Self {
        other.map_or(self, |other| Self {
            at: self.at.min(other.at),
            need: self.need.min(other.need),
        })
    }
}

/// The state of the queue. It reads no clock: callers pass the time in.
#[derive(Debug, Default)]
struct QueueState {
    turns: HashMap<ClusterKey, ScheduledReconcile>,
    by_priority: [BTreeSet<(Instant, ClusterKey)>; PRIORITIES.len()],
    /// The running reconciles, each with the next reconcile if the cluster was enqueued again
    /// meanwhile.
    begun: HashMap<ClusterKey, (Priority, Option<ScheduledReconcile>)>,
}

impl QueueState {
    fn add(&mut self, cluster: ClusterKey, turn: ScheduledReconcile) {
        if let Some((_, next)) = self.begun.get_mut(&cluster) {
            *next = Some(turn.merged(*next));
            return;
        }
        let before = self.turns.remove(&cluster);
        if let Some(before) = before {
            self.by_priority[before.need as usize].remove(&(before.at, cluster.clone()));
        }
        let turn = turn.merged(before);
        self.by_priority[turn.need as usize].insert((turn.at, cluster.clone()));
        self.turns.insert(cluster, turn);
    }

    /// Takes the most urgent cluster that is due from the queue, if another reconcile may start.
    fn begin(&mut self, now: Instant) -> Option<ClusterKey> {
        for need in PRIORITIES {
            let due = self.by_priority[need as usize].first();
            if due.is_some_and(|(at, _)| *at <= now) && self.has_free_slot(need) {
                let (_, cluster) = self.by_priority[need as usize].pop_first()?;
                self.turns.remove(&cluster);
                self.begun.insert(cluster.clone(), (need, None));
                return Some(cluster);
            }
        }
        None
    }

    fn has_free_slot(&self, need: Priority) -> bool {
        let begun = self.begun.values();
        match need {
            Priority::Change | Priority::Unhealthy => begun.len() < MAX_CONCURRENT_RECONCILES,
            Priority::Resync => {
                begun.filter(|(of, _)| *of == need).count() < MAX_CONCURRENT_RESYNCS
            }
        }
    }

    fn end(&mut self, cluster: ClusterKey, next: Option<ScheduledReconcile>) {
        let woken = self.begun.remove(&cluster).and_then(|(_, woken)| woken);
        if let Some(next) = next.map(|next| next.merged(woken)).or(woken) {
            self.add(cluster, next);
        }
    }

    /// The earliest time at which a cluster is due. Priorities that have reached their limit of
    /// concurrent reconciles are ignored.
    fn next(&self) -> Option<Instant> {
        let needs = PRIORITIES
            .into_iter()
            .filter(|need| self.has_free_slot(*need));
        let first = needs.filter_map(|need| self.by_priority[need as usize].first());
        first.map(|(at, _)| *at).min()
    }

    fn due(&self, now: Instant) -> usize {
        let all = self.by_priority.iter();
        all.map(|turns| turns.iter().take_while(|(at, _)| *at <= now).count())
            .sum()
    }
}

#[derive(Debug, Default)]
pub struct Queue {
    order: Mutex<QueueState>,
    woken: Notify,
}

impl Queue {
    pub fn push(&self, cluster: ClusterKey, need: Priority) {
        let at = Instant::now() + DEBOUNCE_DELAY;
        lock(&self.order).add(cluster, ScheduledReconcile { at, need });
        self.woken.notify_one();
    }

    /// Waits for the next cluster to reconcile; [`Queue::end`] must follow.
    pub async fn begin(&self) -> ClusterKey {
        loop {
            let next = {
                let mut order = lock(&self.order);
                if let Some(cluster) = order.begin(Instant::now()) {
                    return cluster;
                }
                order.next()
            };
            let woken = self.woken.notified();
            match next {
                Some(at) => drop(tokio::time::timeout_at(at, woken).await),
                None => woken.await,
            }
        }
    }

    /// Ends a reconcile, and requeues the cluster after the given delay. Without a delay, the
    /// cluster is not reconciled until it is pushed again.
    pub fn end(&self, cluster: ClusterKey, pause: Option<(Duration, Priority)>) {
        let next = pause.map(|(pause, need)| ScheduledReconcile {
            at: Instant::now() + pause,
            need,
        });
        lock(&self.order).end(cluster, next);
        self.woken.notify_one();
    }

    /// How many clusters are due and still wait.
    pub fn len(&self) -> usize {
        lock(&self.order).due(Instant::now())
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// How urgent a cluster is, by its last status.
pub(crate) fn priority_of(cluster: &DynomiteCluster) -> Priority {
    let current = cluster.status.as_ref().filter(|status| {
        status.observed_generation == cluster.metadata.generation
            && cluster.metadata.deletion_timestamp.is_none()
    });
    match current.map(|status| status.phase) {
        None => Priority::Change,
        Some(Some(ClusterPhase::Ready | ClusterPhase::Paused | ClusterPhase::Hibernated)) => {
            Priority::Resync
        }
        Some(_) => Priority::Unhealthy,
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn key(name: &str) -> ClusterKey {
        ClusterKey {
            namespace: "db".into(),
            name: name.into(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_storm_of_events_wakes_a_cluster_once() {
        let queue = Queue::default();
        for _ in 0..1000 {
            queue.push(key("ring"), Priority::Resync);
        }
        assert_eq!(queue.begin().await, key("ring"));
        assert!(queue.begin().now_or_never().is_none());
        // A cluster that is enqueued during its reconcile runs once more, but not concurrently.
        queue.push(key("ring"), Priority::Resync);
        tokio::time::sleep(DEBOUNCE_DELAY).await;
        assert!(queue.begin().now_or_never().is_none());
        queue.end(
            key("ring"),
            Some((Duration::from_mins(1), Priority::Resync)),
        );
        assert_eq!(queue.begin().await, key("ring"));
        queue.end(key("ring"), None);
        assert!(queue.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_ring_in_need_waits_behind_no_other() {
        let queue = Queue::default();
        for ring in 0..1000 {
            queue.push(key(&format!("ring-{ring}")), Priority::Resync);
        }
        for _ in 0..MAX_CONCURRENT_RESYNCS {
            queue.begin().await;
        }
        assert!(queue.begin().now_or_never().is_none(), "the rest waits");
        queue.push(key("zz-in-need"), Priority::Unhealthy);
        assert_eq!(queue.begin().await, key("zz-in-need"));
        // A waiting cluster moves ahead when its priority rises.
        queue.push(key("ring-999"), Priority::Unhealthy);
        assert_eq!(queue.begin().await, key("ring-999"));
        assert_eq!(queue.len(), 1000 - MAX_CONCURRENT_RESYNCS - 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_ring_goes_before_a_thousand_that_are_stuck() {
        let queue = Queue::default();
        for ring in 0..1000 {
            queue.push(key(&format!("ring-{ring}")), Priority::Unhealthy);
        }
        queue.push(key("zz-changed"), Priority::Change);
        assert_eq!(queue.begin().await, key("zz-changed"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_kept_and_a_change_ends_it() {
        let (queue, begun) = (Queue::default(), Instant::now());
        queue.push(key("ring"), Priority::Resync);
        let cluster = queue.begin().await;
        queue.end(cluster, Some((Duration::from_mins(1), Priority::Resync)));
        let cluster = queue.begin().await;
        assert!(begun.elapsed() >= Duration::from_mins(1));
        queue.end(cluster, Some((Duration::from_mins(1), Priority::Resync)));
        queue.push(key("ring"), Priority::Unhealthy);
        queue.begin().await;
        assert!(begun.elapsed() < Duration::from_secs(61));
    }
}
