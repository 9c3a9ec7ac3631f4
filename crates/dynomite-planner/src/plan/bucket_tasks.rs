//! Requests tasks in the object storage for backups. Decides which node executes a task, and when a
//! failed task is retried.
//!
//! ```text
//! order --> Action::RunBucketTask --> Observed::bucket_tasks --next pass--> TaskProgress
//! ```
//!
//! Every reconcile lists the tasks that it still wants in
//! [`Plan::bucket_tasks`](crate::Plan::bucket_tasks). The operator cancels and forgets all other
//! tasks, so a changed request never gets the result of an old one. Nodes execute the tasks for the
//! operator, because only they have the cloud identity that may access the storage.

use dynomite_api::contract::{BackupPlace, BucketAction, NodeReport};
use dynomite_snapshot::layout::BackupObject;
use dynomite_snapshot::task::{BucketTask, TaskError, TaskOutput};
use jiff::{SignedDuration, Timestamp};

use super::Action;
use super::step::Step;
use crate::helpers::digest;
use crate::observed::Observed;
use crate::ring::backup_store::opens;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;

/// The backoff after a transient failure.
const TRANSIENT_FAILURE_BACKOFF: SignedDuration = SignedDuration::from_secs(5);
/// The backoff after any other failure. It is long enough for an administrator to have fixed the
/// cause.
const LASTING_FAILURE_BACKOFF: SignedDuration = SignedDuration::from_mins(1);

pub(crate) enum TaskProgress<'a> {
    /// The first attempt has not ended.
    Running,
    /// The last attempt has failed, and the task is retried. The duration says for how long the
    /// task has been failing. It counts only the failures that this operator process has seen, so a
    /// restarted operator retries before it gives up.
    Failing(TaskError, SignedDuration),
    Done(&'a TaskOutput),
}

/// A pod that can execute object storage tasks for the operator.
pub(crate) struct Carrier<'a> {
    pub(crate) name: &'a str,
    pub(crate) pod_uid: &'a str,
    pub(crate) address: &'a str,
    pub(crate) report: &'a NodeReport,
}

impl<'a> Carrier<'a> {
    pub(crate) fn of(node: &'a Node<'_>) -> Option<Self> {
        Some(Self {
            name: &node.name,
            pod_uid: node.pod_uid(),
            address: node.address()?,
            report: node.heard()?,
        })
    }

    /// Sends the pod the credentials of a backup store, unless it has them already.
    pub(crate) fn hand_credentials(&self, step: &mut Step, place: &BackupPlace) {
        if place.credentials.is_empty() || self.report.credentials.contains(&place.credentials) {
            return;
        }
        let hand = Action::HandCredentials {
            node: self.name.to_owned(),
            pod_uid: self.pod_uid.to_owned(),
            address: self.address.to_owned(),
        };
        step.act_once(hand, "the node lacks the credentials of the store");
    }
}

/// The nodes of a ring that can access the backup store `place`, and so can execute tasks in it.
pub(crate) fn carriers<'a>(
    cluster: &Cluster,
    ring: &'a Ring<'_>,
    place: &BackupPlace,
) -> Vec<Carrier<'a>> {
    let staying = ring.nodes.iter().filter(|node| !node.terminating());
    staying
        .filter(|node| opens(cluster, node, &place.store))
        .filter_map(Carrier::of)
        .collect()
}

pub(crate) fn read_manifest(directory: &str) -> BucketTask {
    let key = format!("{directory}{}", BackupObject::Manifest);
    BucketTask::Request(BucketAction::Get { key })
}

pub(super) fn id(place: &BackupPlace, task: &BucketTask) -> String {
    digest(&(place, format!("{task:?}")))
}

/// Requests an object storage task and returns its progress. The operator keeps the result for as
/// long as every reconcile requests the same task.
pub(crate) fn order<'a>(
    observed: &'a Observed,
    carriers: &[Carrier<'_>],
    place: &BackupPlace,
    task: BucketTask,
    now: Timestamp,
    step: &mut Step,
) -> TaskProgress<'a> {
    let id = id(place, &task);
    step.bucket_tasks.insert(id.clone());
    let state = observed.bucket_tasks.get(&id);
    let mut progress = TaskProgress::Running;
    if let Some(state) = state {
        match &state.result {
            Some(Ok(output)) => return TaskProgress::Done(output),
            Some(Err(error)) => {
                let since = state.failing_since.unwrap_or(state.ended_at);
                progress =
                    TaskProgress::Failing(error.clone(), state.ended_at.duration_since(since));
                let pause = if error.is_transient() {
                    TRANSIENT_FAILURE_BACKOFF
                } else {
                    LASTING_FAILURE_BACKOFF
                };
                let retry_at = state.ended_at.checked_add(pause).unwrap_or(Timestamp::MAX);
                if now < retry_at {
                    step.wake(retry_at);
                    return progress;
                }
            }
            None => {}
        }
        if state.running {
            return progress;
        }
    }
    let turn = state.map_or(0, |state| state.failures) % carriers.len().max(1);
    let Some(carrier) = carriers.get(turn) else {
        let error = TaskError::no_answer("no node of the ring is reachable");
        return TaskProgress::Failing(error, SignedDuration::ZERO);
    };
    carrier.hand_credentials(step, place);
    let run = Action::RunBucketTask {
        id,
        node: carrier.name.to_owned(),
        pod_uid: carrier.pod_uid.to_owned(),
        address: carrier.address.to_owned(),
        place: Box::new(place.clone()),
        task: Box::new(task),
    };
    step.act_once(run, "a task in the bucket is due");
    progress
}
