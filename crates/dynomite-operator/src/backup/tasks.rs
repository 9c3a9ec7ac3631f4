//! Runs tasks that read or change a backup bucket, by sending their requests through a node. The
//! tasks run in the background, because a slow bucket must not delay the reconcile.
//!
//! A task stops when the operator loses its leader lease, or when the latest plan does not contain
//! the task. Before each deletion, the task waits for a fresh reconcile to confirm that it is still
//! planned. So nothing is deleted because of a stale plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{BackupPlace, BucketAction, BucketAnswer, BucketRequest, Provider};
use dynomite_planner::TaskState;
use dynomite_snapshot::log::SegmentIndexes;
use dynomite_snapshot::task::{BucketTask, NoAnswer, TaskBucket, TaskError, TaskOutput};
use jiff::Timestamp;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::leadership::Leadership;
use crate::nodes::client::{BUCKET_TIMEOUT, NodeClient, Target};

/// How many tasks of one cluster run at once. The others queue.
pub(crate) const RUNNING_MAX: usize = 32;
/// How long one attempt of a task may take.
const TASK_TIMEOUT: Duration = Duration::from_hours(1);
/// How long a node may take for a read or a small write in the bucket. The limit is needed because
/// the node's machine may be gone without having closed the connection.
const SMALL_REQUEST_TIMEOUT: Duration = Duration::from_mins(5);
/// How long a deletion waits for a reconcile to confirm it. After that the task reads the bucket
/// again.
const CONFIRM_TIMEOUT: Duration = Duration::from_mins(2);

/// The bucket tasks of one cluster. Dropping this stops them all.
pub struct BucketTasks {
    by_id: BTreeMap<String, (TaskState, Option<Attempt>)>,
    slots: Arc<Semaphore>,
    /// For each backup store, its bucket and the cached listings of the archive segments (files of
    /// archived writes) in that bucket.
    indexes: BTreeMap<String, (Provider, SegmentIndexes)>,
}

/// The handle of a running task. Dropping it stops the task.
struct Attempt {
    result: oneshot::Receiver<Result<TaskOutput, TaskError>>,
    /// The start time of the last reconcile whose plan contained the task.
    confirmed: watch::Sender<Option<Instant>>,
}

impl Default for BucketTasks {
    fn default() -> Self {
        Self {
            by_id: BTreeMap::new(),
            slots: Arc::new(Semaphore::new(RUNNING_MAX)),
            indexes: BTreeMap::new(),
        }
    }
}

impl BucketTasks {
    pub fn states(&mut self, now: Timestamp) -> BTreeMap<String, TaskState> {
        let mut states = BTreeMap::new();
        for (id, (state, attempt)) in &mut self.by_id {
            match attempt.as_mut().map(|attempt| attempt.result.try_recv()) {
                None | Some(Err(oneshot::error::TryRecvError::Empty)) => {}
                Some(result) => {
                    let stopped = |_| Err(TaskError::no_answer("the operator was interrupted"));
                    state.end(result.unwrap_or_else(stopped), now);
                    *attempt = None;
                }
            }
            states.insert(id.clone(), state.clone());
        }
        states
    }

    /// Confirms the tasks that are in a reconcile's plan. Stops and forgets all other tasks.
    pub fn confirm(&mut self, ordered: &BTreeSet<String>, reconcile_began: Instant) {
        self.by_id.retain(|id, _| ordered.contains(id));
        for attempt in self
            .by_id
            .values()
            .filter_map(|(_, attempt)| attempt.as_ref())
        {
            attempt.confirmed.send_replace(Some(reconcile_began));
        }
    }

    /// The cached listings of archive segments (files of archived writes) that earlier tasks have
    /// read from this backup store.
    pub fn indexes(&mut self, place: &BackupPlace) -> SegmentIndexes {
        self.indexes
            .retain(|store, (provider, _)| *store != place.store || *provider == place.provider);
        let known = self.indexes.entry(place.store.clone());
        let new = || (place.provider.clone(), SegmentIndexes::default());
        known.or_insert_with(new).1.clone()
    }

    /// Starts an attempt of the task, unless an attempt is already running. `wake` triggers a
    /// reconcile.
    pub fn start(
        &mut self,
        id: &str,
        task: BucketTask,
        (bucket, known): (impl TaskBucket + 'static, SegmentIndexes),
        leadership: &Leadership,
        wake: impl Fn() + Clone + Send + 'static,
    ) {
        let (state, attempt) = self.by_id.entry(id.to_owned()).or_default();
        if attempt.is_some() {
            return;
        }
        let (mut sender, result) = oneshot::channel();
        let (confirmed, confirmations) = watch::channel(None);
        (state.running, *attempt) = (true, Some(Attempt { result, confirmed }));
        let mut guarded = Guarded {
            bucket,
            leadership: leadership.clone(),
            confirmations,
            wake: wake.clone(),
        };
        let (slots, mut lease) = (Arc::clone(&self.slots), leadership.follow());
        tokio::spawn(async move {
            let work = async move {
                let _slot = slots.acquire().await;
                timeout(TASK_TIMEOUT, task.run(&mut guarded, &known)).await
            };
            let result = tokio::select! {
                biased;
                () = sender.closed() => return,
                _ = lease.changed() => return,
                result = work => result,
            };
            let late = |_| {
                Err(TaskError::no_answer(
                    "the work in the bucket took more than an hour",
                ))
            };
            if sender.send(result.unwrap_or_else(late)).is_ok() {
                wake();
            }
        });
    }
}

/// A wrapper around a bucket. Before each request, it checks that this operator still leads. Before
/// each deletion, it also checks that the task is still planned.
struct Guarded<B, W> {
    bucket: B,
    leadership: Leadership,
    confirmations: watch::Receiver<Option<Instant>>,
    wake: W,
}

impl<B: TaskBucket, W: Fn() + Send> TaskBucket for Guarded<B, W> {
    async fn call(&mut self, action: BucketAction) -> Result<BucketAnswer, NoAnswer> {
        if matches!(
            action,
            BucketAction::Delete { .. } | BucketAction::Expire { .. }
        ) {
            let now = Some(Instant::now());
            (self.wake)();
            let confirmed = self.confirmations.wait_for(|began| *began >= now);
            if !matches!(timeout(CONFIRM_TIMEOUT, confirmed).await, Ok(Ok(_))) {
                return Err(NoAnswer(
                    "no reconcile has confirmed the deletion".to_owned(),
                ));
            }
        }
        self.leadership
            .check()
            .map_err(|error| NoAnswer(error.to_string()))?;
        self.bucket.call(action).await
    }
}

/// A bucket that is reached through a node's sidecar.
pub struct NodeBucket {
    pub client: Arc<NodeClient>,
    pub target: Target,
    pub place: BackupPlace,
}

impl TaskBucket for NodeBucket {
    async fn call(&mut self, action: BucketAction) -> Result<BucketAnswer, NoAnswer> {
        let deadline = match action {
            BucketAction::Load { .. }
            | BucketAction::Replay { .. }
            | BucketAction::Delete { .. }
            | BucketAction::Expire { .. } => BUCKET_TIMEOUT,
            _ => SMALL_REQUEST_TIMEOUT,
        };
        let place = self.place.clone();
        let request = BucketRequest { place, action };
        match timeout(deadline, self.client.ask_bucket(&self.target, &request)).await {
            Ok(answer) => answer.map_err(|error| NoAnswer(error.to_string())),
            Err(_) => Err(NoAnswer(format!(
                "no answer from store {} within {} s",
                self.place.store,
                deadline.as_secs()
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

    use super::*;

    /// What a task has done, as the test sees it. The channel that carries these values closes when
    /// the task has ended.
    #[derive(Debug, PartialEq)]
    enum Trace {
        Woke,
        Called,
    }

    struct Recorder {
        trace: UnboundedSender<Trace>,
        hangs: bool,
    }

    impl TaskBucket for Recorder {
        async fn call(&mut self, _: BucketAction) -> Result<BucketAnswer, NoAnswer> {
            self.trace.send(Trace::Called).expect("the test listens");
            if self.hangs {
                std::future::pending::<()>().await;
            }
            Ok(BucketAnswer::Done)
        }
    }

    fn start(
        bucket_tasks: &mut BucketTasks,
        id: &str,
        leadership: &Leadership,
        hangs: bool,
    ) -> UnboundedReceiver<Trace> {
        let (trace, receiver) = unbounded_channel();
        let waker = trace.clone();
        let wake = move || waker.send(Trace::Woke).expect("the test listens");
        let action = if hangs {
            BucketAction::Get { key: id.to_owned() }
        } else {
            BucketAction::Delete { keys: Vec::new() }
        };
        bucket_tasks.start(
            id,
            BucketTask::Request(action),
            (Recorder { trace, hangs }, SegmentIndexes::default()),
            leadership,
            wake,
        );
        receiver
    }

    async fn rest(mut trace: UnboundedReceiver<Trace>) -> Vec<Trace> {
        let mut rest = Vec::new();
        while let Some(next) = trace.recv().await {
            rest.push(next);
        }
        rest
    }

    #[tokio::test(start_paused = true)]
    async fn a_deletion_needs_the_lease_and_a_later_reconcile_that_still_orders_it() {
        for (ordered, age, leads, deletes) in [
            ("a", 0, true, true),
            ("a", 1, true, false),
            ("other", 0, true, false),
            ("a", 0, false, false),
        ] {
            let (mut bucket_tasks, leadership) = (BucketTasks::default(), Leadership::unlimited());
            let earlier = Instant::now();
            tokio::time::advance(Duration::from_secs(age)).await;
            let mut trace = start(&mut bucket_tasks, "a", &leadership, false);
            assert_eq!(trace.recv().await, Some(Trace::Woke));
            if !leads {
                // Let the leader lease expire without notifying the task.
                leadership.extend(Instant::now(), Duration::ZERO);
            }
            bucket_tasks.confirm(&[ordered.to_owned()].into(), earlier);
            assert_eq!(
                rest(trace).await.contains(&Trace::Called),
                deletes,
                "{ordered} {age} {leads}"
            );
            let mut done = TaskState::default();
            done.end(
                Ok(TaskOutput::Answer(BucketAnswer::Done)),
                Timestamp::UNIX_EPOCH,
            );
            assert_eq!(
                bucket_tasks.states(Timestamp::UNIX_EPOCH).get("a") == Some(&done),
                deletes
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_runs_once_at_a_time_and_stops_with_its_order_or_the_lease() {
        for loses_lease in [false, true] {
            let (mut bucket_tasks, leadership) = (BucketTasks::default(), Leadership::unlimited());
            let began = Instant::now();
            let mut trace = start(&mut bucket_tasks, "a", &leadership, true);
            assert_eq!(trace.recv().await, Some(Trace::Called));
            assert_eq!(
                rest(start(&mut bucket_tasks, "a", &leadership, true)).await,
                []
            );
            assert!(bucket_tasks.states(Timestamp::UNIX_EPOCH)["a"].running);
            if loses_lease {
                leadership.end();
            } else {
                bucket_tasks.confirm(&BTreeSet::new(), began);
            }
            assert_eq!(
                (rest(trace).await, began.elapsed()),
                (Vec::new(), Duration::ZERO)
            );
            assert!(
                bucket_tasks
                    .states(Timestamp::UNIX_EPOCH)
                    .values()
                    .all(|state| !state.running)
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_beyond_the_limit_wait_until_a_hanging_task_times_out() {
        let (mut bucket_tasks, leadership) = (BucketTasks::default(), Leadership::unlimited());
        let began = Instant::now();
        let mut traces = Vec::new();
        for number in 0..=RUNNING_MAX {
            let mut trace = start(&mut bucket_tasks, &number.to_string(), &leadership, true);
            assert_eq!(trace.recv().await, Some(Trace::Called));
            assert_eq!(began.elapsed() >= TASK_TIMEOUT, number == RUNNING_MAX);
            traces.push(trace);
        }
    }
}
